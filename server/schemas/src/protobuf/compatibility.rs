//! Whether a reader's schema can read what a writer's wrote, by field number.
//!
//! Messages are paired by their names within their packages, starting from those that the writer's file declares and
//! following fields into imports. Each pair is compared once.
//! Enums, services, options and field names never matter.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::table::{self, Field, Label, Message, Table};
use super::wire;
use crate::format::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;

/// The fields of all pairs. A message can be paired with its namesake in every package.
const FIELDS_MAX: usize = 1_000_000;

pub(super) fn check(reader: &Table, writer: &Table) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader,
        writer,
        pending: VecDeque::new(),
        paired: HashSet::new(),
        found: Vec::new(),
    };
    if reader.package != writer.package {
        let (new, old) = (&reader.package, &writer.package);
        let reason = format!("the reader's package is '{new}' and the writer's is '{old}'");
        comparison.report("PACKAGE_CHANGED", "package", reason);
        return comparison.found;
    }
    let declared: HashMap<_, _> = reader.declared().map(|each| (&*each.name, each)).collect();
    for written in writer.declared() {
        if let Some(read) = declared.get(&*written.name) {
            comparison.pair(read, written);
        } else {
            let reason = "the writer declares this message and the reader does not".to_owned();
            comparison.report("MESSAGE_REMOVED", &written.name, reason);
        }
    }
    let mut fields = 0;
    while let Some((read, written)) = comparison.pending.pop_front() {
        fields += read.fields.len() + written.fields.len();
        if fields > FIELDS_MAX {
            let reason = format!("the comparison covers more than {FIELDS_MAX} fields");
            comparison.report("SCHEMA_TOO_COMPLEX", &written.name, reason);
            break;
        }
        comparison.fields(read, written);
        comparison.oneofs(read, written);
    }
    comparison.found
}

struct Comparison<'a> {
    reader: &'a Table,
    writer: &'a Table,
    pending: VecDeque<(&'a Message, &'a Message)>,
    paired: HashSet<(&'a str, &'a str)>,
    found: Vec<Incompatibility>,
}

impl<'a> Comparison<'a> {
    fn pair(&mut self, read: &'a Message, written: &'a Message) {
        if self.paired.insert((&read.name, &written.name)) {
            self.pending.push_back((read, written));
        }
    }

    fn report(&mut self, rule: &'static str, path: &str, reason: String) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility { rule, path: path.to_owned(), reason });
        }
    }

    fn fields(&mut self, read: &'a Message, written: &'a Message) {
        for old in &written.fields {
            if is_required(old) && read.field(old.number).is_none() {
                let reason = format!("the reader lacks the writer's required field {}", old.number);
                self.report("REQUIRED_FIELD_REMOVED", &path(written, old), reason);
            }
        }
        for new in &read.fields {
            let (path, old) = (path(read, new), written.field(new.number));
            if let Some(old) = old {
                self.field_types(&path, new, old);
                if is_number(new) && is_number(old) && has_other_label(new, old) {
                    let (new, old) = (new.label.keyword(), old.label.keyword());
                    let reason = format!("the reader's field is {new} and the writer's is {old}");
                    self.report("FIELD_NUMERIC_LABEL_CHANGED", &path, reason);
                    continue;
                }
            }
            if is_required(new) && !old.is_some_and(is_required) {
                let number = new.number;
                let reason = format!("the reader requires field {number} and the writer does not");
                self.report("REQUIRED_FIELD_ADDED", &path, reason);
            }
        }
    }

    fn field_types(&mut self, path: &str, new: &Field, old: &Field) {
        match (map_entry(self.reader, new), map_entry(self.writer, old)) {
            (Some(read), Some(written)) => {
                for (new, old) in read.fields.iter().zip(&written.fields) {
                    self.value_types(&format!("{path}.{}", new.name), new, old);
                }
            }
            (None, None) => self.value_types(path, new, old),
            _ => self.report_types("FIELD_KIND_CHANGED", path, new, old),
        }
    }

    fn value_types(&mut self, path: &str, new: &Field, old: &Field) {
        if !is_message(new) && !is_message(old) {
            if family(new.kind) != family(old.kind) {
                self.report_types("FIELD_SCALAR_KIND_CHANGED", path, new, old);
            }
        } else if new.kind == old.kind {
            let read = &self.reader.messages[new.message];
            let written = &self.writer.messages[old.message];
            if read.local_name() == written.local_name() {
                self.pair(read, written);
            } else {
                self.report_types("FIELD_NAMED_TYPE_CHANGED", path, new, old);
            }
        } else {
            self.report_types("FIELD_KIND_CHANGED", path, new, old);
        }
    }

    fn report_types(&mut self, rule: &'static str, path: &str, new: &Field, old: &Field) {
        let number = new.number;
        let (new, old) = (describe(self.reader, new), describe(self.writer, old));
        let reason = format!("field {number} is {new} in the reader and {old} in the writer");
        self.report(rule, path, reason);
    }

    fn oneofs(&mut self, read: &Message, written: &Message) {
        let new_oneofs = oneofs(read);
        let oneof_of = |old: &Field| read.field(old.number)?.oneof.as_deref();
        for (name, members) in oneofs(written) {
            // A oneof that was renamed is found by its members. One that is gone is compatible.
            let by_member = members.iter().find_map(|old| oneof_of(old));
            let by_name = new_oneofs.contains_key(name).then_some(name);
            let Some(successor) = by_member.or(by_name) else { continue };
            for old in members.iter().filter(|old| read.field(old.number).is_none()) {
                let number = old.number;
                let reason = format!("the reader's oneof '{successor}' lacks field {number}");
                self.report("ONEOF_FIELD_REMOVED", &path(written, old), reason);
            }
        }
        for (name, members) in new_oneofs {
            let known: Vec<_> =
                members.iter().filter_map(|new| Some((*new, written.field(new.number)?))).collect();
            let in_oneof = known.iter().find(|(_, old)| old.oneof.is_some());
            let Some(&(_, anchor)) = in_oneof.or(known.first()) else { continue };
            let rule = match anchor.oneof {
                Some(_) => "FIELD_MOVED_TO_EXISTING_ONEOF",
                None => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
            };
            for (new, old) in known {
                let was_exclusive = old.oneof.is_some() && old.oneof == anchor.oneof;
                if old.number != anchor.number && !was_exclusive {
                    let reason = format!(
                        "the writer may set both fields {} and {}, and the reader's oneof \
                         '{name}' keeps only one",
                        anchor.number, old.number
                    );
                    self.report(rule, &path(read, new), reason);
                }
            }
        }
    }
}

fn oneofs(message: &Message) -> BTreeMap<&str, Vec<&Field>> {
    let mut oneofs = BTreeMap::<_, Vec<_>>::new();
    for field in &message.fields {
        if let Some(name) = &field.oneof {
            oneofs.entry(&**name).or_default().push(field);
        }
    }
    oneofs
}

fn path(message: &Message, field: &Field) -> String {
    format!("{}.{}", message.name, field.name)
}

fn is_required(field: &Field) -> bool {
    matches!(field.label, Label::Required(_))
}

fn is_message(field: &Field) -> bool {
    matches!(field.kind, Type::Message | Type::Group)
}

fn is_number(field: &Field) -> bool {
    wire::is_packable(field.wire_type)
}

/// As in Confluent's registry, only a change between two written labels counts.
fn has_other_label(new: &Field, old: &Field) -> bool {
    new.label != Label::None
        && old.label != Label::None
        && new.label.keyword() != old.label.keyword()
}

fn map_entry<'t>(table: &'t Table, field: &Field) -> Option<&'t Message> {
    let is_list = field.kind == Type::Message && field.label == Label::Repeated;
    is_list.then(|| &table.messages[field.message]).filter(|entry| entry.is_map_entry)
}

/// The same type for all scalar types that can replace each other.
fn family(kind: Type) -> Type {
    match kind {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::String => Type::Bytes,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        other => other,
    }
}

fn describe(table: &Table, field: &Field) -> String {
    if map_entry(table, field).is_some() {
        "a map".to_owned()
    } else if is_message(field) {
        format!("{} {}", table::type_name(field.kind), table.messages[field.message].name)
    } else {
        table::type_name(field.kind)
    }
}
