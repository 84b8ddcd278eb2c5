//! Tables of changes: the old schema, the new one, and what the new one finds as reader.

use super::{document, findings, model_root, parse_with, root, schema, simple, simple_root};

/// Checks rows of `(writer, reader, findings)`.
fn check(build: impl Fn(&str) -> String, rows: &[(&str, &str, &str)]) {
    let mut wrong = Vec::new();
    for &(old, new, expected) in rows {
        let (writer, reader) = (schema(&build(old)), schema(&build(new)));
        // The space keeps equal text from deciding.
        let again = findings(&schema(&(build(old) + " ")), &writer);
        let found = findings(&reader, &writer);
        if found != expected || !again.is_empty() {
            wrong.push(format!("{old} -> {new}: found \"{found}\", with itself \"{again}\""));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn content_models() {
    check(
        model_root,
        &[
            ("( a b )", "( x? a y* b ( p q )? )", ""),
            ("( a b{2,3} )", "( a? b+ )", ""),
            ("( a b )", "( a b )*", ""),
            ("( a b )", "( ( a ) ( ( b ) ) )", ""),
            ("( a b )", "( [ a x ] b )", ""),
            ("( x a b )", "( x ( a b )? )", ""),
            ("( a b )", "[ ( a b ) c ]", ""),
            ("( a b? )", "[ a b ]*", ""),
            ("( a b )", "< b a c? >", ""),
            ("( a* )", "( a* b? )", ""),
            ("( a ){1,3}", "( a b? ){1,3}", ""),
            ("[ a b ]+", "[ c b a ]+", ""),
            ("[ a b ]", "( a? b? )", ""),
            ("< a b >", "< b? c? a >", ""),
            ("( )", "( a? )", ""),
            ("( a b )", "( a skip* )", ""),
            ("( a strict )", "( a lax )", ""),
            ("( a b )", "( a )", "ELEMENT_REMOVED /r/b"),
            ("[ a b c ]", "[ a b ]", "ELEMENT_REMOVED /r/c"),
            ("( a )", "( a b )", "REQUIRED_ELEMENT_ADDED /r/b"),
            ("< a >", "< a b >", "REQUIRED_ELEMENT_ADDED /r/b"),
            ("( a? )", "( a )", "MIN_OCCURS_INCREASED /r/a"),
            ("( a+ )", "( a{1,99} )", "MAX_OCCURS_DECREASED /r/a"),
            ("( a b )", "( b a )", "CONTENT_MODEL_CHANGED /r"),
            ("< a b >", "( a b )", "CONTENT_MODEL_CHANGED /r"),
            ("( a? b? )", "[ a b ]?", "CONTENT_MODEL_CHANGED /r"),
            ("( a{2,4} )", "( a{2,2} ){1,2}", "CONTENT_MODEL_CHANGED /r"),
            ("( skip )", "( lax )", "CONTENT_MODEL_CHANGED /r"),
        ],
    );
}

#[test]
fn simple_types() {
    check(
        simple_root,
        &[
            ("int", "long", ""),
            ("long", "integer", ""),
            ("integer", "decimal", ""),
            ("decimal", "double", ""),
            ("float", "double", ""),
            ("unsignedShort", "int", ""),
            ("long minInclusive=0 maxExclusive=128", "byte", ""),
            ("date", "string", ""),
            ("NMTOKENS", "token", ""),
            ("NCName maxLength=3", "token maxLength=3", ""),
            ("string enumeration=A", "string enumeration=B enumeration=A", ""),
            ("string enumeration=AB", "string pattern=[A-Z]+ maxLength=2", ""),
            ("string enumeration=AB", r"string pattern=\w{2,999}", ""),
            ("string enumeration=A", "token enumeration=A", ""),
            ("int enumeration=01", "int enumeration=1 enumeration=2", ""),
            ("int enumeration=1", "int maxInclusive=1", ""),
            (
                "string length=3 pattern=a+",
                "string minLength=1 maxLength=4 pattern=a+ pattern=b",
                "",
            ),
            (
                "decimal minExclusive=-1.5 totalDigits=3",
                "decimal minInclusive=-1.50 totalDigits=4",
                "",
            ),
            ("date maxInclusive=2020-01-01", "date maxInclusive=2030-01-01", ""),
            ("long", "int", "TYPE_NARROWED /r"),
            ("string", "int", "TYPE_NARROWED /r"),
            ("double", "decimal", "TYPE_NARROWED /r"),
            ("date", "dateTime", "TYPE_NARROWED /r"),
            ("NCName", "ID", "TYPE_NARROWED /r"),
            ("int minInclusive=0", "unsignedInt", "TYPE_NARROWED /r"),
            ("token maxLength=3", "string maxLength=3", "WHITESPACE_CHANGED /r"),
            ("string", "string maxLength=9", "FACET_NARROWED /r"),
            ("decimal minInclusive=0", "decimal minExclusive=0", "FACET_NARROWED /r"),
            ("decimal", "decimal fractionDigits=2", "FACET_NARROWED /r"),
            (
                "string enumeration=A enumeration=B",
                "string enumeration=A",
                "ENUMERATION_NARROWED /r",
            ),
            ("string", "string enumeration=A", "ENUMERATION_NARROWED /r"),
            ("string pattern=a+", "string pattern=a*", "PATTERN_CHANGED /r"),
        ],
    );
}

#[test]
fn lists_and_unions() {
    let build = |body: &str| {
        format!("<xs:element name='r'><xs:simpleType><xs:{body}/></xs:simpleType></xs:element>")
    };
    check(
        build,
        &[
            ("list itemType='xs:int'", "list itemType='xs:long'", ""),
            ("restriction base='xs:int'", "union memberTypes='xs:date xs:long'", ""),
            (
                "union memberTypes='xs:int xs:date'",
                "union memberTypes='xs:date xs:time xs:int'",
                "",
            ),
            ("list itemType='xs:long'", "list itemType='xs:int'", "TYPE_NARROWED /r"),
            ("union memberTypes='xs:int xs:date'", "restriction base='xs:int'", "TYPE_NARROWED /r"),
        ],
    );
}

#[test]
fn attributes() {
    let build = |list: &str| {
        let each = |one: &str| {
            if one.starts_with("any") {
                format!("<xs:{one}/>")
            } else {
                format!("<xs:attribute {one}/>")
            }
        };
        root(&list.split_terminator(';').map(each).collect::<String>())
    };
    let skip = "anyAttribute processContents='skip'";
    check(
        build,
        &[
            ("", "name='a' type='xs:int'", ""),
            ("name='a' type='xs:int' use='required'", "name='a' type='xs:long'", ""),
            ("name='a' fixed='1'", "name='a' default='2'", ""),
            ("name='a'", skip, ""),
            (skip, &format!("name='a' type='xs:string';{skip}"), ""),
            ("anyAttribute namespace='urn:a'", "anyAttribute namespace='##other'", ""),
            ("name='a'", "", "ATTRIBUTE_REMOVED /r/@a"),
            ("name='a'", "name='a' use='required'", "ATTRIBUTE_MADE_REQUIRED /r/@a"),
            ("", "name='a' use='required'", "REQUIRED_ATTRIBUTE_ADDED /r/@a"),
            ("name='a'", "name='a' fixed='1'", "FIXED_VALUE_CHANGED /r/@a"),
            (skip, "", "WILDCARD_NARROWED /r"),
            (
                skip,
                &format!("name='a' type='xs:int';{skip}"),
                "ATTRIBUTE_ADDED_UNDER_WILDCARD /r/@a",
            ),
            ("name='a' type='xs:ID'", "name='a'", ""),
            (
                "name='a' type='xs:ID';name='b' type='xs:IDREF'",
                "name='a';name='b' type='xs:IDREF'",
                "ID_REMOVED /r/@a",
            ),
        ],
    );
}

#[test]
fn declarations() {
    let int = "<xs:element name='r' type='xs:int'/>";
    let with = |attributes: &str| int.replace("/>", &format!(" {attributes}/>"));
    let other = "<xs:element name='s' type='xs:int'/>";
    let named =
        format!("<xs:element name='r' type='T'/>{}", simple("int").replacen('>', " name='T'>", 1));
    let priced = root(
        "<xs:simpleContent><xs:extension base='xs:int'><xs:attribute name='c'/></xs:extension></xs:simpleContent>",
    );
    let mixed = root("").replace("<xs:complexType>", "<xs:complexType mixed='true'>");
    let untyped = "<xs:element name='r'/>";
    check(
        str::to_owned,
        &[
            (int, &format!("{other}{int}<xs:annotation/>"), ""),
            (int, &with("nillable='true' default='1'"), ""),
            (int, &named, ""),
            (&named, &simple_root("int"), ""),
            (int, &priced, ""),
            (int, untyped, ""),
            (&root(""), &mixed, ""),
            (int, other, "GLOBAL_ELEMENT_REMOVED /r"),
            (int, &with("abstract='true'"), "MADE_ABSTRACT /r"),
            (int, &with("fixed='1'"), "FIXED_VALUE_CHANGED /r"),
            (&with("nillable='1'"), int, "NILLABLE_REMOVED /r"),
            (&with("default='1'"), int, "DEFAULT_REMOVED /r"),
            (int, &model_root("( a? )"), "CONTENT_KIND_CHANGED /r"),
            (&mixed, &root(""), "MIXED_REMOVED /r"),
            (untyped, &format!("{untyped}{other}"), "GLOBAL_ADDED_UNDER_WILDCARD /r"),
        ],
    );
}

#[test]
fn derived_and_recursive_types() {
    let build = |spec: &str| {
        let [element, kind, name] = spec.split(';').collect::<Vec<_>>()[..] else {
            panic!("{spec}")
        };
        format!(
            "<xs:element name='r' type='Base' {element}/>
             <xs:complexType name='Base'><xs:sequence><xs:element ref='r' minOccurs='0'/></xs:sequence></xs:complexType>
             <xs:complexType name='{name}'><xs:complexContent><xs:extension base='Base'>
             <xs:sequence><xs:element name='a' type='xs:{kind}'/></xs:sequence></xs:extension></xs:complexContent></xs:complexType>"
        )
    };
    check(
        build,
        &[
            (";int;More", ";long;More", ""),
            ("block='#all';int;More", "block='#all';date;Other", ""),
            (";long;More", ";int;More", "TYPE_NARROWED /r[xsi:type=More]/a"),
            (";int;More", ";int;Other", "DERIVED_TYPE_REMOVED /r[xsi:type=More]"),
            (";int;More", "block='extension';int;More", "DERIVED_TYPE_REMOVED /r[xsi:type=More]"),
        ],
    );
}

#[test]
fn substitution_groups() {
    let build = |spec: &str| {
        let (head, member) = spec.split_once(';').unwrap();
        root("<xs:sequence><xs:element ref='h' maxOccurs='3'/></xs:sequence>")
            + &format!(
                "<xs:element name='h' type='xs:int' {head}/><xs:element name='m' type='xs:int' {member}/>"
            )
    };
    let removed = "MIN_OCCURS_INCREASED /r/h, ELEMENT_REMOVED /r/m";
    let member = ";substitutionGroup='h'";
    check(
        build,
        &[
            (";", member, ""),
            (member, ";", removed),
            (member, &format!("block='substitution'{member}"), removed),
        ],
    );
}

#[test]
fn identity_constraints() {
    let build = |spec: &str| {
        let (kind, constraint) = spec.split_once(' ').unwrap();
        let paths = "<xs:selector xpath='e'/><xs:field xpath='.'/>";
        let constraint = if constraint == "-" {
            String::new()
        } else {
            format!("<xs:{constraint} name='k'>{paths}</xs:{constraint}>")
        };
        root(&format!(
            "<xs:sequence><xs:element name='e' type='xs:{kind}' maxOccurs='9'/></xs:sequence>"
        ))
        .replace("</xs:complexType>", &format!("</xs:complexType>{constraint}"))
    };
    check(
        build,
        &[
            ("int key", "long unique", ""),
            ("int key", "string -", ""),
            ("int -", "int unique", "IDENTITY_CONSTRAINT_ADDED /r"),
            ("int unique", "int key", "IDENTITY_CONSTRAINT_ADDED /r"),
            ("string key", "token key", "KEY_FIELD_CHANGED /r/e"),
        ],
    );
}

#[test]
fn prefixes_do_not_count_and_namespaces_do() {
    let body = "<xs:element name='r' type='t:T'/><xs:complexType name='T'><xs:sequence><xs:element name='a'/></xs:sequence></xs:complexType>";
    let text = document("targetNamespace='urn:a' xmlns:t='urn:a'", body);
    let against =
        |new: &str| findings(&parse_with(new, &[]).unwrap(), &parse_with(&text, &[]).unwrap());
    assert_eq!(
        against(
            &text.replace("xs:", "s:").replace(":xs", ":s").replace("t:T", "T").replace(":t=", "=")
        ),
        ""
    );
    assert_eq!(against(&text.replace("urn:a", "urn:b")), "GLOBAL_ELEMENT_REMOVED /r");
    let qualified = text.replace("xmlns:t", "elementFormDefault='qualified' xmlns:t");
    assert_eq!(against(&qualified), "ELEMENT_REMOVED /r/a, REQUIRED_ELEMENT_ADDED /r/a");
}
