"""Checks the contents of a fixture `cql-N`. With the argument `write`, first creates them."""

import sys

from checks import equal
from common import connect, run, sql

KEY = "p = {x: 1.5} AND t = 50554d6e-29bb-11e5-b345-feff819cdc9f AND c = ('a\0', 2.5, true, {1: 0x00})"
session = connect("stored")
if sys.argv[1:] == ["write"]:
    run(
        session,
        f"""CREATE TYPE point (x decimal, y text);
        CREATE TABLE t (p frozen<point>, t timeuuid, c tuple<text, double, boolean, map<int, blob>>, s duration STATIC,
            xmin int, v text, e set<int>, u point, PRIMARY KEY (p, t, c)) WITH CLUSTERING ORDER BY (t DESC, c ASC);
        CREATE INDEX ON t (v); UPDATE t SET s = 1h, v = 'b\0', e = {{1}}, u.y = 'y' WHERE {KEY};
        UPDATE t USING TTL 600000000 SET xmin = 4, e += {{2}} WHERE {KEY}; ALTER TYPE point RENAME y TO z""",
    )
    run(
        session,
        """CREATE TABLE ring (k text PRIMARY KEY, m map<int, int>); UPDATE ring SET m[7] = 1 WHERE k IN ('a', 'b', 'c');
        UPDATE ring USING TTL 600000000 SET m[-10] = 2 WHERE k = 'a'""",
    )
for condition in [KEY, "v = 'b\0'"]:
    found = run(session, f"SELECT toJson(s), v, e, u.z, xmin, count(ttl(xmin)), ttl(v) FROM t WHERE {condition}")
    equal(found, [('"1h"', "b\0", {1, 2}, "y", 4, 1, None)])
if "ring" in session.cluster.metadata.keyspaces["stored"].tables:
    equal(run(session, "SELECT k FROM ring LIMIT 3", page=1), [("a",), ("c",), ("b",)])
    equal(sql("SELECT cairn_cql_cell(m, cql$deadlines, 'm', '2999-01-01') FROM stored.ring"), [({"7": 1},)] * 3)
