//! A linked file as canonical .proto text, which is also the schema's identity.
//!
//! Messages keep their order, because message indexes depend on it. A map or a group declares its
//! type where the field stands, so the messages before that type are printed before the field.
//! Not printed: comments, derived JSON names and the options of extension ranges.

use std::collections::HashMap;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, OneofDescriptor, ServiceDescriptor, Syntax, Value,
};

use super::source::{Header, Visibility};
use super::table::{self, Label};
use super::{literal, relax};

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

pub(super) fn file(file: &FileDescriptor, header: &Header) -> String {
    let mut printer = Printer { text: String::new(), depth: 0, syntax: relax::syntax(file) };
    printer.line(&format!("syntax = \"proto{}\";", if header.is_proto3 { 3 } else { 2 }));
    if !file.package_name().is_empty() {
        printer.line(&format!("package {};", file.package_name()));
    }
    for (path, visibility) in &header.imports {
        let modifier = match visibility {
            Visibility::Plain => "",
            Visibility::Public => "public ",
            Visibility::Weak => "weak ",
        };
        printer.line(&format!("import {modifier}{};", literal::string(path.as_bytes())));
    }
    printer.options(options(&file.file_descriptor_proto().options, || file.options()));
    printer.finish(&mut Scope::new(file.messages().collect(), file.extensions().collect()));
    file.enums().for_each(|each| printer.enumeration(&each));
    file.services().for_each(|each| printer.service(&each));
    printer.text.shrink_to_fit();
    printer.text
}

/// The messages and extensions of a file or a message, and how many of each are printed.
struct Scope {
    messages: Vec<MessageDescriptor>,
    extensions: Vec<ExtensionDescriptor>,
    messages_done: usize,
    extensions_done: usize,
    /// The extension that declares each group, by the group's position in `messages`.
    groups: HashMap<usize, usize>,
}

impl Scope {
    fn new(messages: Vec<MessageDescriptor>, extensions: Vec<ExtensionDescriptor>) -> Self {
        let groups = HashMap::new();
        let mut scope = Self { messages, extensions, messages_done: 0, extensions_done: 0, groups };
        let groups = scope.extensions.iter().enumerate().filter(|(_, each)| each.is_group());
        let groups = groups.filter_map(|(index, each)| Some((scope.pending(&each.kind())?, index)));
        scope.groups = groups.collect();
        scope
    }

    /// The position of a type that this scope declares and that is not printed yet.
    fn pending(&self, kind: &Kind) -> Option<usize> {
        let message = kind.as_message()?;
        let position = usize::try_from(*message.path().last()?).ok()?;
        (position >= self.messages_done && self.messages.get(position)? == message)
            .then_some(position)
    }

    /// The position of the type that the field's own statement declares.
    fn declared_by(&self, field: &FieldDescriptor) -> Option<usize> {
        let position = self.pending(&field.kind())?;
        let is_map = field.is_map()
            && self.messages[position].name().strip_suffix("Entry")
                == Some(&camel_case(field.name(), true));
        (is_map || field.is_group()).then_some(position)
    }
}

struct Printer {
    text: String,
    depth: usize,
    syntax: Syntax,
}

impl Printer {
    fn line(&mut self, line: &str) {
        self.text.extend(std::iter::repeat_n("  ", self.depth));
        self.text.extend([line, "\n"]);
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Self)) {
        if self.depth == 0 {
            self.text.push('\n');
        }
        self.line(&format!("{head} {{"));
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    fn options(&mut self, options: Vec<String>) {
        options.into_iter().for_each(|option| self.line(&format!("option {option};")));
    }

    /// Prints the scope's messages before position `end`.
    fn messages_before(&mut self, scope: &mut Scope, end: usize) {
        while scope.messages_done < end {
            let position = scope.messages_done;
            match scope.groups.get(&position) {
                Some(&extension) if extension >= scope.extensions_done => {
                    self.extensions_before(scope, extension + 1);
                }
                _ => {
                    let message = &scope.messages[position];
                    self.block(&format!("message {}", message.name()), |this| this.body(message));
                    scope.messages_done += 1;
                }
            }
        }
    }

    fn extensions_before(&mut self, scope: &mut Scope, end: usize) {
        while scope.extensions_done < end {
            let extension = scope.extensions[scope.extensions_done].clone();
            scope.extensions_done += 1;
            let (proto, kind) = (extension.field_descriptor_proto(), extension.kind());
            let mut settings = default(proto, &kind, || extension.default_value());
            settings.extend(options(&proto.options, || extension.options()));
            let inline = scope.pending(&kind).filter(|_| extension.is_group());
            self.block(&format!("extend {}", proto.extendee()), |this| {
                this.statement(scope, proto, inline, &settings);
            });
        }
    }

    fn finish(&mut self, scope: &mut Scope) {
        self.messages_before(scope, scope.messages.len());
        self.extensions_before(scope, scope.extensions.len());
    }

    fn body(&mut self, message: &MessageDescriptor) {
        let proto = message.descriptor_proto();
        self.options(options(&proto.options, || message.options()));
        let mut scope =
            Scope::new(message.child_messages().collect(), message.child_extensions().collect());
        let fields = proto.field.iter().map(|field| field.number().cast_unsigned());
        for field in fields.filter_map(|number| message.get_field(number)) {
            let is_optional = field.field_descriptor_proto().proto3_optional();
            match field.containing_oneof().filter(|_| !is_optional) {
                Some(oneof) if oneof.fields().next().as_ref() == Some(&field) => {
                    self.oneof(&mut scope, &oneof);
                }
                Some(_) => {}
                None => {
                    if let Some(position) = scope.declared_by(&field) {
                        self.messages_before(&mut scope, position);
                    }
                    self.field(&mut scope, &field);
                }
            }
        }
        self.finish(&mut scope);
        message.child_enums().for_each(|each| self.enumeration(&each));
        for each in &proto.extension_range {
            self.range("extensions", each.start(), each.end() - 1, FIELD_NUMBER_MAX);
        }
        for each in &proto.reserved_range {
            self.range("reserved", each.start(), each.end() - 1, FIELD_NUMBER_MAX);
        }
        self.reserved_names(&proto.reserved_name);
    }

    fn oneof(&mut self, scope: &mut Scope, oneof: &OneofDescriptor) {
        if let Some(position) = oneof.fields().find_map(|field| scope.declared_by(&field)) {
            self.messages_before(scope, position);
        }
        self.block(&format!("oneof {}", oneof.name()), |this| {
            this.options(options(&oneof.oneof_descriptor_proto().options, || oneof.options()));
            oneof.fields().for_each(|field| this.field(scope, &field));
        });
    }

    fn field(&mut self, scope: &mut Scope, field: &FieldDescriptor) {
        let proto = field.field_descriptor_proto();
        let mut settings = default(proto, &field.kind(), || field.default_value());
        if field.json_name() != camel_case(field.name(), false) {
            settings.push(format!("json_name = {}", literal::string(field.json_name().as_bytes())));
        }
        settings.extend(options(&proto.options, || field.options()));
        let inline = scope.declared_by(field);
        self.statement(scope, proto, inline, &settings);
    }

    /// Prints a field. `inline` is the position of the group or map entry that it declares.
    fn statement(
        &mut self,
        scope: &mut Scope,
        field: &FieldDescriptorProto,
        inline: Option<usize>,
        settings: &[String],
    ) {
        let label = Label::of(field, self.syntax).keyword();
        let (name, tail) = (field.name(), format!("= {}{}", field.number(), brackets(settings)));
        let Some(position) = inline else {
            return self.line(format!("{label} {} {name} {tail};", type_of(field)).trim_start());
        };
        scope.messages_done = position + 1;
        let declared = &scope.messages[position];
        if field.r#type() == Type::Group {
            let head = format!("{label} group {} {tail}", declared.name());
            self.block(head.trim_start(), |this| this.body(declared));
        } else {
            let types: Vec<_> = declared.descriptor_proto().field.iter().map(type_of).collect();
            self.line(&format!("map<{}> {name} {tail};", types.join(", ")));
        }
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        let proto = enumeration.enum_descriptor_proto();
        self.block(&format!("enum {}", enumeration.name()), |this| {
            this.options(options(&proto.options, || enumeration.options()));
            for value in &proto.value {
                let Some(linked) = enumeration.get_value_by_name(value.name()) else { continue };
                let settings = brackets(&options(&value.options, || linked.options()));
                this.line(&format!("{} = {}{settings};", value.name(), value.number()));
            }
            for each in &proto.reserved_range {
                this.range("reserved", each.start(), each.end(), i32::MAX);
            }
            this.reserved_names(&proto.reserved_name);
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        self.block(&format!("service {}", service.name()), |this| {
            this.options(options(&service.service_descriptor_proto().options, || {
                service.options()
            }));
            for method in service.methods() {
                let proto = method.method_descriptor_proto();
                let stream = |is_stream| if is_stream { "stream " } else { "" };
                let input = [stream(proto.client_streaming()), proto.input_type()].concat();
                let output = [stream(proto.server_streaming()), proto.output_type()].concat();
                let head = format!("rpc {}({input}) returns ({output})", method.name());
                let options = options(&proto.options, || method.options());
                if options.is_empty() {
                    this.line(&format!("{head};"));
                } else {
                    this.block(&head, |this| this.options(options));
                }
            }
        });
    }

    fn range(&mut self, keyword: &str, start: i32, last: i32, max: i32) {
        self.line(&if start == last {
            format!("{keyword} {start};")
        } else if last == max || last == i32::MAX - 1 && max == FIELD_NUMBER_MAX {
            format!("{keyword} {start} to max;")
        } else {
            format!("{keyword} {start} to {last};")
        });
    }

    fn reserved_names(&mut self, names: &[String]) {
        for name in names {
            self.line(&format!("reserved {};", literal::string(name.as_bytes())));
        }
    }
}

/// Decodes an element's options only if it has any.
fn options<T>(raw: &Option<T>, decode: impl FnOnce() -> DynamicMessage) -> Vec<String> {
    raw.as_ref().map(|_| literal::options(&decode())).unwrap_or_default()
}

fn default(field: &FieldDescriptorProto, kind: &Kind, value: impl Fn() -> Value) -> Vec<String> {
    let literals = match &field.default_value {
        None => Vec::new(),
        Some(name) if field.r#type() == Type::Enum => vec![name.clone()],
        Some(_) => literal::items(&value(), kind),
    };
    literals.into_iter().map(|literal| format!("default = {literal}")).collect()
}

fn brackets(settings: &[String]) -> String {
    if settings.is_empty() { String::new() } else { format!(" [{}]", settings.join(", ")) }
}

fn type_of(field: &FieldDescriptorProto) -> String {
    match field.type_name() {
        "" => table::type_name(field.r#type()),
        name => name.to_owned(),
    }
}

/// The derived JSON name of a field or, with a capital, the stem of its map entry's name.
fn camel_case(name: &str, mut is_capital: bool) -> String {
    let mut camel = String::with_capacity(name.len());
    for character in name.chars() {
        if character != '_' {
            camel.push(if is_capital { character.to_ascii_uppercase() } else { character });
        }
        is_capital = character == '_';
    }
    camel
}
