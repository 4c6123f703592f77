"""CQL's statements and types through the Python driver, and the same tables through SQL."""

import json
import random
from datetime import date, datetime
from decimal import Decimal
from uuid import UUID

import psycopg
from cassandra import AlreadyExists
from cassandra.concurrent import execute_concurrent_with_args
from cassandra.murmur3 import murmur3
from cassandra.protocol import SyntaxException
from cassandra.query import UNSET_VALUE, BatchStatement, BatchType, SimpleStatement
from cassandra.util import Date, Duration, Time, uuid_from_time
from checks import check, equal, main
from common import connect, eventually, refused, run, sql

session = connect("statements", schema_metadata_enabled=False)
TIME_UUID = UUID("50554d6e-29bb-11e5-b345-feff819cdc9f")
VALUES = [
    ("ascii", "'it''s'", "it's"),
    ("bigint", "-9223372036854775808", -(2**63)),
    ("blob", "0x00ff", b"\x00\xff"),
    ("boolean", "true", True),
    ("date", "'1969-12-31'", Date(-1)),
    ("decimal", "-12.340", Decimal("-12.340")),
    ("double", "1e300", 1e300),
    ("duration", "1y2d3h1ns", Duration(12, 2, 3 * 3600 * 10**9 + 1)),
    ("float", "-0.5", -0.5),
    ("inet", "'2001:db8::1'", "2001:db8::1"),
    ("int", "-7", -7),
    ("smallint", "-32768", -32768),
    ("text", "$$a\0\x01\x02é$$", "a\0\x01\x02é"),
    ("time", "'00:00:01.000000002'", Time(10**9 + 2)),
    ("timestamp", "'2020-01-02 04:04:05.006+0100'", datetime(2020, 1, 2, 3, 4, 5, 6000)),
    ("timeuuid", str(TIME_UUID), TIME_UUID),
    ("tinyint", "-128", -128),
    ("uuid", str(UUID(int=7)), UUID(int=7)),
    ("varint", str(-(10**50)), -(10**50)),
]


def expect(script: str, *rows: tuple[object, ...]) -> None:
    """Compares the last statement's rows. A query is repeated with pages of one row."""
    equal(run(session, script), list(rows), script)
    if (last := script.split(";")[-1].strip()).startswith("SELECT"):
        equal(run(session, last, page=1), list(rows), f"in pages: {last}")


@check
def every_type_round_trips_as_literal_bound_value_and_json() -> None:
    cases = VALUES + [(f"list<{ty}>", f"[{text}]", [value]) for ty, text, value in VALUES]
    cases += [(f"tuple<{ty}, int>", f"({text}, null)", (value, None)) for ty, text, value in VALUES]
    cases += [(f"map<{ty}, int>", f"{{{text}: 1}}", {value: 1}) for ty, text, value in VALUES if ty != "duration"]
    types, literals, values = zip(*cases)
    names = [f"c{at:03}" for at in range(len(cases))]
    run(session, f"CREATE TABLE types (k int PRIMARY KEY, {', '.join(map(' '.join, zip(names, types)))})")
    insert = f"INSERT INTO types (k, {', '.join(names)}) VALUES "
    run(session, f"{insert} (1, {', '.join(literals)})")
    session.execute(session.prepare(f"{insert} (2{', ?' * len(names)})"), values)
    document = run(session, "SELECT JSON * FROM types WHERE k = 2")[0][0]
    equal(json.loads(document)["c014"], "2020-01-02 03:04:05.006Z")
    session.execute(session.prepare("INSERT INTO types JSON ?"), [document.replace('"k": 2', '"k": 3')])
    expect("SELECT * FROM types", *[(key, *values) for key in (1, 2, 3)])
    equal(
        sql("SELECT c004, c005, c010, c029 FROM statements.types WHERE k = 1"),
        [(date(1969, 12, 31), Decimal("-12.34"), -7, [-7])],
    )


@check
def clustering_columns_sort_as_their_type() -> None:
    ascending = {
        "timeuuid": [uuid_from_time(1.6e9 + 300 * step) for step in range(6)],
        "text": ["", "\0", "\x01", "\x02", "B", "a", "a\0", "é"],
        "frozen<tuple<int, text>>": [(None, "z"), (-1, None), (-1, "a"), (2, "")],
        "frozen<list<decimal>>": [[], [Decimal(-10)], [Decimal("0.5")], [Decimal("0.5"), Decimal(0)]],
    }
    for number, (ty, values) in enumerate(ascending.items()):
        run(
            session,
            f"CREATE TABLE sorted{number} (p int, c {ty}, PRIMARY KEY (p, c)) WITH CLUSTERING ORDER BY (c DESC)",
        )
        insert = session.prepare(f"INSERT INTO sorted{number} (p, c) VALUES (0, ?)")
        execute_concurrent_with_args(session, insert, zip(values))
        expect(f"SELECT c FROM sorted{number} WHERE p = 0", *zip(reversed(values)))
        after = session.prepare(f"SELECT c FROM sorted{number} WHERE p = 0 AND c > ? ORDER BY c")
        equal([row.c for row in session.execute(after, [values[1]])], values[2:])
    expect(
        "SELECT count(*) FROM sorted0 WHERE p = 0 AND c >= minTimeuuid(1600000300000) AND c <= maxTimeuuid(1600000600000)",
        (2,),
    )


@check
def user_types_change_while_in_use() -> None:
    run(
        session,
        """CREATE TYPE place (city text, zip int);
        CREATE TABLE place (k frozen<place> PRIMARY KEY, home place, past map<frozen<place>, frozen<set<int>>>);
        INSERT INTO place (k, home, past) VALUES ({zip: 1}, {city: 'a', zip: 2}, {{zip: 3}: {5, 4}});
        ALTER TYPE place RENAME city TO town; ALTER TYPE place ADD city int;
        UPDATE place SET home.city = 9, home.zip = null WHERE k = {zip: 1}""",
    )
    expect("SELECT home, home.town, past[{zip: 3}] FROM place WHERE k = {zip: 1}", (("a", None, 9), "a", {4, 5}))
    refused(session, "DROP TYPE place", "still used")
    refused(session, "ALTER TYPE place ADD again frozen<place>", "Unknown type")
    run(session, "DROP TABLE place; DROP TYPE place; DROP TYPE IF EXISTS place")


@check
def cells_and_elements_expire_separately() -> None:
    run(
        session,
        """CREATE TABLE ttl (k int PRIMARY KEY, a int, b int, s set<int>);
        INSERT INTO ttl (k, a, s) VALUES (1, 1, {1, 3}); UPDATE ttl USING TTL 1 SET b = 2, s = s + {2} WHERE k = 1;
        INSERT INTO ttl (k, a) VALUES (2, 1) USING TTL 1; UPDATE ttl SET b = 2 WHERE k = 2;
        INSERT INTO ttl (k, a, b, s) VALUES (3, 1, 2, {3}) USING TTL 1; UPDATE ttl USING TTL 1 SET a = 1 WHERE k = 4""",
    )
    eventually(lambda: run(session, "SELECT * FROM ttl"), [(1, 1, None, {1, 3}), (2, None, 2, None)])
    expect("INSERT INTO ttl (k, a) VALUES (3, 5) IF NOT EXISTS", (True,))
    stored = [(1, 1, None, [1, 3]), (2, None, 2, None), (3, 5, None, None)]
    eventually(lambda: sql("SELECT k, a, b, s FROM statements.ttl ORDER BY k"), stored)
    expect("DELETE b FROM ttl WHERE k = 2; SELECT k FROM ttl", (1,), (3,))
    run(session, "ALTER TABLE ttl WITH default_time_to_live = 9500; UPDATE ttl SET b = 1 WHERE k = 1")
    expect("SELECT ttl(a), ttl(b) / 1000 FROM ttl WHERE k = 1", (None, 9))


@check
def sql_sees_no_expired_cell_before_the_purge() -> None:
    run(
        session,
        """CREATE TYPE pair (z int, a int);
        CREATE TABLE masked (k int PRIMARY KEY, v text, l list<int>, m map<int, int>, u pair); CREATE INDEX ON masked (v)""",
    )
    with psycopg.connect(autocommit=True, options="-c search_path=statements") as other:
        # The purge needs an owner that may log in.
        other.execute("CREATE ROLE no_purge; ALTER TABLE masked OWNER TO no_purge; CREATE VIEW over AS TABLE masked")
        for key in range(4):
            run(
                session,
                f"""UPDATE masked SET l = [2], m = {{-10: 1, 7: 1}}, u.a = 1 WHERE k = {key};
                UPDATE masked USING TTL 1 SET v = 'x', l = [1] + l, m += {{-9: 2, 8: 2}}, u.z = 2 WHERE k = {key}""",
            )
        eventually(lambda: run(session, "SELECT count(v) FROM masked"), [(0,)])
        for text, expected in [
            ("SELECT count(*), count(v) FROM masked WHERE cql$purge_at <= now()", [(4, 0)]),
            ("SELECT v, l, m, u FROM masked WHERE k = 1", [(None, [2], {"-10": 1, "7": 1}, {"a": 1})]),
            ("SELECT v, count(*) FROM over GROUP BY v", [(None, 4)]),
            ("SELECT a.k FROM masked a JOIN masked b ON a.v = b.v", []),
            ("DELETE FROM masked WHERE v = 'x' RETURNING k", []),
            ("UPDATE masked SET v = 'y', l = l || 3 WHERE k = 0 RETURNING v, l", [("y", [2, 3])]),
        ]:
            equal(other.execute(text).fetchall(), expected, text)
        other.execute("UPDATE over SET v = 'y', l[2] = 3 WHERE k = 1")
        other.execute("INSERT INTO masked VALUES (2) ON CONFLICT (k) DO UPDATE SET v = 'y', l = masked.l || 3")
        other.execute("MERGE INTO masked USING (SELECT) s ON k = 3 WHEN MATCHED THEN UPDATE SET v = 'y', l = l || 3")
        expect("SELECT l, m, u FROM masked WHERE v = 'y'", *[([2, 3], {-10: 1, 7: 1}, (None, 1))] * 4)
        other.execute("ALTER TABLE masked OWNER TO CURRENT_USER")
    eventually(lambda: sql("SELECT count(cql$purge_at), count(v) FROM statements.masked"), [(0, 4)])
    grouped = "SELECT v || 'z', (SELECT t.v), grouping(v), count(*) FROM statements.masked t GROUP BY v"
    equal(sql(grouped), [("yz", "y", 0, 4)])


@check
def conditions_and_batches_are_atomic() -> None:
    run(session, "CREATE TABLE lwt (p int, c int, s int STATIC, v int, l list<int>, PRIMARY KEY (p, c))")
    claim = session.prepare("INSERT INTO lwt (p, c, v) VALUES (1, 1, ?) IF NOT EXISTS")
    equal(sum(result.was_applied for _, result in execute_concurrent_with_args(session, claim, [(7,)] * 20)), 1)
    expect("INSERT INTO lwt (p, c) VALUES (1, 1) IF NOT EXISTS", (False, 1, 1, None, None, 7))
    expect("UPDATE lwt SET v = 8 WHERE p = 1 AND c = 1 IF v IN (1, null) AND l = []", (False, 7, None))
    expect("UPDATE lwt SET s = 1 WHERE p = 1 IF s = 0", (False, None))
    expect("UPDATE lwt SET s = 1 WHERE p = 1 IF s = null", (True,))
    expect("UPDATE lwt SET v = 1 WHERE p = 1 AND c = 9 IF v = 0", (False,))
    expect("BEGIN BATCH UPDATE lwt SET s = 2 WHERE p = 1 IF s = 0 APPLY BATCH", (False, 1, 1, 1))
    insert = "INSERT INTO lwt (p, c) VALUES (2, 2)"
    expect(f"BEGIN BATCH {insert} DELETE FROM lwt WHERE p = 1 AND c = 1 IF v > 7 APPLY BATCH", (False, 1, 1, 7))
    refused(session, f"BEGIN BATCH {insert} UPDATE lwt SET l[0] = 1 WHERE p = 1 AND c = 1 APPLY BATCH", "out of bound")
    update = session.prepare("UPDATE lwt SET v = :v, l = :l + l WHERE p = 1 AND c IN :cs")
    session.execute(
        BatchStatement().add(update, {"v": UNSET_VALUE, "l": [1], "cs": [1, 2]}).add("UPDATE lwt SET s = 3 WHERE p = 3")
    )
    expect("SELECT * FROM lwt", (1, 1, 1, [1], 7), (1, 2, 1, [1], None), (3, None, 3, None, None))


@check
def concurrent_increments_all_count() -> None:
    run(session, "CREATE TABLE counts (k int PRIMARY KEY, n counter)")
    add = session.prepare("UPDATE counts SET n = n + ? WHERE k = ?")
    execute_concurrent_with_args(session, add, [(2, at % 3) for at in range(150)], concurrency=50)
    expect("UPDATE counts SET n -= 1 WHERE k = 0; SELECT n FROM counts", (100,), (99,), (100,))
    refused(session, "UPDATE counts SET n = 1 WHERE k = 0", "counter")
    run(session, "CREATE TABLE uncounted (k int PRIMARY KEY)")
    count, other = "UPDATE counts SET n += 1 WHERE k = 0", "INSERT INTO uncounted (k) VALUES (1)"
    for kind, texts, message in [
        ("", [count], "counter statement in a logged batch"),
        ("COUNTER", [count, other], "non-counter statement in a counter batch"),
        ("UNLOGGED", [other, count], "cannot exist in the same batch"),
    ]:
        refused(session, f"BEGIN {kind} BATCH {' '.join(texts)} APPLY BATCH", message)
        batch = BatchStatement(getattr(BatchType, kind or "LOGGED"))
        batch.add_all(texts, [()] * len(texts))
        refused(session, batch, message)
    expect(f"BEGIN COUNTER BATCH {count} {count} APPLY BATCH; SELECT n FROM counts WHERE k = 0", (101,))


@check
def tokens_are_cassandras_and_order_scans() -> None:
    run(session, "CREATE TABLE ring (a blob, b int, PRIMARY KEY ((a, b)))")
    insert, batch = session.prepare("INSERT INTO ring (a, b) VALUES (?, ?)"), BatchStatement()
    keys = [(random.Random(at).randbytes(at % 40), at) for at in range(1100)]
    batch.add_all([insert] * len(keys), keys)
    session.execute(batch)
    tokens = sorted((murmur3(insert.bind(key).routing_key),) for key in keys)
    refused(session, "SELECT DISTINCT a FROM ring", "all the partition key columns (missing b)")
    expect("SELECT DISTINCT b FROM ring WHERE a = 0x AND b = 0", (0,))
    read = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'ring'"
    for has_index in [True, False]:
        equal(run(session, "SELECT token(a, b) FROM ring", page=700), tokens)
        before = sql(read)[0][0]
        expect("SELECT token(a, b) FROM ring LIMIT 3", *tokens[:3])
        expect(f"SELECT token(a, b) FROM ring WHERE token(a, b) > {tokens[500][0]} LIMIT 2", *tokens[501:503])
        expect(f"SELECT count(*) FROM ring WHERE token(a, b) > {tokens[-4][0]}", (3,))
        equal(sql(read)[0][0] - before < 500, has_index, "the scans read few rows")
        sql("DROP INDEX IF EXISTS statements.ring_cairn_cql_token_a_b_idx")
    expect(
        "SELECT count(*), min(b), max(b), sum(b), avg(b), avg(cast(b AS double)) FROM ring",
        (1100, 0, 1099, 604450, 549, 549.5),
    )
    expect("TRUNCATE ring; SELECT count(b), sum(b), max(b) FROM ring", (0, 0, None))


@check
def a_scan_continues_from_the_token_of_its_last_key() -> None:
    # A double has no token index.
    for name, key, primary in [("single", "int", "k"), ("wide", "int", "k, c"), ("unindexed", "double", "k")]:
        run(session, f"CREATE TABLE {name} (k {key}, c int, PRIMARY KEY ({primary}))")
        inserts = " ".join(f"INSERT INTO {name} (k, c) VALUES ({k}, 0)" for k in range(50))
        run(session, f"BEGIN BATCH {inserts} APPLY BATCH")
        keys: list[int] = []
        for _ in range(5):
            rest = f"WHERE token(k) > token({keys[-1]})" if keys else ""
            page = session.execute(SimpleStatement(f"SELECT k FROM {name} {rest}", fetch_size=10))
            keys += [row.k for row in page.current_rows]
        equal(sorted(keys), list(range(50)), name)
        expect(f"SELECT k, count(*) FROM {name}", (keys[0], 50))


@check
def in_with_one_value_fixes_a_column_for_order_by() -> None:
    run(session, "CREATE TABLE fixed (a int, b int, c int, PRIMARY KEY (a, b, c))")
    run(session, "INSERT INTO fixed (a, b, c) VALUES (0, 0, 1); INSERT INTO fixed (a, b, c) VALUES (0, 0, 2)")
    expect("SELECT c FROM fixed WHERE a = 0 AND b IN (0) ORDER BY c DESC", (2,), (1,))
    refused(session, "SELECT c FROM fixed WHERE a = 0 AND b IN (0, 1) ORDER BY c", "declared order")


@check
def sql_computes_the_same_tokens() -> None:
    types = ["text", "boolean", "smallint", "bigint", "time", "date", "timestamp", "timeuuid"]
    key, columns = ", ".join(f"c{ty}" for ty in types), ", ".join(f"c{ty} {ty}" for ty in types)
    run(session, f"CREATE TABLE hashed ({columns}, PRIMARY KEY (({key})))")
    for day, millis in [("'1969-12-31'", -1), (0, -(2**63)), (2**32 - 1, 2**63 - 1)]:
        run(session, f"INSERT INTO hashed ({key}) VALUES ('é\0\1\2', true, -2, -3, 4, {day}, {millis}, {TIME_UUID})")
    tokens = sql(f"SELECT cairn_cql_token({key}) FROM statements.hashed ORDER BY 1")
    equal(len(tokens), 3)
    expect(f"SELECT token({key}) FROM hashed LIMIT 9", *tokens)


@check
def indexes_allow_their_filters() -> None:
    run(
        session,
        """CREATE TABLE indexed (k int PRIMARY KEY, v text, s set<int>, m map<int, text>);
        INSERT INTO indexed (k, v, s, m) VALUES (1, 'a', {1}, {1: 'a'}); INSERT INTO indexed (k, v, s, m) VALUES (2, 'b', {2}, {2: 'b'})""",
    )
    filters = {
        "v": "v = 'b'",
        "s": "s CONTAINS 2",
        "m": "m CONTAINS 'b'",
        "keys(m)": "m CONTAINS KEY 2",
        "entries(m)": "m[2] = 'b'",
    }
    for target, condition in filters.items():
        refused(session, f"SELECT k FROM indexed WHERE {condition}", "ALLOW FILTERING")
        expect(f"CREATE INDEX ON indexed ({target}); SELECT k FROM indexed WHERE {condition}", (2,))
    refused(session, "ALTER TABLE indexed DROP v", "indexed_v_idx")
    built = (
        """SELECT index_name FROM system."IndexInfo" WHERE table_name = 'statements' AND index_name = 'indexed_v_idx'"""
    )
    expect(built, ("indexed_v_idx",))
    expect(f"DROP INDEX indexed_v_idx; ALTER TABLE indexed DROP v; {built}")


@check
def prepared_statements_follow_ddl() -> None:
    run(session, "CREATE TABLE altered (p int, c uuid, xmin int, PRIMARY KEY (p, c))")
    run(session, f"INSERT INTO altered (p, c, xmin) VALUES (1, {TIME_UUID}, 3)")
    select = session.prepare("SELECT * FROM altered WHERE p = ?")
    run(
        session,
        """ALTER TABLE altered ADD (s text STATIC, "A b" int); ALTER TABLE altered RENAME c TO d;
        UPDATE altered SET s = 'x' WHERE p = 1""",
    )
    equal(session.execute(select, [1]).one(), (1, TIME_UUID, "x", None, 3))
    expect(
        "ALTER TABLE altered DROP (s, xmin); ALTER TABLE altered ADD xmin text; SELECT d, xmin FROM altered",
        (TIME_UUID, None),
    )


@check
def sql_and_cql_share_tables() -> None:
    sql(
        "CREATE TABLE statements.plain (id int PRIMARY KEY, name varchar(9) NOT NULL, n int DEFAULT 5 CHECK (n > 0), p point)"
    )
    run(
        session,
        """INSERT INTO plain (id, name) VALUES (1, 'a'); UPDATE plain SET n = 6 WHERE id = 1;
        CREATE TABLE joined (id int PRIMARY KEY, m map<text, int>); INSERT INTO joined (id, m) VALUES (1, {'x': 2})""",
    )
    equal(sql("SELECT name, n, m ->> 'x' FROM statements.plain JOIN statements.joined USING (id)"), [("a", 6, "2")])
    sql("""INSERT INTO statements.joined VALUES (2, '{"y": 3}')""")
    expect("SELECT m FROM joined WHERE id = 2", ({"y": 3},))
    refused(session, "UPDATE plain SET n = 0 WHERE id = 1", "23514")
    refused(session, "UPDATE plain USING TTL 1 SET n = 1 WHERE id = 1", "0A000")


@check
def invalid_and_unsupported_statements_say_why() -> None:
    run(session, "CREATE TABLE t (p text, c int, v tinyint, PRIMARY KEY (p, c))")
    for text, message in [
        ("CREATE MATERIALIZED VIEW w AS SELECT * FROM t", "MATERIALIZED VIEW"),
        ("CREATE FUNCTION f() RETURNS int", "CREATE FUNCTION"),
        ("DELETE v FROM t WHERE p = 'a'", "Range deletions are not supported for specific columns"),
        ("INSERT INTO t (p, v) VALUES ('a', 1)", "clustering keys are missing: c"),
        ("INSERT INTO t (p, c) VALUES ('', 1)", "Key may not be empty"),
        ("INSERT INTO t (p, c) VALUES ('a', null)", "Invalid null"),
        ("INSERT INTO t (p, c, v) VALUES ('a', 1, 128)", "tinyint"),
        ("DELETE FROM t WHERE p = 'a' AND v = 1", "Invalid restriction on v"),
        ("SELECT * FROM t ORDER BY c", "partition key"),
        ("SELECT * FROM t LIMIT 0", "positive"),
        ("SELECT missing FROM t", "Undefined column"),
        ("DROP KEYSPACE system", "not user-modifiable"),
    ]:
        refused(session, text, message)
    refused(session, "SELECT * FORM t", "line 1:9", SyntaxException)
    refused(session, "CREATE TABLE t (k int PRIMARY KEY)", "statements.t", AlreadyExists)


main("statements")
