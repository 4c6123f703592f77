# Benchmarks; see bench-suite/README.md. OPTIONS is passed to the benchmark program.
# The root Makefile includes this file.

help::
	@echo
	@echo "Benchmarks (bench-suite/README.md; pass arguments in OPTIONS)"
	@echo "  figures PG_BIN=DIR            measure and rewrite docs/performance.md (resumable; about two hours)"
	@echo "  bench-quick, bench-full       run the main benchmarks and write an HTML report (minutes; hours)"
	@echo "  bench-micro [BENCH=tree]      run the criterion benchmarks: $(MICRO_BENCHES)"
	@echo "  bench-pgbench, bench-tpcc     compare transactions with PostgreSQL"
	@echo "  bench-scaling [THREADS=16]    measure writes on 1, 2, 4, ... executing threads beside PostgreSQL"
	@echo "  bench-cluster CLUSTER=HOST:PORT TIER=NAME   measure transfers on a running cluster"
	@echo "  bench-app                     compare a web shop's statements with PostgreSQL"
	@echo "  bench-forum, bench-parcels    compare applications with skewed data with PostgreSQL"
	@echo "  bench-sysbench, bench-cold    run sysbench; the same on ten times more data than memory"
	@echo "  bench-vectors                 compare approximate vector search with pgvector"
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
	@echo "  experiment [FILE=mine.toml]   run a workload file on the storage engines (docs/experiments.md)"
	@echo "  compare-engines SCRIPT=FILE   run pgbench scripts on each engine, after SCHEMA=FILE; or replay TRACE=FILE"
	@echo "  db-bench                      compare vinyl in the workbench with RocksDB's db_bench"
	@echo "  writers                       compare indexes under several writers, checked for linearizability"
	@echo "  contention, contention-tpcc   compare concurrency control policies, directly or under TPC-C"
	@echo "  paper NAME=art                plot a paper's claim; also lsm-compaction, group-commit, hybrid-indexes,"
	@echo "                                concurrency-control, hyper-serializable-mvcc, art-synchronization,"
	@echo "                                version-collection, long-values"

SUITE := $(CARGO_TARGET_DIR)/release/bench-suite
PEERS := $(CARGO_TARGET_DIR)/release/bench-peers
WORKBENCH := $(CARGO_TARGET_DIR)/release/workbench

workbench: tools
	cargo build --release -p cairn-workbench --features policies

experiment: workbench
	$(WORKBENCH) run $(or $(FILE),bench-suite/workbench/workloads/ycsb.toml) $(OPTIONS)

# SCHEMA and SCRIPT may each list several files. A trace needs no server.
compare-engines: $(if $(SCRIPT)$(TRACE),workbench) $(if $(SCRIPT),test-tools build)
	$(if $(SCRIPT)$(TRACE),,$(error usage: make compare-engines SCRIPT=FILE [SCHEMA=FILE], or make compare-engines TRACE=FILE))
	$(if $(SCRIPT),CAIRN_BIN=$(CAIRN) $(WORKBENCH) sql $(SCHEMA:%=--schema %) $(SCRIPT:%=--script %) $(OPTIONS))
	$(if $(TRACE),$(WORKBENCH) replay $(TRACE) $(OPTIONS))

db-bench: workbench
	$(WORKBENCH) run bench-suite/workbench/workloads/db-bench.toml
	scripts/db-bench $(OPTIONS)

writers: workbench
	$(WORKBENCH) writers $(OPTIONS)

contention: workbench
	$(WORKBENCH) contention $(OPTIONS)

contention-tpcc: workbench test-tools
	cargo build --release -p cairn --features policies
	CAIRN_BIN=$(CAIRN) $(WORKBENCH) contention-tpcc $(OPTIONS)

# Replaces the plot that the paper's page shows. Two experiments start servers.
paper: workbench $(if $(filter hyper-serializable-mvcc long-values,$(NAME)),test-tools build)
	CAIRN_BIN=$(CAIRN) $(WORKBENCH) paper $(NAME) --output target/experiments $(OPTIONS)
	cp target/experiments/$(NAME).svg papers/plots/

# Installs DuckDB. Install Redis, Tarantool and PostgreSQL yourself: their Debian packages start servers.
bench-tools:
	@scripts/install-tools bench

# Builds the suite and the server together, so that RocksDB is compiled once.
bench-build: tools test-tools
	cargo build --release -p cairn -p cairn-bench-suite

# Builds the suite without the server. Selecting the server's package gives the dependencies the same features.
bench-program: tools test-tools
	cargo build --release -p cairn -p cairn-bench-suite --bin bench-suite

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
bench-library-build: tools
	@scripts/install-tools sqlite
	cargo build --release -p cairn -p cairn-c
	ln -sf $(LIBRARY) $(dir $(CAIRN))libcairn.so
	gcc -O2 -Wall -Wextra -pthread -Ibindings/c/include bench-suite/library/main.c -o $(dir $(CAIRN))bench-library \
		-L$(dir $(CAIRN)) -Wl,-rpath,'$$ORIGIN' -lcairn -lsqlite3

bench-library: bench-library-build
	PG_BIN=$(or $(PG_BIN),/usr/lib/postgresql/15/bin) $(dir $(CAIRN))bench-library $(OPTIONS)

bench-log: bench-build
	$(SUITE) log $(OPTIONS)

bench-tpcc: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) tpcc $(OPTIONS)

bench-app bench-forum bench-parcels bench-sysbench bench-vectors: bench-%: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) $* $(OPTIONS)

# Takes about two hours and 40 GB of disk. OPTIONS="--memory 256 --seconds 30" takes about fifteen minutes.
bench-cold: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) cold $(OPTIONS)

bench-everyday: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) everyday $(OPTIONS)

# The scale factor is roughly the data size in gigabytes. OPTIONS="--queries 1,6" selects queries.
TPCH_SCALE ?= 1
TPCH_DATA := $(CARGO_TARGET_DIR)/tpch-$(TPCH_SCALE)

$(CARGO_TARGET_DIR)/tpch-%/lineitem: | bench-program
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

# Unlike bench-build, this measures the server of `make build`. The wheel and the WebAssembly package come from dist/.
figures: test-tools bench-tools bindings bench-library-build bench-peers
	@scripts/install-tools tpcds
	cargo test --release --workspace --test e2e --no-run --message-format json-render-diagnostics \
		>$(CARGO_TARGET_DIR)/test-programs.json
	cargo build --release -p cairn -p cairn-bench-suite
	python3 -B bench-suite/figures $(OPTIONS)

# Builds the separate workspace that links the competing libraries.
bench-peers:
	cargo build --release --manifest-path bench-suite/peers/Cargo.toml

bench-index: bench-peers
	$(PEERS) index $(OPTIONS)

bench-pgbench: bench-build
	CAIRN_BIN=$(CAIRN) $(SUITE) pgbench $(OPTIONS)

# Doubles the executing threads up to THREADS. The clients need processors too, so the default is half of them.
bench-scaling: THREADS ?= $(shell echo $$(( ($$(nproc) + 1) / 2 )))
bench-scaling: bench-build
	threads=1; subjects=postgres; while [ $$threads -le $(THREADS) ]; do \
		subjects=$$subjects,memtx@$$threads; threads=$$((threads * 2)); done; \
	CAIRN_BIN=$(CAIRN) $(SUITE) pgbench --subjects $$subjects --scripts tpcb-like,simple-update --modes prepared \
		--clients $$((8 * $(THREADS))) --scale 64 --seconds 60 --count false $(OPTIONS)

bench-cluster: bench-build
	$(SUITE) scale-cluster "$(CLUSTER)" --tier "$(TIER)" $(OPTIONS)

.PHONY: bench-scaling bench-cluster
.PHONY: help bench-tools bench-build bench-program bench-micro bench-engines bench-engine bench-keyvalue bench-library bench-log
.PHONY: bench-tpcc bench-app bench-everyday bench-tpch bench-baked bench-tpcds bench-clickbench bench-recovery
.PHONY: workbench experiment compare-engines db-bench writers paper bench-quick bench-full bench-peers bench-index bench-pgbench
.PHONY: bench-forum bench-parcels bench-sysbench bench-cold bench-vectors bench-library-build figures
