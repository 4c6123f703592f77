# `make run` and `make test` work on a fresh Debian machine with Rust. `make help` lists the targets.
# Build products go to $CARGO_TARGET_DIR. It defaults to a cache outside the clone, so clones share compiled dependencies.

export CARGO_TARGET_DIR ?= $(HOME)/.cache/cairn/target
TOOLS := $(or $(CAIRN_TOOLS),$(HOME)/.cache/cairn/tools)
# scripts/install-tools puts pgbench and cargo-nextest here when the machine has none.
export PATH := $(PATH):$(TOOLS)/bin

# The release build.
CAIRN := $(CARGO_TARGET_DIR)/release/cairn
# The file name of the C library, which Cargo puts beside the server.
LIBRARY := libcairn_c.so

# The test build (.cargo/fast.toml) shares dependencies with the release build but has its own output directory.
# The deliberate bugs are compiled in but disabled, so that their tests need no second build.
FAST := CARGO_BUILD_BUILD_DIR=$(CARGO_TARGET_DIR) CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/fast cargo
FAST_CONFIG := .cargo/fast.toml
# CI compiles each crate once. Without incremental compilation and line tables, that takes a third less time.
ifdef CI
FAST_CONFIG := target/fast-ci.toml
$(shell mkdir -p target && sed 's/incremental = true, codegen-units = 256/debug = false, codegen-units = 1/' .cargo/fast.toml >$(FAST_CONFIG))
endif
FAST_OPTIONS := --config $(FAST_CONFIG) --release --workspace \
	--features cairn-negative/deliberate-bugs,cairn-sim-tiers/deliberate-bugs
FAST_CAIRN := $(CARGO_TARGET_DIR)/fast/release/cairn
NEXTEST := CAIRN_BIN=$(FAST_CAIRN) $(FAST) nextest run $(FAST_OPTIONS)
TEST_BINDINGS := scripts/install-tools bindings && scripts/test-bindings $(FAST_CAIRN) $(dir $(FAST_CAIRN))$(LIBRARY)
TEST_CONSOLE := scripts/install-tools console && scripts/console check && scripts/console test $(FAST_CAIRN)

# Runs end-to-end tests against the release build, for long runs. Append a filter and test harness options.
E2E := CAIRN_BIN=$(CAIRN) cargo test --release --workspace --test e2e --

# scripts/build-rocksdb compiles RocksDB once for all clones. On other platforms its crate compiles it, more slowly.
ifeq ($(shell uname -sm),Linux x86_64)
export ROCKSDB_LIB_DIR ?= $(HOME)/.cache/cairn/rocksdb
export ROCKSDB_STATIC ?= 1
endif

.PHONY: console test-console bindings test-bindings bench-library plugin-examples
.PHONY: help run cluster build dist check test smoke record compare crash faults troubles fixture clients sim \
	sim-cluster sim-cluster-campaign sim-tiers sim-tiers-campaign sim-tiers-negative sim-shrink sim-campaign \
	negative model tsan asan miri races churn fmt clippy doc tools test-tools torture fuzz fuzz-all corpus \
	bench-build bench-peers bench-pgbench bench-index bench-log bench-engines bench-engine bench-keyvalue \
	bench-app bench-everyday bench-baked \
	bench-tools bench-tpcc bench-tpch bench-tpcds bench-clickbench bench-recovery bench-quick bench-full bench-micro

help:
	@echo "Build and run"
	@echo "  run                           build and start a single node (psql -p 4327; web console on port 5327)"
	@echo "  cluster                       build and start three replicas on this machine"
	@echo "  build                         build the server: $(CAIRN)"
	@echo "  bindings                      build the tarball, the Debian package, the wheel and the npm package in dist/"
	@echo "  dist                          the same, with profile-guided optimization"
	@echo "  console                       format the web console and rebuild its committed bundle"
	@echo "  doc                           build the documentation of all crates"
	@echo
	@echo "Test"
	@echo "  check                         format, clippy, unit tests and the SQL corpus; run it before a commit"
	@echo "  test                          run all tests"
	@echo "  test T=crash::                run the tests whose names contain this text"
	@echo "  test SQL=joins                run only tests/sql/joins.sql"
	@echo "  test-bindings [PARTS=python]  check and test the packages only: c, go, python, node, deb"
	@echo "  test-console [PARTS=cluster]  check the web console and run all its tests: data, security, pages, cluster"
	@echo "  plugin-examples               install Rust for WebAssembly; build and test the plugin template and examples"
	@echo "  record SQL=joins              record PostgreSQL's output for that file"
	@echo "  smoke                         run a few end-to-end tests against the release build"
	@echo "  fmt, clippy                   check the formatting; run the linter"
	@echo "  fixture NAME=...              write a data directory that later versions must open"
	@echo
	@echo "Long tests (docs/testing.md)"
	@echo "  crash [CAIRN_CRASHES=1000]    kill the server and truncate its WAL under load"
	@echo "  faults [CAIRN_FAULTS=500]     inject disk errors, one at a time"
	@echo "  troubles [ROUNDS=100]         check histories while nine instances crash, pause and are replaced"
	@echo "  compare [QUERIES=200000]      compare random queries with an installed PostgreSQL 15; SPREAD_QUERIES=20000 run sharded"
	@echo "  clients                       test ORMs, migration tools, dbt and PgBouncer against the server"
	@echo "  torture                       send malformed messages and SQL for about an hour"
	@echo "  fuzz TARGET=sql [SECONDS=60]  run one fuzzer; FILE=... runs one input"
	@echo "  fuzz-all [MINUTES=30]         run every fuzzer for this much CPU time"
	@echo "  model, tsan, asan, miri       check memtx's concurrency with loom, a sanitizer or Miri"
	@echo "  races [ROUNDS=100]            verify concurrent reads and writes on memtx"
	@echo "  churn [MINUTES=60]            compare memtx's memory after many updates with a fresh load"
	@echo
	@echo "Simulators (docs/testing.md)"
	@echo "  sim SEED=7 [STEPS=1500]       simulate one node; PRINT=print shows the trace"
	@echo "  sim-shrink SEED=7             minimize a failing seed"
	@echo "  sim-cluster SEED=7            simulate one replica set"
	@echo "  sim-tiers SEED=7              simulate a database sharded over several replica sets"
	@echo "  sim-campaign [SEEDS=100000]   run many seeds; also sim-cluster-campaign and sim-tiers-campaign"
	@echo "  negative, sim-tiers-negative  verify that the simulators detect deliberate bugs"
	@echo
	@echo "Benchmarks (bench-suite/README.md; pass arguments in OPTIONS)"
	@echo "  bench-quick, bench-full       run the main benchmarks and write an HTML report (minutes; hours)"
	@echo "  bench-micro [BENCH=tree]      run the criterion benchmarks: $(MICRO_BENCHES)"
	@echo "  bench-pgbench, bench-tpcc     compare transactions with PostgreSQL"
	@echo "  bench-app                     compare a web shop's statements with PostgreSQL"
	@echo "  bench-everyday                compare everyday analytical queries with PostgreSQL and DuckDB"
	@echo "  bench-tpch, bench-tpcds       compare analytical queries with PostgreSQL and DuckDB; also bench-clickbench"
	@echo "  bench-baked                   compare the size of a baked TPC-H database with DuckDB's file"
	@echo "  bench-recovery                measure crash recovery"
	@echo "  bench-keyvalue                compare single-row operations with Redis, Tarantool and SQLite"
	@echo "  bench-library                 compare the C library with SQLite, and its startup with PostgreSQL's"
	@echo "  bench-engines                 compare memtx, vinyl, redb and congee, directly and through SQL"
	@echo "  bench-engine, bench-index     compare memtx with other stores, and its tree with other indexes"
	@echo "  bench-log                     compare the WAL with a bare loop of write and sync"
	@echo "  bench-tools                   install DuckDB"

# Installs missing build dependencies. Debian packages need root or sudo.
tools:
	@scripts/install-tools
	@scripts/build-rocksdb

# Also installs the client programs and drivers that the tests use.
test-tools:
	@scripts/install-tools test
	@scripts/build-rocksdb

build: tools
	cargo build --release -p cairn

run: export CAIRN_HTTP_LISTEN ?= 127.0.0.1:5327
run: build
	$(CAIRN) run

cluster: build
	scripts/cluster $(CAIRN)

# When T starts with the name of an end-to-end module, no other test binary is built.
ifdef SQL
export CAIRN_CORPUS := $(SQL)
T ?= sql::answers_are_those_of_postgresql
endif
T_MODULE = $(if $(findstring ::,$(T)),tests/tests/e2e/$(firstword $(subst ::, ,$(T))))
TEST_TARGETS = $(if $(and $(T_MODULE),$(wildcard $(T_MODULE).rs $(T_MODULE)/mod.rs)),--test e2e,--tests)

test: test-tools
	$(FAST) build $(FAST_OPTIONS) --bin cairn $(TEST_TARGETS) $(if $(T),,--lib)
ifdef T
	$(NEXTEST) $(TEST_TARGETS) -- $(T)
else
	$(NEXTEST) $(TEST_TARGETS) --final-status-level skip
	$(FAST) test $(FAST_OPTIONS) --doc --quiet
	$(TEST_BINDINGS)
	$(TEST_CONSOLE) data security
endif

# With an end-to-end test among the targets, Cargo selects the same features as for `make test`.
test-bindings: tools
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e --lib
	$(TEST_BINDINGS) $(PARTS)

test-console: tools
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e
	$(TEST_CONSOLE) $(PARTS)

plugin-examples: tools
	@scripts/install-tools wasm
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e
	scripts/plugin-examples $(FAST_CAIRN)

check: test-tools fmt clippy
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e
	$(NEXTEST) --lib --test e2e -E 'kind(lib) | test(=sql::answers_are_those_of_postgresql) | test(/^(tidy|dependencies|one_build)::/)'

smoke: test-tools build
	CAIRN_BIN=$(CAIRN) $(FAST) nextest run $(FAST_OPTIONS) --test e2e \
		-E 'test(/^(walk|fixture|pgbench)::/) | test(=sql::answers_are_those_of_postgresql)'

record: tools
	scripts/with-postgres sh -c \
		'CAIRN_RECORD_PORT=$$CAIRN_COMPARE_PORT $(FAST) test $(FAST_OPTIONS) --test e2e -- --exact sql::answers_are_those_of_postgresql'

crash: export CAIRN_CRASHES ?= 1000
crash: build
	$(E2E) crash:: --nocapture --test-threads=1

faults: export CAIRN_FAULTS ?= 500
faults: build
	$(E2E) faults:: --nocapture --test-threads=1

troubles: build
	CAIRN_ROUNDS=$(ROUNDS) $(E2E) troubled_histories:: --nocapture --test-threads=1

# WRITER is the server binary that writes the fixture. The default is this commit's release build.
fixture: $(if $(WRITER),tools,build)
	CAIRN_BIN=$(or $(WRITER),$(CAIRN)) CAIRN_FIXTURE=$(NAME) $(FAST) test $(FAST_OPTIONS) --test e2e -- --ignored \
		$(if $(filter collations-% history-% inverted-% logins-% objects-% partitions-% plugins-% policies-% routines-% search-% tiers-% vectors-%,$(NAME)),fixture_objects,fixture)::write_a_fixture

QUERIES ?= 200000
SPREAD_QUERIES ?= 20000

compare: build
	CAIRN_QUERIES=$(QUERIES) CAIRN_SPREAD_QUERIES=$(SPREAD_QUERIES) scripts/with-postgres env $(E2E) random_queries:: --nocapture

# The first run installs the clients' packages, which takes a few minutes.
clients: build
	@scripts/install-tools clients
	$(E2E) clients:: --ignored --nocapture

SEED ?= 1
SEEDS ?= 100000

sim:
	@cargo run --release -q -p cairn-sim -- run $(SEED) $(STEPS) $(PRINT) $(TRIM)

# Simulates the instances of one replica set and their network.
sim-cluster:
	@cargo run --release -q -p cairn-sim -- run $(SEED) cluster $(STEPS) $(PRINT) $(TRIM)

sim-cluster-campaign:
	@cargo run --release -q -p cairn-sim -- campaign $(SEEDS) $(FIRST) cluster

# Simulates a database sharded over several replica sets. `--workspace` selects the same features as the tests, so
# DataFusion is not compiled again. `cargo run` has no such option.
BUILD_SIM_TIERS := cargo build --release -q --workspace --bin sim-tiers
SIM_TIERS := $(CARGO_TARGET_DIR)/release/sim-tiers

sim-tiers:
	@$(BUILD_SIM_TIERS)
	@$(SIM_TIERS) run $(SEED) $(PRINT)

sim-tiers-campaign:
	@$(BUILD_SIM_TIERS)
	@$(SIM_TIERS) campaign $(SEEDS) $(FIRST)

sim-tiers-negative:
	@$(BUILD_SIM_TIERS) --features cairn-sim-tiers/deliberate-bugs
	@$(SIM_TIERS) bugs

sim-shrink:
	@cargo run --release -q -p cairn-sim -- shrink $(SEED) $(STEPS) $(TRIM)

sim-campaign:
	@cargo run --release -q -p cairn-sim -- campaign $(SEEDS) $(FIRST)

# The long form of the malformed-input tests. Set CAIRN_SEED to repeat a run.
torture: test-tools build
	CAIRN_MUTATIONS=1000000 CAIRN_TEXTS=100000 $(E2E) mutated_messages:: mutated_sql:: --nocapture --test-threads 1

negative:
	cargo test --release -p cairn-negative --features deliberate-bugs -- --include-ignored --nocapture

# Memory safety and data race checkers; see docs/testing.md.
model tsan asan miri:
	@scripts/check-memory $@

ROUNDS ?= 100
MINUTES ?= 60

races:
	CAIRN_ROUNDS=$(ROUNDS) cargo test --release --workspace --test torture -- --nocapture

churn:
	CAIRN_CHURN_MINUTES=$(MINUTES) cargo test --release --workspace --test churn -- --nocapture

# Fuzzers need a nightly toolchain; cargo-fuzz is installed when it is missing.
TARGET ?= sql

fuzz: SECONDS ?= 60
fuzz:
	@scripts/fuzz $(TARGET) $(SECONDS) $(FILE)

fuzz-all: MINUTES = 30
fuzz-all:
	@scripts/fuzz all $$(( $(MINUTES) * 60 ))

fmt:
	cargo fmt --all --check

clippy: tools
	$(FAST) clippy $(FAST_OPTIONS) --all-targets -- -D warnings

doc: tools
	RUSTDOCFLAGS="-D warnings" cargo doc --release --workspace --no-deps

# Benchmarks; see bench-suite/README.md. OPTIONS is passed to the benchmark program.
SUITE := $(CARGO_TARGET_DIR)/release/bench-suite
PEERS := $(CARGO_TARGET_DIR)/release/bench-peers

# Installs DuckDB. Install Redis, Tarantool and PostgreSQL yourself: their Debian packages start servers.
bench-tools:
	@scripts/install-tools bench

# Builds the suite and the server together, so that RocksDB is compiled once. The server gets the research engines.
bench-build: test-tools
	cargo build --release -p cairn -p cairn-bench-suite --features cairn/redb-engine,cairn/congee-engine

# Criterion benchmarks. `--workspace` selects the same features as the tests, so DataFusion is not compiled again.
# BENCH selects benchmarks by name. OPTIONS is passed to criterion, for example OPTIONS=--quick.
MICRO_BENCHES := tree key wal eval bind

bench-micro: tools
	cargo bench --profile release --workspace $(addprefix --bench ,$(or $(BENCH),$(MICRO_BENCHES))) -- $(OPTIONS)

bench-engines: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) engines $(OPTIONS)

bench-engine: bench-peers
	$(PEERS) engine $(OPTIONS)

bench-keyvalue: bench-build bench-peers
	CAIRN_BIN=$(CAIRN) $(PEERS) keyvalue $(OPTIONS)

# The program finds the library under the name that the packages give it.
bench-library: tools
	@scripts/install-tools sqlite
	cargo build --release -p cairn -p cairn-c
	ln -sf $(LIBRARY) $(dir $(CAIRN))libcairn.so
	gcc -O2 -Wall -Wextra -pthread -Ibindings/c/include bench-suite/library/main.c -o $(dir $(CAIRN))bench-library \
		-L$(dir $(CAIRN)) -Wl,-rpath,'$$ORIGIN' -lcairn -lsqlite3
	PG_BIN=$(or $(PG_BIN),/usr/lib/postgresql/15/bin) $(dir $(CAIRN))bench-library $(OPTIONS)

bench-log: bench-build
	$(SUITE) log $(OPTIONS)

bench-tpcc: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) tpcc $(OPTIONS)

bench-app: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) app $(OPTIONS)

bench-everyday: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) everyday $(OPTIONS)

# The scale factor is roughly the data size in gigabytes. OPTIONS="--queries 1,6" selects queries.
TPCH_SCALE ?= 1
TPCH_DATA := $(CARGO_TARGET_DIR)/tpch-$(TPCH_SCALE)

$(CARGO_TARGET_DIR)/tpch-%/lineitem: | bench-build
	$(SUITE) tpch-data $(@D) --scale $*

bench-tpch: bench-build $(TPCH_DATA)/lineitem
	CAIRN_BIN=$(CAIRN) $(SUITE) tpch --data $(TPCH_DATA) $(OPTIONS)

bench-baked: bench-tools bench-build $(TPCH_DATA)/lineitem
	$(TOOLS)/bench-python/bin/python bench-suite/src/tpch/baked.py $(CAIRN) $(TPCH_DATA)

# TPC-DS takes the same options as TPC-H.
TPCDS_SCALE ?= 1
TPCDS_DATA := $(CARGO_TARGET_DIR)/tpcds-$(TPCDS_SCALE)

$(CARGO_TARGET_DIR)/tpcds-%/queries/99.sql:
	@scripts/install-tools tpcds
	$(TOOLS)/tpcds-python/bin/python bench-suite/src/tpcds/data.py $(CARGO_TARGET_DIR)/tpcds-$* $*

bench-tpcds: bench-build $(TPCDS_DATA)/queries/99.sql
	CAIRN_BIN=$(CAIRN) $(SUITE) tpcds --data $(TPCDS_DATA) $(OPTIONS)

# CLICKBENCH is the `postgresql` directory in a checkout of https://github.com/ClickHouse/ClickBench.
bench-clickbench: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) clickbench --definition $(CLICKBENCH) $(OPTIONS)

bench-recovery: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) recovery $(OPTIONS)

# bench-quick writes its results into the target directory, and bench-full into bench-suite/results.
bench-quick: bench-build bench-peers $(CARGO_TARGET_DIR)/tpch-0.01/lineitem
	@CAIRN_BIN=$(CAIRN) scripts/bench quick $(CARGO_TARGET_DIR)/bench-quick

bench-full: bench-build bench-peers $(CARGO_TARGET_DIR)/tpch-1/lineitem
	@CAIRN_BIN=$(CAIRN) scripts/bench full bench-suite/results

# Builds the separate workspace that links the competing libraries.
bench-peers:
	cargo build --release --manifest-path bench-suite/peers/Cargo.toml

bench-index: bench-peers
	$(PEERS) index $(OPTIONS)

# The release build with profile-guided optimization; see docs/decisions.md.
dist: bench-build $(CARGO_TARGET_DIR)/tpch-0.01/lineitem
	@scripts/install-tools dist
	@scripts/install-tools bindings
	@scripts/dist
	@scripts/package $(CARGO_TARGET_DIR)/dist/cairn $(CARGO_TARGET_DIR)/dist/$(LIBRARY) dist

console:
	@scripts/install-tools console
	scripts/console build

bindings: tools
	@scripts/install-tools bindings
	cargo build --release -p cairn -p cairn-c
	@scripts/package $(CAIRN) $(dir $(CAIRN))$(LIBRARY) dist

bench-pgbench: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) pgbench $(OPTIONS)
