//! What a parsed file must satisfy before `prost-reflect` links it.
//!
//! The linker stores the full name of every definition, compares each field with each range, and
//! recurses into option values. These checks bound that work, and refuse what it would panic on.

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use super::scan;

/// The nesting of message declarations, which is also the limit of `protoc` and `protox`.
pub(super) const MESSAGE_DEPTH_MAX: usize = 31;
/// The length of a full name or an import path.
const NAME_BYTES_MAX: usize = 1_024;
/// The parts of a package name.
const PACKAGE_PARTS_MAX: usize = 32;
/// The definitions in a schema and its imports: messages, fields, enum values and so on.
const DEFINITIONS_MAX: usize = 200_000;
/// The total length of their full names.
const NAMES_BYTES_MAX: usize = 16 << 20;
/// The extension fields among them.
const EXTENSIONS_MAX: usize = 10_000;
/// The reserved and extension ranges of one message or enum.
const RANGES_MAX: usize = 2_000;
/// The nesting of an option's value, including the parts of its name.
const OPTION_DEPTH_MAX: usize = 32;
/// The linker finds an enum default by a linear search: defaults times the largest enum's values.
const DEFAULT_STEPS_MAX: usize = 50_000_000;

/// What a schema and its imports have used of the limits.
#[derive(Debug, Clone, Default)]
pub(super) struct Totals {
    definitions: usize,
    names_bytes: usize,
    pub(super) extensions: usize,
    named_defaults: usize,
    largest_enum: usize,
}

macro_rules! check_options {
    ($element:expr) => {
        if let Some(options) = &mut $element.options {
            check_options(&mut options.uninterpreted_option)?;
        }
    };
}

impl Totals {
    /// Checks `file`, and adjusts the spelling of its options and defaults.
    pub(super) fn check(&mut self, file: &mut FileDescriptorProto) -> Result<(), String> {
        match file.syntax() {
            "" | "proto2" | "proto3" => {}
            "editions" => return Err(EDITIONS.to_owned()),
            other => return Err(format!("unknown syntax '{other}'")),
        }
        if file.dependency.iter().any(|path| path.len() > NAME_BYTES_MAX) {
            return Err(format!("an import path has more than {NAME_BYTES_MAX} bytes"));
        }
        let mut scope = 0;
        if !file.package().is_empty() {
            if file.package().split('.').count() > PACKAGE_PARTS_MAX {
                return Err(format!("the package name has more than {PACKAGE_PARTS_MAX} parts"));
            }
            for part in file.package().split('.') {
                scope = self.define(scope, part)?;
            }
        }
        check_options!(file);
        file.message_type.iter_mut().try_for_each(|each| self.message(scope, each, 1))?;
        file.enum_type.iter_mut().try_for_each(|each| self.enumeration(scope, each))?;
        file.extension.iter_mut().try_for_each(|each| self.field(scope, each))?;
        for service in &mut file.service {
            let scope = self.define(scope, service.name())?;
            check_options!(service);
            for method in &mut service.method {
                self.define(scope, method.name())?;
                check_options!(method);
            }
        }
        if self.extensions > EXTENSIONS_MAX {
            return Err(format!("the schema has more than {EXTENSIONS_MAX} extension fields"));
        }
        if self.named_defaults.saturating_mul(self.largest_enum) > DEFAULT_STEPS_MAX {
            return Err("the schema has too many enum defaults for the size of its enums".into());
        }
        Ok(())
    }

    /// Counts a definition in a scope whose name has `scope` bytes. Returns its full name's length.
    fn define(&mut self, scope: usize, name: &str) -> Result<usize, String> {
        let bytes = scope + usize::from(scope > 0) + name.len();
        self.definitions += 1;
        self.names_bytes += bytes;
        if !name.starts_with(|first: char| !first.is_ascii_digit())
            || !name.chars().all(scan::is_word)
        {
            Err(format!("'{}' is not a valid name", name.escape_debug()))
        } else if bytes > NAME_BYTES_MAX {
            Err(format!("a full name has more than {NAME_BYTES_MAX} bytes"))
        } else if self.definitions > DEFINITIONS_MAX {
            Err(format!("the schema has more than {DEFINITIONS_MAX} definitions"))
        } else if self.names_bytes > NAMES_BYTES_MAX {
            Err(format!("the schema's full names have more than {NAMES_BYTES_MAX} bytes"))
        } else {
            Ok(bytes)
        }
    }

    fn message(
        &mut self,
        scope: usize,
        message: &mut DescriptorProto,
        depth: usize,
    ) -> Result<(), String> {
        let is_map_entry = message.options.as_ref().is_some_and(|options| options.map_entry());
        if depth > MESSAGE_DEPTH_MAX + usize::from(is_map_entry) {
            return Err(too_deep());
        }
        let scope = self.define(scope, message.name())?;
        check_options!(message);
        check_map_entry(message)?;
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end()));
        let extensions = message.extension_range.iter().map(|range| (range.start(), range.end()));
        let ranges = reserved.chain(extensions).map(|(start, end)| (start, end.saturating_sub(1)));
        check_ranges(message.name(), ranges.collect())?;
        for range in &mut message.extension_range {
            check_options!(range);
        }
        for oneof in &mut message.oneof_decl {
            self.define(scope, oneof.name())?;
            check_options!(oneof);
        }
        for field in message.field.iter_mut().chain(&mut message.extension) {
            self.field(scope, field)?;
        }
        message.enum_type.iter_mut().try_for_each(|each| self.enumeration(scope, each))?;
        message.nested_type.iter_mut().try_for_each(|each| self.message(scope, each, depth + 1))
    }

    fn field(&mut self, scope: usize, field: &mut FieldDescriptorProto) -> Result<(), String> {
        self.define(scope, field.name())?;
        self.extensions += usize::from(field.extendee.is_some());
        self.named_defaults +=
            usize::from(field.type_name.is_some() && field.default_value.is_some());
        check_options!(field);
        if field.r#type() == Type::Bytes && !is_escaped(field.default_value()) {
            return Err(format!("the default of '{}' has an invalid escape", field.name()));
        }
        // The parser writes 1e300 with all of its zeros, which Python's runtime refuses to load.
        if matches!(field.r#type(), Type::Float | Type::Double)
            && field.default_value().len() > 24
            && let Ok(default) = field.default_value().parse::<f64>()
        {
            field.default_value = Some(format!("{default:e}"));
        }
        Ok(())
    }

    fn enumeration(
        &mut self,
        scope: usize,
        enumeration: &mut EnumDescriptorProto,
    ) -> Result<(), String> {
        self.define(scope, enumeration.name())?;
        self.largest_enum = self.largest_enum.max(enumeration.value.len());
        check_options!(enumeration);
        let ranges = enumeration.reserved_range.iter().map(|range| (range.start(), range.end()));
        check_ranges(enumeration.name(), ranges.collect())?;
        for value in &mut enumeration.value {
            self.define(scope, value.name())?;
            check_options!(value);
        }
        Ok(())
    }
}

/// The reason for refusing a file that declares an edition.
pub(super) const EDITIONS: &str = "Protobuf editions are not supported: use proto2 or proto3";

/// The reason for refusing a file beyond [`MESSAGE_DEPTH_MAX`].
pub(super) fn too_deep() -> String {
    format!("messages are nested deeper than {MESSAGE_DEPTH_MAX} levels")
}

/// Whether this is the full name of an option of `confluent/meta.proto`.
pub(super) fn is_confluent_option(name: &str) -> bool {
    let scope = name.strip_prefix("confluent.").and_then(|name| name.strip_suffix("_meta"));
    matches!(scope, Some("file" | "message" | "field" | "enum" | "enum_value"))
}

fn check_options(options: &mut [UninterpretedOption]) -> Result<(), String> {
    for option in options {
        let value_depth = scan::aggregate_depth(option.aggregate_value())
            .ok_or("an option's value is malformed")?;
        if option.name.len() + value_depth > OPTION_DEPTH_MAX {
            return Err(format!("an option is nested deeper than {OPTION_DEPTH_MAX} levels"));
        }
        let first = option.name.first_mut().ok_or("an option has no name")?;
        // Confluent's registry finds these from any package, also from within `io.confluent`.
        if first.is_extension && is_confluent_option(&first.name_part) {
            first.name_part.insert(0, '.');
        }
    }
    Ok(())
}

/// Whether a default of type `bytes` is ASCII, without an octal escape above 255.
fn is_escaped(default: &str) -> bool {
    let is_too_large =
        |escape: &str| matches!(escape.as_bytes(), [b'4'..=b'7', b'0'..=b'7', b'0'..=b'7', ..]);
    default.is_ascii() && !default.replace("\\\\", "_").split('\\').skip(1).any(is_too_large)
}

/// Checks inclusive ranges.
fn check_ranges(owner: &str, mut ranges: Vec<(i32, i32)>) -> Result<(), String> {
    if ranges.len() > RANGES_MAX {
        return Err(format!("'{owner}' has more than {RANGES_MAX} reserved or extension ranges"));
    }
    ranges.sort_unstable();
    if let Some((start, _)) = ranges.iter().find(|(start, last)| start > last) {
        return Err(format!("the range from {start} in '{owner}' ends before it starts"));
    }
    match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
        Some(pair) => Err(format!("two ranges in '{owner}' contain {}", pair[1].0)),
        None => Ok(()),
    }
}

/// Confluent's Java serializer spells a map as a nested message with `option map_entry = true`.
fn check_map_entry(message: &DescriptorProto) -> Result<(), String> {
    let Some(options) = &message.options else { return Ok(()) };
    let is_spelled_out = options.uninterpreted_option.iter().any(|option| {
        option.name.first().is_some_and(|part| !part.is_extension && part.name_part == "map_entry")
            && option.identifier_value() == "true"
    });
    if !options.map_entry() && !is_spelled_out {
        return Ok(());
    }
    let is_plain = |field: &FieldDescriptorProto, number, name| {
        (field.number(), field.name(), field.label()) == (number, name, Label::Optional)
            && field.r#type() != Type::Group
            && field.oneof_index.is_none()
    };
    match &message.field[..] {
        [key, value]
            if is_plain(key, 1, "key")
                && is_plain(value, 2, "value")
                && key.type_name().is_empty()
                && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
                && message.nested_type.is_empty()
                && message.enum_type.is_empty()
                && message.extension.is_empty()
                && message.extension_range.is_empty() =>
        {
            Ok(())
        }
        _ => Err(format!("'{}' is not a valid map entry", message.name())),
    }
}
