# `make help` lists the targets.

.DEFAULT_GOAL := help
# Set on the command line only: a variable in the environment must not narrow a run.
STEP =
TEST =
SEED =
# Duration of `make soak`.
MINUTES ?= 60
# The benchmark runner: see benches/side-by-side/README.md.
BENCH = benches/side-by-side/bench
# The results that `make bench-page` publishes.
RAW = docs/charts/raw.jsonl
# Options of `make sim`, `make scale` and the benchmarks.
OPTIONS =

.PHONY: help demo cluster-demo test test-one test-system sim scale soak test-full build build-profiled rocksdb console fmt lint docs reference bench-headline bench-short bench-common bench-schemas bench-transactions bench-queues bench-security bench-http bench-formats bench-tables bench-space bench-repair bench-backup bench-links bench-startup bench-streams bench-misses bench-page bench-micro deb

help: ## List the targets
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/  make \1|\2/p' Makefile | awk -F '|' '{ printf "%-25s %s\n", $$1, $$2 }'

demo: ## Stream 336,776 rows through a node, kill it midway and verify them; then run consumer groups, schemas and a restore
	@scripts/demo

cluster-demo: ## Stream the same rows through three nodes and kill a leader
	@scripts/demo cluster_demo

test: ## Tier 1: Rust tests, simulation seeds, real clients, a kill and a failover; STEP=text selects steps by name
	@scripts/test test '$(STEP)'

test-one: ## Run the Rust tests whose name contains TEST=name
	@scripts/test one '$(TEST)'

test-system: ## Tier 2, which .ci/run adds: the linters and the short system tests; needs root; STEP=text
	@scripts/test system '$(STEP)'

sim: ## Simulate whole clusters: SEED=7 prints one timeline, SEED=1-100 runs a range; OPTIONS=--help
	@scripts/test sim $(or $(strip $(SEED) $(OPTIONS)),--fixed)

scale: ## Measure metadata changes and healing with 100 nodes and 200,000 partitions; OPTIONS=--help
	@scripts/test scale $(OPTIONS)

soak: ## Tier 3: random faults for about MINUTES=60, and the upgrade from the previous release; needs root; STEP=text
	@MINUTES='$(MINUTES)' scripts/test soak '$(STEP)'

test-full: ## Tier 4: all other clients, platforms, packages and long tests, for hours; needs root; STEP=text
	@scripts/test full '$(STEP)'

build: ## Build target/release/jangbu, to deploy or measure; with JANGBU_ROCKSDB=prebuilt, without compiling RocksDB
	@scripts/install-deps build
	@scripts/build release

build-profiled: ## As `make build`, with the profile-guided optimisation of releases; needs `rustup component add llvm-tools`
	@scripts/install-deps build
	@scripts/build profiled

rocksdb: ## Make cargo link a prebuilt RocksDB, and restore it if the cache was deleted; JANGBU_ROCKSDB=bundled undoes that
	@scripts/install-deps build
	@scripts/prebuilt-rocksdb
	@echo "cargo links the $$([ -e .cargo/prebuilt.toml ] && echo prebuilt || echo bundled) RocksDB"

console: ## Rebuild the committed bundle of the web console
	@scripts/console build

deb: ## Build a Debian package in target/debian
	@$(MAKE) --no-print-directory build JANGBU_ROCKSDB=bundled
	@scripts/deb

fmt: ## Format the Rust code
	@. scripts/rust.sh && cargo fmt --all

lint: ## Run rustfmt, clippy, the layer check and the script, workflow and console linters
	@scripts/test lint

docs: ## Build the API documentation and check links and module headers
	@scripts/test docs

reference: ## Regenerate docs/reference/generated from the code
	@scripts/test reference

bench-headline: build ## Measure the workloads of docs/benchmarks.md against Kafka with and without fsync, in about 40 minutes
	@$(BENCH) suites --headline $(OPTIONS)

bench-short: build ## Measure more batch sizes, latency, racks and idle partitions too; takes over an hour
	@$(BENCH) suites $(OPTIONS)

bench-common: build ## Measure default clients, a backlog and the retention limit against Kafka with and without fsync; takes over an hour
	@$(BENCH) suites --parts common,retention --minutes 0 $(OPTIONS)

bench-schemas: build ## Measure schema enforcement and the registry in under four minutes
	@$(BENCH) schemas $(OPTIONS)

bench-transactions: build ## Measure transactions against idempotent produce and against Kafka in under six minutes
	@$(BENCH) transactions $(OPTIONS)

bench-queues: build ## Measure share groups against Kafka in about seven minutes; OPTIONS=--help
	@$(BENCH) queues $(OPTIONS)

bench-security: build ## Measure TLS and ACLs, against plaintext and against Kafka, in under six minutes
	@$(BENCH) security $(OPTIONS)

bench-http: build ## Measure HTTP produce, filters and list requests in under five minutes
	@$(BENCH) http $(OPTIONS)

bench-formats: build ## Time `jangbu produce` and `consume` with each file format in about a minute; OPTIONS=--help
	@$(BENCH) formats $(OPTIONS)

bench-tables: build ## Measure Iceberg tables against Kafka Connect's sink, and produce latency beside one; OPTIONS=--help
	@$(BENCH) tables $(OPTIONS)

bench-space: build ## Measure space reclamation in under four minutes; OPTIONS=--help
	@$(BENCH) space $(OPTIONS)

bench-repair: build ## Measure the repair of one batch in 5 GB and the refill of an empty node; OPTIONS=--help
	@$(BENCH) repair $(OPTIONS)

bench-links: build ## Measure a cluster link from Kafka against MirrorMaker 2; OPTIONS=--json
	@server/tests/clients/links.sh "$${CARGO_TARGET_DIR:-target}/release/jangbu" --bench $(OPTIONS)

bench-startup: build ## Measure how soon a test can use `jangbu run`, against Kafka, in two minutes; OPTIONS=--json
	@server/tests/clients/startup.sh "$${CARGO_TARGET_DIR:-target}/release/jangbu" $(OPTIONS)

bench-streams: build ## Measure the handovers and heartbeats of streams groups against Kafka in six minutes; OPTIONS=--json
	@server/tests/clients/streams-groups.sh "$${CARGO_TARGET_DIR:-target}/release/jangbu" --bench $(OPTIONS)

bench-backup: build ## Measure backup, restore and tiered storage against SeaweedFS; OPTIONS=--help
	@$(BENCH) backup $(OPTIONS)

bench-misses: build ## Count the simulated cache misses and the allocations of a keyed batch; OPTIONS=--help
	@$(BENCH) misses $(OPTIONS)

bench-page: ## Write the tables of README.md, docs/benchmarks.md and benches/RESULTS.md from a run's results; RAW=FILE
	@$(BENCH) page '$(RAW)'

bench-micro: ## Run the microbenchmarks of the engine
	@. scripts/rust.sh && cargo bench --profile release --locked -p jangbu-benches
