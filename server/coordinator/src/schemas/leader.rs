//! Executes a request on the registry's leader.

use std::sync::Arc;

use super::changes::{self, Plan};
use super::error::{Code, Error};
use super::machine::Store;
use super::queries::query;
use super::records::json;
use super::request::{Query, Request};
use super::{Registry, names, register};
use jangbu_panics::contained;

impl Registry {
    /// Executes `request` on `store` and returns the response body.
    pub(super) async fn execute(
        self: &Arc<Self>,
        store: Store,
        mut request: Request,
    ) -> Result<Vec<u8>, Error> {
        if !is_immutable(&store, &request) {
            store.linearize().await?;
            store.read(|table| names::check(table, &mut request))?;
        }
        match request {
            Request::Query(asked) => {
                let found = store.read(|table| query(table, &asked))?;
                if found.is_costly() {
                    self.compute(|| found.render()).await
                } else {
                    found.render()
                }
            }
            Request::LookUp { subject, candidate, visibility, form } => {
                let work =
                    move || register::look_up(&store, &subject, &candidate, visibility, form);
                self.compute(work).await
            }
            Request::Test { subject, candidate, against, is_verbose } => {
                let cache = Arc::clone(&self.cache);
                let work = move || {
                    register::test(&store, &cache, &subject, &candidate, against, is_verbose)
                };
                self.compute(work).await
            }
            Request::Search { subject, properties, visibility, form } => {
                let work =
                    move || register::search(&store, &subject, &properties, visibility, form);
                self.compute(work).await
            }
            Request::Register { subject, candidate } => {
                let link = self.broker.controller.image().schema_link().map(str::to_owned);
                let cache = Arc::clone(&self.cache);
                let plan = move |store: &Store| {
                    register::plan(store, &cache, &subject, &candidate, link.as_deref())
                };
                self.write(store, plan).await
            }
            Request::Change(change) => {
                self.write(store, move |store| store.read(|t| changes::plan(t, &change))).await
            }
            Request::Revision | Request::Invalidate => Ok(json(&store.revision()?)),
        }
    }

    /// Plans and commits a write in its turn. It runs to its end even if the client disconnects.
    async fn write(
        self: &Arc<Self>,
        store: Store,
        plan: impl FnOnce(&Store) -> Result<Plan, Error> + Send + 'static,
    ) -> Result<Vec<u8>, Error> {
        let busy = |_| Code::Store.error("too many writes are waiting; retry");
        let permit = Arc::clone(&self.writes).try_acquire_owned().map_err(busy)?;
        let registry = Arc::clone(self);
        let writing = tokio::spawn(contained(async move {
            let _permit = permit;
            let turn = registry.turn.lock().await;
            let mut revision = store.settle().await?;
            let planned_on = store.clone();
            let Plan { batches, response } = registry.compute(move || plan(&planned_on)).await?;
            let is_change = !batches.is_empty();
            for batch in batches {
                revision = store.commit(revision, batch).await?;
            }
            drop(turn);
            if is_change {
                registry.invalidate_everywhere().await;
            }
            Ok(json(&response))
        }));
        writing.await.unwrap_or_else(|_| Err(Error::in_doubt()))
    }
}

/// Whether the response needs no confirmation that this node still leads.
fn is_immutable(store: &Store, request: &Request) -> bool {
    match request {
        Request::Query(Query::SchemaById { id, form }) if !form.has_max_id => {
            store.read(|table| table.schema(*id).map(drop)).is_ok()
        }
        Request::Revision => true,
        _ => false,
    }
}
