//! The defaults that a subcommand or a preset gives to the flags. Presets match the workloads of docs/benchmarks.md.

use jangbu_cli::{PayloadKind, Preset};

use super::load::Kind;

/// A workload before the command line overrides it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Defaults {
    pub kind: Kind,
    pub payload: PayloadKind,
    pub size: usize,
    pub partitions: i32,
    pub producers: u32,
    pub consumers: u32,
    pub rate: Option<u32>,
    pub linger_ms: u64,
    /// `None` keeps the client's default.
    pub batch: Option<usize>,
    pub bytes: usize,
}

impl Defaults {
    pub(crate) fn of_kind(kind: Kind) -> Self {
        let is_latency = kind == Kind::Latency;
        Self {
            kind,
            payload: PayloadKind::Hex,
            size: 1024,
            partitions: 1,
            producers: 1,
            consumers: u32::from(kind != Kind::Produce),
            rate: is_latency.then_some(2000),
            linger_ms: if is_latency { 0 } else { 5 },
            batch: None,
            bytes: 512 << 20,
        }
    }

    pub(crate) fn of_preset(preset: Preset) -> Self {
        let json = |partitions, batch| Self {
            payload: PayloadKind::Json,
            size: 300,
            partitions,
            batch: Some(batch),
            ..Self::of_kind(Kind::Produce)
        };
        let (small, medium, large) = (json(48, 1024), json(12, 16 << 10), json(12, 1_000_000));
        let replay = |filled| Self { kind: Kind::Consume, consumers: 3, ..filled };
        let paced = Self { partitions: 48, rate: Some(2000), ..large };
        match preset {
            Preset::JsonSingle => Self { linger_ms: 0, ..json(48, 1) },
            Preset::Json1k => small,
            Preset::Json16k => medium,
            Preset::Json1m => large,
            Preset::Replay1k => Self { bytes: 128 << 20, ..replay(small) },
            Preset::Replay16k => replay(medium),
            Preset::Replay1m => replay(large),
            Preset::Tail => Self { kind: Kind::Mixed, producers: 4, consumers: 3, ..paced },
            Preset::Connections => {
                Self { producers: 1000, rate: Some(1000), linger_ms: 0, ..paced }
            }
            Preset::Random => Self { payload: PayloadKind::Random, size: 1024, ..large },
        }
    }
}
