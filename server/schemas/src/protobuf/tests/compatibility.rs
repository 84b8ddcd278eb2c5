//! Which changes a reader tolerates.

use super::{PROTO2, PROTO3, parse, parse_with};
use crate::format::{Format, Policy};
use crate::protobuf::Protobuf;

fn findings(reader: &Protobuf, writer: &Protobuf) -> String {
    let found = reader.incompatibilities(writer, Policy::Strict);
    let found: Vec<_> = found.iter().map(|each| format!("{} {}", each.rule, each.path)).collect();
    found.join(", ")
}

/// Each case has the writer's fields, the reader's, and what is found.
fn check(syntax: &str, cases: &[(&str, &str, &str)]) {
    let schema = |fields: &str| {
        let types = "message B {} message C {} enum E { X = 0; } enum F { Y = 0; }";
        parse(&format!("syntax = '{syntax}'; message A {{ {fields} }} {types}"))
    };
    for (writer, reader, expected) in cases {
        assert_eq!(findings(&schema(reader), &schema(writer)), *expected, "{writer} to {reader}");
    }
}

#[test]
fn fields_are_compared_by_number_and_type() {
    check(
        "proto3",
        &[
            ("int32 a = 1;", "int32 b = 1; string c = 2;", ""),
            ("int32 a = 1; map<int32, B> m = 2;", "string a = 3;", ""),
            ("int32 a = 1; E b = 2; E c = 3;", "uint64 a = 1; bool b = 2; F c = 3;", ""),
            ("sint32 a = 1; string b = 2;", "sint64 a = 1; bytes b = 2;", ""),
            ("fixed32 a = 1; fixed64 b = 2;", "sfixed32 a = 1; sfixed64 b = 2;", ""),
            ("int32 a = 1;", "sint32 a = 1;", "FIELD_SCALAR_KIND_CHANGED A.a"),
            ("float a = 1;", "double a = 1;", "FIELD_SCALAR_KIND_CHANGED A.a"),
            ("E a = 1;", "string a = 1;", "FIELD_SCALAR_KIND_CHANGED A.a"),
            ("B a = 1;", "bytes a = 1;", "FIELD_KIND_CHANGED A.a"),
            ("B a = 1;", "C a = 1;", "FIELD_NAMED_TYPE_CHANGED A.a"),
            ("A a = 1; int32 b = 2;", "A a = 1; B b = 2;", "FIELD_KIND_CHANGED A.b"),
            ("map<int32, B> a = 1;", "map<int64, B> b = 1;", ""),
            ("map<int32, B> a = 1;", "map<string, B> a = 1;", "FIELD_SCALAR_KIND_CHANGED A.a.key"),
            ("map<int32, B> a = 1;", "map<int32, C> a = 1;", "FIELD_NAMED_TYPE_CHANGED A.a.value"),
            ("map<int32, B> a = 1;", "repeated B a = 1;", "FIELD_KIND_CHANGED A.a"),
            ("message N {}", "", "MESSAGE_REMOVED A.N"),
            ("enum G { Z = 0; }", "message N {}", ""),
            ("message N { bool a = 1; }", "message N { B a = 1; }", "FIELD_KIND_CHANGED A.N.a"),
            ("int32 a = 1;", "optional int32 a = 1;", ""),
            ("optional string a = 1;", "repeated string a = 1;", ""),
            ("optional E a = 1;", "repeated E a = 1;", "FIELD_NUMERIC_LABEL_CHANGED A.a"),
        ],
    );
}

#[test]
fn required_fields_cannot_be_added_or_removed() {
    check(
        "proto2",
        &[
            ("", "required int32 a = 1;", "REQUIRED_FIELD_ADDED A.a"),
            ("required int32 a = 1;", "", "REQUIRED_FIELD_REMOVED A.a"),
            ("optional B a = 1;", "required B a = 1;", "REQUIRED_FIELD_ADDED A.a"),
            ("required B a = 1;", "optional B a = 1;", ""),
            ("required bool a = 1;", "optional bool a = 1;", "FIELD_NUMERIC_LABEL_CHANGED A.a"),
            ("optional group G = 1 {}", "message G {} optional G g = 1;", "FIELD_KIND_CHANGED A.g"),
        ],
    );
}

#[test]
fn a_oneof_keeps_its_fields_and_joins_no_independent_ones() {
    let (a, b, both) = ("B a = 1;", "B b = 2;", "B a = 1; B b = 2;");
    let oneof = |name: &str, fields: &str| format!("oneof {name} {{ {fields} }}");
    check(
        "proto3",
        &[
            (a, &oneof("o", both), ""),
            (&oneof("o", a), &oneof("o", both), ""),
            (&oneof("o", both), &oneof("renamed", both), ""),
            (&oneof("o", both), "", ""),
            (&oneof("o", both), both, ""),
            (&oneof("o", both), &oneof("o", a), "ONEOF_FIELD_REMOVED A.b"),
            (&oneof("o", a), &oneof("o", b), "ONEOF_FIELD_REMOVED A.a"),
            (&oneof("o", both), &(oneof("p", a) + b), ""),
            (&oneof("o", both), &(oneof("o", a) + &oneof("p", b)), ""),
            (both, &oneof("o", both), "MULTIPLE_FIELDS_MOVED_TO_ONEOF A.b"),
            (&(oneof("o", b) + a), &oneof("o", both), "FIELD_MOVED_TO_EXISTING_ONEOF A.a"),
            (
                &(oneof("o", a) + &oneof("p", b)),
                &oneof("o", both),
                "FIELD_MOVED_TO_EXISTING_ONEOF A.b",
            ),
        ],
    );
}

#[test]
fn imported_types_are_compared_where_fields_reach_them() {
    let schema = |import: &str| {
        let text = "syntax = 'proto3'; import 'i'; message A { map<string, i.Used> m = 1; }";
        parse_with(text, &[("i", &format!("syntax = 'proto3'; package i; {import}"))]).unwrap()
    };
    let writer = schema("message Used { int32 n = 1; } message Unused {}");
    assert_eq!(findings(&schema("message Used { int64 n = 1; }"), &writer), "");
    let reader = schema("message Used { string n = 1; }");
    assert_eq!(findings(&reader, &writer), "FIELD_SCALAR_KIND_CHANGED i.Used.n");
}

#[test]
fn a_schema_reads_itself_but_not_another_package() {
    let (one, other) = (parse(PROTO2), parse(PROTO3));
    assert_eq!(findings(&one, &one) + &findings(&other, &other), "");
    assert_eq!(findings(&one, &other), "PACKAGE_CHANGED package");
}

#[test]
fn a_type_may_move_to_another_package_with_its_fields() {
    let schema = |package: &str, kind: &str| {
        let text = format!("syntax = 'proto3'; import 'i'; message A {{ {package}.M m = 1; }}");
        let import = format!("syntax = 'proto3'; package {package}; message M {{ {kind} n = 1; }}");
        parse_with(&text, &[("i", &import)]).unwrap()
    };
    let writer = schema("old", "int32");
    assert_eq!(findings(&schema("new.v2", "int32"), &writer), "");
    assert_eq!(findings(&schema("new", "string"), &writer), "FIELD_SCALAR_KIND_CHANGED new.M.n");
}
