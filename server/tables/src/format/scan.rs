//! Reads columns of a Parquet file from a store, one row group at a time.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use bytes::Bytes;
use futures_util::future::try_join_all;
use jangbu_columns::{Field, conform};
use jangbu_remote::Store;
use parquet::DecodeResult;
use parquet::arrow::ProjectionMask;
use parquet::arrow::push_decoder::{ParquetPushDecoder, ParquetPushDecoderBuilder};
use parquet::errors::ParquetError;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaDataPushDecoder, RowGroupMetaData};

use crate::{Error, Result};

/// The end of a file that the first request reads: the footer, or all of a small file.
const TAIL_BYTES: u64 = 256 << 10;
/// The uncompressed size of a batch, about.
const BATCH_BYTES: i64 = 1 << 20;

pub(crate) struct Scan {
    object: Object,
    decoder: ParquetPushDecoder,
    fields: Vec<Field>,
}

struct Object {
    store: Store,
    name: String,
    tail_start: u64,
    tail: Bytes,
}

impl Scan {
    /// The batches have the columns `fields`, which are matched by id.
    pub(crate) async fn open(
        store: &Store,
        name: &str,
        bytes: u64,
        fields: &[Field],
    ) -> Result<Self> {
        let tail_start = bytes.saturating_sub(TAIL_BYTES);
        let tail = store.get_range(name, tail_start..bytes).await?;
        let object = Object { store: store.clone(), name: name.to_owned(), tail_start, tail };
        let failed = |error| object.failed(&error);
        let footer = ParquetMetaDataPushDecoder::try_new(bytes).map_err(failed)?;
        let mut footer = footer.with_page_index_policy(PageIndexPolicy::Skip);
        let footer = loop {
            match footer.try_decode().map_err(failed)? {
                DecodeResult::Data(footer) => break Arc::new(footer),
                DecodeResult::NeedsData(ranges) => {
                    let data = object.read(&ranges).await?;
                    footer.push_ranges(ranges, data).map_err(failed)?;
                }
                DecodeResult::Finished => return Err(Error::unreadable(name, "it has no footer")),
            }
        };
        let schema = footer.file_metadata().schema_descr_ptr();
        let roots = schema.root_schema().get_fields().iter().enumerate().filter(|(_, column)| {
            let column = column.get_basic_info();
            column.has_id() && fields.iter().any(|field| field.id == column.id())
        });
        let mask = ProjectionMask::roots(&schema, roots.map(|(at, _)| at));
        let groups = footer.row_groups().iter();
        let row_bytes = groups.map(|group| plain_bytes(group) / group.num_rows().max(1)).max();
        let rows = (BATCH_BYTES / row_bytes.unwrap_or(1).max(1)).clamp(1, 4096);
        let decoder = ParquetPushDecoderBuilder::try_new_decoder(footer)
            .map_err(failed)?
            .with_projection(mask)
            .with_batch_size(usize::try_from(rows).unwrap_or(1))
            .build()
            .map_err(failed)?;
        Ok(Self { object, decoder, fields: fields.to_vec() })
    }

    pub(crate) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        tokio::task::yield_now().await;
        let object = &self.object;
        loop {
            match self.decoder.try_decode().map_err(|error| object.failed(&error))? {
                DecodeResult::Data(batch) => {
                    let batch = conform(&batch, &self.fields);
                    return batch.map(Some).map_err(|error| Error::unreadable(&object.name, error));
                }
                DecodeResult::NeedsData(ranges) => {
                    let data = object.read(&ranges).await?;
                    self.decoder
                        .push_ranges(ranges, data)
                        .map_err(|error| object.failed(&error))?;
                }
                DecodeResult::Finished => return Ok(None),
            }
        }
    }
}

/// A dictionary stores a long value once, however many rows have it.
fn plain_bytes(group: &RowGroupMetaData) -> i64 {
    let texts = group.columns().iter().filter_map(|it| it.unencoded_byte_array_data_bytes());
    group.total_byte_size().max(texts.sum())
}

impl Object {
    /// With one request if the ranges fill most of their span.
    async fn read(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let start = ranges.iter().map(|range| range.start).min().unwrap_or(0);
        let end = ranges.iter().map(|range| range.end).max().unwrap_or(0);
        let wanted: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        let (start, span) = if start >= self.tail_start {
            (self.tail_start, self.tail.clone())
        } else if wanted * 2 >= end - start {
            (start, self.store.get_range(&self.name, start..end).await?)
        } else {
            let each = ranges.iter().map(|range| self.store.get_range(&self.name, range.clone()));
            return Ok(try_join_all(each.collect::<Vec<_>>()).await?);
        };
        let at =
            |offset: u64| usize::try_from(offset - start).unwrap_or(usize::MAX).min(span.len());
        Ok(ranges.iter().map(|range| span.slice(at(range.start)..at(range.end))).collect())
    }

    fn failed(&self, error: &ParquetError) -> Error {
        Error::unreadable(&self.store.url_of(&self.name), error)
    }
}
