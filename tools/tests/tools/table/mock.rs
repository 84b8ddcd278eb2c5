//! An Iceberg REST catalog of one table on loopback, which checks requirements and injects faults.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::Router;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

pub(super) const SECRET: &str = "hunter2";
/// Has an encoded character and two segments, as those of hosted catalogs do.
const NAMESPACES: &str = "/api/v1/catalogs/a%3Ab/namespaces";

/// What happens to a commit.
#[derive(Clone, Copy)]
pub(super) enum Fault {
    /// It is not applied, and gets this status.
    Refuse(u16),
    /// It is applied, and gets this status.
    LoseResponse(u16),
}

#[derive(Default)]
pub(super) struct State {
    location: String,
    has_namespace: bool,
    pub(super) metadata: Value,
    /// For the next commits that add a snapshot.
    pub(super) faults: VecDeque<Fault>,
    /// The status and the body of every response.
    pub(super) fixed: Option<(u16, Value)>,
    /// With this, the newest token is required, and is revoked after that many requests.
    pub(super) uses_per_token: Option<usize>,
    pub(super) token_seconds: u64,
    pub(super) tokens: usize,
    uses: usize,
    pub(super) refusals: usize,
    /// The target and the `Authorization` header of each request.
    pub(super) requests: Vec<(String, String)>,
    pub(super) commits: Vec<Value>,
}

pub(super) struct Catalog {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
    _runtime: Runtime,
}

impl Catalog {
    /// Assigns the table a location in `dir`, spelled as Hadoop does.
    pub(super) fn start(dir: &Path) -> Self {
        let location = format!("file:{}/assigned/t", dir.display());
        let state = Arc::new(Mutex::new(State { location, ..State::default() }));
        let shared = Arc::clone(&state);
        let handler = async move |method: Method, uri: Uri, headers: HeaderMap, body: String| {
            let login = headers.get("authorization").map_or("", |it| it.to_str().unwrap());
            let (status, body) = shared.lock().unwrap().respond(&method, &uri, login, &body);
            (StatusCode::from_u16(status).unwrap(), [("location", "/moved")], body.to_string())
        };
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}/api", listener.local_addr().unwrap());
        runtime.spawn(async { axum::serve(listener, Router::new().fallback(handler)).await });
        Self { url, state, _runtime: runtime }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

fn error(status: u16, message: &str) -> (u16, Value) {
    (status, json!({ "error": { "message": message, "type": "Exception", "code": status } }))
}

impl State {
    fn respond(&mut self, method: &Method, uri: &Uri, login: &str, body: &str) -> (u16, Value) {
        self.requests.push((uri.to_string(), login.to_owned()));
        if let Some(fixed) = &self.fixed {
            return fixed.clone();
        }
        if uri.path() == "/api/v1/oauth/tokens" {
            return self.issue(body);
        }
        self.uses += 1;
        if let Some(uses) = self.uses_per_token
            && (self.uses > uses || login != format!("Bearer token-{}", self.tokens))
        {
            self.refusals += 1;
            return error(401, "the token is not valid");
        }
        if uri.path() == "/api/v1/config" {
            let overrides = json!({ "prefix": "catalogs/a%3Ab" });
            return (200, json!({ "defaults": { "prefix": "unused" }, "overrides": overrides }));
        }
        let body: Value = serde_json::from_str(body).unwrap_or_default();
        let exists = !self.metadata.is_null();
        match (method.as_str(), uri.path().strip_prefix(NAMESPACES)) {
            ("POST", Some("")) if body["namespace"] == json!(["a", "b"]) => {
                self.has_namespace = true;
                (200, body)
            }
            _ if !self.has_namespace => error(404, "no such namespace"),
            ("GET", Some("/a%1Fb")) => (200, json!({ "namespace": ["a", "b"] })),
            ("POST", Some("/a%1Fb/tables")) if exists => error(409, "the table exists"),
            ("POST", Some("/a%1Fb/tables")) if body["name"] == "orders" => self.create(&body),
            ("GET", Some("/a%1Fb/tables/orders")) if exists => self.table(),
            ("POST", Some("/a%1Fb/tables/orders")) if exists => self.commit(&body),
            _ => error(404, "no such table"),
        }
    }

    fn issue(&mut self, form: &str) -> (u16, Value) {
        let expected = ["grant_type=client_credentials", "client_id=me", "scope=catalog"];
        let has = |field: &str| form.split('&').any(|it| it == field);
        if !expected.into_iter().all(has) || !has(&format!("client_secret={SECRET}")) {
            return (401, json!({ "error": "invalid_client", "error_description": form }));
        }
        (self.tokens, self.uses) = (self.tokens + 1, 0);
        let token = format!("token-{}", self.tokens);
        (
            200,
            json!({ "access_token": token, "token_type": "bearer", "expires_in": self.token_seconds }),
        )
    }

    fn table(&self) -> (u16, Value) {
        let location = format!("{}/metadata/{}.metadata.json", self.location, self.commits.len());
        (200, json!({ "metadata-location": location, "metadata": self.metadata }))
    }

    fn create(&mut self, request: &Value) -> (u16, Value) {
        let mut schema = request["schema"].clone();
        schema["schema-id"] = json!(0);
        let fields = request["partition-spec"]["fields"].as_array().cloned().unwrap_or_default();
        self.metadata = json!({
            "format-version": 2,
            "table-uuid": "9c12d441-03fe-4693-9a96-a0705ddf69c1",
            "location": self.location,
            "last-sequence-number": 0,
            "last-updated-ms": 0,
            "last-column-id": last_id(&schema),
            "current-schema-id": 0,
            "schemas": [schema],
            "default-spec-id": 0,
            "last-partition-id": 999 + fields.len(),
            "partition-specs": [{ "spec-id": 0, "fields": fields }],
            "default-sort-order-id": 0,
            "sort-orders": [{ "order-id": 0, "fields": [] }],
            "properties": request["properties"],
            "current-snapshot-id": -1,
            "refs": {},
            "snapshots": [],
            "snapshot-log": [],
            "metadata-log": [],
        });
        self.table()
    }

    fn commit(&mut self, request: &Value) -> (u16, Value) {
        self.commits.push(request.clone());
        let (table, updates) = (&mut self.metadata, request["updates"].as_array().unwrap());
        if !request["requirements"].as_array().unwrap().iter().all(|it| holds(table, it)) {
            return error(409, "a requirement failed");
        }
        let adds_snapshot = updates.iter().any(|update| update["action"] == "add-snapshot");
        let fault = self.faults.pop_front_if(|_| adds_snapshot);
        if let Some(Fault::Refuse(status)) = fault {
            return error(status, "injected");
        }
        for update in updates {
            apply(table, update);
        }
        match fault {
            Some(Fault::LoseResponse(status)) => error(status, "injected"),
            _ => self.table(),
        }
    }
}

/// The highest field id in a schema.
fn last_id(value: &Value) -> i64 {
    let ids = ["id", "element-id", "key-id", "value-id"].map(|name| value[name].as_i64());
    let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
    let below = fields.chain(value.as_array().into_iter().flatten()).map(last_id);
    ids.into_iter().flatten().chain(below).max().unwrap_or(0)
}

fn holds(table: &Value, requirement: &Value) -> bool {
    let (actual, field) = match requirement["type"].as_str().unwrap() {
        "assert-table-uuid" => (&table["table-uuid"], "uuid"),
        "assert-ref-snapshot-id" => (&table["refs"]["main"]["snapshot-id"], "snapshot-id"),
        "assert-current-schema-id" => (&table["current-schema-id"], "current-schema-id"),
        "assert-last-assigned-field-id" => (&table["last-column-id"], "last-assigned-field-id"),
        "assert-default-spec-id" => (&table["default-spec-id"], "default-spec-id"),
        other => panic!("the mock lacks the requirement {other}"),
    };
    *actual == requirement[field]
}

fn apply(table: &mut Value, update: &Value) {
    match update["action"].as_str().unwrap() {
        "add-snapshot" => {
            table["last-sequence-number"] = update["snapshot"]["sequence-number"].clone();
            table["snapshots"].as_array_mut().unwrap().push(update["snapshot"].clone());
        }
        "set-snapshot-ref" => {
            table["current-snapshot-id"] = update["snapshot-id"].clone();
            table["refs"]["main"] =
                json!({ "type": "branch", "snapshot-id": update["snapshot-id"] });
        }
        "set-properties" => {
            for (name, value) in update["updates"].as_object().unwrap() {
                table["properties"][name] = value.clone();
            }
        }
        "add-schema" => {
            table["last-column-id"] = json!(last_id(&update["schema"]));
            table["schemas"].as_array_mut().unwrap().push(update["schema"].clone());
        }
        "set-current-schema" => {
            let newest = table["schemas"].as_array().unwrap().last().unwrap();
            table["current-schema-id"] = newest["schema-id"].clone();
        }
        other => panic!("the mock lacks the update {other}"),
    }
}
