# Long tests and simulators; see docs/testing.md. The root Makefile includes this file.

help::
	@echo
	@echo "Long tests (docs/testing.md); they use the release build, or with BUILD=quick that of make test"
	@echo "  crash [CAIRN_CRASHES=1000]    kill the server and truncate its WAL under load"
	@echo "  engine-examples               create, lint, verify and measure the template engine and the fjall engine"
	@echo "  kafka-crash                   kill the server 200 times while it reads and writes Kafka topics"
	@echo "  kafka-election                send 100,000 rows to a broker with a 256 kB limit, through an election of 10 s"
	@echo "  faults [CAIRN_FAULTS=500]     inject disk errors, one at a time"
	@echo "  troubles [ROUNDS=100]         check histories while nine instances crash, pause and are replaced"
	@echo "  handovers                     run the SQL corpus with hand-overs between cores and between instances"
	@echo "  coordinators                  run the tests of sharded transactions at full size, with 200 kills"
	@echo "  feature-matrix                use every feature in each deployment, and in its backup, dump and baked file"
	@echo "  replicated-shards             kill three instances with four shards each 200 times"
	@echo "  cluster-size                  check transfers on 32 instances, and count messages on 256 simulated shards"
	@echo "  data-centres                  lose each instance and data centre of the documented layouts"
	@echo "  sharded-reads                 check 10,000 sums of sharded tables on followers and in the past"
	@echo "  distributed-queries           compare TPC-H on four replica sets with one node; PERMILLE=1000 is scale 1"
	@echo "  sick-machines [SECONDS=3600]  stall disks, set clocks and break links; check that load causes no election"
	@echo "  partitions [ROUNDS=10]        check transfers while packets between network namespaces are dropped"
	@echo "  compare [QUERIES=200000]      compare random queries with an installed PostgreSQL 15; SPREAD_QUERIES=20000 run sharded"
	@echo "  corpus                        run the whole SQL corpus in every mode, and more random queries"
	@echo "  corpus-linguistic             compare the SQL corpus with PostgreSQL in a database with an ICU collation"
	@echo "  postgres-suite SOURCE=DIR     compare with PostgreSQL 15 on the regression files of its source tree"
	@echo "  slow-queries [OPTIONS=...]    rank generated queries by their CPU time over that of the PostgreSQL in PG_BIN"
	@echo "  clients                       test ORMs, migration tools, dbt and PgBouncer against the server"
	@echo "  cql                           test Cassandra's drivers through failovers, 100,000 statements and 100 kills"
	@echo "  upgrade                       build the two earlier releases, and upgrade clusters from them under load"
	@echo "  upgrade-protocols             the same from three commits that lack a part of the cluster's protocol"
	@echo "  expressions CASES=FILE        check a file like those in sql/types/tests/expressions/cases"
	@echo "  largest-record                write and read a WAL record of 2 GiB"
	@echo "  torture                       send malformed messages and SQL for about an hour"
	@echo "  fuzz TARGET=sql [SECONDS=60]  run one fuzzer; FILE=... runs one input"
	@echo "  fuzz-all [MINUTES=30]         run every fuzzer for this much CPU time"
	@echo "  model, tsan, asan, miri       check memtx's concurrency with loom, a sanitizer or Miri"
	@echo "  tsan-direct                   check statements on their callers' threads with ThreadSanitizer"
	@echo "  publishing                    compare 1,000 decoded scripts with PostgreSQL, and kill publishers 200 times"
	@echo "  subscriptions [ROUNDS=200]    kill subscribers, their sources and live copies"
	@echo "  rebalancing                   move large tables and every key type under dumps and pgbench"
	@echo "  subscription-rates [SCALE=10] measure first copy and catch-up beside PostgreSQL"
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

# Long runs draw new inputs each time, unless CAIRN_SEED is set.
NEW_SEED := CAIRN_SEED=$(or $(CAIRN_SEED),$(shell date +%s))

# Long runs test the release build, or with BUILD=quick the unoptimized one. End-to-end tests are always quick builds.
ifneq ($(filter-out quick release,$(BUILD)),)
$(error BUILD must be quick or release)
endif
# $(call LONG_CARGO,test) runs a Cargo command. `--workspace` selects the same features as `make build`, so no dependency
# is compiled again. `cargo run` has no such option.
ifeq ($(BUILD),quick)
LONG_CAIRN := $(QUICK_CAIRN)
LONG_CARGO = $(QUICK) cargo $(1) $(WORKSPACE)
LONG_PROGRAMS := $(CARGO_TARGET_DIR)/debug
else
LONG_CAIRN := $(CAIRN)
LONG_CARGO = cargo $(1) --release --workspace
LONG_PROGRAMS := $(CARGO_TARGET_DIR)/release
endif

.PHONY: server
server: test-tools $(if $(filter quick,$(BUILD)),quick,build)

# Append a filter and test harness options.
E2E := $(NEW_SEED) CAIRN_BIN=$(LONG_CAIRN) $(E2E_TESTS)

crash: export CAIRN_CRASHES ?= 1000
crash: server
	$(E2E) crash:: --nocapture --test-threads=1

kafka-crash: export CAIRN_CRASHES ?= 200
kafka-crash: server
	$(E2E) kafka::kills --nocapture

kafka-election: server
	CAIRN_ROUNDS=10 $(E2E) kafka::sinks_deliver --nocapture

faults: export CAIRN_FAULTS ?= 500
faults: server
	$(E2E) faults:: --nocapture --test-threads=1

# The test of the checker itself needs the quick build, so only `make test` runs it.
troubles: server
	CAIRN_ROUNDS=$(ROUNDS) $(E2E) troubled_histories::histories_ --nocapture --test-threads=1

.PHONY: kafka-crash kafka-election handovers partitions
handovers: server
	CAIRN_CORPUS_PARTS=1 CAIRN_HANDOVERS=4 $(E2E) sql::answers_are_the_same_after_a_handover --include-ignored --nocapture

.PHONY: feature-matrix
feature-matrix: server
	CAIRN_ROUNDS=1000 $(E2E) cross_shard_exclusion::
	$(E2E) --test-threads=1 --ignored feature_matrix_services::

.PHONY: replicated-shards
replicated-shards: server
	CAIRN_SHARDS=4 CAIRN_CRASHES=200 $(E2E) --test-threads=1 --include-ignored replicated_shards::

.PHONY: cluster-size
cluster-size: server
	$(E2E) --ignored default_shards::transfers_balance
	$(call LONG_CARGO,test) --test it -- --ignored --nocapture size::hundreds

.PHONY: data-centres
data-centres: server
	$(E2E) --test-threads=1 --include-ignored --nocapture data_centres::

.PHONY: sharded-reads
sharded-reads: server
	CAIRN_SUMS=10000 CAIRN_CALLS=1000 $(E2E) --test-threads=1 --nocapture sharded_reads::

.PHONY: coordinators
coordinators: server
	CAIRN_SECONDS=5 CAIRN_ROUNDS=3 CAIRN_CHANGES=60 CAIRN_BATCHES=20000 CAIRN_CRASHES=200 $(E2E) --test-threads=1 \
		accepted_sessions:: catalog_leases:: consistent_snapshots:: local_transactions:: sharded_tpc::

partitions: ROUNDS = 10
partitions: server
	@scripts/install-tools network
	CAIRN_ROUNDS=$(ROUNDS) $(E2E) network_partitions:: --ignored --nocapture

.PHONY: sick-machines
sick-machines: server
	@scripts/install-tools network
	CAIRN_ROUNDS=3 CAIRN_SECONDS=$(or $(SECONDS),3600) $(E2E) sick_machines:: status_advice:: --include-ignored --nocapture --test-threads 1

.PHONY: corpus
corpus: server
	CAIRN_CORPUS_PARTS=1 CAIRN_ROUNDS=12 CAIRN_QUERIES=1500 CAIRN_SPREAD_QUERIES=500 CAIRN_REWRITES=150 \
		$(E2E) sql::answers_are_ random_queries:: columnar:: column_cache::
	CAIRN_CORPUS_PARTS=1 $(E2E) sql::answers_are_the_same_while_a_shard --ignored --nocapture

# PostgreSQL answers in the same run, because most recorded answers depend on byte order.
corpus-linguistic: server
	scripts/with-postgres env $(E2E) --ignored default_collation::the_corpus --nocapture

QUERIES ?= 200000
SPREAD_QUERIES ?= 20000

compare: export CAIRN_REWRITES ?= 150
compare: server
	CAIRN_QUERIES=$(QUERIES) CAIRN_SPREAD_QUERIES=$(SPREAD_QUERIES) scripts/with-postgres env $(E2E) random_queries:: --nocapture
	ROUNDS=300 $(E2E) random_alter_table::
	scripts/with-postgres env $(E2E) --ignored isolation::postgresql_shows

# PostgreSQL's answers are recorded once. Its user must be able to read SOURCE and RECORDING.
RECORDING ?= /tmp/cairn-postgres-suite

.PHONY: postgres-suite
postgres-suite: server
	@test -d "$(SOURCE)/src/test/regress" || { echo "Set SOURCE to PostgreSQL 15's source tree."; exit 2; }
	test -e $(RECORDING)/complete || scripts/with-postgres scripts/postgres-suite $(SOURCE) $(RECORDING) record
	@touch $(RECORDING)/complete
	CAIRN_TSEARCH_DATA=/usr/share/postgresql/15/tsearch_data scripts/postgres-suite $(SOURCE) $(RECORDING) compare $(LONG_CAIRN)

.PHONY: slow-queries
slow-queries: server
	scripts/with-postgres scripts/slow-queries $(LONG_CAIRN) $(OPTIONS)

# The first run installs the clients' packages, which takes a few minutes.
clients: server
	@scripts/install-tools clients
	$(E2E) clients:: --ignored --nocapture

.PHONY: cql
cql: server
	@scripts/install-tools clients
	CAIRN_STATEMENTS=100000 CAIRN_KILLS=100 $(E2E) cql:: --include-ignored --skip after_an_upgrade --nocapture --test-threads 1

.PHONY: upgrade upgrade-protocols
upgrade: server $(foreach commit,71792aac 0ef1e2fb,$(OLD_RELEASES)/$(commit)/cairn)
	CAIRN_OLD_BIN=$(OLD_RELEASES)/71792aac/cairn $(E2E) catalog_leases::upgrade:: --ignored --nocapture --test-threads 1
	CAIRN_OLD_BIN=$(OLD_RELEASES)/0ef1e2fb/cairn $(E2E) catalog_leases::upgrade::rolling_ timestamps_only_after_an_upgrade --ignored --nocapture --test-threads 1

# Each of these tests starts from the last commit that lacks one part of the protocol between instances.
upgrade-protocols: server $(foreach commit,72988933 b8eb0740 2d5d1185,$(OLD_RELEASES)/$(commit)/cairn)
	CAIRN_OLD_BIN=$(OLD_RELEASES)/72988933/cairn $(E2E) --ignored an_earlier_coordinator_cannot_skip_a_constraint
	CAIRN_OLD_BIN=$(OLD_RELEASES)/b8eb0740/cairn $(E2E) --ignored moves_continue_through ddl_becomes_concurrent
	CAIRN_OLD_BIN=$(OLD_RELEASES)/2d5d1185/cairn $(E2E) --ignored copies_survive_an_upgrade_and_a_failover

.PHONY: largest-record expressions
largest-record: quick-tools
	$(QUICK) cargo test -p cairn-wal $(SAME_FEATURES) --lib -- --ignored the_largest_record_goes_through

expressions: quick-tools
	CASES=$(abspath $(CASES)) $(QUICK) cargo test -p cairn-sql-types $(SAME_FEATURES) --test it -- --ignored expressions::file

SEED ?= 1
SEEDS ?= 100000
SIM := $(call LONG_CARGO,build) -q --bin sim $(if $(findstring policy=,$(TRIM)),--features cairn-sim/policies) && \
	$(LONG_PROGRAMS)/sim

sim:
	@$(SIM) run $(SEED) $(STEPS) $(PRINT) $(TRIM)

# Simulates the instances of one replica set and their network.
sim-cluster:
	@$(SIM) run $(SEED) cluster $(STEPS) $(PRINT) $(TRIM)

sim-cluster-campaign:
	@$(SIM) campaign $(SEEDS) $(FIRST) $(TRIM) cluster

# Simulates a database sharded over several replica sets.
BUILD_SIM_TIERS := $(call LONG_CARGO,build) -q --bin sim-tiers
SIM_TIERS := $(LONG_PROGRAMS)/sim-tiers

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
	@$(SIM) shrink $(SEED) $(STEPS) $(TRIM)

sim-campaign:
	@$(SIM) campaign $(SEEDS) $(FIRST) $(TRIM)

# The long form of the malformed-input tests. Set CAIRN_SEED to repeat a run.
torture: server
	CAIRN_CORPUS_PARTS=1 CAIRN_MUTATIONS=1000000 CAIRN_TEXTS=100000 $(E2E) mutated_messages:: mutated_sql:: --nocapture --test-threads 1

negative:
	$(call LONG_CARGO,test) --features cairn-negative/deliberate-bugs --test bugs -- \
		--include-ignored --nocapture bugs_are_detected without_a_bug

# Memory safety and data race checkers; see docs/testing.md.
model tsan asan miri:
	@scripts/check-memory $@

.PHONY: tsan-direct
tsan-direct:
	@scripts/check-memory direct

ROUNDS ?= 100
MINUTES ?= 60

# POSTGRES_BIN names the programs of another PostgreSQL.
subscriptions: ROUNDS = 200
subscriptions: server
	CAIRN_ROUNDS=$(ROUNDS) CAIRN_SCHEMAS=300 $(E2E) --nocapture subscriptions:: moving:: live_copy:: generated_schemas::

.PHONY: subscription-rates
subscription-rates: build
	scripts/subscription-rates $(CAIRN)

publishing: server
	CAIRN_ROUNDS=1000 CAIRN_CRASHES=200 $(E2E) --nocapture publishing::

.PHONY: distributed-queries
distributed-queries: PERMILLE ?= 1000
distributed-queries: server
	CAIRN_TPCH_PERMILLE=$(PERMILLE) CAIRN_ROUNDS=3 $(E2E) distributed_queries::measurements:: --include-ignored --nocapture --test-threads 1

.PHONY: rebalancing
rebalancing: server
	CAIRN_ROWS=100000 CAIRN_DUMPS=12 $(E2E) rebalancing:: resizing:: moved_rows:: --nocapture
	$(E2E) default_shards:: --skip transfers_balance --ignored --nocapture

races:
	CAIRN_ROUNDS=$(ROUNDS) $(call LONG_CARGO,test) --test torture -- --nocapture

churn:
	CAIRN_CHURN_MINUTES=$(MINUTES) $(call LONG_CARGO,test) --test churn -- --nocapture

.PHONY: engine-examples
engine-examples: tools
	work=$$(mktemp -d) && trap "rm -rf $$work" EXIT && for example in template fjall; do \
		mkdir $$work/$$example && cd $$work/$$example && $(CURDIR)/scripts/new-engine $$example $$example && \
		cargo fmt --check && cargo clippy --release --no-default-features --tests -- -D warnings && \
		$(NEW_SEED) cargo run --release -- verify && cargo run --release -- workbench run workload.toml || exit; \
	done

# cargo-fuzz is installed when it is missing.
fuzz: TARGET ?= sql
fuzz: SECONDS ?= 60
fuzz:
	@scripts/fuzz $(TARGET) $(SECONDS) $(FILE)

fuzz-all: MINUTES = 30
fuzz-all:
	@scripts/fuzz all $$(( $(MINUTES) * 60 ))

.PHONY: help crash faults troubles compare clients sim sim-cluster sim-cluster-campaign sim-tiers sim-tiers-campaign
.PHONY: publishing
.PHONY: sim-tiers-negative sim-shrink sim-campaign torture negative model tsan asan miri subscriptions races churn fuzz fuzz-all
