"""Writes through a failover. See `survives_a_failover` in tests/e2e/cql.rs."""

import itertools
import os
import time

from cassandra import DriverException
from cassandra.cluster import NoHostAvailable
from checks import equal
from common import connect, run

session = connect("failover")
equal(len(session.cluster.metadata.all_hosts()), 3)
run(session, "CREATE TABLE t (k int PRIMARY KEY)")
insert, acknowledged, after_kill = session.prepare("INSERT INTO t (k) VALUES (?)"), set(), 0
deadline = time.monotonic() + 120
for key in itertools.takewhile(lambda _: after_kill < 20, itertools.count()):
    try:
        session.execute(insert, [key])
    except (DriverException, NoHostAvailable):
        assert time.monotonic() < deadline
        time.sleep(0.1)
        continue
    acknowledged.add((key,))
    after_kill += os.path.exists(os.environ["KILLED"])
    if len(acknowledged) == 20:
        print("ready", flush=True)
equal(acknowledged - set(run(session, "SELECT k FROM t", page=7)), set())
