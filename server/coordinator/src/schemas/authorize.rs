//! Authorizes registry requests by the ACLs of the topics that their subjects belong to.
//!
//! Subjects `T-key` and `T-value` belong to topic `T`; any other subject to the topic of its own name, which need not exist.
//! The node that receives a request authorizes it, so the leader never sees a principal.
//!
//! Invariants:
//! - A request that names a subject is denied whether or not the subject exists.
//! - No list and no error names a subject that the caller may not read, unless the caller named it or an alias of it.
//! - A request through an alias needs its permission on both subjects.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Map, Value};

use super::Registry;
use super::copies::held_for;
use super::error::{Code, Error};
use super::model::{Config, Mode};
use super::request::{Candidate, Change, Listing, Query, Request, Visibility};
use super::table::GLOBAL;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_panics::contained;

impl Registry {
    /// Executes `request` if `access` allows it, and leaves the subjects that it may not read out of lists.
    ///
    /// # Errors
    /// [`Code::Denied`], and those of [`Registry::call`].
    #[boxed]
    pub async fn call_as(
        self: &Arc<Self>,
        access: &Access,
        mut request: Request,
    ) -> Result<Bytes, Error> {
        match (self.call_directly(access, request.clone()).await, request.subject_mut()) {
            (Err(error), Some(subject)) if error.is(Code::Aliased) => *subject = error.message,
            (result, _) => return result,
        }
        self.call_directly(access, request).await.map_err(|error| match error.is(Code::Aliased) {
            true => Code::Store.error("the alias changed during the request; retry"),
            false => error,
        })
    }

    async fn call_directly(
        self: &Arc<Self>,
        access: &Access,
        mut request: Request,
    ) -> Result<Bytes, Error> {
        if !access.is_unrestricted() && self.authorize(access, &mut request).await? == Left::Nothing
        {
            return Ok(Bytes::from_static(b"[]"));
        }
        if let Some(form) = request.form_mut().filter(|form| form.is_resolved) {
            let is_bare = std::mem::take(&mut form.is_bare);
            return release_resolved(access, &self.call(request).await?, is_bare);
        }
        if !request.is_write() {
            return self.call(request).await;
        }
        if let Request::Change(change) = &request {
            self.check_owner(access, change)?;
        }
        match self.write_audited(access, request).await {
            Err(error) if error.is(Code::Referenced) && !access.is_unrestricted() => {
                Err(Code::Referenced.error("One or more references exist to the schema"))
            }
            result => result,
        }
    }

    /// Only a link changes what it has copied. Modes are not copied, and only a soft-deleted version can be deleted permanently.
    fn check_owner(&self, access: &Access, change: &Change) -> Result<(), Error> {
        let (Change::DeleteSubject { subject, is_permanent: false, .. }
        | Change::DeleteVersion { subject, is_permanent: false, .. }
        | Change::SetConfig { subject, .. }
        | Change::DeleteConfig { subject }) = change
        else {
            return Ok(());
        };
        let image = self.broker.controller.image();
        match image.subject_link(subject).filter(|_| !access.caller().principal.is_node()) {
            Some(link) => Err(Code::NotPermitted.error(format!(
                "The registry follows the source of link {link}; make the change there, or promote the link"
            ))),
            None => Ok(()),
        }
    }

    /// Runs in its own task, so that a client cannot avoid the audit event by disconnecting.
    async fn write_audited(
        self: &Arc<Self>,
        access: &Access,
        request: Request,
    ) -> Result<Bytes, Error> {
        let busy = |_| Code::Store.error("too many writes are waiting; retry");
        let permit = Arc::clone(&self.changes).try_acquire_owned().map_err(busy)?;
        let (registry, access) = (Arc::clone(self), access.clone());
        let changing = tokio::spawn(contained(async move {
            let _permit = permit;
            match &request {
                Request::Change(change) => {
                    let (action, subject, detail) = event(change);
                    let result = registry.call(request).await;
                    result.inspect(|_| access.changed(action, &subject, &detail))
                }
                Request::Register { subject, .. } => {
                    registry.register_audited(&access, subject.clone(), request).await
                }
                _ => Err(internal()),
            }
        }));
        changing.await.unwrap_or_else(|_| Err(Error::in_doubt()))
    }

    /// Every serializer registers its schema when it starts, so only a new version is an event.
    async fn register_audited(
        self: &Arc<Self>,
        access: &Access,
        subject: String,
        request: Request,
    ) -> Result<Bytes, Error> {
        let query = Query::Versions { subject: subject.clone(), listing: Listing::default() };
        let known: Vec<Value> = match self.call(Request::Query(query)).await {
            Ok(versions) => serde_json::from_slice(&versions).unwrap_or_default(),
            Err(error) if error.is(Code::NoLeader) || error.is(Code::Timeout) => return Err(error),
            Err(_) => Vec::new(),
        };
        let response = self.call(request).await?;
        let registered: Value = serde_json::from_slice(&response).unwrap_or_default();
        let (id, version) = (&registered["id"], &registered["version"]);
        if !known.contains(version) {
            access.changed("register_schema", &subject, &format!("id={id} version={version}"));
        }
        Ok(response)
    }

    async fn authorize(
        self: &Arc<Self>,
        access: &Access,
        request: &mut Request,
    ) -> Result<Left, Error> {
        match request {
            Request::Query(query) => return self.authorize_query(access, query).await,
            Request::Change(change) => authorize_change(access, change)?,
            Request::Register { subject, candidate } => {
                require(access, Operation::Write, subject)?;
                require_references(access, candidate)?;
            }
            Request::LookUp { subject, candidate, .. }
            | Request::Test { subject, candidate, .. } => {
                require_readable(access, subject)?;
                require_references(access, candidate)?;
            }
            Request::Search { subject, .. } => require_readable(access, subject)?,
            Request::Revision | Request::Invalidate => return Err(internal()),
        }
        Ok(Left::Something)
    }

    pub(super) async fn authorize_query(
        self: &Arc<Self>,
        access: &Access,
        query: &mut Query,
    ) -> Result<Left, Error> {
        match query {
            Query::SchemaById { id, .. } => {
                // A cached list may lack a new subject, so only the leader's list denies.
                let cached = self.cache.subjects(*id);
                if !cached.is_some_and(|all| all.iter().any(|each| is_readable(access, each))) {
                    require_any(access, &self.subjects_of(*id).await?)?;
                }
            }
            Query::SchemaByGuid { guid, .. } | Query::IdsOfGuid { guid } => {
                require_any(access, &self.names(Query::SubjectsOfGuid { guid: *guid }).await?)?;
            }
            Query::SubjectsOfId { id, listing } | Query::VersionsOfId { id, listing } => {
                let subjects = self.subjects_of(*id).await?;
                require_any(access, &subjects)?;
                listing.among = Some(readable(access, &subjects));
            }
            Query::Subjects(listing) | Query::Schemas { listing, .. } => {
                let among = self.readable_subjects(access, &listing.prefix).await?;
                if among.is_empty() {
                    return Ok(Left::Nothing);
                }
                listing.among = Some(among);
            }
            Query::ReferencedBy { subject, listing, .. } => {
                require_readable(access, subject)?;
                listing.among = Some(self.readable_subjects(access, "").await?);
            }
            Query::Versions { subject, .. } | Query::Version { subject, .. } => {
                require_readable(access, subject)?;
            }
            Query::Config { subject, .. } | Query::Mode { subject, .. } => {
                require_settings(access, subject)?;
            }
            Query::Binding(_) | Query::SubjectsOfGuid { .. } => return Err(internal()),
        }
        Ok(Left::Something)
    }

    /// Asks the leader for the subjects of a schema, soft-deleted ones included, and caches them.
    async fn subjects_of(self: &Arc<Self>, id: i32) -> Result<Arc<[String]>, Error> {
        let generation = self.cache.generation();
        let listing = Listing { visibility: Visibility::All, ..Listing::default() };
        let subjects: Arc<[String]> = self.names(Query::SubjectsOfId { id, listing }).await?.into();
        self.cache.keep_subjects(generation, id, &subjects);
        Ok(subjects)
    }

    async fn readable_subjects(
        self: &Arc<Self>,
        access: &Access,
        prefix: &str,
    ) -> Result<BTreeSet<String>, Error> {
        let prefix = prefix.to_owned();
        let listing = Listing {
            prefix,
            visibility: Visibility::All,
            with_configured: true,
            ..Listing::default()
        };
        Ok(readable(access, &self.names(Query::Subjects(listing)).await?))
    }

    async fn names(self: &Arc<Self>, query: Query) -> Result<Vec<String>, Error> {
        let malformed = |error| Code::Store.error(format!("malformed response: {error}"));
        serde_json::from_slice(&self.call(Request::Query(query)).await?).map_err(malformed)
    }
}

/// What the caller may see of the response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Left {
    Something,
    /// The response is an empty list.
    Nothing,
}

/// A resolved schema shows those that it refers to, so the leader adds their subjects, which must all be readable.
fn release_resolved(access: &Access, response: &[u8], is_bare: bool) -> Result<Bytes, Error> {
    let malformed = |error| Code::Store.error(format!("malformed response: {error}"));
    let mut shown: Map<String, Value> = serde_json::from_slice(response).map_err(malformed)?;
    let inlined = shown.shift_remove("inlined").unwrap_or_default();
    for subject in inlined.as_array().into_iter().flatten().filter_map(Value::as_str) {
        let text = "Not authorized: format=resolved needs Read on every referenced subject";
        require_readable(access, subject).map_err(|_| Code::Denied.error(text))?;
    }
    Ok(match shown.get("schema").and_then(Value::as_str) {
        Some(text) if is_bare => text.to_owned().into(),
        _ => Value::Object(shown).to_string().into(),
    })
}

fn authorize_change(access: &Access, change: &Change) -> Result<(), Error> {
    match change {
        Change::DeleteSubject { subject, .. } | Change::DeleteVersion { subject, .. } => {
            require(access, Operation::Delete, subject)
        }
        // An import chooses ids and GUIDs, which all subjects share.
        Change::SetMode { mode: Mode::Import, .. } | Change::SkipIds => {
            require(access, Operation::AlterConfigs, GLOBAL)
        }
        // The topic's records are then validated against the target, and rejections describe its schemas.
        Change::SetConfig { subject, config: Config { alias: Some(target), .. }, .. } => {
            require(access, Operation::AlterConfigs, subject)?;
            require_readable(access, target)
        }
        Change::SetConfig { subject, .. }
        | Change::DeleteConfig { subject }
        | Change::SetMode { subject, .. }
        | Change::DeleteMode { subject } => require(access, Operation::AlterConfigs, subject),
    }
}

/// The action, resource and detail of a change's audit event.
fn event(change: &Change) -> (&'static str, String, String) {
    let (action, subject, detail) = match change {
        Change::DeleteSubject { subject, is_permanent, .. } => {
            ("delete_subject", subject, format!("permanent={is_permanent}"))
        }
        Change::DeleteVersion { subject, selector, is_permanent, .. } => {
            ("delete_subject_version", subject, format!("{selector:?} permanent={is_permanent}"))
        }
        Change::SetConfig { subject, config, unset } => {
            let mut detail = serde_json::json!(config);
            // Metadata and rule parameters may be secret.
            let values = detail.as_object_mut().into_iter().flat_map(|all| all.values_mut());
            values.filter(|value| value.is_object()).for_each(|value| *value = "(set)".into());
            unset.iter().for_each(|name| detail[name] = Value::Null);
            ("set_subject_config", subject, detail.to_string())
        }
        Change::DeleteConfig { subject } => ("delete_subject_config", subject, String::new()),
        Change::SetMode { subject, mode, .. } => ("set_subject_mode", subject, format!("{mode:?}")),
        Change::DeleteMode { subject } => ("delete_subject_mode", subject, String::new()),
        Change::SkipIds => return ("skip_schema_ids", "(global)".to_owned(), String::new()),
    };
    (action, if subject == GLOBAL { "(global)".to_owned() } else { subject.clone() }, detail)
}

fn topic_of(subject: &str) -> &str {
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
    topic.filter(|topic| !topic.is_empty()).unwrap_or(subject)
}

fn resource(subject: &str) -> Resource<'_> {
    if subject == GLOBAL { Resource::Cluster } else { Resource::Topic(topic_of(subject)) }
}

fn require(access: &Access, operation: Operation, subject: &str) -> Result<(), Error> {
    access.check(operation, resource(subject)).map_err(|_| {
        Code::Denied.error(match subject {
            GLOBAL => format!("Not authorized: this needs {operation:?} on the cluster"),
            _ => format!(
                "Not authorized: subject '{subject}' needs {operation:?} on topic '{}'",
                topic_of(subject)
            ),
        })
    })
}

/// Producers read schemas too, to find their ids. A holding subject is as readable as the subject that it holds for.
fn is_readable(access: &Access, subject: &str) -> bool {
    let topic = topic_of(held_for(subject).filter(|it| !it.is_empty()).unwrap_or(subject));
    access.allows(Operation::Read, Resource::Topic(topic))
        || access.allows(Operation::Write, Resource::Topic(topic))
}

fn readable(access: &Access, subjects: &[String]) -> BTreeSet<String> {
    subjects.iter().filter(|subject| is_readable(access, subject)).cloned().collect()
}

fn require_readable(access: &Access, subject: &str) -> Result<(), Error> {
    if is_readable(access, subject) { Ok(()) } else { require(access, Operation::Read, subject) }
}

fn require_references(access: &Access, candidate: &Candidate) -> Result<(), Error> {
    candidate.references.iter().try_for_each(|each| require_readable(access, &each.subject))
}

/// Fails unless one of a schema's subjects is readable.
fn require_any(access: &Access, subjects: &[String]) -> Result<(), Error> {
    let denied = || {
        Code::Denied
            .error("Not authorized: the schema needs Read on the topic of one of its subjects")
    };
    if subjects.iter().any(|subject| is_readable(access, subject)) {
        return Ok(());
    }
    // The audit event names the first subject; the response does not.
    require(access, Operation::Read, subjects.first().ok_or_else(denied)?).map_err(|_| denied())
}

/// Whoever may read a subject may read its settings, and the global ones that it inherits.
fn require_settings(access: &Access, subject: &str) -> Result<(), Error> {
    let reads = match subject {
        GLOBAL => {
            access.allows_any_topic(Operation::Read) || access.allows_any_topic(Operation::Write)
        }
        _ => is_readable(access, subject),
    };
    if reads { Ok(()) } else { require(access, Operation::DescribeConfigs, subject) }
}

fn internal() -> Error {
    Code::Denied.error("Not authorized: only nodes send this request")
}

#[cfg(test)]
mod tests {
    use super::topic_of;

    #[test]
    fn a_subject_belongs_to_the_topic_before_its_last_suffix() {
        for (subject, topic) in [
            ("orders-value", "orders"),
            ("orders-key", "orders"),
            ("orders-key-value", "orders-key"),
            ("orders-value-key", "orders-value"),
            ("com.example.Address", "com.example.Address"),
            ("-value", "-value"),
        ] {
            assert_eq!(topic_of(subject), topic);
        }
    }
}
