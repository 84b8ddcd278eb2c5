//! Parses server-sent events from the chunks of a response.

use anyhow::ensure;

/// The size of one event. The largest record grows by a third in Base64.
const EVENT_BYTES_MAX: usize = 256 << 20;

/// An event. One without a name only moves the resume point.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Event {
    pub name: String,
    pub id: Option<String>,
    pub data: String,
}

#[derive(Debug, Default)]
pub(super) struct Parser {
    line: Vec<u8>,
    event: Event,
}

impl Parser {
    /// The events that `chunk` completes.
    ///
    /// # Errors
    /// If an event is too large or is not UTF-8.
    pub(super) fn feed(&mut self, chunk: &[u8]) -> anyhow::Result<Vec<Event>> {
        let mut events = Vec::new();
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            let bytes = self.line.len() + piece.len() + self.event.data.len();
            ensure!(bytes <= EVENT_BYTES_MAX, "an event exceeds {} MiB", EVENT_BYTES_MAX >> 20);
            self.line.extend_from_slice(piece);
            if !piece.ends_with(b"\n") {
                continue;
            }
            let line = std::str::from_utf8(&self.line)?.trim_end_matches(['\r', '\n']);
            let (field, value) = line.split_once(':').unwrap_or((line, ""));
            let value = value.strip_prefix(' ').unwrap_or(value);
            match field {
                "event" => value.clone_into(&mut self.event.name),
                "id" => self.event.id = Some(value.to_owned()),
                "data" => self.event.data.extend([value, "\n"]),
                _ if line.is_empty() && self.event != Event::default() => {
                    events.push(std::mem::take(&mut self.event));
                }
                _ => {}
            }
            self.line.clear();
        }
        Ok(events)
    }
}

#[cfg(test)]
mod tests {
    use super::{Event, Parser};

    #[test]
    fn events_are_the_same_wherever_the_chunks_end() {
        let stream = ": hi\n\nid:a\n\nevent: record\r\ndata: \"é:\"\r\n\r\nevent: cut\nid: b\n";
        for size in 1..=stream.len() {
            let mut parser = Parser::default();
            let chunks = stream.as_bytes().chunks(size);
            let events: Vec<_> = chunks.flat_map(|chunk| parser.feed(chunk).unwrap()).collect();
            let record = Event { name: "record".into(), id: None, data: "\"é:\"\n".into() };
            assert_eq!(events, [Event { id: Some("a".into()), ..Event::default() }, record]);
        }
    }
}
