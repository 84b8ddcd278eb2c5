//! Reads the records of dead letters from their partition, in either tier.
//!
//! A record that was deleted, compacted away or sent in an undecodable batch gets a letter with only the context headers.
//! One that cannot be read for now gets none.

use std::sync::Arc;

use jangbu_engine::{Entry, Offset};
use jangbu_wire::batch::{HEADER_BYTES, Header};
use jangbu_wire::records::{self, codec};

use super::letter::{Letter, Origin, Wanted};
use jangbu_base::platform::spawn_blocking;
use jangbu_broker::Broker;
use jangbu_replication::partition::{Error, Partition};

/// An attempt takes no further letter beyond this.
const LETTERS_BYTES: usize = 1 << 20;
const READ_BYTES: usize = 256 << 10;

/// The letters for the first of `wanted`, which ascend.
///
/// # Errors
/// If the very first cannot be read.
pub(super) async fn read(
    broker: &Broker,
    source: &Partition,
    origin: &Arc<Origin>,
    wanted: &[Wanted],
) -> Result<Vec<Letter>, Error> {
    let mut reading = Reading {
        origin: Arc::clone(origin),
        wanted: wanted.to_vec(),
        letters: Vec::new(),
        bytes: 0,
    };
    loop {
        let bounds = source.bounds();
        reading.skip_to(bounds.log_start.0);
        let Some(Wanted { offset, .. }) = reading.next() else { return Ok(reading.letters) };
        let read = if offset < bounds.high_watermark.0 {
            source.across_repairs(|| source.read(Offset(offset), READ_BYTES)).await
        } else {
            Err(Error::NotLeader)
        };
        let batches = match read {
            Ok(batches) => batches,
            Err(error) if reading.letters.is_empty() => return Err(error),
            Err(_) => return Ok(reading.letters),
        };
        let _turn = broker.recoding.acquire().await;
        let decoding = spawn_blocking(move || {
            for batch in &batches {
                reading.skip_to(batch.base_offset.0);
                reading.take_from(batch);
                reading.skip_to(batch.next_offset().0);
            }
            reading.skip_to(offset + 1);
            reading
        });
        reading = decoding.await.map_err(|_| Error::Stopped)?;
    }
}

struct Reading {
    origin: Arc<Origin>,
    wanted: Vec<Wanted>,
    /// One for each of the first of `wanted`.
    letters: Vec<Letter>,
    bytes: usize,
}

impl Reading {
    fn next(&self) -> Option<Wanted> {
        self.wanted.get(self.letters.len()).copied().filter(|_| self.bytes < LETTERS_BYTES)
    }

    fn push(&mut self, wanted: Wanted, record: Option<records::Record<'_>>) {
        let letter = self.origin.letter(wanted, record);
        self.bytes += letter.bytes();
        self.letters.push(letter);
    }

    /// The wanted records below `end` are gone.
    fn skip_to(&mut self, end: i64) {
        while let Some(wanted) = self.next().filter(|wanted| wanted.offset < end) {
            self.push(wanted, None);
        }
    }

    /// `None` if the batch has nothing more to offer.
    fn take_from(&mut self, batch: &Entry) -> Option<()> {
        self.next().filter(|wanted| wanted.offset < batch.next_offset().0)?;
        let header = Header::parse_stored(&batch.payload).ok().filter(|it| !it.is_control())?;
        let plain = codec::decompress(header.codec(), batch.payload.get(HEADER_BYTES..)?).ok()?;
        records::walk(&plain, header.record_count, |_, _| {}).ok()?;
        let mut numbers = records::numbers(&header);
        let each = records::each(&plain, header.record_count).flatten();
        for record in each.take_while(|record| numbers.fits(&record.head)) {
            let offset = header.base_offset.0 + record.head.offset_delta;
            self.skip_to(offset);
            let wanted = self.next()?;
            if wanted.offset == offset {
                self.push(wanted, Some(record));
            }
        }
        Some(())
    }
}
