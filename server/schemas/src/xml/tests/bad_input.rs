//! Invalid and hostile schemas and payloads get an error, on a test thread's 2 MiB stack; large real ones pass.

use super::{document, findings, model_root, parse_with, root, schema, simple_root};
use crate::format::Format;
use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::xml::sources::Sources;

fn refuse(body: &str, expected: &str) {
    let error =
        parse_with(&document("", body), &[]).map(drop).expect_err(&body[..body.len().min(300)]);
    assert!(error.contains(expected) && error.len() <= 400, "expected {expected}: {error}");
}

fn repeat(count: usize, each: impl Fn(usize) -> String) -> String {
    (0..count).map(each).collect()
}

/// Definitions `d0` to `dCOUNT`, each of which refers to the next as `NEXT`.
fn chain(tag: &str, count: usize, body: &str, last: &str) -> String {
    repeat(count + 1, |index| {
        let body = if index == count {
            last.to_owned()
        } else {
            body.replace("NEXT", &format!("d{}", index + 1))
        };
        format!("<xs:{tag} name='d{index}'>{body}</xs:{tag}>")
    })
}

const LEAF: &str = "<xs:sequence><xs:element name='a'/></xs:sequence>";
const STRING: &str = "<xs:restriction base='xs:string'/>";
const EXTENSION: &str = "<xs:complexContent><xs:extension base='NEXT'/></xs:complexContent>";

#[test]
fn invalid_schemas_are_refused() {
    for text in ["", "{}", "<a/>", "<schema/>", &(document("", "") + "<a/>")] {
        assert!(parse_with(text, &[]).is_err(), "{text}");
    }
    let dtd = format!("<!DOCTYPE s SYSTEM 's.dtd'>{}", document("", ""));
    assert!(parse_with(&dtd, &[]).unwrap_err().contains("DTD"));
    refuse("<xs:element name='r' type='Missing'/>", "Missing is not defined");
    refuse("<xs:element name='r' type='xs:strng'/>", "xs:strng is not defined");
    refuse("<xs:element name='r' substitutionGroup='x'/>", "x is not defined");
    refuse("<xs:element name='r'/><xs:element name='r'/>", "r");
    refuse("<xs:elemnt name='r'/>", "elemnt");
    refuse("<xs:element name='r' type='xs:int' default='x'/>", "default");
    refuse(&root("<xs:assert test='true()'/>"), "assert");
    refuse(&model_root("( a? a )"), "UPA");
    refuse(&model_root("( a{3,2} )"), "Occurs");
    refuse(&simple_root("int maxLength=1"), "maxLength");
    for pattern in
        ["(", "a)", "[a", "[]", "[b-a]", "a{2,1}", "a**", r"\b", r"(a)\1", "(?i)a", r"\p{X}"]
    {
        refuse(&simple_root(&format!("string pattern={pattern}")), "invalid pattern");
    }
}

#[test]
fn cycles_and_long_chains_are_refused() {
    let group = "<xs:sequence><xs:group ref='NEXT'/></xs:sequence>";
    for (tag, body, last) in [
        ("group", group, LEAF),
        ("attributeGroup", "<xs:attributeGroup ref='NEXT'/>", ""),
        ("simpleType", "<xs:restriction base='NEXT'/>", STRING),
        ("simpleType", "<xs:union memberTypes='NEXT'/>", STRING),
        ("complexType", EXTENSION, LEAF),
    ] {
        refuse(&chain(tag, 2, body, &body.replace("NEXT", "d0")), "circular");
        refuse(&chain(tag, 3_000, body, last), "too deeply");
        let longest = chain(tag, 60, body, last);
        let user = if tag.ends_with("Type") {
            "<xs:element name='r' type='d0'/>".to_owned()
        } else {
            root(&format!("<xs:{tag} ref='d0'/>"))
        };
        assert_eq!(
            findings(&schema(&format!("{longest}{user} ")), &schema(&(longest + &user))),
            ""
        );
    }
    refuse(
        "<xs:element name='a' substitutionGroup='b'/><xs:element name='b' substitutionGroup='a'/>",
        "cycle",
    );
    let members = repeat(3_000, |index| {
        format!("<xs:element name='e{index}' substitutionGroup='e{}'/>", index + 1)
    });
    refuse(&(members + "<xs:element name='e3000'/>"), "limit");
}

#[test]
fn exponential_expansion_is_refused() {
    let twice = "<xs:sequence><xs:group ref='NEXT'/><xs:group ref='NEXT'/></xs:sequence>";
    refuse(&chain("group", 40, twice, LEAF), "particles");
    refuse(&chain("group", 40, twice, "<xs:sequence/>"), "particles");
    refuse(
        &chain("attributeGroup", 40, &"<xs:attributeGroup ref='NEXT'/>".repeat(2), ""),
        "attributes",
    );
    refuse(&chain("simpleType", 40, "<xs:union memberTypes='NEXT NEXT'/>", STRING), "member types");
    refuse(&model_root(&format!("{}a{}", "( ".repeat(12), " ){16,16}".repeat(12))), "particles");
    refuse(&model_root("( ( a{1,5000} ){1,5000} )"), "ways");
    refuse(&model_root("( ( a? ){0,99999} ){0,99999}"), "ways");
    refuse(
        &model_root(&format!("[ {}]*", repeat(3_000, |index| format!("a{index} ")))),
        "too large",
    );
    refuse(&simple_root("string pattern=((a{999}){999}){999}"), "too large");
    let pattern = |index| {
        format!(
            "<xs:simpleType name='t{index}'><xs:restriction base='xs:string'><xs:pattern value='\\w{{99}}'/></xs:restriction></xs:simpleType>"
        )
    };
    refuse(&repeat(1_000, pattern), "patterns compile");
}

/// The type `name` with a content model, as a restriction of `base`.
fn restriction(name: &str, base: &str, model: &str) -> String {
    format!(
        "<xs:complexType name='{name}'><xs:complexContent><xs:restriction base='{base}'>{model}\
         </xs:restriction></xs:complexContent></xs:complexType>"
    )
}

fn elements(count: usize) -> String {
    repeat(count, |index| format!("<xs:element name='e{index}' type='xs:int' minOccurs='0'/>"))
}

#[test]
fn schemas_that_compile_slowly_are_refused() {
    let pair =
        |base: &str, own: &str| restriction("a", "xs:anyType", base) + &restriction("b", "a", own);
    let wrapped = (0..30).fold(elements(1), |inner, index| {
        format!(
            "<xs:sequence><xs:choice>{inner}<xs:element name='w{index}'/></xs:choice></xs:sequence>"
        )
    });
    let all = |inner: &str| format!("<xs:all>{inner}</xs:all>");
    let sequence = |inner: &str| format!("<xs:sequence>{inner}</xs:sequence>");
    refuse(&pair(&wrapped, &wrapped), "restrictions");
    refuse(&pair(&all(&elements(20).repeat(4)), &sequence(&elements(21))), "restrictions");
    let empty = "<xs:choice/>".repeat(15) + "<xs:element name='z'/>";
    refuse(&pair(&all(&elements(20)), &sequence(&empty)), "restrictions");
    let attributes = repeat(4_000, |index| format!("<xs:attribute name='a{index}'/>"));
    let heirs = repeat(200, |index| restriction(&format!("c{index}"), "a", ""));
    refuse(&(pair(&attributes, "") + &heirs), "too large to compile");

    let choice = model_root(&format!("[ {}]*", repeat(1_500, |index| format!("a{index} "))));
    refuse(&choice, "content models");
    refuse(&root(&sequence(&"<xs:sequence minOccurs='0'/>".repeat(4_500))), "content models");
    let open = repeat(100, |index| format!("( a{index} "));
    refuse(&model_root(&format!("{open}z{}", " ){0,99}".repeat(100))), "content models");
    refuse(&model_root("( a{unbounded,unbounded} )"), "Occurs");
    let wildcards = repeat(1_000, |index| format!("<xs:any namespace='u{index}' minOccurs='0'/>"));
    refuse(&root(&sequence(&wildcards)), "content models");
    let members =
        repeat(2_000, |index| format!("<xs:element name='m{index}' substitutionGroup='h'/>"));
    let user = sequence("<xs:element ref='h'/>");
    let users =
        repeat(50, |index| format!("<xs:complexType name='c{index}'>{user}</xs:complexType>"));
    refuse(&format!("<xs:element name='h'/>{members}{users}"), "content models");

    let years = repeat(3_000, |index| format!("<xs:enumeration value='{}'/>", 1_000 + index));
    let kind = |name: &str, base: &str| {
        format!(
            "<xs:simpleType name='{name}'><xs:restriction base='{base}'>{years}</xs:restriction></xs:simpleType>"
        )
    };
    refuse(&(kind("a", "xs:gYear") + &kind("b", "a")), "enumerations");
    schema(&(kind("a", "xs:token") + &kind("b", "a")));
    let defaults =
        repeat(999, |index| format!("<xs:element name='e{index}' type='a' default='3999'/>"));
    refuse(&(kind("a", "xs:gYear") + &defaults), "default values");
}

#[test]
fn thousands_of_types_and_restrictions_are_within_the_limits() {
    let model = |count| {
        format!(
            "<xs:sequence>{}<xs:choice><xs:element name='x'/><xs:element name='y'/></xs:choice></xs:sequence>",
            elements(count)
        )
    };
    let types = repeat(3_000, |index| {
        let count = if index % 100 == 0 { 100 } else { 10 };
        format!("<xs:complexType name='t{index}'>{}</xs:complexType>", model(count))
    });
    let narrowed =
        repeat(1_000, |index| restriction(&format!("n{index}"), &format!("t{index}"), &model(8)));
    Sources::new(&document("", &(types + &narrowed)), &[]).unwrap();
}

#[test]
fn nesting_is_limited() {
    let nested =
        |depth: usize| model_root(&format!("{}a{}", "( ".repeat(depth), " )?".repeat(depth)));
    assert_eq!(findings(&schema(&(nested(116) + " ")), &schema(&nested(116))), "");
    refuse(&nested(117), "deeper than 120");
    refuse(&"<a>".repeat(200_000), "deeper than 120");
    refuse(&simple_root(&format!("string pattern={}", "(".repeat(100_000))), "too deeply");
    refuse(&format!("<a {}/>", repeat(2_000, |index| format!("a{index}='' "))), "attributes");
}

#[test]
fn deep_models_are_compared() {
    let model = |extra: &str| {
        let open = repeat(57, |index| format!("( a{index} [ b{index} "));
        schema(&model_root(&format!("{open}z{extra}{}", " ] )".repeat(57))))
    };
    assert_eq!(findings(&model(" y"), &model("")), "");
    assert_eq!(findings(&model(""), &model(" y")), "ELEMENT_REMOVED /r/y");
}

#[test]
fn a_large_schema_is_parsed_and_compared() {
    let types = |kind: &str| {
        let fields = repeat(12, |index| {
            format!("<xs:element name='f{index}' type='xs:{kind}' minOccurs='0' maxOccurs='99'/>")
        });
        let body = format!(
            "<xs:sequence>{fields}<xs:element name='next' type='NEXT' minOccurs='0'/></xs:sequence>"
        );
        schema(&(chain("complexType", 500, &body, LEAF) + "<xs:element name='r' type='d0'/>"))
    };
    let (narrow, wide) = (types("int"), types("long"));
    narrow.validate(b"<r><f3>1</f3><next/></r>").unwrap();
    assert_eq!(findings(&wide, &narrow), "");
    assert_eq!(findings(&narrow, &wide).matches("TYPE_NARROWED").count(), 20);
}

#[test]
fn hostile_payloads_are_refused() {
    let open = schema("<xs:element name='r'/>");
    let nested = |depth| format!("{}{}", "<r>".repeat(depth), "</r>".repeat(depth));
    open.validate(nested(PAYLOAD_DEPTH_MAX).as_bytes()).unwrap();
    for (payload, expected) in [
        (nested(PAYLOAD_DEPTH_MAX + 1), "depth"),
        (nested(100_000), "depth"),
        ("<!DOCTYPE r><r/>".to_owned(), "DTD"),
        ("<!DOCTYPE r [<!ENTITY a 'x'><!ENTITY b '&a;&a;'>]><r>&b;</r>".to_owned(), "DTD"),
        (format!("<r {}/>", repeat(2_000, |index| format!("a{index}='' "))), "attributes"),
        (format!("<r {}/>", repeat(200, |index| format!("xmlns:p{index}='u' "))), "namespace"),
    ] {
        let violation = open.validate(payload.as_bytes()).unwrap_err();
        assert!(violation.reason.contains(expected) && violation.path.len() <= 400, "{violation}");
    }
}

#[test]
fn only_text_may_have_very_many_digits() {
    let payload = format!("<r>{}</r>", format!("{}<!---->", "1".repeat(5_000)).repeat(10));
    let violation = schema(&simple_root("integer")).validate(payload.as_bytes()).unwrap_err();
    assert!(violation.reason.contains("digits"), "{violation}");
    for base in ["token", "hexBinary"] {
        schema(&simple_root(base)).validate(payload.as_bytes()).unwrap();
    }
}

#[test]
fn a_backtracking_pattern_ends() {
    let payload = format!("<r>{}</r>", "a".repeat(100_000));
    assert!(schema(&simple_root("string pattern=(a*)*b")).validate(payload.as_bytes()).is_err());
}

#[test]
fn only_ambiguous_counts_limit_the_children() {
    let payload = |count| format!("<r>{}</r>", "<a/>".repeat(count));
    for model in ["( a{0,999999} )", "[ a b ]{0,999999}", "( a b{0,999} ){1,99999}", "( a* )*"] {
        schema(&model_root(model)).validate(payload(5_000).as_bytes()).unwrap();
    }
    let ambiguous = schema(&model_root("[ a{1,99} b ]{1,99}"));
    ambiguous.validate(payload(100).as_bytes()).unwrap();
    assert!(
        ambiguous.validate(payload(5_000).as_bytes()).unwrap_err().reason.contains("unbounded")
    );
}

#[test]
fn a_foreign_attribute_is_not_taken_for_the_one_with_its_local_name() {
    let plain = schema("<xs:element name='r' type='xs:int'/>");
    let noted = schema("<xs:element xmlns:p='urn:p' p:type='xs:boolean' name='r' type='xs:int'/>");
    assert_eq!(findings(&noted, &plain) + &findings(&plain, &noted), "");
}
