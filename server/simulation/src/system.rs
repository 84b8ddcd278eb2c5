//! Replaces the C library's clock and entropy source on the simulation thread, and makes the other calls to it.
//!
//! That covers `Instant`, `SystemTime`, hash seeds, UUIDs and the generators of tokio and openraft, also inside dependencies.
//! Other threads, such as RocksDB's, get the real ones. Libraries seed themselves once, so a process can run only one seed.
#![expect(unsafe_code, reason = "defines functions of the C library")]

use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_uint, c_void};
use std::sync::atomic::{AtomicBool, Ordering};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// The wall clock when a run starts: 2027-02-01. Each later year would add 1,880 batches to every gap.
const EPOCH_MS: i64 = 1_801_440_000_000;

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

thread_local! {
    static NOW_MS: Cell<Option<u64>> = const { Cell::new(None) };
    static SKEW_MS: Cell<i64> = const { Cell::new(0) };
    static ENTROPY: RefCell<Option<StdRng>> = const { RefCell::new(None) };
}

/// Makes this thread the simulation thread. It must not have drawn a random value yet.
pub(crate) fn take_over(seed: u64) {
    ENTROPY.set(Some(StdRng::seed_from_u64(!seed)));
    set_now_ms(1);
}

pub(crate) fn is_simulated() -> bool {
    NOW_MS.get().is_some()
}

/// Simulated time since the start of the run.
pub(crate) fn now_ms() -> u64 {
    NOW_MS.get().unwrap_or(0)
}

/// The wall clock without skew.
pub(crate) fn wall_ms() -> i64 {
    EPOCH_MS + now_ms().cast_signed()
}

pub(crate) fn set_now_ms(now: u64) {
    NOW_MS.set(Some(now));
}

/// Sets how far the wall clock is ahead for the code that runs next.
pub(crate) fn set_skew_ms(skew: i64) {
    SKEW_MS.set(skew);
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> c_int {
    let ms = match (NOW_MS.get(), clock) {
        (Some(now), libc::CLOCK_MONOTONIC) => now.cast_signed(),
        (Some(now), libc::CLOCK_REALTIME) => EPOCH_MS + now.cast_signed() + SKEW_MS.get(),
        // SAFETY: the system call has the contract of this function.
        _ => {
            return -c_int::from(
                unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } < 0,
            );
        }
    };
    // SAFETY: the caller passes a writable `timespec`.
    unsafe { time.write(libc::timespec { tv_sec: ms / 1000, tv_nsec: ms % 1000 * 1_000_000 }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, bytes: usize, flags: c_uint) -> isize {
    ENTROPY.with_borrow_mut(|entropy| match entropy {
        Some(entropy) if bytes > 0 => {
            let mut random = vec![0; bytes];
            entropy.fill_bytes(&mut random);
            // SAFETY: the caller passes `bytes` writable bytes.
            unsafe { buffer.cast::<u8>().copy_from_nonoverlapping(random.as_ptr(), bytes) };
            bytes.cast_signed()
        }
        // SAFETY: the system call has the contract of this function.
        _ => isize::try_from(unsafe { libc::syscall(libc::SYS_getrandom, buffer, bytes, flags) })
            .unwrap_or(-1),
    })
}

/// Ends the process without running static destructors, which would race with the threads of open databases.
pub(crate) fn exit() -> ! {
    // SAFETY: it has no preconditions.
    unsafe { libc::_exit(0) }
}

/// Nodes size their caches and connection limits by this limit, so it must not depend on the shell.
pub(crate) fn limit_open_files() {
    let limit = libc::rlimit { rlim_cur: 4096, rlim_max: 4096 };
    // SAFETY: the pointer is valid. If the hard limit is lower, nothing changes.
    unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) };
}

/// Turns SIGINT and SIGTERM into [`is_interrupted`], so that children and their directories can be removed.
pub(crate) fn catch_interrupts() {
    extern "C" fn note(_: c_int) {
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
    }
    for signal in [libc::SIGINT, libc::SIGTERM] {
        // SAFETY: the handler only stores to an atomic.
        unsafe { libc::signal(signal, note as *const () as libc::sighandler_t) };
    }
}

pub(crate) fn is_interrupted() -> bool {
    IS_INTERRUPTED.load(Ordering::Relaxed)
}
