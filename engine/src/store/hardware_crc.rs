//! Whether RocksDB computes CRC32C with CPU instructions, which depends on how it was compiled.
//!
//! Its C API does not say, and the compiler flags of this crate say nothing about a prebuilt library.
//! RocksDB does report it at the start of its info log, also after a rotation.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::store::format;

/// The report follows the database options and the list of WAL files.
const HEADER_BYTES_MAX: u64 = 256 << 10;

/// Whether the RocksDB that last opened this data directory has hardware CRC32C. `None` if its info log does not say.
pub fn has_hardware_crc(dir: &Path) -> Option<bool> {
    let log = File::open(format::store(dir).join("LOG")).ok()?;
    let mut header = Vec::new();
    log.take(HEADER_BYTES_MAX).read_to_end(&mut header).ok()?;
    reported(&String::from_utf8_lossy(&header))
}

fn reported(header: &str) -> Option<bool> {
    let (_, report) = header.split_once("Fast CRC32 supported: ")?;
    match report.split_once(" on ")?.0 {
        "Supported" => Some(true),
        "Not supported" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_report_counts() {
        assert_eq!(reported("a\n1 Fast CRC32 supported: Supported on Arm64\n"), Some(true));
        assert_eq!(reported("a\n1 Fast CRC32 supported: Not supported on x86\n"), Some(false));
        assert_eq!(reported("a\n1 Fast CRC32 supported: Sup"), None);
    }
}
