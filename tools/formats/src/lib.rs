//! File formats: [`read`] turns files into records for `jangbu produce`, and [`write`](mod@write) records into files and
//! text for `jangbu consume`.
//!
//! The features `parquet` and `spreadsheets` add those formats. Without one, using its format is an error that names it.
//!
//! Not here: brokers, registries and the command line.

#![cfg_attr(
    not(all(feature = "parquet", feature = "spreadsheets")),
    allow(dead_code, reason = "some shared code serves only the optional formats")
)]

pub mod parallel;
pub mod read;
pub mod write;

pub use jangbu_external::resolver::Resolved;
use jangbu_terminal::explain::BadUsage;

const NO_PARQUET: BadUsage =
    BadUsage("this build of jangbu does not support Parquet; build it with the feature `parquet`");
const NO_SPREADSHEETS: BadUsage = BadUsage(
    "this build of jangbu does not support spreadsheets; build it with the feature `spreadsheets`",
);
