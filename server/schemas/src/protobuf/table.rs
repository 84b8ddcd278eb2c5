//! The compact form of a schema that validation and compatibility checks read.
//!
//! It holds the file's own messages and the imported ones that their fields reach. Messages refer
//! to each other by position, so recursive types need no special case.

use std::collections::HashMap;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{self, Type};
use prost_reflect::{FileDescriptor, Kind, MessageDescriptor, Syntax};

use super::{relax, wire};

/// The `required` fields of one message.
pub(super) const REQUIRED_MAX: usize = 4_096;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) package: Box<str>,
    pub(super) messages: Vec<Message>,
    pub(super) top_level: Children,
}

/// The messages that a file or a message declares, in order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Children {
    pub(super) all: Box<[usize]>,
    pub(super) without_map_entries: Box<[usize]>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Message {
    /// The full name.
    pub(super) name: Box<str>,
    /// The length of its package in `name`.
    package_bytes: usize,
    /// Fields and known extensions, by ascending number.
    pub(super) fields: Box<[Field]>,
    /// The position in `fields` of each small number; out of range if it has none.
    positions: Box<[u32]>,
    pub(super) required_count: usize,
    pub(super) nested: Children,
    pub(super) is_map_entry: bool,
    pub(super) is_imported: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) number: u32,
    pub(super) kind: Type,
    /// The wire type of one value.
    pub(super) wire_type: u8,
    pub(super) label: Label,
    /// For a message or a group, the position of its type in the table.
    pub(super) message: usize,
    pub(super) name: Box<str>,
    /// Its oneof, unless that only stands for proto3's `optional`.
    pub(super) oneof: Option<Box<str>>,
}

/// A field's label as it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Label {
    None,
    Optional,
    /// With its position among the message's required fields.
    Required(u16),
    Repeated,
}

impl Label {
    pub(super) fn of(field: &FieldDescriptorProto, syntax: Syntax) -> Self {
        match field.label() {
            field_descriptor_proto::Label::Repeated => Self::Repeated,
            field_descriptor_proto::Label::Required => Self::Required(0),
            _ if field.proto3_optional() => Self::Optional,
            _ if syntax == Syntax::Proto3 || field.oneof_index.is_some() => Self::None,
            field_descriptor_proto::Label::Optional => Self::Optional,
        }
    }

    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Optional => "optional",
            Self::Required(_) => "required",
            Self::Repeated => "repeated",
        }
    }
}

impl Table {
    pub(super) fn new(file: &FileDescriptor) -> Result<Self, String> {
        let mut builder = Builder { file, queue: Vec::new(), positions: HashMap::new() };
        let top_level = builder.children(file.messages());
        let mut messages = Vec::new();
        while let Some(next) = builder.queue.get(messages.len()).cloned() {
            messages.push(builder.message(&next)?);
        }
        messages.shrink_to_fit();
        Ok(Self { package: file.package_name().into(), messages, top_level })
    }

    /// The file's message with that full, relative or simple name; by default its first.
    pub(super) fn find(&self, name: Option<&str>) -> Result<&Message, String> {
        let Some(name) = name else {
            let first = self.top_level.all.first().ok_or("the schema declares no message")?;
            return Ok(&self.messages[*first]);
        };
        let name = name.strip_prefix('.').unwrap_or(name);
        let scoped = self.declared().filter_map(|message| {
            let scope = message.name.strip_suffix(name)?;
            Some((if scope.is_empty() { scope } else { scope.strip_suffix('.')? }, message))
        });
        let matches: Vec<_> = scoped.collect();
        let in_scope = |wanted: &str| matches.iter().find(|(scope, _)| *scope == wanted);
        match (in_scope("").or_else(|| in_scope(&self.package)), &matches[..]) {
            (Some((_, message)), _) | (None, [(_, message)]) => Ok(message),
            (None, []) => Err(format!("the schema declares no message '{name}'")),
            (None, _) => Err(format!("several messages are named '{name}': give the full name")),
        }
    }

    /// The messages that the file itself declares, at any depth.
    pub(super) fn declared(&self) -> impl Iterator<Item = &Message> {
        self.messages.iter().filter(|message| !message.is_imported && !message.is_map_entry)
    }
}

impl Message {
    /// Its name without the package.
    pub(super) fn local_name(&self) -> &str {
        self.name[self.package_bytes..].trim_start_matches('.')
    }

    #[inline]
    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        self.fields.get(self.position(number)?)
    }

    /// The position in `fields` of the field with that number.
    #[inline]
    pub(super) fn position(&self, number: u32) -> Option<usize> {
        match self.positions.get(number as usize) {
            Some(&position) => (position != u32::MAX).then_some(position as usize),
            None => self.fields.binary_search_by_key(&number, |field| field.number).ok(),
        }
    }
}

/// The keyword of a scalar type, or `message`, `group` or `enum`.
pub(super) fn type_name(kind: Type) -> String {
    kind.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase()
}

pub(super) fn wire_type(kind: Type) -> u8 {
    match kind {
        Type::Double | Type::Fixed64 | Type::Sfixed64 => wire::FIXED64,
        Type::Float | Type::Fixed32 | Type::Sfixed32 => wire::FIXED32,
        Type::String | Type::Bytes | Type::Message => wire::DELIMITED,
        Type::Group => wire::GROUP_START,
        _ => wire::VARINT,
    }
}

struct Builder<'a> {
    file: &'a FileDescriptor,
    queue: Vec<MessageDescriptor>,
    positions: HashMap<String, usize>,
}

impl Builder<'_> {
    fn position(&mut self, message: &MessageDescriptor) -> usize {
        *self.positions.entry(message.full_name().to_owned()).or_insert_with(|| {
            self.queue.push(message.clone());
            self.queue.len() - 1
        })
    }

    fn children(&mut self, messages: impl Iterator<Item = MessageDescriptor>) -> Children {
        let all: Box<[usize]> = messages.map(|message| self.position(&message)).collect();
        let plain = all.iter().copied().filter(|&each| !self.queue[each].is_map_entry());
        Children { without_map_entries: plain.collect(), all }
    }

    fn message(&mut self, message: &MessageDescriptor) -> Result<Message, String> {
        let is_imported = message.parent_file() != *self.file;
        let nested =
            if is_imported { Children::default() } else { self.children(message.child_messages()) };
        let mut fields = self.fields(message);
        let mut required_count = 0;
        for field in &mut fields {
            if let Label::Required(position) = &mut field.label {
                if usize::from(required_count) == REQUIRED_MAX {
                    let name = message.full_name();
                    return Err(format!("'{name}' has more than {REQUIRED_MAX} required fields"));
                }
                *position = required_count;
                required_count += 1;
            }
        }
        let largest = fields.last().map_or(0, |field| field.number as usize);
        let mut positions = vec![u32::MAX; largest.min(4 * fields.len() + 16) + 1];
        for (position, field) in (0..).zip(&fields) {
            if let Some(slot) = positions.get_mut(field.number as usize) {
                *slot = position;
            }
        }
        Ok(Message {
            name: message.full_name().into(),
            fields: fields.into(),
            positions: positions.into(),
            required_count: required_count.into(),
            nested,
            is_map_entry: message.is_map_entry(),
            package_bytes: message.package_name().len(),
            is_imported,
        })
    }

    fn fields(&mut self, message: &MessageDescriptor) -> Vec<Field> {
        let mut fields = Vec::new();
        let syntax = relax::syntax(&message.parent_file());
        for field in message.fields() {
            let proto = field.field_descriptor_proto();
            let oneof = field.containing_oneof().filter(|_| !proto.proto3_optional());
            let oneof = oneof.map(|oneof| oneof.name().into());
            fields.push(Field { oneof, ..self.field(proto, &field.kind(), syntax) });
        }
        let mut extensions: Vec<_> = message.extensions().collect();
        extensions.sort_by_key(prost_reflect::ExtensionDescriptor::number);
        extensions.dedup_by_key(|extension| extension.number());
        for extension in extensions {
            let syntax = relax::syntax(&extension.parent_file());
            let field = self.field(extension.field_descriptor_proto(), &extension.kind(), syntax);
            fields.push(Field { name: extension.json_name().into(), ..field });
        }
        fields.sort_by_key(|field| field.number);
        fields
    }

    fn field(&mut self, field: &FieldDescriptorProto, kind: &Kind, syntax: Syntax) -> Field {
        Field {
            number: field.number().cast_unsigned(),
            kind: field.r#type(),
            wire_type: wire_type(field.r#type()),
            label: Label::of(field, syntax),
            message: kind.as_message().map_or(0, |message| self.position(message)),
            name: field.name().into(),
            oneof: None,
        }
    }
}
