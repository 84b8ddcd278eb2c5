//! Reads a table in a memory store as the specification says, with none of the writer's code.

use std::collections::BTreeSet;

use apache_avro::Reader;
use jangbu_remote::testing::Memory;
use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::Value;

/// Partition, offset, key and value.
pub(super) type Row = (i64, i64, String, String);

/// The highest version and its document.
pub(super) fn metadata(lake: &Memory) -> Option<(u64, Value)> {
    let number = |name: &String| name.strip_prefix("metadata/v")?.split('.').next()?.parse().ok();
    let newest: u64 = lake.names().iter().filter_map(number).max()?;
    let bytes = lake.read(&format!("metadata/v{newest}.metadata.json")).unwrap();
    Some((newest, serde_json::from_slice(&bytes).unwrap()))
}

/// Commits as another program would.
pub(super) fn edit(lake: &Memory, change: impl FnOnce(&mut Value)) {
    let (version, mut document) = metadata(lake).unwrap();
    change(&mut document);
    lake.write(&format!("metadata/v{}.metadata.json", version + 1), document.to_string().into());
}

fn name(url: &Value) -> &str {
    url.as_str().unwrap().splitn(4, '/').nth(3).unwrap()
}

pub(super) fn avro(lake: &Memory, name: &str) -> Vec<Value> {
    let bytes = lake.read(name).unwrap_or_else(|| panic!("{name} is missing"));
    Reader::new(&bytes[..]).unwrap().map(|record| record.unwrap().try_into().unwrap()).collect()
}

pub(super) fn parquet(lake: &Memory, name: &str) -> Vec<Value> {
    let bytes = lake.read(name).unwrap_or_else(|| panic!("{name} is missing"));
    let file = SerializedFileReader::new(bytes).unwrap();
    file.get_row_iter(None).unwrap().map(|row| row.unwrap().to_json_value()).collect()
}

/// The rows of the current snapshot, sorted.
pub(super) fn rows(lake: &Memory) -> Vec<Row> {
    let Some((_, metadata)) = metadata(lake) else { return Vec::new() };
    let mut snapshots = metadata["snapshots"].as_array().unwrap().iter();
    let Some(current) = snapshots.find(|it| it["snapshot-id"] == metadata["current-snapshot-id"])
    else {
        return Vec::new();
    };
    let manifests = avro(lake, name(&current["manifest-list"]));
    let entries =
        manifests.iter().flat_map(|manifest| avro(lake, name(&manifest["manifest_path"])));
    let (deletes, data): (Vec<_>, Vec<_>) = entries
        .filter(|entry| entry["status"] != 2)
        .partition(|it| it["data_file"]["content"] == 1);
    let mut deleted = BTreeSet::new();
    for entry in &deletes {
        for row in parquet(lake, name(&entry["data_file"]["file_path"])) {
            deleted.insert((name(&row["file_path"]).to_owned(), row["pos"].as_u64().unwrap()));
        }
    }
    let mut rows = Vec::new();
    for entry in &data {
        let file = name(&entry["data_file"]["file_path"]);
        for (at, row) in (0..).zip(parquet(lake, file)) {
            let number = |name: &str| row[name].as_i64().unwrap();
            let text = |name: &str| row[name].as_str().unwrap_or_default().to_owned();
            if !deleted.contains(&(file.to_owned(), at)) {
                let place = (number("_kafka_partition"), number("_kafka_offset"));
                rows.push((place.0, place.1, text("_kafka_key"), text("_kafka_value")));
            }
        }
    }
    rows.sort();
    rows
}
