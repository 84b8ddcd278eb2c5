//! A group's committed offset for one partition, with its oracle.

use std::cell::RefCell;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};

use crate::client::{Client, Partition, Route, text};
use crate::oracle::Checked;
use crate::oracle::register::Register;

pub(super) struct Offset {
    pub group: String,
    pub partition: Partition,
    pub history: RefCell<Register<i64>>,
}

impl Offset {
    pub(super) fn new(group: &str, partition: &Partition) -> Self {
        let name = format!("the offset of group {group} for {partition}");
        let history = Register::new("safety/committed-offset", name, -1).into();
        Self { group: group.to_owned(), partition: partition.clone(), history }
    }

    pub(super) fn coordinator(&self) -> Route {
        Route::Group(self.group.clone())
    }

    /// Fetches and checks the offset, once no transaction has a pending one.
    pub(super) async fn fetch(&self, client: &mut Client) -> Checked<i64> {
        let latest = self.history.borrow().latest();
        let offset = self.read(client).await;
        self.history.borrow_mut().read(latest, &offset).map(|()| offset)
    }

    /// A commit from outside the group.
    pub(super) fn commit_request(&self, value: i64) -> OffsetCommitRequest {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(self.partition.index)
            .with_committed_offset(value);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(text(&self.partition.topic))
            .with_partitions(vec![partition]);
        OffsetCommitRequest::default().with_group_id(text(&self.group)).with_topics(vec![topic])
    }

    /// As [`Offset::fetch`], without the oracle.
    pub(super) async fn read(&self, client: &mut Client) -> i64 {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(text(&self.partition.topic))
            .with_partition_indexes(vec![self.partition.index]);
        let request = OffsetFetchRequest::default()
            .with_group_id(text(&self.group))
            .with_topics(Some(vec![topic]))
            .with_require_stable(true);
        let response = client.retry(&self.coordinator(), &request).await;
        response.topics[0].partitions[0].committed_offset
    }
}
