//! What is new since 0.5.0 works on a store of that release. `tools/tests` checks that all its records are there.

use std::path::Path;
use std::process::Command;

use jangbu_engine::embedded::{Condition, NewRecord, Store};

use super::assert_verifies;

#[test]
fn a_store_of_0_5_0_has_ids_versions_and_histories() {
    let home = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../tools/tests/stores/release-0.5.0-embedded.tar.gz");
    assert!(
        Command::new("tar").arg("-xzf").arg(archive).current_dir(&home).status().unwrap().success()
    );
    let [dir, backup] = ["data", "backup"].map(|name| home.path().join(name));
    let store = Store::open(&dir).unwrap();
    store.backup(&backup).and_then(|()| store.scrub()).unwrap();
    let ids =
        |store: &Store| Vec::from_iter(store.logs().iter().map(|it| store.log(it).unwrap().id()));
    let first = ids(&store);
    assert_eq!(std::collections::BTreeSet::from_iter(&first).len(), 4);

    let [table, orders] = ["table", "orders"].map(|it| store.existing_log(it).unwrap().unwrap());
    let old = table.get("key-0").unwrap().unwrap();
    assert_eq!((old.version(), old.value(), old.headers().len()), (95, &b"value 95"[..], 0));
    assert_eq!(Vec::from_iter(table.history("key-0")), [Ok(old)]);
    assert_eq!((table.scan("key-").count(), orders.range(..).rev().count()), (5, 91));
    let batch = store.batch().require(&table, Condition::version("key-0", 95));
    let batch = batch.require(&table, Condition::absent("key-3")).append(&orders, ["new"]);
    assert_eq!(
        batch.append(&table, [NewRecord::keyed("key-0", "new")]).commit(),
        Ok(vec![101..102, 102..103])
    );
    store.close().unwrap();

    for dir in [&dir, &backup] {
        assert_eq!(ids(&Store::open(dir).unwrap()), first);
        assert_verifies(dir);
    }
    let store = Store::open(&dir).unwrap();
    store.delete("orders").unwrap();
    assert!(!first.contains(&store.log("orders").unwrap().id()));
}
