//! Where a table's current metadata is named, and its conditional commits.
//!
//! Invariant: a commit succeeds only on top of the metadata that it was made from. After any error it may have succeeded.

mod directory;
mod rest;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_remote::Store;
pub use rest::{Rest, RestAuth, RestSettings, Secret};
use serde_json::{Value, json};

use crate::format::metadata::{Metadata, Update};
use crate::{Error, Result};

/// How long a request waits for a store that fails. Starting over reloads the table, and with it all keys.
const PATIENCE: Duration = Duration::from_secs(10);

/// Opens the store at a location that a catalog has assigned to a table.
pub type OpenStore = Arc<dyn Fn(&str) -> jangbu_remote::Result<Store> + Send + Sync>;

/// Where a table is.
#[derive(Clone)]
pub enum Destination {
    /// The table's own directory, whose highest `metadata/vN.metadata.json` is current.
    Directory(Store),
    /// An external REST catalog.
    Catalog {
        /// Its client.
        rest: Arc<Rest>,
        /// The table's name.
        table: String,
        /// Opens the table's location.
        open: OpenStore,
    },
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe())
    }
}

/// One version of a table.
#[derive(Debug, Clone)]
pub(crate) struct Version {
    pub(crate) location: String,
    pub(crate) metadata: Metadata,
}

impl Version {
    fn parse((location, document): (String, Value)) -> Result<Self> {
        Ok(Self { metadata: Metadata::parse(&location, document)?, location })
    }
}

impl Destination {
    /// The location and the contents of the current metadata, if the table exists.
    ///
    /// # Errors
    /// Those of the store or the catalog.
    #[boxed]
    pub async fn load(&self) -> Result<Option<(String, Value)>> {
        match self {
            Self::Directory(store) => directory::load(store).await,
            Self::Catalog { rest, table, .. } => rest.load(table).await,
        }
    }

    /// Names the table for messages.
    pub fn describe(&self) -> String {
        match self {
            Self::Directory(store) => store.url(),
            Self::Catalog { rest, table, .. } => rest.describe(table),
        }
    }

    pub(crate) async fn version(&self) -> Result<Option<Version>> {
        self.load().await?.map(Version::parse).transpose()
    }

    /// `request` is a `CreateTableRequest` without the name.
    pub(crate) async fn create(&self, mut request: Value) -> Result<()> {
        match self {
            Self::Directory(store) => directory::create(store, &request).await,
            Self::Catalog { rest, table, .. } => {
                request["name"] = table.as_str().into();
                rest.create(request).await
            }
        }
    }

    pub(crate) async fn commit(&self, base: &Version, updates: Vec<Update>) -> Result<Version> {
        match self {
            Self::Directory(store) => directory::commit(store, base, updates).await,
            Self::Catalog { rest, table, .. } => {
                let request =
                    json!({"requirements": base.metadata.requirements(), "updates": updates});
                Version::parse(rest.commit(table, request).await?)
            }
        }
    }

    /// The store that holds the table's files.
    pub(crate) fn store(&self, metadata: &Metadata) -> Result<Store> {
        let store = match self {
            Self::Directory(store) => store.clone(),
            Self::Catalog { open, .. } => open(&with_authority(&metadata.location))?,
        };
        let is_home = |url: &str| name_in(&metadata.location, url) == Some("");
        if matches!(self, Self::Directory(_)) && !is_home(&store.url()) {
            return Err(Error::Invalid(format!(
                "the table in {} was written at {}, which its metadata names; use that location",
                store.url(),
                metadata.location
            )));
        }
        Ok(store.patient(PATIENCE))
    }

    /// Deletes old metadata documents. A catalog deletes its own.
    pub(crate) async fn prune(&self) -> Result<()> {
        match self {
            Self::Directory(store) => directory::prune(store).await,
            Self::Catalog { .. } => Ok(()),
        }
    }
}

/// Hadoop writes `file:/path` and `s3a://bucket`.
fn with_authority(url: &str) -> String {
    match url.split_once(':') {
        Some(("s3a" | "s3n", rest)) => format!("s3:{rest}"),
        Some(("file", _)) => format!("file:///{}", without_scheme(url)),
        None => format!("file://{url}"),
        Some(_) => url.to_owned(),
    }
}

fn without_scheme(url: &str) -> &str {
    let rest = url.split_once(":/").filter(|_| !url.starts_with('/')).map_or(url, |(_, rest)| rest);
    rest.trim_matches('/')
}

/// The name of `url` within `location`, however each spells its scheme.
pub(crate) fn name_in<'a>(location: &str, url: &'a str) -> Option<&'a str> {
    let rest = without_scheme(url).strip_prefix(without_scheme(location))?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}
