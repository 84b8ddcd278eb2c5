//! Prints the events of a run with simulated time and host, and keeps a digest of the trace.
//!
//! The digest covers every delivered segment and every log line of the default filter, whatever is printed.

use std::cell::{Cell, RefCell};
use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write as _;

use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use crate::system;

/// Whose code is running.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    World,
    Clients,
    Node(i32),
    /// The destructors of a killed process, which would not run in reality.
    Killed,
}

thread_local! {
    static SOURCE: Cell<Source> = const { Cell::new(Source::World) };
    static DIGEST: RefCell<DefaultHasher> = RefCell::default();
}

/// Prints the events that `shown` selects to standard output.
pub(crate) fn install(shown: Targets) {
    tracing_subscriber::registry().with(Timeline { shown }).init();
}

pub(crate) fn set_source(source: Source) {
    SOURCE.set(source);
}

/// Adds an event at the current time to the digest.
pub(crate) fn record(event: impl Hash) {
    DIGEST.with_borrow_mut(|digest| (system::now_ms(), event).hash(digest));
}

pub(crate) fn digest() -> u64 {
    DIGEST.with_borrow(Hasher::finish)
}

struct Timeline {
    shown: Targets,
}

impl Timeline {
    fn is_shown(&self, metadata: &Metadata<'_>) -> bool {
        self.shown.would_enable(metadata.target(), metadata.level())
    }
}

fn is_recorded(metadata: &Metadata<'_>) -> bool {
    *metadata.level() <= Level::INFO && metadata.target().starts_with("jangbu")
}

impl<S: Subscriber> Layer<S> for Timeline {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        metadata.is_event() && (is_recorded(metadata) || self.is_shown(metadata))
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let source = match SOURCE.get() {
            _ if !system::is_simulated() => "thread".to_owned(),
            Source::World => "WORLD".to_owned(),
            Source::Clients => "client".to_owned(),
            Source::Node(id) => format!("node {id}"),
            Source::Killed => return,
        };
        let (now, level) = (system::now_ms(), event.metadata().level());
        let mut line = format!("{:4}.{:03} {source:6} {level:5}", now / 1000, now % 1000);
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(line, " {value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        if is_recorded(event.metadata()) {
            record(&line);
        }
        if self.is_shown(event.metadata()) {
            // A closed pipe must not change the run.
            let _ = writeln!(std::io::stdout(), "{line}");
        }
    }
}
