//! Decodes the keys, or the values, of records into their columns.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::ArrayRef;
use bytes::Bytes;
use foldhash::fast::FixedState;
use jangbu_columns::{Builder, Columns, Plan, message_of};
use jangbu_external::resolver::{Resolved, Resolver, is_unusable};
use jangbu_panics::contain;
use jangbu_schemas::frame::Tag;

use crate::{Error, Result};

/// Beyond this many schemas, or message types of one schema, they are learned anew.
const KNOWN_MAX: usize = 256;

/// The tag and the payload, if a key or value has a schema.
pub(super) type Framed = Result<Option<(Tag, Bytes)>, String>;

pub(super) struct Decoder {
    builder: Builder,
    schemas: HashMap<Tag, Result<Known, String>, FixedState>,
}

struct Known {
    resolved: Arc<Resolved>,
    /// By message indexes, which only Protobuf has.
    plans: Vec<(Vec<i32>, Result<Plan, String>)>,
}

impl Known {
    fn plan(&self, message: &[i32]) -> Option<&Result<Plan, String>> {
        self.plans.iter().find(|(known, _)| known == message).map(|(_, plan)| plan)
    }
}

impl Decoder {
    pub(super) fn new(columns: &Columns) -> Self {
        Self { builder: Builder::new(columns), schemas: HashMap::default() }
    }

    /// Whether [`Self::append`] can decode this, or knows why it cannot.
    pub(super) fn is_ready(&self, framed: &Framed) -> bool {
        let Ok(Some((tag, payload))) = framed else { return true };
        match self.schemas.get(tag) {
            Some(Ok(known)) => message_of(&known.resolved.schema, payload)
                .map_or(true, |(message, _)| known.plan(&message).is_some()),
            found => found.is_some(),
        }
    }

    /// Makes `framed` ready. If that changes `columns`, this decoder must be replaced.
    pub(super) async fn learn(
        &mut self,
        framed: &Framed,
        resolver: &Resolver,
        columns: &mut Columns,
        last_id: &mut i32,
    ) -> Result<()> {
        let Ok(Some((tag, payload))) = framed else { return Ok(()) };
        if !self.schemas.contains_key(tag) {
            let known = match resolver.resolve_tag(*tag).await {
                Ok(resolved) => Ok(Known { resolved, plans: Vec::new() }),
                Err(error) if is_unusable(&error) => Err(format!("{error:#}")),
                Err(error) => return Err(Error::Unavailable(format!("{error:#}"))),
            };
            if self.schemas.len() >= KNOWN_MAX {
                self.schemas.clear();
            }
            self.schemas.insert(*tag, known);
        }
        if let Some(Ok(Known { resolved, plans })) = self.schemas.get_mut(tag)
            && let Ok((message, _)) = message_of(&resolved.schema, payload)
        {
            let plan = contained(|| {
                let (mut wider, mut id) = (columns.clone(), *last_id);
                let schema_id = (resolved.id >= 0).then_some(resolved.id.into());
                wider.add_registered(&resolved.schema, schema_id, &message, &mut id)?;
                let plan = wider.plan(&resolved.schema, &message)?;
                (*columns, *last_id) = (wider, id);
                Ok(plan)
            });
            if plans.len() >= KNOWN_MAX {
                plans.clear();
            }
            plans.push((message, plan));
        }
        Ok(())
    }

    /// Appends one row, which is null unless the result is `Ok(true)`.
    pub(super) fn append(&mut self, framed: &Framed) -> Result<bool, String> {
        let outcome = match framed {
            Ok(Some((tag, payload))) => self.decode(*tag, payload).map(|()| true),
            Ok(None) => Ok(false),
            Err(reason) => Err(reason.clone()),
        };
        if outcome != Ok(true) {
            self.builder.append_null();
        }
        outcome
    }

    fn decode(&mut self, tag: Tag, payload: &[u8]) -> Result<(), String> {
        let known = self.schemas.get(&tag).ok_or("its schema is not loaded")?.as_ref()?;
        let schema = &known.resolved.schema;
        let (message, body) = message_of(schema, payload)?;
        let plan = known.plan(&message).ok_or("its message type is not loaded")?.as_ref()?;
        contained(|| self.builder.append(plan, schema, body))
    }

    /// A schema that the registry lacked may have been imported since.
    pub(super) fn forget_failures(&mut self) {
        self.schemas.retain(|_, known| known.is_ok());
    }

    pub(super) fn bytes(&self) -> usize {
        self.builder.bytes()
    }

    pub(super) fn finish(&mut self) -> Vec<ArrayRef> {
        self.builder.finish()
    }
}

/// Otherwise one record would stop each writer in turn.
fn contained<T>(work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    contain(work).unwrap_or_else(|_| Err("the decoder failed with an internal error".to_owned()))
}
