//! Subjects are written, and rules applied, as Java and Kafka do.

use proptest::prelude::{any, proptest};
use x509_cert::name::Name;

use super::*;

fn map(rules: &str, subject: &str) -> Result<String, String> {
    Rules::parse(rules).unwrap().apply(subject)
}

#[test]
fn the_first_rule_that_matches_the_whole_subject_applies() {
    let rules = "RULE:^CN=(.*?),OU=Services.*$/$1/L,\n RULE:CN=(.*),OU=(.*),O=x/$1@$2/U , DEFAULT";
    for (subject, name) in [
        ("CN=Duke,OU=Services,O=x", "duke"),
        ("CN=Duke,OU=People,O=x", "DUKE@PEOPLE"),
        ("CN=Duke,OU=People,O=xy", "CN=Duke,OU=People,O=xy"),
    ] {
        assert_eq!(map(rules, subject).unwrap(), name);
    }
}

#[test]
fn replacements_follow_java() {
    for (rule, name) in [
        (r"RULE:CN=(a)\/(b)/$2\/$1/", "b/a"),
        (r"RULE:CN=(?<first>a).*/${first}\$/", "a$"),
        ("RULE:CN=(a).*/$12-$4/", "a2-$4"),
        ("RULE:CN=(x)?(.{1,3})/$1$2/", "a/b"),
        ("RULE:.+/$0/", "CN=a/b"),
        ("RULE:.*/x/", "xx"),
    ] {
        assert_eq!(map(rule, "CN=a/b").unwrap(), name, "{rule}");
    }
}

#[test]
fn a_subject_without_a_usable_name_is_refused() {
    assert!(map("RULE:CN=a/a/", "CN=b\n").unwrap_err().contains(r#""CN=b\n" matches no rule"#));
    assert!(map("DEFAULT", "").unwrap_err().contains("empty"));
    assert!(map("DEFAULT", &"x".repeat(5000)).unwrap_err().contains("too long"));
    assert!(map("RULE:(.+)/$1$1/", &"x".repeat(3000)).unwrap_err().contains("too long"));
}

#[test]
fn invalid_rules_are_refused() {
    for rules in [
        "",
        "default",
        "DEFAULT DEFAULT",
        "RULE:a/b",
        "RULE:a/b/X",
        "RULE:a/b/L/",
        "RULE:a)(b/c/",
        "RULE:(?=a)a/b/",
        "RULE:a/$/",
        "RULE:a/${b}/",
    ] {
        assert!(Rules::parse(rules).is_err(), "{rules}");
    }
}

#[test]
fn subjects_are_written_as_java_writes_them() {
    let same = |text| (text, text);
    for (given, java) in [
        same("CN=Duke,OU=JavaSoft,O=Sun,L=Cupertino,ST=CA,C=US"),
        same("CN=a+OU=bb,STREET=Main,UID=7,DC=example"),
        same(r"CN=\ Doe\, J\+\;é\ "),
        (r"CN=a=b#c", r"CN=a\=b\#c"),
        ("1.2.840.113549.1.9.1=#1603614062,CN=a", "1.2.840.113549.1.9.1=#1603614062,CN=a"),
        ("2.5.4.5=#130131", "2.5.4.5=#130131"),
        ("CN=#1e0400e90041", "CN=éA"),
        ("CN=#0c03610062", r"CN=a\00b"),
        same("CN=#0c01ff"),
    ] {
        assert_eq!(subject::format(&given.parse::<Name>().unwrap()).unwrap(), java);
    }
}

proptest! {
    #[test]
    fn no_rule_or_subject_causes_a_panic(
        rules in r"((DEFAULT|RULE:[aé.*()?|\\]{0,6}/[aé$0-2{}\\]{0,5}/[LUé]?),?){0,3}",
        subject in "[aé]{0,6}",
    ) {
        if let Ok(name) = Rules::parse(&rules).and_then(|rules| rules.apply(&subject)) {
            assert!(!name.is_empty());
        }
    }

    #[test]
    fn a_common_name_cannot_imitate_another_subject(name in r"[ ,+=#\\a\x00é]{1,12}", der in any::<Vec<u8>>()) {
        let hex: Vec<_> = name.bytes().map(|byte| format!("{byte:02x}")).collect();
        let given: Name = format!("CN=#0c{:02x}{}", name.len(), hex.concat()).parse().unwrap();
        let written = subject::format(&given).unwrap();
        let unescaped = Regex::new(r"\\.").unwrap().replace_all(&written[3..], "").into_owned();
        assert!(!unescaped.contains([',', '+', '=', '#', '\\', '\0']), "{written}");
        assert!(subject(&der).is_err());
    }
}
