//! The registry on the coordinator runtime, and access to its table.
//!
//! A write is planned outside the shard's lock and committed only if the table's revision is still the one it was planned
//! against. A write that timed out may yet be stored, so the next one first commits a record behind it.

use std::sync::Arc;

use uuid::Uuid;

use super::copies::has_same_meaning;
use super::error::{Code, Error};
use super::records::Record;
use super::table::Table;
use crate::runtime::{self, EffectsOf, InternalTopic, Now, Pair, Shard, StateMachine, Token};
use jangbu_base::config::kafka::BrokerConfigs;
use jangbu_broker::topics::SCHEMAS_TOPIC;

/// The registry refuses to grow beyond this estimate of its memory.
const TABLE_BYTES_MAX: usize = 256 << 20;

/// The leader's state.
#[derive(Debug)]
pub struct Machine {
    /// Starts at a random number in each leader epoch, and counts records.
    revision: u64,
    /// Whether a write was queued and is not known to be stored.
    is_in_doubt: bool,
}

fn shape(configs: &BrokerConfigs) -> (usize, usize) {
    let factor = configs.number::<i64>("offsets.topic.replication.factor");
    (1, factor.and_then(|factor| usize::try_from(factor).ok()).unwrap_or(3).max(1))
}

impl StateMachine for Machine {
    const TOPIC: InternalTopic = InternalTopic {
        name: SCHEMAS_TOPIC,
        // The active segment is never compacted, and every start replays it.
        configs: &[("cleanup.policy", "compact"), ("segment.bytes", "16777216")],
        shape,
    };

    type Record = Record;
    type Table = Table;
    type Reply = Result<(), runtime::Error>;
    type Then = Token;
    type Context = ();

    fn encode(record: &Record) -> Pair {
        record.encode()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, &'static str> {
        Record::decode(key, value)
    }

    fn load(_: &Table, (): &(), _: Now, _: &mut EffectsOf<Self>) -> Self {
        Self { revision: Uuid::new_v4().as_u64_pair().0, is_in_doubt: false }
    }

    fn apply(leader: Option<&mut Self>, record: Record, table: &mut Table) {
        if let Some(machine) = leader {
            machine.revision = machine.revision.wrapping_add(1);
        }
        table.apply(record);
    }

    fn stored(
        &mut self,
        token: Token,
        result: Result<(), runtime::Error>,
        _: &Table,
        (): &(),
        _: Now,
        fx: &mut EffectsOf<Self>,
    ) {
        self.is_in_doubt = result.is_err();
        fx.reply(token, result);
    }

    fn tick(&mut self, _: &Table, (): &(), _: Now, _: &mut EffectsOf<Self>) {}

    fn next_deadline(&self) -> Option<u64> {
        None
    }
}

/// The table that a request works on.
#[derive(Debug, Clone)]
pub(super) enum Store {
    /// The topic does not exist.
    Empty,
    Shard(Arc<Shard<Machine>>),
}

impl Store {
    /// Reads the table under the shard's lock, if this node leads.
    pub(super) fn read<T>(
        &self,
        read: impl FnOnce(&Table) -> Result<T, Error>,
    ) -> Result<T, Error> {
        match self {
            Self::Empty => read(&Table::default()),
            Self::Shard(shard) => shard.act(|request| read(request.table))?,
        }
    }

    pub(super) fn revision(&self) -> Result<u64, Error> {
        let Self::Shard(shard) = self else { return Ok(0) };
        Ok(shard.act(|request| request.machine.revision)?)
    }

    /// Waits until the table holds every write that was acknowledged before the call.
    pub(super) async fn linearize(&self) -> Result<(), Error> {
        let Self::Shard(shard) = self else { return Ok(()) };
        // Fails at once on a node that does not lead.
        self.revision()?;
        Ok(shard.linearize().await?)
    }

    /// Waits until no earlier write can still change the table, and returns its revision.
    pub(super) async fn settle(&self) -> Result<u64, Error> {
        let Self::Shard(shard) = self else { return Ok(0) };
        let (revision, is_in_doubt, last_id) =
            shard.act(|r| (r.machine.revision, r.machine.is_in_doubt, r.table.last_id()))?;
        if !is_in_doubt {
            return Ok(revision);
        }
        let barrier = vec![Record::LastId(last_id)];
        let committed = self.commit(revision, barrier).await;
        committed.map_err(|error| if error.is(Code::Timeout) { Error::no_leader() } else { error })
    }

    /// Stores `records` as one batch if the table is at `revision`, and returns the next revision.
    pub(super) async fn commit(&self, revision: u64, records: Vec<Record>) -> Result<u64, Error> {
        let Self::Shard(shard) = self else { return Err(Error::no_leader()) };
        let stored = shard.ask(|request| {
            if request.machine.revision != revision {
                return Err(Error::no_leader());
            }
            if request.table.bytes() > TABLE_BYTES_MAX && grows(request.table, &records) {
                let text =
                    "The registry has reached its limit of 256 MiB; delete subjects permanently";
                return Err(Code::NotPermitted.error(text));
            }
            assert!(!replaces_schema(request.table, &records), "an id names one schema");
            request.machine.is_in_doubt = true;
            request.fx.write(records, request.token);
            Ok(())
        })??;
        match stored.await {
            Ok(Ok(())) => self.revision().map_err(|_| Error::in_doubt()),
            Err(_) | Ok(Err(runtime::Error::Timeout | runtime::Error::NotLeader)) => {
                Err(Error::in_doubt())
            }
            Ok(Err(error)) => Err(error.into()),
        }
    }
}

fn replaces_schema(table: &Table, records: &[Record]) -> bool {
    records.iter().any(|record| {
        let Record::Schema(id, Some(new)) = record else { return false };
        table.schema(*id).is_ok_and(|old| !has_same_meaning(table, old, new))
    })
}

fn grows(table: &Table, records: &[Record]) -> bool {
    records.iter().any(|record| match record {
        Record::Version(_, _, Some(version)) => !version.deleted,
        Record::Config(subject, Some(new)) => {
            !subject.is_empty()
                && table.own_config(subject).is_none_or(|old| old.bytes() < new.bytes())
        }
        Record::Mode(subject, Some(_)) => !subject.is_empty() && table.own_mode(subject).is_none(),
        _ => false,
    })
}
