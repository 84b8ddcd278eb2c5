//! The table of properties in `MIGRATING.md` is true.

use std::collections::BTreeSet;

use super::properties;
use crate::properties::reader::Reader;
use crate::{Properties, Settings};

/// The names in each row, and its setting.
fn rows() -> impl Iterator<Item = (Vec<&'static str>, &'static str)> {
    let page = include_str!("../../../../MIGRATING.md");
    let table = page.lines().skip_while(|line| !line.starts_with("| Properties |")).skip(2);
    table.take_while(|line| line.starts_with('|')).map(|line| {
        let cells: Vec<_> = line.split('|').collect();
        (cells[1].split('`').skip(1).step_by(2).collect(), cells[2].trim_matches([' ', '`']))
    })
}

pub(super) fn supported() -> BTreeSet<&'static str> {
    let mut reader = Reader::new(&[]);
    Properties::new().read(&mut reader);
    reader.known
}

/// The part of the pretty `Debug` output that a path of fields selects.
fn field(settings: &Settings, path: &str) -> Vec<String> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let all = format!("{settings:#?}").lines().map(str::to_owned).collect();
    path.split('.').fold(all, |lines: Vec<String>, name| {
        let at = lines
            .iter()
            .position(|line| line.trim().starts_with(&format!("{name}: ")))
            .expect(path);
        let inner = lines[at + 1..].iter().take_while(|line| indent(line) > indent(&lines[at]));
        lines[at..=at + inner.count()].to_vec()
    })
}

#[test]
fn it_lists_exactly_the_supported_properties() {
    assert_eq!(rows().flat_map(|(names, _)| names).collect::<BTreeSet<_>>(), supported());
}

#[test]
fn each_property_changes_the_setting_beside_it() {
    let values = "7000 2 1 false true gzip earliest read_uncommitted consumer sticky consistent \
        org.apache.kafka.clients.producer.RoundRobinPartitioner";
    for (names, path) in rows().filter(|(_, path)| !["security", "none"].contains(path)) {
        for name in names {
            let mut base = properties(match name {
                "transaction.timeout.ms" | "transactional.id" => "transactional.id=t",
                "group.remote.assignor" => "group.id=g|group.protocol=consumer",
                "compression.level" | "compression.gzip.level" => "compression.type=gzip",
                "compression.lz4.level" => "compression.type=lz4",
                "compression.zstd.level" => "compression.type=zstd",
                _ => "group.id=g",
            });
            let before = field(&base.build().unwrap(), path);
            if name == "metadata.broker.list" {
                base.remove("bootstrap.servers");
            }
            let mut built =
                values.split(' ').filter_map(|it| base.clone().set(name, it).build().ok());
            assert!(
                built.any(|settings| field(&settings, path) != before),
                "{name} does not set {path}"
            );
        }
    }
}
