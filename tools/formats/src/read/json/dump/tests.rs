//! The layouts of each tool, from the text of a file to its record.

use jangbu_client::{Header, Record};

use crate::read::input::{Options, Row, Text};
use crate::read::json::open;

const VALUE: &str = r#"{"total":5}"#;

fn read(text: &str, flags: &[&str]) -> Result<Row, String> {
    let mut rows = open(Text::of(text.to_owned()), &Options::for_test(flags)).unwrap();
    Ok(rows.next().map_err(|(_, reason)| reason)?.unwrap())
}

fn value(text: &str, flags: &[&str]) -> Result<Option<Vec<u8>>, String> {
    Ok(read(text, flags)?.record.value.map(Vec::from))
}

#[test]
fn every_tool_describes_the_same_record() {
    let headers = vec![Header { name: "h".to_owned(), value: Some("1".into()) }];
    let record = Record { headers, timestamp_ms: Some(5), ..Record::new(Some("k"), VALUE) };
    for dump in [
        // Redpanda Console, without and with raw data
        r#"[{"partitionID":1,"offset":3,"timestamp":5,"compression":"uncompressed","isTransactional":false,
            "headers":[{"key":"h","value":{"payload":"1","encoding":"text"}}],
            "key":{"payload":"k","encoding":"text"},"value":{"payload":{"total":5},"encoding":"json","schemaId":0}}]"#,
        r#"{"partitionID":1,"offset":3,"timestamp":5,"headers":[{"key":"h","value":{"payload":"1"}}],
            "key":{"payload":"6b","rawPayload":"aw==","encoding":"binary"},
            "value":{"payload":{},"rawPayload":"eyJ0b3RhbCI6NX0=","encoding":"avro"}}"#,
        // AKHQ
        r#"{"topic":{"name":"t"},"partition":1,"offset":3,"timestamp":"1970-01-01T01:00:00.005+01:00","keySchemaId":null,
            "headers":[{"key":"h","value":"1"}],"key":"k","value":"{\"total\":5}","exceptions":[],"truncated":false}"#,
        // Kafka UI: a saved message, and its API
        r#"{"Value":"{\"total\":5}","Offset":3,"Key":"k","Partition":1,"Headers":{"h":"1"},"Timestamp":"1970-01-01T00:00:00.005Z"}"#,
        r#"{"partition":1,"offset":3,"timestamp":5,"timestampType":"CREATE_TIME","key":"aw==","keySerde":"Base64",
            "headers":{"h":"1"},"content":"{\"total\":5}","valueSerde":"String","valueSize":11}"#,
        // Kafdrop
        r#"{"partition":1,"offset":3,"message":"{\"total\":5}","key":"k","headers":{"h":"1"},
            "timestamp":"1970-01-01T00:00:00.005+0000","headersFormatted":"h: 1"}"#,
        // Confluent
        r#"{"topic":"t","partition":1,"offset":3,"timestamp":5,"timestampType":"CREATE_TIME",
            "headers":[{"key":"h","stringValue":"1"}],"key":"k","value":{"total":5},"__confluent_index":0}"#,
        // Lenses' envelope
        r#"{"key":"aw==","keyIsArray":true,"value":{"total":5},"headers":{"h":"1"},
            "metadata":{"timestamp":5,"topic":"t","partition":1,"offset":3}}"#,
        // jangbu's HTTP API, and a share consumer
        r#"{"partition":1,"offset":3,"timestamp":5,"key":{"format":"binary","size":1,"data":"aw=="},
            "value":{"format":"json","size":11,"data":{"total":5}},
            "headers":[{"key":"h","value":{"format":"text","size":1,"data":"1"}}]}"#,
        r#"{"topic":"t","partition":1,"offset":3,"timestamp":5,"key":"k","value":"{\"total\":5}","headers":[["h","1"]],"delivery_count":2}"#,
    ] {
        let row = read(dump, &[]).unwrap_or_else(|reason| panic!("{reason}: {dump}"));
        assert_eq!((&row.record, row.partition), (&record, Some(1)), "{dump}");
    }
}

#[test]
fn a_tombstone_stays_one() {
    for dump in [
        r#"{"partitionID":1,"offset":3,"headers":[],"key":{"payload":"k"},"value":{"payload":{},"isPayloadNull":true}}"#,
        r#"{"partitionID":1,"offset":3,"headers":[],"key":{"payload":"k"},"value":{"payload":null,"encoding":"null"}}"#,
        r#"{"Offset":3,"Key":"k","Partition":1,"Headers":{}}"#,
        r#"{"key":"k","value":null,"metadata":{"partition":1,"offset":3}}"#,
    ] {
        assert_eq!(value(dump, &[]), Ok(None), "{dump}");
    }
}

#[test]
fn an_unknown_layout_or_a_decoded_value_needs_the_flag() {
    for dump in [
        r#"{"topic":"t","partition":1,"offset":3,"key":"k","value":"v"}"#,
        r#"{"partition":1,"offset":3,"headers":[],"value":"v","size":1}"#,
        r#"{"key":"k","value":"v","offset":3,"timestamp":5}"#,
        r#"{"value":"v","metadata":{"partition":1,"offset":3},"origin":"x"}"#,
        r#"{"partition":1,"offset":3,"headers":[],"value":"v","valueSchemaId":"7"}"#,
        r#"{"partitionID":1,"offset":3,"headers":[],"value":{"payload":"v","encoding":"protobuf"}}"#,
    ] {
        assert!(read(dump, &[]).unwrap_err().contains("--rows records"), "{dump}");
        assert_eq!(value(dump, &["--rows", "records"]), Ok(Some("v".into())));
        assert_eq!(value(dump, &["--rows", "values"]), Ok(Some(dump.into())));
    }
    let cut = r#"{"partition":1,"offset":3,"headers":[],"value":"v","truncated":true}"#;
    assert!(read(cut, &["--rows", "records"]).unwrap_err().contains("truncated"));
    assert!(read(r#"{"id":1}"#, &["--rows", "records"]).is_err());
}

#[test]
fn data_with_some_of_these_names_is_sent_as_it_is() {
    for data in [
        r#"{"key":"k","value":"v","metadata":{"offset":3}}"#,
        r#"{"message":"m","headers":{"a":"b"},"offset":3}"#,
        r#"{"partition":"sda1","offset":512,"value":7}"#,
        r#"{"key":"k","value":1,"offset":2,"timestamp":3,"unit":"m"}"#,
        r#"{"event":{"partition":1,"offset":3,"key":"k","value":"v","headers":[]}}"#,
    ] {
        assert_eq!(value(data, &[]), Ok(Some(data.into())), "{data}");
    }
}
