# `make run` and `make test` work on a fresh Debian machine with Rust. `make help` lists the targets.
# Build products go to $CARGO_TARGET_DIR. It defaults to a cache outside the clone, so clones share compiled dependencies.
# CI compiles those with other options, so it has its own directory.

export CARGO_TARGET_DIR ?= $(HOME)/.cache/cairn/target$(if $(CI),-ci)
TOOLS := $(or $(CAIRN_TOOLS),$(HOME)/.cache/cairn/tools)
# scripts/install-tools puts pgbench and cargo-nextest here when the machine has none.
export PATH := $(PATH):$(TOOLS)/bin

# The release build.
CAIRN := $(CARGO_TARGET_DIR)/release/cairn
# The file name of the C library, which Cargo puts beside the server.
LIBRARY := libcairn_c.so

# The test build (scripts/test-profile) shares dependencies with the release build but has its own output directory.
# The deliberate bugs are compiled in but disabled, so that their tests need no second build.
FAST := CARGO_BUILD_BUILD_DIR=$(CARGO_TARGET_DIR) CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/fast cargo
FAST_CONFIG := target/fast.toml
$(shell mkdir -p target && scripts/test-profile >$(FAST_CONFIG))
FAST_OPTIONS := --config $(FAST_CONFIG) --release --workspace \
	--features cairn-negative/deliberate-bugs,cairn-sim-tiers/deliberate-bugs
FAST_CAIRN := $(CARGO_TARGET_DIR)/fast/release/cairn
PROPTEST_RNG_SEED ?= 1
# A server's background threads have niceness 10. With the same for all, one test cannot starve those of another.
NEXTEST := nice -n 10 env PROPTEST_RNG_SEED=$(PROPTEST_RNG_SEED) CAIRN_BIN=$(FAST_CAIRN) $(FAST) nextest run $(FAST_OPTIONS)
TIMED := scripts/timed
TEST_BINDINGS := scripts/install-tools bindings && scripts/test-bindings $(FAST_CAIRN) $(dir $(FAST_CAIRN))$(LIBRARY)
TEST_DRIVERS := scripts/install-tools drivers && work=$$(mktemp -d) && trap "rm -rf $$work" EXIT && \
	scripts/build-driver-examples $$work && \
	CAIRN_DRIVER_EXAMPLES=$$work $(NEXTEST) --test e2e --run-ignored only -- shard_aware_drivers::
TEST_CONSOLE := scripts/install-tools console && scripts/console check && scripts/console test $(FAST_CAIRN)

# scripts/build-rocksdb compiles RocksDB once for all clones. On other platforms its crate compiles it, more slowly.
ifeq ($(shell uname -sm),Linux x86_64)
export ROCKSDB_LIB_DIR ?= $(HOME)/.cache/cairn/rocksdb
export ROCKSDB_STATIC ?= 1
endif

help::
	@echo "Build and run"
	@echo "  run                           build and start a single node (psql -p 4327; web console on port 5327)"
	@echo "  cluster                       build and start three replicas on this machine"
	@echo "  demo                          build and start a sharded, replicated cluster with a sample load"
	@echo "  build                         build the server: $(CAIRN)"
	@echo "  bindings                      build the tarball, the Debian package, the wheel and the npm package in dist/"
	@echo "  dist                          the same, with profile-guided optimization"
	@echo "  wasm                          build the package for browsers and Node.js in dist/"
	@echo "  playground                    build it, and serve a page that runs it on port 5328"
	@echo "  drivers                       build the shard-aware drivers in dist/"
	@echo "  console                       format the web console and rebuild its committed bundle"
	@echo "  doc                           build the documentation of all crates"
	@echo
	@echo "Test"
	@echo "  check                         format, clippy, unit tests and the SQL corpus; run it before a commit"
	@echo "  test                          run all tests"
	@echo "  test T=crash::                run the tests whose names contain this text"
	@echo "  test SQL=joins                run only tests/sql/joins.sql"
	@echo "  test-bindings [PARTS=python]  check and test the packages only: c, go, python, node, deb"
	@echo "  test-wasm [PARTS=api.test]    check and test the WebAssembly package; PARTS=measure compares it with PGlite"
	@echo "  test-drivers                  check and test the shard-aware drivers; CAIRN_TRANSACTIONS=10000 is the long form"
	@echo "  test-console [PARTS=cluster]  check the web console and run its tests in server/http/console/tests"
	@echo "  plugin-examples               install Rust for WebAssembly; build and test the plugin template and examples"
	@echo "  record SQL=joins              record PostgreSQL's output for that file"
	@echo "  smoke                         run a few end-to-end tests against the release build"
	@echo "  fmt, clippy, ruff             check the formatting; lint the Rust code; lint the Python tests"
	@echo "  api [RELEASE=0.3.0]           compare the public Rust items with those of all releases, or record them"
	@echo "  fixture NAME=...              write a data directory that later versions must open"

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

demo: build
	scripts/demo $(CAIRN)

# When T starts with the name of an end-to-end module, no other test binary is built.
ifdef SQL
export CAIRN_CORPUS := $(SQL)
T ?= sql::answers_are_those_of_postgresql
endif
T_MODULE = $(if $(findstring ::,$(T)),tests/tests/e2e/$(firstword $(subst ::, ,$(T))))
TEST_TARGETS = $(if $(and $(T_MODULE),$(wildcard $(T_MODULE).rs $(T_MODULE)/mod.rs)),--test e2e,--tests)

test: test-tools
	@$(TIMED) "test build" $(FAST) build $(FAST_OPTIONS) --bin cairn $(TEST_TARGETS) $(if $(T),,--lib)
ifdef T
	$(NEXTEST) $(TEST_TARGETS) -- $(T)
else
	@$(TIMED) tests $(NEXTEST) $(TEST_TARGETS) --final-status-level skip
	@scripts/slowest-tests
	@for part in api bindings drivers console; do scripts/install-tools $$part || exit; done
	@$(MAKE) --no-print-directory --jobs=2 --output-sync=line test-steps-cargo test-steps-other
endif

# The last steps of `make test` mostly use one processor each, so they run in two groups. Cargo ignores Make's job limit.
test-steps-cargo:
	@$(TIMED) "documentation examples" MAKEFLAGS= MFLAGS= $(FAST) test $(FAST_OPTIONS) --doc --quiet
	@$(TIMED) drivers MAKEFLAGS= MFLAGS= sh -c '$(TEST_DRIVERS)'
	@$(TIMED) "released API" MAKEFLAGS= MFLAGS= scripts/released-api

test-steps-other:
	@$(TIMED) bindings MAKEFLAGS= MFLAGS= sh -c '$(TEST_BINDINGS)'
	@$(TIMED) console sh -c '$(TEST_CONSOLE) data security'

# With an end-to-end test among the targets, Cargo selects the same features as for `make test`.
test-bindings: tools
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e --lib
	$(TEST_BINDINGS) $(PARTS)

test-drivers: test-tools
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e
	$(TEST_DRIVERS)

test-console: tools
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e
	$(TEST_CONSOLE) $(PARTS)

plugin-examples: tools
	@scripts/install-tools wasm
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e
	scripts/plugin-examples $(FAST_CAIRN)

check: test-tools fmt clippy api
	$(FAST) build $(FAST_OPTIONS) --bin cairn --test e2e
	$(NEXTEST) --lib --test e2e -E 'kind(lib) | test(sql::answers_are_those_of_postgresql) | test(/^(tidy|dependencies|one_build)::/)'

smoke: test-tools build
	CAIRN_BIN=$(CAIRN) $(FAST) nextest run $(FAST_OPTIONS) --test e2e \
		-E 'test(/^(walk|fixture|pgbench)::/) | test(=sql::answers_are_those_of_postgresql)'

record: tools
	scripts/with-postgres sh -c \
		'CAIRN_RECORD_PORT=$$CAIRN_COMPARE_PORT $(FAST) test $(FAST_OPTIONS) --test e2e -- --exact sql::answers_are_those_of_postgresql'

# WRITER is the server binary that writes the fixture. The default is this commit's release build.
fixture: $(if $(WRITER),tools,build)
	CAIRN_BIN=$(or $(WRITER),$(CAIRN)) CAIRN_FIXTURE=$(NAME) $(FAST) test $(FAST_OPTIONS) --test e2e -- --ignored \
		$(if $(filter archive-% cluster-% cores-% format-%,$(NAME)),fixture,fixture_objects)::write_a_fixture

api:
	@scripts/install-tools api
	@scripts/released-api $(RELEASE)

fmt:
	cargo fmt --all --check

ruff:
	@scripts/install-tools api
	$(TOOLS)/api-python/bin/ruff check --no-cache --select E4,E7,E9,F tests/clients tests/cql tests/drivers tests/kafka

# CI's test build lints each crate that it compiles (scripts/ci-rustc).
clippy: tools
ifdef CI
	$(FAST) build $(FAST_OPTIONS) --lib --bins --tests --examples --bench '*'
else
	$(FAST) clippy $(FAST_OPTIONS) --all-targets -- -D warnings
endif

doc: tools
	RUSTDOCFLAGS="-D warnings" cargo doc --release --workspace --no-deps

include tests/long.mk bench-suite/bench.mk

# The release build with profile-guided optimization; see docs/decisions.md.
dist: wasm bench-program $(CARGO_TARGET_DIR)/tpch-0.01/lineitem
	@scripts/install-tools dist
	@scripts/install-tools bindings
	@scripts/dist
	@scripts/package $(CARGO_TARGET_DIR)/dist/cairn $(CARGO_TARGET_DIR)/dist/$(LIBRARY) dist

console:
	@scripts/install-tools console
	scripts/console build

drivers:
	@scripts/install-tools drivers
	@scripts/package-drivers dist

wasm:
	@scripts/install-tools browser
	module=$$(scripts/wasm compile) && scripts/wasm package "$$module" dist

playground: wasm
	scripts/wasm serve dist

test-wasm: wasm build
	scripts/wasm check dist
	CAIRN_BIN=$(CAIRN) scripts/wasm test dist $(PARTS)

bindings: tools wasm
	@scripts/install-tools bindings
	cargo build --release -p cairn -p cairn-c
	@scripts/package $(CAIRN) $(dir $(CAIRN))$(LIBRARY) dist

.PHONY: help tools test-tools build run cluster demo test test-bindings test-console plugin-examples check smoke record
.PHONY: fixture api fmt ruff clippy doc dist console bindings drivers test-drivers wasm playground test-wasm
.PHONY: test-steps-cargo test-steps-other
