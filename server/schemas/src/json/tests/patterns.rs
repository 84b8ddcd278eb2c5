//! Patterns beyond the linear engine match as in JavaScript, within a budget for the whole record.

use proptest::prelude::{Strategy, prop_oneof};
use proptest::sample::select;
use proptest::test_runner::TestRunner;
use serde_json::json;

use super::{DRAFT_2020, accepts, parse};
use crate::format::Format;

#[test]
fn a_pattern_means_the_same_for_values_and_property_names() {
    for (pattern, good, bad) in [
        (r"^(?!^[-+.]*$)[+-]?0*\d*\.?\d*$", "-1.50", "-."),
        (r"^(?=.*\d)\S+$", "a1", "a١"),
        (r"(?<=^é+)x", "ééx", "aéx"),
        (r"^[a-z.]+(?<!\.)$", "a.b", "a."),
        (r"^(a|b)c\1$", "bcb", "bca"),
        (r"^(?<q>x)?a\k<q>$", "a", "xa"),
        (r"^[\w-.]+$", "a-1.b", "a,b"),
        (r"^(?!-)[+-\d[]+\<\_$", "1-[<_", "1,<_"),
        (r"^{a}[^]\ud83e\udd80$", "{a}\n🦀", "a\n🦀"),
        (r"(?i)^(?!tmp)\p{L}+\b", "Sale", "TMP"),
    ] {
        let values = parse(&json!({"items": {"pattern": pattern}}));
        assert!(accepts(&values, &json!([good, 1])), "{pattern}");
        let violation = values.validate(json!([good, bad]).to_string().as_bytes()).unwrap_err();
        assert!(
            violation.to_string().starts_with("$[1]: the value does not match \""),
            "{violation}"
        );
        let named = json!({"patternProperties": {pattern: {"type": "integer"}}});
        assert!(accepts(&parse(&named), &json!({good: 1, bad: ""})), "{pattern}");
        assert!(!accepts(&parse(&named), &json!({good: ""})), "{pattern}");
        for closed in [
            json!({"propertyNames": {"pattern": pattern}}),
            json!({"patternProperties": {pattern: true}, "additionalProperties": false}),
            json!({"$schema": DRAFT_2020, "allOf": [named], "unevaluatedProperties": false}),
        ] {
            let verdicts = [good, bad].map(|name| accepts(&parse(&closed), &json!({name: 1})));
            assert_eq!(verdicts, [true, false], "{closed}");
        }
    }
}

#[test]
fn a_record_beyond_the_step_budget_is_rejected_wherever_the_pattern_is() {
    let (slow, long, short) = ("^(?=a)(a+)+b", "a".repeat(60), "a".repeat(10));
    let negated = json!({"items": {"not": {"pattern": slow}}});
    for (schema, value) in [
        (json!({"pattern": slow}), json!(long)),
        (json!({"pattern": "(?=.*b)"}), json!("a".repeat(2_000))),
        (json!({"propertyNames": {"pattern": slow}}), json!({&long: 1})),
        (json!({"patternProperties": {slow: false}}), json!({&long: 1})),
        (negated.clone(), json!(vec![&short; 100])),
    ] {
        let violation = parse(&schema).validate(value.to_string().as_bytes()).unwrap_err();
        assert!(violation.reason.contains("exceeds the budget"), "{schema}: {violation}");
    }
    assert!(accepts(&parse(&negated), &json!([short])));
    assert!(accepts(&parse(&json!({"not": {"pattern": r"^([\w-.]+)+b"}})), &json!(long)));
    assert!(accepts(&parse(&json!({"pattern": "^(?!.*b)a+$"})), &json!("a".repeat(100_000))));
}

#[test]
fn look_around_in_either_direction_agrees_with_the_linear_engine() {
    let atom = select(&["a", "é", ".", "[^a]", r"\d", "^a", "a$"][..]).prop_map(str::to_owned);
    let pattern = atom.prop_recursive(3, 12, 2, |inner| {
        let count = select(&["*", "+", "?", "*?", "{2}", "{1,2}", "{0,2}?"][..]);
        prop_oneof![
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("{a}{b}")),
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("({a}|{b})")),
            (inner, count).prop_map(|(a, count)| format!("(?:{a}){count}")),
        ]
    });
    let cases = (pattern, proptest::collection::vec("[aé1]{0,4}", 20));
    let compared = TestRunner::deterministic().run(&cases, |(pattern, texts)| {
        let forms = ["", "?=", "?<="]
            .map(|look| parse(&json!({"pattern": format!("({look}^{pattern}$)")})));
        for text in texts {
            let verdicts = forms.each_ref().map(|form| accepts(form, &json!(text)));
            assert_eq!(verdicts, [verdicts[0]; 3], "{pattern} on {text}");
        }
        Ok(())
    });
    compared.unwrap();
}
