//! Bounds what the library makes of a schema, before it sees the schema.
//!
//! The library copies a group into each place that refers to it, unrolls counts up to 16 and keeps a counter for
//! larger ones. Where the same children can be counted in several ways, as in `(a{1,99}){1,99}`, it tracks every
//! way. It also accepts some undefined names until a document needs them; here they are errors.

mod work;

use std::collections::{HashMap, HashSet};

use self::work::{Shape, Work};
use super::components::{Components, Item, Space, Type, UNBOUNDED};

/// The nesting of groups and derivations, through references.
const DEPTH_MAX: usize = 200;
/// The particles of one type, with groups and small counts expanded.
const PARTICLES_MAX: u64 = 10_000;
/// The attributes, attribute groups and simple types that one type expands to.
const PARTS_MAX: u64 = 5_000;
/// The particles, parts and facets that all types expand to.
const TOTAL_MAX: u64 = 1_000_000;
/// The product of nested counts that can count the same children.
const WAYS_MAX: u64 = 10_000;
/// Up to this many ways are not charged to a payload.
const WAYS_FREE: u64 = 32;
/// The largest count that the library unrolls.
const UNROLLED_MAX: u64 = 16;
/// Estimates of compiled sizes.
const SCHEMA_BYTES: usize = 100_000;
const ITEM_BYTES: usize = 1_000;
const EXPANDED_BYTES: usize = 200;

/// The content models in which the work for a child grows with the children before it.
#[derive(Debug, Default)]
pub(super) struct Ambiguity {
    /// The largest [`Cost::counted`] among them.
    counted: u64,
    /// The largest [`Cost::spare_ways`], or 0 if there is no such model.
    spare_ways: u64,
    /// Whether nested counters multiply.
    is_nested: bool,
    /// The local names of their children.
    names: HashSet<String>,
    /// Whether other names can match, by a wildcard or substitution.
    is_open: bool,
}

impl Ambiguity {
    /// The ways that the library may track at the child of that position.
    pub(super) fn work(&self, name: &str, position: u64) -> u64 {
        if self.spare_ways == 0 || !(self.is_open || self.names.contains(name)) {
            return 0;
        }
        let reached = if self.is_nested { position.saturating_mul(position) } else { position };
        self.counted.min(reached).max(1).saturating_mul(self.spare_ways)
    }
}

/// The result of [`measure`].
#[derive(Debug)]
pub(super) struct Measured {
    /// An estimate of the compiled schema's memory, without patterns.
    pub(super) bytes: usize,
    pub(super) ambiguity: Ambiguity,
    /// An estimate of the time to compile it, without patterns.
    pub(super) work: Work,
}

/// Checks that the expansion is within the limits. All references must resolve.
pub(super) fn measure(components: &Components<'_>) -> Result<Measured, String> {
    let mut work = Work::default();
    let substitutes = work::substitutes(components, &mut work)?;
    let mut meter = Meter { components, known: HashMap::new(), substitutes };
    let (mut ambiguity, mut total) = (Ambiguity::default(), 0);
    let mut ambiguous = Vec::new();
    for &item in &components.items {
        work.add_item(&mut meter, item).map_err(|reason| locate(item, &reason))?;
        if !matches!(item.tag(), "complexType" | "simpleType" | "group" | "attributeGroup")
            || item.get("ref").is_some()
        {
            continue;
        }
        let cost = meter.cost(item, 0).map_err(|reason| locate(item, &reason))?;
        total += cost.particles + cost.parts + cost.facets;
        if total > TOTAL_MAX {
            return Err(too_large());
        } else if cost.ways() > WAYS_FREE {
            ambiguity.counted = ambiguity.counted.max(cost.counted);
            ambiguity.spare_ways = ambiguity.spare_ways.max(cost.spare_ways());
            ambiguity.is_nested |= cost.is_nested;
            ambiguous.push(item);
        }
    }
    collect_names(components, ambiguous, &mut ambiguity);
    let expanded = usize::try_from(total).unwrap_or(usize::MAX) * EXPANDED_BYTES;
    let bytes = SCHEMA_BYTES + components.items.len() * ITEM_BYTES + expanded;
    Ok(Measured { bytes, ambiguity, work })
}

fn too_large() -> String {
    "the schema is too large with its groups and base types expanded".to_owned()
}

fn locate(item: Item<'_>, reason: &str) -> String {
    let line = item.node.document().text_pos_at(item.node.range().start).row;
    let name = item.get("name").map(|name| format!(" \"{name}\"")).unwrap_or_default();
    format!("xs:{}{name} at line {line}: {reason}", item.tag())
}

/// Checks that all references resolve, except those into a namespace that is imported without a document.
/// Returns such a namespace, if one is used.
pub(super) fn check_references<'a>(components: &Components<'a>) -> Result<Option<&'a str>, String> {
    let tagged = |tag| components.items.iter().filter(move |item| item.tag() == tag);
    let mut absent: HashSet<_> =
        tagged("import").map(|item| item.get("namespace").unwrap_or("")).collect();
    tagged("schema").for_each(|schema| _ = absent.remove(schema.namespace));
    let mut needed = None;
    for &item in &components.items {
        let types =
            item.type_names().filter(|qname| components.resolve_type(item, qname).is_none());
        let others = [("ref", item.space()), ("substitutionGroup", Some(Space::Element))];
        let others = others.into_iter().filter_map(|(attribute, space)| {
            let qname = item.get(attribute)?;
            components.resolve(item, space?, qname).is_none().then_some(("", qname))
        });
        for (kind, qname) in types.map(|qname| ("the type ", qname)).chain(others) {
            match item.expand(qname) {
                Some(name) if absent.contains(name.namespace) => needed = Some(name.namespace),
                _ => return Err(locate(item, &format!("{kind}{qname} is not defined"))),
            }
        }
    }
    Ok(needed)
}

fn collect_names<'a>(components: &Components<'a>, mut pending: Vec<Item<'a>>, out: &mut Ambiguity) {
    if pending.is_empty() {
        return;
    }
    let heads: HashSet<_> =
        components.globals(Space::Element).filter_map(|each| components.head(each)).collect();
    let mut seen = HashSet::new();
    while let Some(item) = pending.pop() {
        let item = components.target(item);
        if !seen.insert(item) {
            continue;
        }
        out.is_open |= item.tag() == "any" || heads.contains(&item);
        if item.tag() == "element" {
            out.names.insert(item.name().local.to_owned());
            continue;
        }
        pending.extend(item.children());
        if let Some(Type::Defined(base)) = components.type_in(item, "base") {
            pending.push(base);
        }
    }
}

/// What an item expands to.
#[derive(Debug, Clone, Copy, Default)]
struct Cost {
    particles: u64,
    shape: Shape,
    parts: u64,
    facets: u64,
    /// The simple types among the parts.
    members: u64,
    /// Whether some of its values are not strings.
    is_parsed: bool,
    /// Whether it needs at least one child.
    is_required: bool,
    /// If a loop in it can match all of its children, the product of the counts of such loops; else 0.
    exposed: u64,
    /// The most ways in which it counts the same children.
    counted: u64,
    /// Whether `counted` is the product of several counters.
    is_nested: bool,
    /// The sum and the largest of the counts of loops whose body can be empty.
    empty_sum: u64,
    empty_max: u64,
}

impl Cost {
    /// The library keeps one counter over an empty body as a range, and enumerates the others.
    fn spare_ways(self) -> u64 {
        (self.empty_sum - self.empty_max).max(1)
    }

    fn ways(self) -> u64 {
        self.counted.max(1).saturating_mul(self.spare_ways())
    }

    /// Two items in sequence.
    fn then(self, next: Self) -> Self {
        let alone = |one: Self, other: Self| if other.is_required { 0 } else { one.exposed };
        Self {
            particles: self.particles + next.particles,
            shape: self.shape.join(next.shape),
            members: self.members + next.members,
            is_parsed: self.is_parsed || next.is_parsed,
            parts: self.parts + next.parts,
            facets: self.facets + next.facets,
            is_required: self.is_required || next.is_required,
            exposed: alone(self, next).max(alone(next, self)),
            counted: self.counted.max(next.counted),
            is_nested: self.is_nested || next.is_nested,
            empty_sum: self.empty_sum.saturating_add(next.empty_sum),
            empty_max: self.empty_max.max(next.empty_max),
        }
    }

    /// Two alternatives.
    fn or(self, other: Self) -> Self {
        let both = self.then(other);
        Self {
            is_required: self.is_required && other.is_required,
            exposed: self.exposed.max(other.exposed),
            ..both
        }
    }

    fn repeat(mut self, (min, max): (u64, u64)) -> Self {
        let (copies, count) = match max {
            UNBOUNDED if min > UNROLLED_MAX => (2, min),
            UNBOUNDED => (min + 1, 1),
            0..=UNROLLED_MAX => (max.max(1), 1),
            _ => (if min > UNROLLED_MAX { 1 } else { min + 1 }, max),
        };
        self.particles = self.particles.saturating_mul(copies);
        self.shape = self.shape.repeat((min, max));
        self.empty_sum = self.empty_sum.saturating_mul(copies);
        if max > 1 {
            let own = if self.is_required { count } else { 1 };
            if own < count {
                self.empty_sum = self.empty_sum.saturating_add(count);
                self.empty_max = self.empty_max.max(count);
            }
            let product = self.exposed.max(1).saturating_mul(own);
            if self.exposed > 0 {
                self.counted = self.counted.max(product);
                self.is_nested |= self.exposed > 1 && own > 1;
            }
            self.exposed = product;
        }
        self.is_required &= min > 0;
        self
    }

    fn check(self) -> Result<Self, String> {
        if self.particles > PARTICLES_MAX {
            Err(format!("the content model expands to more than {PARTICLES_MAX} particles"))
        } else if self.parts > PARTS_MAX || self.facets > TOTAL_MAX {
            Err(format!("it expands to more than {PARTS_MAX} attributes or member types"))
        } else if (self.is_nested || self.spare_ways() > 1) && self.ways() > WAYS_MAX {
            Err(format!(
                "its maxOccurs values can count the same elements in more than {WAYS_MAX} ways; \
                 use \"unbounded\""
            ))
        } else {
            Ok(self)
        }
    }
}

struct Meter<'c, 'a> {
    components: &'c Components<'a>,
    /// The cost of each definition.
    known: HashMap<Item<'a>, Cost>,
    /// The number of elements that can replace each head.
    substitutes: HashMap<Item<'a>, u64>,
}

impl<'a> Meter<'_, 'a> {
    fn cost(&mut self, item: Item<'a>, depth: usize) -> Result<Cost, String> {
        let none = Cost::default();
        match item.tag() {
            "element" | "any" => {
                let substitutes = self.substitutes.get(&self.components.target(item));
                let shape = Shape::term(item, substitutes.copied().unwrap_or(0));
                return Cost { particles: 1, shape, is_required: true, ..none }
                    .repeat(item.occurs())
                    .check();
            }
            "attribute" | "anyAttribute" => return Ok(Cost { parts: 1, ..none }),
            "enumeration" | "pattern" => return Ok(Cost { facets: 1, ..none }),
            _ => {}
        }
        if let Some(known) = self.known.get(&item) {
            return Ok(*known);
        } else if depth > DEPTH_MAX {
            return Err("its groups or base types are circular or nested too deeply".to_owned());
        }
        let mut inner: Option<Cost> = None;
        for part in self.parts(item) {
            let mut cost = self.cost(part, depth + 1)?;
            if item.tag() == "restriction" && part.tag() == "complexType" {
                // A restriction replaces the content model, and is compared with it.
                let Cost { parts, members, is_parsed, .. } = cost;
                cost = Cost {
                    parts,
                    members,
                    is_parsed,
                    facets: cost.facets + cost.particles,
                    ..none
                };
            }
            let join = if item.tag() == "choice" { Cost::or } else { Cost::then };
            inner = Some(inner.map_or(cost, |inner| join(inner, cost)).check()?);
        }
        let mut cost = inner.unwrap_or(none);
        cost.is_parsed |= work::is_parsed(self.components, item);
        cost.members += u64::from(item.tag() == "simpleType");
        match item.tag() {
            "all" => cost.shape = cost.shape.group(item, work::overlaps(self.components, item)),
            "sequence" | "choice" => cost.shape = cost.shape.group(item, 0),
            _ => {}
        }
        match item.tag() {
            "sequence" | "choice" | "all" | "group" => {
                cost.particles += 1;
                cost = cost.repeat(item.occurs());
            }
            "simpleType" | "attributeGroup" => cost.parts += 1,
            _ => {}
        }
        if item.get("name").is_some() {
            self.known.insert(item, cost.check()?);
        }
        cost.check()
    }

    /// The definitions that an item refers to, then its children.
    fn parts(&self, item: Item<'a>) -> Vec<Item<'a>> {
        let types =
            ["base", "itemType", "memberTypes"].into_iter().filter_map(|each| item.get(each));
        let defined = |qname| match self.components.resolve_type(item, qname)? {
            Type::Defined(definition) => Some(definition),
            Type::Builtin(_) => None,
        };
        let target = Some(self.components.target(item)).filter(|target| *target != item);
        let types = types.flat_map(str::split_ascii_whitespace).filter_map(defined);
        types.chain(target).chain(item.children()).collect()
    }
}
