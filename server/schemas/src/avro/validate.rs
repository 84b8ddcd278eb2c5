//! Checks that a payload is exactly one value of a schema. This is the broker's hot path.
//!
//! Invariants:
//! - Nothing is allocated unless there is an error.
//! - Time is linear in the payload: values that occupy no bytes are counted, not visited.
//!
//! Logical types are not checked: serializers that do not know one write its underlying type.

use super::fault::Fault;
use super::graph::{Graph, Id, Implied, Kind, Record};
use super::wire::{Block, Cursor};
use crate::limits::PAYLOAD_DEPTH_MAX;

/// The values that occupy no bytes (nulls, empty records) in one payload, besides one per byte.
/// A consumer allocates for each of them.
pub(super) const IMPLIED_VALUES_MAX: u64 = 1_000_000;

pub(super) fn payload(graph: &Graph, payload: &[u8]) -> Result<(), Fault> {
    let implied_left = IMPLIED_VALUES_MAX + payload.len() as u64;
    let mut validator = Validator { graph, cursor: Cursor::new(payload), implied_left };
    validator.value(graph.root, 0)?;
    validator.cursor.end()
}

struct Validator<'a> {
    graph: &'a Graph,
    cursor: Cursor<'a>,
    implied_left: u64,
}

impl Validator<'_> {
    /// `depth` counts the records, arrays and maps around the value.
    #[inline(always)]
    fn value(&mut self, id: Id, depth: usize) -> Result<(), Fault> {
        let graph = self.graph;
        let mut kind = &graph[id].kind;
        loop {
            return match kind {
                Kind::Null => Ok(()),
                Kind::Boolean => self.cursor.boolean().map(drop),
                Kind::Int => self.cursor.int().map(drop),
                Kind::Long => self.cursor.long().map(drop),
                Kind::Float => self.cursor.take(4).map(drop),
                Kind::Double => self.cursor.take(8).map(drop),
                Kind::Bytes => self.cursor.bytes().map(drop),
                Kind::String => self.cursor.utf8().map(drop),
                Kind::Fixed(fixed) => self.cursor.take(fixed.size).map(drop),
                Kind::Enum(symbols) => self.cursor.index(symbols.symbols.len(), "enum").map(drop),
                Kind::Record(record) => self.record(record, depth + 1),
                Kind::Array(items) => self.array(*items, depth + 1),
                Kind::Map(values) => self.map(*values, depth + 1),
                Kind::Union(union) => {
                    kind = &graph[self.cursor.branch(union)?].kind;
                    continue;
                }
            };
        }
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<(), Fault> {
        self.count_implied(record.implied, 1, depth)?;
        for &(position, id) in &record.stored {
            self.value(id, depth).map_err(|fault| fault.in_field(&record.fields[position].name))?;
        }
        Ok(())
    }

    fn array(&mut self, items: Id, depth: usize) -> Result<(), Fault> {
        check_depth(depth)?;
        let implied = self.graph[items].kind.implied();
        let mut start = 0;
        while let Some(block) = self.cursor.block()? {
            if let Some(implied) = implied {
                self.count_implied(implied, block.count, depth)?;
            } else {
                self.check_count(block)?;
                for index in start..start + block.count {
                    self.value(items, depth).map_err(|fault| fault.in_item(index))?;
                }
                start += block.count;
            }
            self.cursor.end_block(block)?;
        }
        Ok(())
    }

    fn map(&mut self, values: Id, depth: usize) -> Result<(), Fault> {
        check_depth(depth)?;
        while let Some(block) = self.cursor.block()? {
            self.check_count(block)?;
            for _ in 0..block.count {
                let key = self.cursor.utf8()?;
                self.value(values, depth)
                    .map_err(|fault| fault.in_entry(&String::from_utf8_lossy(key)))?;
            }
            self.cursor.end_block(block)?;
        }
        Ok(())
    }

    /// For items of at least one byte each.
    #[inline]
    fn check_count(&self, block: Block) -> Result<(), Fault> {
        let rest_bytes = self.cursor.rest_bytes();
        if block.count > rest_bytes as u64 {
            let count = block.count;
            return Err(Fault::new(format!("{count} items cannot fit in {rest_bytes} bytes")));
        }
        Ok(())
    }

    #[inline]
    fn count_implied(&mut self, each: Implied, count: u64, depth: usize) -> Result<(), Fault> {
        check_depth(depth + each.depth)?;
        let values = each.values.saturating_mul(count);
        self.implied_left = self.implied_left.checked_sub(values).ok_or_else(too_many_implied)?;
        Ok(())
    }
}

#[inline]
pub(super) fn check_depth(depth: usize) -> Result<(), Fault> {
    if depth > PAYLOAD_DEPTH_MAX { Err(Fault::too_deep()) } else { Ok(()) }
}

#[cold]
fn too_many_implied() -> Fault {
    Fault::new(format!("more than {IMPLIED_VALUES_MAX} values occupy no bytes"))
}
