//! The documents of one schema: how locations find them, and the text that the library gets.
//!
//! Invariant: every location that the library sees is `memory:INDEX`. It would look others up in the file system.

use std::collections::HashMap;
use std::ops::Range;

use roxmltree::{Document, NS_XML_URI, Node};

use super::components::{Components, Item, Links, XS};
use super::cost::{self, Ambiguity};
use super::{document, pattern};
use crate::format::Import;

/// The scheme of rewritten locations.
pub(super) const SCHEME: &str = "memory:";

/// The attributes of the `xml:` namespace (XML 1.0 sections 2.10 and 2.12, XML Base, xml:id).
const XML_SCHEMA: &str = r#"<schema xmlns="http://www.w3.org/2001/XMLSchema" targetNamespace="http://www.w3.org/XML/1998/namespace">
<attribute name="lang"><simpleType><union memberTypes="language">
<simpleType><restriction base="string"><enumeration value=""/></restriction></simpleType>
</union></simpleType></attribute>
<attribute name="space"><simpleType><restriction base="NCName">
<enumeration value="default"/><enumeration value="preserve"/>
</restriction></simpleType></attribute>
<attribute name="base" type="anyURI"/>
<attribute name="id" type="ID"/>
<attributeGroup name="specialAttrs">
<attribute ref="xml:base"/><attribute ref="xml:lang"/><attribute ref="xml:space"/><attribute ref="xml:id"/>
</attributeGroup>
</schema>"#;

/// One schema document.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Source {
    /// The name of its reference.
    pub(super) name: String,
    text: String,
    /// The replacements that give the library's text, in order.
    edits: Vec<(Range<usize>, String)>,
}

impl Source {
    fn new(name: &str, text: &str) -> Self {
        Self { name: name.to_owned(), text: document::without_doctype(text), edits: Vec::new() }
    }

    /// The text with resolved locations and translated patterns.
    pub(super) fn rewritten(&self) -> String {
        let (mut out, mut end) = (String::with_capacity(self.text.len()), 0);
        for (range, replacement) in &self.edits {
            out.push_str(&self.text[end..range.start]);
            out.push_str(replacement);
            end = range.end;
        }
        out + &self.text[end..]
    }
}

/// A schema whose references resolve and whose expansion is bounded.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// Each follows those that it refers to; the schema itself is last.
    pub(super) documents: Vec<Source>,
    /// The original of each translated pattern, for messages.
    pub(super) patterns: HashMap<String, String>,
    /// The translation of each pattern whose counts the library does not check.
    pub(super) uncounted: HashMap<String, String>,
    /// The content models that are costly to match.
    pub(super) ambiguity: Ambiguity,
    /// Whether it mentions `base64Binary`.
    pub(super) has_base64: bool,
    /// Whether it mentions `anyURI`.
    pub(super) has_uri: bool,
    /// Whether it has list types, whose items the library holds in memory.
    pub(super) has_lists: bool,
    /// Whether it has identity constraints or IDs, whose values the library holds in memory.
    pub(super) has_keys: bool,
    /// For a fragment, what it lacks. It is then neither measured nor compiled.
    pub(super) incomplete: Option<String>,
    /// An estimate of the compiled schema's memory.
    pub(super) compiled_bytes: usize,
}

impl Sources {
    /// Resolves and measures a schema.
    pub(super) fn new(text: &str, imports: &[Import<'_>]) -> Result<Self, String> {
        let mut sources = Self::default();
        if imports
            .iter()
            .map(|import| import.text)
            .chain([text])
            .any(|text| text.contains(NS_XML_URI))
        {
            sources.documents.push(Source::new("xml.xsd", XML_SCHEMA));
        }
        sources
            .documents
            .extend(imports.iter().map(|import| Source::new(import.name, import.text)));
        sources.documents.push(Source::new("the schema", text));

        let trees = sources.trees()?;
        let (components, links) = sources.components(&trees)?;
        if let Some(namespace) = cost::check_references(&components)? {
            let incomplete = Some(format!(
                "the schema is a fragment: it uses the namespace \"{namespace}\", which none of its references defines"
            ));
            return Ok(Self { incomplete, ..sources });
        }
        let has_lists = components.uses(&["list"], &["NMTOKENS", "IDREFS", "ENTITIES"]);
        let has_keys = components.uses(&["key", "keyref", "unique"], &["ID", "IDREF"]);
        let mut measured = cost::measure(&components)?;
        let mut translator = pattern::Translator::default();
        let edits = edits(&trees, &components, &links, &mut translator)?;
        measured.work.add_patterns(translator.compiled_bytes())?;
        for (source, edits) in sources.documents.iter_mut().zip(edits) {
            source.edits = edits;
        }
        sources.compiled_bytes = measured.bytes + translator.compiled_bytes();
        let mentions = |name| sources.documents.iter().any(|each| each.text.contains(name));
        (sources.has_base64, sources.has_uri) = (mentions("base64Binary"), mentions("anyURI"));
        (sources.has_lists, sources.has_keys) = (has_lists, has_keys);
        sources.uncounted = translator.uncounted;
        sources.ambiguity = measured.ambiguity;
        sources.patterns = translator.originals;
        Ok(sources)
    }

    /// The schema without its DOCTYPE.
    pub(super) fn main_text(&self) -> &str {
        self.documents.last().map_or("", |source| &source.text)
    }

    /// Parses every document.
    pub(super) fn trees(&self) -> Result<Vec<Document<'_>>, String> {
        let mut trees = Vec::with_capacity(self.documents.len());
        for (index, source) in self.documents.iter().enumerate() {
            let is_main = index + 1 == self.documents.len();
            let locate = |reason: String| {
                if is_main { reason } else { format!("in {}: {reason}", source.name) }
            };
            let tree = document::parse(&source.text).map_err(locate)?;
            if !tree.root_element().has_tag_name((XS, "schema")) {
                return Err(locate(format!("the root element is not {{{XS}}}schema")));
            }
            trees.push(tree);
        }
        Ok(trees)
    }

    /// Indexes the result of [`Self::trees`].
    pub(super) fn components<'a>(
        &self,
        trees: &'a [Document<'a>],
    ) -> Result<(Components<'a>, Links<'a>), String> {
        let imports = &self.documents[..self.documents.len() - 1];
        let mut paths: HashMap<String, Vec<usize>> = HashMap::new();
        // One document can have several names. Its first entry stands for all.
        let (mut by_text, mut firsts) = (HashMap::new(), Vec::new());
        for (index, each) in imports.iter().enumerate() {
            paths.entry(join("", &each.name)).or_default().push(index);
            firsts.push(*by_text.entry(each.text.as_str()).or_insert(index));
        }
        let target = |tree: &'a Document<'a>| {
            tree.root_element().attribute("targetNamespace").map(str::trim_ascii)
        };
        // The last document of a namespace is the one that includes the others.
        let namespaces: HashMap<_, _> = (0..imports.len())
            .filter(|at| firsts[*at] == *at)
            .map(|at| (target(&trees[at]), at))
            .collect();
        Components::load(trees, |from, directive| {
            let location = directive.get("schemaLocation");
            let by_location = location.and_then(|location| {
                let names = ["", &self.documents[from].name].map(|base| join(base, location));
                let named = names.iter().filter_map(|name| paths.get(name)).flatten();
                // A document's own references are the nearest before it.
                named.max_by_key(|index| (**index < from, **index))
            });
            let by_namespace =
                namespaces.get(&directive.get("namespace")).filter(|_| directive.tag() == "import");
            match (by_location.or(by_namespace), location) {
                (None, Some(location)) => Err(format!(
                    "schemaLocation \"{location}\" is not among the references; register that \
                     schema and refer to it under this name"
                )),
                (found, _) => Ok(found.map(|index| firsts[*index])),
            }
        })
    }
}

/// Resolves a relative location against the name of the document that has it.
fn join(base: &str, location: &str) -> String {
    let mut segments: Vec<&str> = base.split('/').collect();
    segments.pop();
    for segment in location.split('/') {
        match segment {
            "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}

type Edits = Vec<(Range<usize>, String)>;

/// The replacements in each document.
fn edits<'a>(
    trees: &'a [Document<'a>],
    components: &Components<'a>,
    links: &Links<'a>,
    translator: &mut pattern::Translator,
) -> Result<Vec<Edits>, String> {
    let mut by_root: HashMap<Node<'a, 'a>, Edits> = HashMap::new();
    for &item in &components.items {
        let edit = match (links.get(&item.node), item.node.attribute("value")) {
            (Some(index), _) => set(item, "schemaLocation", &format!("{SCHEME}{index}")),
            (None, Some(value)) if item.tag() == "pattern" => {
                set(item, "value", &translator.add(value)?)
            }
            _ if item.get("schemaLocation").is_some() => {
                return Err(format!("xs:{} with a schemaLocation is not allowed here", item.tag()));
            }
            _ => continue,
        };
        let edit = edit.ok_or("not well-formed XML")?;
        by_root.entry(item.root().node).or_default().push(edit);
    }
    let of = |tree: &'a Document<'a>| {
        let mut edits = by_root.remove(&tree.root_element()).unwrap_or_default();
        edits.sort_by_key(|(range, _)| range.start);
        edits.dedup();
        edits
    };
    Ok(trees.iter().map(of).collect())
}

/// The edit that sets an attribute to a value that needs no escaping.
fn set(item: Item<'_>, name: &str, value: &str) -> Option<(Range<usize>, String)> {
    let text = item.node.document().input_text();
    let find = |from: usize, any_of: &[char]| Some(from + text.get(from..)?.find(any_of)?);
    match item.node.attribute_node(name) {
        Some(attribute) => {
            let open = find(attribute.position(), &['"', '\''])?;
            let close = find(open + 1, &[char::from(text.as_bytes()[open])])?;
            Some((open + 1..close, value.to_owned()))
        }
        None => {
            let at = find(item.node.range().start, &[' ', '\t', '\r', '\n', '/', '>'])?;
            Some((at..at, format!(" {name}=\"{value}\"")))
        }
    }
}
