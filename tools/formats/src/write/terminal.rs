//! Escapes control and bidirectional characters in records that are printed on a terminal, which would otherwise obey them.
//!
//! Output to a file or a pipe is unchanged. The escapes are JSON's, so JSON stays valid.

use std::io::{self, BufWriter, IsTerminal, Stdout, Write};

use jangbu_terminal::output::is_hidden;

/// A writer for the content of records. Each write must hold whole characters.
#[derive(Debug)]
pub struct Escaping<W> {
    out: W,
    is_terminal: bool,
}

/// Buffered standard output.
pub fn stdout() -> Escaping<BufWriter<Stdout>> {
    Escaping::new(BufWriter::with_capacity(1 << 16, io::stdout()), io::stdout().is_terminal())
}

impl<W: Write> Escaping<W> {
    pub(super) fn new(out: W, is_terminal: bool) -> Self {
        Self { out, is_terminal }
    }

    /// The output without escaping, for bytes that the user asked for.
    pub fn raw(&mut self) -> &mut W {
        &mut self.out
    }

    fn escape(&mut self, bytes: &[u8]) -> io::Result<()> {
        for chunk in bytes.utf8_chunks() {
            let (text, mut start) = (chunk.valid(), 0);
            for (at, control) in text.match_indices(is_hidden) {
                if matches!(control, "\n" | "\t") || text[at..].starts_with("\r\n") {
                    continue;
                }
                let code = control.chars().next().map_or(0, u32::from);
                write!(self.out, "{}\\u{code:04x}", &text[start..at])?;
                start = at + control.len();
            }
            self.out.write_all(&text.as_bytes()[start..])?;
            chunk.invalid().iter().try_for_each(|byte| write!(self.out, "\\x{byte:02x}"))?;
        }
        Ok(())
    }
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.is_terminal { self.escape(bytes) } else { self.out.write_all(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::Escaping;

    #[test]
    fn only_a_terminal_gets_escapes() {
        let bytes = b"\x1b[2J\xc3\xa9\t\r\n\r\xc2\x9b\x7f\x9b!";
        let written = |is_terminal| {
            let mut out = Escaping::new(Vec::new(), is_terminal);
            out.write_all(bytes).unwrap();
            out.out
        };
        assert_eq!(written(false), bytes);
        assert_eq!(written(true), "\\u001b[2Jé\t\r\n\\u000d\\u009b\\u007f\\x9b!".as_bytes());
    }
}
