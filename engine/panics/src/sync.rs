//! parking_lot's locks, whose exclusive guards are [`Critical`] sections.
//!
//! Invariant: no thread sees the state that a panicking one left under a lock. The process ends before the lock is released.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

use parking_lot::lock_api;
pub use parking_lot::{RecursiveRwLockReadGuard, RwLockReadGuard};

use crate::Critical;

/// Exclusive access to the value of a lock.
#[must_use = "the lock is released when this is dropped"]
pub struct Exclusive<G> {
    /// Declared first, so that it is dropped first.
    section: Critical,
    guard: G,
}

/// The guard of a [`Mutex`].
pub type MutexGuard<'a, T> = Exclusive<parking_lot::MutexGuard<'a, T>>;
/// The guard of a part of a [`Mutex`]'s value.
pub type MappedMutexGuard<'a, T> = Exclusive<parking_lot::MappedMutexGuard<'a, T>>;
/// The write guard of a [`RwLock`].
pub type RwLockWriteGuard<'a, T> = Exclusive<parking_lot::RwLockWriteGuard<'a, T>>;

impl<G> Exclusive<G> {
    #[inline]
    fn new(guard: G) -> Self {
        Self { section: Critical::enter(), guard }
    }
}

impl<'a, T> MutexGuard<'a, T> {
    /// Runs `work` without the lock.
    pub fn unlocked<R>(this: &mut Self, work: impl FnOnce() -> R) -> R {
        parking_lot::MutexGuard::unlocked(&mut this.guard, work)
    }

    /// The guard of the part that `select` finds. Without one, the lock is released.
    pub fn filter_map<U>(
        this: Self,
        select: impl FnOnce(&mut T) -> Option<&mut U>,
    ) -> Option<MappedMutexGuard<'a, U>> {
        let guard = parking_lot::MutexGuard::try_map(this.guard, select).ok()?;
        Some(Exclusive { section: this.section, guard })
    }
}

impl<G: Deref> Deref for Exclusive<G> {
    type Target = G::Target;

    #[inline]
    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Exclusive<G> {
    #[inline]
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

impl<G: fmt::Debug> fmt::Debug for Exclusive<G> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.guard.fmt(formatter)
    }
}

/// See [`parking_lot::Mutex`].
#[derive(Debug, Default)]
pub struct Mutex<T>(parking_lot::Mutex<T>);

#[expect(missing_docs, reason = "as in parking_lot")]
impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Self(parking_lot::Mutex::new(value))
    }

    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        Exclusive::new(self.0.lock())
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().map(Exclusive::new)
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }

    pub fn into_inner(self) -> T {
        self.0.into_inner()
    }
}

impl<T> From<T> for Mutex<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

/// See [`parking_lot::RwLock`].
pub type RwLock<T> = SharedLock<parking_lot::RawRwLock, T>;
/// See [`parking_lot::RecursiveRwLock`].
pub type RecursiveRwLock<T> = SharedLock<parking_lot::RawRwLockRecursive, T>;

/// A reader-writer lock with the policy `R`.
pub struct SharedLock<R, T>(lock_api::RwLock<R, T>);

#[expect(missing_docs, reason = "as in parking_lot")]
impl<R: lock_api::RawRwLockTimed<Duration = Duration>, T> SharedLock<R, T> {
    pub const fn new(value: T) -> Self {
        Self(lock_api::RwLock::new(value))
    }

    #[inline]
    pub fn read(&self) -> lock_api::RwLockReadGuard<'_, R, T> {
        self.0.read()
    }

    pub fn try_read_for(&self, timeout: Duration) -> Option<lock_api::RwLockReadGuard<'_, R, T>> {
        self.0.try_read_for(timeout)
    }

    pub fn write(&self) -> Exclusive<lock_api::RwLockWriteGuard<'_, R, T>> {
        Exclusive::new(self.0.write())
    }

    pub fn try_write_for(
        &self,
        timeout: Duration,
    ) -> Option<Exclusive<lock_api::RwLockWriteGuard<'_, R, T>>> {
        self.0.try_write_for(timeout).map(Exclusive::new)
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }
}

impl<R: lock_api::RawRwLock, T: Default> Default for SharedLock<R, T> {
    fn default() -> Self {
        Self(lock_api::RwLock::default())
    }
}

impl<R: lock_api::RawRwLock, T: fmt::Debug> fmt::Debug for SharedLock<R, T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// See [`parking_lot::Condvar`].
#[derive(Debug, Default)]
pub struct Condvar(parking_lot::Condvar);

#[expect(missing_docs, reason = "as in parking_lot")]
impl Condvar {
    pub const fn new() -> Self {
        Self(parking_lot::Condvar::new())
    }

    pub fn notify_one(&self) {
        self.0.notify_one();
    }

    pub fn notify_all(&self) {
        self.0.notify_all();
    }

    pub fn wait<T>(&self, held: &mut MutexGuard<'_, T>) {
        self.0.wait(&mut held.guard);
    }

    pub fn wait_until<T>(&self, held: &mut MutexGuard<'_, T>, deadline: Instant) {
        self.0.wait_until(&mut held.guard, deadline);
    }

    pub fn wait_while<T>(&self, held: &mut MutexGuard<'_, T>, waits: impl FnMut(&mut T) -> bool) {
        self.0.wait_while(&mut held.guard, waits);
    }
}
