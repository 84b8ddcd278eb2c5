//! Properties on generated input. `PROPTEST_CASES` and `PROPTEST_RNG_SEED` make a run longer or different.

use std::cell::Cell;
use std::hash::{DefaultHasher, Hash, Hasher};

use proptest::prelude::{Strategy, any};
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestRunner};
use proptest::{collection, prop_assert, sample};

use super::{XSI, Xml, document, findings, parse_with, simple, simple_root};
use crate::format::Format;
use crate::xml::pattern;

fn run<S: Strategy>(cases: u32, strategy: S, test: impl Fn(S::Value) -> Result<(), TestCaseError>) {
    let mut config = Config { failure_persistence: None, ..Config::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = cases;
    }
    if std::env::var_os("PROPTEST_RNG_SEED").is_none() {
        config.rng_seed = RngSeed::Fixed(32);
    }
    TestRunner::new(config).run(&strategy, test).unwrap_or_else(|error| panic!("{error}"));
}

const TYPES: &[&str] = &[
    "string",
    "token",
    "normalizedString",
    "int",
    "long",
    "byte",
    "unsignedByte",
    "decimal",
    "double",
    "float",
    "boolean",
    "date",
    "NCName",
    "NMTOKEN",
    "NMTOKENS",
    "ID",
    "IDREF",
    "positiveInteger",
    "anyURI",
    "string maxLength=1",
    "string maxLength=3",
    "token maxLength=1",
    "token minLength=1",
    "string minLength=2",
    "string enumeration=a",
    "token enumeration=a",
    "string enumeration=a enumeration=1",
    "string pattern=[a-z]",
    "token pattern=[a-z]",
    "int pattern=[0-9]",
    "int enumeration=1",
    "int minExclusive=0",
    "int maxInclusive=1",
    "decimal fractionDigits=0",
    "decimal totalDigits=1",
    "decimal maxExclusive=1.5",
    "double maxInclusive=1",
    "string whiteSpace=collapse length=1",
    "date minInclusive=2026-01-01",
];
const LITERALS: &[&str] = &[
    "",
    " ",
    "a",
    " a ",
    "b",
    "abcd",
    "a b",
    "0",
    "1",
    " 1",
    "01",
    "+1",
    "-1",
    "1.0",
    "1.5",
    "200",
    "3000000000",
    "1e3",
    "NaN",
    "true",
    "2026-01-01",
    "2020-01-01",
];
const OCCURS: &[(u64, u64)] =
    &[(1, 1), (1, 1), (1, 1), (0, 1), (0, 1), (0, 2), (1, 3), (2, 2), (0, 9), (1, 9), (2, 9)];

/// Decides by place, so that two dice with one `seed` build schemas that differ in a few places.
#[derive(Clone, Copy)]
struct Dice {
    seed: u64,
    change: Option<u64>,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Dice {
    fn pick<T: Copy>(self, place: &str, what: &str, options: &[T]) -> T {
        let change = self.change.filter(|change| hash((change, place, what)).is_multiple_of(9));
        options[usize::try_from(hash((self.seed, change, place, what)) % options.len() as u64)
            .unwrap()]
    }

    fn kind(self, place: &str) -> &'static str {
        match place.len() {
            1 => self.pick(place, "kind", &["sequence", "sequence", "choice"]),
            2 | 3 => self.pick(
                place,
                "kind",
                &["sequence", "choice", "element", "element", "element", "", "any"],
            ),
            _ => self.pick(place, "kind", &["element", "element", ""]),
        }
    }

    fn particle(self, place: &str) -> String {
        let (min, max) = self.pick(place, "occurs", OCCURS);
        let occurs = format!("minOccurs='{min}' maxOccurs='{max}'").replace("'9'", "'unbounded'");
        match self.kind(place) {
            "" => String::new(),
            "any" => {
                let process = self.pick(place, "process", &["skip", "lax"]);
                format!("<xs:any namespace='urn:{place}' processContents='{process}' {occurs}/>")
            }
            "element" => {
                let extra =
                    self.pick(place, "extra", &["", "", "", "nillable='true'", "default='1'"]);
                let kind =
                    if extra.contains("default") { "int" } else { self.pick(place, "type", TYPES) };
                format!("<xs:element name='{place}' {occurs} {extra}>{}</xs:element>", simple(kind))
            }
            group => {
                let children: String =
                    (0..3).map(|index| self.particle(&format!("{place}{index}"))).collect();
                format!("<xs:{group} {occurs}>{children}</xs:{group}>")
            }
        }
    }

    fn schema(self) -> String {
        let usage = self.pick("@", "use", &["optional", "required", "prohibited"]);
        let attribute = format!(
            "<xs:attribute name='a' use='{usage}'>{}</xs:attribute>",
            simple(self.pick("@", "type", TYPES))
        );
        let wildcard =
            self.pick("@", "any", &["", "", "<xs:anyAttribute processContents='skip'/>"]);
        let mixed = self.pick("r", "mixed", &[false, false, true]);
        let unique =
            "<xs:unique name='u'><xs:selector xpath='e0|e1'/><xs:field xpath='.'/></xs:unique>";
        let unique = self.pick("r", "unique", &["", "", unique]);
        let content = self.particle("e") + &attribute + wildcard;
        document(
            "",
            &format!(
                "<xs:element name='r'><xs:complexType mixed='{mixed}'>{content}</xs:complexType>{unique}</xs:element>"
            ),
        )
    }
}

/// Writes documents that are likely to be valid under the schema of `dice`.
struct Author<'a> {
    dice: Dice,
    state: u64,
    /// For each of [`TYPES`], the literals that it accepts.
    literals: &'a [Vec<&'static str>],
}

impl Author<'_> {
    fn below(&mut self, count: usize) -> usize {
        self.state = hash(self.state);
        usize::try_from(self.state % count as u64).unwrap()
    }

    fn literal(&mut self, kind: &str) -> &'static str {
        let literals = &self.literals[TYPES.iter().position(|each| *each == kind).unwrap()];
        literals[self.below(literals.len())]
    }

    fn children(&mut self, place: &str) -> String {
        let (min, max) = self.dice.pick(place, "occurs", OCCURS);
        let count = [min, min, min + 1, max.min(4)][self.below(4)].min(max);
        (0..count).map(|_| self.occurrence(place)).collect()
    }

    fn occurrence(&mut self, place: &str) -> String {
        match self.dice.kind(place) {
            "" => String::new(),
            "any" => format!("<x xmlns='urn:{place}'><r xmlns=''/></x>")
                .replace("<r xmlns=''/>", ["", "<r xmlns=''/>"][self.below(8) / 7]),
            "element" => match self.dice.pick(place, "extra", &["", "", "", "nil", "default"]) {
                "nil" if self.below(2) == 0 => format!("<{place} xsi:nil='true'/>"),
                "default" => format!("<{place}>{}</{place}>", ["", "2"][self.below(2)]),
                _ => format!(
                    "<{place}>{}</{place}>",
                    self.literal(self.dice.pick(place, "type", TYPES))
                ),
            },
            "choice" => {
                let index = self.below(3);
                self.children(&format!("{place}{index}"))
            }
            _ => (0..3).map(|index| self.children(&format!("{place}{index}"))).collect(),
        }
    }

    fn document(&mut self) -> String {
        let value = format!("a='{}'", self.literal(self.dice.pick("@", "type", TYPES)));
        let attribute = ["", &value, &value, "a='?' b=''"][self.below(4)];
        let text = ["", "", "", "text"][self.below(4)];
        format!("<r {XSI} {attribute}>{text}{}</r>", self.children("e"))
    }
}

fn simple_schemas() -> (Vec<Xml>, Vec<Vec<&'static str>>) {
    let schemas: Vec<_> = TYPES.iter().map(|spec| super::schema(&simple_root(spec))).collect();
    let accepted = |(schema, spec): (&Xml, &&str)| {
        let is_valid = |text: &&str| schema.validate(format!("<r>{text}</r>").as_bytes()).is_ok();
        if *spec == "IDREF" {
            vec!["a"]
        } else {
            LITERALS.iter().copied().filter(is_valid).collect()
        }
    };
    let literals = schemas.iter().zip(TYPES).map(accepted).collect();
    (schemas, literals)
}

#[test]
fn a_compatible_simple_type_accepts_the_writers_literals() {
    let (schemas, literals) = simple_schemas();
    let mut compatible = 0;
    for (old, writer) in schemas.iter().enumerate() {
        for (new, _) in
            schemas.iter().enumerate().filter(|(_, reader)| findings(reader, writer).is_empty())
        {
            compatible += 1;
            let lost = literals[old].iter().find(|each| !literals[new].contains(each));
            assert_eq!(lost, None, "{} -> {}", TYPES[old], TYPES[new]);
        }
    }
    assert!(compatible > 4 * TYPES.len(), "{compatible} compatible pairs prove little");
}

#[test]
fn fuzz_a_compatible_reader_accepts_the_writers_documents() {
    let (_, literals) = simple_schemas();
    let checked = Cell::new(0);
    run(40, any::<u64>(), |seed| {
        let dice = Dice { seed, change: None };
        let Ok(writer) = parse_with(&dice.schema(), &[]) else { return Ok(()) };
        let again = findings(&parse_with(&(dice.schema() + " "), &[]).unwrap(), &writer);
        prop_assert!(again.is_empty(), "{again}\n{}", writer.text());
        let mut author = Author { dice, state: seed, literals: &literals };
        let mut documents: Vec<_> = (0..24).map(|_| author.document()).collect();
        documents.retain(|each| writer.validate(each.as_bytes()).is_ok());
        for change in 0..8 {
            let text = Dice { seed, change: Some(seed ^ change) }.schema();
            let Ok(reader) = parse_with(&text, &[]) else { continue };
            if text == writer.text() || !findings(&reader, &writer).is_empty() {
                continue;
            }
            for each in &documents {
                let verdict = reader.validate(each.as_bytes());
                prop_assert!(verdict.is_ok(), "{verdict:?}\n{each}\n{}\n{text}", writer.text());
                checked.set(checked.get() + 1);
            }
        }
        Ok(())
    });
    assert!(checked.get() >= 20, "{} documents prove little", checked.get());
}

/// Replaces, removes or copies short stretches.
fn damage(text: &str, edits: &[(usize, usize, u8)]) -> Vec<u8> {
    let mut bytes = text.as_bytes().to_vec();
    for &(to, from, byte) in edits {
        let (to, from) = (to % bytes.len(), from % bytes.len());
        match byte % 3 {
            0 => bytes[to] = byte,
            1 => bytes[to] = bytes[from],
            _ => {
                _ = bytes
                    .splice(to..to, bytes[from..bytes.len().min(from + usize::from(byte))].to_vec())
            }
        }
    }
    bytes
}

#[test]
fn fuzz_damaged_input_does_not_panic() {
    let (_, literals) = simple_schemas();
    let edits = collection::vec(any::<(usize, usize, u8)>(), 1..3);
    run(100, (any::<u64>(), edits), |(seed, edits)| {
        let dice = Dice { seed, change: None };
        let Ok(schema) = parse_with(&dice.schema(), &[]) else { return Ok(()) };
        let payload = damage(&Author { dice, state: seed, literals: &literals }.document(), &edits);
        match schema.validate(&payload) {
            Ok(()) => prop_assert!(
                roxmltree::Document::parse(std::str::from_utf8(&payload).unwrap()).is_ok()
            ),
            Err(violation) => prop_assert!(!violation.reason.contains("library failed")),
        }
        match parse_with(&String::from_utf8_lossy(&damage(schema.text(), &edits)), &[]) {
            Ok(damaged) => prop_assert!(
                damaged.identity() != schema.identity() || findings(&damaged, &schema).is_empty()
            ),
            Err(error) => prop_assert!(!error.contains("library failed")),
        }
        Ok(())
    });
}

#[test]
fn fuzz_a_translated_pattern_compiles() {
    let pieces =
        r"a z é - ^ $ . | ( ) [ ] [^ -[ ? * {2} {0,3} { } \d \S \i \- \\ \p{Zs} \P{IsGreek} & ~ #";
    let pieces: Vec<_> = pieces.split(' ').collect();
    run(500, collection::vec(sample::select(pieces), 0..8), |pieces| {
        let text = pieces.concat();
        let is_translated = pattern::Translator::default().add(&text).is_ok();
        prop_assert!(is_translated == pattern::compile(&text).is_some(), "{text}");
        Ok(())
    });
}

#[test]
fn fuzz_the_matcher_agrees_with_the_regex() {
    let counts =
        vec!["", "", "?", "*", "+", "{0}", "{2}", "{3}", "{0,2}", "{2,4}", "{3,4}", "{2,}"];
    let atom = (sample::select(vec!["a", "é", "[aé]"]), sample::select(counts.clone()));
    let atom = atom.prop_map(|(class, count)| format!("{class}{count}"));
    let patterns = atom.prop_recursive(3, 8, 3, move |inner| {
        let joints = sample::select(vec!["", "", "|"]);
        (collection::vec(inner, 0..4), joints, sample::select(counts.clone()))
            .prop_map(|(parts, joint, count)| format!("({}){count}", parts.join(joint)))
    });
    run(200, patterns, |text| {
        let (regex, matcher) =
            (pattern::compile(&text).unwrap().0, pattern::matcher(&text).unwrap());
        // Each number's bits after the leading one spell a value.
        for number in 1..256u32 {
            let value = format!("{number:b}")[1..].replace('0', "a").replace('1', "é");
            prop_assert!(matcher.matches(&value) == regex.matches(&value), "{text} on {value}");
        }
        Ok(())
    });
}
