//! Options that Confluent's registry accepts and `protoc` does not: lists as values, and options without a definition.
//!
//! A list becomes one assignment for each item. Options that do not link are set aside: they stay in the schema's text
//! and identity, but not in its descriptor.

use prost::Message;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::{scan, shape};

/// The value of the assignment that an empty list becomes.
pub(super) const NO_ITEM: &str = "__empty_list__";

pub(super) type Keep = fn(&UninterpretedOption) -> bool;

/// The options that are kept in each further attempt to link a file. Clients find their field tags in Confluent's.
pub(super) const ATTEMPTS: [Keep; 3] = [
    |option| is_confluents(option) || option.name.iter().all(|part| !part.is_extension),
    |option| is_confluents(option) || affects_encoding(option),
    affects_encoding,
];

fn is_confluents(option: &UninterpretedOption) -> bool {
    let name = option.name.first().and_then(|part| part.name_part.strip_prefix('.'));
    name.is_some_and(shape::is_confluent_option)
}

fn affects_encoding(option: &UninterpretedOption) -> bool {
    let names = ["packed", "map_entry", "allow_alias", "message_set_wire_format"];
    matches!(&option.name[..], [only] if !only.is_extension && names.contains(&&*only.name_part))
}

/// Whether importing `confluent/meta.proto` would resolve this error of the linker.
pub(super) fn lacks_confluent_import(reason: &str) -> bool {
    reason.contains("confluent.") && reason.ends_with("_meta' is not defined")
}

/// Follows the tokens of a text through the lists that are values of options.
#[derive(Default)]
pub(super) struct Lists {
    /// The brackets and braces that are open, from the list's own.
    depth: usize,
    /// What replaces a comma, such as `; option (a) =`.
    separator: String,
}

impl Lists {
    /// What replaces `token`, which follows `text`.
    pub(super) fn replace(&mut self, token: &str, text: &str) -> Option<&str> {
        match (self.depth, token) {
            (0, "[") => {
                let head = text.trim_end().strip_suffix('=')?;
                let is_name =
                    |it: char| scan::is_word(it) || it.is_whitespace() || ".()".contains(it);
                let before = head.trim_end_matches(is_name);
                let mark = if before.ends_with(['[', ',']) { ',' } else { ';' };
                self.separator = format!("{mark}{}=", head[before.len()..].replace('\n', " "));
                self.depth = 1;
                return Some(" ");
            }
            (1, ",") => return Some(&self.separator),
            (1, "]") => {
                self.depth = 0;
                return Some(if text.trim_end().ends_with('=') { NO_ITEM } else { " " });
            }
            (1.., "[" | "{") => self.depth += 1,
            (2.., "]" | "}") => self.depth -= 1,
            _ => {}
        }
        None
    }
}

/// Removes the options that `keep` refuses. The result identifies them and their places.
pub(super) fn set_aside(file: &mut FileDescriptorProto, keep: Keep) -> Vec<u8> {
    let mut sieve = Sieve { keep, place: 0, removed: Vec::new() };
    sieve.file(file);
    sieve.removed
}

struct Sieve {
    keep: Keep,
    /// The number of the current element.
    place: u32,
    removed: Vec<u8>,
}

macro_rules! sift {
    ($sieve:expr, $elements:expr) => {
        for element in $elements {
            $sieve.element(element.options.as_mut().map(|all| &mut all.uninterpreted_option));
        }
    };
}

impl Sieve {
    fn element(&mut self, options: Option<&mut Vec<UninterpretedOption>>) {
        self.place += 1;
        let Some(options) = options else { return };
        for option in options.extract_if(.., |option| !(self.keep)(option)) {
            self.removed.extend(self.place.to_be_bytes());
            self.removed.extend(option.encode_length_delimited_to_vec());
        }
    }

    fn file(&mut self, file: &mut FileDescriptorProto) {
        sift!(self, [&mut *file]);
        sift!(self, &mut file.extension);
        sift!(self, &mut file.service);
        sift!(self, file.service.iter_mut().flat_map(|service| &mut service.method));
        self.types(&mut file.message_type, &mut file.enum_type);
    }

    fn types(&mut self, messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) {
        sift!(self, &mut *enums);
        sift!(self, enums.iter_mut().flat_map(|each| &mut each.value));
        sift!(self, &mut *messages);
        for message in messages {
            sift!(self, message.field.iter_mut().chain(&mut message.extension));
            sift!(self, &mut message.oneof_decl);
            sift!(self, &mut message.extension_range);
            self.types(&mut message.nested_type, &mut message.enum_type);
        }
    }
}
