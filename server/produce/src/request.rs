//! Proposes the batches of one request together: with one clock read, one disk grant and one completion.
//!
//! Each step is synchronous and says what a batch must wait for, if anything. Only such a batch gets a future.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use crate::admit::{self, Admission, Admitted};
use crate::append::{Attempt, Batch, Blocked, Context, Wait};
use crate::check::{Rejection, Rules};
use crate::space::Space;
use crate::{Destination, Proposed, at_rest, schemas};
use jangbu_broker::now_ms;
use jangbu_coordinator::schemas::Registry;
use jangbu_replication::consensus::Completion;

/// The batches of a request that wait at the same time.
const WAITING_MAX: usize = 1024;

/// The batches of one request, at most one for each partition.
pub struct Request<'a> {
    shared: Shared<'a>,
    writes: Vec<Result<Write<'a>, Rejection>>,
    /// The disk space of those that are ready.
    cost: u64,
}

#[derive(Clone, Copy)]
struct Shared<'a> {
    context: Context<'a>,
    registry: &'a Arc<Registry>,
    /// Of Produce, whose rules apply.
    version: i16,
    now_ms: i64,
}

/// A batch that is not proposed yet.
enum Write<'a> {
    /// Its topic enforces schemas.
    Unchecked(Destination<'a>, Bytes),
    /// It needs a blocking thread.
    Deferred(Destination<'a>, Admission),
    /// It is to be compressed at this level.
    Uncompressed(Destination<'a>, Admitted, i32),
    Ready(Attempt<'a>),
    Waiting(Attempt<'a>, Wait),
}

impl<'a> Request<'a> {
    /// With space for `batches`.
    pub fn new(
        context: Context<'a>,
        registry: &'a Arc<Registry>,
        version: i16,
        batches: usize,
    ) -> Self {
        let shared = Shared { context, registry, version, now_ms: now_ms() };
        Self { shared, writes: Vec::with_capacity(batches), cost: 0 }
    }

    /// Validates the next batch, as far as that needs no wait.
    pub fn add(&mut self, to: Result<Destination<'a>, Rejection>, records: Bytes) {
        let write = to.and_then(|to| self.shared.validate(to, records));
        if let Ok(Write::Ready(attempt)) = &write {
            self.cost += attempt.cost;
        }
        self.writes.push(write);
    }

    /// Proposes the batches, and returns a result for each. [`Context::commit`] must follow for those that are proposed.
    pub async fn propose(self) -> Vec<Result<Proposed, Rejection>> {
        let Self { shared, writes, cost } = self;
        // Without it, each batch asks for its own space.
        let grant = (cost > 0 && writes.len() > 1)
            .then(|| shared.context.broker.disk.admit_together(cost))
            .flatten();
        let (completion, now) = (&Completion::with_capacity(writes.len()), Instant::now());
        let (mut results, mut waiting) = (Vec::with_capacity(writes.len()), Vec::new());
        for write in writes {
            let write = match write {
                Ok(Write::Ready(mut attempt)) => {
                    attempt.space = if grant.is_some() { Space::Shared } else { Space::Missing };
                    match shared.context.try_propose(&mut attempt, completion) {
                        Ok(appending) => {
                            results.push(Some(Ok(attempt.proposed(appending, now))));
                            continue;
                        }
                        Err(Blocked::Refused(rejection)) => Err(rejection),
                        Err(Blocked::Wait(wait)) => Ok(Write::Waiting(attempt, wait)),
                    }
                }
                other => other,
            };
            match write {
                Ok(write) => {
                    waiting.push(shared.resume(results.len(), write, completion));
                    results.push(None);
                }
                Err(rejection) => results.push(Some(Err(rejection))),
            }
        }
        if !waiting.is_empty() {
            let mut resumed = stream::iter(waiting).buffer_unordered(WAITING_MAX);
            while let Some((at, result)) = resumed.next().await {
                results[at] = Some(result);
            }
        }
        results.into_iter().map(|result| result.expect("every wait has ended")).collect()
    }
}

impl<'a> Shared<'a> {
    fn rules(self, to: &Destination<'a>) -> Rules<'a> {
        Rules::new(self.version, to.topic, to.index, self.now_ms)
    }

    fn validate(self, to: Destination<'a>, records: Bytes) -> Result<Write<'a>, Rejection> {
        if to.topic.extra.key_schema.is_on() || to.topic.extra.value_schema.is_on() {
            return Ok(Write::Unchecked(to, records));
        }
        Ok(match admit::admit(records, &self.rules(&to))? {
            Admission::Done(admitted) => self.admitted(to, admitted),
            deferred => Write::Deferred(to, deferred),
        })
    }

    fn admitted(self, to: Destination<'a>, admitted: Admitted) -> Write<'a> {
        match at_rest::level(self.context.broker, to.topic, &to.partition, &admitted.batch) {
            Some(level) => Write::Uncompressed(to, admitted, level),
            None => self.ready(to, admitted),
        }
    }

    fn ready(self, to: Destination<'a>, admitted: Admitted) -> Write<'a> {
        let Destination { topic, index, partition, target, guard } = to;
        let Admitted { batch: bytes, header, append_time } = admitted;
        let cost = self.context.broker.disk.cost_of(&bytes, topic.settings.keyed());
        let batch = Batch { partition, target, bytes, header, guard };
        Write::Ready(Attempt { batch, topic, index, append_time, cost, space: Space::Missing })
    }

    /// The result of the batch at position `at`. Boxed, so that a request does not move the large futures of its batches.
    fn resume(
        self,
        at: usize,
        write: Write<'a>,
        completion: &'a Completion,
    ) -> BoxFuture<'a, (usize, Result<Proposed, Rejection>)> {
        Box::pin(async move { (at, self.wait_and_propose(write, completion).await) })
    }

    /// Awaits what the batch needs, until it is proposed or refused.
    async fn wait_and_propose(
        self,
        mut write: Write<'a>,
        completion: &'a Completion,
    ) -> Result<Proposed, Rejection> {
        let (context, broker) = (self.context, self.context.broker);
        loop {
            write = match write {
                Write::Unchecked(to, records) => {
                    let rules = self.rules(&to);
                    let checked = schemas::admit(broker, self.registry, to.topic, records, rules);
                    self.admitted(to, checked.await?)
                }
                Write::Deferred(to, admission) => {
                    let admitted = admission.complete(self.rules(&to), &broker.recoding).await?;
                    self.admitted(to, admitted)
                }
                Write::Uncompressed(to, admitted, level) => {
                    let batch = at_rest::compress(broker, &to.partition, admitted.batch, level);
                    let batch = batch.await;
                    self.ready(to, Admitted { batch, ..admitted })
                }
                Write::Ready(attempt) => {
                    return context.propose(attempt, None, completion).await;
                }
                Write::Waiting(attempt, wait) => {
                    return context.propose(attempt, Some(wait), completion).await;
                }
            };
        }
    }
}
