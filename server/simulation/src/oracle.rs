//! Oracles judge what clients observe. They do no I/O, and report a violation as soon as the history proves it.

pub(crate) mod log;
pub(crate) mod offsets;
pub(crate) mod point;
pub(crate) mod queue;
pub(crate) mod quorums;
pub(crate) mod register;
pub(crate) mod schemas;
pub(crate) mod tasks;
pub(crate) mod transactions;

pub(crate) type Checked<T = ()> = Result<T, crate::context::Failure>;

/// Returns a failure of the named check unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $check:expr, $($detail:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err($crate::context::Failure::new($check, format!($($detail)+)));
        }
    };
}
pub(crate) use ensure;
