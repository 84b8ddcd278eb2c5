//! The survey file that is copied between the survivors' machines.
//!
//! ```text
//! | "jangbu survey 1\n" | crc32c u32, big-endian, of the rest | jangbu.recovery.Survey |
//! ```

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use prost::Message;

use super::Error;
use jangbu_base::protocol::proto::recovery::{Survey, Surveys};

const MAGIC: &[u8] = b"jangbu survey 1\n";
/// Size of one file. A survey takes about 100 bytes per partition.
const BYTES_MAX: u64 = 64 << 20;

pub(super) fn write(path: &Path, survey: &Survey) -> Result<(), Error> {
    let written = fs::write(path, encode(survey));
    written.map_err(|error| Error(format!("cannot write {}: {error}", path.display())))
}

/// The surveys in these files, by node.
pub(super) fn read_all(paths: &[PathBuf]) -> Result<Surveys, Error> {
    let mut surveys = paths.iter().map(|path| read(path)).collect::<Result<Vec<_>, _>>()?;
    surveys.sort_by_key(|survey| survey.node);
    match surveys.windows(2).find(|pair| pair[0].node == pair[1].node) {
        Some(pair) => Err(Error(format!("two surveys are from node {}", pair[0].node))),
        None => Ok(Surveys { surveys }),
    }
}

fn read(path: &Path) -> Result<Survey, Error> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| Error(format!("cannot read {}: {error}", path.display())))?;
    decode(&bytes).ok_or_else(|| {
        Error(format!(
            "{} is damaged or is not a survey; write it with `jangbu cluster recover --export`",
            path.display()
        ))
    })
}

fn encode(survey: &Survey) -> Vec<u8> {
    let body = survey.encode_to_vec();
    [MAGIC, &crc32c::crc32c(&body).to_be_bytes(), &body].concat()
}

fn decode(bytes: &[u8]) -> Option<Survey> {
    let (crc, body) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
    (u32::from_be_bytes(*crc) == crc32c::crc32c(body)).then(|| Survey::decode(body).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_altered_file_is_rejected() {
        let survey = Survey { cluster_id: "c".into(), node: 2, term_max: 9, ..Survey::default() };
        let bytes = encode(&survey);
        assert_eq!(decode(&bytes), Some(survey));
        for at in 0..bytes.len() {
            let mut altered = bytes.clone();
            altered[at] ^= 1;
            assert_eq!((decode(&bytes[..at]), decode(&altered)), (None, None), "byte {at}");
        }
    }
}
