//! What handlers call on the coordinator of a streams group.

use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_broker::error_codes::denial_message;
use jangbu_wire::messages::{DescribedGroup, StreamsGroupHeartbeatResponse};
use kafka_protocol::ResponseError;

use super::{Status, StreamsBeat, StreamsHeard, topology, validate};
use crate::groups::Coordinator;
use crate::groups::consumer::Refusal;
use crate::groups::consumer::group::Context;
use crate::groups::effects::Reply;
use crate::groups::replies::reply;

fn authorize(access: &Access, operation: Operation, resource: Resource<'_>) -> Result<(), Refusal> {
    access.check(operation, resource).map_err(|code| Refusal::new(code, denial_message(code)))
}

impl Coordinator {
    /// Handles a heartbeat, and starts to create the missing internal topics with the caller's permissions.
    ///
    /// # Errors
    /// Those of the ACLs, the request, the topology, the member and the shard.
    #[boxed]
    pub async fn streams_heartbeat(
        &self,
        access: &Access,
        mut beat: StreamsBeat,
    ) -> Result<StreamsGroupHeartbeatResponse, Refusal> {
        authorize(access, Operation::Read, Resource::Group(&beat.request.group_id))?;
        validate::check(&mut beat.request, access, || self.record_bytes_max())?;
        let (broker, id) = (self.broker(), beat.request.group_id.as_str());
        if beat.request.member_epoch == 0 {
            self.check_writable(id)?;
            self.refresh();
        }
        let waits = self.named_shard(id)?.try_ask(|ask| {
            ask.machine.streams_beat(&beat, ask.token, ask.table, ask.now, ask.limits, ask.fx)
        })?;
        let StreamsHeard { mut response, missing } = match reply(broker, waits).await? {
            Reply::Streams(heard) => *heard,
            Reply::Heard(Err(refusal)) => return Err(refusal),
            _ => return Err(ResponseError::UnknownServerError.into()),
        };
        let mut statuses = response.status.iter_mut().flatten();
        if let Some(status) =
            statuses.find(|it| it.status_code == Status::MissingInternalTopics as i8)
            && let Some(failure) = self.creations.start(broker, access, &beat, missing)
        {
            status.status_detail += &format!("; {failure}");
        }
        Ok(response)
    }

    /// Needs Describe on the group and on every topic of its topology.
    ///
    /// # Errors
    /// Those of the ACLs and the shard; `GROUP_ID_NOT_FOUND`.
    pub fn describe_streams(&self, access: &Access, id: &str) -> Result<DescribedGroup, Refusal> {
        authorize(access, Operation::Describe, Resource::Group(id))?;
        let (described, topology) = self.named_shard(id)?.act(|ask| {
            let machine = ask.machine;
            let context = Context { topics: &machine.topics, now: ask.now, limits: ask.limits };
            machine.streams.entry(id.to_owned()).and_modify(|it| it.follow_topics(&context));
            machine.streams_group(id).map(|group| (group.describe(), group.topology().cloned()))
        })??;
        for name in topology.iter().flat_map(|it| topology::topics(it)) {
            authorize(access, Operation::Describe, Resource::Topic(name))?;
        }
        Ok(described)
    }
}
