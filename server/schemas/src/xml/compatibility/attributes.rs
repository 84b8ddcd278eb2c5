//! Compares the attributes of two types.

use super::simple::Simple;
use super::types::{Complex, Side};
use super::wildcard::{Process, Wildcard};
use super::{Checker, Refusal, default_of, values_kept};
use crate::xml::components::{Item, Name, Space};

fn is_required(attribute: Item<'_>) -> bool {
    attribute.get("use") == Some("required")
}

/// An attribute's type, and the item that has its default or fixed value: itself or what it refers to.
fn resolve<'a>(side: &Side<'a>, attribute: Item<'a>) -> (Simple<'a>, Item<'a>) {
    let target = side.components.target(attribute);
    let valued = if default_of(attribute).is_some() { attribute } else { target };
    (Simple::new(side, side.type_of(target)), valued)
}

impl<'a> Checker<'_, 'a> {
    pub(super) fn attributes(&mut self, path: &str, reader: &Complex<'a>, writer: &Complex<'a>) {
        for (&name, &other) in &writer.attributes {
            let result = match reader.attributes.get(&name) {
                Some(&own) => self.kept(name, own, other),
                None => self.removed(name, reader.wildcard.as_ref(), other),
            };
            self.report_attribute(path, name, result);
        }
        for (&name, &own) in &reader.attributes {
            if !writer.attributes.contains_key(&name) {
                let result = self.added(name, own, writer.wildcard.as_ref());
                self.report_attribute(path, name, result);
            }
        }
        match (&reader.wildcard, &writer.wildcard) {
            (_, None) => {}
            (Some(own), Some(other)) if self.covers(own, other) => {
                self.global_attributes(path, own, other);
            }
            _ => {
                let reason = "the writer's xs:anyAttribute admits more than the reader's";
                self.report(path, ("WILDCARD_NARROWED", reason.to_owned()));
            }
        }
    }

    fn report_attribute(&mut self, path: &str, name: Name<'a>, result: Result<(), Refusal>) {
        if let Err(refusal) = result {
            self.report(&format!("{path}/@{}", name.local), refusal);
        }
    }

    /// Whether the reader's wildcard can replace the writer's.
    pub(super) fn covers(&self, reader: &Wildcard<'a>, writer: &Wildcard<'a>) -> bool {
        let stops_checking = reader.process == Process::Skip && writer.process != Process::Skip;
        self.budget.spend(reader.size() + writer.size())
            && reader.covers(writer)
            && !(stops_checking && self.keys.has_any())
    }

    /// Compares the global attributes that two wildcards lead to.
    pub(super) fn global_attributes(
        &mut self,
        path: &str,
        reader: &Wildcard<'a>,
        writer: &Wildcard<'a>,
    ) {
        if reader.process == Process::Skip {
            return;
        }
        let (own_side, other_side) = (&self.reader.components, &self.writer.components);
        let names = own_side.globals(Space::Attribute).chain(other_side.globals(Space::Attribute));
        let budget = self.budget;
        let names = names.take_while(|_| budget.spend(5)).map(Item::name);
        for name in names.filter(|name| writer.admits(name.namespace)) {
            let result = match (
                own_side.global(Space::Attribute, name),
                other_side.global(Space::Attribute, name),
            ) {
                (_, Some(other)) => self.removed(name, Some(reader), other),
                (Some(own), None) => self.unchecked(name, own, writer),
                (None, None) => Ok(()),
            };
            self.report_attribute(path, name, result);
        }
    }

    fn kept(&self, name: Name<'a>, reader: Item<'a>, writer: Item<'a>) -> Result<(), Refusal> {
        if is_required(reader) && !is_required(writer) {
            let reason = "the attribute is optional in the writer and required in the reader";
            return Err(("ATTRIBUTE_MADE_REQUIRED", reason.to_owned()));
        }
        let (own_type, own) = resolve(self.reader, reader);
        let (other_type, other) = resolve(self.writer, writer);
        let is_key = self.keys.is_attribute_field(name.local);
        values_kept(own, other, is_key || own_type.holds("IDREF"))?;
        self.simples(&own_type, &other_type, is_key || own.get("fixed").is_some())
    }

    /// The reader does not declare it, so its wildcard must admit it.
    fn removed(
        &self,
        name: Name<'a>,
        wildcard: Option<&Wildcard<'a>>,
        writer: Item<'a>,
    ) -> Result<(), Refusal> {
        let process = wildcard.filter(|each| each.admits(name.namespace)).map(|each| each.process);
        match (process, self.reader.components.global(Space::Attribute, name)) {
            (Some(Process::Lax | Process::Strict), Some(global)) => self.kept(name, global, writer),
            (Some(Process::Skip | Process::Lax), _) if !self.keys.has_any() => Ok(()),
            _ => Err((
                "ATTRIBUTE_REMOVED",
                format!("the reader does not allow the attribute {name}"),
            )),
        }
    }

    /// The writer does not declare it, but its wildcard may admit it.
    fn added(
        &self,
        name: Name<'a>,
        reader: Item<'a>,
        wildcard: Option<&Wildcard<'a>>,
    ) -> Result<(), Refusal> {
        if is_required(reader) {
            let reason = format!("only the reader has the attribute {name}, and requires it");
            return Err(("REQUIRED_ATTRIBUTE_ADDED", reason));
        }
        let (kind, valued) = resolve(self.reader, reader);
        if default_of(valued).is_some()
            && (kind.holds("IDREF") || self.keys.is_attribute_field(name.local))
        {
            return Err(("KEY_FIELD_CHANGED", "a new key or reference has a default".to_owned()));
        }
        let Some(wildcard) = wildcard.filter(|each| each.admits(name.namespace)) else {
            return Ok(());
        };
        match self.writer.components.global(Space::Attribute, name) {
            Some(global) if wildcard.process != Process::Skip => self.kept(name, reader, global),
            _ => self.unchecked(name, reader, wildcard),
        }
    }

    /// The writer's wildcard admits the attribute and has no declaration to check it with.
    fn unchecked(
        &self,
        name: Name<'a>,
        reader: Item<'a>,
        wildcard: &Wildcard<'a>,
    ) -> Result<(), Refusal> {
        let (kind, valued) = resolve(self.reader, reader);
        let is_free = kind.accepts(&Simple::any(), self.budget).is_ok()
            && valued.get("fixed").is_none()
            && !self.keys.is_attribute_field(name.local);
        if is_free || wildcard.process == Process::Strict {
            return Ok(());
        }
        let reason =
            format!("the writer's wildcard allows any value for {name}, and the reader does not");
        Err(("ATTRIBUTE_ADDED_UNDER_WILDCARD", reason))
    }
}
