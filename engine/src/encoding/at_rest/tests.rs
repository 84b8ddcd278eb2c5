//! The stored form round-trips, detects damage, and is skipped where it would not pay.

use proptest::prelude::{any, prop_assert, proptest};

use super::*;
use crate::ids::Offset;

/// A valid batch whose records are `records`.
fn batch_of(records: &[u8], codec: u8) -> Vec<u8> {
    let mut bytes = batch::sample(HEADER_BYTES + records.len());
    bytes[HEADER_BYTES..].copy_from_slice(records);
    batch::rewrite(&mut bytes, batch::with_codec(0, codec), 7);
    bytes
}

fn text(bytes: usize) -> Vec<u8> {
    let line = |n: u64| format!(r#"{{"id":{n},"carrier":"UA","delay":{}}}"#, n * 7 % 90);
    (0..).flat_map(|n| line(n).into_bytes()).take(bytes).collect()
}

fn noise(bytes: usize) -> Vec<u8> {
    let word = |n: u64| twox_hash::XxHash3_64::oneshot(&n.to_be_bytes()).to_be_bytes();
    (0..).flat_map(word).take(bytes).collect()
}

#[test]
fn a_stamped_batch_expands_to_the_stamped_original_at_every_level() {
    for (size, level) in [(600, 1), (20_000, -7), (1 << 20, 1), (20_000, 19)] {
        let mut original = batch_of(&text(size), 0);
        let compressor = Compressor::default();
        assert!(compressor.is_promising(&original));
        let mut stored = compressor.compress(&original, level).unwrap().to_vec();
        for bytes in [&mut original, &mut stored] {
            batch::stamp(bytes, Offset(99), 5);
        }
        assert_eq!(verify(&stored), batch::verify(&original));
        assert_eq!(batch_bytes(&stored), original.len());
        assert_eq!(expand(&stored.into()).unwrap(), original);
    }
}

#[test]
fn compressed_tiny_and_incompressible_batches_are_skipped() {
    for batch in [batch_of(&text(9_000), 3), batch_of(&text(300), 0), batch_of(&noise(90_000), 0)] {
        let compressor = Compressor::default();
        assert!(!compressor.is_promising(&batch));
        assert_eq!(compressor.compress(&batch, 1), None);
    }
}

#[test]
fn sampling_resumes_after_an_incompressible_batch() {
    let (compressor, random) = (Compressor::default(), batch_of(&noise(9_000), 0));
    assert!(compressor.compress(&batch_of(&text(9_000), 0), 1).is_some());
    assert!(compressor.is_promising(&random), "no sample is taken");
    assert_eq!(compressor.compress(&random, 1), None);
    assert!(!compressor.is_promising(&random));
}

#[test]
fn a_producer_cannot_imitate_the_stored_form() {
    let stored = Compressor::default().compress(&batch_of(&text(9_000), 0), 1).unwrap();
    let imitation = Bytes::from(batch_of(&stored[HEADER_BYTES..], 0));
    assert!(!is_compressed(&imitation));
    assert_eq!(expand(&imitation).unwrap(), imitation);
    assert!(Header::parse(&stored).is_err(), "the form is refused on produce");
}

#[test]
fn every_flipped_bit_and_every_truncation_is_detected() {
    let stored = Compressor::default().compress(&batch_of(&text(2_000), 0), 1).unwrap();
    let is_stamped = |at: usize| at < 8 || (12..16).contains(&at);
    for bit in (0..stored.len() * 8).filter(|bit| !is_stamped(bit / 8)) {
        let mut bad = stored.to_vec();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(verify(&bad).is_err(), "bit {bit}");
    }
    assert!((0..stored.len()).all(|length| verify(&stored[..length]).is_err()));
}

proptest! {
    #[test]
    fn a_damaged_frame_never_expands_to_another_size(at in FRAME_AT..200, byte in any::<u8>()) {
        let original = batch_of(&text(4_000), 0);
        let mut stored = Compressor::default().compress(&original, 1).unwrap().to_vec();
        stored[at] = byte;
        prop_assert!(expand(&stored.into()).ok().is_none_or(|batch| batch.len() == original.len()));
    }
}

#[test]
fn after_many_failed_samples_few_are_taken_until_one_shrinks() {
    let compressor = Compressor::default();
    let sampled = |batch: &[u8]| {
        (0..160)
            .filter(|_| !compressor.skips_next())
            .inspect(|_| _ = compressor.is_promising(batch))
            .count()
    };
    assert_eq!(sampled(&batch_of(&noise(9_000), 0)), 25);
    assert_eq!(sampled(&batch_of(&text(9_000), 0)), 160);
}
