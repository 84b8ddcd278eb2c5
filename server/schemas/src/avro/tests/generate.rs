//! Schemas, changes to them, and their data, drawn from a tape of bytes that proptest can shrink.

use apache_avro::schema::{NamesRef, Schema};
use apache_avro::types::Value as Datum;
use serde_json::{Value, json};

use super::{array, decimal, enumeration, fixed, logical, map, record};

const PRIMITIVES: [&str; 8] =
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

pub(super) struct Generator<'a> {
    tape: std::slice::Iter<'a, u8>,
    names: usize,
    /// The named types that are complete.
    defined: Vec<String>,
    pub(super) has_logical_types: bool,
    /// Unions are limited to null and one other type, so that a plain value has one encoding.
    pub(super) has_plain_unions: bool,
}

impl<'a> Generator<'a> {
    pub(super) fn new(tape: &'a [u8]) -> Self {
        let (tape, defined) = (tape.iter(), Vec::new());
        Self { tape, names: 0, defined, has_logical_types: false, has_plain_unions: false }
    }

    /// 0 once the tape has ended, which always selects the simplest case.
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.tape.next().map_or(0, |&byte| usize::from(byte) % end)
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    fn name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    pub(super) fn record(&mut self, depth: usize) -> Value {
        let name = self.name("R");
        let mut fields: Vec<Value> = (0..=self.below(4)).map(|_| self.field(depth)).collect();
        if self.below(6) == 1 {
            fields.push(json!({"name": "next", "type": ["null", name]}));
        }
        record(&name, fields.into())
    }

    fn field(&mut self, depth: usize) -> Value {
        json!({"name": self.name("f"), "type": self.schema(depth)})
    }

    fn schema(&mut self, depth: usize) -> Value {
        if self.below(4) != 1 {
            return self.branch(depth);
        }
        let mut branches = vec![json!("null")];
        for _ in 0..if self.has_plain_unions { 1 } else { 1 + self.below(3) } {
            let defined_count = self.defined.len();
            let branch = self.branch(depth);
            if branches.iter().all(|other| label(other) != label(&branch)) {
                branches.push(branch);
            } else {
                self.defined.truncate(defined_count);
            }
        }
        let null_position = self.below(branches.len());
        branches[..=null_position].rotate_left(1);
        branches.into()
    }

    fn branch(&mut self, depth: usize) -> Value {
        let named = match self.below(if depth == 0 { 8 } else { 12 }) {
            3 | 4 if self.has_logical_types => return self.logical(),
            5 if !self.defined.is_empty() => return self.pick(&self.defined.clone()).into(),
            6 => enumeration(&self.name("E"), &["A", "B", "C"][..=self.below(3)]),
            7 => fixed(&self.name("F"), self.below(4)),
            8 => return array(self.schema(depth - 1)),
            9 => return map(self.schema(depth - 1)),
            10 | 11 => self.record(depth - 1),
            _ => return self.pick(&PRIMITIVES).into(),
        };
        self.defined.push(label(&named).to_owned());
        named
    }

    fn logical(&mut self) -> Value {
        self.pick(&[
            logical("int", "date"),
            logical("int", "time-millis"),
            logical("long", "time-micros"),
            logical("long", "timestamp-millis"),
            logical("long", "timestamp-nanos"),
            logical("long", "local-timestamp-micros"),
            logical("string", "uuid"),
            decimal(19, 4),
        ])
    }

    /// Applies changes that may or may not be compatible. The result may be an invalid schema.
    pub(super) fn evolve(&mut self, schema: &mut Value) {
        match schema {
            Value::Array(branches) => {
                branches.iter_mut().for_each(|branch| self.evolve_branch(branch));
                match self.below(10) {
                    1 => branches.reverse(),
                    2 => branches.push(self.pick(&PRIMITIVES).into()),
                    3 if branches.len() > 1 => drop(branches.pop()),
                    4 => *schema = branches[0].take(),
                    _ => {}
                }
            }
            _ => {
                self.evolve_branch(schema);
                if self.below(10) == 1 && *schema != "null" {
                    *schema = json!(["null", schema]);
                }
            }
        }
    }

    fn evolve_branch(&mut self, schema: &mut Value) {
        let change = self.below(12);
        match (schema["type"].as_str(), change) {
            (Some("record"), _) => self.evolve_fields(schema["fields"].as_array_mut().unwrap()),
            (Some("array"), _) => self.evolve(&mut schema["items"]),
            (Some("map"), _) => self.evolve(&mut schema["values"]),
            (Some("fixed"), 1) => schema["size"] = self.below(4).into(),
            (Some("enum"), 1..=8) => {
                schema["symbols"] = json!(["D", "C", "B", "A"][self.below(4)..]);
                if change > 5 {
                    schema["default"] = "A".into();
                }
            }
            (None, 1) => *schema = self.pick(&PRIMITIVES).into(),
            (None, 2..=4) => match label(schema) {
                "int" | "long" | "float" => *schema = self.pick(&PRIMITIVES[3..6]).into(),
                "bytes" | "string" => *schema = self.pick(&PRIMITIVES[6..]).into(),
                _ => {}
            },
            _ => {}
        }
    }

    fn evolve_fields(&mut self, fields: &mut Vec<Value>) {
        fields.iter_mut().for_each(|field| self.evolve(&mut field["type"]));
        let name = self.name("f");
        match self.below(10) {
            1 => drop(fields.pop()),
            2 => fields.push(json!({"name": name, "type": "long", "default": 7})),
            3 => fields.insert(0, json!({"name": name, "type": ["null", "int"], "default": null})),
            4 => fields.push(json!({"name": name, "type": "string"})),
            5 => fields[0]["name"] = name.into(),
            6 => {
                fields[0]["aliases"] = json!([fields[0]["name"]]);
                fields[0]["name"] = name.into();
            }
            7 => fields.reverse(),
            _ => {}
        }
    }

    fn bytes<const N: usize>(&mut self) -> [u8; N] {
        std::array::from_fn(|_| self.tape.next().copied().unwrap_or(0))
    }

    fn long(&mut self) -> i64 {
        i64::from_le_bytes(self.bytes()) >> self.below(64)
    }

    fn int(&mut self) -> i32 {
        i32::from_le_bytes(self.bytes()) >> self.below(32)
    }

    fn string(&mut self) -> String {
        (0..self.below(5)).map(|_| self.pick(&['a', '7', '"', '\0', 'é', '장', '🦀'])).collect()
    }

    /// Data of a schema. Maps have at most one entry, because the library does not keep their order.
    pub(super) fn datum(&mut self, schema: &Schema, names: &NamesRef<'_>, depth: usize) -> Datum {
        let finite = |double: f64| if double.is_nan() { f64::INFINITY } else { double };
        match schema {
            Schema::Null => Datum::Null,
            Schema::Boolean => Datum::Boolean(self.below(2) == 1),
            Schema::Int => Datum::Int(self.int()),
            Schema::Long => Datum::Long(self.long()),
            Schema::Float => Datum::Float(f32::from_le_bytes(self.bytes()).max(f32::NEG_INFINITY)),
            Schema::Double => Datum::Double(finite(f64::from_le_bytes(self.bytes()))),
            // Only UTF-8 can be promoted to a string.
            Schema::Bytes => Datum::Bytes(self.string().into_bytes()),
            Schema::String => Datum::String(self.string()),
            Schema::Date => Datum::Date(self.int()),
            Schema::TimeMillis => Datum::TimeMillis(self.int()),
            Schema::TimeMicros => Datum::TimeMicros(self.long()),
            Schema::TimestampMillis => Datum::TimestampMillis(self.long()),
            Schema::TimestampNanos => Datum::TimestampNanos(self.long()),
            Schema::LocalTimestampMicros => Datum::LocalTimestampMicros(self.long()),
            Schema::Uuid(_) => Datum::Uuid(apache_avro::Uuid::from_bytes(self.bytes())),
            Schema::Decimal(_) => {
                let unscaled =
                    apache_avro::BigDecimal::from(self.long()).into_bigint_and_exponent();
                Datum::Decimal(apache_avro::Decimal::new(unscaled.0.to_signed_bytes_be()).unwrap())
            }
            Schema::Fixed(fixed) => {
                Datum::Fixed(fixed.size, self.bytes::<4>()[..fixed.size].into())
            }
            Schema::Enum(each) => {
                let index = self.below(each.symbols.len());
                Datum::Enum(index.try_into().unwrap(), each.symbols[index].clone())
            }
            Schema::Array(each) => Datum::Array(
                (0..self.below(3)).map(|_| self.datum(&each.items, names, depth + 1)).collect(),
            ),
            Schema::Map(each) => Datum::Map(
                (0..self.below(2))
                    .map(|_| (self.string(), self.datum(&each.types, names, depth + 1)))
                    .collect(),
            ),
            Schema::Union(union) => {
                let branches = union.variants();
                let null = branches.iter().position(|branch| matches!(branch, Schema::Null));
                let index = null.filter(|_| depth > 6).unwrap_or(self.below(branches.len()));
                let datum = self.datum(&branches[index], names, depth + 1);
                Datum::Union(index.try_into().unwrap(), Box::new(datum))
            }
            Schema::Record(record) => Datum::Record(
                (record.fields.iter())
                    .map(|field| (field.name.clone(), self.datum(&field.schema, names, depth + 1)))
                    .collect(),
            ),
            Schema::Ref { name } => self.datum(names[name], names, depth + 1),
            other => panic!("{other:?} is never generated"),
        }
    }
}

/// What must be unique among the branches of a union.
fn label(schema: &Value) -> &str {
    schema.as_str().or(schema["name"].as_str()).or(schema["type"].as_str()).unwrap()
}
