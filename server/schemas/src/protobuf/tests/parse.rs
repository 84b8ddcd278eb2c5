//! Text and descriptors mean the same, and bad schemas are refused.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, MessageOptions};
use serde_json::json;

use super::{PROTO2, PROTO3, encode, parse, parse_with, proto3};
use crate::format::Format;
use crate::protobuf::{Protobuf, builtin};

fn descriptor(schema: &Protobuf) -> FileDescriptorProto {
    let bytes = BASE64_STANDARD.decode(schema.serialized().unwrap()).unwrap();
    FileDescriptorProto::decode(&bytes[..]).unwrap()
}

fn base64(file: &FileDescriptorProto) -> String {
    BASE64_STANDARD.encode(file.encode_to_vec())
}

fn many(count: usize, each: impl Fn(usize) -> String) -> String {
    (1..=count).map(each).collect()
}

#[test]
fn a_descriptor_and_its_text_have_the_identity_of_the_source() {
    let similar = "syntax = 'proto3'; message A { int32 username = 1; int32 user_name = 2; }";
    let java = "syntax = 'proto3'; package io.confluent.demo; import 'confluent/meta.proto';
        message A { repeated E m = 1 [(confluent.field_meta) = { tags: ['PII'] }];
          message E { option map_entry = true; string key = 1; A value = 2; } }";
    for source in [PROTO3, PROTO2, similar, java] {
        let from_text = parse(source);
        let from_descriptor = parse(&from_text.serialized().unwrap());
        assert_eq!(from_text.text(), source);
        assert_eq!(from_descriptor.identity(), from_text.identity());
        assert_eq!(parse(from_descriptor.text()).identity(), from_text.identity());
        assert_eq!(from_descriptor.table, from_text.table);
    }
}

#[test]
fn the_text_of_a_descriptor_keeps_every_detail() {
    let schema = parse(&parse(PROTO2).serialized().unwrap());
    for detail in [
        r#"{ limits: [1, -2] labels: [{ key: "a" value: "" }, { key: "b" value: "\303\251" }] }"#,
        "required int64 id = 1 [deprecated = true, (.old.shop.weight) = -1.5];",
        "repeated group Item = 2 {",
        r#"[default = "\000\377\""]"#,
        "map<string, .old.shop.Kind> kinds = 3;",
        r#"[default = LARGE, json_name = "type"]"#,
        "[packed = true, debug_redact = true]",
        "extensions 1000 to max;",
        r#"reserved "_id";"#,
        "reserved -9 to -5;",
        "rpc Ask(stream .old.shop.Order) returns (.old.shop.Rule);",
    ] {
        assert!(schema.text().contains(detail), "{detail} is not in\n{}", schema.text());
    }
    let file = descriptor(&schema);
    let nested: Vec<_> = file.message_type[0].nested_type.iter().map(|it| it.name()).collect();
    assert_eq!(nested, ["Before", "Item", "Between", "KindsEntry", "Gift", "After"]);
    assert_eq!(file.message_type[0].nested_type[5].field[0].default_value(), "1e300");
}

#[test]
fn identity_ignores_spelling_but_not_meaning() {
    let identity = |body: &str| proto3(body).identity();
    let plain = identity("package p; message A { B a_b = 1; } message B {}");
    let spelled = "package p; /* a/* */ message A{.p.B a_b=0x1[json_name='aB'];}// {\nmessage B{}";
    assert_eq!(identity(spelled), plain);
    for other in [
        "package p; message B {} message A { B a_b = 1; }",
        "package p; message A { optional B a_b = 1; } message B {}",
        "package p; message A { B a_b = 1 [json_name = 'x']; } message B {}",
        "package p; message A { B a_b = 1 [deprecated = true]; } message B {}",
    ] {
        assert_ne!(identity(other), plain, "{other}");
    }
    let mut file = descriptor(&parse(PROTO3));
    file.name = Some("flights/v1.proto".to_owned());
    file.message_type[0].field.iter_mut().for_each(|field| field.json_name = None);
    assert_eq!(parse(&base64(&file)).identity(), parse(PROTO3).identity());
}

#[test]
fn imports_are_text_or_descriptors_and_public_ones_are_transitive() {
    let leaf = proto3("package c; message C { int32 n = 1; }").serialized().unwrap();
    let imports = [
        ("dir/c.proto", &*leaf),
        ("b.proto", "import public 'dir/c.proto';"),
        ("a.proto", "import public 'b.proto';"),
        ("closed.proto", "import 'a.proto';"),
    ];
    let text = "syntax = 'proto3'; import public 'a.proto'; message A { c.C c = 1; }";
    let schema = parse_with(text, &imports).unwrap();
    assert_eq!(encode(&schema, &json!({"c": {"n": 1}})).unwrap(), [0, 10, 2, 8, 1]);
    let file = descriptor(&schema);
    assert_eq!((file.name(), file.syntax()), ("default", "proto3"));
    assert_eq!((file.dependency, file.public_dependency), (vec!["a.proto".to_owned()], vec![0]));
    assert_eq!(file.message_type[0].field[0].type_name(), ".c.C");
    let error = parse_with(&text.replace("a.proto", "closed.proto"), &imports).unwrap_err();
    assert!(error.contains("is not defined"), "{error}");
}

#[test]
fn built_in_files_need_no_reference_and_may_have_one() {
    let google = builtin::GOOGLE_TYPES.iter().map(|(name, _)| format!("google/type/{name}"));
    let confluent = builtin::CONFLUENT.iter().map(|(name, _)| format!("confluent/{name}"));
    let imports: String =
        google.chain(confluent).map(|path| format!("import '{path}.proto';")).collect();
    let schema =
        proto3(&(imports + "message A { google.type.Money m = 1; confluent.type.Decimal d = 2; }"));
    assert_eq!(encode(&schema, &json!({"m": {"units": 3}})).unwrap(), [0, 10, 2, 16, 3]);
    let own = "package google.type; message Money { optional int32 cents = 9; }";
    let text = "import 'google/type/money.proto'; message A { optional google.type.Money m = 1; }";
    let schema = parse_with(text, &[("google/type/money.proto", own)]).unwrap();
    assert_eq!(encode(&schema, &json!({"m": {"cents": 3}})).unwrap(), [0, 10, 2, 72, 3]);
}

#[test]
fn invalid_text_is_refused_with_a_reason() {
    for (text, reason) in [
        (" ", "empty"),
        ("hello", "neither .proto text nor"),
        ("{\"type\": \"string\"}", "line 1:1: expected"),
        ("/* one\ntwo */\nmessage A { optional int32 = 1; }", "line 3:"),
        ("message A { optional B b = 1; }", "'B' is not defined"),
        ("message A { optional int32 a = 1; optional int32 b = 1; }", "already used"),
        ("message A { reserved 1 to 5, 5; }", "two ranges"),
        ("message A { option map_entry = true; }", "not a valid map entry"),
        ("edition = \"2023\";", "editions are not supported"),
        ("import 'Cargo.toml';", "no reference has that name"),
        ("import 'loop.proto';", "imports itself"),
        ("import 'bad.proto';", "in the import 'bad.proto': line 1"),
        ("option java_package = 'open\n';", "string is not closed"),
        ("/* open", "comment is not closed"),
    ] {
        let imports = [("loop.proto", "import 'loop.proto';"), ("bad.proto", "message {}")];
        let error = parse_with(text, &imports).unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

#[test]
fn invalid_descriptors_are_refused_with_a_reason() {
    type Edit = fn(&mut FileDescriptorProto);
    let edits: [(Edit, &str); 7] = [
        (
            |file| {
                let field = &mut file.message_type[0].field[0];
                (field.r#type, field.default_value) = (Some(12), Some("\\777".into()));
            },
            "invalid escape",
        ),
        (|file| file.syntax = Some("editions".into()), "editions are not supported"),
        (|file| file.public_dependency.push(9), "invalid index"),
        (|file| file.message_type[0].name = Some("A {} message B".into()), "not a valid name"),
        (|file| file.message_type[0].field[0].label = Some(2), "not valid as .proto text"),
        (
            |file| {
                let options = MessageOptions { map_entry: Some(true), ..Default::default() };
                file.message_type[0].options = Some(options);
            },
            "not a valid map entry",
        ),
        (
            |file| {
                for _ in 0..200 {
                    let nested_type = std::mem::take(&mut file.message_type);
                    let name = Some("A".into());
                    file.message_type =
                        vec![DescriptorProto { name, nested_type, ..Default::default() }];
                }
            },
            "nested deeper",
        ),
    ];
    for (edit, reason) in edits {
        let mut file = descriptor(&proto3("message A { int32 a = 1; }"));
        edit(&mut file);
        let error = parse_with(&base64(&file), &[]).unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn schemas_that_would_exhaust_the_stack_or_memory_are_refused() {
    let nested = |open: &str, close: &str, count| open.repeat(count) + &close.repeat(count);
    let ranges = many(1_500, |n| format!("{n},"));
    for (text, reason) in [
        (nested("message A {", "}", 50_000), "deeper than 120"),
        (nested("message A { /* } */ option a = '}';", "}", 5_000), "deeper than 120"),
        (nested("message A {", "}", 120), "deeper than 31"),
        (
            format!("message A {{ {} }}", nested("optional group G = 1 {", "}", 119)),
            "deeper than 31",
        ),
        (format!("option (a) = {{ {} }};", nested("a <", ">", 5_000)), "option is nested"),
        (format!("option (a){} = 1;", ".a".repeat(5_000)), "option is nested"),
        (format!("package {}; message A {{}}", "p".repeat(5_000)), "full name has more"),
        (
            format!("message A {{ extensions {ranges} 9999 [(a) = '{}']; }}", "x".repeat(5_000)),
            "share their options",
        ),
        (format!("message A {{ {} }}", many(2_001, |n| format!("reserved {n};"))), "ranges"),
    ] {
        let error = parse_with(&text, &[]).unwrap_err();
        assert!(error.contains(reason) && error.len() <= 400, "{reason}: {error}");
    }
}

#[test]
fn large_and_deep_schemas_within_the_limits_are_accepted() {
    let deep = "message A { map<bool, A> m = 1;".repeat(31) + &"}".repeat(31);
    let chain =
        many(2_000, |n| format!("message M{n} {{ optional M{} next = 1; }}", n % 2_000 + 1));
    let long = "é語 ".repeat(20_000);
    let long = format!("// {long}\noption java_package = '{long}';");
    for text in [deep, chain, long] {
        let schema = parse(&text);
        assert_eq!(parse(&schema.serialized().unwrap()).identity(), schema.identity());
        assert_eq!(schema.incompatibilities(&schema, Default::default()), []);
    }
    let dense: Vec<_> = (1..=50)
        .map(|n| (n.to_string(), many(n - 1, |each| format!("import public '{each}';")) + ";"))
        .collect();
    let dense: Vec<_> = dense.iter().map(|(name, text)| (&**name, &**text)).collect();
    parse_with("import '50';", &dense).unwrap();
}

#[test]
fn confluents_options_need_no_import() {
    let message = r#"message A { int32 n = 1 [(confluent.field_meta) = { doc: "d" }]; }"#;
    let implied = proto3(message);
    let explicit = proto3(&format!("import 'confluent/meta.proto'; {message}"));
    assert_eq!(implied.identity(), explicit.identity());
    assert_eq!(parse(implied.text()).text(), implied.text());
}

#[test]
fn an_option_of_a_malformed_type_is_refused_without_a_panic() {
    let mut bytes = parse(PROTO2).descriptor;
    // The map `Rule.labels`, whose type changes from a message to a group.
    let field = b"labels\x18\x02\x20\x03\x28\x0b";
    let at = bytes.windows(field.len()).position(|window| window == field).unwrap();
    bytes[at + field.len() - 1] ^= 1;
    let reason = Protobuf::compile(&BASE64_STANDARD.encode(bytes), &[]).unwrap_err();
    assert!(reason.contains("an option is malformed"), "{reason}");
}

#[test]
fn text_whose_option_has_a_group_as_a_map_is_refused_without_a_panic() {
    let text = "import 'google/protobuf/descriptor.proto';
        message Rule {
          repeated group E = 1 { option map_entry = true; optional string key = 1; optional string value = 2; } }
        extend google.protobuf.FileOptions { optional Rule rule = 50000; }";
    Protobuf::compile(text, &[]).unwrap();
    let used = format!("{text} option (rule) = {{ E {{ key: 'a' value: 'b' }} }};");
    let reason = Protobuf::compile(&used, &[]).unwrap_err();
    assert!(reason.contains("an option is malformed"), "{reason}");
}

#[test]
fn text_may_define_its_own_descriptor_type() {
    let text = "package google.protobuf; message FileDescriptorProto { optional int32 name = 1; }";
    assert_eq!(parse(text).text(), text);
}

#[test]
fn a_list_in_an_option_is_one_assignment_for_each_item() {
    for list in ["['a,]', 'b']", "[]"] {
        let schema = |value: String| {
            let own = format!("option (confluent.message_meta){value};");
            proto3(&format!("message A {{ {own} int32 n = 1 [(confluent.field_meta){value}]; }}"))
        };
        let expected = match list {
            "[]" => proto3("message A { int32 n = 1; }"),
            _ => schema(format!(" = {{ tags: {list} }}")),
        };
        assert_eq!(schema(format!(".tags = {list}")).canonical, expected.canonical);
    }
}

#[test]
fn undefined_options_count_for_identity_and_change_no_encoding() {
    let template = "option (f) = @; option unknown = @;
        message A { option (m).x = { a: [@, 3] };
          repeated int32 n = 1 [(x.y) = [@, 3], packed = true, (confluent.field_meta).tags = 'PII'];
          oneof o { option (o) = @; E e = 2; } extensions 10 to 20 [(r) = @]; }
        extend A { optional int32 x = 10 [(x) = @]; }
        enum E { option (e) = @; X = 0 [(v) = @]; }
        service S { option (s) = @; rpc R(A) returns (A) { option (r) = @; } }";
    parse(&format!("{PROTO2} option (undefined) = 1;"));
    let mut identities = std::collections::HashSet::new();
    for changed in 0..=template.matches('@').count() {
        let schema = parse(&template.replacen('@', "2", changed).replace('@', "1"));
        assert!(identities.insert(schema.identity()));
        assert_eq!(parse(&schema.text().replace(' ', "  ")).identity(), schema.identity());
        assert_eq!(encode(&schema, &json!({"n": [7]})).unwrap(), [0, 10, 1, 7]);
        assert!(parse(&schema.serialized().unwrap()).text().contains("PII"));
        parse_with("import 'a'; message B { optional A a = 1; }", &[("a", schema.text())]).unwrap();
    }
    parse(
        "message A { extensions 4 to 9 [declaration = { number: 4 }, verification = DECLARATION]; }",
    );
}
