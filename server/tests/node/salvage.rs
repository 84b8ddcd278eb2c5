//! A node of a cluster starts with its usual configuration although its store is damaged, and becomes whole again.

use std::fs;
use std::path::Path;

use super::forming::{started, stop_all};
use super::rejoin::{in_sync, place, three};
use super::replication::{produce, until, values};

/// Removes the files of RocksDB, and their copies, that have `text` in their name, or in their contents if they are SST files.
pub(crate) fn remove(dir: &Path, text: &str) {
    let _ = fs::remove_dir_all(dir.join("store/copies"));
    let mut files: Vec<_> = fs::read_dir(dir.join("store")).unwrap().map(Result::unwrap).collect();
    files.retain(|file| match file.file_name().to_str().unwrap() {
        name if name.ends_with("sst") => {
            String::from_utf8_lossy(&fs::read(file.path()).unwrap()).contains(text)
        }
        name => name.contains(text),
    });
    assert!(!files.is_empty(), "no file has {text}");
    files.iter().for_each(|file| fs::remove_file(file.path()).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_in_turn_loses_rows_and_no_record_is_lost() {
    let (plan, mut nodes) = three().await;
    place(&nodes, "three", &[1, 2, 3]).await;
    place(&nodes, "one", &[1]).await;
    for (id, lost) in [(1, "namemeta"), (2, "MANIFEST"), (3, "namedefault")] {
        nodes.remove(id - 1).shutdown().await;
        remove(plan.dir(id), lost);
        nodes.insert(id - 1, started(plan.start(id)).await);
        in_sync(&nodes[id - 1], "three", &[1, 2, 3]).await;
    }
    for name in ["three", "one"] {
        assert!(produce(&nodes, name, "after").await > 0);
        assert_eq!(values(&nodes, name).await[0], name);
    }
    let quarantine = plan.dir(1).join("store/lost");
    until("the quarantine is removed", async || (!quarantine.exists()).then_some(())).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_loses_no_vote_heals_on_all_nodes_at_once() {
    let (plan, nodes) = three().await;
    place(&nodes, "three", &[1, 2, 3]).await;
    stop_all(nodes).await;
    (1..=3).for_each(|id| remove(plan.dir(id), "CURRENT"));
    remove(plan.dir(1), "namebucket");
    let nodes = plan.start_all([1, 2, 3]).await;
    assert!(produce(&nodes, "three", "after").await > 0);
    assert_eq!(values(&nodes, "three").await[0], "three");
    stop_all(nodes).await;
}
