//! Writes log events to standard error: escaped, and with their level as a colour on a terminal or a priority in the journal.

use std::io::{self, IsTerminal, Write};

use jangbu_cli::LogStyle;
use jangbu_terminal::{journal, output};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

#[derive(Clone, Copy)]
pub(crate) struct Stderr {
    has_colours: bool,
    level: Level,
}

impl Stderr {
    pub(crate) fn new(style: LogStyle) -> Self {
        let has_colours = style == LogStyle::Human && io::stderr().is_terminal();
        Self { has_colours, level: Level::INFO }
    }
}

impl MakeWriter<'_> for Stderr {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self { level: *event.level(), ..*self }
    }
}

impl Write for Stderr {
    /// The subscriber passes each event whole.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let (priority, colour) = match self.level {
            Level::ERROR => (journal::ERROR, Some(31)),
            Level::WARN => (4, Some(33)),
            Level::INFO => (6, None),
            _ => (7, None),
        };
        let text = String::from_utf8_lossy(event);
        let text = output::escaped(&text);
        let text = match colour.filter(|_| self.has_colours) {
            Some(colour) => format!("\x1b[{colour}m{}\x1b[0m\n", text.trim_end()).into(),
            None => journal::prioritized(priority, &text),
        };
        io::stderr().write_all(text.as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
