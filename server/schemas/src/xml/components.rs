//! The global components of a schema and its imports, as nodes of their documents, and the references among them.
//!
//! The documents need not be valid yet: whatever is missing or malformed is `None` or a default.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;

use roxmltree::{Document, Node};

use super::builtin;
use crate::limits::{IMPORT_BYTES_MAX, SCHEMA_BYTES_MAX};

/// The namespace of XML Schema.
pub(super) const XS: &str = "http://www.w3.org/2001/XMLSchema";
/// `maxOccurs="unbounded"`.
pub(super) const UNBOUNDED: u64 = u64::MAX;
/// The text of all documents. One without a target namespace counts once for each namespace that includes it.
const LOADED_BYTES_MAX: usize = IMPORT_BYTES_MAX + 2 * SCHEMA_BYTES_MAX;

/// An expanded name. An absent namespace is empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Name<'a> {
    pub(super) local: &'a str,
    pub(super) namespace: &'a str,
}

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.namespace {
            "" => f.write_str(self.local),
            namespace => write!(f, "{{{namespace}}}{}", self.local),
        }
    }
}

/// A symbol space.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Space {
    Element,
    Attribute,
    Type,
    Group,
    AttributeGroup,
}

/// An element of a schema document, with the target namespace that the document was loaded into.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Item<'a> {
    pub(super) node: Node<'a, 'a>,
    pub(super) namespace: &'a str,
}

impl<'a> Item<'a> {
    /// Its local name, such as `sequence`.
    pub(super) fn tag(self) -> &'a str {
        self.node.tag_name().name()
    }

    /// An attribute without surrounding whitespace.
    pub(super) fn get(self, attribute: &str) -> Option<&'a str> {
        self.node.attribute(attribute).map(str::trim_ascii)
    }

    /// Whether a boolean attribute is true.
    pub(super) fn is(self, attribute: &str) -> bool {
        matches!(self.get(attribute), Some("true" | "1"))
    }

    /// Its children other than annotations.
    pub(super) fn children(self) -> impl Iterator<Item = Self> {
        let children = self.node.children().filter(|node| node.tag_name().namespace() == Some(XS));
        children.map(move |node| Self { node, ..self }).filter(|item| item.tag() != "annotation")
    }

    /// Its first child with one of `tags`.
    pub(super) fn child(self, tags: &[&str]) -> Option<Self> {
        self.children().find(|child| tags.contains(&child.tag()))
    }

    /// The `schema` element of its document.
    pub(super) fn root(self) -> Self {
        Self { node: self.node.document().root_element(), ..self }
    }

    /// `minOccurs` and `maxOccurs`.
    pub(super) fn occurs(self) -> (u64, u64) {
        let count = |attribute| match self.get(attribute) {
            None => 1,
            Some("unbounded") => UNBOUNDED,
            Some(text) => text.parse().unwrap_or(u32::MAX).into(),
        };
        (count("minOccurs"), count("maxOccurs"))
    }

    /// The name that it declares.
    pub(super) fn name(self) -> Name<'a> {
        let default = match self.tag() {
            _ if self.node.parent() == Some(self.root().node) => Some("qualified"),
            "element" => self.root().get("elementFormDefault"),
            "attribute" => self.root().get("attributeFormDefault"),
            _ => Some("qualified"),
        };
        let is_qualified = self.get("form").or(default) == Some("qualified");
        let namespace = if is_qualified { self.namespace } else { "" };
        Name { local: self.get("name").unwrap_or(""), namespace }
    }

    /// The QNames of the types that it refers to.
    pub(super) fn type_names(self) -> impl Iterator<Item = &'a str> {
        let attributes = ["type", "base", "itemType", "memberTypes"].into_iter();
        attributes.filter_map(move |each| self.get(each)).flat_map(str::split_ascii_whitespace)
    }

    /// Expands a QName that refers to a component.
    pub(super) fn expand(self, qname: &'a str) -> Option<Name<'a>> {
        let (namespace, local) = match qname.split_once(':') {
            Some(("xml", local)) => (roxmltree::NS_XML_URI, local),
            Some((prefix, local)) => (self.node.lookup_namespace_uri(Some(prefix))?, local),
            None => (self.node.lookup_namespace_uri(None).unwrap_or(""), qname),
        };
        let is_adopted = namespace.is_empty() && self.root().get("targetNamespace").is_none();
        Some(Name { local, namespace: if is_adopted { self.namespace } else { namespace } })
    }

    /// The symbol space of what it declares or refers to with `ref`.
    pub(super) fn space(self) -> Option<Space> {
        match self.tag() {
            "element" => Some(Space::Element),
            "attribute" => Some(Space::Attribute),
            "simpleType" | "complexType" => Some(Space::Type),
            "group" => Some(Space::Group),
            "attributeGroup" => Some(Space::AttributeGroup),
            _ => None,
        }
    }
}

/// A type definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Type<'a> {
    Builtin(&'a str),
    Defined(Item<'a>),
}

/// For each `include`, `import` and `redefine` element, the index of the document that it refers to.
pub(super) type Links<'a> = HashMap<Node<'a, 'a>, usize>;

/// What the last of some documents declares, with all that it includes and imports.
#[derive(Debug, Default)]
pub(super) struct Components<'a> {
    /// Every element of every loaded document, except annotations.
    pub(super) items: Vec<Item<'a>>,
    globals: BTreeMap<(Space, Name<'a>), Item<'a>>,
    /// What each child of a `redefine` replaces.
    originals: HashMap<Item<'a>, Item<'a>>,
}

impl<'a> Components<'a> {
    /// Loads the last document. `link` gives the target of a directive in the document of an index.
    pub(super) fn load(
        documents: &'a [Document<'a>],
        link: impl Fn(usize, Item<'a>) -> Result<Option<usize>, String>,
    ) -> Result<(Self, Links<'a>), String> {
        let root = |index: usize, adopted: &'a str| {
            let node = documents[index].root_element();
            let namespace = node.attribute("targetNamespace").map_or(adopted, str::trim_ascii);
            (index, Item { node, namespace })
        };
        let mut pending = vec![root(documents.len() - 1, "")];
        let (mut roots, mut seen, mut links) = (Vec::new(), HashSet::new(), Links::new());
        let mut bytes = 0;
        while let Some((index, schema)) = pending.pop() {
            if !seen.insert(schema) {
                continue;
            }
            bytes += documents[index].input_text().len();
            if bytes > LOADED_BYTES_MAX {
                return Err(format!("the includes expand to more than {LOADED_BYTES_MAX} bytes"));
            }
            roots.push((index, schema));
            for directive in schema.children() {
                let adopted = match directive.tag() {
                    "import" => "",
                    "include" | "redefine" => schema.namespace,
                    _ => continue,
                };
                if let Some(target) = link(index, directive)? {
                    links.insert(directive.node, target);
                    pending.push(root(target, adopted));
                }
            }
        }
        // A document follows those that it refers to, so a redefinition follows what it replaces.
        roots.sort_by_key(|(index, _)| *index);
        let mut components = Self::default();
        for (_, schema) in roots {
            components.add(schema);
        }
        Ok((components, links))
    }

    fn add(&mut self, schema: Item<'a>) {
        for child in schema.children() {
            if let Some(space) = child.space() {
                self.globals.entry((space, child.name())).or_insert(child);
            } else if child.tag() == "redefine" {
                for item in child.children() {
                    let original = item
                        .space()
                        .and_then(|space| self.globals.insert((space, item.name()), item));
                    self.originals.extend(original.map(|original| (item, original)));
                }
            }
        }
        let mut next = self.items.len();
        self.items.push(schema);
        while let Some(&item) = self.items.get(next) {
            self.items.extend(item.children());
            next += 1;
        }
    }

    /// Whether an item has one of `tags`, or refers to one of the built-in `types`.
    pub(super) fn uses(&self, tags: &[&str], types: &[&str]) -> bool {
        self.items.iter().any(|item| {
            let mut names = item.type_names().filter_map(|qname| item.expand(qname));
            tags.contains(&item.tag())
                || names.any(|name| name.namespace == XS && types.contains(&name.local))
        })
    }

    /// The global component of that name.
    pub(super) fn global(&self, space: Space, name: Name<'a>) -> Option<Item<'a>> {
        self.globals.get(&(space, name)).copied()
    }

    /// The global components of a symbol space, by name.
    pub(super) fn globals(&self, space: Space) -> impl Iterator<Item = Item<'a>> {
        self.globals.iter().filter(move |(key, _)| key.0 == space).map(|(_, item)| *item)
    }

    /// The component that `from` refers to. In a redefinition, its own name means the original.
    pub(super) fn resolve(&self, from: Item<'a>, space: Space, qname: &'a str) -> Option<Item<'a>> {
        let name = from.expand(qname)?;
        if !self.originals.is_empty() && from.tag() != "element" {
            let mut owners = from.node.ancestors().skip(1).map(|node| Item { node, ..from });
            let owner = owners.find(|owner| owner.space().is_some());
            let owner = owner.filter(|owner| owner.space() == Some(space) && owner.name() == name);
            if let Some(original) = owner.and_then(|owner| self.originals.get(&owner)) {
                return Some(*original);
            }
        }
        self.global(space, name)
    }

    /// What the item's `ref` refers to, or the item itself if it has none.
    pub(super) fn target(&self, item: Item<'a>) -> Item<'a> {
        let resolve = || self.resolve(item, item.space()?, item.get("ref")?);
        resolve().unwrap_or(item)
    }

    /// The type that `from` refers to.
    pub(super) fn resolve_type(&self, from: Item<'a>, qname: &'a str) -> Option<Type<'a>> {
        let name = from.expand(qname)?;
        if name.namespace == XS && builtin::is_a(name.local, builtin::ANY_TYPE) {
            return Some(Type::Builtin(name.local));
        }
        self.resolve(from, Space::Type, qname).map(Type::Defined)
    }

    /// The type that `attribute` names, or else the anonymous type among the item's children.
    pub(super) fn type_in(&self, item: Item<'a>, attribute: &str) -> Option<Type<'a>> {
        match item.get(attribute) {
            Some(qname) => self.resolve_type(item, qname),
            None => item.child(&["simpleType", "complexType"]).map(Type::Defined),
        }
    }

    /// The head of an element's substitution group.
    pub(super) fn head(&self, element: Item<'a>) -> Option<Item<'a>> {
        self.resolve(element, Space::Element, element.get("substitutionGroup")?)
    }
}
