//! Deletes a topic, and restores it and others under new names, during the faults and after them.

use std::rc::Rc;

use jangbu_base::protocol::proto::admin::BackupRequest;
use jangbu_base::protocol::proto::admin::backup_request::Action;
use kafka_protocol::messages::DeleteTopicsRequest;

use super::{ACCOUNTS, DROPPED, History, TABLE, TIERED, TRIMMED, client, first, request, tiers};
use crate::client::{Client, Route, text};
use crate::context::Phase;
use crate::oracle::Checked;
use crate::oracle::point::Contents;
use crate::workload::actor::Actor;
use crate::workload::run::Run;

/// A topic that must equal its source in a restore of the whole point.
pub(super) struct Restored {
    pub name: String,
    pub source: &'static str,
    pub time_ms: i64,
    /// Of its first partition, after the point has expired.
    pub contents: Contents,
}

pub(super) async fn run(run: Rc<Run>, history: Rc<History>) -> Checked {
    let draw_source = || [ACCOUNTS, TABLE, TIERED, TIERED, TRIMMED][run.draw(0..5_usize)];
    run.until(|phase| *phase != Phase::Setup).await;
    run.pause(0..6000).await;
    let mut client = client(&run, "topic restore");
    let deletion =
        DeleteTopicsRequest::default().with_topic_names(vec![text(DROPPED)]).with_timeout_ms(5000);
    if client.call(&Route::Any, &deletion).await.is_ok() {
        run.count("delete topic");
    }
    for source in [DROPPED, draw_source(), draw_source(), draw_source()] {
        if run.phase() == Phase::Faults && restore(&run, &history, &mut client, source).await {
            run.count("topic restores under faults");
        }
        run.pause(0..4000).await;
    }
    run.until(|phase| *phase == Phase::Healed).await;
    let mut actor = Actor::new(&run, "liveness/topic-restore", "topic restore".to_owned(), []);
    while !restore(&run, &history, &mut actor.client, draw_source()).await {}
    Ok(())
}

async fn restore(run: &Run, history: &History, client: &mut Client, source: &'static str) -> bool {
    let (name, points) = (format!("{source}.{}", run.unique_id()), run.context.store.points());
    // The oldest point races with the collector. Those before the first `backup now` may lack the topic.
    let first_ms = history.promises.borrow().keys().next().copied();
    let time_ms = first_ms.max(Some(points[0].time_ms)).filter(|_| run.chance(50));
    tracing::info!("restoring {name} to {time_ms:?}");
    let (topic, new_name) = (source.to_owned(), name.clone());
    let request = BackupRequest { topic, new_name, time_ms, ..request(Action::RestoreTopic) };
    let Ok(outcome) = client.manage_backup(request).await else { return false };
    let (time_ms, contents) = (outcome.times_ms[0], Contents::default());
    history.restored_topics.borrow_mut().push(Restored { name, source, time_ms, contents });
    true
}

/// Fills in [`Restored::contents`].
pub(super) async fn read(run: &Run, history: &History, client: &mut Client) -> Checked {
    for restored in history.restored_topics.take() {
        let contents = tiers::read_all(client, &first(&restored.name)).await?;
        history.restored_topics.borrow_mut().push(Restored { contents, ..restored });
        run.count("topic restores");
    }
    Ok(())
}
