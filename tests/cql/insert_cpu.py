"""Prints the CPU time that the server SERVER_PID spends on a prepared insert into vinyl, through CQL and through SQL."""

import os
import statistics
from collections.abc import Callable
from pathlib import Path

import psycopg
from cassandra.concurrent import execute_concurrent_with_args
from checks import equal
from common import Rows, connect, run, sql

ROWS, ROUNDS = int(os.environ.get("CAIRN_ROWS", "3000")), 5


def cpu_micros() -> float:
    threads = Path(f"/proc/{os.environ['SERVER_PID']}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1000


session, connection = connect("cpu"), psycopg.connect(autocommit=True, prepare_threshold=0)
run(session, "CREATE TABLE t (k int PRIMARY KEY, v text)")
sql("CREATE TABLE cpu.plain (k int PRIMARY KEY, v text) USING vinyl")
insert = session.prepare("INSERT INTO t (k, v) VALUES (?, ?)")
ways: dict[str, Callable[[Rows], object]] = {
    "CQL": lambda rows: [session.execute(insert, row) for row in rows],
    "CQL, 64 in flight": lambda rows: execute_concurrent_with_args(session, insert, rows, concurrency=64),
    "SQL, same table": lambda rows: [connection.execute("INSERT INTO cpu.t VALUES (%s, %s)", row) for row in rows],
    "SQL, plain table": lambda rows: [connection.execute("INSERT INTO cpu.plain VALUES (%s, %s)", row) for row in rows],
}
times: dict[str, list[float]] = {name: [] for name in ways}
for number, name in enumerate(list(ways) * ROUNDS):
    before = cpu_micros()
    ways[name]([(10**6 + number * ROWS + at, "v" * 100) for at in range(ROWS)])
    times[name].append((cpu_micros() - before) / ROWS)
equal(run(session, "SELECT count(*) FROM t"), [(3 * ROUNDS * ROWS,)])
for name, own in times.items():
    print(f"{name}: median {statistics.median(own):.1f} µs, from {min(own):.1f} to {max(own):.1f}")
