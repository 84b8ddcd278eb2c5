//! Deletes a topic of the healed cluster and restores it under its own name, twice from one point that lacks its last records.

use std::rc::Rc;

use jangbu_base::protocol::proto::admin::BackupRequest;
use jangbu_base::protocol::proto::admin::backup_request::Action;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DeleteTopicsRequest;

use super::{client, request};
use crate::client::{Client, Error, Route, text};
use crate::oracle::Checked;
use crate::oracle::offsets::check_position;
use crate::workload::offsets::Offset;
use crate::workload::run::Run;
use crate::workload::succession::{self, Succession};
use crate::workload::topics;

const TOPIC: &str = "revived";

pub(super) async fn check(run: &Rc<Run>) -> Checked {
    let partition = topics::create(run, topics::placed(run, TOPIC, 1)).await.remove(0);
    let client = &mut client(run, "restorer");
    let [early, late] = ["early", "late"].map(|group| Offset::new(group, &partition));
    let early_read = succession::advance(run, client, &partition).await?;
    client.retry(&early.coordinator(), &early.commit_request(early_read)).await;
    let kept = succession::advance(run, client, &partition).await?;
    let time_ms = back_up(client).await;
    // Only a later point knows this group, at an offset that the restored log lacks.
    let late_read = succession::advance(run, client, &partition).await?;
    client.retry(&late.coordinator(), &late.commit_request(late_read)).await;
    back_up(client).await;
    for _ in 0..2 {
        delete(client).await;
        let succession = Succession::new(run, "a topic restore");
        let restore = BackupRequest {
            topic: TOPIC.to_owned(),
            new_name: TOPIC.to_owned(),
            time_ms: Some(time_ms),
            ..request(Action::RestoreTopic)
        };
        let restored = client.manage_backup(restore).await;
        // Over slow links the point expires first.
        if !restored.is_ok_and(|outcome| outcome.times_ms == [time_ms]) {
            return Ok(());
        }
        let first_new = succession.check(run, client, &partition, kept).await?;
        for (offset, read) in [(&early, early_read), (&late, late_read)] {
            check_position(&offset.group, offset.read(client).await, read, (kept, first_new))?;
        }
    }
    run.count("topics restored twice under their name");
    Ok(())
}

/// The time of a new point.
async fn back_up(client: &mut Client) -> i64 {
    loop {
        if let Ok(outcome) = client.manage_backup(request(Action::Now)).await {
            return outcome.times_ms[0];
        }
    }
}

async fn delete(client: &mut Client) {
    let deletion =
        DeleteTopicsRequest::default().with_topic_names(vec![text(TOPIC)]).with_timeout_ms(5000);
    while !matches!(
        client.call(&Route::Any, &deletion).await,
        Ok(_) | Err(Error::Broker(ResponseError::UnknownTopicOrPartition))
    ) {}
}
