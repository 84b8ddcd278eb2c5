//! A group's committed offset for one partition, with its oracle.

use std::cell::RefCell;

use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;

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
        let topic = OffsetFetchRequestTopic::default()
            .with_name(text(&self.partition.topic))
            .with_partition_indexes(vec![self.partition.index]);
        let request = OffsetFetchRequest::default()
            .with_group_id(text(&self.group))
            .with_topics(Some(vec![topic]))
            .with_require_stable(true);
        let latest = self.history.borrow().latest();
        let response = client.retry(&self.coordinator(), &request).await;
        let offset = response.topics[0].partitions[0].committed_offset;
        self.history.borrow_mut().read(latest, &offset).map(|()| offset)
    }
}
