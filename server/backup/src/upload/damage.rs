//! The objects that are known to be damaged or missing, and where a chain refers to them.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_panics::sync::Mutex;
use jangbu_remote::Error;
use jangbu_remote::index::Index;
use jangbu_remote::proto::extent::Kind;
use jangbu_remote::proto::{Extent, ObjectId};

use crate::admin::data_object;

/// A report that would exceed this replaces the earlier ones. The next verification finds them again.
const OBJECTS_MAX: usize = 1 << 16;

#[derive(Default)]
struct Known {
    /// With whether an operator has accepted their loss.
    objects: BTreeMap<(u64, u64), bool>,
    /// The pages among them whose segments were not all found.
    hopeless: BTreeSet<(u64, u64)>,
    version: u64,
}

#[derive(Default)]
pub(super) struct Damage(Mutex<Known>);

impl Damage {
    pub(super) fn add(&self, objects: &[ObjectId], gives_up: bool) {
        let mut known = self.0.lock();
        if known.objects.len() + objects.len() > OBJECTS_MAX {
            known.objects.clear();
            known.hopeless.clear();
        }
        for object in objects.iter().rev().take(OBJECTS_MAX) {
            let id = (object.birth, object.nonce);
            if known.objects.get(&id).copied() < Some(gives_up) {
                known.objects.insert(id, gives_up);
                known.version += 1;
            }
        }
    }

    pub(super) fn is_given_up(&self, extent: &Extent) -> bool {
        self.0.lock().objects.get(&id(extent)) == Some(&true)
    }

    pub(super) fn note_hopeless(&self, page: &Extent) {
        self.0.lock().hopeless.insert(id(page));
    }

    pub(super) fn is_hopeless(&self, page: &Extent) -> bool {
        self.0.lock().hopeless.contains(&id(page))
    }

    /// Its object is intact again.
    pub(super) fn forget(&self, extent: &Extent) {
        self.0.lock().objects.remove(&id(extent));
    }

    /// Adds the object that a read has found damaged, if it has.
    pub(super) fn note(&self, error: &Error) {
        if let Some(id) = data_object(error) {
            self.add(&[id], false);
        }
    }

    /// Grows with every new object, from 0.
    pub(super) fn version(&self) -> u64 {
        self.0.lock().version
    }

    /// The damaged pages and leaves that end after `from`, in order.
    pub(super) async fn find(
        &self,
        index: &Index,
        extents: &[Extent],
        from: i64,
    ) -> Result<Vec<Extent>, Error> {
        let (mut stack, mut found) = (extents.to_vec(), Vec::new());
        while let Some(extent) = stack.pop().filter(|extent| extent.end > from) {
            let is_known = self.0.lock().objects.contains_key(&id(&extent));
            if is_known {
                found.push(extent);
            } else if extent.kind() == Kind::Page {
                match index.children(&extent).await {
                    Err(error) if error.is_damage() => found.push(extent),
                    children => stack.extend(children?),
                }
            }
        }
        found.reverse();
        Ok(found)
    }
}

fn id(extent: &Extent) -> (u64, u64) {
    extent.object.map_or((0, 0), |object| (object.birth, object.nonce))
}
