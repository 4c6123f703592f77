"""rate.py PID [MESSAGES]: compares a subscription that reads JSON with COPY of the same rows, on the server PID."""

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

from database import connection, sql
from mock_cluster import MockCluster

COUNT = int(sys.argv[2]) if sys.argv[2:] else 500_000
# The mock cluster retains only 5 MB of a partition.
PARTITION_ROWS = 25_000
ROWS = [{"id": n, "user_id": n % 9973, "url": f"/product/{n}", "at": "2026-05-01 10:00:00+00"} for n in range(COUNT)]
LINES = "".join("\t".join(map(str, row.values())) + "\n" for row in ROWS).encode()


def clocks() -> tuple[float, float]:
    """Returns the elapsed time and the server's CPU time."""
    fields = Path(f"/proc/{sys.argv[1]}/stat").read_text().split()
    return time.monotonic(), (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def copy() -> None:
    with connection.cursor().copy("COPY click FROM STDIN") as stream:
        stream.write(LINES)


def subscribe() -> None:
    sql("ALTER SUBSCRIPTION s ENABLE")
    stored = """SELECT sum(value::int) FROM pg_subscriber.subscription JOIN pg_subscriber.progress USING (id),
        json_each_text(nullif(position, '')::json -> 'offsets')"""
    while sql(stored) != [(COUNT,)]:
        time.sleep(0.02)


def measure(load: Callable[[], None], url: str) -> list[float]:
    sql("CREATE TABLE click (id bigint PRIMARY KEY, user_id int, url text, at timestamptz)")
    sql(f"CREATE SUBSCRIPTION s CONNECTION '{url}' WITH (into = 'click', enabled = false)")
    before = clocks()
    load()
    seconds = [end - start for start, end in zip(before, clocks())]
    assert sql("SELECT count(*) FROM click") == [(COUNT,)]
    sql("DROP SUBSCRIPTION s; DROP TABLE click")
    sql("VACUUM")
    print(f"{load.__name__}: {seconds[0]:.2f} s elapsed, {seconds[1]:.2f} s of CPU", flush=True)
    return seconds


cluster, starts = MockCluster(), range(0, COUNT, PARTITION_ROWS)
topic = cluster.create("clicks", len(starts))
for partition, first in enumerate(starts):
    cluster.produce("clicks", ROWS[first : first + PARTITION_ROWS], partition=partition)
ratios = [[a / b for a, b in zip(measure(copy, topic), measure(subscribe, topic))] for _ in range(3)]
print("Kafka has {:.2f} of COPY's rate by elapsed time, and {:.2f} by CPU".format(*map(median, zip(*ratios))))
