//! Warns at startup if RocksDB computes CRC32C in software, and names the remedy for this build.

use std::path::Path;

/// Set if the build linked an existing RocksDB instead of compiling the bundled one.
const PREBUILT: Option<&str> = option_env!("ROCKSDB_LIB_DIR");

/// What `.cargo/cpu.toml` sets, as an environment variable, for builds that do not read that file.
const X86_64: &str = "RUSTFLAGS='-C target-cpu=x86-64-v2'";
const AARCH64: &str = "CXXFLAGS=-march=armv8-a+crc+crypto";

/// Call this once the engine has opened `data`.
pub(super) fn warn_if_slow(data: &Path) {
    if jangbu_engine::has_hardware_crc(data) == Some(false)
        && let Some(remedy) = remedy(std::env::consts::ARCH, PREBUILT.is_some())
    {
        tracing::warn!("RocksDB computes CRC32C in software, which slows down writes; {remedy}");
    }
}

fn remedy(architecture: &str, is_prebuilt: bool) -> Option<String> {
    let flags = match architecture {
        "x86_64" => X86_64,
        "aarch64" => AARCH64,
        _ => return None,
    };
    Some(match is_prebuilt {
        true => "this binary links a prebuilt RocksDB: for production, use `make build`".to_owned(),
        false => format!("use `make build`, or reinstall with `{flags} cargo install --force ...`"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_has_the_flags_of_the_documented_install_command() {
        for (architecture, flags) in [("x86_64", X86_64), ("aarch64", AARCH64)] {
            assert!(include_str!("../../../docs/guides/deploy.md").contains(flags), "{flags}");
            assert!(remedy(architecture, false).unwrap().contains(flags));
            assert!(remedy(architecture, true).unwrap().contains("prebuilt"));
        }
        assert_eq!(remedy("riscv64", false), None);
    }
}
