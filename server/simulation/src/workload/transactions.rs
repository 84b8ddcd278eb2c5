//! Transactional producers of both protocol versions. They write to several partitions and commit an offset, and then
//! commit, abort, or restart with the transaction open.

mod session;

use std::rc::Rc;

pub(super) use self::session::Session;
use super::actor::Actor;
use super::offsets::Offset;
use super::run::Run;
use super::{consume, topics};
use crate::client::records::{Isolation, Value};
use crate::client::{Partition, Route};
use crate::context::Phase;
use crate::oracle::Checked;

const TOPIC: &str = "ledger";

struct Transactor {
    session: Session,
    partitions: Vec<Partition>,
    offset: Offset,
}

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let partitions = topics::create(run, topics::placed(run, TOPIC, 2)).await;
    let mut coordinators = Vec::new();
    for number in 0..run.draw(1..3) {
        let (id, is_v2) = (format!("transactor{number}"), run.chance(50));
        let offset = Offset::new(&format!("{id}-input"), &partitions[0]);
        let coordinator = topics::coordinator_partition(run, &Route::Transaction(id.clone())).await;
        let offsets = topics::coordinator_partition(run, &offset.coordinator()).await;
        let name = format!("{id} (version {})", 1 + u8::from(is_v2));
        let actor = Actor::new(
            run,
            "liveness/transaction",
            name,
            partitions.iter().chain([&coordinator, &offsets]),
        );
        let session = Session::new(actor, id, is_v2);
        run.spawn(Transactor { session, partitions: partitions.clone(), offset }.run());
        coordinators.push(coordinator);
    }
    for partition in &partitions {
        consume::attach_with(run, partition, Isolation::Committed, &coordinators);
    }
    consume::attach_with(run, &partitions[0], Isolation::Uncommitted, &[]);
    Ok(())
}

impl Transactor {
    async fn run(mut self) -> Checked {
        let run = Rc::clone(&self.session.actor.run);
        self.session.restart().await;
        while !run.is_healed() {
            let session = &mut self.session;
            let (writer, has_offset) = (session.begin(), run.chance(50));
            let is_abandoned = run.phase() == Phase::Faults && run.chance(10);
            let value = Value { writer, number: 0 };
            let records: Vec<_> = self.partitions.iter().map(|to| (to.clone(), value)).collect();
            // The offset identifies the transaction.
            let has_ended = session.write(&records).await?
                && (!has_offset
                    || session.send_offset(&self.offset, writer.into()).await.is_some())
                && !is_abandoned
                && session.end(writer, run.chance(70)).await?;
            session.settle(has_ended).await;
            if has_offset {
                let committed = self.check_offset().await? == i64::from(writer);
                run.transactions.borrow_mut().ended(writer, committed, "OffsetFetch")?;
            }
            run.pause(0..2500).await;
        }
        self.check_offset().await.map(drop)
    }

    /// Fetches the group's offset, which must be that of a committed transaction.
    async fn check_offset(&mut self) -> Checked<i64> {
        let offset = self.offset.fetch(&mut self.session.actor.client).await?;
        if let Ok(writer) = u32::try_from(offset) {
            self.session.actor.run.transactions.borrow_mut().ended(writer, true, "OffsetFetch")?;
        }
        Ok(offset)
    }
}
