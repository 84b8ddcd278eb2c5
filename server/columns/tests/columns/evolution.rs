//! How columns follow the versions of a schema, and how they are named.

use jangbu_columns::Columns;
use jangbu_schemas::{Schema, SchemaType};
use serde_json::{Value, json};

use crate::{Table, avro, decimal, parse, proto, record};

fn fields(types: &Value) -> Schema {
    avro(&record("R", types))
}

fn aliased(name: &str, alias: &str, kind: &str) -> Schema {
    let field = json!({"name": name, "aliases": [alias], "type": kind});
    avro(&json!({"type": "record", "name": "R", "fields": [field]}))
}

#[test]
fn the_table_is_the_union_of_its_schemas_at_every_level() {
    let version = |top: &str, inner: &str| {
        let items = record("Item", &json!({"id": "int", inner: "int"}));
        fields(&json!({top: "int", "items": {"type": "array", "items": items}}))
    };
    let (old, new) = (version("a", "x"), version("b", "y"));
    let table = Table::of(&[&old, &new]);
    assert_eq!(table.types(), "a int, items list<struct<id int, x int, y int>>, b int");
    let old = (&old, json!({"a": 1, "items": [{"id": 1, "x": 2}]}));
    let new = (&new, json!({"b": 3, "items": [{"id": 4, "y": 5}, {"id": 6, "y": 7}]}));
    let expected = json!([old.1, new.1, old.1]);
    assert_eq!(table.rows(&[old.clone(), new, old]), expected);
}

#[test]
fn a_promotion_keeps_the_id_in_either_order() {
    let list = |items| json!({"type": "array", "items": items});
    let narrow = fields(&json!({"i": "int", "f": "float", "d": decimal(4, 2), "l": list("int")}));
    let wide = fields(&json!({"i": "long", "f": "double", "d": decimal(9, 2), "l": list("long")}));
    for table in [Table::of(&[&narrow, &wide]), Table::of(&[&wide, &narrow])] {
        assert_eq!(table.types(), "i long, f double, d decimal(9, 2), l list<long>");
        assert_eq!(table.last_id, 5);
        let value = json!({"i": -1, "f": 0.5, "d": "1.25", "l": [2]});
        assert_eq!(table.rows(&[(&narrow, value.clone())]), json!([value]));
    }
    assert!(Table::of(&[&narrow]).columns.plan(&wide, &[]).is_err());
}

#[test]
fn any_other_change_of_type_is_a_new_column() {
    let (point, list) =
        (record("P", &json!({"x": "int"})), |it| json!({"type": "array", "items": it}));
    let cases = json!([
        ["int", "double", "int", "double"],
        ["string", "bytes", "string", "binary"],
        [decimal(4, 2), decimal(9, 3), "decimal(4, 2)", "decimal(9, 3)"],
        ["long", {"type": "long", "logicalType": "time-micros"}, "long", "long"],
        ["string", record("Empty", &json!({})), "string", "string"],
        [list("int"), list("string"), "list<int>", "list<string>"],
        [point, [point, "int"], "struct<x int>", "struct<P struct<x int>, int int>"],
    ]);
    for case in cases.as_array().unwrap() {
        let table = Table::of(&[&fields(&json!({"f": case[0]})), &fields(&json!({"f": case[1]}))]);
        let [old, new] = [&case[2], &case[3]].map(|kind| kind.as_str().unwrap());
        assert_eq!(table.types(), format!("f {old}, f_2 {new}"));
    }
    let (int, text) = (fields(&json!({"f": "int"})), fields(&json!({"f": "string"})));
    let table = Table::of(&[&int, &text, &fields(&json!({"f": "long"}))]);
    let rows = table.rows(&[(&text, json!({"f": "a"})), (&int, json!({"f": 1}))]);
    assert_eq!(
        (table.types(), rows),
        ("f long, f_2 string".into(), json!([{"f_2": "a"}, {"f": 1}]))
    );

    let keyed = |key: &str| proto(&format!("message M {{ map<{key}, bool> m = 1; }}"));
    let types = Table::of(&[&keyed("int32"), &keyed("int64")]).types();
    assert_eq!(types, "m map<int, boolean>, _additional string, m_2 map<long, boolean>");
}

#[test]
fn an_avro_alias_renames_a_column_and_an_older_schema_changes_nothing() {
    let (old, new) = (fields(&json!({"a": "int"})), aliased("b", "a", "long"));
    for mut table in [Table::of(&[&old, &new]), Table::of(&[&new, &old])] {
        assert_eq!((table.types(), table.last_id), ("b long".into(), 1));
        let before = table.clone();
        table.add(&old);
        assert_eq!(table, before);
        assert_eq!(table.rows(&[(&old, json!({"a": 1}))]), json!([{"b": 1}]));
    }
}

#[test]
fn an_alias_of_one_record_type_leaves_the_columns_of_another_alone() {
    let customer = avro(&record("Customer", &json!({"name": "string"})));
    let product = aliased("title", "name", "string");
    assert_eq!(Table::of(&[&customer, &product]).types(), "name string, title string");
    assert_eq!(Table::of(&[&product, &customer]).types(), "title string, name string");
    let old = fields(&json!({"name": "string"}));
    let renamed = Table::of(&[&old, &product, &customer, &old]);
    assert_eq!(renamed.rows(&[(&old, json!({"name": "x"}))]), json!([{"title": "x"}]));
    let shared = Table::of(&[&customer, &fields(&json!({"name": "string"})), &product]);
    assert_eq!(shared.types(), "name string");
    assert_eq!(shared.rows(&[(&product, json!({"title": "x"}))]), json!([{"name": "x"}]));
}

#[test]
fn a_name_that_returns_beside_its_successor_is_a_new_column() {
    let both = fields(&json!({"a": "int", "b": "int"}));
    let table = Table::of(&[&fields(&json!({"a": "int"})), &aliased("b", "a", "int"), &both]);
    assert_eq!(table.types(), "b int, a int");
    assert_eq!(table.rows(&[(&both, json!({"a": 1, "b": 2}))]), json!([{"a": 1, "b": 2}]));
}

#[test]
fn protobuf_fields_are_matched_by_number() {
    let old = proto("message M { int32 a = 1; string reused = 2; }");
    let new = proto("message M { int64 b = 1; string reused = 3; }");
    let table = Table::of(&[&old, &new, &old]);
    assert_eq!(table.types(), "b long, reused string, _additional string, reused_2 string");
    let rows = table
        .rows(&[(&old, json!({"a": 1, "reused": "x"})), (&new, json!({"b": 2, "reused": "y"}))]);
    assert_eq!(rows, json!([{"b": 1, "reused": "x"}, {"b": 2, "reused_2": "y"}]));
}

#[test]
fn a_schema_with_a_lower_id_does_not_rename() {
    let named = |name: &str| proto(&format!("message M {{ int32 {name} = 1; }}"));
    let Table { mut columns, mut last_id } = Table::default();
    for (name, id, expected) in [("b", 5, "b"), ("a", 4, "b"), ("c", 6, "c"), ("a", 4, "c")] {
        columns.add_registered(&named(name), Some(id), &[0], &mut last_id).unwrap();
        assert_eq!(columns.fields()[0].name, expected);
        columns.plan(&named(name), &[0]).unwrap();
    }
}

#[test]
fn record_types_share_columns_by_name_and_not_by_number() {
    let order = proto("message Order { string customer = 1; int64 id = 2; }");
    let refund = proto("message Refund { string reason = 1; int64 id = 7; }");
    let other = avro(&record("Other", &json!({"id": "int"})));
    let table = Table::of(&[&order, &refund, &other]);
    assert_eq!(table.types(), "customer string, id long, _additional string, reason string");
    let values = json!([{"customer": "c", "id": 1}, {"reason": "r", "id": 2}, {"id": 3}]);
    let rows = [(&order, 0), (&refund, 1), (&other, 2)].map(|(it, at)| (it, values[at].clone()));
    assert_eq!(table.rows(&rows), values);
}

#[test]
fn names_that_readers_refuse_are_changed() {
    let names =
        ["id", "ID", "id_2", "_partition", "_POS", "_kafka_offset", "_additional", "a.b", ""];
    let properties: Value = names.iter().map(|name| (*name, json!({"type": "integer"}))).collect();
    let schema = parse(SchemaType::Json, &json!({"properties": properties}).to_string());
    let table = Table::of(&[&schema]);
    let value: Value = names.into_iter().zip(0..).collect();
    let expected = json!({"id": 0, "ID_3": 1, "id_2": 2, "value_partition": 3, "value_POS": 4,
        "value_kafka_offset": 5, "value_additional": 6, "a_b": 7, "_": 8});
    assert_eq!(table.rows(&[(&schema, value)]), json!([expected]));

    let nested =
        fields(&json!({"r": record("N", &json!({"_pos": "int", "x": "int", "X": "int"}))}));
    assert_eq!(Table::of(&[&nested]).types(), "r struct<_pos int, x int, X_2 int>");
}

#[test]
fn sealed_columns_keep_their_names_and_types() {
    let mut table = Table::of(&[&fields(&json!({"a": "int", "n": "int"}))]);
    table.columns.seal();
    table.add(&aliased("b", "a", "int"));
    table.add(&fields(&json!({"n": "long"})));
    assert_eq!(table.types(), "a int, n int, n_2 long");
    assert_eq!(table.columns.fields()[0].source_name(), "b");
}

#[test]
fn too_many_columns_are_refused_and_change_nothing() {
    let wide = |prefix: &str, count| {
        fields(&(0..count).map(|index: u32| (format!("{prefix}{index}"), "int")).collect())
    };
    let mut table = Table::of(&[&wide("a", 4_000), &wide("b", 4_000)]);
    let before = table.clone();
    for (schema, reason) in
        [(wide("c", 4_000), "10000 columns"), (wide("a", 6_000), "too many fields")]
    {
        let error = table.columns.add(&schema, &[], &mut table.last_id).unwrap_err();
        assert!(error.contains(reason), "{error}");
        assert_eq!(table, before);
    }
}

#[test]
fn the_stored_form_is_fixed_and_a_later_version_is_refused() {
    let table = Table::of(&[&proto("message M { repeated int32 a = 1; }")]);
    let stored = concat!(
        r#"{"version":1,"fields":[{"id":1,"name":"a","type":{"list":{"id":2,"name":"element","type":"int"}},"#,
        r#""source":{"numbers":[["M",1]]}},"#,
        r#"{"id":3,"name":"_additional","type":"string","source":{"form":"additional"}}]}"#
    );
    assert_eq!(serde_json::to_string(&table.columns).unwrap(), stored);
    let later = serde_json::from_str::<Columns>(r#"{"version":2,"fields":{}}"#).unwrap_err();
    assert!(later.to_string().contains("upgrade jangbu"), "{later}");
}
