//! `produce --schema`, and `consume` and `get` with `--decode`, against a node and its registry.
//!
//! Other brokers have no registry, so these tests start a node even if `BOOTSTRAP` names one of them.

mod exports;
mod reloads;

use std::process::Output;

use jangbu_server::bytes_in_json::base64;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Broker, Cli, JANGBU, program};

const TRIP: &str = r#"{"type": "record", "name": "Trip", "fields": [
    {"name": "id", "type": "int"}, {"name": "city", "type": ["null", "string"]}]}"#;

/// A topic with one partition and a key index, and a directory for files.
struct Topic {
    broker: Broker,
    files: TempDir,
}

impl Topic {
    fn new(configs: &[&str]) -> Self {
        let broker = Broker::jangbu();
        let mut args = vec!["topic", "create", &broker.name, "--partitions", "1"];
        args.extend(
            ["jangbu.key.index=true"].iter().chain(configs).flat_map(|it| ["--config", it]),
        );
        broker.ok(&args);
        Self { broker, files: TempDir::new().unwrap() }
    }

    /// Runs a command whose arguments have no spaces. `@` stands for the topic and `%` for the directory.
    fn run(&self, command: &str, input: &str) -> Output {
        let directory = self.files.path().to_str().unwrap();
        let expand = |arg: &str| match arg.strip_prefix('%') {
            Some(name) => format!("{directory}{name}"),
            None => arg.replace('@', &self.broker.name),
        };
        let args: Vec<_> = command.split(' ').map(expand).collect();
        self.broker.feed(&args.iter().map(String::as_str).collect::<Vec<_>>(), input)
    }

    fn ok(&self, command: &str, input: &str) -> String {
        let output = self.run(command, input);
        assert!(output.status.success(), "{command}: {}", stderr(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Registers a schema for the `key` or the `value`, and returns its id.
    fn register(&self, part: &str, kind: &str, schema: &str) -> i32 {
        let printed = self.ok(&format!("schema register @-{part} --type {kind} --json"), schema);
        serde_json::from_value(lines(&printed)[0]["id"].clone()).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.files.path().join(name), text).unwrap();
    }

    /// Produces a record as it is.
    fn put(&self, key: &[u8], value: Option<&[u8]>, headers: &[(&str, &[u8])]) {
        let bytes = |bytes: &[u8]| json!({ "base64": base64(bytes) });
        let headers: Vec<_> = headers.iter().map(|(name, it)| json!([name, bytes(it)])).collect();
        let record = json!({"key": bytes(key), "value": value.map(bytes), "headers": headers});
        self.ok("produce @ --format json", &record.to_string());
    }

    fn decoded(&self) -> Vec<Value> {
        lines(&self.ok("consume @ --from-beginning --decode", ""))
    }
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn framed(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0], &id.to_be_bytes()[..], payload].concat()
}

#[test]
fn json_and_csv_rows_are_framed_and_decoded_in_every_format() {
    let topic = Topic::new(&[]);
    let id = topic.register("value", "avro", TRIP);
    topic.ok("produce @ --schema @-value --key id", "{\"id\":1,\"city\":\"a\"}\n\n");
    topic.write("rows.csv", "city,id\nNA,2\n");
    topic.ok("produce @ %/rows.csv --schema @-value --null NA", "");
    let stored = topic.run("consume @ --from-beginning --format raw", "");
    assert_eq!(stored.stdout, [framed(id, b"\x02\x02\x02a"), framed(id, b"\x04\x00")].concat());
    assert_eq!(stderr(&stored), "", "a pipe gets no hint");

    let first =
        |flags| topic.ok(&format!("consume @ --from-beginning --decode --count 1 {flags}"), "");
    let value = r#"{"id":1,"city":"a"}"#;
    assert_eq!(first("--format key-value"), format!("1\t{value}\n"));
    assert_eq!(first("--format raw"), value);
    assert_eq!(first("--template=%S:%s"), format!("19:{value}"));
    assert_eq!(first("--group @"), format!("{value}\n"));
    let record = &lines(&first("--json"))[0];
    assert_eq!((&record["value"], &record["value_schema_id"]), (&lines(value)[0], &json!(id)));
    assert_eq!(topic.ok("get @ 1 --decode", ""), format!("{value}\n"));
    assert_eq!(topic.ok("get @ 1 --prefix --decode", ""), format!("1\t{value}\n"));
}

#[test]
fn a_row_that_does_not_match_stops_the_load_after_the_rows_before_it() {
    let topic = Topic::new(&[]);
    topic.register("value", "avro", TRIP);
    topic.write("rows.csv", "id,city\n1,a\n2,b\nx,c\n4,d\n");
    let output = topic.run("produce @ %/rows.csv --schema @-value --json", "");
    assert_eq!(output.status.code(), Some(4));
    assert!(stderr(&output).contains("rows.csv:4: $.id: expected int"), "{}", stderr(&output));
    assert_eq!(lines(&String::from_utf8_lossy(&output.stdout))[0]["records"], 2);
    let unknown = topic.run("produce @ --schema @-value", r#"{"id":5,"fare":1}"#);
    assert!(stderr(&unknown).contains("standard input:1: $.fare"), "{}", stderr(&unknown));
    assert_eq!(topic.decoded().len(), 2);
    let codes =
        ["--schema @-other", "--schema @-value --schema-version 2", "--schema @-value --message M"]
            .map(|flags| topic.run(&format!("produce @ {flags}"), "{}").status.code());
    assert_eq!(codes, [Some(5), Some(5), Some(2)]);
}

#[test]
fn a_blank_cell_is_null_and_a_number_is_not_a_date() {
    let topic = Topic::new(&[]);
    let day = json!({"name": "day", "type": ["null", {"type": "int", "logicalType": "date"}]});
    topic.register(
        "value",
        "avro",
        &json!({"type": "record", "name": "D", "fields": [day]}).to_string(),
    );
    let output = topic.run("produce @ --schema @-value --format csv", "day\n \n46024\n");
    assert!(stderr(&output).contains(":3: $.day: 46024 is ambiguous"), "{}", stderr(&output));
    assert_eq!(topic.decoded(), [json!({"day": null})]);
}

#[test]
fn the_brokers_reason_for_refusing_a_batch_is_shown() {
    let topic = Topic::new(&["jangbu.value.payload.validation=true"]);
    topic.register("value", "json", r#"{"properties": {"seats": {"type": "integer"}}}"#);
    let output = topic.run("produce @ --json", r#"{"seats":"many"}"#);
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("$.seats"), "{}", stderr(&output));
    let summary = &lines(&String::from_utf8_lossy(&output.stdout))[0];
    assert_eq!((&summary["records"], &summary["failed"]), (&json!(0), &json!(1)));
}

#[test]
fn protobuf_takes_a_message_name_and_json_keeps_its_digits() {
    let topic = Topic::new(&[]);
    let proto = "syntax = \"proto3\"; message A { bool a = 1; } message B { int32 b = 1; }";
    let id = topic.register("value", "protobuf", proto);
    topic.ok("produce @ --schema @-value --message B", r#"{"b":5}"#);
    let stored = topic.run("consume @ --from-beginning --format raw", "").stdout;
    assert_eq!(stored, framed(id, &[2, 2, 8, 5]));
    topic.register("exact", "json", r#"{"type": "array"}"#);
    topic.ok("produce @ --schema @-exact", "[ 123456789012345678901.50 ]");
    let decoded = topic.ok("consume @ --from-beginning --decode", "");
    assert_eq!(decoded, "{\"b\":5}\n[123456789012345678901.50]\n");
}

#[test]
fn xml_documents_come_from_lines_or_whole_files() {
    let topic = Topic::new(&[]);
    let xsd = r#"<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema">
        <xs:element name="n" type="xs:int"/></xs:schema>"#;
    topic.register("value", "xml", xsd);
    topic.write("a.xml", "<n>\n1\n</n>");
    topic.write("b.xml", "<n>2</n>\r\n<n>3</n>\r\n");
    topic.ok("produce @ % --schema @-value", "");
    let output = topic.run("produce @ --schema @-value", "<n>4</n>\n<n>five</n>\n");
    assert!(stderr(&output).contains("standard input:2: /n"), "{}", stderr(&output));
    assert_eq!(topic.decoded(), ["<n>\n1\n</n>", "<n>2</n>", "<n>3</n>", "<n>4</n>"]);
}

#[test]
fn records_that_are_unframed_or_undecodable_are_printed_as_stored() {
    let topic = Topic::new(&[]);
    let id = topic.register("value", "avro", TRIP);
    topic.put(b"plain", Some(b"text"), &[]);
    topic.put(b"deleted", None, &[]);
    topic.put(b"unknown", Some(&framed(i32::MAX, b"")), &[]);
    topic.put(b"truncated", Some(&framed(id, b"\x80")), &[]);
    topic.put(b"header", Some(b"\x02\x00"), &[("__value_schema_id", &framed(id, b""))]);
    let stored = lines(&topic.ok("consume @ --from-beginning --json", ""));
    let output = topic.run("consume @ --from-beginning --format json --decode", "");
    let decoded = lines(&String::from_utf8_lossy(&output.stdout));
    assert_eq!(decoded[..2], stored[..2]);
    for offset in [2, 3] {
        assert_eq!(decoded[offset]["value"], stored[offset]["value"]);
        assert!(decoded[offset]["decode_error"].is_string());
        assert!(stderr(&output).contains(&format!("cannot decode offset {offset} of")));
    }
    assert_eq!(decoded[4]["value"], json!({"id": 1, "city": null}));
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("2 records could not be decoded"), "{}", stderr(&output));
}

#[test]
fn a_group_does_not_commit_a_record_whose_schema_could_not_be_loaded() {
    let topic = Topic::new(&[]);
    topic.register("value", "avro", TRIP);
    topic.ok("produce @", "plain");
    topic.ok("produce @ --schema @-value", r#"{"id":1}"#);
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", closed.local_addr().unwrap());
    std::thread::spawn(move || closed.incoming().for_each(drop));
    let consume = "consume @ --from-beginning --group @ --decode";
    let failed = topic.run(&format!("{consume} --registry {url}"), "");
    assert_eq!((failed.status.code(), &failed.stdout[..]), (Some(3), &b"plain\n"[..]));
    assert_eq!(topic.ok(consume, ""), "{\"id\":1,\"city\":null}\n");
}

#[test]
fn an_encoded_key_is_found_under_any_version_and_in_either_form() {
    let topic = Topic::new(&[]);
    topic.register("value", "avro", TRIP);
    let key = |doc| {
        let fields = json!([{"name": "shop", "type": "string"}]);
        json!({"type": "record", "name": "Key", "doc": doc, "fields": fields}).to_string()
    };
    topic.register("key", "avro", &key("old"));
    topic.write("rows.csv", "shop,id\na,1\n7,2\n");
    topic.ok("produce @ %/rows.csv --schema @-value --key-schema @-key", "");
    let id = topic.register("key", "avro", &key("new"));
    topic.ok("produce @ --schema @-value --key-schema @-key --key-separator =", r#"a={"id":3}"#);
    topic.put(b"\x02h", Some(b"tagged"), &[("__key_schema_id", &framed(id, b""))]);
    topic.put(b"\x02u", Some(b"untagged"), &[]);

    let get = |key| topic.ok(&format!("get @ {key} --key-schema @-key --decode"), "");
    assert_eq!(get("7"), "{\"id\":2,\"city\":null}\n");
    assert_eq!(get("h"), "tagged");
    let history = lines(&get(r#"{"shop":"a"} --json --history 5"#));
    assert_eq!(history.iter().map(|it| &it["value"]["id"]).collect::<Vec<_>>(), [3, 1]);
    assert_eq!(history[1]["key"], json!({"shop": "a"}));
    assert_eq!(topic.run("get @ u --key-schema @-key", "").status.code(), Some(5));
}

#[test]
fn a_terminal_gets_one_hint() {
    let topic = Topic::new(&[]);
    topic.register("value", "avro", TRIP);
    topic.ok("produce @ --schema @-value", "{\"id\":1}\n{\"id\":2}\n");
    let hints = |flags: &str| {
        let Broker { name, address, .. } = &topic.broker;
        let command =
            format!("\"$JANGBU\" consume {name} --from-beginning --brokers {address} {flags}");
        let mut terminal = program("script");
        terminal.args(["-qec", &command, "/dev/null"]).env("JANGBU", JANGBU);
        String::from_utf8_lossy(&terminal.output().unwrap().stdout).matches("add --decode").count()
    };
    assert_eq!((hints(""), hints("--decode")), (1, 0));
}

#[test]
fn an_array_is_a_list_of_records_unless_the_schema_is_an_array() {
    let topic = Topic::new(&[]);
    topic.register("value", "avro", TRIP);
    topic.register("list", "avro", r#"{"type": "array", "items": "int"}"#);
    let trips = [json!({"id": 1, "city": "a"}), json!({"id": 2, "city": null})];
    topic.ok("produce @ --schema @-value", &format!("{:#}", json!(trips)));
    topic.ok("produce @ --schema @-list", "[1, 2]\n[\n3\n]\n");
    assert_eq!(topic.decoded(), [trips, [json!([1, 2]), json!([3])]].concat());
}

#[test]
fn the_default_csv_of_pandas_and_r_fits_a_schema_without_its_index() {
    let topic = Topic::new(&[]);
    let schema = r#"{"type": "record", "name": "Fare", "fields": [
        {"name": "city", "type": ["null", "string"]}, {"name": "fare", "type": ["null", "double"]}]}"#;
    topic.register("value", "avro", schema);
    let files = [
        ",city,fare\n0,NA,12.5\n1,,\n",
        "'','city','fare'\n'1','NA',12.5\n'2',NA,NA\n",
        "'';'city';'fare'\n'1';'NA';12,5\n'2';NA;NA\n",
    ];
    for text in files {
        let output =
            topic.run("produce @ --format csv --schema @-value", &text.replace('\'', "\""));
        assert!(
            stderr(&output).contains("row index in column 1 is left out"),
            "{}",
            stderr(&output)
        );
    }
    let rows = [json!({"city": "NA", "fare": 12.5}), json!({"city": null, "fare": null})];
    assert_eq!(topic.decoded(), [&rows[..]; 3].concat());
}
