//! Finds the parsed schema that a record names, for a caller who reads the record through this node.

use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_schemas::Schema;
use jangbu_schemas::frame::Tag;
use uuid::Uuid;

use super::Registry;
use super::error::Error;
use super::request::{Form, Query, Wanted};
use jangbu_broker::access::Access;

impl Registry {
    /// Whether schema `id` is a live version of `subject`, or of the subject that it is an alias of.
    ///
    /// # Errors
    /// If the registry is unavailable.
    #[boxed]
    pub async fn is_version_of(self: &Arc<Self>, id: i32, subject: &str) -> Result<bool, Error> {
        let wanted = Wanted::Id(id);
        if self.cache.binding(&wanted).is_some_and(|cached| cached.subjects.contains(subject)) {
            return Ok(true);
        }
        Ok(self.fetch_binding(&wanted).await?.is_some_and(|found| found.subjects.contains(subject)))
    }

    /// The id and schema of `tag`; `None` if it is not registered.
    ///
    /// # Errors
    /// If `access` could not fetch the schema from the registry itself, or the registry is unavailable.
    #[boxed]
    pub async fn schema_as(
        self: &Arc<Self>,
        access: &Access,
        tag: Tag,
    ) -> Result<Option<(i32, Arc<Schema>)>, Error> {
        let form = Form::default();
        let (wanted, mut query) = match tag {
            Tag::Id(id) => (Wanted::Id(id), Query::SchemaById { id, form }),
            Tag::Guid(guid) => {
                let guid = Uuid::from_bytes(guid);
                (Wanted::Guid(guid), Query::SchemaByGuid { guid, form })
            }
        };
        if !access.is_unrestricted() {
            match self.authorize_query(access, &mut query).await {
                Ok(_) => {}
                Err(error) if error.status() == 404 => return Ok(None),
                Err(error) => return Err(error),
            }
        }
        let binding = match self.cache.binding(&wanted) {
            Some(binding) => Some(binding),
            None => self.fetch_binding(&wanted).await?,
        };
        Ok(binding.map(|binding| (binding.id, Arc::clone(&binding.schema))))
    }
}
