//! Builds the tree of a YAML document from its parser's events, with aliases and merge keys expanded.

use std::collections::{HashMap, HashSet};

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput, Tag};

use super::{Checked, Node, Value, mistake};

const DEPTH_MAX: usize = 64;
/// The memory that the copies for anchors and aliases may take.
const COPIED_BYTES_MAX: usize = 64 << 20;
const MERGE_KEY: &str = "<<";

struct Builder<'a> {
    events: Parser<'a, StrInput<'a>>,
    anchors: HashMap<usize, Node>,
    copied_bytes: usize,
}

pub(super) fn parse(text: &str) -> Checked<Node> {
    let mut builder =
        Builder { events: Parser::new_from_str(text), anchors: HashMap::new(), copied_bytes: 0 };
    let mut root = Node { line: 1, value: Value::Null };
    while let Some(document) = builder.node(0)? {
        match (&root.value, &document.value) {
            (_, Value::Null) => {}
            (Value::Null, _) => root = document,
            _ => return Err(document.wrong("the file must hold a single YAML document")),
        }
    }
    Ok(root)
}

impl<'a> Builder<'a> {
    fn event(&mut self) -> Checked<(Event<'a>, usize)> {
        for event in &mut self.events {
            let (event, span) = event.map_err(|error| {
                mistake(error.marker().line(), format!("invalid YAML: {}", error.info()))
            })?;
            if !matches!(event, Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd) {
                return Ok((event, span.start.line()));
            }
        }
        Ok((Event::StreamEnd, 0))
    }

    /// `None` at the end of a list, a table or the file.
    fn node(&mut self, depth: usize) -> Checked<Option<Node>> {
        let (event, line) = self.event()?;
        check_depth(depth, line)?;
        let (value, anchor, tag) = match event {
            Event::Scalar(text, ScalarStyle::Plain, anchor, None) => match &*text {
                "" | "~" | "null" | "Null" | "NULL" => (Value::Null, anchor, None),
                _ => (Value::Bare(text.into_owned()), anchor, None),
            },
            Event::Scalar(text, _, anchor, tag) => (Value::Quoted(text.into_owned()), anchor, tag),
            Event::SequenceStart(anchor, tag) => {
                let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                (Value::List(items.collect::<Checked<_>>()?), anchor, tag)
            }
            Event::MappingStart(anchor, tag) => (self.table(depth + 1)?, anchor, tag),
            Event::Alias(anchor) => {
                let node = self.anchors.get(&anchor).cloned();
                let node = node.ok_or_else(|| mistake(line, "the alias refers to itself"))?;
                self.count_copy(&node, depth, line)?;
                (node.value, 0, None)
            }
            _ => return Ok(None),
        };
        if tag.as_deref().is_some_and(|Tag { handle, suffix }| handle == "!" || suffix != "str") {
            return Err(mistake(line, "YAML tags are not supported"));
        }
        let node = Node { line, value };
        if anchor != 0 {
            self.count_copy(&node, depth, line)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn table(&mut self, depth: usize) -> Checked<Value> {
        let (mut fields, mut merged, mut seen) = (Vec::new(), Vec::new(), HashSet::new());
        while let Some(key) = self.node(depth)? {
            let name = key.name()?;
            let value = self.node(depth)?.map_or(Value::Null, |node| node.value);
            let node = Node { line: key.line, value };
            if !seen.insert(name.clone()) {
                return Err(key.wrong(format!("duplicate key `{name:.60}`")));
            }
            if name == MERGE_KEY {
                for table in node.items() {
                    merged.extend_from_slice(table.fields()?);
                }
            } else {
                fields.push((name, node));
            }
        }
        fields.extend(merged.into_iter().filter(|(name, _)| seen.insert(name.clone())));
        Ok(Value::Table(fields))
    }

    fn count_copy(&mut self, node: &Node, depth: usize, line: usize) -> Checked<()> {
        check_depth(depth, line)?;
        self.copied_bytes += size_of::<(String, Node)>();
        match &node.value {
            Value::Null => {}
            Value::Quoted(text) | Value::Bare(text) => self.copied_bytes += text.len(),
            Value::List(items) => {
                items.iter().try_for_each(|it| self.count_copy(it, depth + 1, line))?
            }
            Value::Table(fields) => fields.iter().try_for_each(|(key, node)| {
                self.copied_bytes += key.len();
                self.count_copy(node, depth + 1, line)
            })?,
        }
        if self.copied_bytes > COPIED_BYTES_MAX {
            let limit = COPIED_BYTES_MAX >> 20;
            return Err(mistake(line, format!("aliases expand to more than {limit} MiB")));
        }
        Ok(())
    }
}

fn check_depth(depth: usize, line: usize) -> Checked<()> {
    if depth > DEPTH_MAX {
        return Err(mistake(line, format!("nested deeper than {DEPTH_MAX} levels")));
    }
    Ok(())
}
