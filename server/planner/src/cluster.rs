//! The planner's input: brokers, their disks, and the partitions to place.

use std::ops::{AddAssign, SubAssign};

/// Brokers and topics. It may list only the partitions that are to be planned; `unlisted` then accounts for the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cluster {
    /// A broker that holds replicas and is missing here counts as [`State::Closed`].
    pub brokers: Vec<Broker>,
    /// In any order; moves refer to a topic by its position.
    pub topics: Vec<Topic>,
}

/// One broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Broker {
    /// Its node id.
    pub id: i32,
    /// Empty if it has none; it then counts as a rack of its own.
    pub rack: String,
    /// Whether it may give and receive replicas.
    pub state: State,
    /// How occupied it is with other copies. Of the brokers that suit equally by rack and disk, the least busy is chosen.
    pub busy: u8,
    /// `None` if unknown. Bytes are relative to the disks' sizes only if those of all active brokers are known.
    pub disk: Option<Disk>,
    /// What it holds of partitions that are not listed.
    pub unlisted: Load,
}

/// A broker's part in a plan.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum State {
    /// It gives and receives replicas.
    #[default]
    Active,
    /// It keeps its replicas, and receives those that no active broker can hold.
    LastResort,
    /// It keeps its replicas, and receives none.
    Closed,
    /// All its replicas move to other brokers.
    Leaving,
}

/// The file system that holds a broker's data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Disk {
    /// Its size.
    pub total_bytes: u64,
    /// The space that replicas can take before the broker rejects writes, including what they take now.
    pub usable_bytes: u64,
    /// The free space below which the broker rejects writes.
    pub reserve_bytes: u64,
}

impl Disk {
    /// A disk on which replicas take `stored_bytes`. `free_bytes` includes the space that is about to be reclaimed.
    pub fn new(total_bytes: u64, free_bytes: u64, reserve_bytes: u64, stored_bytes: u64) -> Self {
        let usable_bytes = stored_bytes.saturating_add(free_bytes).saturating_sub(reserve_bytes);
        Self { total_bytes, usable_bytes, reserve_bytes }
    }

    /// Replicas move away above this: 90% of the usable space, and no later than `cluster health` calls the space low.
    pub fn limit_bytes(&self) -> u64 {
        self.usable_bytes.saturating_sub((self.usable_bytes / 10).max(self.reserve_bytes))
    }

    /// Balancing fills the disk up to this. The gap to the limit keeps a replica from moving back and forth.
    pub fn fill_bytes(&self) -> u64 {
        self.limit_bytes().saturating_sub(self.usable_bytes / 10)
    }
}

/// The size of one replica, or of several.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size {
    /// The batches as consumers receive them. These bytes are balanced and copied.
    pub bytes: u64,
    /// The same after compression at rest. These bytes count against a disk's limit.
    pub stored_bytes: u64,
}

impl Size {
    /// Of batches that are stored as they are.
    pub fn plain(bytes: u64) -> Self {
        Self { bytes, stored_bytes: bytes }
    }

    /// The larger of each figure: a partition's size, from those of two replicas.
    #[must_use]
    pub fn or_larger(self, other: Self) -> Self {
        let stored_bytes = self.stored_bytes.max(other.stored_bytes);
        Self { bytes: self.bytes.max(other.bytes), stored_bytes }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.stored_bytes = self.stored_bytes.saturating_add(other.stored_bytes);
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_sub(other.bytes);
        self.stored_bytes = self.stored_bytes.saturating_sub(other.stored_bytes);
    }
}

/// What a broker holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Load {
    /// The number of replicas.
    pub replicas: usize,
    /// The number of partitions whose preferred leader it is.
    pub leaders: usize,
    /// The size of the replicas.
    pub size: Size,
}

/// One topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topic {
    /// In any order; moves refer to a partition by its position.
    pub partitions: Vec<Partition>,
    /// By broker, the number of replicas of this topic's partitions that are not listed.
    pub unlisted: Vec<(i32, usize)>,
    /// Whether it belongs to a coordinator. Its moves come after those of user data.
    pub is_internal: bool,
}

/// One partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partition {
    /// Where its replicas are, or are moving; the preferred leader first. Empty for a new partition.
    pub replicas: Vec<i32>,
    /// The number of replicas that it is to have.
    pub factor: usize,
    /// The size of one replica.
    pub size: Size,
    /// Only required changes are made to it.
    pub is_pinned: bool,
    /// Its current leader, which a lower factor keeps.
    pub leader: Option<i32>,
    /// The replicas that are not in sync, which a lower factor removes first.
    pub lagging: Vec<i32>,
}

impl Partition {
    /// A partition that keeps its replication factor.
    pub fn on(replicas: Vec<i32>) -> Self {
        Self { factor: replicas.len(), replicas, ..Self::default() }
    }

    /// A partition that has no replicas yet.
    pub fn new(factor: usize) -> Self {
        Self { factor, ..Self::default() }
    }
}
