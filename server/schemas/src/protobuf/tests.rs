//! Sample schemas and helpers for the tests of this format.

mod compatibility;
mod fuzz;
mod json;
mod parse;
mod payloads;

use serde_json::Value;

use super::Protobuf;
use crate::format::{EncodeOptions, Format, Import, Violation};

/// Every kind of field in proto3.
const PROTO3: &str = r#"
syntax = "proto3";
package air;
import "google/protobuf/any.proto";
import "google/protobuf/duration.proto";
import "google/protobuf/field_mask.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";

// A flight.
message Flight {
  message Leg { string origin = 1; float hours = 2; }
  enum Status { UNKNOWN = 0; LANDED = 1; }
  string flight_number = 1;
  int32 i32 = 2; int64 i64 = 3; uint32 u32 = 4; uint64 u64 = 5; sint32 s32 = 6; sint64 s64 = 7;
  fixed32 f32 = 8; fixed64 f64 = 9; sfixed32 sf32 = 10; sfixed64 sf64 = 11;
  float ratio = 12; double distance = 13; bool full = 14; bytes raw = 15;
  Status status = 16;
  repeated Leg legs = 17;
  repeated sint32 delays = 18;
  repeated double fares = 19 [packed = false];
  map<string, Leg> by_name = 20;
  map<int32, bool> seats = 21;
  optional int32 gate = 22;
  oneof payer { string person = 23; Leg company = 24; }
  Flight next = 25;
  google.protobuf.Timestamp at = 26;
  google.protobuf.Duration took = 27;
  google.protobuf.Int64Value count = 28;
  google.protobuf.Struct extra = 29;
  google.protobuf.Any detail = 30;
  google.protobuf.FieldMask mask = 31;
  repeated fixed32 codes = 70000;
}
"#;

/// What only proto2 has, and every kind of declaration.
const PROTO2: &str = r#"
syntax = "proto2";
package old.shop;
import "google/protobuf/descriptor.proto";
option java_package = "com.example";
option optimize_for = SPEED;

message Order {
  option (rule) = { limits: [1, -2] labels { key: "b" value: "é" } labels { key: "a" value: "" } };
  required int64 id = 1 [(weight) = -1.5, deprecated = true];
  message Before { optional float ratio = 1 [default = 0.1]; }
  repeated group Item = 2 { required string sku = 1; optional bytes tag = 2 [default = "\0\xff\""]; }
  message Between {}
  map<string, Kind> kinds = 3;
  oneof choice { group Gift = 4 { optional double value = 1 [default = -inf]; } bool none = 5; }
  optional Kind kind = 6 [default = LARGE, json_name = "type"];
  repeated int32 sizes = 7 [packed = true, debug_redact = true];
  message After { optional double huge = 1 [default = 1e300]; }
  extensions 100 to 199, 1000 to max;
  reserved 8, 10 to 12;
  reserved "gone", "_id";
}
extend Order { optional string note = 100; optional group Audit = 101 { optional Order of = 1; } }
message Rule { repeated sint32 limits = 1; map<string, string> labels = 2; }
extend google.protobuf.MessageOptions { optional Rule rule = 50000; }
extend google.protobuf.FieldOptions { optional double weight = 50000; }
enum Kind {
  option allow_alias = true;
  SMALL = 0; BIG = -2; LARGE = -2 [deprecated = true];
  reserved -9 to -5, 40 to max; reserved "HUGE";
}
service Shop {
  rpc Buy(Order) returns (stream Order) { option idempotency_level = IDEMPOTENT; }
  rpc Ask(stream Order) returns (Rule) {}
}
"#;

fn parse_with(text: &str, imports: &[(&str, &str)]) -> Result<Protobuf, String> {
    let imports: Vec<_> = imports.iter().map(|&(name, text)| Import { name, text }).collect();
    Protobuf::parse(text, &imports).map_err(|error| error.0)
}

#[track_caller]
fn parse(text: &str) -> Protobuf {
    parse_with(text, &[]).unwrap()
}

#[track_caller]
fn proto3(body: &str) -> Protobuf {
    parse(&format!("syntax = 'proto3'; {body}"))
}

fn encode_with(
    schema: &Protobuf,
    value: &Value,
    options: EncodeOptions<'_>,
) -> Result<Vec<u8>, Violation> {
    let mut out = Vec::new();
    schema.encode(value, options, &mut out).map(|()| out)
}

fn encode(schema: &Protobuf, value: &Value) -> Result<Vec<u8>, Violation> {
    encode_with(schema, value, EncodeOptions::default())
}
