//! A client's counts and timings: for its own [`Reach`], the program's [`Metrics`], and the `metrics` crate.
//!
//! Invariant: nothing is reported record by record.

#[cfg(feature = "metrics")]
pub(crate) mod facade;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use crate::reach::Reach;

/// Something that is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Count {
    /// Connections opened.
    Connections,
    /// Connections that could not be opened, or were lost before the client closed them.
    ConnectionsFailed,
    /// Requests sent.
    Requests,
    /// Requests that got no response, or one that does not decode.
    RequestsFailed,
    /// Records acknowledged.
    RecordsProduced,
    /// Batches acknowledged.
    BatchesProduced,
    /// Bytes of acknowledged batches, as they went over the wire.
    BytesProduced,
    /// Batches sent again.
    ProduceRetries,
    /// Records given up.
    RecordsGivenUp,
    /// Records in the batches that were fetched, also those below the position asked for.
    RecordsFetched,
    /// Batches fetched.
    BatchesFetched,
    /// Bytes of fetched batches, as they came over the wire.
    BytesFetched,
    /// Assignments of a group that were taken up.
    Rebalances,
    /// Times that a group had gone on without this member.
    MembershipsLost,
}

impl Count {
    /// A name for it, in the manner of Prometheus.
    pub fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections_total",
            Self::ConnectionsFailed => "connections_failed_total",
            Self::Requests => "requests_total",
            Self::RequestsFailed => "requests_failed_total",
            Self::RecordsProduced => "records_produced_total",
            Self::BatchesProduced => "batches_produced_total",
            Self::BytesProduced => "bytes_produced_total",
            Self::ProduceRetries => "produce_retries_total",
            Self::RecordsGivenUp => "records_given_up_total",
            Self::RecordsFetched => "records_fetched_total",
            Self::BatchesFetched => "batches_fetched_total",
            Self::BytesFetched => "bytes_fetched_total",
            Self::Rebalances => "rebalances_total",
            Self::MembershipsLost => "memberships_lost_total",
        }
    }
}

/// Receives a client's counts and timings, without labels; the feature `metrics` has labelled ones. The methods do nothing by
/// default. They are called from the client's tasks, a few times for each request, and must not block.
///
/// ```
/// use std::sync::Arc;
/// use std::sync::atomic::{AtomicU64, Ordering};
/// use std::time::Duration;
///
/// use jangbu_client::{Config, Count, Metrics};
///
/// #[derive(Debug, Default)]
/// struct Produced(AtomicU64);
///
/// impl Metrics for Produced {
///     fn count(&self, what: Count, by: u64) {
///         if what == Count::RecordsProduced {
///             self.0.fetch_add(by, Ordering::Relaxed);
///         }
///     }
///
///     fn answered(&self, api: &'static str, took: Duration) {
///         if took > Duration::from_secs(1) {
///             eprintln!("{api} took {took:?}");
///         }
///     }
/// }
///
/// let metrics = Arc::new(Produced::default());
/// let config = Config::for_brokers("127.0.0.1:9092").with_metrics(metrics.clone());
/// ```
pub trait Metrics: Debug + Send + Sync {
    /// `what` has happened `by` times more.
    fn count(&self, what: Count, by: u64) {
        let _ = (what, by);
    }

    /// A request got its response this long after it was handed to its connection. `api` is Kafka's name, such as `Produce`.
    fn answered(&self, api: &'static str, took: Duration) {
        let _ = (api, took);
    }

    /// A batch has been acknowledged so long after its first record was taken.
    fn delivered(&self, took: Duration) {
        let _ = took;
    }

    /// A member has had an assignment so long after it began to join, or to take it up.
    fn rebalanced(&self, took: Duration) {
        let _ = took;
    }

    /// What the client calls. It passes the event on to the methods above.
    #[doc(hidden)]
    fn observe(&self, _: Subject<'_>, event: Event) {
        match event {
            Event::Count(what, by) => self.count(what, by),
            Event::Response { api, took } => self.answered(api, took),
            Event::Delivered(took) => self.delivered(took),
            Event::Rebalanced(took) => self.rebalanced(took),
        }
    }
}

/// What an [`Event`] is about.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    /// Its address.
    Broker(&'a str),
    Topic(&'a str),
    Group(&'a str),
}

/// One call of a method of [`Metrics`].
#[derive(Debug, Clone, Copy)]
pub enum Event {
    Count(Count, u64),
    Response { api: &'static str, took: Duration },
    Delivered(Duration),
    Rebalanced(Duration),
}

impl dyn Metrics + '_ {
    pub(crate) fn add(&self, subject: Subject<'_>, what: Count, by: u64) {
        if by > 0 {
            self.observe(subject, Event::Count(what, by));
        }
    }
}

/// The default, which ignores everything.
#[derive(Debug)]
pub(crate) struct Silent;

impl Metrics for Silent {}

/// What a cluster puts in place of the program's [`Metrics`], to serve all three receivers.
#[derive(Debug)]
pub(crate) struct Observer {
    pub(crate) program: Arc<dyn Metrics>,
    pub(crate) reach: Arc<Reach>,
    #[cfg(feature = "metrics")]
    pub(crate) client_id: String,
}

impl Metrics for Observer {
    fn observe(&self, subject: Subject<'_>, event: Event) {
        if let Event::Response { api, .. } = event
            && !matches!(api, "ApiVersions" | "SaslHandshake" | "SaslAuthenticate")
        {
            self.reach.responded();
        }
        #[cfg(feature = "metrics")]
        facade::record(&self.client_id, subject, event);
        self.program.observe(subject, event);
    }
}
