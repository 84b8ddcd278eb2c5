//! Workarounds for two checks in which the libraries are stricter than `protoc`.
//!
//! - `protox` refuses a reserved name that begins with `_`. Such names are parsed with a prefix.
//! - `prost-reflect` refuses `username` beside `user_name` in proto3. Such a file is linked as
//!   proto2 with [`PROTO3_MARKER`] as its first import, so callers must ask this module for a
//!   file's syntax and for what follows from it.

use std::collections::HashSet;

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{FieldDescriptor, FileDescriptor, Syntax};

use super::{table, wire};

/// The name of an empty file. No text can import it, since an import path has no backslash.
pub(super) const PROTO3_MARKER: &str = "\\proto3";

/// Follows the tokens of a text through its `reserved` statements.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reserved {
    #[default]
    Outside,
    BeforeName,
    AfterName,
}

impl Reserved {
    /// Appends `token`, with a prefix if it is a reserved name.
    pub(super) fn push(&mut self, token: &str, text: &mut String) {
        let is_string = token.starts_with(['"', '\'']);
        if is_string && *self == Self::BeforeName {
            text.extend([&token[..1], "x", &token[1..]]);
        } else {
            text.push_str(token);
        }
        *self = match (*self, token) {
            (_, "reserved") | (Self::AfterName, ",") => Self::BeforeName,
            (Self::BeforeName | Self::AfterName, _) if is_string => Self::AfterName,
            (state, _) if token.trim().is_empty() => state,
            _ => Self::Outside,
        };
    }
}

/// Removes the prefix that [`Reserved::push`] added.
pub(super) fn restore_reserved(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
) {
    let own = messages.iter_mut().flat_map(|message| &mut message.reserved_name);
    for name in own.chain(enums.iter_mut().flat_map(|each| &mut each.reserved_name)) {
        *name = name.strip_prefix('x').unwrap_or(name).to_owned();
    }
    for message in messages {
        restore_reserved(&mut message.nested_type, &mut message.enum_type);
    }
}

/// Whether the file must be linked as proto2. One that breaks proto3's rule for enums is not.
pub(super) fn needs_marker(file: &FileDescriptorProto) -> bool {
    let mut messages: Vec<_> = file.message_type.iter().collect();
    let mut enums: Vec<_> = file.enum_type.iter().collect();
    let mut has_similar_names = false;
    while let Some(message) = messages.pop() {
        let mut seen = HashSet::new();
        let mut names = message.field.iter().map(|field| field.name().replace('_', ""));
        has_similar_names |= names.any(|name| !seen.insert(name.to_ascii_lowercase()));
        messages.extend(&message.nested_type);
        enums.extend(&message.enum_type);
    }
    file.syntax() == "proto3"
        && has_similar_names
        && enums.iter().all(|each| each.value.first().is_some_and(|value| value.number() == 0))
}

pub(super) fn syntax(file: &FileDescriptor) -> Syntax {
    match file.file_descriptor_proto().dependency.first() {
        Some(path) if path == PROTO3_MARKER => Syntax::Proto3,
        _ => file.syntax(),
    }
}

/// Whether a field that is not set differs from one with the default value.
pub(super) fn has_presence(field: &FieldDescriptor) -> bool {
    field.supports_presence()
        && (field.containing_oneof().is_some()
            || field.kind().as_message().is_some()
            || syntax(&field.parent_file()) == Syntax::Proto2)
}

pub(super) fn is_packed(field: &FieldDescriptor) -> bool {
    let proto = field.field_descriptor_proto();
    let stated = proto.options.as_ref().and_then(|options| options.packed);
    field.is_list()
        && wire::is_packable(table::wire_type(proto.r#type()))
        && stated.unwrap_or_else(|| syntax(&field.parent_file()) == Syntax::Proto3)
}
