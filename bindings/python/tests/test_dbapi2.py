import contextlib
import datetime as dt
import math
import signal
import subprocess
import sys
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

import cairn
from cairn import dbapi2


@pytest.fixture
def con(cairn_url: str) -> Iterator[dbapi2.Connection]:
    with contextlib.closing(dbapi2.connect(cairn_url)) as connection:
        yield connection


def test_values_return_unchanged(con: dbapi2.Connection) -> None:
    zone = dt.timezone(dt.timedelta(hours=5, minutes=30))
    values: list[tuple[str, Any]] = [
        ("int", None),
        ("bool", True),
        ("int8", -(2**63)),
        ("float8", 3.0),
        ("float8", 0.1 + 0.2),
        ("float8", -math.inf),
        ("numeric", Decimal("123456789012345678901234567890.10")),
        ("text", "'); DROP TABLE t; -- ? \\ \U0001f600"),
        ("bytea", b"\0\xff"),
        ("bytea", b""),
        ("date", dt.date(1, 2, 3)),
        ("date", "infinity"),
        ("time", dt.time(1, 2, 3, 400)),
        ("timestamp", dt.datetime(2026, 1, 2, 3, 4, 5, 60)),
        ("timestamptz", dt.datetime(2026, 1, 2, 3, 4, 5, tzinfo=zone)),
        ("uuid", uuid.UUID(int=7)),
        ("jsonb", {"a": [1, None, "b"]}),
        ("jsonb", [1, {"a": 2}]),
        ("text[]", [["a,b", None], ["NULL", '"{']]),
        ("numeric[]", [Decimal("1.50"), None]),
        ("bytea[]", [b"\\"]),
    ]
    for kind, value in values:
        (result,) = con.execute(f"SELECT ?::{kind}", [value]).fetchone()
        assert (result, type(result)) == (value, type(value))
    span = dt.timedelta(days=-1, seconds=5, microseconds=7)
    assert con.execute("SELECT extract(epoch FROM ?::interval)", [span]).fetchone() == (Decimal("-86394.999993"),)
    assert math.copysign(1, con.execute("SELECT ?::float8", [-0.0]).fetchone()[0]) == -1


def test_parameters_keep_their_types(con: dbapi2.Connection) -> None:
    noon = dt.datetime(2026, 1, 1, 12)
    cases: list[tuple[str, list[Any], Any]] = [
        ("? < ?", [9, 10], True),
        ("greatest(?, ?)", [9, 10], 10),
        ("7 / ?", [Decimal(2)], Decimal("3.5")),
        ("7 / ?", [2], 3),
        ("length(?)", [b"abc"], 3),
        ("json_build_object('a', ?)", [1], {"a": 1}),
        ("date '2026-01-01' < ?", [noon], True),
        ("7 * ?", [1.5], 10.5),
        ("now() - ? < now()", [dt.timedelta(1)], True),
        ("?::timestamp", [noon.replace(tzinfo=dt.timezone(dt.timedelta(hours=5)))], noon.replace(hour=7)),
    ]
    alone = [True, 2**40, math.inf, noon, noon.date(), noon.time(), uuid.UUID(int=7), [1, None], [noon], {"a": 1}]
    con.execute("SET TimeZone = UTC")
    for expression, parameters, expected in cases + [("?", [value], value) for value in alone]:
        (result,) = con.execute(f"SELECT {expression}", parameters).fetchone()
        assert (result, type(result)) == (expected, type(expected)), expression
    assert con.execute("SELECT length(:data)", {"data": b"abc"}).fetchone() == (3,)


def test_values_suit_columns_of_other_types(con: dbapi2.Connection) -> None:
    cases: list[tuple[str, Any]] = [("bool", 1), ("jsonb", True), ("jsonb", [1]), ("real", 0.1), ("int8[]", [1])]
    cases += [("text", value) for value in (7, 3.0, True, dt.datetime(2026, 1, 1), uuid.UUID(int=7), [1], {"a": 1})]
    for kind, value in cases:
        con.execute(f"CREATE TABLE t (c {kind})")
        con.execute("INSERT INTO t VALUES (?)", [value])
        assert con.execute("SELECT count(*) FROM t WHERE c = ?", [value]).fetchone() == (1,), (kind, value)
        con.rollback()


def test_cursor(con: dbapi2.Connection) -> None:
    cursor = con.execute("CREATE TABLE t (id int PRIMARY KEY, name text)")
    assert (cursor.description, cursor.rowcount) == (None, -1)
    assert (
        con.executemany("INSERT INTO t VALUES (:id, :name)", ({"id": n, "name": "a"} for n in range(5))).rowcount == 5
    )
    cursor = con.execute("SELECT * FROM t ORDER BY id")
    assert [column[:2] for column in cursor.description or ()] == [("id", dbapi2.NUMBER), ("name", dbapi2.STRING)]
    assert (cursor.fetchone(), cursor.fetchmany(), cursor.fetchmany(2)) == ((0, "a"), [(1, "a")], [(2, "a"), (3, "a")])
    assert (list(cursor), cursor.fetchone(), cursor.fetchall()) == ([(4, "a")], None, [])
    with pytest.raises(dbapi2.ProgrammingError):
        cursor.execute("DELETE FROM t WHERE id > $1", (0,)).fetchone()
    assert cursor.rowcount == 4
    con.row_factory = dbapi2.Row
    assert dict(con.execute("SELECT * FROM t").fetchone()) == {"id": 0, "name": "a"}


def test_errors(con: dbapi2.Connection) -> None:
    con.autocommit = True
    con.executescript("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    with pytest.raises(dbapi2.IntegrityError) as caught:
        con.execute("INSERT INTO t VALUES (1)")
    assert (caught.value.sqlstate, caught.value.constraint) == ("23505", "t_pkey")
    cases: list[tuple[str, Any, type[Exception]]] = [
        ("SELECT 1 / 0", (), dbapi2.DataError),
        ("DELETE FROM t\0 WHERE false", (), dbapi2.DataError),
        ("SELECT ?", ["\ud800"], dbapi2.DataError),
        ("SELECT 1; DELETE FROM t", (), dbapi2.ProgrammingError),
        ("SELECT ?", "a", dbapi2.ProgrammingError),
        ("SELECT ?", (1, 2), dbapi2.ProgrammingError),
        ("SELECT ?", [object()], dbapi2.ProgrammingError),
        ("SELECT :missing", {"a": 1}, dbapi2.ProgrammingError),
    ]
    for sql, parameters, error in cases:
        with pytest.raises(error):
            con.execute(sql, parameters)
    cursor = con.execute("SELECT * FROM t")
    assert cursor.fetchall() == [(1,)]
    con.close()
    for use in (con.cursor, con.commit, lambda: cursor.execute("SELECT 1")):
        with pytest.raises(dbapi2.InterfaceError):
            use()


def test_transactions_across_both_engines_survive_a_reopen(tmp_path: Path) -> None:
    first, con = dbapi2.connect(tmp_path), dbapi2.connect(tmp_path)
    con.executescript("CREATE TABLE m (n int PRIMARY KEY) USING memtx; CREATE TABLE v (n int PRIMARY KEY) USING vinyl")

    def insert(m: int, v: int) -> None:
        con.execute("INSERT INTO m VALUES (?)", [m])
        con.execute("INSERT INTO v VALUES (?)", [v])

    with con:
        insert(1, 1)
        first.close()
    with pytest.raises(dbapi2.IntegrityError), con:
        insert(2, 1)
    with pytest.raises(dbapi2.IntegrityError):
        insert(3, 1)
    with pytest.raises(dbapi2.InternalError, match="rolled back"):
        con.commit()
    insert(4, 4)
    con.close()
    with cairn.open(tmp_path) as database:
        assert database.connect().execute("SELECT * FROM m, v").fetchall() == [(1, 1)]


def test_bake(tmp_path: Path) -> None:
    with cairn.open() as database:
        database.connect().executescript("CREATE TABLE t AS SELECT 7 AS n")
        database.bake(tmp_path / "t.cairn")
    assert dbapi2.connect(tmp_path / "t.cairn").execute("SELECT n FROM t").fetchall() == [(7,)]


def test_threads_write_concurrently_and_can_be_interrupted() -> None:
    with cairn.open() as database, ThreadPoolExecutor(8) as pool:
        con = database.connect(autocommit=True)
        con.executescript("CREATE TABLE t (n int); INSERT INTO t VALUES (0)")
        list(pool.map(lambda _: database.connect(autocommit=True).execute("UPDATE t SET n = n + 1"), range(40)))
        assert con.execute("SELECT n FROM t").fetchone() == (40,)
        sleeping = pool.submit(con.execute, "SELECT pg_sleep(600)")
        while not wait([sleeping], 0.02).done:
            con.interrupt()
        with pytest.raises(dbapi2.OperationalError, match="canceling"):
            sleeping.result()


@pytest.mark.parametrize("sql", ["SELECT pg_sleep(600)", "SELECT generate_series(1, 10000000000)"])
def test_ctrl_c_cancels_the_statement(con: dbapi2.Connection, sql: str) -> None:
    previous = signal.signal(signal.SIGALRM, signal.default_int_handler)
    try:
        signal.setitimer(signal.ITIMER_REAL, 0.2)
        with pytest.raises(KeyboardInterrupt):
            con.execute(sql)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
    con.rollback()
    assert con.execute("SELECT 1").fetchone() == (1,)


def test_fork_and_exit_without_close(tmp_path: Path) -> None:
    program = """
import os, sys, threading, cairn.dbapi2
con = cairn.dbapi2.connect(sys.argv[1], autocommit=True)
con.execute("CREATE TABLE t (n int PRIMARY KEY) USING vinyl")
if os.fork() == 0:
    try:
        con.execute("INSERT INTO t VALUES (0)")
    except cairn.dbapi2.OperationalError:
        cairn.dbapi2.connect(sys.argv[1], autocommit=True).execute("INSERT INTO t VALUES (1)")
    sys.exit(0)
assert os.wait()[1] == 0
con.execute("INSERT INTO t VALUES (2)")
threading.Thread(target=con.execute, args=["SELECT pg_sleep(600)"], daemon=True).start()
"""
    subprocess.run([sys.executable, "-c", program, tmp_path], check=True)
    with cairn.open(tmp_path) as database:
        assert database.connect().execute("SELECT n FROM t ORDER BY n").fetchall() == [(1,), (2,)]
