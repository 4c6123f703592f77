"""Generators of the marked blocks. Each has its block's name, and its parameters name the steps that it reads."""

import json
import re
from collections.abc import Callable, Iterable
from statistics import geometric_mean, median

from output import NoFigure, Output

BLOCKS: dict[str, Callable[..., str]] = {}
MEMTX, VINYL, POSTGRES = "cairn memtx", "cairn vinyl", "postgres"
PLACEMENTS = ["0 % crossing", "10 % crossing", "random shard"]
CONTROL = "separate databases"
Row = list[str | float]


def block(function: Callable[..., str]) -> Callable[..., str]:
    BLOCKS[function.__name__] = function
    return function


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def table(header: str, rows: Iterable[Row]) -> str:
    lines = [" | ".join(cell if isinstance(cell, str) else number(cell) for cell in row) for row in rows]
    return "\n".join([f"| {header} |", "|---" * len(header.split("|")) + "|", *(f"| {line} |" for line in lines)])


def with_spread(run: Output, subject: str, metric: str, case: str) -> str:
    samples = run.series(subject, metric, case)
    return f"{number(median(samples))} ±{50 * (max(samples) - min(samples)) / median(samples):.0f} %"


def sampling(run: Output) -> str:
    """Describes the samples of a throughput benchmark."""
    rounds, seconds = (re.findall(rf"\b{name}: (\d+)", run.result["options"])[0] for name in ("rounds", "seconds"))
    has_checkpoint = any(series["metric"]["name"] == "checkpoint s" for series in run.result["series"])
    return (
        f"Each figure is the median of {rounds} samples of {seconds} seconds, "
        f"{'each with a' if has_checkpoint else 'without a'} checkpoint, and ± is half their range."
    )


def times(run: Output, ours: str, peer: str) -> dict[str, tuple[list[float], list[float]]]:
    """Returns both subjects' samples of each query. A failed query must not improve a mean by its absence."""
    own, theirs = run.samples(ours, "ms"), run.samples(peer, "ms")
    if not own or own.keys() != theirs.keys():
        raise NoFigure(f"in step {run.name}, {ours} and {peer} did not finish the same queries")
    return {case: (own[case], theirs[case]) for case in own}


def ratios(run: Output, ours: str, peer: str, figure: Callable[[list[float]], float] = median) -> dict[str, float]:
    return {case: figure(own) / figure(theirs) for case, (own, theirs) in times(run, ours, peer).items()}


def round_seconds(run: Output, subject: str) -> list[float]:
    """Returns the time of all queries in each round."""
    queries = [samples for _, samples in times(run, MEMTX, subject).values()]
    if len({len(samples) for samples in queries}) > 1:
        raise NoFigure(f"in step {run.name}, {subject} did not finish every round of every query")
    return [sum(samples) / 1000 for samples in zip(*queries)]


def rounds_table(title: str, run: Output) -> str:
    subjects = {"memtx": MEMTX, "PostgreSQL": POSTGRES, "DuckDB": "duckdb"}
    rows: list[Row] = [[label, *round_seconds(run, subject)] for label, subject in subjects.items()]
    return table(" | ".join([title, *(f"Run {count}" for count in range(1, len(rows[0])))]), rows)


def cold_and_warm(run: Output, subject: str) -> str:
    seconds = round_seconds(run, subject)
    return f"{number(seconds[0])} s; {number(seconds[-1])} s"


def projections(run: Output, blocks: str) -> dict[str, float]:
    """Returns the projected rate relative to one node, by the number of shards."""
    return {shards: float(projection) for shards, projection in run.find(rf"^\|# \| +{blocks} \|#")}


def capacity_plot(run: Output) -> dict[str, object]:
    local = projections(run, PLACEMENTS[0])
    lines = {name: projections(run, name) for name in [*PLACEMENTS, CONTROL]}
    return {
        "title": "projected rate relative to one unsharded node",
        "subtitle": f"shards on {run.name}",
        "x_label": "shards",
        "categories": list(local),
        "lines": [
            {"name": name, "points": [(list(local).index(shards), [value]) for shards, value in line.items()]}
            for name, line in lines.items()
        ],
    }


@block
def headlines(pgbench: Output, app: Output, tpch: Output) -> str:
    def rates(script: str) -> Row:
        return [number(pgbench.median(name, "tps", f"{script} prepared 8")) + " tps" for name in (MEMTX, POSTGRES)]

    shop = ratios(app, MEMTX, POSTGRES).values()
    rows: list[Row] = [
        ["pgbench `select-only`, 8 clients", *rates("select-only")],
        ["pgbench `tpcb-like`, 8 clients, durable commits", *rates("tpcb-like")],
        [f"{len(shop)} ORM-style statements, relative time (geometric mean)", geometric_mean(shop), "1"],
        ["TPC-H, scale factor 1: first run; fourth run", cold_and_warm(tpch, MEMTX), cold_and_warm(tpch, POSTGRES)],
    ]
    return table("Workload | Cairn | PostgreSQL 18", rows)


@block
def environment(tpch: Output, keyvalue: Output) -> str:
    machine = tpch.result["machine"]
    versions = {peer["name"]: peer["version"] for run in (tpch, keyvalue) for peer in run.result["subjects"]}
    labels = {POSTGRES: "PostgreSQL", "duckdb": "DuckDB", "redis": "Redis", "sqlite WAL": "SQLite"}
    peers = ", ".join(label + " " + re.findall(r"\d[\d.]+", versions[name])[0] for name, label in labels.items())
    return (
        f"The server is the release build of `{machine['commit'][:8]}`, on {machine['processors']} CPUs "
        f"({machine['cpu']}) with {machine['memory_bytes'] / 2**30:.0f} GiB of RAM. The peers are {peers}."
    )


@block
def pgbench(pgbench: Output) -> str:
    """`bench-suite figures` fills the inner markers."""
    ours, theirs = (number(pgbench.median(name, "flushes", "tpcb-like prepared 8")) for name in (MEMTX, POSTGRES))
    assert pgbench.result_file
    return (
        f"<!-- figures: ../bench-suite/results/{pgbench.result_file.name} tps -->\n<!-- end of figures -->\n\n"
        f"{sampling(pgbench)} On `tpcb-like`, memtx needs {ours} disk flushes per commit and "
        f"PostgreSQL {theirs}."
    )


@block
def tpcc(tpcc: Output) -> str:
    subjects = MEMTX, "postgres-read-committed", "postgres-serializable"
    rates = table(
        "Clients | memtx, SERIALIZABLE | PostgreSQL, READ COMMITTED | PostgreSQL, SERIALIZABLE",
        [["8", *(with_spread(tpcc, name, "tpmC", ".*") for name in subjects)]],
    )
    return f"{rates}\n\n{sampling(tpcc)}"


@block
def keyvalue(keyvalue: Output) -> str:
    subjects = {MEMTX: "memtx", VINYL: "vinyl", POSTGRES: "PostgreSQL", "redis": "Redis", "sqlite WAL": "SQLite"}
    if keyvalue.samples("tarantool", "ops/s"):
        subjects["tarantool"] = "Tarantool"
    cases = {"Read one row": "get 1", "Update one row": "put 1", "Transfer between two rows": "bank 1"}
    return table(
        " | ".join(["Median latency, µs", *subjects.values()]),
        ([label, *(with_spread(keyvalue, name, "p50 us", case) for name in subjects)] for label, case in cases.items()),
    )


@block
def applications(app: Output, forum: Output, parcels: Output) -> str:
    def row(label: str, run: Output, engine: str = MEMTX) -> Row:
        found = ratios(run, engine, POSTGRES)
        slowest = sorted(found, key=found.__getitem__, reverse=True)[:2]
        memory = number(run.median(engine, "MiB") / run.median(POSTGRES, "MiB")) if run in (forum, parcels) else ""
        return [label, geometric_mean(found.values()), "; ".join(f"{s}: {number(found[s])}" for s in slowest), memory]

    rows = [row("Shop", app), row("Forum", forum)]
    rows += [row("Forum, vinyl", forum, VINYL), row("Parcels", parcels)]
    return table("Cairn / PostgreSQL | Time, geometric mean | Slowest steps | Resident memory / database size", rows)


@block
def sysbench(sysbench: Output) -> str:
    subjects = {"memtx": MEMTX, "vinyl": VINYL, "PostgreSQL": POSTGRES}
    rows: list[Row] = [
        [f"`{script}`", *(with_spread(sysbench, name, "tps", script) for name in subjects.values())]
        for script in sysbench.samples(POSTGRES, "tps")
    ]
    return f"{table(' | '.join(['Transactions per second, 8 clients', *subjects]), rows)}\n\n{sampling(sysbench)}"


@block
def generated(generated_memtx: Output, generated_vinyl: Output) -> str:
    runs = {"memtx": generated_memtx, "vinyl": generated_vinyl}
    rows: list[Row] = [[engine, *run.find("^all# # # #% #")[-1]] for engine, run in runs.items()]
    return table("Cairn / PostgreSQL | Queries counted | Geometric mean | Median | Above 2, % | Worst", rows)


@block
def vectors(vectors: Output) -> str:
    subjects = {"memtx": MEMTX, "pgvector, HNSW": POSTGRES}
    return table(
        "50,000 vectors | Index build, s | Query, ms | Recall",
        ([label, *(vectors.median(name, m) for m in ("build s", "ms", "recall"))] for label, name in subjects.items()),
    )


@block
def tpch(tpch: Output) -> str:
    return rounds_table("TPC-H at scale factor 1, seconds", tpch)


@block
def everyday(everyday: Output) -> str:
    best, first = (ratios(everyday, MEMTX, "duckdb", figure).values() for figure in (min, lambda samples: samples[0]))
    return (
        f"On {len(best)} everyday queries at scale 0.5, memtx takes **{number(geometric_mean(best))} times as long as "
        f"DuckDB** in each query's best run, and {number(geometric_mean(first))} times in its first (geometric means). "
        f"The worst ratios are {number(max(best))} and {number(max(first))}."
    )


@block
def tpcds(tpcds: Output) -> str:
    equal, answered = (len(tpcds.samples(name, "wrong rows")) for name in (MEMTX, POSTGRES))
    return (
        f"At scale factor 0.1, PostgreSQL finishes {answered} of TPC-DS's 99 queries within 20 s each, and Cairn "
        f"returns the same results for {equal}."
    )


@block
def isolation(beside: Output, interference: Output) -> str:
    def p99(case: str) -> str:
        return f"{beside.median(MEMTX, 'p99 us', f'pgbench {case}') / 1000:.1f} ms"

    alone, loaded = (number(beside.median(MEMTX, "report ms", f"report {case}")) for case in ("nothing", "a tenth.*"))
    return table("Concurrent load | p99, ms | Maximum, ms", interference.find("^(.+?) +99 % below# ms, longest#")) + (
        f"\n\npgbench's p99 latency is {p99('nothing')} alone, and {p99('endless reports')} while two connections "
        f"repeat nine TPC-H queries at scale factor 0.2. These take {alone} ms alone, and {loaded} ms beside a tenth "
        "of pgbench's load. Each of these is the median of four samples of three seconds."
    )


@block
def replication(cluster: Output, syncs: Output, joining: Output) -> str:
    def per_commit(clients: int) -> str:
        each = number(median(syncs.numbers(f"^{clients} clients.*:# syncs")))
        return cluster.format(f"^{clients} clients:# messages", f"{{}} messages in total; {each} syncs per instance")

    rows: list[Row] = [
        ["Idle", cluster.format("^idle: (.*)")],
        ["Per commit, 1 client", per_commit(1)],
        ["Per commit, 64 clients", per_commit(64)],
        ["Writes resume after the leader is killed", cluster.format("^leader killed: (.*)")],
        ["Writes resume after a planned shutdown", cluster.format("as planned: (.*)")],
    ]
    gigabytes, seconds, before, during = joining.find("^# GB copied in# s.*:# before,# during")[-1]
    return (
        f"{table('Three replicas | Result', rows)}\n\n"
        f"In one run, a second replica copies {gigabytes} GB in {seconds} s. Meanwhile the leader runs `pgbench -N` at "
        f"{100 * float(during) / float(before):.0f} % of its earlier rate."
    )


@block
def streams(subscription: Output, streams: Output, slot: Output) -> str:
    def ratio(phase: str) -> str:
        ours, theirs = (subscription.numbers(f"^{phase} +to {name}# ms")[0] for name in ("cairn", POSTGRES))
        return number(theirs / ours)

    rows: list[Row] = [
        [
            "First copy of a million rows; catch-up",
            f"{ratio('first copy')}; {ratio('catch-up')} times PostgreSQL's rate",
        ],
        ["Reading 500,000 Kafka messages", streams.format("Kafka has#", "{} of `COPY`'s rate")],
        ["Streaming a transaction of five million rows", streams.format("grew by#", "the server grows by {} MB")],
        ["A slot without a consumer", slot.format("idle slot:.*,# of", "{} times the instructions of `tpcb-like`")],
    ]
    return table("Change stream | Result", rows)


@block
def workers(workers_pgbench: Output, workers_tpcc: Output) -> str:
    def row(name: str, run: Output, rate: str) -> Row:
        def ceiling(threads: int) -> float:
            return run.median(f"{MEMTX}@{threads}", rate) / run.median(f"{MEMTX}@{threads}", "busiest thread CPUs")

        shares = {threads: run.median(f"{MEMTX}@{threads}", "busiest thread %") for threads in (2, 4, 8)}
        return [name, *(f"{share:.0f} %; {ceiling(threads) / ceiling(1):.1f}" for threads, share in shares.items())]

    rows = [
        row("`tpcb-like`, 64 branches", workers_pgbench, "tps"),
        row("TPC-C, 32 small warehouses", workers_tpcc, "tpmC"),
    ]
    return table("Busiest thread; ceiling | 2 workers | 4 workers | 8 workers", rows)


@block
def capacity(
    cores: Output,
    machines: Output,
    machines_ledger: Output,
    machines_routine: Output,
    machines_loaded: Output,
    replicated_cores: Output,
    replicated_machines: Output,
    replicated_machines_ledger: Output,
    replicated_machines_loaded: Output,
) -> str:
    def cell(run: Output, blocks: str) -> str:
        if blocks == CONTROL and run.name.endswith("loaded"):
            return "the unit"
        return run.format(rf"^\| +4 \| +{blocks} \|#.*\|# \|$", "{} ±{} %")

    single = cores, machines, machines_ledger, machines_routine, machines_loaded
    replicated = replicated_cores, replicated_machines, replicated_machines_ledger, replicated_machines_loaded
    rows: list[Row] = [
        [f"`{run.name}`", *(cell(run, blocks) for blocks in [*PLACEMENTS, CONTROL])] for run in single + replicated
    ]
    header = "Projection for four shards | Clients at the owner | 10 % cross shards | Random shard | Separate databases"
    method = (
        "Each cell sums five alternating samples of two seconds, and ± is half their range. `routine` sends each "
        "transfer as one function call. In the `loaded` rows, every shard and every separate database has clients."
    )
    return f"{table(header, rows)}\n\n{method}\n\n![Projected rate against the number of shards](capacity.svg)"


@block
def distribution(distributed: Output, compute: Output, moves: Output) -> str:
    single, each, busiest = distributed.find(r"^total# (\[.*\]): the busiest process uses#")[-1]
    storage, computing = map(json.loads, compute.find(r"storage instances: (\[.*\]); of the compute instance:#")[-1])
    seconds = moves.numbers(" in# s:")
    items = [
        f"For TPC-H at scale factor 0.5 on four replica sets, the busiest process uses {busiest} of a single node's "
        f"CPU time, and all five together {sum(json.loads(each)) / float(single):.1f} times, in the third run.",
        distributed.format(
            "process has#%", "In a join of two million-row tables off their keys, it has {} % of the total."
        ),
        f"Beside a compute instance, storage has {100 * sum(storage) / (sum(storage) + computing):.0f} % of the CPU "
        "time of a routine with 20,000 loop steps, one read and one write.",
        f"`SET TIER` moves a million rows in {min(seconds):.0f} to {max(seconds):.0f} s. Of 200 transactions per "
        f"second, {sum(moves.numbers(',# failed')):.0f} fail, "
        f"and the longest takes {max(moves.numbers('took#')):.0f} ms.",
    ]
    return "\n".join(f"- {item}" for item in items)


@block
def recovery(recovery: Output, recovery_large: Output) -> str:
    def row(run: Output, case: str) -> Row:
        def cell(name: str, metric: str = "first answer s") -> str:
            return f"{number(run.median(name, metric, case))} s" if run.samples(name, metric) else ""

        state, megabytes = case.split()
        label = f"{megabytes} MB in {'a checkpoint' if state == 'image' else 'the log'}"
        return [label, cell(MEMTX), cell(VINYL), f"{cell(POSTGRES)} ({cell(POSTGRES, 'in memory s')})", cell("redis")]

    rows = [row(run, case) for run in (recovery, recovery_large) for case in run.samples(MEMTX, "first answer s")]
    return table("Rows | memtx | vinyl | PostgreSQL | Redis", rows)


@block
def baked(baked: Output) -> str:
    return "\n".join(["At scale factor 0.1:\n", *baked.find(r"^\|.*")])


@block
def library(library: Output, python: Output) -> str:
    def row(label: str, ours: str, peer: str, theirs: str) -> Row:
        figures = [float(ours), float(theirs)]
        if rate := re.fullmatch(r"(.*)s/s, ((\d+) threads?)", label):
            label, figures = f"µs per {rate[1]}, {rate[2]}", [1e6 * int(rate[3]) / figure for figure in figures]
        return [label, figures[0], f"{peer}: {number(figures[1])}"]

    rows = [row(*found) for found in library.find(r"^(.+?) +Cairn# +(\w+) # +ratio")]
    for call in ("point read", "executemany row"):
        ours, theirs = (python.format(f"^{module}:.* {call}#") for module in ("cairn.sqlite3", "sqlite3"))
        rows.append([f"Python, CPU µs per {call}", ours, f"sqlite3: {theirs}"])
    return table("Workload | Cairn | Peer", rows)


@block
def wasm(wasm: Output) -> str:
    labels = dict.fromkeys(label for label, _ in wasm.find("^  (.+):#$"))
    return table("Measure | Cairn | PGlite", ([label, *wasm.find(f"^  {label}:#$")] for label in labels))


@block
def plugins(plugins: Output) -> str:
    return (
        f"A component reads a row by key in {plugins.format(':# us from a component')} µs, and PL/pgSQL in "
        f"{plugins.format(':# us from PL')} µs. While a component loops, allocates, recurses or traps, another "
        f"client's longest read takes {max(plugins.numbers('read took#')):.0f} ms."
    )


@block
def redis(redis: Output) -> str:
    tests = "-t set", "-t get", "-t mset", "-t lpush", "-t zadd", "lrange range 0 599"
    rows: list[Row] = [
        [label, *(redis.format(f"-P {depth} {test},.*ratio#") for test in tests), redis.format(f"^-P {depth}:.*mean#")]
        for label, depth in (("Single commands", 1), ("Pipelines of 16", 16))
    ]
    small, large = (redis.numbers(f"^{members} members.*Cairn#") for members in (10_000, 100_000))
    memory = ", ".join(f"{ratio} per {shape}" for shape, ratio in redis.find("^(.*), bytes:.*ratio#"))
    limited = "Writing 200 MB under `maxmemory 20mb` grows Cairn by {} MB and Redis by {}."
    header = (
        "Server CPU time over Redis's | `SET` | `GET` | `MSET` | `LPUSH` | `ZADD` | `LRANGE` of 600 | Geometric mean"
    )
    return (
        f"{table(header, rows)}\n\n`ZRANK`, `ZRANGE`, `LINDEX`, `RENAME` and `UNLINK` take at most "
        f"{max(b / a for a, b in zip(small, large)):.1f} times as long with 100,000 members as with 10,000. "
        f"Relative to Redis, memory is {memory}. {redis.format('20mb, MB: Cairn#, Redis#', limited)}"
    )


@block
def cql(cql: Output) -> str:
    return table("Client | CPU time, µs", cql.find("([CS]QL, .*): median#"))


@block
def wal(log: Output) -> str:
    def row(case: str) -> Row:
        return [*case.split(), *(with_spread(log, name, "p50 us", case) for name in ("wal io_uring", "bare loop"))]

    header = "Record bytes | Writers | WAL, median latency in µs | Bare loop"
    return table(header, map(row, ("300 1", "300 64", "4096 64")))


@block
def components(index: Output, vinyl: Output) -> str:
    def lookup(tree: str, keys: str) -> str:
        if (tree, keys) == ("congee", "composite"):
            return "unsupported"
        figures = (index.median(tree, metric, f"{keys} .*") for metric in ("get ns", "bytes per key"))
        return "{:,.0f} ns, {:.0f} B".format(*figures)

    trees = "memtx tree", "congee", "masstree", "std BTreeMap"
    kinds = {"Sequential, 8 bytes": "dense", "Random, 8 bytes": "sparse", "Composite, 24 bytes": "composite"}
    lookups = table(
        "Keys | memtx | congee | Masstree | `BTreeMap`",
        ([label, *(lookup(tree, keys) for tree in trees)] for label, keys in kinds.items()),
    )
    micros = [
        vinyl.median(name, metric) / 1000 for name in ("vinyl", "bare RocksDB") for metric in ("put ns", "get ns")
    ]
    text = "A vinyl write takes {:.1f} µs and a read {:.1f}, against {:.1f} and {:.1f} for RocksDB without versions."
    return f"{lookups}\n\n{text.format(*micros)}"


@block
def instructions(instructions: Output) -> str:
    rows: list[Row] = [[f"`{name}`", count] for name, count in instructions.find(r"^\| (\S+) \|# \|$")]
    return table("Workload | Thousands of instructions", rows)
