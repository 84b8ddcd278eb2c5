//! A link copies each subject on its own, and no schema id stops resolving or changes its meaning on the standby.
//!
//! The tests change the registries of two real nodes through the REST API, and let their links run.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_client::in_process::{self, Halves, InProcess, Reply};
use jangbu_client::schema::{
    Compatibility, Definition, Mode, Registry, RegistryConfig, SchemaType, Tag,
};
use jangbu_links::registry::{Copied, follow};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::harness::{Cli, Cluster, PATIENCE, jangbu, retry, until};

struct Side {
    cluster: Cluster,
    registry: Registry,
    runtime: Runtime,
}

/// An Avro record with an optional field, and a field for each referenced subject version.
fn record(name: &str, field: &str, references: &[(&str, i32)]) -> Definition {
    let mut fields = vec![json!({"name": field, "type": "int", "default": 0})];
    fields.extend(references.iter().map(|(to, _)| json!({"name": to, "type": to})));
    let text = json!({"type": "record", "name": name, "fields": fields}).to_string();
    let plain = Definition::new(SchemaType::Avro, text);
    references.iter().fold(plain, |it, (to, version)| it.with_reference(to, to, *version))
}

impl Side {
    fn start() -> Self {
        let cluster = Cluster::start(1, &[]);
        let url = format!("http://{}/registry", cluster.node(0).http());
        let registry = Registry::new(RegistryConfig::for_urls(&url)).unwrap();
        let side = Self { cluster, registry, runtime: Runtime::new().unwrap() };
        side.run(side.registry.set_settings(None, &Compatibility::None.into())).unwrap();
        side
    }

    fn run<T>(&self, request: impl Future<Output = T>) -> T {
        self.registry.clear_cache();
        self.runtime.block_on(request)
    }

    fn ok(&self, line: &str) -> String {
        self.cluster.ok(&line.split(' ').collect::<Vec<_>>())
    }

    fn link_to(&self, source: &Self) {
        source.ok("topic create orders --partitions 1");
        self.ok(&format!("link create main --source {}", source.cluster.brokers()));
    }

    fn register(&self, name: &str, field: &str, references: &[(&str, i32)]) -> i32 {
        self.run(self.registry.register(name, &record(name, field, references))).unwrap()
    }

    fn purge(&self, subject: &str) {
        for permanent in [false, true] {
            self.run(self.registry.delete_subject(subject, permanent)).unwrap();
        }
    }

    fn latest(&self, subject: &str) -> Option<i32> {
        self.run(self.registry.version(subject, None)).ok().map(|it| it.id)
    }

    fn subjects(&self, with_deleted: bool) -> Vec<String> {
        self.run(self.registry.subjects(with_deleted)).unwrap()
    }

    /// The text of a schema and of all that it refers to.
    fn meaning(&self, id: i32) -> Option<Vec<String>> {
        let schema = self.run(self.registry.schema(Tag::Id(id))).ok()?;
        let dependencies = self.run(self.registry.dependencies(&schema)).unwrap();
        let texts = dependencies.iter().map(|it| it.target.definition.schema.clone());
        Some(texts.chain([schema.schema.clone()]).collect())
    }

    fn meanings(&self) -> BTreeMap<i32, Vec<String>> {
        let listed = self.cluster.node(0).get("/registry/schemas?deleted=true");
        let listed: Vec<Value> =
            serde_json::from_str(&listed[listed.find('[').unwrap()..]).unwrap();
        let ids = listed.iter().map(|it| i32::try_from(it["id"].as_i64().unwrap()).unwrap());
        ids.map(|id| (id, self.meaning(id).unwrap())).collect()
    }

    fn last_id(&self) -> Option<i32> {
        let known = *self.meanings().keys().next()?;
        self.run(self.registry.last_id(known)).unwrap()
    }

    fn catches_up_with(&self, source: &Self) {
        let arguments = ["compare", &source.cluster.brokers(), &self.cluster.brokers()];
        retry(PATIENCE, || {
            let output = jangbu().args(arguments).output().unwrap();
            let is_equal = output.status.success() && self.last_id() >= source.last_id();
            is_equal.then_some(()).ok_or_else(|| format!("{output:?} {}", self.status()))
        });
    }

    fn status(&self) -> String {
        let output = self.cluster.run(&["link", "status", "main"]);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    /// One round of a link that owns no subject here. IMPORT mode stands in for a link's own access.
    fn follow(&self, source: &Registry) -> Copied {
        self.run(self.registry.set_mode(None, Mode::Import, true)).unwrap();
        self.run(follow(source, &self.registry, &|_| false)).unwrap()
    }

    /// One registration or deletion, which the registry may refuse.
    fn change_at_random(&self, random: &mut StdRng) {
        const NAMES: [&str; 4] = ["a", "b", "c", "d"];
        let (at, version) = (random.random_range(0..NAMES.len()), random.random_range(1..3));
        let (registry, name) = (&self.registry, NAMES[at]);
        match random.random_range(0..10) {
            0 => drop(self.run(registry.delete_version(name, version, false))),
            1 => {
                for permanent in [false, true] {
                    drop(self.run(registry.delete_version(name, version, permanent)));
                }
            }
            2 => {
                for name in NAMES[at..].iter().rev() {
                    drop(self.run(registry.delete_subject(name, false)));
                    drop(self.run(registry.delete_subject(name, true)));
                }
            }
            _ => {
                let to = (at > 0 && random.random_bool(0.7)).then(|| (NAMES[at - 1], version));
                let field = format!("f{}", random.random_range(0..3));
                drop(self.run(registry.register(name, &record(name, &field, to.as_slice()))));
            }
        }
    }
}

#[test]
fn a_recreated_subject_is_followed_and_its_old_ids_keep_their_meaning() {
    let (main, standby) = (Side::start(), Side::start());
    main.register("part", "old", &[]);
    let whole = main.register("whole", "same", &[("part", 1)]);
    main.register("gone", "x", &[]);
    main.register("strict", "x", &[]);
    main.run(main.registry.set_settings(Some("strict"), &Compatibility::Full.into())).unwrap();
    standby.link_to(&main);
    standby.catches_up_with(&main);
    let before = standby.meanings();

    standby.ok("link pause main");
    for subject in ["whole", "part", "gone"] {
        main.purge(subject);
    }
    main.run(main.registry.reset_settings(Some("strict"))).unwrap();
    main.register("part", "new", &[]);
    let again = main.register("whole", "same", &[("part", 1)]);
    main.run(main.registry.set_mode(Some("whole"), Mode::ReadOnly, false)).unwrap();
    standby.ok("link resume main");
    standby.catches_up_with(&main);

    assert_eq!(standby.meanings(), before.into_iter().chain(main.meanings()).collect());
    assert_ne!(standby.meaning(whole), standby.meaning(again));
    assert_eq!(standby.subjects(false), ["part", "strict", "whole"]);
    standby.ok("link failover main");
    assert_eq!(standby.register("whole", "same", &[("part", 1)]), again);
    assert!(standby.register("whole", "more", &[]) > 100_000);
}

#[test]
fn an_id_that_means_another_schema_holds_up_only_its_subject_and_the_referrers() {
    let (main, standby) = (Side::start(), Side::start());
    let taken = standby.register("local", "x", &[]);
    assert_eq!(main.register("part", "x", &[]), taken);
    let whole = main.register("whole", "x", &[("part", 1)]);
    let other = main.register("other", "x", &[]);
    let before = standby.meaning(taken);
    let waivers = "--waive schema-id:part --waive uncopied-subject:whole";
    standby.ok(&format!("link create main --source {} {waivers}", main.cluster.brokers()));
    until("the status names both", || {
        let status: Value = standby.ok("link status main --json").parse().unwrap();
        let lists = |(cause, name): &(&str, &str)| {
            let mut list = status["not_protected"].as_array().unwrap().iter();
            list.any(|it| it["cause"] == *cause && it["name"] == *name)
        };
        [("schema-id", "part"), ("uncopied-subject", "whole")].iter().all(lists).then_some(())
    });
    assert_eq!(standby.latest("other"), Some(other));
    assert_eq!((standby.meaning(taken), standby.meaning(whole)), (before, None));
}

#[test]
fn ids_do_not_collide_after_a_failover_without_registrations() {
    let (a, b) = (Side::start(), Side::start());
    a.register("first", "x", &[]);
    b.link_to(&a);
    b.catches_up_with(&a);
    b.ok("link failover main");
    b.ok("link reverse main");
    a.catches_up_with(&b);
    a.ok("link failover main");
    assert_ne!(a.register("one", "x", &[]), b.register("other", "x", &[]));
}

#[test]
fn ids_keep_their_meaning_through_random_changes_failovers_and_reversals() {
    let seed = std::env::var("JANGBU_SEED").map_or(91, |it| it.parse().unwrap());
    let mut random = StdRng::seed_from_u64(seed);
    let sides = [Side::start(), Side::start()];
    let mut known = [BTreeMap::new(), BTreeMap::new()];
    sides[0].register("fixed", "x", &[]);
    sides[1].link_to(&sides[0]);
    for at in [1, 0, 1, 0] {
        let (source, target) = (&sides[1 - at], &sides[at]);
        known[at] = target.meanings();
        for _ in 0..2 {
            (0..20).for_each(|_| source.change_at_random(&mut random));
            target.catches_up_with(source);
            let now = target.meanings();
            for (id, meaning) in known[at].iter().chain(&source.meanings()) {
                assert_eq!(now.get(id), Some(meaning), "seed {seed}: id {id}");
            }
            assert_eq!(target.subjects(false), source.subjects(false), "seed {seed}");
            known[at] = now;
        }
        target.ok("link failover main");
        for side in [source, target] {
            (0..10).for_each(|_| side.change_at_random(&mut random));
        }
        target.ok("link reverse main");
    }
    let held: Vec<_> = sides.iter().flat_map(|it| it.subjects(true)).collect();
    assert!(held.iter().any(|it| it.ends_with(".__jangbu_retained")), "nothing was displaced");
    assert!(held.iter().all(|it| it.matches("__jangbu").count() <= 1), "{held:?}");
}

/// A source whose subjects have the faults that they are named after. Each id is 10 more than the subject's position.
struct Faulty;

const FAULTY: [&str; 8] =
    ["broken", "denied", "good", "needs_broken", "needs_own", "own", "vanished", ":.dev:other"];

impl Faulty {
    fn respond(url: &str) -> (u16, Value) {
        let path = url.split_once("/registry/").unwrap().1.split('?').next().unwrap();
        match path.split('/').collect::<Vec<_>>()[..] {
            ["subjects"] => (200, json!(FAULTY)),
            ["config"] => (200, json!({"compatibilityLevel": "NONE"})),
            [_, "denied", ..] => (403, json!({"error_code": 40301, "message": "denied"})),
            ["subjects", name, "versions"] if name != "vanished" => (200, json!([1])),
            ["subjects", name, "versions", "1"] => {
                let mut body = json!(match (name, name.strip_prefix("needs_")) {
                    ("broken", _) => Definition::new(SchemaType::Avro, "{"),
                    (_, Some(to)) => record(name, "source", &[(to, 1)]),
                    (_, None) => record(name, "source", &[]),
                });
                let id = 10 + FAULTY.iter().position(|it| *it == name).unwrap();
                (body["subject"], body["version"], body["id"]) = (name.into(), 1.into(), id.into());
                (200, body)
            }
            _ => (404, json!({"error_code": 40401, "message": "not found"})),
        }
    }
}

impl InProcess for Faulty {
    fn connect(&self) -> Reply<'_, io::Result<Halves>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn registry<'a>(&'a self, _: &'a str, url: &'a str, _: Bytes) -> Reply<'a, (u16, Bytes)> {
        let (status, body) = Self::respond(url);
        Box::pin(async move { (status, body.to_string().into()) })
    }

    fn verify_password<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, Option<bool>> {
        Box::pin(async { None })
    }
}

#[test]
fn each_faulty_subject_holds_up_only_itself_and_own_subjects_stay() {
    let standby = Side::start();
    let own = ["local", "own"].map(|name| standby.register(name, "here", &[]));
    let config = RegistryConfig::for_urls("http://127.0.0.1/registry");
    let source = Registry::with_security(config, in_process::security(Arc::new(Faulty))).unwrap();

    let copied = standby.follow(&source);
    let skipped: Vec<_> = copied.skipped.keys().map(String::as_str).collect();
    let expected =
        [":.dev:other", "broken", "denied", "needs_broken", "needs_own", "own", "vanished"];
    assert_eq!(skipped, expected, "{copied:?}");
    assert_eq!(copied.own, ["local", "own"]);
    assert_eq!(standby.follow(&source), copied);

    assert_eq!(standby.subjects(false), ["good", "local", "own"]);
    assert_eq!(["local", "own"].map(|name| standby.latest(name).unwrap()), own);
    let referrer = standby.meaning(14).unwrap();
    assert!(referrer.len() == 2 && referrer.iter().all(|it| it.contains("source")), "{referrer:?}");
}
