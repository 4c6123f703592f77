"""Tortoise over asyncpg: the schema from models, relations, a transaction that is rolled back."""

import os

from tortoise import Tortoise, fields, run_async
from tortoise.exceptions import IntegrityError
from tortoise.models import Model
from tortoise.transactions import in_transaction

from checks import check, equal, main


class Room(Model):
    """A room."""

    id = fields.IntField(primary_key=True)
    name = fields.CharField(40, unique=True, description="on the door")
    guests: fields.ReverseRelation["Guest"]

    class Meta:
        table, table_description = "tt_room", "rooms"


class Guest(Model):
    """A guest."""

    id = fields.UUIDField(primary_key=True)
    room = fields.ForeignKeyField("models.Room", related_name="guests")
    paid = fields.DecimalField(8, 2, default=0)
    since = fields.DatetimeField(auto_now_add=True)
    wishes = fields.JSONField(default=list)

    class Meta:
        table, indexes = "tt_guest", [("room", "since")]


async def _connect():
    where = f"{os.environ['PGHOST']}:{os.environ['PGPORT']}/{os.environ.get('PGDATABASE', 'postgres')}"
    await Tortoise.init(db_url=f"asyncpg://{os.environ['PGUSER']}@{where}", modules={"models": [__name__]})


def steps(function):
    """Marks a check that runs with an open connection."""

    async def connected():
        await _connect()
        await function()

    def run():
        run_async(connected())

    run.__name__ = function.__name__
    return check(run)


@steps
async def makes_the_schema():
    await Tortoise.generate_schemas()
    await Tortoise.generate_schemas(safe=True)


@steps
async def writes_and_reads():
    room = await Room.create(name="blue")
    await Guest.bulk_create([Guest(room=room, paid=10, wishes=["tea"]), Guest(room=room, paid=2.5)])
    found = await Room.filter(guests__paid__gt=5).prefetch_related("guests")
    equal((found[0].name, len(found[0].guests)), ("blue", 2))
    _, created = await Room.update_or_create(name="blue")
    equal(created, False)


@steps
async def rolls_back():
    try:
        async with in_transaction():
            await Guest.all().delete()
            await Room.create(name="blue")
    except IntegrityError:
        pass
    equal(await Guest.all().count(), 2)


@steps
async def takes_the_schema_down():
    await Tortoise.get_connection("default").execute_script("drop table tt_guest, tt_room")


main("Tortoise")
