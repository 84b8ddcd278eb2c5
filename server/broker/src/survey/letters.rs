//! The dead letters that this node fails to write, for its health report.
//!
//! Invariant: there is at most one entry for each share partition that the node holds.

use std::collections::BTreeMap;

use jangbu_panics::sync::Mutex;
use prost::Message;

use jangbu_base::protocol::proto::health::BlockedLetters;
use jangbu_base::protocol::proto::share::Key;

/// Causes that a report describes.
const REPORTED_MAX: usize = 8;

/// The group, topic id and partition.
type Source = (String, Vec<u8>, i32);

/// Why the dead letters of each share partition wait.
#[derive(Debug, Default)]
pub struct Blocked(Mutex<BTreeMap<Source, BlockedLetters>>);

fn source(key: &Key) -> Source {
    (key.group.clone(), key.topic_id.to_vec(), key.partition)
}

impl Blocked {
    /// Returns whether the share partition was not blocked before.
    pub fn set(&self, key: &Key, letters: BlockedLetters) -> bool {
        self.0.lock().insert(source(key), letters).is_none()
    }

    pub fn clear(&self, key: &Key) {
        self.0.lock().remove(&source(key));
    }

    /// The records that wait.
    pub fn count(&self) -> u64 {
        self.0.lock().values().map(|letters| letters.count).sum()
    }

    /// The value of `Vitals::blocked_letters`.
    pub(super) fn encode(&self) -> Vec<u8> {
        self.causes(None).iter().flat_map(Message::encode_length_delimited_to_vec).collect()
    }

    /// Of one group, or of all. Partitions of a group that need the same remedy are counted together.
    pub fn causes(&self, group: Option<&str>) -> Vec<BlockedLetters> {
        let mut merged: Vec<BlockedLetters> = Vec::new();
        for letters in self.0.lock().values().filter(|it| group.is_none_or(|id| it.group == id)) {
            let is_same =
                |it: &BlockedLetters| it.group == letters.group && it.remedy == letters.remedy;
            match merged.iter().position(is_same) {
                Some(at) => merged[at].count += letters.count,
                None if merged.len() < REPORTED_MAX => merged.push(letters.clone()),
                None => {}
            }
        }
        merged
    }
}
