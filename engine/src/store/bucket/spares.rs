//! Empty column families that are created ahead, one for each class in use, so that opening a bucket does no I/O.

use std::collections::BTreeMap;
use std::sync::mpsc::SyncSender;

use jangbu_panics::sync::Mutex;

use super::Buckets;
use crate::encoding::keys::BucketId;
use crate::error::Result;
use crate::options::RetentionClass;
use crate::store::db::Db;

#[derive(Debug, Default)]
pub(crate) struct Spares {
    /// `None` while the class's spare is being created.
    pub(super) by_class: BTreeMap<RetentionClass, Option<BucketId>>,
    /// To the thread that creates them, if it runs. Holds at most one request for each class.
    pub(crate) requests: Option<SyncSender<RetentionClass>>,
}

impl Spares {
    /// Asks for a spare unless the class has one; whether one is still to come.
    pub(crate) fn request(&mut self, class: RetentionClass) -> bool {
        let Some(requests) = &self.requests else { return false };
        if !self.by_class.contains_key(&class) && requests.try_send(class).is_ok() {
            self.by_class.insert(class, None);
        }
        self.by_class.get(&class) == Some(&None)
    }

    pub(super) fn take(&mut self, class: RetentionClass) -> Option<BucketId> {
        let spare = (*self.by_class.get(&class)?)?;
        self.by_class.remove(&class);
        self.request(class);
        Some(spare)
    }
}

/// Creates the spare that was requested for `class`, without holding the lock meanwhile.
pub(crate) fn create(buckets: &Mutex<Buckets>, db: &Db, class: RetentionClass) -> Result<()> {
    let id = buckets.lock().next_id(class);
    db.create_bucket(id)?;
    buckets.lock().spares.by_class.insert(class, Some(id));
    Ok(())
}
