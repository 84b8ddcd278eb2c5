//! What an operator may do with groups on either port: list them, delete one, and reset its offsets.
//!
//! Not here: what a group contains (`inspect.rs`), the commits of members (`commit.rs`).

use kafka_protocol::ResponseError;

use super::replies::stored;
use super::{Caller, Commit, Committed, Coordinator, Shard};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_broker::now_ms;

/// Decides which groups a caller sees in a list: all with Describe on the cluster, else those that it may describe.
pub fn listable(access: &Access) -> impl Fn(&str) -> bool {
    let sees_all = access.allows(Operation::Describe, Resource::Cluster);
    move |group| sees_all || access.allows(Operation::Describe, Resource::Group(group))
}

impl Coordinator {
    /// As [`Self::shard`], for requests in which the group id must not be empty.
    ///
    /// # Errors
    /// `INVALID_GROUP_ID`, `COORDINATOR_NOT_AVAILABLE`, `NOT_COORDINATOR`.
    pub fn named_shard(&self, group: &str) -> Result<Shard, ResponseError> {
        if group.is_empty() {
            return Err(ResponseError::InvalidGroupId);
        }
        self.shard(group)
    }

    /// Deletes a group without members, and its offsets. Needs Delete on the group.
    ///
    /// # Errors
    /// `GROUP_AUTHORIZATION_FAILED`, `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`, and those of the shard.
    #[boxed]
    pub async fn delete(&self, access: &Access, group: &str) -> Result<(), ResponseError> {
        access.check(Operation::Delete, Resource::Group(group))?;
        self.check_writable(group)?;
        self.discard(group).await?;
        access.changed("delete_group", group, "");
        Ok(())
    }

    /// As [`Self::delete`], for the link that owns the group.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`, and those of the shard.
    #[boxed]
    pub async fn discard(&self, group: &str) -> Result<(), ResponseError> {
        let shard = self.shard(group)?;
        let waits = shard.ask(|ask| ask.machine.delete(group, ask.table, ask.token, ask.fx))?;
        stored(self.broker(), waits).await?;
        self.trends.forget(group);
        self.waits.forget(group);
        Ok(())
    }

    /// Whether a refused deletion or reset of a group is due to its waiting dead letters. Kafka has one error code for those and
    /// for members.
    pub fn waits_for_dead_letters(&self, group: &str, code: ResponseError) -> bool {
        code == ResponseError::NonEmptyGroup
            && self.describe_share(group).is_ok_and(|it| it.members.is_empty())
    }

    /// Commits all of `offsets` or none for a group without members, which is created if needed. Needs Read on the group and
    /// on each topic.
    ///
    /// # Errors
    /// An authorization error, `UNKNOWN_TOPIC_OR_PARTITION`, `NON_EMPTY_GROUP`, `INVALID_COMMIT_OFFSET_SIZE`, and those of the
    /// shard.
    #[boxed]
    pub async fn reset(
        &self,
        access: &Access,
        group: &str,
        offsets: Vec<(String, i32, i64)>,
    ) -> Result<(), ResponseError> {
        access.check(Operation::Read, Resource::Group(group))?;
        let (detail, committed_ms) = (format!("{} partitions", offsets.len()), now_ms());
        let checked = offsets.into_iter().map(|(name, partition, offset)| {
            let topic = self.broker().authorized_topic(access, Operation::Read, &name)?;
            if !usize::try_from(partition).is_ok_and(|index| index < topic.partitions.len()) {
                return Err(ResponseError::UnknownTopicOrPartition);
            }
            let committed = Committed {
                offset,
                leader_epoch: -1,
                metadata: String::new(),
                committed_ms,
                expires_ms: None,
                topic_id: topic.id,
            };
            Ok((name, partition, committed))
        });
        let offsets = checked.collect::<Result<_, _>>()?;
        let caller = Caller { member_id: String::new(), instance: None, generation: -1 };
        let commit = Commit { caller, tells_epoch: true, offsets };
        let shard = self.named_shard(group)?;
        self.check_writable(group)?;
        let waits = shard.ask(|ask| ask.machine.commit(group, commit, ask.token, ask.now, ask.fx));
        let waits = waits.map_err(|code| match code {
            // Only members may commit while there are any.
            ResponseError::UnknownMemberId => ResponseError::NonEmptyGroup,
            code => code,
        })?;
        stored(self.broker(), waits).await?;
        access.changed("reset_offsets", group, &detail);
        Ok(())
    }
}
