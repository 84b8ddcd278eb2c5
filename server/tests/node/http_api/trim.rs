//! `POST /topics/{topic}/trim` says what it would delete and who would miss it, and deletes only that.

use serde_json::{Value, json};

use super::client::Http;
use super::conditions::{commit, create};
use crate::forming::{Plan, stop_all};
use crate::replication::until;

const TRIM: &str = "/api/v1/topics/t/trim";

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[tokio::test]
async fn a_trim_deletes_what_its_dry_run_has_shown_through_any_node() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    let http = Http::new(&nodes[0]);
    create(&http, json!({"name": "t", "partitions": 3})).await;
    let records = [0, 0, 0, 0, 1, 2].map(|partition| json!({"partition": partition}));
    http.post("/api/v1/topics/t/records", &json!({"records": records})).await.expect(200);
    commit(&http, "behind", 1).await;
    commit(&http, "done", 4).await;
    let starts = async || {
        column(&http.get("/api/v1/topics/t/partitions").await.expect(200)["items"], "start_offset")
    };

    let dry_run = json!({"before_offset": 3, "partitions": [0], "dry_run": true});
    let preview = until("every coordinator", async || {
        let preview = http.post(TRIM, &dry_run).await.expect(200);
        (preview["warnings"] == json!([])).then_some(preview)
    });
    assert_eq!(preview.await["unread"], json!([{"group": "behind", "records": 2}]));
    for (body, records) in [
        (json!({"before_time": "1h"}), [0, 0, 0]),
        (
            json!({"offsets": [{"partition": 0, "before_offset": 1}, {"partition": 1, "before_offset": 0}, {"partition": 2, "before_offset": 0}]}),
            [1, 0, 0],
        ),
        (json!({"before_offset": 2}), [1, 1, 1]),
    ] {
        let trimmed = http.post(TRIM, &body).await.expect(200);
        assert_eq!(column(&trimmed["partitions"], "records"), json!(records), "{body}");
    }
    assert_eq!(starts().await, json!([2, 1, 1]));

    for (body, status) in [
        (json!({}), 400),
        (json!({"all": true, "before_offset": 3}), 400),
        (json!({"before_offset": -1}), 400),
        (json!({"before_time": "1769860800"}), 400),
        (json!({"all": true, "partitions": []}), 400),
        (json!({"all": true, "partitions": [0, 3]}), 404),
    ] {
        http.post(TRIM, &body).await.expect(status);
    }
    assert_eq!(starts().await, json!([2, 1, 1]));
    create(&http, json!({"name": "c", "configs": {"cleanup.policy": "compact"}})).await;
    for name in ["c", "__consumer_offsets"] {
        let refused =
            http.post(&format!("/api/v1/topics/{name}/trim"), &json!({"all": true})).await;
        assert!(refused.text().contains("cannot be trimmed"), "{}", refused.text());
    }
    stop_all(nodes).await;
}
