//! Bounds the memory of records that are converted to or from JSON, which can be 100 times their size.
//!
//! Invariant: of the records that share a [`Budget`], at most one holds more than [`SMALL_BYTES`].

use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;

/// What a record may take without waiting for its turn.
pub const SMALL_BYTES: usize = 2 << 20;
/// An item of an array.
pub(crate) const ITEM_BYTES: usize = size_of::<Value>();
/// A member of an object with its name, hash and index entry, but without the name's text.
pub(crate) const MEMBER_BYTES: usize = ITEM_BYTES + 64;
/// The index of an object with few members.
pub(crate) const OBJECT_BYTES: usize = 64;

/// The memory for conversions. The default has no limit.
#[derive(Debug, Default)]
pub struct Budget {
    bytes_max: Option<usize>,
    turn: Mutex<()>,
}

impl Budget {
    /// A budget in which one record may take `bytes_max`.
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max: Some(bytes_max), turn: Mutex::new(()) }
    }

    /// The meter for one record. It must outlive the converted values, and a thread may have only one at a time.
    pub fn meter(&self) -> Meter<'_> {
        Meter { budget: Some(self), bytes: 0, turn: None }
    }
}

/// What one record has taken. The default belongs to no budget.
#[derive(Debug, Default)]
pub struct Meter<'a> {
    budget: Option<&'a Budget>,
    bytes: usize,
    turn: Option<MutexGuard<'a, ()>>,
}

impl Meter<'_> {
    /// Takes `bytes` more, and blocks while this record is large and another large one is converted.
    ///
    /// # Errors
    /// A message, if the record exceeds the budget.
    pub fn spend(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes = self.bytes.saturating_add(bytes);
        let Some(Budget { bytes_max: Some(bytes_max), turn }) = self.budget else { return Ok(()) };
        if self.bytes > *bytes_max {
            return Err(format!(
                "the record is too large: converting it takes more than {} MiB of memory; use a \
                 Kafka client, or raise the broker's --memory",
                bytes_max >> 20
            ));
        }
        if self.bytes > SMALL_BYTES && self.turn.is_none() {
            self.turn = Some(turn.lock().unwrap_or_else(PoisonError::into_inner));
        }
        Ok(())
    }

    /// Whether [`Self::spend`] has failed.
    pub fn is_exceeded(&self) -> bool {
        self.budget.and_then(|budget| budget.bytes_max).is_some_and(|max| self.bytes > max)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{EncodeOptions, Schema, SchemaType};

    #[test]
    fn only_a_large_record_takes_the_turn() {
        let budget = Budget::new(2 * SMALL_BYTES);
        let mut meter = budget.meter();
        meter.spend(SMALL_BYTES).unwrap();
        assert!(budget.turn.try_lock().is_ok());
        meter.spend(SMALL_BYTES).unwrap();
        assert!(budget.turn.try_lock().is_err() && meter.spend(1).is_err());
        drop(meter);
        assert!(budget.turn.try_lock().is_ok());
    }

    #[test]
    fn a_record_is_charged_for_its_values_in_both_directions() {
        let avro = r#"{"type": "map", "values": {"type": "array", "items": "int"}}"#;
        let proto = "syntax = 'proto3'; message A { repeated int32 n = 1; }";
        let budget = Budget::new(2 << 20);
        for (kind, text) in
            [(SchemaType::Avro, avro), (SchemaType::Protobuf, proto), (SchemaType::Json, "{}")]
        {
            let schema = Schema::parse(kind, text, &[]).unwrap();
            for (count, fits) in [(10_000, true), (30_000, false)] {
                let (value, mut payload) = (json!({"n": vec![0; count]}), Vec::new());
                let weight = schema.weight(value.to_string().as_bytes());
                assert_eq!(budget.meter().spend(weight).is_ok(), fits, "{kind}");
                schema.encode(&value, EncodeOptions::default(), &mut payload).unwrap();
                let decoded = schema.decode_within(&payload, &mut budget.meter());
                assert!(decoded.ok() == fits.then_some(value), "{kind} {count}");
            }
        }
    }
}
