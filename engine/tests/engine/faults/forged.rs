//! A record that contains the bytes of a row never becomes an entry, whatever damage precedes it.

use std::fs;

use bytes::Bytes;
use jangbu_engine::inspect::repair;
use jangbu_engine::{Index, NewEntry, Options, PayloadPart};

use super::{Node, SMALL, find, options, overwrite};
use crate::damage::{directory, files};
use crate::fixture::{append, batch, batch_entry, log, open, segments};

const VICTIM: u64 = 5;
const FORGED_FILL: u8 = 0xee;
/// The header of a row's value, and that of its batch.
const HEADERS_BYTES: usize = 36 + 61;

/// The term and the offset of the victim, which lie 8 bytes into its value.
fn place() -> Vec<u8> {
    [1, 2 * VICTIM].map(u64::to_be_bytes).concat()
}

fn entries(victim: Bytes) -> Vec<NewEntry> {
    let mut entries: Vec<_> = (0..10).map(|at| batch_entry(at, 1, 2, SMALL)).collect();
    entries[usize::try_from(VICTIM).unwrap()].payload = victim;
    entries
}

/// Entries whose victim ends with another version of itself, as `encode` frames a key and a value of under 128 bytes.
fn with_forgery(encode: impl Fn(&[u8], &[u8]) -> Vec<u8>) -> Node {
    let model = Node::new(options());
    append(&model.log(), entries(batch(2, 20, 0, FORGED_FILL)));
    model.engine.flush().unwrap();
    let file = &model.files()[0];
    let at = usize::try_from(find(file, &place()).unwrap()).unwrap() - 8;
    let key = [&1_u32.to_be_bytes()[..], &VICTIM.to_be_bytes()].concat();
    let forged = encode(&key, &fs::read(file).unwrap()[at..at + HEADERS_BYTES + 20]);

    let mut victim = batch(2, 200 + forged.len(), 0, 1).to_vec();
    victim.splice(victim.len() - forged.len().., forged);
    let crc = crc32c::crc32c(&victim[21..]);
    victim[17..21].copy_from_slice(&crc.to_be_bytes());
    let node = Node::new(options());
    append(&node.log(), entries(victim.into()));
    node
}

fn readable(log: &jangbu_engine::PartitionLog) -> Vec<u64> {
    let read = |at| log.entries(Index(at), Index(at + 1), 1, PayloadPart::Full);
    (0..10).filter(|at| read(*at).is_ok_and(|found| !found.is_empty())).collect()
}

fn length(value: &[u8]) -> u8 {
    u8::try_from(value.len()).unwrap()
}

#[test]
fn a_row_inside_a_record_is_not_carved_from_an_sst_file() {
    for (is_offline, has_index) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut node = with_forgery(|key, value| {
            [&[0, 20, length(value)], key, &[1, 9, 0, 0, 0, 0, 0, 0], value].concat()
        });
        node.engine.flush().unwrap();
        let file = node.files()[0].clone();
        if is_offline {
            node.engine.close().unwrap();
        }
        overwrite(&file, find(&file, &place()).unwrap() - 20, &[0; 20 + HEADERS_BYTES]);
        if !has_index {
            overwrite(&file, fs::metadata(&file).unwrap().len() - 50, &[0; 50]);
        }
        if is_offline {
            repair(node.dir.path()).unwrap();
            node.engine = open(node.dir.path(), Options { accept_loss: true, ..options() });
        }
        let kept = if has_index { &[0, 1, 2, 3, 4, 6, 7, 8, 9][..] } else { &[0, 1, 2, 3, 4] };
        assert_eq!(readable(&node.log()), kept, "offline: {is_offline}, index: {has_index}");
    }
}

#[test]
fn a_put_inside_a_record_is_not_carved_from_the_journal() {
    // The first bucket has this column family id.
    let node = with_forgery(|key, value| [&[5, 4, 12], key, &[length(value)], value].concat());
    let dir = directory(&files(node.dir.path()));
    let (at, file) = segments(dir.path())
        .into_iter()
        .find_map(|file| Some((find(&file, &place())?, file)))
        .unwrap();
    overwrite(&file, at - 25, &[0; 25 + HEADERS_BYTES]);
    repair(dir.path()).unwrap();
    let engine = open(dir.path(), Options { accept_loss: true, ..options() });
    assert_eq!(readable(&log(&engine, 1)), [0, 1, 2, 3, 4]);
}

#[test]
fn blocks_behind_a_damaged_one_are_found_without_an_index() {
    let node = Node::filled(7 * SMALL);
    let file = &node.files()[0];
    node.damage_rows(7..8);
    overwrite(file, fs::metadata(file).unwrap().len() - 50, &[0; 50]);
    let read = |at| node.log().entries(Index(at), Index(at + 1), 1, PayloadPart::Full);
    // A block holds five entries.
    assert_eq!(Vec::from_iter((0..40).filter(|at| read(*at).is_err())), [7, 8, 9]);
}
