//! `jangbu table` with an external REST catalog: its URLs, its logins, and commits whose outcome is unknown.

use std::process::Command;

use serde_json::json;

use super::mock::{Catalog, Fault, SECRET};
use super::{Following, Lake, ended, offsets};
use crate::harness::{Cli, Serve, stdout, until};

fn start() -> (Lake, Catalog) {
    let lake = Lake::new();
    let catalog = Catalog::start(lake.dir.path());
    lake.produce(2);
    (lake, catalog)
}

fn table(lake: &Lake, catalog: &Catalog, line: &str) -> Command {
    lake.command(&format!("table {line} --catalog {} --namespace a.b --table orders", catalog.url))
}

#[test]
fn the_prefix_the_warehouse_and_the_assigned_location_are_used() {
    let (lake, catalog) = start();
    let run = |line| table(&lake, &catalog, line).output().unwrap();
    ended(run("status t"), 5);
    std::fs::write(lake.dir.path().join("token"), "fixed\n").unwrap();
    catalog.state().requests.clear();
    let location = stdout(run("sync t --once --warehouse s3://w&h --catalog-token-file token"));
    assert!(location.contains("/assigned/t/metadata/"), "{location}");
    let requests = std::mem::take(&mut catalog.state().requests);
    assert_eq!(requests[0].0, "/api/v1/config?warehouse=s3%3A%2F%2Fw%26h");
    assert!(requests.iter().all(|(_, login)| login == "Bearer fixed"), "{requests:?}");
    assert_eq!(offsets(&catalog.state().metadata), [0, 1]);
    assert!(stdout(run("status t")).contains("2 rows"));

    lake.recreate_topic();
    lake.produce(1);
    lake.paste(&ended(run("sync t --once"), 1));
    stdout(run("sync t --once"));
    assert_eq!(offsets(&catalog.state().metadata), [0, 0, 1]);
}

#[test]
fn no_conflict_or_lost_response_duplicates_or_loses_a_row() {
    let (lake, catalog) = start();
    let faults = [
        &[Fault::LoseResponse(500)][..],
        &[Fault::Refuse(409)],
        &[Fault::Refuse(503)],
        &[Fault::Refuse(409), Fault::LoseResponse(504)],
        // A proxy has sent the commit twice, or responded in the catalog's place.
        &[Fault::LoseResponse(409)],
        &[Fault::LoseResponse(200)],
    ];
    for (faults, end) in faults.into_iter().zip(2..) {
        catalog.state().faults.extend(faults);
        stdout(table(&lake, &catalog, "sync t --once").output().unwrap());
        assert!(catalog.state().faults.is_empty());
        assert_eq!(offsets(&catalog.state().metadata), Vec::from_iter(0..end));
        lake.produce(1);
    }
}

#[test]
fn a_token_is_reused_and_renewed_when_it_expires_or_is_refused() {
    let (lake, catalog) = start();
    // Returns the tokens that were issued, and the requests that were refused.
    let sync = |seconds, uses| {
        let mut state = catalog.state();
        (state.token_seconds, state.uses_per_token) = (seconds, Some(uses));
        (state.tokens, state.refusals) = (0, 0);
        drop(state);
        let mut command = table(&lake, &catalog, "sync t --once --catalog-client-id me");
        stdout(command.env("JANGBU_CATALOG_CLIENT_SECRET", SECRET).output().unwrap());
        lake.produce(1);
        let state = catalog.state();
        (state.tokens, state.refusals)
    };
    assert_eq!(sync(3600, usize::MAX), (1, 0));
    let (tokens, refusals) = sync(0, 1);
    assert!(tokens > 2 && refusals == 0, "{tokens} tokens, {refusals} refusals");
    let (tokens, refusals) = sync(3600, 1);
    assert!(tokens > 2 && refusals == tokens - 1, "{tokens} tokens, {refusals} refusals");
    assert_eq!(offsets(&catalog.state().metadata), [0, 1, 2, 3]);
}

#[test]
fn a_following_sync_uses_the_token_that_its_file_has_now() {
    let (lake, catalog) = start();
    let rotate = |token: &str| {
        std::fs::write(lake.dir.path().join("new"), token).unwrap();
        std::fs::rename(lake.dir.path().join("new"), lake.dir.path().join("token")).unwrap();
    };
    let await_token = |token: &str| {
        let login = format!("Bearer {token}");
        until(token, || {
            lake.produce(1);
            catalog.state().requests.iter().any(|it| it.1 == login).then_some(())
        });
    };
    rotate("first");
    let mut sync = table(&lake, &catalog, "sync t --interval 100ms --catalog-token-file token");
    let _sync = Following(sync.spawn().unwrap());
    await_token("first");
    rotate("second");
    await_token("second");
}

#[test]
fn requests_are_signed_for_aws() {
    let (lake, catalog) = start();
    let mut command = table(&lake, &catalog, "sync t --once --catalog-sigv4 glue");
    command.env("AWS_REGION", "eu-west-1").env("AWS_ACCESS_KEY_ID", "id");
    let error = ended(command.env_remove("AWS_SECRET_ACCESS_KEY").output().unwrap(), 1);
    assert!(error.contains("AWS_SECRET_ACCESS_KEY"), "{error}");
    assert!(catalog.state().requests.is_empty());
    command.env("AWS_SECRET_ACCESS_KEY", SECRET).env("AWS_SESSION_TOKEN", "session");
    stdout(command.output().unwrap());
    let state = catalog.state();
    assert_eq!(offsets(&state.metadata), [0, 1]);
    for (_, login) in &state.requests {
        assert!(login.starts_with("AWS4-HMAC-SHA256 Credential=id/"), "{login}");
        assert!(login.contains("/eu-west-1/glue/aws4_request"), "{login}");
        assert!(login.contains("x-amz-security-token"), "{login}");
    }
}

#[test]
fn a_refusal_ends_the_command_without_a_secret_or_a_control_character() {
    let (lake, catalog) = start();
    let mut command = table(&lake, &catalog, "sync t --catalog-client-id me");
    let error = ended(command.env("JANGBU_CATALOG_CLIENT_SECRET", "hunter3").output().unwrap(), 1);
    assert!(error.contains("cannot get a token") && !error.contains("hunter3"), "{error}");

    let echo = json!({ "error": { "message": format!("not for {SECRET}\x1b[2J") } });
    for (status, body, expected) in [
        (403, echo, "403 Forbidden: not for ***"),
        (307, json!(null), "redirects are not followed"),
        (404, json!(null), "before /v1"),
        (200, json!("<html>"), "not a JSON object"),
        (200, json!({ "overrides": { "prefix": "a/%2E%2E" } }), "cannot contain"),
        (200, json!("x".repeat(33 << 20)), "length limit"),
    ] {
        catalog.state().fixed = Some((status, body));
        catalog.state().requests.clear();
        let mut command = table(&lake, &catalog, "sync t");
        let error = ended(command.env("JANGBU_CATALOG_TOKEN", SECRET).output().unwrap(), 1);
        assert!(error.contains(expected), "{error}");
        assert!(!error.contains(SECRET) && !error.contains('\x1b'), "{error}");
        assert_eq!(catalog.state().requests.len(), 1, "{error}");
    }
}

#[test]
fn credentials_go_neither_over_plain_http_nor_to_another_origin() {
    let (lake, catalog) = start();
    // The mock's own address, in a spelling that does not count as loopback.
    let plain = catalog.url.replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let with_password = catalog.url.replace("//", &format!("//me:{SECRET}@"));
    let token_url = format!("{} --catalog-client-id me --catalog-token-url {plain}", catalog.url);
    for (flags, expected) in [
        (&plain, "catalog URL must begin with https://"),
        (&token_url, "token URL must begin with https://"),
        (&with_password, "must not contain a user name or password"),
    ] {
        let mut command = lake.command(&format!("table sync t --catalog {flags}"));
        command.env("JANGBU_CATALOG_TOKEN", SECRET).env("JANGBU_CATALOG_CLIENT_SECRET", SECRET);
        let error = ended(command.output().unwrap(), 1);
        assert!(error.contains(expected) && !error.contains(SECRET), "{error}");
    }
    assert!(catalog.state().requests.is_empty());

    let other = Catalog::start(lake.dir.path());
    let own = catalog.url.replace("/api", "/moved");
    for (uri, expected) in [(&other.url, "/api/v1/namespaces/"), (&own, "/moved/v1/namespaces/")] {
        catalog.state().fixed = Some((200, json!({ "overrides": { "uri": uri } })));
        ended(table(&lake, &catalog, "status t").output().unwrap(), 1);
        let (target, _) = catalog.state().requests.pop().unwrap();
        assert!(target.starts_with(expected), "{target}");
    }
    assert!(other.state().requests.is_empty());
}

#[test]
fn a_broker_keeps_its_tables_in_the_catalog() {
    let dir = tempfile::TempDir::new().unwrap();
    let (catalog, secret) = (Catalog::start(dir.path()), dir.path().join("secret"));
    catalog.state().uses_per_token = Some(1000);
    std::fs::write(&secret, SECRET).unwrap();
    let serve = Serve::new()
        .line(&format!("--table-catalog {} --table-catalog-namespace a.b", catalog.url))
        .line("--table-catalog-client-id me --table-catalog-scope catalog")
        .flags(&["--table-catalog-client-secret-file", secret.to_str().unwrap()]);
    let lake = Lake::on(serve, dir);
    lake.ok("topic create orders -p 1 -c jangbu.table=append -c jangbu.table.interval.ms=200");
    lake.node.ok_with(&["produce", "orders"], "a\nb\n");
    lake.await_status("orders", "rows", 2);
    assert_eq!(offsets(&catalog.state().metadata), [0, 1]);
    let served = lake.node.get("/iceberg/v1/namespaces/jangbu/tables/orders");
    assert!(served.contains("/assigned/t/metadata/"), "{served}");
    assert!(!lake.node.log().contains(SECRET));
}
