"""Repeated, batched and streamed statements in an embedded database."""

import datetime as dt
import pickle
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

import cairn
from cairn import dbapi2, sqlite3


@pytest.fixture
def database() -> Iterator[cairn.Database]:
    with cairn.open() as opened:
        opened.connect().executescript("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (0, 0)")
        yield opened


@pytest.mark.parametrize("autocommit", [False, True])
def test_a_repeated_statement_follows_schema_changes(database: cairn.Database, autocommit: bool) -> None:
    con, other = database.connect(autocommit=autocommit), database.connect(autocommit=True)
    con.row_factory = dbapi2.Row
    for change, row in [
        ("ADD s text", {"id": 0, "n": 0, "s": None}),
        ("RENAME n TO m", {"id": 0, "m": 0, "s": None}),
        ("ALTER m TYPE text", {"id": 0, "m": "0", "s": None}),
        ("DROP s", {"id": 0, "m": "0"}),
    ]:
        other.execute(f"ALTER TABLE t {change}")
        for _ in range(3):
            assert dict(pickle.loads(pickle.dumps(con.execute("SELECT * FROM t WHERE id = ?", [0]).fetchone()))) == row
        con.commit()


def test_a_repeated_statement_follows_its_values(database: cairn.Database) -> None:
    con = database.connect()
    for value, count in [(0, 1), (0.0, 1), (0.4, 0), (2**40, 0), ("0", 1), (None, 0), (Decimal(0), 1)] * 2:
        assert con.execute("SELECT * FROM t WHERE id = ?", [value]).rowcount == count, value


def test_executemany(database: cairn.Database) -> None:
    con, insert = database.connect(), "INSERT INTO t VALUES (?, ?)"
    ones = [1, None, "1", 1.0, Decimal(1)]
    assert con.executemany(insert, [(n, ones[n % 5]) for n in range(1, 1001)]).rowcount == 1000
    con.executemany(insert, (con.execute("SELECT max(id) + 1, 0 FROM t").fetchone() for _ in range(2)))
    with pytest.raises(dbapi2.ProgrammingError):
        con.executemany(insert, [(-1, 0), (-2, object())])
    con.commit()
    con.autocommit = True
    with pytest.raises(dbapi2.IntegrityError):
        con.executemany(insert, [(-3, 0), (0, 0)])
    for copy in ("COPY t FROM STDIN", "COPY t TO STDOUT"):
        with pytest.raises(dbapi2.OperationalError, match="driver"):
            con.execute(copy)
    assert con.execute("SELECT count(*), sum(n) FROM t").fetchone() == (1005, 800)


@pytest.mark.parametrize("engine", ["memtx", "vinyl"])
def test_grouped_executions_have_the_effects_of_single_ones(database: cairn.Database, engine: str) -> None:
    con, insert = database.connect(), "INSERT INTO g VALUES (?, ?)"
    con.executescript(f"CREATE TABLE g (k int PRIMARY KEY, n int CHECK (n >= 0)) USING {engine}")
    assert con.executemany(insert, [(k, 0) for k in range(200) if k % 40]).rowcount == 195
    counters = "SELECT sum(calls), sum(rows) FROM cairn_stat_statements WHERE query LIKE 'INSERT INTO g %'"
    assert con.execute(counters).fetchone() == (195, 195)
    assert con.executemany("UPDATE g SET n = n + 1 WHERE k = ?", [[k // 2] for k in range(400)]).rowcount == 390
    assert con.executemany(f"{insert} ON CONFLICT DO NOTHING", [(k, 1) for k in range(-50, 200)]).rowcount == 55
    con.commit()
    rows = [(k, "1") for k in range(1000, 1100)]
    for wrong, sqlstate in [((1049, "1"), "23505"), ((999, "-1"), "23514"), ((999, "x"), "22P02")]:
        with pytest.raises(dbapi2.Error) as raised:
            con.executemany(insert, [*rows[:50], wrong, *rows[50:]])
        assert raised.value.sqlstate == sqlstate
        con.rollback()
    assert con.execute("SELECT count(*), sum(n) FROM g").fetchone() == (250, 445)


@pytest.mark.parametrize("file", ["VINYL.new", "000000.dbtmp"])
def test_a_full_disk_refuses_the_first_vinyl_row(tmp_path: Path, file: str) -> None:
    con, link = dbapi2.connect(tmp_path, autocommit=True), tmp_path / "vinyl" / file
    con.execute("CREATE TABLE v (k int PRIMARY KEY) USING vinyl")
    assert con.execute("TABLE v").fetchall() == []
    link.symlink_to("/dev/full")
    with pytest.raises(dbapi2.OperationalError, match="No space left"):
        con.execute("INSERT INTO v VALUES (1)")
    link.unlink(missing_ok=True)
    con.execute("INSERT INTO v VALUES (2)")
    con.close()
    assert dbapi2.connect(tmp_path).execute("TABLE v").fetchall() == [(2,)]


def test_threads_share_the_core(database: cairn.Database) -> None:
    def work(_: int) -> None:
        con = database.connect(autocommit=True)
        for _ in range(200):
            (written,) = con.execute("UPDATE t SET n = n + 1 WHERE id = 0 RETURNING n").fetchone()
            assert con.execute("SELECT n FROM t WHERE id = 0 AND n::text ~ ?", [r"\d"]).fetchone()[0] >= written

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(4)))
    assert database.connect().execute("SELECT n FROM t").fetchone() == (800,)


def test_deep_statements_need_no_large_stack_of_the_caller(database: cairn.Database) -> None:
    con = database.connect(autocommit=True)
    con.executescript(f"""CREATE VIEW deep AS SELECT {"n + " * 7000} 1 FROM t;
        CREATE FUNCTION f(n int) RETURNS int LANGUAGE plpgsql AS
        'BEGIN PERFORM FROM t; RETURN CASE n WHEN 0 THEN 0 ELSE f(n - 1) + 1 END; END'""")
    for change in ("", "", "ALTER TABLE t ADD c int"):
        database.connect().executescript(change)
        assert con.execute("TABLE deep").fetchone() == (1,)
        assert con.execute("SELECT f(150)").fetchone() == (150,)


def test_sqlite3_begins_at_the_first_write_and_streams(tmp_path: Path) -> None:
    reader, writer = sqlite3.connect(tmp_path, 0.05), sqlite3.connect(tmp_path)
    assert writer.execute("CREATE TABLE t (id int PRIMARY KEY)").fetchall() == []
    writer.execute("/* first */ INSERT INTO t VALUES (1)")
    assert (reader.execute("TABLE t").fetchall(), reader.in_transaction, writer.in_transaction) == ([], False, True)
    with pytest.raises(sqlite3.OperationalError, match="lock timeout"):
        reader.execute("DROP TABLE t")
    writer.commit()
    span = dt.timedelta(days=-2, seconds=5, microseconds=7)
    assert reader.execute("SELECT id, ? FROM t", [span]).fetchall() == [(1, span)]

    series = "SELECT generate_series(1, 50000)"
    assert reader.execute(series).fetchone() == (1,)
    cursor = reader.execute(series)
    rows: list[Any] = cursor.fetchmany(9000)
    assert cursor.rowcount == -1
    assert reader.execute("SELECT 7").fetchone() == (7,)
    assert rows + cursor.fetchall() == [(n,) for n in range(1, 50001)]
    with pytest.raises(sqlite3.DataError):
        reader.execute("SELECT n, 1 / (90000 - n) FROM generate_series(1, 90000) n").fetchall()
    reader.close()
    writer.close()


def test_a_direct_call_leaves_webassembly_to_the_core(database: cairn.Database) -> None:
    con, module = database.connect(autocommit=True), "AGFzbQEAAAABBwFgAn9/AX8DAgEABwgBBHBsdXMAAAoJAQcAIAAgAWoL"
    con.execute(f"CREATE FUNCTION plus(int, int) RETURNS int LANGUAGE wasm AS '{module}'")
    # A statement's first execution is never direct.
    for rows, total in [(0, None), (0, None), (100, 5150)]:
        assert con.execute("SELECT sum(plus(n, 1)) FROM generate_series(1, ?) n", [rows]).fetchone() == (total,)


def test_repeated_reads_return_the_values_of_the_first(database: cairn.Database) -> None:
    columns = "k int8 PRIMARY KEY, b bool, f float8, y bytea, d date, c char(3), j jsonb, a int[], n numeric, s text"
    values = [True, 0.25, b"\0\xff", "2020-01-02", "é", '{"a": 1}', "{1,NULL}", 7, None]
    con = database.connect()
    con.execute(f"CREATE TABLE v ({columns})")
    for key in range(6):
        assert con.execute(f"INSERT INTO v VALUES (?{', ?' * 9})", [key, *values]).rowcount == 1
    for autocommit in (False, True):
        con.commit()
        con.autocommit = autocommit
        rows = [con.execute("SELECT * FROM v WHERE k = :k", {"k": key}).fetchall() for key in range(7)]
        assert rows == [[(key, *rows[0][0][1:])] for key in range(6)] + [[]]


def test_repeated_writes_fail_wait_and_count_like_others(database: cairn.Database) -> None:
    con, other = database.connect(), database.connect()
    con.executescript("CREATE TABLE s (id serial PRIMARY KEY, n int UNIQUE CHECK (n < 9))")
    for n in (1, 2, 3, 3, 4):
        con.execute("INSERT INTO s (n) VALUES (?) ON CONFLICT DO NOTHING", [n])
    con.commit()
    with pytest.raises(dbapi2.IntegrityError):
        con.executemany("INSERT INTO s (n) VALUES (?) ON CONFLICT DO NOTHING", [[5], [9], [6]])
    with pytest.raises(dbapi2.InternalError):
        con.commit()
    assert con.execute("SELECT count(*), max(id), currval('s_id_seq') FROM s").fetchone() == (4, 5, 7)

    add = "UPDATE t SET n = n + ? WHERE id = 0"
    for each in (con, other):
        for _ in range(3):
            each.execute(add, [1])
        con.commit()
    con.execute("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
    with ThreadPoolExecutor(1) as pool:
        waiting, observer = pool.submit(con.executemany, add, [[10], [100]]), database.connect(autocommit=True)
        while not observer.execute("SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock'").rowcount:
            assert not waiting.done()
        other.commit()
        assert waiting.result().rowcount == 2
    assert con.execute("SELECT n FROM t").fetchone() == (116,)


@pytest.mark.parametrize("autocommit", [False, True])
def test_a_repeated_statement_follows_privileges_and_termination(database: cairn.Database, autocommit: bool) -> None:
    con, admin = database.connect(autocommit=autocommit), database.connect(autocommit=True)
    admin.executescript("CREATE ROLE r; GRANT SELECT ON t TO r; ALTER TABLE t ENABLE ROW LEVEL SECURITY")

    def counts() -> set[int]:
        with con:
            return {con.execute("SELECT n FROM t WHERE id = ?", [0]).rowcount for _ in range(4)}

    assert counts() == {1}
    con.executescript("SET ROLE r")
    assert counts() == {0}
    admin.execute("REVOKE SELECT ON t FROM r")
    with pytest.raises(dbapi2.ProgrammingError):
        counts()
    con.executescript("RESET ROLE")
    assert counts() == {1}
    admin.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()")
    with pytest.raises(dbapi2.Error):
        con.execute("SELECT n FROM t WHERE id = ?", [0])


def test_a_repeated_write_follows_the_type_of_its_column(database: cairn.Database) -> None:
    con, other = database.connect(autocommit=True), database.connect(autocommit=True)
    for change in ("ADD d date", "ALTER d TYPE timestamp"):
        other.execute(f"ALTER TABLE t {change}")
        for _ in range(3):
            con.execute("UPDATE t SET d = ? WHERE id = 0", ["2020-01-02 03:04"])
    assert con.execute("SELECT d::text FROM t").fetchone() == ("2020-01-02 03:04:00",)


def test_a_repeated_statement_reads_its_literals_again(database: cairn.Database) -> None:
    con = database.connect()
    con.executescript("ALTER TABLE t ADD at timestamptz")
    for key in range(1, 9):
        con.execute("INSERT INTO t VALUES (?, 0, 'now')", [key])
        con.commit()
    assert con.execute("SELECT count(DISTINCT at) FROM t").fetchone() == (8,)
    query = "SELECT extract(epoch FROM timestamptz '1970-01-02')::int FROM t WHERE id = ?"
    for zone, seconds in [("UTC", 86400), ("Asia/Tokyo", 54000)]:
        con.execute("SELECT set_config('TimeZone', ?, false)", [zone])
        assert {con.execute(query, [0]).fetchone() for _ in range(4)} == {(seconds,)}
