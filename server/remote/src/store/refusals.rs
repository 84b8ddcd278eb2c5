//! Decides whether a refused read means that the object is lost.
//!
//! A change of a policy, a role or a key reaches a provider's servers one by one, so for a minute or two some requests are
//! refused and others are served. An object that is refused while another is served is therefore *withheld*, and is requested
//! again in the background.
//!
//! Invariant: it counts as lost only after [`LOST_AFTER`], during which every request for it was refused while another data object
//! was served. Any other response, or an outage, ends that period.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use jangbu_base::platform;
use object_store::GetOptions;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::client::Connection;
use super::{Op, Store};
use crate::error::SINGLED_OUT;
use crate::{Error, names};

const LOST_AFTER: Duration = Duration::from_secs(300);
/// Between the requests for a withheld object. A lost one is requested every [`LOST_AFTER`].
const WATCH_PAUSE: Duration = Duration::from_secs(20);
/// Further objects stay withheld, and do not become lost.
const WATCHED_MAX: usize = 4096;
/// The objects that are tried, to see whether a refusal is about one object.
const WITNESSES_MAX: usize = 4;
/// A handle waits for a withheld object for its patience divided by this.
const PATIENCE_DIVISOR: u32 = 20;

#[derive(Default)]
pub(super) struct Refusals {
    /// The last data object that was read or written.
    witness: Option<Path>,
    watched: BTreeMap<Path, Watch>,
}

struct Watch {
    since: Instant,
    _requests: AbortOnDropHandle<()>,
}

impl Store {
    /// Notes that `name` was read or written.
    pub(super) fn note_served(&self, name: &str) {
        if name.starts_with(names::DATA) {
            let path = self.path(name);
            let mut refusals = self.client.refusals.lock();
            refusals.watched.remove(&path);
            refusals.witness = Some(path);
        }
    }

    /// What the failed read of `name` means.
    pub(super) async fn judge(&self, name: &str, error: Error) -> Error {
        let is_singled_out = matches!(error, Error::Refused { .. })
            && name.starts_with(names::DATA)
            && self.reads_other_data(name).await;
        match error {
            Error::Refused { object, reason } if is_singled_out => {
                if self.watch(name) < LOST_AFTER {
                    return Error::Withheld { object, reason };
                }
                Error::Damaged { object, reason: format!("{SINGLED_OUT}, for minutes: {reason}") }
            }
            error => {
                self.client.refusals.lock().watched.remove(&self.path(name));
                error
            }
        }
    }

    /// Whether a request that began then is repeated. The objects of one incident share the wait.
    pub(super) fn waits_for_withheld(&self, began: Instant) -> bool {
        let refusals = self.client.refusals.lock();
        let ages = refusals.watched.values().map(|watch| watch.since.elapsed());
        let waited = ages.filter(|age| *age < LOST_AFTER).fold(began.elapsed(), Duration::max);
        waited < self.patience / PATIENCE_DIVISOR
    }

    /// Keeps requesting a withheld object, and returns for how long it has been refused.
    fn watch(&self, name: &str) -> Duration {
        let path = self.path(name);
        let mut refusals = self.client.refusals.lock();
        if let Some(watch) = refusals.watched.get(&path) {
            return watch.since.elapsed();
        }
        if refusals.watched.len() < WATCHED_MAX {
            if refusals.watched.is_empty() {
                let object = self.url_of(name);
                jangbu_log::warn!(%object, "the store refuses an object and serves others; retrying");
            }
            let (store, name) = (self.patient(Duration::ZERO), name.to_owned());
            let requests = platform::spawn(async move {
                loop {
                    let is_lost = store.size(&name).await.is_err_and(|error| error.is_damage());
                    tokio::time::sleep(if is_lost { LOST_AFTER } else { WATCH_PAUSE }).await;
                }
            });
            let watch =
                Watch { since: Instant::now(), _requests: AbortOnDropHandle::new(requests) };
            refusals.watched.insert(path, watch);
        }
        Duration::ZERO
    }

    /// Whether the keys can read another data object of this cluster now, so that a refusal is about `name` alone.
    async fn reads_other_data(&self, name: &str) -> bool {
        for path in self.witnesses(name).await {
            let (objects, wanted) = (self.client.connection().objects, path.clone());
            let read = async move {
                objects.get_opts(&wanted, GetOptions::new().with_range(Some(0..1))).await.map(drop)
            };
            let read = self.on_backend(Op::Get, path, read.boxed());
            if self.finish(Op::Get, name, &Arc::default(), read).await.is_ok() {
                return true;
            }
        }
        false
    }

    /// Data objects other than `name` that are likely to be served.
    async fn witnesses(&self, name: &str) -> Vec<Path> {
        let (own, dir) = (self.path(name), self.path(names::DATA));
        let last = self.client.refusals.lock().witness.clone();
        let last = last.filter(|path| path.prefix_matches(&dir) && *path != own);
        let Connection { pages, .. } = self.client.connection();
        let Some(pages) = pages.filter(|_| last.is_none()) else { return Vec::from_iter(last) };
        let listing = async move {
            let options =
                PaginatedListOptions { max_keys: Some(WITNESSES_MAX), ..Default::default() };
            let prefix = format!("{dir}/");
            pages.list_paginated(Some(&prefix), options).await.map(|page| page.result.objects)
        };
        let listed = self.finish(Op::List, name, &Arc::default(), listing.boxed()).await;
        let paths = listed.unwrap_or_default().into_iter().map(|object| object.location);
        paths.take(WITNESSES_MAX).filter(|path| *path != own).collect()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;
    use crate::PATIENCE;
    use crate::testing::{Fault, Memory};

    const MINUTE: Duration = Duration::from_secs(60);

    async fn two_objects() -> (Memory, Store) {
        let memory = Memory::new();
        let store = memory.store();
        for name in ["data/a", "data/b"] {
            store.create(name, "bytes").await.unwrap();
        }
        (memory, store)
    }

    fn refuse(memory: &Memory, prefix: &'static str, time: Duration) {
        let end = Instant::now() + time;
        memory.set_hook(move |_, path| {
            if path.starts_with(prefix) && Instant::now() < end {
                Fault::Refuse
            } else {
                Fault::None
            }
        });
    }

    #[tokio::test(start_paused = true)]
    async fn a_patient_read_outlasts_a_brief_refusal_and_fails_on_a_longer_one() {
        let (memory, store) = two_objects().await;
        refuse(&memory, "data/a", Duration::from_secs(2));
        assert_eq!(store.patient(PATIENCE).get("data/a").await.unwrap(), "bytes");
        store.get("data/b").await.unwrap();
        refuse(&memory, "data/a", 2 * MINUTE);
        assert!(store.patient(PATIENCE).get("data/a").await.unwrap_err().is_withheld());
        assert!(!store.is_down());
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_is_lost_after_minutes_of_refusals_and_until_it_is_served() {
        let (memory, store) = two_objects().await;
        refuse(&memory, "data/a", 10 * MINUTE);
        for minute in 0..7 {
            assert_eq!(store.get("data/a").await.unwrap_err().is_damage(), minute >= 5);
            sleep(MINUTE + Duration::from_secs(1)).await;
        }
        sleep(10 * MINUTE).await;
        store.get("data/b").await.unwrap();
        refuse(&memory, "data/a", MINUTE);
        assert!(store.get("data/a").await.unwrap_err().is_withheld());
    }

    #[tokio::test(start_paused = true)]
    async fn neither_separate_refusals_nor_those_of_all_objects_add_up_to_a_loss() {
        let (memory, store) = two_objects().await;
        for prefix in ["data/a", "data/", "data/a"] {
            store.get("data/b").await.unwrap();
            refuse(&memory, prefix, if prefix == "data/" { 9 * MINUTE } else { 4 * MINUTE });
            for _ in 0..2 {
                assert!(!store.get("data/a").await.unwrap_err().is_damage());
                sleep(3 * MINUTE).await;
            }
            sleep(4 * MINUTE).await;
        }
    }
}
