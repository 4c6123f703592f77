"""asyncpg against a server: the pool's reset query, type introspection, arrays, COPY, notifications."""

import asyncio
import datetime as dt
import decimal
import os
import uuid

import asyncpg

from checks import USING, check, equal, main

# asyncpg reads PGHOST and the related variables, but accepts `require` only as a parameter.
OPTIONS = {"ssl": "require"} if os.environ.get("PGSSLMODE") == "require" else {}


def on_a_connection(steps):
    """A check that gets a connection of its own."""

    def run():
        async def connected():
            connection = await asyncpg.connect(**OPTIONS)
            try:
                await steps(connection)
            finally:
                await connection.close()

        asyncio.run(connected())

    run.__name__ = steps.__name__
    return check(run)


@on_a_connection
async def values_come_back_as_they_went(connection):
    """The driver asks the catalog for each array type with a recursive WITH in a subquery."""
    values = [
        ("int4[]", [1, None, 3]),
        ("text[]", ["a,b", 'c"d', None, ""]),
        ("numeric[]", [decimal.Decimal("1.50"), None]),
        ("uuid[]", [uuid.UUID(int=7)]),
        ("date[]", [dt.date(2024, 2, 29)]),
        ("jsonb", '{"a": [1, 2]}'),
        ("int4[]", [[1, 2], [3, 4]]),
    ]
    for name, value in values:
        equal(await connection.fetchval(f"select $1::{name}", value), value, name)
    equal(await connection.fetchval("select array_agg(n) from unnest($1::int[]) n where n = any ($2)", [1, 2, 3], [2, 3]), [2, 3])


@on_a_connection
async def enums_and_rows_are_looked_up(connection):
    await connection.execute("drop type if exists mood cascade; create type mood as enum ('sad', 'ok', 'happy')")
    equal(await connection.fetchval("select $1::mood", "ok"), "ok")
    equal(await connection.fetchval("select array['sad', 'happy']::mood[]"), ["sad", "happy"])
    row = await connection.fetchval("select row (1, 'x'::text)")
    equal(tuple(row), (1, "x"))
    await connection.execute("drop type mood")


@check
def a_pool_hands_connections_on():
    async def steps():
        async with asyncpg.create_pool(min_size=1, max_size=3, **OPTIONS) as pool:

            async def one(number):
                async with pool.acquire() as connection, connection.transaction():
                    await connection.execute("set local statement_timeout = 10000")
                    return await connection.fetchval("select $1::int * 2", number)

            equal(await asyncio.gather(*map(one, range(20))), [number * 2 for number in range(20)])

    asyncio.run(steps())


@on_a_connection
async def records_are_copied(connection):
    await connection.execute("drop table if exists asyncpg_rows")
    await connection.execute(f"create table asyncpg_rows (id int primary key, name text, at timestamptz, tags text[]){USING}")
    at = dt.datetime(2024, 1, 2, 3, 4, 5, tzinfo=dt.timezone.utc)
    rows = [(number, f"n{number}" if number % 7 else None, at, ["x", str(number)]) for number in range(1000)]
    equal(await connection.copy_records_to_table("asyncpg_rows", records=rows), "COPY 1000")
    equal([tuple(row) for row in await connection.fetch("select * from asyncpg_rows order by id")], rows)
    await connection.executemany("update asyncpg_rows set name = $2 where id = $1", [(1, "one"), (2, "two")])
    async with connection.transaction():
        names = [row["name"] async for row in connection.cursor("select name from asyncpg_rows where id < 3 order by id")]
    equal(names, [None, "one", "two"])
    await connection.execute("drop table asyncpg_rows")


@on_a_connection
async def notifications_arrive(connection):
    heard = asyncio.Queue()
    await connection.add_listener("news", lambda _connection, _process, channel, payload: heard.put_nowait((channel, payload)))
    other = await asyncpg.connect(**OPTIONS)
    await other.execute("begin; notify news, 'late'; rollback")
    await other.execute("select pg_notify('news', 'hello')")
    equal(await asyncio.wait_for(heard.get(), 30), ("news", "hello"))
    await other.close()


@on_a_connection
async def an_advisory_lock_is_exclusive(connection):
    other = await asyncpg.connect(**OPTIONS)
    assert await connection.fetchval("select pg_try_advisory_lock(42)")
    assert not await other.fetchval("select pg_try_advisory_lock(42)")
    assert await connection.fetchval("select pg_advisory_unlock(42)")
    assert await other.fetchval("select pg_try_advisory_lock(42)")
    await other.close()


main("asyncpg")
