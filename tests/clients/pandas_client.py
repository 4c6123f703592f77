"""pandas: frames written, replaced, appended and read back; a failed write is rolled back."""

import pandas as pd
import sqlalchemy as sa

from checks import check, equal, main

engine = sa.create_engine("postgresql+psycopg://")
FRAME = pd.DataFrame(
    {
        "day": pd.date_range("2026-01-01", periods=4, freq="D"),
        "city": ["Bern", "Rom", "Bern", None],
        "rain": [1.5, 0.0, 2.5, float("nan")],
        "dry": [False, True, False, True],
    }
)


@check
def writes_and_reads():
    FRAME.to_sql("pa_weather", engine, index=False, if_exists="replace")
    back = pd.read_sql_table("pa_weather", engine)
    pd.testing.assert_frame_equal(back, FRAME, check_dtype=False)


@check
def appends_in_pieces():
    FRAME.to_sql("pa_weather", engine, index=False, if_exists="append", method="multi", chunksize=2)
    parts = pd.read_sql("select * from pa_weather order by day", engine, chunksize=3)
    equal([len(part) for part in parts], [3, 3, 2])


@check
def groups_on_the_server():
    query = "select city, sum(rain) as rain from pa_weather where dry = %(dry)s group by city order by city"
    found = pd.read_sql(query, engine, params={"dry": False}, index_col="city")
    equal(found.to_dict(), {"rain": {"Bern": 8.0}})


@check
def rolls_back():
    with engine.begin() as connection:
        connection.execute(sa.text("alter table pa_weather add check (rain < 10)"))
    try:
        FRAME.assign(rain=99).to_sql("pa_weather", engine, index=False, if_exists="append")
        raise AssertionError("a frame with too much rain was taken")
    except pd.errors.DatabaseError:
        equal(pd.read_sql("select count(*) as n from pa_weather", engine).n[0], 8)


@check
def takes_the_schema_down():
    with engine.begin() as connection:
        connection.execute(sa.text("drop table pa_weather"))


main("pandas")
