//! Lets a change name the link that its caller has seen, so that it cannot end another link, or topics that were not shown.

use std::collections::BTreeMap;

use jangbu_base::protocol::proto::links::Status;
use jangbu_broker::topics::Refusal;
use kafka_protocol::ResponseError;

use crate::Links;
use crate::runner::Runner;

/// The random id of a link, which tells links of one name apart.
#[derive(Debug, Clone, Copy, Default)]
pub struct LinkId(u64);

impl LinkId {
    /// The identity of the link with the topics of `status`.
    pub fn identity(self, status: &Status) -> String {
        self.with_topics(status.topics.iter().map(|topic| &topic.id[..]))
    }

    /// Topic ids are random, so their sum stands for their set.
    fn with_topics<'a>(self, ids: impl Iterator<Item = &'a [u8]>) -> String {
        let ids = ids.map(|id| u128::from_be_bytes(id.try_into().unwrap_or_default()));
        format!("{:016x}{:032x}", self.0, ids.fold(0, u128::wrapping_add))
    }
}

impl Links {
    /// By name. Read them before a status, so that a link that is created again in between gets an identity that is refused.
    pub fn ids(&self) -> BTreeMap<String, LinkId> {
        self.runners().iter().map(|it| (it.link.name.clone(), LinkId(it.link.id))).collect()
    }
}

impl Runner {
    pub(super) fn check_identity(&self, shown: Option<&str>) -> Result<(), Refusal> {
        let Some(shown) = shown else { return Ok(()) };
        let topics = self.topics(&[]);
        let ids = topics.iter().map(|topic| &topic.id.as_bytes()[..]);
        if shown == LinkId(self.link.id).with_topics(ids) {
            return Ok(());
        }
        let message = format!(
            "link {} has other topics now, or was deleted and created again; review it and retry",
            self.link.name
        );
        Err(Refusal::new(ResponseError::InvalidUpdateVersion, message))
    }
}
