"""Checks the contents of a fixture `cql-N`. With the argument `write`, first creates them. With `convert`,
also gives a table write timestamps.
"""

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
    run(
        session,
        """CREATE TABLE timed (p int, c text, v int, l list<int>, m map<text, int>, PRIMARY KEY (p, c))
            WITH gc_grace_seconds = 2000000000;
        INSERT INTO timed (p, c, v, l, m) VALUES (1, 'a', 1, [1], {'x': 1}) USING TIMESTAMP 10;
        UPDATE timed USING TIMESTAMP 15 AND TTL 600000000 SET l += [2], m['y'] = 2 WHERE p = 1 AND c = 'a';
        UPDATE timed USING TIMESTAMP 30 SET l += [3], m['z'] = 3, m['w'] = null WHERE p = 1 AND c = 'a';
        DELETE FROM timed USING TIMESTAMP 30 WHERE p = 1 AND c = 'b';
        DELETE FROM timed USING TIMESTAMP 30 WHERE p = 1 AND c > 'c' AND c <= 'e'""",
    )
for condition in [KEY, "v = 'b\0'"]:
    found = run(session, f"SELECT toJson(s), v, e, u.z, xmin, count(ttl(xmin)), ttl(v) FROM t WHERE {condition}")
    equal(found, [('"1h"', "b\0", {1, 2}, "y", 4, 1, None)])
if "timed" in session.cluster.metadata.keyspaces["stored"].tables:
    run(
        session,
        """UPDATE timed USING TIMESTAMP 20 SET m['w'] = 4 WHERE p = 1 AND c IN ('a', 'b', 'c', 'e');
        DELETE l, m FROM timed USING TIMESTAMP 12 WHERE p = 1 AND c = 'a'""",
    )
    found = run(session, "SELECT c, writetime(v), l, m FROM timed")
    equal(found, [("a", 10, [2, 3], {"y": 2, "z": 3}), ("c", None, None, {"w": 4})])
if sys.argv[1:] == ["convert"]:
    run(session, f"UPDATE t SET v = 'c' WHERE {KEY}; ALTER TABLE t WITH write_timestamps = true")
    run(session, f"UPDATE t USING TIMESTAMP {2**62} SET v = 'b\0' WHERE {KEY}; UPDATE t SET v = 'd' WHERE {KEY}")
    equal(run(session, "SELECT v, writetime(v), e FROM t"), [("b\0", 2**62, {1, 2})])
if "ring" in session.cluster.metadata.keyspaces["stored"].tables:
    equal(run(session, "SELECT k FROM ring LIMIT 3", page=1), [("a",), ("c",), ("b",)])
    equal(sql("SELECT cairn_cql_cell(m, cql$deadlines, 'm', '2999-01-01') FROM stored.ring"), [({"7": 1},)] * 3)
