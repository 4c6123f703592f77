"""NumPy, pandas, Polars and SQLAlchemy."""

import datetime as dt
import uuid
from decimal import Decimal
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy.dialects import postgresql as pg

from cairn import dbapi2, sqlite3

np, pd, pl = map(import_module, ["numpy", "pandas", "polars"])

NOON = dt.datetime(2026, 1, 1, 12)
COLUMNS = {"id": [1, 2**40], "x ?": [0.1, None], "name": ["a", None], "at": [NOON, None], "ok": [True, False]}


def test_parameters() -> None:
    con = sqlite3.connect(":memory:")
    given = [np.int64(1), np.float32(0.5), np.bool_(True), np.array([1, 2]), np.datetime64(NOON, "ns"), pd.NA, pd.NaT]
    assert con.execute("SELECT ?, ?, ?, ?, ?, ?, ?", given).fetchone() == (1, 0.5, True, [1, 2], NOON, None, None)
    assert con.execute("SELECT ? + ?", np.array([1, 2])).fetchone() == (3,)


def test_arrow() -> None:
    con = sqlite3.connect(":memory:")
    for frame in (pd.DataFrame(COLUMNS), pl.DataFrame(COLUMNS)):
        assert con.insert_arrow("t", frame) == 2
        assert pl.from_arrow(con.execute("TABLE t ORDER BY id").fetch_arrow_table()).equals(pl.DataFrame(COLUMNS))
        con.execute("DROP TABLE t")


def test_arrow_types_and_errors() -> None:
    con = dbapi2.connect(":memory:", autocommit=True)
    table = con.execute(
        "SELECT NULL::int2[], '{{1},{NULL}}'::int[], '{[1]}'::jsonb[], interval '1d'"
    ).fetch_arrow_table()
    assert table.to_pylist() == [{"int2": None, "int4": [[1], [None]], "jsonb": ["[1]"], "interval": dt.timedelta(1)}]
    with pytest.raises(dbapi2.DataError, match='"day"'):
        con.execute("SELECT date 'infinity' AS day").fetch_arrow_table()
    con.executescript("CREATE TABLE t (id int PRIMARY KEY); CREATE ROLE r; GRANT INSERT ON t TO r; SET ROLE r")
    with pytest.raises(dbapi2.IntegrityError):
        con.insert_arrow("t", pl.DataFrame({"id": [1, 1]}))
    assert con.insert_arrow("t", pl.DataFrame({"id": [1]})) == 1
    assert not con.in_transaction


def test_arrow_omits_an_index_without_a_name() -> None:
    con, frame = sqlite3.connect(":memory:"), pd.DataFrame({"i": range(8), "n": range(8)})
    some = frame[frame.i.isin([1, 2, 6])]
    assert [con.insert_arrow("t", own) for own in (some, frame, some, some.set_index("i"))] == [3, 8, 3, 3]
    assert con.execute("TABLE t").fetch_arrow_table().column_names == ["i", "n"]


def test_arrow_keeps_a_named_index_of_evenly_spaced_integers() -> None:
    con, frame = sqlite3.connect(":memory:"), pd.DataFrame({"n": [7, 8, 9]}, pd.RangeIndex(10, 40, 10, name="id"))
    con.insert_arrow("t", frame)
    con.insert_arrow("t", frame.iloc[:0:-1])
    assert con.execute("SELECT id, n FROM t ORDER BY 1").fetchall() == [(10, 7), (20, 8), (20, 8), (30, 9), (30, 9)]


def test_arrow_takes_a_schema() -> None:
    con, frame = dbapi2.connect(":memory:", autocommit=True), pl.DataFrame({"i": [1]})
    con.executescript('CREATE SCHEMA s; CREATE TABLE s.t (i int); CREATE TABLE "v1.0" (i int)')
    for name, stored in [("s.t", "s.t"), ("s.New", 's."New"'), ('s."a.b"', 's."a.b"'), ("v1.0", '"v1.0"')]:
        assert con.insert_arrow(name, frame) == 1
        assert con.execute(f"TABLE {stored}").fetchall() == [(1,)]
    with pytest.raises(dbapi2.Error, match='schema "absent"'):
        con.insert_arrow("absent.t", frame)
    with pytest.raises(dbapi2.ProgrammingError, match="neither"):
        con.insert_arrow("postgres.s.t", frame)


def test_arrow_types_do_not_depend_on_the_values() -> None:
    con = sqlite3.connect(":memory:")
    columns = "n::numeric(10, 2), n::numeric(50, 1), ARRAY[n]::numeric(7, 3)[], n / 3, inet '::1', n::text::xml"
    for rows in ("SELECT 1.5", "SELECT 1234", "SELECT NULL", "SELECT 1 WHERE false"):
        query = f"SELECT {columns} FROM (SELECT n::numeric FROM ({rows}) v (n)) w"
        assert [str(kind) for kind in con.execute(query).fetch_arrow_table().schema.types] == [
            "decimal128(10, 2)", "decimal256(50, 1)", "list<item: decimal128(7, 3)>", "decimal128(38, 20)", "string",
            "string",
        ]  # fmt: skip
    for count in (0, 1):
        small = con.execute("SELECT 0.001::numeric(2, 4) LIMIT ?", [count]).fetch_arrow_table()
        assert str(small.schema.types[0]) == "decimal128(4, 4)"
        wide = con.execute("SELECT 1.5::numeric(100, 4) LIMIT ?", [count]).fetch_arrow_table()
        assert str(wide.schema.types[0]) == "decimal256(76, 4)"
    assert con.execute("SELECT 1e30 AS n").fetch_arrow_table().to_pylist() == [{"n": 10**30}]


def test_rows_ignore_the_case_of_names() -> None:
    con = sqlite3.connect(":memory:")
    con.row_factory = sqlite3.Row
    row = con.execute('SELECT 1 AS userId, 2 AS a, 3 AS "A"').fetchone()
    assert (row["userId"], row["USERID"], row["a"], row["A"]) == (1, 1, 2, 3)


@pytest.mark.filterwarnings("ignore:pandas only supports")
@pytest.mark.parametrize(("module", "method"), [(sqlite3, None), (dbapi2, "multi")])
def test_pandas_without_sqlalchemy(module: Any, method: str | None) -> None:
    con = module.connect(":memory:")
    others = {'a" REAL,\n': [None, b"\0"], "zoned": [None, NOON.replace(tzinfo=dt.UTC)], "third": [1 / 3, 1e300]}
    frame = pd.DataFrame({**COLUMNS, **others})
    frame.head(0).to_sql("My table", con)
    for mode in ("append", "replace"):
        assert frame.to_sql("My table", con, if_exists=mode, method=method, chunksize=1) == 2
    stored = pd.read_sql('TABLE "My table" ORDER BY id', con)
    pd.testing.assert_frame_equal(stored, frame.reset_index())
    frame.to_sql("My table", con, if_exists="append", method=method)
    with pytest.raises(ValueError, match="already exists"):
        frame.to_sql("My table", con)
    assert con.execute('SELECT count(*) FROM "My table" WHERE ok').fetchone() == (2,)


def test_pandas_through_sqlalchemy() -> None:
    engine, frame = sa.create_engine("cairn://"), pd.DataFrame(COLUMNS)
    for _ in range(2):
        frame.to_sql("t", engine, if_exists="replace")
    pd.testing.assert_frame_equal(pd.read_sql("t", engine), frame.reset_index(), check_dtype=False)
    with engine.connect().execution_options(postgresql_readonly=True) as con:
        assert con.scalar(sa.text("SHOW transaction_read_only")) == "on"


def test_sqlalchemy_types(tmp_path: Path) -> None:
    cases: list[tuple[Any, object]] = [
        (sa.JSON, {"a": ["1"]}),
        (sa.Numeric(5, 2), Decimal("1.50")),
        (sa.Float, 0.1),
        (sa.LargeBinary, b"\0"),
        (sa.Uuid, uuid.UUID(int=7)),
        (sa.Interval, dt.timedelta(1, 2)),
        (sa.ARRAY(sa.Integer), [1, 2]),
        (sa.Enum("a", name="letter"), "a"),
        (sa.DateTime, NOON),
        (pg.TSRANGE, pg.Range(NOON, None)),
        (pg.INT4MULTIRANGE, [pg.Range(1, 3), pg.Range(5, 6)]),
    ]
    columns: list[Any] = [sa.Column(f"c{at}", kind) for at, (kind, _) in enumerate(cases)]
    table = sa.Table("t", sa.MetaData(), sa.Column("id", sa.Integer, primary_key=True), *columns)
    row = {f"c{at}": value for at, (_, value) in enumerate(cases)}
    engine = sa.create_engine(f"cairn:///{tmp_path}")
    table.create(engine)
    with engine.begin() as con:
        assert con.scalars(table.insert().returning(table.c.id, sort_by_parameter_order=True), [row, row]).all() == [
            1,
            2,
        ]
        query = table.select().where(table.c.id % 2 == 0, table.c.c0["a", 0].as_string() == "1").limit(1)
        assert dict(con.execute(query).mappings().one()) == {"id": 2, **row}
    engine.dispose()


def test_a_file_name_as_a_parameter(tmp_path: Path) -> None:
    path = tmp_path / "it's.csv"
    path.write_text("a\n1\n")
    assert sqlite3.connect(":memory:").execute("SELECT a + ? FROM read_csv(?)", [1, path]).fetchall() == [(2,)]
