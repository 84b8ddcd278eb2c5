//! Who leads the source's partitions: its metadata, shared by a link's tasks and confirmed by a second broker.
//!
//! A Kafka broker that has lost its controller keeps its old metadata, and responds as the leader that it was.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use jangbu_panics::sync::Mutex;
use kafka_protocol::messages::MetadataResponse;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::layout::{Layout, informed};
use crate::runner::Runner;
use crate::source::Result;

/// The least time between two requests for the source's metadata.
const SPACING: Duration = Duration::from_millis(100);
const OPINION_TIMEOUT: Duration = Duration::from_secs(8);
/// A source that owes its metadata for this long is listed. The request itself fails much later.
pub(crate) const SILENCE: Duration = Duration::from_secs(7);
/// After this, another broker is asked too.
const HEDGE: Duration = Duration::from_secs(2);
/// Brokers that must respond, and that are asked at the same time.
const OPINIONS: usize = 2;
const ASKED_MAX: usize = OPINIONS + 1;

#[derive(Default)]
pub(crate) struct Leaders {
    /// With the time at which it was requested.
    layout: tokio::sync::Mutex<Option<(Instant, Result<Arc<Layout>>)>>,
    /// When the last request for it began, and what says that it has ended.
    request: Mutex<Option<(Instant, CancellationToken)>>,
    /// The last layout of the link's source, and why the last request has failed.
    pub(crate) last: Mutex<Option<Arc<Layout>>>,
    failure: Mutex<Option<String>>,
    /// After each failure, the next connection uses the other list: the definition's brokers, or the learned ones.
    tries_learned: AtomicBool,
    /// A broker that had newer metadata than the one that the connection chose, or had it sooner.
    preferred: Mutex<Option<i32>>,
    confirmation: tokio::sync::Mutex<Confirmation>,
}

#[derive(Default)]
struct Confirmation {
    /// With the time at which it began.
    last: Option<(Instant, Result<()>)>,
    /// Each begins with another broker.
    turn: usize,
}

impl Leaders {
    /// Why the source cannot be used, if it cannot.
    pub(crate) fn outage(&self) -> Option<String> {
        let (at, ended) = self.request.lock().clone()?;
        let is_silent = !ended.is_cancelled() && at.elapsed() >= SILENCE;
        self.failure.lock().clone().or_else(|| is_silent.then(silence))
    }

    pub(crate) fn tries_learned(&self) -> bool {
        self.tries_learned.load(Ordering::Relaxed)
    }
}

pub(crate) fn silence() -> String {
    format!("the source has not responded for more than {SILENCE:?}")
}

impl Runner {
    /// The source's layout as of `since` or later.
    pub(crate) async fn layout(&self, since: Instant) -> Result<Arc<Layout>> {
        let layout = self.layout_of_any_cluster(since).await?;
        self.check_cluster(&layout).map(|()| layout)
    }

    pub(crate) fn check_cluster(&self, layout: &Layout) -> Result<()> {
        let (found, expected) = (&layout.cluster_id, &self.link.source_cluster_id);
        if found == expected {
            return Ok(());
        }
        Err(format!("{} now has cluster id {found}, not {expected}", self.link.spec.source))
    }

    /// Callers share requests and their errors.
    pub(crate) async fn layout_of_any_cluster(&self, since: Instant) -> Result<Arc<Layout>> {
        let mut known = self.leaders.layout.lock().await;
        match &*known {
            Some((at, layout)) if *at >= since => return layout.clone(),
            Some((at, _)) => sleep_until(*at + SPACING).await,
            None => {}
        }
        let (at, ended) = (Instant::now(), CancellationToken::new());
        *self.leaders.request.lock() = Some((at, ended.clone()));
        let _ends = ended.drop_guard();
        let mut layout = self.metadata(None).await.map(|response| Arc::new(Layout::from(response)));
        let checked = layout.clone().and_then(|it| self.check_cluster(&it).map(|()| it));
        if self.leaders.tries_learned() {
            // Another cluster may have got that address, which says nothing about the source.
            layout.clone_from(&checked);
        }
        *self.leaders.failure.lock() = checked.as_ref().err().cloned();
        if let Ok(checked) = checked {
            *self.leaders.last.lock() = Some(checked);
        } else if layout.is_err() {
            let learned = self.checkpoint().brokers;
            let is_next = !learned.is_empty()
                && learned != self.link.spec.source
                && !self.leaders.tries_learned();
            self.leaders.tries_learned.store(is_next, Ordering::Relaxed);
            self.disconnect().await;
        }
        known.insert((at, layout)).1.clone()
    }

    /// Of all topics, or of one.
    pub(crate) async fn metadata(&self, topic: Option<&str>) -> Result<MetadataResponse> {
        let source = self.source().await?;
        let (preferred, last) = (*self.leaders.preferred.lock(), self.leaders.last.lock().clone());
        let ask = |broker| {
            let source = &source;
            async move { source.metadata(broker, topic).await.and_then(informed) }
        };
        let first = async {
            if preferred.is_some() {
                match timeout(OPINION_TIMEOUT, ask(preferred)).await {
                    Ok(Ok(response)) => return Ok(response),
                    _ => *self.leaders.preferred.lock() = None,
                }
            }
            ask(None).await
        };
        let others = async {
            sleep(HEDGE).await;
            for broker in
                last.map(|it| it.brokers.clone()).filter(|it| it.len() > 1).unwrap_or_default()
            {
                if let Ok(Ok(response)) = timeout(HEDGE, ask(Some(broker))).await {
                    *self.leaders.preferred.lock() = Some(broker);
                    return Some(response);
                }
            }
            None
        };
        tokio::select! {
            biased;
            response = first => response,
            Some(response) = others => Ok(response),
        }
    }

    /// A layout as of `since`, after two brokers were asked at `confirmed_since` or later whether they know newer leaders.
    pub(crate) async fn confirmed_layout(
        &self,
        since: Instant,
        confirmed_since: Instant,
    ) -> Result<Arc<Layout>> {
        let layout = self.layout(since).await?;
        if layout.brokers.len() < OPINIONS {
            return Ok(layout);
        }
        let mut confirmation = self.leaders.confirmation.lock().await;
        let Confirmation { last, turn } = &mut *confirmation;
        match last {
            Some((at, outcome)) if *at >= confirmed_since => outcome.clone()?,
            _ => {
                *turn += 1;
                let at = Instant::now();
                last.insert((at, self.ask_others(layout, *turn).await)).1.clone()?;
            }
        }
        self.layout(since).await
    }

    async fn ask_others(&self, mut newest: Arc<Layout>, turn: usize) -> Result<()> {
        let (source, mut brokers, at) =
            (self.source().await?, newest.brokers.clone(), Instant::now());
        brokers.sort_unstable();
        let first = turn % brokers.len();
        brokers.rotate_left(first);
        let source = &*source;
        let ask = |broker: i32| async move {
            let response = timeout(OPINION_TIMEOUT, source.metadata(Some(broker), None)).await;
            Some((broker, Layout::from(response.ok()?.and_then(informed).ok()?)))
        };
        let mut opinions = stream::iter(brokers).map(ask).buffer_unordered(ASKED_MAX);
        let mut count = 0;
        while let Some(opinion) = opinions.next().await {
            let Some((broker, layout)) = opinion.filter(|(_, it)| self.check_cluster(it).is_ok())
            else {
                continue;
            };
            if layout.is_ahead_of(&newest) {
                newest = Arc::new(layout);
                *self.leaders.preferred.lock() = Some(broker);
                *self.leaders.layout.lock().await = Some((at, Ok(Arc::clone(&newest))));
            }
            count += 1;
            if count == OPINIONS {
                return Ok(());
            }
        }
        Err("only one broker of the source responds, so its leadership is not confirmed".to_owned())
    }
}
