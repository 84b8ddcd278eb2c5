//! Base64 with whitespace inside, as MIME encoders wrap it. XML Schema allows it and the library refuses it.
//!
//! A first pass finds such values by their types; a second validates a copy of the document without that whitespace.

use std::ops::Range;

use quick_xml::events::attributes::Attributes;

/// The values to replace, in document order.
#[derive(Debug, Default)]
pub(super) struct Repairs(Vec<(Range<usize>, String)>);

impl Repairs {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes the `value` of the childless element at `element`, if it is wrapped.
    pub(super) fn add_element(&mut self, text: &str, element: Range<usize>, value: &str) {
        let range =
            || Some(tag_end(text, element.start)? + 1..text.get(..element.end)?.rfind('<')?);
        self.0.extend(unwrapped(value).and_then(|value| Some((range()?, value))));
    }

    /// Notes the `value` of the attribute at `index` in the tag at `start`, if it is wrapped.
    pub(super) fn add_attribute(&mut self, text: &str, start: usize, index: usize, value: &str) {
        let range = || {
            let tag = text.get(start..tag_end(text, start)?)?;
            let mut attributes = Attributes::new(tag, tag.find([' ', '\t', '\r', '\n'])?);
            let all = attributes.with_checks(false).map_while(Result::ok);
            let raw =
                all.filter(|each| each.key.as_namespace_binding().is_none()).nth(index)?.value;
            let offset = raw.as_ptr().addr().checked_sub(text.as_ptr().addr())?;
            Some(offset..offset + raw.len())
        };
        self.0.extend(unwrapped(value).and_then(|value| Some((range()?, value))));
    }

    /// The document with the values replaced.
    pub(super) fn apply(&self, text: &str) -> Option<String> {
        let (mut out, mut end) = (String::with_capacity(text.len()), 0);
        for (range, value) in &self.0 {
            out.push_str(text.get(end..range.start)?);
            out.push_str(value);
            end = range.end;
        }
        Some(out + text.get(end..)?)
    }
}

/// The value without whitespace, if it has some inside and nothing but the Base64 alphabet.
pub(super) fn unwrapped(value: &str) -> Option<String> {
    value.split_ascii_whitespace().nth(1)?;
    let joined: String = value.split_ascii_whitespace().collect();
    joined
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte))
        .then_some(joined)
}

/// The offset of the `>` of the tag at `start`.
fn tag_end(text: &str, start: usize) -> Option<usize> {
    let mut quote = None;
    let length = text.get(start..)?.bytes().position(|byte| {
        match quote {
            None if byte == b'"' || byte == b'\'' => quote = Some(byte),
            Some(open) if open == byte => quote = None,
            _ => {}
        }
        quote.is_none() && byte == b'>'
    })?;
    Some(start + length)
}
