//! What a panic does to a node: it fails one request, or it ends the process.
//!
//! Invariants, while an [`ExitOnPanic`] exists:
//! - A panic ends the process, unless it is raised within [`contain`] or [`contained`]. So a new task or thread needs no care.
//! - A contained panic is logged and counted. It still ends the process if it unwinds through a [`Critical`] section, which
//!   every exclusive lock of [`sync`] is, because other tasks would see a change that is half done.
//!
//! Without one, as in a program that embeds a node and has not asked for it, a panic unwinds as usual.

pub mod sync;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::Cell;
use std::future::poll_fn;
use std::io::Write;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::pin::Pin;
use std::sync::Once;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread;

const LOG_TARGET: &str = "jangbu_server::panic";

/// The number of [`ExitOnPanic`] values.
static GUARDS: AtomicUsize = AtomicUsize::new(0);
static CONTAINED_COUNT: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// While this exists, a panic outside a request aborts the process, after logging its reason and a backtrace.
///
/// It applies to all threads, those of the embedding program too. Drop it before the async runtime shuts down.
#[derive(Debug)]
#[must_use = "it has no effect once it is dropped"]
pub struct ExitOnPanic(());

impl ExitOnPanic {
    /// Installs the panic hook. The previous hook runs again once no `ExitOnPanic` is left.
    pub fn install() -> Self {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let previous = panic::take_hook();
            panic::set_hook(Box::new(move |it| if is_armed() { report(it) } else { previous(it) }));
        });
        GUARDS.fetch_add(1, Ordering::SeqCst);
        Self(())
    }
}

impl Drop for ExitOnPanic {
    fn drop(&mut self) {
        GUARDS.fetch_sub(1, Ordering::SeqCst);
    }
}

fn is_armed() -> bool {
    GUARDS.load(Ordering::SeqCst) > 0
}

fn report(panic: &PanicHookInfo<'_>) {
    let thread = thread::current();
    // Quoted and escaped, because a message can hold a client's text.
    let reason = format!(
        "thread {} panicked at {}: {:?}",
        thread.name().unwrap_or("without a name"),
        panic.location().map_or_else(String::new, ToString::to_string),
        panic.payload_as_str().unwrap_or("no message"),
    );
    if !IS_CONTAINED.get() {
        exit(&reason);
    }
    CONTAINED_COUNT.fetch_add(1, Ordering::Relaxed);
    let backtrace =
        Some(Backtrace::capture()).filter(|it| it.status() == BacktraceStatus::Captured);
    let backtrace = backtrace.map(|it| format!("\n{it}")).unwrap_or_default();
    tracing::error!(target: LOG_TARGET, "a request failed: {reason}{backtrace}");
}

/// Aborts, because `exit` would run RocksDB's static destructors under its running threads.
fn exit(reason: &str) -> ! {
    let say = |text: &str| {
        if tracing::enabled!(target: LOG_TARGET, tracing::Level::ERROR) {
            tracing::error!(target: LOG_TARGET, "{text}");
        } else {
            // Nothing else could report a failure of this.
            let _ = writeln!(std::io::stderr(), "{text}");
        }
    };
    say(&format!("exiting: {reason}"));
    say(&format!("backtrace:\n{}", Backtrace::force_capture()));
    std::process::abort()
}

/// How many panics were contained in this process.
pub fn contained_count() -> u64 {
    CONTAINED_COUNT.load(Ordering::Relaxed)
}

/// Restores the thread's previous state when it is dropped.
struct Scope(bool);

impl Scope {
    fn enter(is_contained: bool) -> Self {
        Self(IS_CONTAINED.replace(is_contained))
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        IS_CONTAINED.set(self.0);
    }
}

/// Runs `work`, and returns its panic. The caller must discard whatever `work` was changing.
///
/// # Errors
/// The payload of the panic.
pub fn contain<T>(work: impl FnOnce() -> T) -> thread::Result<T> {
    let _scope = Scope::enter(true);
    panic::catch_unwind(AssertUnwindSafe(work))
}

/// Marks the work of one request or connection. Its panic unwinds, and ends only the task that polls it.
pub fn contained<'a, T>(
    request: impl Future<Output = T> + Send + 'a,
) -> impl Future<Output = T> + Send + 'a
where
    T: 'a,
{
    contained_boxed(Box::pin(request))
}

fn contained_boxed<T>(
    mut request: Pin<Box<dyn Future<Output = T> + Send + '_>>,
) -> impl Future<Output = T> + Send {
    poll_fn(move |context| {
        let _scope = Scope::enter(true);
        request.as_mut().poll(context)
    })
}

/// Prepares `work` for another thread, where its panic is contained if one of the caller would be.
pub fn inherit<T>(work: impl FnOnce() -> T + Send) -> impl FnOnce() -> T + Send {
    let is_contained = IS_CONTAINED.get();
    move || {
        let _scope = Scope::enter(is_contained);
        work()
    }
}

/// A change of shared state that must not stop halfway. A panic that unwinds through it ends the process.
#[derive(Debug)]
#[must_use = "the section ends when this is dropped"]
pub struct Critical {
    /// Destructors enter and leave sections while a panic unwinds.
    was_panicking: bool,
}

impl Critical {
    /// Begins the section.
    #[inline]
    pub fn enter() -> Self {
        Self { was_panicking: thread::panicking() }
    }
}

impl Drop for Critical {
    #[inline]
    fn drop(&mut self) {
        if thread::panicking() && !self.was_panicking && is_armed() {
            exit("a request panicked while it changed state that other tasks share");
        }
    }
}
