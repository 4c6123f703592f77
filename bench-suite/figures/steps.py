"""The commands behind the figures of docs/performance.md.

Each is run by bash in the repository's root. `{FULL|TINY}` is a published size and the size for `--tiny`. $OUT is the
step's directory, and $DATA a temporary one. The durations are estimates for two idle CPUs.
"""

from typing import NamedTuple


class Step(NamedTuple):
    minutes: float
    command: str
    is_default: bool = True

    @property
    def timeout_minutes(self) -> float:
        return 3 * self.minutes + 4


def suite(minutes: float, arguments: str, program: str = "$SUITE") -> Step:
    """Runs a benchmark that writes a result file."""
    return Step(minutes, f"{program} {arguments} --again {{1|0}} --results $OUT")


def scenario(minutes: float, name: str, arguments: str = "") -> Step:
    return Step(minutes, f"$SUITE {name} $CAIRN_BIN {arguments}")


def scale(minutes: float, layout: str, shards: str) -> Step:
    sample = "{--seconds 2 --rounds 5|--transactions 5 --clients 4}"
    return scenario(minutes, "scale", f"--layout {layout} --shards {shards} --crossing 0,10 {sample}")


def test(minutes: float, name: str, variables: str = "") -> Step:
    return Step(minutes, f"cd tests && {variables} $E2E --include-ignored --nocapture --test-threads 1 {name}")


def with_tpch(factor: float, step: Step) -> Step:
    return step._replace(command=f"$SUITE tpch-data $DATA --scale {{{factor}|0.01}} && {step.command}")


def generated(minutes: float, engine: str, queries: int) -> Step:
    arguments = f"--seed 337946580 --engine {engine} --queries {{{queries}|20}}"
    return Step(minutes, f"scripts/with-postgres scripts/slow-queries $CAIRN_BIN {arguments}")


ANALYTICS = "--subjects memtx,postgres,duckdb --rounds {4|1}"
APPLICATION = "--scale {1|0.002} --millis {50|1} --rounds {3|1}"
# A sample of a minute includes a checkpoint.
THROUGHPUT = "--seconds {60|1} --rounds {2|1}"
WORKERS = "--subjects memtx@1,memtx@2,memtx@4,memtx@8 --rounds 1 --seconds {10|1}"
PAPERS = "art lsm-compaction group-commit hybrid-indexes concurrency-control"

STEPS = {
    "pgbench": suite(
        15,
        "pgbench --scripts select-only,tpcb-like --clients 8 --modes prepared --count false "
        f"{THROUGHPUT} {{|--scale 1}}",
    ),
    "tpcc": suite(
        8,
        f"tpcc --subjects memtx,postgres-read-committed,postgres-serializable --clients 8 {THROUGHPUT} "
        "--warm-up {8|1} {|--warehouses 1 --customers 30 --items 1000}",
    ),
    "keyvalue": suite(
        1.5,
        "keyvalue --subjects memtx,vinyl,postgres,redis,tarantool,sqlite --workloads get,put,bank --clients 1 "
        "--millis {1000|50 --rows 1000}",
        "$PEERS",
    ),
    "app": suite(2, f"app --subjects memtx,postgres {APPLICATION}"),
    "forum": suite(3, f"forum {APPLICATION}"),
    "parcels": suite(2, f"parcels --subjects memtx,postgres {APPLICATION}"),
    "sysbench": suite(7, f"sysbench --scripts oltp_update_index {THROUGHPUT} {{|--rows 1000}}"),
    "generated-memtx": generated(3, "memtx", 1000),
    "generated-vinyl": generated(2, "vinyl", 300),
    "vectors": suite(1.5, "vectors --subjects memtx,postgres --rows {50000|300}"),
    "tpch": with_tpch(1, suite(6, f"tpch --data $DATA {ANALYTICS}")),
    "everyday": suite(2, "everyday --subjects memtx,duckdb --rounds {4|1} --scale {0.5|0.01}"),
    "tpcds": Step(
        4,
        "$TOOLS/tpcds-python/bin/python bench-suite/src/tpcds/data.py $DATA {0.1|0.01} && "
        "$SUITE tpcds --data $DATA --subjects memtx,postgres --rounds 1 --seconds 20 --again 0 --results $OUT",
    ),
    "beside": with_tpch(0.2, suite(1.5, "beside --data $DATA --subjects memtx --seconds {3|1 --rounds 1 --scale 1}")),
    "interference": scenario(1.5, "measure-interference", "--rows {2000000|1000}"),
    "cluster": scenario(2, "measure-cluster", "{20|1} --seconds {3|1}"),
    "syncs": scenario(0.3, "count-syncs"),
    "joining": scenario(1, "measure-joining", "{1|0}"),
    "subscription": Step(0.5, "SCALE={10|1} TRANSACTIONS={5000|50} scripts/subscription-rates $CAIRN_BIN"),
    "streams": Step(
        1.5, "ROWS={5000000|1000} MESSAGES={500000|5000} scripts/stream-costs $CAIRN_BIN $TOOLS/python/bin/python"
    ),
    "slot": scenario(3, "count-instructions", "--slot --no-consumer"),
    "workers-pgbench": suite(
        4, f"pgbench {WORKERS} --scripts tpcb-like --modes prepared --count false --clients 64 --scale {{64|1}}"
    ),
    "workers-tpcc": suite(
        2, f"tpcc {WORKERS} --warehouses {{32|1}} --customers 300 --items 10000 --clients 32 --warm-up {{2|0}}"
    ),
    "cores": scale(1.2, "cores", "4"),
    "machines": scale(4, "machines", "{1,2,4,8|1,4}"),
    "machines-ledger": scale(1.2, "machines --ledger", "4"),
    "machines-routine": scale(1.2, "machines --routine", "4"),
    "machines-loaded": scale(1.5, "machines --load-all", "4"),
    "replicated-cores": scale(2, "replicated-cores", "4"),
    "replicated-machines": scale(2, "replicated-machines", "4"),
    "replicated-machines-ledger": scale(2, "replicated-machines --ledger", "4"),
    "replicated-machines-loaded": scale(2, "replicated-machines --load-all", "4"),
    "distributed": test(
        4, "distributed_queries::measurements::", "CAIRN_TPCH_PERMILLE={500|10} CAIRN_ROUNDS={3|1 CAIRN_ROWS=20000}"
    ),
    "compute": test(0.5, "routines_run_on_the_compute_instance", "CAIRN_CALLS={1000|50}"),
    "moves": scenario(1.2, "measure-moves", "{10|1}"),
    "recovery": suite(2, "recovery --rounds 1 --megabytes {250|1}"),
    "recovery-large": suite(3.5, "recovery --rounds 1 --states image --subjects memtx,postgres --megabytes {2000|2}"),
    "baked": with_tpch(0.1, Step(0.7, "$TOOLS/bench-python/bin/python bench-suite/src/tpch/baked.py $CAIRN_BIN $DATA")),
    "library": Step(0.7, "$BENCH_LIBRARY {5 300|1 20}"),
    "python": Step(
        0.2,
        "python3 -m zipfile -e $DIST/cairn_embedded-*.whl $DATA && "
        "PYTHONPATH=$DATA python3 bench-suite/library/calls.py",
    ),
    "wasm": Step(1.5, "scripts/wasm test $DIST measure"),
    "plugins": scenario(0.9, "measure-plugins"),
    "redis": scenario(2.5, "measure-redis"),
    "cql": test(0.5, "cql::measure_the_cpu_time_of_an_insert", "CAIRN_ROWS={1000|10}"),
    "log": suite(0.7, "log --writers 1,64 --bytes 300,4096 {--rounds 6|--rounds 1 --millis 20}"),
    "index": suite(
        0.7,
        "index --subjects 'memtx tree,congee,masstree,std BTreeMap' --keys dense,sparse,composite --counted-keys 0 "
        "--rounds 1 {|--counts 1000}",
        "$PEERS",
    ),
    "vinyl": suite(1, "engines --using vinyl --counted-rows 0 --seconds 0 {|--rows 1000 --operations 1000}"),
    "instructions": Step(3, "$SUITE count-instructions --table $CAIRN_BIN {|--rows select-only}"),
    # This needs another build.
    "papers": Step(15, f"for name in {PAPERS}; do make paper NAME=$name; done", is_default=False),
}
