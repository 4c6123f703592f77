"""Prints the CPU time that the server SERVER_PID spends on a prepared insert into vinyl, through CQL and through SQL."""

import os
import socket
import statistics
import struct
import time
from collections.abc import Callable

import psycopg
from cassandra.concurrent import execute_concurrent_with_args
from checks import equal
from common import HOST, PORT, Rows, connect, run, sql

ROWS, ROUNDS = int(os.environ.get("CAIRN_ROWS", "3000")), 5


def cpu_micros() -> float:
    # The ID of a process's CPU clock on Linux, as from clock_getcpuclockid. It includes threads that have ended.
    return time.clock_gettime_ns(~int(os.environ["SERVER_PID"]) << 3 | 2) / 1000


session, connection = connect("cpu"), psycopg.connect(autocommit=True, prepare_threshold=0)
run(session, "CREATE TABLE t (k int PRIMARY KEY, v text)")
sql("CREATE TABLE cpu.plain (k int PRIMARY KEY, v text) USING vinyl")
insert = session.prepare("INSERT INTO t (k, v) VALUES (?, ?)")
plain_socket = socket.create_connection((HOST, PORT))


def exchange(opcode: int, body: bytes) -> None:
    plain_socket.sendall(struct.pack(">BBhBi", 4, 0, 0, opcode, len(body)) + body)
    reply = plain_socket.recv(4096)
    assert reply[4] != 0, reply


def insert_frame(key: int, value: str) -> None:
    """Sends EXECUTE without the driver, which is much slower than psycopg. The server's idle time is measured too."""
    exchange(0x0A, struct.pack(">H16sHBHiii", 16, insert.query_id, 1, 1, 2, 4, key, len(value)) + value.encode())


exchange(0x01, b"\0\1\0\x0bCQL_VERSION\0\x053.0.0")
ways: dict[str, Callable[[Rows], object]] = {
    "CQL, plain socket": lambda rows: [insert_frame(*row) for row in rows],
    "CQL, driver": lambda rows: [session.execute(insert, row) for row in rows],
    "CQL, 64 in flight": lambda rows: execute_concurrent_with_args(session, insert, rows, concurrency=64),
    "SQL, same table": lambda rows: [connection.execute("INSERT INTO cpu.t VALUES (%s, %s)", row) for row in rows],
    "SQL, plain table": lambda rows: [connection.execute("INSERT INTO cpu.plain VALUES (%s, %s)", row) for row in rows],
}
times: dict[str, list[float]] = {name: [] for name in ways}
for number, name in enumerate(list(ways) * ROUNDS):
    before = cpu_micros()
    ways[name]([(10**6 + number * ROWS + at, "v" * 100) for at in range(ROWS)])
    times[name].append((cpu_micros() - before) / ROWS)
equal(run(session, "SELECT count(*) FROM t"), [(4 * ROUNDS * ROWS,)])
for name, own in times.items():
    print(f"{name}: median {statistics.median(own):.1f} µs, from {min(own):.1f} to {max(own):.1f}")
