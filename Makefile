# `make run` and `make test` work on a fresh Debian machine with Rust. `make help` lists the targets.
# Build products go to $CARGO_TARGET_DIR. It defaults to a cache outside the clone, so clones share compiled dependencies.

CACHE := $(HOME)/.cache/cairn
export CARGO_TARGET_DIR ?= $(CACHE)/target
TOOLS := $(or $(CAIRN_TOOLS),$(CACHE)/tools)
# scripts/install-tools puts pgbench and cargo-nextest here when the machine has none.
export PATH := $(PATH):$(TOOLS)/bin
# Cargo would start one job for each processor, whatever the memory.
ifndef CARGO_BUILD_JOBS
export CARGO_BUILD_JOBS := $(shell scripts/check-machine jobs)
endif

# scripts/build-rocksdb provides RocksDB once for all clones. On other platforms its crate compiles it, more slowly.
ifeq ($(shell uname -sm),Linux x86_64)
export ROCKSDB_LIB_DIR ?= $(CACHE)/rocksdb
export ROCKSDB_STATIC ?= 1
endif
# The quick build has its own RocksDB, unless the caller supplies one.
ifeq ($(ROCKSDB_LIB_DIR),$(CACHE)/rocksdb)
QUICK_ROCKSDB := -u ROCKSDB_STATIC ROCKSDB_LIB_DIR=$(CACHE)/rocksdb-quick
endif

# The release build.
CAIRN := $(CARGO_TARGET_DIR)/release/cairn
# The file name of the C library, which Cargo puts beside the server.
LIBRARY := libcairn_c.so

# The quick build: Cargo's dev profile. The compiler's allocator is faster with huge pages.
QUICK_CAIRN := $(CARGO_TARGET_DIR)/debug/cairn
# A caller's own wrapper, such as sccache, replaces the first one, which only makes the programs faster.
QUICK := env $(QUICK_ROCKSDB) RUSTC_WRAPPER="$(or $(RUSTC_WRAPPER),$(CURDIR)/scripts/inlining-rustc)" \
	RUSTC_WORKSPACE_WRAPPER="$(CURDIR)/scripts/workspace-rustc" MALLOC_CONF=thp:always
# Every command must select the same features, or Cargo compiles a crate twice. The deliberate bugs are compiled in
# but disabled, so that their tests need no second build.
WORKSPACE := --workspace --features cairn-negative/deliberate-bugs,cairn-sim-tiers/deliberate-bugs
# Selects the same features without the workspace's tests. These two packages add no test program of their own.
SAME_FEATURES := -p cairn-c -p cairn-negative --features cairn-base/deliberate-bugs,cairn-sim/policies
COMPILE := $(QUICK) cargo build

PROPTEST_RNG_SEED ?= 1
# A server's background threads have niceness 10. With the same for all, one test cannot starve those of another.
NEXTEST := nice -n 10 $(QUICK) PROPTEST_RNG_SEED=$(PROPTEST_RNG_SEED) CAIRN_BIN=$(QUICK_CAIRN) cargo nextest run
E2E_TESTS := $(QUICK) cargo test $(WORKSPACE) --test e2e --
TIMED := scripts/timed
TEST_BINDINGS := scripts/install-tools bindings && scripts/test-bindings $(QUICK_CAIRN) $(dir $(QUICK_CAIRN))$(LIBRARY)
TEST_DRIVERS := scripts/install-tools drivers && work=$$(mktemp -d) && trap "rm -rf $$work" EXIT && \
	scripts/build-driver-examples $$work && \
	CAIRN_DRIVER_EXAMPLES=$$work $(NEXTEST) $(WORKSPACE) --test e2e --run-ignored only -- shard_aware_drivers:: retry_examples::
ASYNC_COPIES := $(COMPILE) --quiet $(WORKSPACE) --bin cairn --message-format json | scripts/async-copies
TEST_CONSOLE := scripts/install-tools console && scripts/console check && scripts/console test $(QUICK_CAIRN)

help::
	@echo "Start here"
	@echo "  run                           build and start a single node (psql -p 4327; web console on port 5327)"
	@echo "  test                          run all tests"
	@echo "  test T=crash::                run the tests whose names contain this text"
	@echo "  test P=sql-exec [T=...]       build and run only the tests of one crate"
	@echo "  test SQL=joins                run only tests/sql/joins.sql"
	@echo "  check                         format, clippy, unit tests and the SQL corpus; run it before a commit"
	@echo "  build                         build the optimized server: $(CAIRN)"
	@echo
	@echo "Build and run"
	@echo "  cluster                       build and start three replicas on this machine"
	@echo "  demo                          build and start a sharded, replicated cluster with a sample load"
	@echo "  quick                         build the unoptimized server that the tests use: $(QUICK_CAIRN)"
	@echo "  old-release [OLD=71792aac]    build the server of an earlier commit, for upgrade tests"
	@echo "  bindings                      build the tarball, the Debian package, the wheel and the npm package in dist/"
	@echo "  dist                          the same, with profile-guided optimization"
	@echo "  wasm                          build the package for browsers and Node.js in dist/"
	@echo "  playground                    build it, and serve a page that runs it on port 5328"
	@echo "  drivers                       build the shard-aware drivers in dist/"
	@echo "  console                       format the web console and rebuild its committed bundle"
	@echo "  doc                           build the documentation of all crates"
	@echo
	@echo "Other checks"
	@echo "  test-bindings [PARTS=python]  check and test the packages only: c, go, python, node, deb"
	@echo "  test-wasm [PARTS=api.test]    check and test the WebAssembly package; PARTS=measure compares it with PGlite"
	@echo "  test-drivers                  test the shard-aware drivers and the retry loops; CAIRN_TRANSACTIONS=10000 is the long form"
	@echo "  test-console [PARTS=cluster]  check the web console and run its tests in server/http/console/tests"
	@echo "  plugin-examples               install Rust for WebAssembly; build and test the plugin template and examples"
	@echo "  record SQL=joins              record PostgreSQL's output for that file"
	@echo "  reference                     regenerate the settings and views in docs/user/reference.md"
	@echo "  smoke                         run a few end-to-end tests against the release build"
	@echo "  fmt, clippy, ruff             check the formatting; lint the Rust code; lint the Python tests and scripts"
	@echo "  api [RELEASE=0.3.0]           compare the public Rust items with those of all releases, or record them"
	@echo "  async-copies                  list the large async functions that several crates compile"
	@echo "  audit                         check the dependencies' advisories and licences (needs a network)"
	@echo "  fixture NAME=...              write a data directory that later versions must open"

# Installs missing build dependencies. Debian packages need root or sudo.
tools:
	@scripts/check-machine release
	@scripts/install-tools
	@scripts/build-rocksdb

quick-tools:
	@scripts/check-machine quick
	@scripts/install-tools
	@$(QUICK) scripts/build-rocksdb quick

# Also installs the client programs and drivers that the tests use.
test-tools: quick-tools
	@scripts/install-tools test

# scripts/is-current compares the sources with the time of this file, because not every change relinks the program.
build: tools
	cargo build --release -p cairn
	@touch $(CAIRN).d

quick: quick-tools
	@$(QUICK) scripts/build-with-progress $(WORKSPACE) --bin cairn

# These start the release build if it is current, and otherwise the quick build.
ifneq ($(filter run cluster demo,$(MAKECMDGOALS)),)
HAS_RELEASE := $(shell scripts/is-current $(CAIRN) && echo yes)
endif
SERVER := $(if $(HAS_RELEASE),$(CAIRN),$(QUICK_CAIRN))
run cluster demo: $(if $(HAS_RELEASE),,quick)

run: export CAIRN_HTTP_LISTEN ?= 127.0.0.1:5327
run:
	$(SERVER) run

cluster:
	scripts/cluster $(SERVER)

demo:
	scripts/demo $(SERVER)

OLD ?= 71792aac
OLD_RELEASES := $(CARGO_TARGET_DIR)/releases

old-release: $(OLD_RELEASES)/$(OLD)/cairn
	@echo "cairn: the server of $(OLD) is $<"

$(OLD_RELEASES)/%/cairn: | quick-tools
	@$(QUICK) scripts/build-old-release $* $@

ifdef SQL
export CAIRN_CORPUS := $(SQL)
T ?= sql::answers_are_those_of_postgresql
endif
# With P, or when T starts with the name of an end-to-end module, no other test program is built.
T_MODULE = $(if $(findstring ::,$(T)),tests/tests/e2e/$(firstword $(subst ::, ,$(T))))
ifdef P
PACKAGE := $(patsubst cairn-cairn%,cairn%,cairn-$(P))
SELECTED := -p $(PACKAGE) $(SAME_FEATURES) --tests \
	$(addprefix --features ,$(addsuffix /deliberate-bugs,$(filter cairn-negative cairn-sim-tiers,$(PACKAGE))))
else
SELECTED := $(WORKSPACE) $(if $(and $(T_MODULE),$(wildcard $(T_MODULE).rs $(T_MODULE)/mod.rs)),--test e2e,--tests)
endif
# The tests of these packages start the server.
SERVER_USERS := cairn cairn-bench-suite cairn-engine-harness cairn-released cairn-tests cairn-workbench

test: test-tools $(if $(filter $(SERVER_USERS),$(PACKAGE)),quick)
ifneq ($(T)$(P),)
	@$(COMPILE) $(SELECTED) $(if $(P),,--bin cairn)
	@$(NEXTEST) $(SELECTED) -- $(T)
else
	@$(MAKE) --no-print-directory --jobs=2 test-build test-later-tools
	@scripts/slowest crates
	@$(TIMED) tests $(NEXTEST) $(SELECTED) --final-status-level skip
	@scripts/slowest tests
	@$(MAKE) --no-print-directory --jobs=2 --output-sync=line test-steps-cargo test-steps-other
endif

test-build:
	@$(TIMED) build MAKEFLAGS= MFLAGS= $(COMPILE) $(SELECTED) --lib --bins --timings

# Installing mostly waits for the network and the disk, so it runs beside the build.
test-later-tools:
	@for part in api bindings drivers console; do MAKEFLAGS= MFLAGS= scripts/install-tools $$part || exit; done

# The last steps of `make test` mostly use one processor each, so they run in two groups. Cargo ignores Make's job limit.
test-steps-cargo:
	@$(TIMED) "documentation examples" MAKEFLAGS= MFLAGS= $(QUICK) cargo test $(WORKSPACE) --doc --quiet
	@$(TIMED) drivers MAKEFLAGS= MFLAGS= sh -c '$(TEST_DRIVERS)'
	@$(TIMED) "released API" MAKEFLAGS= MFLAGS= scripts/released-api
	@$(TIMED) "copies of async functions" MAKEFLAGS= MFLAGS= sh -c '$(ASYNC_COPIES)'

test-steps-other:
	@$(TIMED) bindings MAKEFLAGS= MFLAGS= sh -c '$(TEST_BINDINGS)'
	@$(TIMED) console sh -c '$(TEST_CONSOLE) data security'

test-bindings: quick-tools
	@$(COMPILE) $(WORKSPACE) --bin cairn --lib
	$(TEST_BINDINGS) $(PARTS)

test-drivers: test-tools quick
	$(TEST_DRIVERS)

test-console: quick
	$(TEST_CONSOLE) $(PARTS)

plugin-examples: quick
	@scripts/install-tools wasm
	scripts/plugin-examples $(QUICK_CAIRN)

check: test-tools fmt clippy api quick
	@$(NEXTEST) $(WORKSPACE) --tests \
		-E 'kind(lib) | test(sql::answers_are_those_of_postgresql) | test(/^(tidy|dependencies|ignored_tests|one_build)::/)'

smoke: test-tools build
	$(QUICK) CAIRN_BIN=$(CAIRN) cargo nextest run $(WORKSPACE) --test e2e \
		-E 'test(/^(walk|fixture|pgbench)::/) | test(=sql::answers_are_those_of_postgresql)'

record: quick-tools
	scripts/with-postgres sh -c 'CAIRN_RECORD_PORT=$$CAIRN_COMPARE_PORT $(E2E_TESTS) --exact sql::answers_are_those_of_postgresql'

reference: quick
	CAIRN_BIN=$(QUICK_CAIRN) CAIRN_REWRITE=1 $(E2E_TESTS) --exact reference::the_reference_is_current

# WRITER is the server binary that writes the fixture. The default is this commit's quick build.
fixture: $(if $(WRITER),quick-tools,quick)
	case "$(NAME)" in archive-* | cluster-* | cores-* | format-*) writer='fixture::write_a' ;; *) writer='fixture_objects::write_a' ;; esac; \
	CAIRN_BIN=$(or $(WRITER),$(QUICK_CAIRN)) CAIRN_FIXTURE=$(NAME) $(E2E_TESTS) --ignored $$writer

api:
	@scripts/install-tools api
	@scripts/released-api $(RELEASE)

fmt:
	cargo fmt --all --check

TYPED_SCRIPTS := scripts/async-copies scripts/postgres-suite scripts/slow-queries scripts/slow_queries

ruff:
	@scripts/install-tools api
	$(TOOLS)/api-python/bin/ruff check --no-cache --select E4,E7,E9,F tests/clients tests/cql tests/drivers tests/kafka \
		$(TYPED_SCRIPTS)
	$(TOOLS)/api-python/bin/mypy --strict --scripts-are-modules --no-error-summary --cache-dir /dev/null $(TYPED_SCRIPTS)

# It shares the quick build's dependencies, but has its own directory for Cargo's links to the final products.
clippy: quick-tools
	@$(QUICK) RUSTC_WORKSPACE_WRAPPER="$(CURDIR)/scripts/workspace-clippy" CARGO_BUILD_BUILD_DIR=$(CARGO_TARGET_DIR) \
		CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/clippy cargo build $(WORKSPACE) --all-targets

async-copies: quick
	@$(ASYNC_COPIES)

audit:
	@scripts/install-tools audit
	cargo deny --workspace check --config .config/deny.toml $(or $(PARTS),advisories licenses)

doc: quick-tools
	RUSTDOCFLAGS="-D warnings" $(QUICK) cargo doc $(WORKSPACE) --no-deps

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
.PHONY: reference quick-tools quick old-release async-copies audit test-build test-later-tools test-steps-cargo test-steps-other
