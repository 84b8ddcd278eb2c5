//! Writes the replacement of a damaged SST file. Each block comes from the file, else from its copy, else it is left empty.
//!
//! RocksDB reads a block of zeros as one without entries (`Block::NewDataIterator`), and its iterators skip such blocks. A compaction
//! compares the entries that it has read with the file's properties (`CompactionJob::VerifyInputRecordCount`), so those are corrected.
//! `Get` must not be used on such a file: for an empty block, it follows the uninitialised `DataBlockIter::data_block_hash_index_`.
//!
//! Invariant: the damaged file is never modified.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rocksdb::LiveFile;

use super::lost_rows::LostRows;
use super::{copies, is_recoverable, length, verify};
use crate::error::Result;
use crate::store::db::log_file::varint;
use crate::store::db::manifest::Manifest;
use crate::store::format::{self, unusable};
use crate::store::lost;
use crate::store::read_error::is_file_damage;
use crate::store::sst::{self, Extent, Layout, Reader};

/// What takes the place of a damaged file.
#[derive(Debug)]
pub(crate) struct Replacement {
    path: PathBuf,
    /// False if the file's index is lost, so that nothing takes its place.
    is_written: bool,
    pub(crate) lost: Vec<LostRows>,
}

impl Drop for Replacement {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl Replacement {
    /// `None` if the file would lose rows that cannot be recovered.
    pub(crate) fn prepare(dir: &Path, file: &LiveFile) -> Result<Option<Self>> {
        // After a crash, RocksDB removes it once the SST file is gone.
        let path = format::sst_path(dir, file).with_extension("dbtmp");
        let mut new = Self { path, is_written: false, lost: Vec::new() };
        new.write(dir, file).map_err(unusable(dir, &new.path))?;
        Ok((new.lost.is_empty() || is_recoverable(file)).then_some(new))
    }

    fn write(&mut self, dir: &Path, file: &LiveFile) -> io::Result<()> {
        let (damaged, size) = (format::sst_path(dir, file), file.size as u64);
        let mut options = File::options();
        let out = options.read(true).write(true).create(true).truncate(true).open(&self.path)?;
        out.set_len(size)?;
        if let Some(copy) = intact(|| File::open(copies::path(dir, file)))? {
            // A damaged copy may have any length.
            let bytes = copy.metadata()?.len().min(size);
            let start = if is_recoverable(file) { size - bytes } else { 0 };
            transfer(&copy, 0..bytes, &out, start)?;
        }
        let source = intact(|| File::open(&damaged))?;
        let mut layout = intact(|| Reader::open(&damaged, size)?.layout(false))?;
        if let Some((source, layout)) = source.as_ref().zip(layout.as_ref()) {
            let start = layout.blocks.last().map_or(0, |last| last.extent.end);
            transfer(source, start..size, &out, start)?;
        } else {
            layout = intact(|| Reader::open(&self.path, size)?.layout(false))?;
        }
        let Some(layout) = layout else {
            let [first, last] = [&file.start_key, &file.end_key].map(Option::as_deref);
            let (first, last) = (first.unwrap_or_default(), last.unwrap_or(&[u8::MAX; 16]));
            self.lost.push(LostRows::new(&file.column_family_name, first, last));
            return Ok(());
        };
        let counts = self.write_blocks(file, source.as_ref(), &out, &layout)?;
        let extent = Reader::open(&self.path, size)?.properties()?;
        let mut properties = read_block(&out, extent, layout.salt)?;
        counts.store(&mut properties).ok_or_else(|| format::unknown("SST file properties"))?;
        sst::seal(&mut properties, extent.start, layout.salt);
        out.write_all_at(&properties, extent.start)?;
        out.sync_all()?;
        verify(&self.path, size)?;
        self.is_written = true;
        Ok(())
    }

    /// Writes the data blocks. `out` already holds those of the copy.
    fn write_blocks(
        &mut self,
        file: &LiveFile,
        source: Option<&File>,
        out: &File,
        Layout { salt, blocks }: &Layout,
    ) -> io::Result<Counts> {
        let (mut counts, mut follows_loss) = (Counts::default(), false);
        let mut first = file.start_key.as_deref().unwrap_or_default();
        for sst::Block { extent, last_key, .. } in blocks {
            let read = |from| intact(|| read_block(from, *extent, *salt)).transpose();
            let found = source.into_iter().chain([out]).find_map(read).transpose()?;
            let is_lost = found.is_none();
            let mut block = found.unwrap_or_else(|| vec![0; length(*extent)]);
            if is_lost {
                sst::seal(&mut block, extent.start, *salt);
                match self.lost.last_mut().filter(|_| follows_loss) {
                    Some(range) => range.extend_to(last_key),
                    None => {
                        self.lost.push(LostRows::new(&file.column_family_name, first, last_key))
                    }
                }
            }
            let contents = sst::contents(&block, extent.start, *salt)?;
            counts.add(&contents).ok_or_else(|| format::unknown("SST block layout"))?;
            out.write_all_at(&block, extent.start)?;
            (first, follows_loss) = (last_key, is_lost);
        }
        Ok(counts)
    }

    /// Puts it in the place of `file`, durable on return. RocksDB must be closed, and the lost ranges recorded.
    pub(crate) fn install(&self, dir: &Path, file: &LiveFile) -> Result<()> {
        let (store, damaged) = (format::store(dir), format::sst_path(dir, file));
        if self.lost.iter().any(|range| range.is_compacted) && damaged.exists() {
            let kept = copies::path(dir, file).with_extension(copies::DAMAGED);
            if !self.is_written || fs::hard_link(&damaged, kept).is_err() {
                lost::keep(dir, &damaged)?;
            }
        }
        let install = || {
            if self.is_written {
                fs::rename(&self.path, &damaged)?;
            } else {
                let mut manifest = Manifest::read(&store)?;
                manifest.remove_sst(file)?;
                manifest.write()?;
                intact(|| fs::remove_file(&damaged))?;
            }
            File::open(&store)?.sync_all()
        };
        install().map_err(unusable(dir, &damaged))
    }
}

/// `None` if `read` meets damage twice.
fn intact<T>(read: impl Fn() -> io::Result<T>) -> io::Result<Option<T>> {
    match read().or_else(|_| read()) {
        Err(error) if is_file_damage(&error) => Ok(None),
        other => other.map(Some),
    }
}

/// Copies the readable pages of a range of `from` to the position `start` of `to`.
fn transfer(from: &File, range: Range<u64>, to: &File, start: u64) -> io::Result<()> {
    const PAGE_BYTES: u16 = 4096;
    for at in range.clone().step_by(PAGE_BYTES.into()) {
        let extent = Extent { start: at, end: range.end.min(at + u64::from(PAGE_BYTES)) };
        if let Some(page) = intact(|| read(from, extent))? {
            to.write_all_at(&page, start + at - range.start)?;
        }
    }
    Ok(())
}

/// Through the page cache, which may still have what the disk has lost.
fn read(file: &File, extent: Extent) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length(extent)];
    file.read_exact_at(&mut bytes, extent.start).map(|()| bytes)
}

fn read_block(file: &File, extent: Extent, salt: u32) -> io::Result<Vec<u8>> {
    let block = read(file, extent)?;
    sst::verify(&block, extent.start, salt)?;
    Ok(block)
}

/// The entries in the data blocks of a file.
#[derive(Debug, Default)]
struct Counts {
    entries: u64,
    deletions: u64,
}

impl Counts {
    fn add(&mut self, contents: &[u8]) -> Option<()> {
        sst::for_each_entry(contents, |key, _| {
            self.entries += 1;
            // A key ends with its type, 0 for a deletion, and seven bytes of sequence number.
            self.deletions += u64::from(key.last_chunk::<8>().is_some_and(|end| end[0] == 0));
        })
    }

    /// Writes them into a properties block, where both include the range deletions. A smaller varint is padded to its old length.
    fn store(&self, block: &mut [u8]) -> Option<()> {
        let contents = block.split_last_chunk::<5>()?.0;
        let (mut ranges, mut fields) = (None, Vec::new());
        sst::for_each_entry(contents, |name, value| match name {
            b"rocksdb.num.range-deletions" => ranges = varint(&mut &contents[value]),
            b"rocksdb.num.entries" => fields.push((value, self.entries)),
            b"rocksdb.deleted.keys" => fields.push((value, self.deletions)),
            _ => {}
        })?;
        for (value, count) in <[_; 2]>::try_from(fields).ok()? {
            let (mut rest, (last, others)) = (count + ranges?, block[value].split_last_mut()?);
            for byte in others {
                *byte = rest.to_le_bytes()[0] | 0x80;
                rest >>= 7;
            }
            *last = u8::try_from(rest).ok().filter(|last| *last < 0x80)?;
        }
        Some(())
    }
}
