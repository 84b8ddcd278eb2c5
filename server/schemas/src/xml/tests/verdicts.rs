//! Each sample gets the stated verdict, from this module and from `xmllint` (Debian: `libxml2-utils`).

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::{XSI, document, model_root, parse_with, root, simple, simple_root};
use crate::format::Format;

/// Whether `xmllint` accepts each document.
fn xmllint(schema: &str, documents: &[String]) -> Vec<bool> {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let name =
        format!("jangbu-xsd-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
    let directory = std::env::temp_dir().join(name);
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("s.xsd"), schema).unwrap();
    let names: Vec<_> = (0..documents.len()).map(|index| format!("{index}.xml")).collect();
    for (name, text) in names.iter().zip(documents) {
        fs::write(directory.join(name), text).unwrap();
    }
    let mut command = Command::new("xmllint");
    command.current_dir(&directory).args(["--nonet", "--noout", "--schema", "s.xsd"]).args(&names);
    let output = command.output();
    fs::remove_dir_all(&directory).unwrap();
    let report =
        String::from_utf8_lossy(&output.expect("xmllint is installed").stderr).into_owned();
    assert!(!report.contains("failed to compile"), "{report}");
    names
        .iter()
        .map(|name| report.lines().any(|line| line == format!("{name} validates")))
        .collect()
}

/// The lists hold documents separated by `|`, which `wrap` completes.
fn check(text: &str, valid: &str, invalid: &str, wrap: impl Fn(&str) -> String) {
    let schema = parse_with(text, &[]).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let documents: Vec<_> = valid
        .split('|')
        .chain(invalid.split('|'))
        .map(|each| wrap(each).replace("XSI", XSI))
        .collect();
    let mut wrong = Vec::new();
    for (index, (sample, peer)) in documents.iter().zip(xmllint(text, &documents)).enumerate() {
        let expected = index < valid.split('|').count();
        let own = schema.validate(sample.as_bytes());
        if own.is_ok() != expected || peer != expected {
            wrong.push(format!("{sample}: expected {expected}, xmllint {peer}, ours {own:?}"));
        }
    }
    assert!(wrong.is_empty(), "{text}\n{}", wrong.join("\n"));
}

fn check_texts(body: &str, valid: &str, invalid: &str) {
    check(&document("", body), valid, invalid, |text| format!("<r>{text}</r>"));
}

fn check_documents(body: &str, valid: &str, invalid: &str) {
    check(&document("", body), valid, invalid, |text| text.trim().to_owned());
}

#[test]
fn built_in_types_and_facets() {
    for (spec, valid, invalid) in [
        ("int", "0|-2147483648|+7|007|1<!-- -->2|<![CDATA[3]]>|&#52;", "|2147483648|1.0|1 2|x|1_0"),
        ("unsignedByte", "0|255", "256|-1"),
        ("boolean", "true|0| false ", "TRUE|2|"),
        ("decimal totalDigits=4 fractionDigits=2", "12.34|-.5|1.500|0012.", "123.45|1.234|1e2|."),
        ("double minExclusive=0", "1e-3|INF|.5", "0|-INF|inf|1,5"),
        ("float", "NaN|-0|1E4", "nan|infinity|0x1|"),
        (
            "date minInclusive=2020-01-01",
            "2024-02-29|2026-12-26+09:00",
            "2023-02-29|2019-12-31|2026-1-1",
        ),
        (
            "dateTime",
            "2026-12-26T10:00:00.5Z|2026-12-26T24:00:00",
            "2026-12-26|2026-12-26T25:00:00|2026-12-26T10:00",
        ),
        ("time", "23:59:59|00:00:00-14:00", "23:60:00|00:00:00+15:00"),
        ("duration", "P1Y2M|-PT0.5S", "P|PT|P1S"),
        ("gYearMonth", "2026-12", "2026-13|26-12"),
        ("hexBinary length=2", "0aFF", "0a|0aF|zzzz"),
        (
            "base64Binary",
            "|QUJD|QQ==|QU JD|\n  QUJD&#13;\n  QQ==\n|QU<!-- > --> <![CDATA[JD]]>",
            "Q|QQ=|QU J|QQ== QUJD",
        ),
        ("base64Binary maxLength=3", "QU\nJD", "QUJD\nQUJD"),
        ("integer", "-0|18446744073709551616", "1_0|\u{a0}1"),
        ("language", "ko|en-GB", "|toolonglanguage|en_GB"),
        ("NCName", "a.b|장부", "a:b|1a"),
        ("NMTOKENS maxLength=2", "a|1 b", "a b c|a,b"),
        ("QName", "a|xml:a", "p:a|a:b:c"),
        ("string minLength=2 maxLength=3", "ab|장부|😀😀😀|&lt;&amp;", "a|abcd| ab "),
        ("token enumeration=A enumeration=B", "A| B ", "C|a|"),
        ("decimal enumeration=1.0", "1|01.00", "1.1"),
    ] {
        check_texts(&simple_root(spec), valid, invalid);
    }
}

#[test]
fn patterns() {
    for (pattern, valid, invalid) in [
        ("[A-Z]{3}", "ICN", "IC|ICNX|icn|ICN\n"),
        ("ab|cd", "ab|cd", "abx|xcd|abcd"),
        ("[a-z-[aeiou]]+", "xyz", "xa|-"),
        ("^a$", "^a$", "a"),
        (r"$\d+(\.\d{2})?", "$1|$10.50|$٣", "1|$1.5"),
        (r"\i\c*", "a-1|장부", "1a|a b"),
        (r"\w+\s\S", "é1 x|a+ -", "a- x|a\u{a0}x"),
        (r"\p{Lu}\P{Lu}", "Éa", "AA|aa"),
        (r"\p{IsBasicLatin}+\p{IsHangulSyllables}", "a장", "é장|aa"),
        (r"[+\-&amp;&amp;~~]+", "+-|&amp;~", ",|a"),
        (r"[^\s,]{1,3}.", "abc |a,", "a|,a|a&#13;"),
        ("[a-c-]*", "|a-c", "d"),
        ("(a|)b{2,}", "bb|abbb", "ab"),
    ] {
        check_texts(&simple_root(&format!("string pattern={pattern}")), valid, invalid);
    }
    check_texts(&simple_root("string pattern=a+ pattern=b+"), "aa|b", "ab");
}

#[test]
fn lists_and_unions() {
    let list = "<xs:element name='r'><xs:simpleType><xs:list itemType='xs:byte'/></xs:simpleType></xs:element>";
    check_texts(list, "|1| 1\n2 ", "1,2|1 200");
    let none = simple("string enumeration=none");
    let union = format!(
        "<xs:element name='r'><xs:simpleType><xs:union memberTypes='xs:int xs:date'>{none}</xs:union></xs:simpleType></xs:element>"
    );
    check_texts(&union, "1|2026-01-01|none", "|some|1.5");
}

#[test]
fn patterns_with_large_counts() {
    let many = |count| "é".repeat(count);
    for (pattern, max) in [
        (r"\w{1,255}", 255),
        (r"[\p{L}\p{N}.,-]{1,500}", 500),
        (r"\i\c{0,254}", 255),
        (r"\p{L}{1,4000}", 4_000),
        (r".{0,65535}", 65_535),
        (r"(\p{L}|-){1,300}", 300),
        (r"\d{3}|\w{1,300}", 300),
    ] {
        check_texts(
            &simple_root(&format!("string pattern={pattern}")),
            &format!("a|{}", many(max)),
            &format!("a\n|{}|{}<!---->a", many(max + 1), many(max)),
        );
    }
    let (full, over) = (many(300), many(301));
    check_texts(
        &simple_root(r"token pattern=\w{2,300}(\s\w{2,300})* pattern=-+"),
        &format!("--|\n{full}  {full} ab "),
        &format!("|a|ab {over}|{full} a"),
    );
    let types = format!(
        r"<xs:simpleType name='Word'><xs:restriction base='xs:string'><xs:pattern value='\w{{2,300}}'/></xs:restriction></xs:simpleType>
        <xs:simpleType name='Short'><xs:restriction base='Word'><xs:maxLength value='999'/></xs:restriction></xs:simpleType>
        <xs:simpleType name='Words'><xs:list itemType='Short'/></xs:simpleType>
        <xs:simpleType name='Either'><xs:union memberTypes='Word xs:int'/></xs:simpleType>
        <xs:complexType name='Text'><xs:simpleContent><xs:extension base='Short'>
          <xs:attribute name='a' type='Word'/></xs:extension></xs:simpleContent></xs:complexType>
        <xs:complexType name='Long'><xs:simpleContent><xs:restriction base='Text'>
          <xs:pattern value='\w{{3,400}}'/></xs:restriction></xs:simpleContent></xs:complexType>
        <xs:element name='l' type='Words'/><xs:element name='u' type='Either'/><xs:element name='t' type='Text'/>
        <xs:element name='g' type='Long'/><xs:element name='d' type='Word' default='{full}' nillable='true'/>"
    );
    check_documents(
        &types,
        &format!(
            "<l>ab {full}</l>|<u>1</u>|<u>ab</u>|<t a='{full}'>ab</t>|<g>abc</g>|<d/>|<d XSI xsi:nil='true'/>"
        ),
        &format!(
            "<l>ab {over}</l>|<u>a</u>|<t a='{over}'>ab</t>|<t>a</t>|<t/>|<g>ab</g>|<g>{over}</g>|<d>a</d>"
        ),
    );
}

#[test]
fn numbers_uris_and_base64_in_lists_and_unions() {
    for (variety, valid, invalid) in [
        ("list itemType='xs:integer'", "1 20", "1 2_0"),
        ("list itemType='xs:decimal'", "1 2.5", "1_0.5"),
        ("union memberTypes='xs:integer xs:date'", "10", "1_0"),
        ("union memberTypes='xs:integer xs:NMTOKEN'", "1_0", "1,0"),
        ("union memberTypes='xs:boolean xs:base64Binary'", "true|QU JD|QUJD\nQQ==", "QU J|tr ues"),
        ("union memberTypes='xs:int xs:hexBinary'", "12", "1 2"),
        ("list itemType='xs:base64Binary'", "QUJD QQ==", "QU JD"),
        ("list itemType='xs:anyURI'", "a#b c#d", "a %"),
        (
            "restriction base='xs:anyURI'",
            "|a b|http://a/b:c?d=%2F#e|urn:a:b|../장부|./1:a| mailto:a@b ",
            "%|a%2|%zz|a#b#c|1:a|:a|a b:c",
        ),
    ] {
        let kind = format!("<xs:simpleType><xs:{variety}/></xs:simpleType>");
        check_texts(&format!("<xs:element name='r'>{kind}</xs:element>"), valid, invalid);
        let attribute = root(&format!("<xs:attribute name='a'>{kind}</xs:attribute>"));
        check(&document("", &attribute), valid, invalid, |text| format!("<r a='{text}'/>"));
    }
}

#[test]
fn content_models() {
    let many = |count| "a".repeat(count);
    for (model, valid, invalid) in [
        ("( a b? c* )", "a|ab|acc", "|b|ba|abb|ad"),
        ("[ a ( b c ) ]{1,2}", "a|bc|abc", "|b|aaa"),
        ("< a b? c >", "ac|cba", "a|aac|acd"),
        ("( ( a b )+ c )?", "|abc|ababc", "ab|c"),
        ("( a skip{0,2} )", "a|axy", "x|axyz"),
        ("( strict? )", "", "x"),
        (
            "( a{20,40} )",
            &format!("{}|{}", many(20), many(40)),
            &format!("{}|{}", many(19), many(41)),
        ),
        ("( a{0,999999999} b )", "b|aab", "aa"),
    ] {
        check(&document("", &model_root(model)), valid, invalid, |names| {
            format!("<r>{}</r>", names.chars().map(|name| format!("<{name}/>")).collect::<String>())
        });
    }
    check_texts(&model_root("( a )"), " <a/>\n|<?p?><a>x</a>", "x<a/>|<a><a/></a>|\u{a0}<a/>");
    check_texts(&root(""), "|<!-- -->", "x|<a/>");
}

#[test]
fn attributes_defaults_and_nil() {
    let body = root(
        "<xs:sequence><xs:element name='n' type='xs:int' nillable='true' minOccurs='0'/>
           <xs:element name='d' type='xs:int' default='1' minOccurs='0'/>
           <xs:element name='f' type='xs:string' fixed='x' minOccurs='0'/></xs:sequence>
         <xs:attribute name='a' type='xs:int' use='required'/><xs:attribute name='v' type='xs:int' fixed='2'/>",
    );
    check_documents(
        &body,
        "<r a='1'/> | <r a='1' v='02'><d/><f/></r> | <r a='1' XSI><n xsi:nil='true'/></r>
         | <r a='1' XSI xsi:noNamespaceSchemaLocation='other.xsd'/>",
        "<r/> | <r a='x'/> | <r a='1' b='1'/> | <r a='1' v='3'/> | <r a='1'><n/></r> | <r a='1'><f>y</f></r>
         | <r a='1' XSI><n xsi:nil='true'>1</n></r> | <r a='1' XSI><d xsi:nil='true'/></r> | <r a='1' xml:lang='ko'/>",
    );
}

#[test]
fn wrapped_base64_hides_no_other_error() {
    let body = root(
        "<xs:sequence><xs:element name='b' type='xs:base64Binary' maxOccurs='2'/><xs:element name='n' type='xs:int'/></xs:sequence>
         <xs:attribute name='a' type='xs:integer'/><xs:attribute name='b' type='xs:base64Binary'/>",
    );
    check_documents(
        &body,
        "<r><b xmlns:p='urn:a>b'>QU JD</b><b>Q Q==</b><n>1</n></r> | <r b='QU JD'><b/><n>1</n></r>",
        "<r><b>QU JD</b><n>x</n></r> | <r><b>QU JD</b></r> | <r><b>QU <x/> JD</b><n>1</n></r>
         | <r a='1_0'><b/><n>1</n></r> | <r b='QU J'><b/><n>1</n></r> | <r><b>QU JD</b><n>1</n>",
    );
}

#[test]
fn namespaces() {
    let body = root(
        "<xs:sequence><xs:element name='q' type='xs:int'/><xs:element name='u' form='unqualified' minOccurs='0'/>
         <xs:any namespace='##other' processContents='lax' minOccurs='0'/></xs:sequence>",
    );
    check(
        &document("targetNamespace='urn:t' elementFormDefault='qualified'", &body),
        "<r xmlns='urn:t'><q>1</q></r>|<t:r xmlns:t='urn:t'><t:q>1</t:q><u/><x xmlns='urn:x'/></t:r>",
        "<r><q>1</q></r>|<t:r xmlns:t='urn:t'><q>1</q></t:r>|<r xmlns='urn:t'><q>1</q><u/></r>",
        str::to_owned,
    );
}

#[test]
fn derivation_and_substitution() {
    let body = "<xs:complexType name='Base' abstract='true'><xs:sequence><xs:element name='a'/></xs:sequence></xs:complexType>
        <xs:complexType name='More'><xs:complexContent><xs:extension base='Base'>
          <xs:sequence><xs:element name='b'/></xs:sequence></xs:extension></xs:complexContent></xs:complexType>
        <xs:element name='head' type='Base' abstract='true'/><xs:element name='m' type='More' substitutionGroup='head'/>
        <xs:element name='t' type='Base'/>
        <xs:element name='p'><xs:complexType><xs:simpleContent><xs:extension base='xs:decimal'>
          <xs:attribute name='c' use='required'/></xs:extension></xs:simpleContent></xs:complexType></xs:element>";
    check_documents(
        &(root("<xs:sequence><xs:element ref='head'/></xs:sequence>") + body),
        "<r><m><a/><b/></m></r> | <t XSI xsi:type='More'><a/><b/></t> | <p c='KRW'>1.5</p>",
        "<r><head><a/></head></r> | <r><m><a/></m></r> | <t><a/></t> | <t XSI xsi:type='No'/> | <p>1</p> | <p c=''>x</p>",
    );
}

#[test]
fn identity_constraints_and_ids() {
    let body = "<xs:element name='r'><xs:complexType><xs:sequence><xs:element name='e' maxOccurs='unbounded'>
          <xs:complexType><xs:attribute name='k' type='xs:int'/><xs:attribute name='to' type='xs:int'/>
          <xs:attribute name='id' type='xs:ID'/></xs:complexType></xs:element></xs:sequence></xs:complexType>
        <xs:key name='k'><xs:selector xpath='e'/><xs:field xpath='@k'/></xs:key>
        <xs:keyref name='to' refer='k'><xs:selector xpath='.//e'/><xs:field xpath='@to'/></xs:keyref></xs:element>";
    check_texts(
        body,
        "<e k='1' to='02' id='a'/><e k='2' id='b'/>",
        "<e k='1'/><e k='01'/>|<e/>|<e k='1' to='2'/>|<e k='1' id='a'/><e k='2' id='a'/>",
    );
}

#[test]
fn well_formedness() {
    check_documents(
        "<xs:element name='r'/>",
        "<r/> | \u{feff}<r/> | <?xml version='1.0' encoding='utf-8'?><!-- a --><r>&#x1F600;</r><?p?>",
        " | <r> | <r/><r/> | <r/>x | x<r/> | <r></x> | <x/> | <r a='1' a='2'/> | <r a=1/> | <r a='<'/> | <r>&x;</r>
         | <r>&#0;</r> | <r>\u{1}</r> | <r>]]></r> | <r>&</r> | <r><!-- -- --></r> | <r/><?xml version='1.0'?> | {}",
    );
}
