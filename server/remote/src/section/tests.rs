//! Sections return what was written, or an error that names their object.

use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt};
use jangbu_engine::{Aborted, Offset, batch::with_records};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use prost::Message;

use super::*;
use crate::proto::extent::Kind;
use crate::proto::{self, Extent, PartitionKey};
use crate::scan::scan;
use crate::testing::{Memory, batch};
use crate::{Result, Store, names};

const ABORTED: Aborted =
    Aborted { producer_id: 7, first: Offset(1), marker: Offset(9), stable: Offset(4) };

/// Plain, compressed and compacted batches in turn. Each takes 3 of 4 offsets.
fn batches(sizes: &[usize]) -> Vec<Batch> {
    let stored = (0..).zip(sizes).map(|(number, size): (i32, _)| {
        let plain = batch(4 * i64::from(number), 3, number / 2, 100 - i64::from(number), *size);
        match number % 3 {
            0 => plain,
            1 => at_rest::Compressor::default().compress(&plain, 1).unwrap_or(plain),
            _ => with_records(&plain, 1, -1, &plain[61..]).into(),
        }
    });
    stored.map(|stored| Batch::parse(stored).unwrap()).collect()
}

fn write(batches: &[Batch], per_section: usize) -> (Memory, Vec<Extent>) {
    let (mut object, mut extents) = (ObjectWriter::new(Kind::Pack, 1), Vec::new());
    for batches in batches.chunks(per_section) {
        let mut section = SectionWriter::new(PartitionKey::default(), batches[0].start(), 500);
        batches.iter().for_each(|batch| section.push(batch.stored.clone()).unwrap());
        assert!(section.push(batches[0].stored.clone()).is_err(), "a duplicate is refused");
        let end = section.end() + 1;
        extents.push(object.add(section.finish(end, &[ABORTED])));
    }
    let (memory, object) = (Memory::new(), object.finish());
    memory.write(&object.name, object.payload.into());
    (memory, extents)
}

async fn read(store: &Store, extents: &[Extent], offsets: Range<i64>) -> Result<Vec<Batch>> {
    scan(store, extents.to_vec(), offsets, 2 << 20).map_ok(|chunk| chunk.batches).try_concat().await
}

#[tokio::test]
async fn a_small_section_is_compressed_and_costs_one_request() {
    let written = batches(&[600; 4]);
    let (memory, extents) = write(&written, 4);
    let (store, extent) = (memory.store(), extents[0]);
    assert_eq!(read(&store, &extents, 0..99).await.unwrap(), written);
    assert_eq!(store.stats().gets, 1);
    assert!(extent.bytes == 2400 && extent.stored_bytes < 600, "{extent:?}");
    assert_eq!((extent.end, extent.max_timestamp, extent.retention_timestamp), (16, 100, 500));
    let (index, blocks) = SectionIndex::load_from(&store, &extent, 0).await.unwrap();
    assert_eq!((&index.aborted, &index.epochs), (&vec![ABORTED], &vec![(0, 0), (1, 8)]));
    assert_eq!(index.entries(0, blocks).unwrap()[1].payload, batch(4, 3, 0, 99, 600));
}

#[tokio::test]
async fn every_changed_or_missing_byte_is_detected_and_ends_the_scan() {
    let written = batches(&[70, 600, 90, 80]);
    let (memory, extents) = write(&written, 2);
    let (store, name) = (memory.store(), names::of(&extents[0]));
    check_footer(&store, &name).await.unwrap();
    let intact = memory.read(&name).unwrap();
    for at in 0..intact.len() {
        let mut changed = intact.to_vec();
        changed[at] ^= 1 << (at % 8);
        for damaged in [changed.into(), intact.slice(..at)] {
            memory.write(&name, damaged);
            let chunks: Vec<_> = scan(&store, extents.clone(), 0..99, 1 << 20).collect().await;
            let served = chunks.iter().flatten().flat_map(|chunk| chunk.batches.clone());
            assert!(written.starts_with(&served.collect::<Vec<_>>()), "byte {at}");
            let footer = check_footer(&store, &name).await;
            let error = chunks.into_iter().find_map(Result::err).or(footer.err()).unwrap();
            assert!(error.is_damage() && error.to_string().contains(&name), "byte {at}: {error}");
        }
    }
}

fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, rng_seed: RngSeed::Fixed(52), ..ProptestConfig::default() }
}

#[test]
fn a_scan_returns_exactly_the_batches_that_overlap_its_range() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let sizes = vec(select(vec![61, 300, 7_000, 70_000, 600_000, 2_200_000]), 1..30);
    proptest!(seeded(32), |(sizes in sizes, per_section in 1..30_usize, start in 0..40_i64, count in 1..99_i64)| {
        let mut expected = batches(&sizes);
        let (memory, extents) = write(&expected, per_section);
        expected.retain(|batch| batch.end() > start && batch.start() < start + count);
        let found = runtime.block_on(read(&memory.store(), &extents, start..start + count));
        prop_assert!(found.unwrap() == expected);
    });
}

/// The checksums are recomputed, so that the changes reach the parsers.
#[test]
fn decoders_accept_only_blocks_that_match_their_index() {
    let changes = || vec(any::<(Index, u8)>(), 0..3);
    let change = |bytes: &mut [u8], changes: Vec<(Index, u8)>| {
        changes.into_iter().for_each(|(at, byte)| *at.get_mut(bytes) = byte);
    };
    proptest!(seeded(3000), |(sizes in vec(61..700_usize, 1..4), in_block in changes(), in_index in changes())| {
        let (memory, extents) = write(&batches(&sizes), 4);
        let (store, mut extent) = (memory.store(), extents[0]);
        let mut block = memory.read(&names::of(&extent)).unwrap().to_vec();
        let rest = block.split_off(usize::try_from(extent.stored_bytes).unwrap());
        let mut index = proto::SectionIndex::decode(&rest[..extent.index_bytes as usize]).unwrap();
        change(&mut block, in_block);
        index.blocks[0].crc = crc32c::crc32c(&block);
        let mut index = index.encode_to_vec();
        change(&mut index, in_index);
        extent.index_crc = crc32c::crc32c(&index);
        let index = SectionIndex::parse(&store, &extent, &index);
        match index.and_then(|index| Ok((index.entries(0, block.into())?, index.blocks[0]))) {
            Ok((entries, block)) => {
                let bytes: usize = entries.iter().map(|entry| entry.payload.len()).sum();
                prop_assert_eq!(bytes as u64, block.bytes);
                prop_assert_eq!(entries.last().unwrap().next_offset().0, block.end);
            }
            Err(error) => prop_assert!(error.is_damage()),
        }
    });
}
