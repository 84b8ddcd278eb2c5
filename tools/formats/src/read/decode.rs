//! Decides how the bytes of a source become text. `jangbu_wire::text` decodes them.
//!
//! A byte order mark takes precedence over `--encoding`, except over `binary`.

use std::io::Read;

use jangbu_wire::text::{self, Encoding, UTF_8};

use super::input::{Options, Text};
use super::source::Source;
use crate::read::{Flags, InputEncoding, InputFormat};

const REMEDY: &str = "name the encoding that it was saved in with --encoding, or keep its bytes \
    with --encoding binary";

pub(super) fn text(source: Source, format: InputFormat, options: &Options) -> Text {
    let Source { head, from, is_live, .. } = source;
    let named = match options.args.encoding {
        Some(InputEncoding::Binary) => return Text::new(from, is_live),
        Some(InputEncoding::Named(encoding)) => Some(encoding),
        None => None,
    };
    let is_marked = Encoding::for_bom(&head).is_some();
    let encoding = named.unwrap_or(UTF_8);
    let from: Box<dyn Read> = if !is_marked && named.is_none() && asks_for_bytes(&options.args) {
        from
    } else if !is_marked && encoding == UTF_8 && format != InputFormat::Lines {
        // These readers check UTF-8 themselves: CSV names the column, and a kcat dump has raw bytes in its strings.
        Box::new(text::refusing_nul(from, REMEDY))
    } else {
        Box::new(text::decoding(from, encoding, REMEDY))
    };
    Text::new(from, is_live)
}

fn asks_for_bytes(args: &Flags) -> bool {
    args.format == Some(InputFormat::Lines)
        || args.key_separator.as_ref().is_some_and(|separator| separator.contains('\0'))
}
