# `make run` and `make test` work on a fresh Debian machine with Rust. docs/testing.md describes the builds and the test targets.
# Build products go to $CARGO_TARGET_DIR, by default a cache outside the clone, so that all clones share the compiled dependencies.

export CARGO_TARGET_DIR ?= $(HOME)/.cache/cairn/target
TOOLS := $(or $(CAIRN_TOOLS),$(HOME)/.cache/cairn/tools)
# scripts/install-tools puts pgbench and cargo-nextest here when the machine has none.
export PATH := $(PATH):$(TOOLS)/bin

# The release build.
CAIRN := $(CARGO_TARGET_DIR)/release/cairn

# The test build: .cargo/fast.toml. It shares the dependencies with the release build and puts its programs in another directory.
# The deliberate bugs are compiled in and switched off, so that their tests need no second build.
FAST := CARGO_BUILD_BUILD_DIR=$(CARGO_TARGET_DIR) CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/fast cargo
FAST_OPTIONS := --config .cargo/fast.toml --release --workspace \
	--features cairn-negative/deliberate-bugs,cairn-sim-tiers/deliberate-bugs
FAST_CAIRN := $(CARGO_TARGET_DIR)/fast/release/cairn
NEXTEST := CAIRN_BIN=$(FAST_CAIRN) $(FAST) nextest run $(FAST_OPTIONS)

# End-to-end tests against the release build, for long runs. A filter and the options of the test harness follow.
E2E := CAIRN_BIN=$(CAIRN) cargo test --release --workspace --test e2e --

# RocksDB, compiled once for all clones: scripts/build-rocksdb. Elsewhere its crate compiles it, which takes longer.
ifeq ($(shell uname -sm),Linux x86_64)
export ROCKSDB_LIB_DIR ?= $(HOME)/.cache/cairn/rocksdb
export ROCKSDB_STATIC ?= 1
endif

.PHONY: help run cluster build dist check test smoke record compare crash faults troubles fixture clients sim sim-cluster sim-cluster-campaign sim-tiers sim-tiers-campaign sim-tiers-negative sim-shrink sim-campaign negative model tsan asan miri races churn fmt clippy doc tools test-tools torture fuzz fuzz-all corpus bench-build bench-peers bench-pgbench bench-index bench-log bench-engines bench-engine bench-keyvalue bench-tools bench-tpcc bench-tpch bench-tpcds bench-clickbench bench-recovery bench-quick bench-full

help:
	@echo "make run      installs what is missing, builds, starts a node (psql -p 4327)"
	@echo "make cluster  the same for three instances that keep the same data"
	@echo "make test     installs what is missing, builds, runs every test"
	@echo "make test T=crash::   only the tests whose names contain this text"
	@echo "make test SQL=joins   only tests/sql/joins.sql; make record SQL=joins records PostgreSQL's answers to it"
	@echo "make check    format, clippy, unit tests and the SQL corpus: run it before a commit"
	@echo "make smoke    a few end-to-end tests against the release build"
	@echo "make crash    1,000 times kill -9 and 100 cut logs under load (CAIRN_CRASHES=n for more or less)"
	@echo "make faults   500 errors of the disk, one at a time (CAIRN_FAULTS=n for more or less)"
	@echo "make troubles [ROUNDS=100]  checks histories of nine instances that die, stand still and are replaced"
	@echo "make fixture NAME=...  writes a data directory that later versions must open: see tests/fixtures/README.md"
	@echo "make compare [QUERIES=200000] [SPREAD_QUERIES=20000]  random queries beside PostgreSQL 15, which has to be installed"
	@echo "make clients  programs written for PostgreSQL against the server: ORMs, migration tools, dbt, PgBouncer"
	@echo "make torture  sends hostile input for about an hour"
	@echo "make fuzz TARGET=sql [SECONDS=60] [FILE=...]   runs one fuzzer (see docs/fuzzing.md)"
	@echo "make fuzz-all [MINUTES=30]         runs all of them, this long each in CPU time"
	@echo "make build    builds the server: $(CAIRN)"
	@echo "make dist     builds it with profile-guided optimization: $(CARGO_TARGET_DIR)/dist/cairn"
	@echo "make sim SEED=7 [STEPS=1500]    one seed of the simulator; PRINT=print shows its trace"
	@echo "make sim-shrink SEED=7         makes a failing seed small"
	@echo "make sim-campaign [SEEDS=100000]  many of them"
	@echo "make sim-cluster SEED=7         the same with several instances; make sim-cluster-campaign"
	@echo "make sim-tiers SEED=7           one database over several clusters; make sim-tiers-campaign, make sim-tiers-negative"
	@echo "make negative shows that deliberate bugs turn the simulator's checks red"
	@echo "make model    explores memtx's threads under loom; make tsan, make asan: under a sanitizer (make miri where there is one)"
	@echo "make races [ROUNDS=100]     readers against a writer on memtx, every read checked"
	@echo "make churn [MINUTES=60]     memory after churn beside a fresh engine's"
	@echo "make fmt      checks the format"
	@echo "make clippy   runs the linter"
	@echo "make bench-quick    measures a little of everything in minutes and draws a page (make bench-full: hours)"
	@echo "make bench-pgbench  measures Cairn beside PostgreSQL under pgbench (an hour; OPTIONS=... for less)"
	@echo "make bench-index    measures memtx's tree beside other indexes"
	@echo "make bench-log      measures the write-ahead log beside a bare loop of write and sync"
	@echo "make bench-keyvalue beside Redis, Tarantool and SQLite too (make bench-tools installs DuckDB for make bench-tpch)"
	@echo "make doc      builds the documentation of all crates"

# What a plain Debian with Rust lacks. Says what it does; works as root and with sudo.
tools:
	@scripts/install-tools
	@scripts/build-rocksdb

# Also the clients and drivers that tests run.
test-tools:
	@scripts/install-tools test
	@scripts/build-rocksdb

build: tools
	cargo build --release -p cairn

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
	$(FAST) build $(FAST_OPTIONS) --bin cairn $(TEST_TARGETS)
ifdef T
	$(NEXTEST) $(TEST_TARGETS) -- $(T)
else
	$(NEXTEST) $(TEST_TARGETS) --final-status-level skip
	$(FAST) test $(FAST_OPTIONS) --doc --quiet
endif

check: test-tools fmt clippy
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e
	$(NEXTEST) --lib --test e2e -E 'kind(lib) | test(=sql::answers_are_those_of_postgresql) | test(/^(tidy|arrows|one_build)::/)'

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

# WRITER is the server that writes the fixture: this commit's release build, unless another program is named.
fixture: $(if $(WRITER),tools,build)
	CAIRN_BIN=$(or $(WRITER),$(CAIRN)) CAIRN_FIXTURE=$(NAME) $(FAST) test $(FAST_OPTIONS) --test e2e -- --ignored \
		$(if $(filter objects-% tiers-%,$(NAME)),fixture_objects,fixture)::write_a_fixture

QUERIES ?= 200000
SPREAD_QUERIES ?= 20000

compare: build
	CAIRN_QUERIES=$(QUERIES) CAIRN_SPREAD_QUERIES=$(SPREAD_QUERIES) scripts/with-postgres env $(E2E) random_queries:: --nocapture

# The first time their packages are installed, which takes minutes.
clients: build
	@scripts/install-tools clients
	$(E2E) clients:: --ignored --nocapture

SEED ?= 1
SEEDS ?= 100000

sim:
	@cargo run --release -q -p cairn-sim -- run $(SEED) $(STEPS) $(PRINT) $(TRIM)

# One seed, or many, of several instances on a simulated network.
sim-cluster:
	@cargo run --release -q -p cairn-sim -- run $(SEED) cluster $(STEPS) $(PRINT) $(TRIM)

sim-cluster-campaign:
	@cargo run --release -q -p cairn-sim -- campaign $(SEEDS) $(FIRST) cluster

# One database over several clusters. Built with the features of the whole workspace, as all tests are, so that DataFusion is not
# compiled again; `cargo run` cannot do that.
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

# The long form of the tests with hostile input: a million messages, a hundred thousand texts. CAIRN_SEED=... repeats a run.
torture: test-tools build
	CAIRN_MUTATIONS=1000000 CAIRN_TEXTS=100000 $(E2E) mutated_messages:: mutated_sql:: --nocapture --test-threads 1

negative:
	cargo test --release -p cairn-negative --features deliberate-bugs -- --include-ignored --nocapture

# Memory that threads share: docs/concurrency.md.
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

# Measurements: see bench-suite/README.md. OPTIONS go to the suite.
SUITE := $(CARGO_TARGET_DIR)/release/bench-suite
PEERS := $(CARGO_TARGET_DIR)/release/bench-peers

# Peers that no Debian package brings. Redis, Tarantool and PostgreSQL are not installed by themselves: their packages would
# start servers.
bench-tools:
	@scripts/install-tools bench

# Together with the server, so that RocksDB is compiled once for both. The server gets the third engine, to be compared.
bench-build: test-tools
	cargo build --release -p cairn -p cairn-bench-suite --features cairn/redb-engine

bench-engines: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) engines $(OPTIONS)

bench-engine: bench-peers
	$(PEERS) engine $(OPTIONS)

bench-keyvalue: bench-build bench-peers
	CAIRN_BIN=$(CAIRN) $(PEERS) keyvalue $(OPTIONS)

bench-log: bench-build
	$(SUITE) log $(OPTIONS)

bench-tpcc: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) tpcc $(OPTIONS)

# OPTIONS: --queries 1,6 and so on; the scale factor is about gigabytes.
TPCH_SCALE ?= 1
TPCH_DATA := $(CARGO_TARGET_DIR)/tpch-$(TPCH_SCALE)

$(CARGO_TARGET_DIR)/tpch-%/lineitem: | bench-build
	$(SUITE) tpch-data $(@D) --scale $*

bench-tpch: bench-build $(TPCH_DATA)/lineitem
	CAIRN_BIN=$(CAIRN) $(SUITE) tpch --data $(TPCH_DATA) $(OPTIONS)

# The same for TPC-DS.
TPCDS_SCALE ?= 1
TPCDS_DATA := $(CARGO_TARGET_DIR)/tpcds-$(TPCDS_SCALE)

$(CARGO_TARGET_DIR)/tpcds-%/queries/99.sql:
	@scripts/install-tools tpcds
	$(TOOLS)/tpcds-python/bin/python bench-suite/src/tpcds/data.py $(CARGO_TARGET_DIR)/tpcds-$* $*

bench-tpcds: bench-build $(TPCDS_DATA)/queries/99.sql
	CAIRN_BIN=$(CAIRN) $(SUITE) tpcds --data $(TPCDS_DATA) $(OPTIONS)

# CLICKBENCH is the folder `postgresql` of https://github.com/ClickHouse/ClickBench.
bench-clickbench: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) clickbench --definition $(CLICKBENCH) $(OPTIONS)

bench-recovery: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) recovery $(OPTIONS)

# Everything. The small form leaves its results beside the build; the full one where results are committed.
bench-quick: bench-build bench-peers $(CARGO_TARGET_DIR)/tpch-0.01/lineitem
	@CAIRN_BIN=$(CAIRN) scripts/bench quick $(CARGO_TARGET_DIR)/bench-quick

bench-full: bench-build bench-peers $(CARGO_TARGET_DIR)/tpch-1/lineitem
	@CAIRN_BIN=$(CAIRN) scripts/bench full bench-suite/results

# The crate that links competitors.
bench-peers:
	cargo build --release --manifest-path bench-suite/peers/Cargo.toml

bench-index: bench-peers
	$(PEERS) index $(OPTIONS)

# The release build with profile-guided optimization: docs/decisions/profile.md.
dist: bench-build $(CARGO_TARGET_DIR)/tpch-0.01/lineitem
	@scripts/install-tools dist
	@scripts/dist

bench-pgbench: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) pgbench $(OPTIONS)
