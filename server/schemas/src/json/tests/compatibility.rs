//! Verdicts, as tables of a writer, a reader and the findings.

use serde_json::{Value, json};

use super::{DRAFT_2020, parse, parse_with, verdict};
use crate::format::Policy;

/// Each line is `writer => reader => findings`, with `ok` for none and `'` for `"`.
fn check(policy: Policy, draft: Option<&str>, table: &str) {
    let schema = |text: &str| {
        let mut value: Value = serde_json::from_str(&text.replace('\'', "\"")).expect(text);
        if let Some(draft) = draft {
            value["$schema"] = draft.into();
        }
        parse(&value)
    };
    let mut wrong = Vec::new();
    for line in table.trim().lines() {
        let parts: Vec<&str> = line.split(" => ").collect();
        let [writer, reader, expected] = parts[..] else { panic!("malformed: {line}") };
        let found = verdict(&schema(reader), &schema(writer), policy);
        if found != expected.strip_prefix("ok").unwrap_or(expected) {
            wrong.push(format!("{}, but found [{found}]", line.trim()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn scalars_may_be_loosened_and_not_tightened() {
    let table = "
    {'type':'integer'} => {'type':'number'} => ok
    {'type':'number'} => {'type':'integer'} => TYPE_NARROWED $
    {'type':'string'} => {'type':'integer'} => TYPE_CHANGED $
    {'type':'string'} => {'type':['string','null']} => ok
    {'type':['string','null']} => {'type':'string'} => TYPE_NARROWED $
    {'type':'string'} => true => ok
    false => {'type':'string'} => ok
    {'type':'string','title':'a'} => {'type':'string','format':'date','default':'x'} => ok
    {'type':'string'} => {'type':'string','minLength':0,'maximum':3} => ok
    {'type':'string'} => {'type':'string','maxLength':3} => MAX_LENGTH_ADDED $
    {'maxLength':3} => {'maxLength':4} => ok
    {'maxLength':3} => {'maxLength':2} => MAX_LENGTH_DECREASED $
    {'minimum':1} => {'minimum':1.0} => ok
    {'minimum':1} => {'minimum':1.5} => MINIMUM_INCREASED $
    {'maximum':9007199254740993} => {'maximum':9007199254740992.0} => MAXIMUM_DECREASED $
    {'exclusiveMinimum':1} => {'minimum':1} => ok
    {'minimum':1} => {'exclusiveMinimum':1} => EXCLUSIVE_MINIMUM_ADDED $
    {'multipleOf':0.3} => {'multipleOf':0.1} => ok
    {'type':'integer'} => {'multipleOf':0.01} => ok
    {'multipleOf':2} => {'multipleOf':4} => MULTIPLE_OF_EXPANDED $
    {'multipleOf':2} => {'multipleOf':3} => MULTIPLE_OF_CHANGED $
    {'pattern':'a'} => {} => ok
    {} => {'pattern':'a'} => PATTERN_ADDED $
    {'pattern':'a'} => {'pattern':'a|b'} => PATTERN_CHANGED $
    {'enum':['a','b']} => {'enum':['c','b','a']} => ok
    {'enum':['a','b']} => {'type':'string'} => ok
    {'const':'a'} => {'enum':['a','b']} => ok
    {'enum':['a','b']} => {'const':'a'} => ENUM_ARRAY_NARROWED $
    {'type':'string'} => {'enum':['a']} => ENUM_ADDED $
    {'type':'boolean'} => {'enum':[true,false]} => ok";
    check(Policy::Strict, None, table);
}

#[test]
fn objects_follow_their_content_model() {
    let table = "
    {} => {'properties':{'a':{'type':'string'}}} => PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL $.a
    {} => {'properties':{'a':{'description':'any'}}} => ok
    {'properties':{'a':{'type':'string'}}} => {} => ok
    {'additionalProperties':false} => {'properties':{'a':{'type':'string'}},'additionalProperties':false} => ok
    {'properties':{'a':{}},'additionalProperties':false} => {'additionalProperties':false} => PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL $.a
    {'properties':{'a':false},'additionalProperties':false} => {'additionalProperties':false} => ok
    {} => {'additionalProperties':false} => ADDITIONAL_PROPERTIES_REMOVED $.*
    {} => {'additionalProperties':{'type':'null'}} => ADDITIONAL_PROPERTIES_NARROWED $.*
    {'additionalProperties':{'type':'integer'}} => {'properties':{'a':{'type':'number'}}} => ok
    {'additionalProperties':{'type':'integer'}} => {'properties':{'a':{'type':'string'}}} => PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL $.a
    {'patternProperties':{'^s_':{'type':'string'}}} => {'properties':{'s_a':{'type':'string'}}} => ok
    {'properties':{'s_a':{'type':'string'}},'additionalProperties':false} => {'patternProperties':{'^s_':{'type':'string'}},'additionalProperties':false} => ok
    {'properties':{'a':{}},'additionalProperties':false} => {'additionalProperties':{'type':'null'}} => PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL $.a
    {} => {'patternProperties':{'^s':{'type':'string'}}} => PATTERN_PROPERTY_ADDED $[/^s/]
    {'patternProperties':{'^s':{}},'additionalProperties':false} => {'additionalProperties':false} => ADDITIONAL_PROPERTIES_REMOVED $.*
    {'required':['a']} => {} => ok
    {'properties':{'a':{}}} => {'properties':{'a':{}},'required':['a']} => REQUIRED_ATTRIBUTE_ADDED $.a
    {'properties':{'a':{}}} => {'properties':{'a':{'default':1}},'required':['a']} => ok
    {'additionalProperties':false} => {'properties':{'a':{}},'required':['a']} => REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL $.a
    {'properties':{'a b':{'items':{'type':'number'}}}} => {'properties':{'a b':{'items':{'type':'integer'}}}} => TYPE_NARROWED $[\"a b\"][*]
    {'dependencies':{'a':['b','c']}} => {'dependencies':{'a':['b']}} => ok
    {'dependencies':{'a':['b']}} => {'dependencies':{'a':['b','c']}} => DEPENDENCY_ARRAY_EXTENDED $.a
    {} => {'dependencies':{'a':{'required':['b']}}} => DEPENDENCY_SCHEMA_ADDED $.a
    {'propertyNames':{'maxLength':3}} => {'propertyNames':{'type':'string','maxLength':4}} => ok
    {} => {'propertyNames':{'maxLength':4}} => PROPERTY_NAMES_NARROWED $";
    check(Policy::Strict, None, table);
}

#[test]
fn the_lenient_policy_allows_adding_and_removing_properties_and_closing_objects() {
    let table = "
    {} => {'properties':{'a':{'type':'string'}}} => ok
    {'properties':{'a':{}},'additionalProperties':false} => {'additionalProperties':false} => ok
    {} => {'properties':{'a':{'type':'string'}},'required':['a']} => REQUIRED_ATTRIBUTE_ADDED $.a
    {'properties':{'a':{'type':'null'}}} => {'properties':{'a':{'type':'string'}}} => TYPE_CHANGED $.a
    {'oneOf':[{'properties':{'a':{'type':'null'}}}]} => {'properties':{'a':{'type':'string'}}} => TYPE_CHANGED $.a
    {} => {'additionalProperties':false} => ok
    {} => {'additionalProperties':{'type':'string'}} => ok
    {'additionalProperties':{'type':'null'}} => {'additionalProperties':false} => ok
    {'additionalProperties':{'type':'null'}} => {'properties':{'a':{'type':'string'}}} => ok
    {'additionalProperties':{'type':'null'}} => {'additionalProperties':{'type':'string'}} => ADDITIONAL_PROPERTIES_NARROWED $.*
    {} => {'unevaluatedProperties':false} => ok
    {'required':['a']} => {'anyOf':[{'required':['a']},{'required':['b']}],'unevaluatedProperties':false} => ok";
    check(Policy::Lenient, Some(DRAFT_2020), table);
}

#[test]
fn arrays_and_tuples_follow_their_content_model() {
    let table = "
    {'items':{'type':'integer'}} => {'items':{'type':'number'}} => ok
    {'items':{'type':'integer'}} => {'items':{'type':'string'}} => TYPE_CHANGED $[*]
    {} => {'uniqueItems':true,'minItems':1} => MIN_ITEMS_ADDED $, UNIQUE_ITEMS_ADDED $
    {'items':[{}]} => {'items':[{},{'type':'null'}]} => ITEM_ADDED_TO_OPEN_CONTENT_MODEL $[1]
    {'items':[{}],'additionalItems':false} => {'items':[{},{'type':'null'}]} => ok
    {'items':[{}],'maxItems':1} => {'items':[{},{'type':'null'}]} => ok
    {'items':[{},{}],'additionalItems':false} => {'items':[{}],'additionalItems':false} => ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL $[1]
    {'items':[{}]} => {'items':[{}],'additionalItems':false} => ADDITIONAL_ITEMS_REMOVED $[*]
    {'contains':{'type':'integer'}} => {'contains':{'type':'number'}} => ok
    {} => {'contains':{'type':'number'}} => CONTAINS_NARROWED $";
    check(Policy::Strict, None, table);
    let table = "
    {'prefixItems':[{'type':'integer'}],'items':false} => {'items':{'type':'number'}} => ok
    {'prefixItems':[{'type':'number'}]} => {'prefixItems':[{'type':'integer'}]} => TYPE_NARROWED $[0]
    {'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false} => {'allOf':[{'properties':{'a':{},'b':{'type':'null'}}}],'unevaluatedProperties':false} => ok
    {'allOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false} => {'unevaluatedProperties':false} => PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL $.a
    {'anyOf':[{}]} => {'anyOf':[{}],'unevaluatedProperties':false} => UNEVALUATED_PROPERTIES_CHANGED $";
    check(Policy::Strict, Some(DRAFT_2020), table);
}

#[test]
fn alternatives_may_be_added_and_conjuncts_removed() {
    let table = "
    {'type':'string'} => {'oneOf':[{'type':'null'},{'type':'string'}]} => ok
    {'type':['null','string']} => {'anyOf':[{'type':'null'},{'type':'string'}]} => ok
    {'oneOf':[{'type':'null'},{'type':'string'}]} => {'type':['null','string']} => ok
    {'oneOf':[{'type':'null'},{'type':'integer'}]} => {'oneOf':[{'type':'number'},{'type':'array'},{'type':'null'}]} => ok
    {'oneOf':[{'type':'null'},{'type':'string'}]} => {'oneOf':[{'type':'string'}]} => SUM_TYPE_NARROWED $
    {'oneOf':[{'const':1},{'const':2}]} => {'oneOf':[{'const':1},{'const':3}]} => SUM_TYPE_NARROWED $
    {'type':'number','anyOf':[{'minimum':1},{'maximum':5}]} => {'oneOf':[{'minimum':1},{'maximum':5}]} => COMBINED_TYPE_CHANGED $
    {'anyOf':[{'type':'null'},{'type':'string'}]} => {'oneOf':[{'type':'null'},{'type':'string'}]} => ok
    {'anyOf':[{'type':'null'},{'type':'object'}]} => {'anyOf':[{'type':'null'},{'type':'object','required':['a']}]} => REQUIRED_ATTRIBUTE_ADDED $.a
    {'allOf':[{'minimum':1},{'maximum':5}]} => {'maximum':5} => ok
    {'minimum':1,'maximum':5} => {'allOf':[{'minimum':1},{'maximum':5}]} => ok
    {'allOf':[{'minimum':1}]} => {'allOf':[{'minimum':1},{'maximum':5}]} => MAXIMUM_ADDED $
    {'not':{'type':'number'}} => {'not':{'type':'integer'}} => ok
    {'not':{'type':'integer'}} => {'not':{'type':'number'}} => NOT_TYPE_EXTENDED $
    {'type':'string'} => {'not':{'type':'number'}} => ok
    {'if':{'minimum':1},'then':{'maximum':5}} => {'if':{'minimum':1},'then':{'maximum':6}} => ok
    {'if':{'minimum':1},'then':{'maximum':5}} => {'if':{'minimum':1},'then':{'maximum':4}} => MAXIMUM_DECREASED $
    {'if':{'minimum':1},'then':{'maximum':5}} => {'if':{'minimum':0},'then':{'maximum':5}} => CONDITION_CHANGED $";
    check(Policy::Strict, None, table);
}

#[test]
fn a_tagged_alternative_is_compared_with_the_one_that_has_its_tag() {
    let event = |tag: &str, kind: &str| {
        json!({"type": "object", "required": ["tag"],
               "properties": {"tag": {"const": tag}, "size": {"type": kind}}})
    };
    let old = parse(&json!({"oneOf": [event("a", "number"), event("b", "number")]}));
    let cases = [
        (json!([event("c", "null"), event("b", "number"), event("a", "number")]), ""),
        (json!([event("a", "number"), event("b", "integer")]), "TYPE_NARROWED $.size"),
        (json!([event("a", "number"), event("c", "number")]), "SUM_TYPE_NARROWED $"),
    ];
    for (branches, expected) in cases {
        assert_eq!(verdict(&parse(&json!({ "oneOf": branches })), &old, Policy::Strict), expected);
    }
}

#[test]
fn references_are_followed_through_recursion_and_imports() {
    let tree = |name: &str, kind: &str| {
        let own = json!({ "$ref": format!("#/definitions/{name}") });
        let node = json!({"type": "object", "properties": {
            "next": {"oneOf": [{"type": "null"}, own]}, "leaf": {"$ref": "leaf.json"}}});
        let schema = json!({"type": "array", "items": own, "definitions": { name: node }});
        parse_with(&schema, &[("leaf.json", json!({ "type": kind }))]).unwrap()
    };
    let (narrow, wide) = (tree("old", "integer"), tree("new", "number"));
    assert_eq!(verdict(&wide, &narrow, Policy::Strict), "");
    assert!(verdict(&narrow, &wide, Policy::Strict).starts_with("TYPE_NARROWED $[*].leaf"));
}
