"""Write timestamps and tombstones, and the tables that have none."""

import time

from cassandra.protocol import ConfigurationException
from cassandra.query import UNSET_VALUE, BatchStatement
from checks import check, equal, main
from common import connect, eventually, refused, run, sql

session = connect("timestamps", schema_metadata_enabled=False)
FUTURE = 2**62


def expect(script: str, *rows: tuple[object, ...]) -> None:
    equal(run(session, script), list(rows), script)


@check
def a_late_retry_does_not_undo_a_newer_write() -> None:
    run(session, "CREATE TABLE late (k int PRIMARY KEY, v int)")
    now = 0
    driver = connect("timestamps", schema_metadata_enabled=False, timestamp_generator=lambda: now)
    insert = driver.prepare("INSERT INTO late (k, v) VALUES (?, ?) USING TIMESTAMP ?")
    for now in [2000, 1000]:
        driver.execute(f"UPDATE late SET v = {now} WHERE k = 1")
        driver.execute(insert, [2, now, UNSET_VALUE])
        driver.execute(BatchStatement().add(insert, [3, now, UNSET_VALUE]).add(insert, [4, now, 5000 - now]))
    expect("SELECT v, writetime(v) FROM late WHERE k IN (1, 2, 3, 4)", *[(2000, 2000)] * 3, (1000, 4000))
    driver.use_client_timestamp, before = False, time.time_ns() // 1000
    driver.execute("UPDATE late SET v = 5 WHERE k = 1")
    [(value, written)] = run(session, "SELECT v, writetime(v) FROM late WHERE k = 1")
    assert value == 5 and before <= written <= time.time_ns() // 1000, written


@check
def ties_go_to_deletions_and_then_to_greater_bytes() -> None:
    run(session, "CREATE TYPE pair (a int, b text)")
    run(session, "CREATE TABLE tie (k int PRIMARY KEY, v int, m map<int, int>, e set<text>, u pair)")
    expect(
        "UPDATE tie SET m[2] = 9, m[2] = 6, u.b = 'b', u.b = 'aa' WHERE k = 0; SELECT m, u.b FROM tie", ({2: 9}, "b")
    )
    expect(
        "BEGIN BATCH DELETE FROM tie WHERE k = 0 INSERT INTO tie (k, v) VALUES (0, 1) APPLY BATCH; SELECT k FROM tie"
    )
    update = "UPDATE tie USING TIMESTAMP 7 SET v = {}, e = {{'{}'}} WHERE k = 1"
    run(session, ";".join(update.format(value, value) for value in [1, -1, 2]))
    expect("SELECT v, e FROM tie", (-1, {"1", "-1", "2"}))
    expect(
        f"DELETE v, e['2'] FROM tie USING TIMESTAMP 7 WHERE k = 1; {update.format(3, 2)}; SELECT v, e FROM tie",
        (None, {"1", "-1"}),
    )
    batch = session.prepare("BEGIN BATCH USING TIMESTAMP ? UPDATE tie SET v = ? WHERE k = 2 APPLY BATCH")
    session.execute(batch, [-5, 6])
    expect("SELECT JSON v, writetime(v) FROM tie WHERE k = 2", ('{"v": 6, "writetime(v)": -5}',))


@check
def deletions_outlive_late_writes_until_gc_grace_seconds() -> None:
    targets = ["v FROM {} USING TIMESTAMP 9 WHERE p = 1 AND c = 1"]
    targets += [f"FROM {{}} USING TIMESTAMP 9 WHERE p = {rest}" for rest in ["2 AND c = 1", "3 AND c > 0", "4"]]
    for table, grace in [("lasting", 864000), ("brief", 1)]:
        run(session, f"CREATE TABLE {table} (p int, c int, v int, PRIMARY KEY (p, c)) WITH gc_grace_seconds = {grace}")
        run(session, ";".join(f"DELETE {target.format(table)}" for target in targets))
    late = "UPDATE {0} USING TIMESTAMP 8 SET v = 1 WHERE p IN (1, 2, 3, 4) AND c = 1; SELECT count(*) FROM {0}"
    eventually(lambda: sql("SELECT count(*) FROM timestamps.brief$tombstones"), [(0,)])
    expect(late.format("brief"), (4,))
    expect(late.format("lasting"), (0,))
    equal(sql("SELECT count(*) FROM timestamps.lasting"), [(0,)])
    expect(f"ALTER TABLE lasting RENAME p TO q; ALTER TABLE lasting RENAME q TO p; {late.format('lasting')}", (0,))
    expect(
        "ALTER TABLE lasting ADD s int STATIC; UPDATE lasting USING TIMESTAMP 8 SET s = 1 WHERE p IN (3, 4); SELECT p FROM lasting",
        (3,),
    )
    expect(f"TRUNCATE lasting; {late.format('lasting')}", (4,))


@check
def a_range_deletion_spares_the_newer_cells_of_many_rows() -> None:
    rows = f"WHERE p = 1 AND c IN {tuple(range(140))}"
    expect(
        f"""CREATE TABLE mixed (p int, c int, a int, b int, PRIMARY KEY (p, c));
        BEGIN BATCH UPDATE mixed USING TIMESTAMP 1 SET a = 1 {rows} UPDATE mixed USING TIMESTAMP 3 SET b = 1 {rows} APPLY BATCH;
        DELETE FROM mixed USING TIMESTAMP 2 WHERE p = 1 AND c > 0; SELECT count(a), count(b) FROM mixed""",
        (1, 140),
    )


@check
def expiry_keeps_the_order_of_writes() -> None:
    run(session, "CREATE TABLE expiring (k int PRIMARY KEY, timestamp int, l list<int>, m map<int, int>)")
    # Without the purge, SQL omits the expired elements when CQL reads the row.
    sql("CREATE ROLE no_purge_here; ALTER TABLE timestamps.expiring OWNER TO no_purge_here")
    run(
        session,
        """INSERT INTO expiring (k, timestamp) VALUES (1, 1) USING TTL 1 AND TIMESTAMP 9;
        UPDATE expiring USING TIMESTAMP 3 SET l += [3], m[3] = 3 WHERE k = 2;
        UPDATE expiring USING TIMESTAMP 7 SET l += [7], m[7] = 7 WHERE k = 2;
        UPDATE expiring USING TIMESTAMP 9 AND TTL 1 SET timestamp = 1, l = [9] + l, m[0] = 9 WHERE k = 2""",
    )
    eventually(lambda: run(session, "SELECT k, l FROM expiring"), [(2, [3, 7])])
    expect(
        """INSERT INTO expiring (k, timestamp) VALUES (1, 2) USING TIMESTAMP 8;
        DELETE FROM expiring USING TIMESTAMP 5 WHERE k = 2;
        UPDATE expiring USING TIMESTAMP 8 SET timestamp = 2, m[0] = 8 WHERE k = 2; SELECT * FROM expiring""",
        (2, [7], {7: 7}, None),
    )
    sql("ALTER TABLE timestamps.expiring OWNER TO CURRENT_USER")


@check
def concurrent_writes_and_deletions_converge() -> None:
    run(session, "CREATE TABLE race (p int, c int, v int, PRIMARY KEY (p, c))")
    others = [connect("timestamps", schema_metadata_enabled=False) for _ in range(2)]
    texts = [
        "INSERT INTO race (p, c, v) VALUES ({}, 1, 1) USING TIMESTAMP 1",
        "UPDATE race USING TIMESTAMP 3 SET v = 3 WHERE p = {} AND c IN (2, 3)",
    ]
    deletions = "BEGIN BATCH DELETE FROM race USING TIMESTAMP 2 WHERE p = {0} DELETE FROM race USING TIMESTAMP 4 WHERE p = {0} AND c = 2 APPLY BATCH"
    for p in range(25):
        futures = [own.execute_async(text.format(p)) for own, text in zip([*others, session], [*texts, deletions])]
        for future in futures:
            future.result()
    expect("SELECT c FROM race", *[(3,)] * 25)


@check
def a_conditional_write_takes_effect() -> None:
    expect(
        f"""CREATE TABLE lwt (k int PRIMARY KEY, a int, b int); DELETE FROM lwt USING TIMESTAMP {FUTURE} WHERE k = 1;
        INSERT INTO lwt (k, a) VALUES (1, 1) IF NOT EXISTS; UPDATE lwt SET a = 0 WHERE k = 1 IF a = 1;
        SELECT a, writetime(a) FROM lwt""",
        (0, FUTURE + 2),
    )
    expect("DELETE FROM lwt WHERE k = 1 IF EXISTS; SELECT k FROM lwt")
    expect(
        f"""UPDATE lwt USING TIMESTAMP {FUTURE} SET a = 1 WHERE k = 2; UPDATE lwt SET b = 2 WHERE k = 2 IF a = 1;
        UPDATE lwt SET b = 1 WHERE k = 2; SELECT b FROM lwt""",
        (1,),
    )


@check
def a_conditional_deletion_of_a_range_outlives_the_retry_of_a_newer_write() -> None:
    insert = f"INSERT INTO swept (p, c, s) VALUES (1, 1, 1) USING TIMESTAMP {FUTURE}"
    expect(
        f"""CREATE TABLE swept (p int, c int, s int STATIC, PRIMARY KEY (p, c)); {insert};
        BEGIN BATCH UPDATE swept SET s = 2 WHERE p = 1 IF s = 1 DELETE FROM swept WHERE p = 1 APPLY BATCH; {insert};
        INSERT INTO swept (p, c) VALUES (1, 2) USING TIMESTAMP {FUTURE - 1}; SELECT c, s FROM swept""",
        (2, None),
    )


@check
def sql_leaves_timestamps_as_they_are() -> None:
    run(session, "CREATE TABLE shared (k int PRIMARY KEY, v int); DELETE FROM shared USING TIMESTAMP 9 WHERE k = 2")
    run(session, "UPDATE shared USING TIMESTAMP 5 SET v = 1 WHERE k IN (1, 3)")
    sql("UPDATE timestamps.shared SET v = 2; DELETE FROM timestamps.shared WHERE k = 3")
    sql("INSERT INTO timestamps.shared VALUES (2, 2)")
    late = ";".join(f"INSERT INTO shared (k, v) VALUES ({k}, 4) USING TIMESTAMP 4" for k in [1, 2, 3])
    expect(f"{late}; SELECT v, writetime(v) FROM shared WHERE k IN (1, 2, 3)", (2, 5), (2, 0), (4, 4))
    sql("DROP TABLE timestamps.shared")
    expect(f"CREATE TABLE shared (k int PRIMARY KEY, v int); {late}; SELECT count(*) FROM shared", (3,))


@check
def a_table_without_timestamps_says_how_to_get_them() -> None:
    convert = "ALTER TABLE timestamps.old WITH write_timestamps = true"
    run(
        session,
        "CREATE TABLE old (p int, c int, s int STATIC, v int, PRIMARY KEY (p, c)) WITH write_timestamps = false",
    )
    insert = "INSERT INTO old (p, c, s, v) VALUES (1, 1, 1, 1)"
    assert convert in session.execute(insert).response_future.warnings[0]
    for text in [f"{insert} USING TIMESTAMP 1", "SELECT writetime(v) FROM old"]:
        refused(session, text, convert)
    expect(f"{convert}; {convert}; SELECT writetime(s), writetime(v) FROM old", (0, 0))
    expect(f"{insert} USING TIMESTAMP 3; SELECT writetime(s), writetime(v) FROM old", (3, 3))
    expect("ALTER TABLE old WITH write_timestamps = false; SELECT s, v FROM old", (1, 1))
    run(session, f"{convert}; DROP TABLE old")
    equal(sql("SELECT tablename FROM pg_tables WHERE schemaname = 'timestamps' AND tablename LIKE 'old%'"), [])


@check
def invalid_timestamps_say_why() -> None:
    run(
        session, "CREATE TABLE t (k int PRIMARY KEY, v int, l list<int>); CREATE TABLE c (k int PRIMARY KEY, n counter)"
    )
    sql("CREATE TABLE timestamps.plain (k int PRIMARY KEY, v int)")
    delete = "DELETE FROM t USING TIMESTAMP 1 WHERE k = 1"
    for text, message in [
        ("DELETE FROM t USING TIMESTAMP null WHERE k = 1", "Invalid null value of timestamp"),
        (f"DELETE FROM t USING TIMESTAMP {-(2**63)} WHERE k = 1", "Out of bound timestamp"),
        ("DELETE FROM t USING TIMESTAMP 'a' WHERE k = 1", "Invalid STRING constant"),
        (f"{delete} IF EXISTS", "conditional updates"),
        (f"BEGIN BATCH {delete} DELETE FROM t WHERE k = 1 IF EXISTS APPLY BATCH", "conditional BATCH"),
        (f"BEGIN BATCH USING TIMESTAMP 2 {delete} APPLY BATCH", "either on BATCH or individual statements"),
        ("UPDATE c USING TIMESTAMP 1 SET n += 1 WHERE k = 1", "counter updates"),
        ("SELECT writetime(n) FROM c", "counter table"),
        ("ALTER TABLE c WITH write_timestamps = true", "counter table"),
        ("SELECT writetime(k) FROM t", "PRIMARY KEY part k"),
        ("SELECT writetime(l) FROM t", "non-frozen"),
        ("SELECT writetime(v) FROM plain", "CQL has not created"),
    ]:
        refused(session, text, message)
    refused(session, "ALTER TABLE t WITH gc_grace_seconds = -1", "gc_grace_seconds", ConfigurationException)


@check
def keys_that_sql_would_merge_are_refused() -> None:
    run(session, "CREATE TABLE merged (p decimal, c double, s int static, v int, PRIMARY KEY (p, c))")
    run(session, "INSERT INTO merged (p, c, v) VALUES (2.0, 0.0, 1); INSERT INTO merged (p, s) VALUES (3.0, 1)")
    insert = "INSERT INTO merged (p, c, v) VALUES"
    for text, message in [
        (f"{insert} (2.0, -0.0, 2)", "-0.0"),
        ("SELECT v FROM merged WHERE p = 2.0 AND c IN (1, -0.0)", "-0.0"),
        (f"{insert} (2.00, 5, 2)", "scale"),
        (f"{insert} (3, 5, 2)", "scale"),
        ("DELETE FROM merged WHERE p = 2", "scale"),
        ("SELECT v FROM merged WHERE p = 2.00", "scale"),
        (f"BEGIN BATCH {insert} (4.0, 1, 1) {insert} (4.00, 1, 2) APPLY BATCH", "scale"),
    ]:
        refused(session, text, message)
    expect("SELECT c, v FROM merged WHERE p IN (2.0, 4.0)", (0.0, 1))


main("timestamps")
