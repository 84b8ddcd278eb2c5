//! A value with linearizable reads, whose writes take effect at most once: a committed offset, or a piece of metadata.
//!
//! A write without an acknowledgement may take effect at any later time. Once it is acknowledged or read, a write that begins
//! afterwards replaces it for good.

use std::fmt::Debug;

use super::{Checked, ensure};

/// The position of a write in the order in which writes began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriteId(usize);

struct Write<T> {
    value: T,
    /// The first write that began after this one was known to have taken effect.
    precedes: Option<WriteId>,
}

pub(crate) struct Register<T> {
    check: &'static str,
    name: String,
    writes: Vec<Write<T>>,
    latest: WriteId,
}

impl<T: Debug + PartialEq> Register<T> {
    pub(crate) fn new(check: &'static str, name: String, initial: T) -> Self {
        let writes = vec![Write { value: initial, precedes: Some(WriteId(1)) }];
        Self { check, name, writes, latest: WriteId(0) }
    }

    /// Call before each request.
    pub(crate) fn write(&mut self, value: T) -> WriteId {
        self.writes.push(Write { value, precedes: None });
        WriteId(self.writes.len() - 1)
    }

    pub(crate) fn took_effect(&mut self, write: WriteId) {
        let next = WriteId(self.writes.len());
        self.writes[write.0].precedes.get_or_insert(next);
        self.latest = self.latest.max(write);
    }

    /// The latest write that is known to have taken effect.
    pub(crate) fn latest(&self) -> WriteId {
        self.latest
    }

    /// Whether a write may still take effect.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.writes.iter().any(|write| write.precedes.is_none())
    }

    /// A read has returned `value`. `latest` is [`Register::latest`] from before it was sent.
    pub(crate) fn read(&mut self, latest: WriteId, value: &T) -> Checked {
        let explains = |write: &Write<T>| {
            write.value == *value && write.precedes.is_none_or(|next| next > latest)
        };
        let sources: Vec<_> =
            (0..self.writes.len()).filter(|id| explains(&self.writes[*id])).collect();
        ensure!(
            !sources.is_empty(),
            self.check,
            "{} is {value:?} after it became {:?}: that change was lost, or an earlier one was applied again",
            self.name,
            self.writes[latest.0].value
        );
        if let [only] = sources[..] {
            self.took_effect(WriteId(only));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn register() -> Register<i32> {
        Register::new("check", "name".to_owned(), 0)
    }

    fn set(register: &mut Register<i32>, value: i32) {
        let write = register.write(value);
        register.took_effect(write);
    }

    #[test]
    fn only_a_concurrent_read_may_miss_an_acknowledged_write() {
        let mut register = register();
        let before = register.latest();
        set(&mut register, 1);
        register.read(before, &0).unwrap();
        assert!(register.read(register.latest(), &0).is_err());
        assert!(register.read(register.latest(), &7).is_err());
    }

    #[test]
    fn a_write_in_doubt_may_take_effect_late_but_only_once() {
        let mut register = register();
        let slow = register.write(1);
        set(&mut register, 2);
        register.read(register.latest(), &1).unwrap();
        set(&mut register, 0);
        register.took_effect(slow);
        assert!(register.read(register.latest(), &1).is_err());
    }
}
