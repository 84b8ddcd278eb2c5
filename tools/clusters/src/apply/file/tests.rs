//! Both syntaxes give the same declarations, and every mistake has its line.

use std::path::Path;

use jangbu_cli::apply::Syntax;
use proptest::prelude::{ProptestConfig, any, proptest};
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::ClusterFile;
use crate::apply::document::{self, Mistake, render::render};

fn parse(text: &str) -> Result<ClusterFile, Vec<Mistake>> {
    ClusterFile::parse(text, Path::new("-"), &[])
}

#[test]
fn every_spelling_of_a_topic_is_the_same_topic() {
    for text in [
        "[[topics]]\nname = '007'\n[topics.configs]\nretention.ms = 86_400_000\ncleanup.policy = 'compact,delete'",
        "topics = [{name = '007', configs = {'retention.ms' = '1d', 'cleanup.policy' = ['compact', 'delete']}}]",
        "---\nx-day: &day {retention.ms: 24h, cleanup.policy: delete}\ntopics:\n- name: 007\n  configs:\n    cleanup.policy: [compact, delete]\n    <<: *day\n---\n",
    ] {
        let topic = parse(text).unwrap().topics.unwrap().remove(0);
        let configs: Vec<_> =
            topic.configs.iter().map(|(name, it)| format!("{name}={}", it.value)).collect();
        assert_eq!(topic.name.value, "007");
        assert_eq!(configs, ["cleanup.policy=compact,delete", "retention.ms=86400000"]);
    }
}

#[test]
fn a_mistake_names_its_line_and_no_secret() {
    for (text, line, words) in [
        ("[[topics]]\nname = 'a'\npartitons = 3", 3, "did you mean `partitions`"),
        ("[[topics]]\nname = 'a'\n\n[[topics]]\npartitions = 1", 4, "`name` is missing"),
        ("[[topics]]\nname = 'a.b'\n[[topics]]\nname = 'a_b'", 4, "line 2"),
        ("\n[topics.a]\npartitions = 1", 2, "must be a list"),
        ("[[users]]\nname = 'a'\npassword = hunter2", 3, "invalid TOML"),
        ("[[users]]\nname = 'a'\npassword = 'hunter2'", 3, "password_env"),
        ("[broker_configs]\nlistener.name.a.ssl.key.password = 'hunter2'", 2, "secret"),
        ("topics:\n- name: a\n  partitions: 0", 3, "from 1"),
        ("topics:\n- name: a\n  name: b", 3, "duplicate key"),
        ("topics:\n- name: a\n  configs:\n    retention.ms:\n", 4, "missing"),
        ("topics:\n- name: a\n  configs:\n    retention.ms: 1y", 4, "unit"),
        ("topics:\n- name: a: b", 2, "invalid YAML"),
        ("topics: []\n---\nacls: []", 3, "single"),
        ("topics:\n- name: !env A", 2, "tags"),
        ("topics: &a\n- *a", 2, "itself"),
        ("acls:\n- topic: a\n  principal: bob\n  operations: read", 3, "User:NAME"),
        ("acls:\n- topic: a\n  principal: User:b\n  operations:\n  - Read\n  - any", 6, "unknown"),
        ("acls:\n- {cluster: false, principal: 'User:b', operations: all}", 2, "exactly one"),
        ("quotas:\n- user: a\n  producer_byte_rate: nan", 3, "above 0"),
        ("schemas:\n- subject: a\n  file: missing.avsc", 3, "cannot read"),
    ] {
        let mistakes = parse(text).err().expect(text);
        let [Mistake { line: found, message }] = &mistakes[..] else { panic!("{mistakes:?}") };
        assert!(*found == line && message.contains(words), "{text}\n{found}: {message}");
        assert!(!message.contains("hunter2"), "{message}");
    }
}

#[test]
fn nesting_and_aliases_are_bounded() {
    let doubling = (1..40).map(|n| format!("x-{n}: &a{n} [*a{0}, *a{0}]\n", n - 1));
    let bomb = format!("x-0: &a0 {}\n{}", "x".repeat(10_000), doubling.collect::<String>());
    let deep = "[".repeat(100_000);
    for text in [bomb, format!("x-a: {deep}"), format!("x-a = {deep}")] {
        assert!(parse(&text).is_err());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(51), ..ProptestConfig::default() })]

    #[test]
    fn what_is_rendered_reads_back(letters in proptest::collection::vec(any::<char>(), 0..12), number: i64) {
        let text = String::from_iter(letters);
        let entry = json!({ "a": text, "b": { "c.d": number, "e": text }, "f": [{ "g": text }], "h": {} });
        let sections = json!({ "list": [entry, entry], "none": [], "table": entry });
        for syntax in [Syntax::Toml, Syntax::Yaml] {
            let written = render(sections.as_object().unwrap(), syntax);
            assert_eq!(document::parse(&written, None).unwrap().json(), sections, "{written}");
        }
    }
}
