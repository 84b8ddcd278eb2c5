//! RocksDB with a table of its column family handles that never waits for I/O.
//!
//! Creating or dropping a column family rewrites and parses the OPTIONS file, in time linear in the number of families. The
//! `rocksdb` crate locks its own table meanwhile, which would stop every read and write.

use std::collections::BTreeMap;

use jangbu_panics::sync::RwLock;
use ouroboros::self_referencing;
use rocksdb::DB;

use super::Family;

#[self_referencing]
pub(super) struct Families {
    db: DB,
    /// `None` while a family is being dropped.
    #[borrows(db)]
    #[not_covariant]
    handles: RwLock<BTreeMap<String, Option<Family<'this>>>>,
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
    pub(super) fn handle(&self, name: &str) -> Option<Family<'_>> {
        self.with(|this| {
            if let Some(known) = this.handles.read().get(name) {
                return known.clone();
            }
            let found = this.db.cf_handle(name)?;
            this.handles.write().entry(name.to_owned()).or_insert(Some(found)).clone()
        })
    }

    pub(super) fn create(
        &self,
        name: &str,
        options: &rocksdb::Options,
    ) -> Result<(), rocksdb::Error> {
        self.create_cf(name, options).map(|()| drop(self.handle(name)))
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), rocksdb::Error> {
        self.with(|this| {
            this.handles.write().insert(name.to_owned(), None);
            let dropped = this.db.drop_cf(name);
            this.handles.write().remove(name);
            dropped
        })
    }
}
