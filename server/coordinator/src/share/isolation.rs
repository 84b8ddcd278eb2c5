//! Keeps a member from holding other records beside a last delivery, so that only the record itself can make that fail.
//!
//! The leader acquires the record, and asks the other brokers to deliver nothing more to the member. It sends the record once they
//! report that the member holds nothing, and renews the request until the record's lock ends.
//!
//! Invariants:
//! - A broker blocks the member before it counts its records, and a fetch checks for a block after it has acquired records.
//! - Of two brokers that wait for each other, the one with the lower id goes first.
//! - A block ends by itself, also if its broker fails. A broker that is down or does not reply in time is left out.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_base::platform;
use jangbu_base::protocol::proto::share::Isolate;
use jangbu_boxed::boxed;
use jangbu_panics::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::partition::Inner;
use super::{Claim, Deliveries, SharePartition};
use crate::outbox::Route;

pub(super) const REPLY_WAIT: Duration = Duration::from_millis(1500);
const REFRESH_EVERY: Duration = Duration::from_millis(500);
/// Outlasts the wait for the slowest broker and the time until the first refresh.
const LEASE: Duration = Duration::from_secs(3);
/// How long a fetch waits for the member to finish its records on other brokers, and how often it asks them.
const DRAIN_WAIT: Duration = Duration::from_secs(1);
const DRAIN_POLL: Duration = Duration::from_millis(10);
/// A block that found the member busy lasts until the member has finished, but at most for the longest lock.
const DRAIN_MAX: Duration = Duration::from_secs(60);
/// It then lasts this long, in which the member's next fetch reaches the broker that asked.
const GRACE: Duration = Duration::from_secs(1);
/// Members with a block. At the bound, every other member is reported as busy.
const MEMBERS_MAX: usize = 10_000;

/// Group and member id.
type Member = (String, String);

#[derive(Debug, Default)]
pub(super) struct Blocks {
    by_member: Mutex<BTreeMap<Member, Vec<Block>>>,
    /// Spares fetches the lock while there is none.
    any: AtomicBool,
}

#[derive(Debug)]
enum Block {
    /// The member holds a last delivery of this broker, under this claim.
    Own(Weak<SharePartition>, u64),
    Remote {
        node: i32,
        id: u64,
        until: Instant,
        is_draining: bool,
    },
}

impl Block {
    fn is_active(&self) -> bool {
        match self {
            Self::Own(share, claim) => share.upgrade().is_some_and(|share| share.has_claim(*claim)),
            Self::Remote { until, .. } => Instant::now() < *until,
        }
    }
}

impl SharePartition {
    fn has_claim(&self, claim: u64) -> bool {
        self.inner.lock().window.as_ref().is_some_and(|window| window.has_claim(claim))
    }
}

impl Deliveries {
    /// Whether the member must get no records now.
    pub fn is_blocked(&self, group: &str, member: &str) -> bool {
        if !self.blocks.any.load(Ordering::SeqCst) {
            return false;
        }
        let mut all = self.blocks.by_member.lock();
        let Some(blocks) = all.get_mut(&(group.to_owned(), member.to_owned())) else {
            return false;
        };
        blocks.retain(Block::is_active);
        for block in blocks.iter_mut() {
            if let Block::Remote { until, is_draining: is_draining @ true, .. } = block
                && self.held_by(group, member) == 0
            {
                (*until, *is_draining) = (Instant::now() + GRACE, false);
            }
        }
        !blocks.is_empty()
    }

    /// Makes `claim`, a last delivery, the member's only record. False if it has others; the record must not be sent then.
    #[boxed]
    pub async fn isolate(self: &Arc<Self>, member: &str, claim: &Claim) -> bool {
        let (share, number) = (Arc::clone(&claim.share), claim.number);
        if self.held_by(&share.key.group, member) > 1 {
            return false;
        }
        let name = (share.key.group.clone(), member.to_owned());
        let (node, id) = (self.broker.id(), self.next_owner.fetch_add(1, Ordering::Relaxed));
        let request =
            Isolate { group: name.0.clone(), member: name.1.clone(), node, id, is_over: false };
        let deadline = Instant::now() + DRAIN_WAIT;
        while !self.broadcast(&request).await {
            if self.must_yield(&name) {
                self.broadcast(&Isolate { is_over: true, ..request }).await;
                return false;
            } else if Instant::now() >= deadline {
                return false;
            }
            sleep(DRAIN_POLL).await;
        }
        self.edit_blocks(name, |blocks| blocks.push(Block::Own(Arc::downgrade(&share), number)));
        self.tasks.spawn(platform::task(Arc::clone(self).keep_isolated(share, number, request)));
        true
    }

    async fn keep_isolated(
        self: Arc<Self>,
        share: Arc<SharePartition>,
        claim: u64,
        request: Isolate,
    ) {
        let has_ended = |inner: &Inner| {
            inner.window.as_ref().is_none_or(|window| !window.has_claim(claim)).then_some(())
        };
        while timeout(REFRESH_EVERY, share.wait_for(has_ended)).await.is_err() {
            // A slow broker must not let the leases of the others expire.
            let _ = timeout(REFRESH_EVERY, self.broadcast(&request)).await;
        }
        self.broadcast(&Isolate { is_over: true, ..request }).await;
    }

    /// Returns whether no broker reports that the member holds records there.
    async fn broadcast(&self, request: &Isolate) -> bool {
        let peers = Arc::clone(&self.broker.peers.states().borrow());
        let alive = peers.iter().filter(|(_, it)| it.alive);
        let sent =
            alive.map(|(node, _)| self.store.isolations.send(Route::to(*node), request.clone()));
        join_all(sent).await.into_iter().all(|is_busy| is_busy != Some(true))
    }

    fn must_yield(&self, member: &Member) -> bool {
        let goes_first = |block: &Block| {
            block.is_active()
                && matches!(block, Block::Remote { node, .. } if *node < self.broker.id())
        };
        self.blocks.by_member.lock().get(member).is_some_and(|all| all.iter().any(goes_first))
    }

    /// Serves another broker's request. Returns whether the member holds records here.
    pub(super) fn serve_isolation(
        &self,
        Isolate { group, member, node, id, is_over }: Isolate,
    ) -> bool {
        let busy = self.edit_blocks((group.clone(), member.clone()), |blocks| {
            // A broker's ids ascend, and its newer request replaces the older.
            let is_replaced = |block: &Block| {
                matches!(block, Block::Remote { node: from, id: old, .. } if *from == node && *old <= id)
            };
            blocks.retain(|block| !is_replaced(block));
            let is_draining = !is_over && self.held_by(&group, &member) > 0;
            let until = Instant::now() + if is_draining { DRAIN_MAX } else { LEASE };
            blocks.extend((!is_over).then_some(Block::Remote { node, id, until, is_draining }));
            is_draining
        });
        busy.unwrap_or(true)
    }

    /// `None` at the bound.
    fn edit_blocks<T>(&self, member: Member, edit: impl FnOnce(&mut Vec<Block>) -> T) -> Option<T> {
        let mut all = self.blocks.by_member.lock();
        self.blocks.any.store(true, Ordering::SeqCst);
        (all.len() < MEMBERS_MAX || all.contains_key(&member))
            .then(|| edit(all.entry(member).or_default()))
    }

    pub(super) fn forget_ended_isolations(&self) {
        let mut all = self.blocks.by_member.lock();
        all.retain(|_, blocks| blocks.iter().any(Block::is_active));
        self.blocks.any.store(!all.is_empty(), Ordering::SeqCst);
    }

    /// The records that a member holds on this broker.
    fn held_by(&self, group: &str, member: &str) -> u64 {
        let open = self.open.read();
        let of_group = open.iter().filter(|(name, _)| name.2 == group);
        let shares: Vec<_> = of_group.filter_map(|(_, share)| share.upgrade()).collect();
        drop(open);
        shares.iter().filter_map(|it| Some(it.inner.lock().window.as_ref()?.held_by(member))).sum()
    }
}
