//! Stands in for `tables.rs` in a build without the `parquet` feature.

use jangbu_base::config::Config;

use super::{Error, Node};

pub(super) enum Destinations {}

impl Destinations {
    pub(super) fn open(config: &Config) -> Result<Option<Self>, Error> {
        config.validate_tables()?;
        let text = "--table-store and --table-catalog need a build with the `parquet` feature";
        if config.keeps_tables() { Err(Error::Start(text.to_owned())) } else { Ok(None) }
    }
}

pub(super) fn start(_: &Node, _: Option<Destinations>, _: usize) {}
