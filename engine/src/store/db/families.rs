//! RocksDB with a table of its column family handles that never waits for I/O.
//!
//! Creating or dropping a column family rewrites and parses the OPTIONS file, in time linear in the number of families. The
//! `rocksdb` crate locks its own table meanwhile, which would stop every read and write.

use std::collections::BTreeMap;

use jangbu_panics::sync::RwLock;
use ouroboros::self_referencing;

use super::DB;
use super::Family;
use super::reopen::SHARED;
use crate::encoding::keys::BucketId;

/// Names a column family without a string, because every write group looks several up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    /// An index into [`SHARED`].
    Shared(usize),
    Bucket(BucketId),
}

impl Name {
    fn parse(name: &str) -> Option<Self> {
        let shared = SHARED.iter().position(|shared| *shared == name).map(Self::Shared);
        shared.or_else(|| BucketId::from_family(name).map(Self::Bucket))
    }

    fn text(self) -> String {
        match self {
            Self::Shared(at) => SHARED[at].to_owned(),
            Self::Bucket(id) => id.family(),
        }
    }
}

#[self_referencing]
pub(super) struct Families {
    db: DB,
    /// `None` while a family is being dropped.
    #[borrows(db)]
    #[not_covariant]
    handles: RwLock<BTreeMap<Name, Option<Family<'this>>>>,
}

impl std::ops::Deref for Families {
    type Target = DB;

    fn deref(&self) -> &DB {
        self.borrow_db()
    }
}

impl Families {
    pub(super) fn of(db: DB) -> Self {
        Self::new(db, |_| RwLock::default())
    }

    /// The handle of a family. Only the first call for a name can wait.
    pub(super) fn get(&self, name: Name) -> Option<Family<'_>> {
        self.with(|this| {
            if let Some(known) = this.handles.read().get(&name) {
                return known.clone();
            }
            let found = this.db.cf_handle(&name.text())?;
            this.handles.write().entry(name).or_insert(Some(found)).clone()
        })
    }

    pub(super) fn handle(&self, name: &str) -> Option<Family<'_>> {
        self.get(Name::parse(name)?)
    }

    pub(super) fn create(
        &self,
        id: BucketId,
        options: &rocksdb::Options,
    ) -> Result<(), rocksdb::Error> {
        self.create_cf(id.family(), options).map(|()| drop(self.get(Name::Bucket(id))))
    }

    pub(super) fn remove(&self, id: BucketId) -> Result<(), rocksdb::Error> {
        self.with(|this| {
            this.handles.write().insert(Name::Bucket(id), None);
            let dropped = this.db.drop_cf(&id.family());
            this.handles.write().remove(&Name::Bucket(id));
            dropped
        })
    }
}
