//! Refuses records that the topic's retention would delete at once, until the user confirms the load.
//!
//! Invariant: if the retention cannot be read, records that are over an hour old count as lost.
//!
//! Not here: which records would go ([`jangbu_wire::loss`]), and the retention of a new topic (`destination.rs`).

use anyhow::Context;
use jangbu_formats::read::batches::Batch;
use jangbu_terminal::confirm;
use jangbu_terminal::explain::BadUsage;
use jangbu_wire::loss::{Load, Loss};

use super::limits::TopicConfigs;

/// The retention that is assumed where ACLs hide it.
const ASSUMED_MS: u64 = 3_600_000;
const REFUSAL: &str = "add --yes to load them anyway";

#[derive(Debug, Clone, Copy)]
pub(super) struct Expiry<'a> {
    pub(super) topic: &'a str,
    pub(super) configs: &'a TopicConfigs,
}

impl Expiry<'_> {
    /// A counter of the records that have expired by now; `None` if the topic keeps records of any age.
    pub(super) fn counter(self) -> Option<Load> {
        self.configs.load(ASSUMED_MS)
    }

    /// What would be lost, and how to avoid that.
    pub(super) fn describe(self, loss: &Loss) -> String {
        let Loss { records, total, .. } = loss;
        self.advise(&match self.configs.retention_ms() {
            Some(_) => loss.to_string(),
            None => format!("may delete {records} of {total} records (over an hour old)"),
        })
    }

    /// Asks at a terminal, and refuses elsewhere.
    pub(super) fn confirm(self, loss: &Loss, json: bool) -> anyhow::Result<()> {
        let action = format!("load {}, whose retention {loss}", self.topic);
        confirm::irreversible(&action, REFUSAL, json).with_context(|| self.describe(loss))
    }

    /// Cuts a batch before its first expired record, and then fails. Nobody is asked, as the terminal may be the input.
    pub(super) fn cut(self, batch: &mut Batch) -> anyhow::Result<()> {
        let Some(mut load) = self.counter() else { return Ok(()) };
        let Some(at) = batch.rows.iter().position(|row| load.add(row.record.timestamp_ms)) else {
            return Ok(());
        };
        let verb = if self.configs.retention_ms().is_some() { "would" } else { "may" };
        let (name, line) = (&batch.name, batch.rows[at].line);
        let text = self.advise(&format!("{verb} delete old records, the first at {name}:{line}"));
        batch.rows.truncate(at);
        Err(anyhow::Error::new(BadUsage(REFUSAL)).context(text))
    }

    fn advise(self, predicate: &str) -> String {
        let topic = self.topic;
        let value = self
            .configs
            .retention_ms()
            .map_or("cannot be read".to_owned(), |ms| format!("is {ms}"));
        format!(
            "the retention.ms of {topic} {value}, and {predicate}; to keep them, first run `jangbu config set topic \
             {topic} retention.ms=-1`"
        )
    }
}
