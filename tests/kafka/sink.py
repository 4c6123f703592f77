"""Subscriptions that write publications to Kafka, as librdkafka reads them."""

import json

from checks import check, equal, main
from database import refusal, sql, subscription, until, until_error, until_metrics
from mock_cluster import PRODUCE, MockCluster
from psycopg.errors import ObjectInUse

cluster = MockCluster()
URL = f"kafka://{cluster.address}/shop"


def events(table):
    """Returns the key and value of each message."""
    messages = cluster.read(f"shop.public.{table}")
    return [tuple(part and json.loads(part) for part in (message.key(), message.value())) for message in messages]


def changes(table):
    return [(key, value and (value["op"], value["before"], value["after"])) for key, value in events(table)]


def drop_slot():
    """Returns False if the worker, which may still be stopping, has the slot."""
    try:
        sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    except ObjectInUse:
        return False
    return True


@check
def existing_rows_and_changes_have_debeziums_envelope():
    cluster.create("shop.public.an_u0020item")
    sql('CREATE TABLE "an item" (id int PRIMARY KEY, name text, price numeric, sold bool, size float8, secret text)')
    sql("""INSERT INTO "an item" VALUES (1, e'a"\\n', 1.50, true, 'NaN', 's'), (-1, '', 0, true, 0, 's')""")
    sql('CREATE PUBLICATION items FOR TABLE "an item" (id, name, price, sold, size) WHERE (id > 0)')
    one = {"id": 1, "name": 'a"\n', "price": "1.50", "sold": True, "size": "NaN"}
    blank, sized = dict.fromkeys(one), one | {"size": 0.5}
    with subscription(URL, "format = json", "PUBLICATION items"):
        expected = [({"id": 1}, ("r", None, one))]
        until(lambda: changes("an_u0020item"), expected)
        sql('BEGIN; INSERT INTO "an item" VALUES (9); ROLLBACK')
        sql('UPDATE "an item" SET size = 0.5; UPDATE "an item" SET id = 2 WHERE id = 1')
        sql('DELETE FROM "an item"; TRUNCATE "an item"')
        expected += [
            ({"id": 1}, ("u", None, sized)),
            ({"id": 1}, ("d", blank | {"id": 1}, None)),
            ({"id": 1}, None),
            ({"id": 2}, ("c", None, sized | {"id": 2})),
            ({"id": 2}, ("d", blank | {"id": 2}, None)),
            ({"id": 2}, None),
            ({}, ("t", None, None)),
        ]
        until(lambda: changes("an_u0020item"), expected)
        sources = [value["source"] for _, value in events("an_u0020item") if value]
        equal({(source["schema"], source["table"]) for source in sources}, {("public", "an item")})
        positions = [(source["lsn"], source["ordinal"]) for source in sources]
        equal(positions, sorted(set(positions)))
        until(f"SELECT confirmed_flush_lsn - '0/0' > {positions[-1][0]} FROM pg_replication_slots", [(True,)])
        until_metrics("cairn_slot", lag_bytes=0, active=1, lost=0)
    until("TABLE pg_replication_slots", [])


@check
def keys_keep_their_partition_and_order_through_errors():
    cluster.create("shop.public.counter", 5)
    sql("CREATE TABLE counter (name text PRIMARY KEY, n int); ALTER TABLE counter REPLICA IDENTITY FULL")
    sql("INSERT INTO counter SELECT repeat('é', n % 3) || n, 0 FROM generate_series(1, 30) n")
    sql("CREATE PUBLICATION counters FOR TABLE counter")

    def histories():
        """Delivery is at least once, so this drops repetitions."""
        found = {}
        for key, value in events("counter"):
            found.setdefault(json.dumps(key), {})[value["before"]["n"], value["after"]["n"]] = None
        return [list(history) for history in found.values()]

    with subscription(URL, "copy_data = false", "PUBLICATION counters"):
        cluster.fail_next(PRODUCE, [6, 0, 19, -195])  # Not the leader; too few replicas; a closed connection.
        for step in range(3):
            sql("UPDATE counter SET n = n + 1")
            cluster.control("partition_set_leader", b"shop.public.counter", step, 3 - step)
        until(histories, [[(0, 1), (1, 2), (2, 3)]] * 30)
        cluster.fail_next(PRODUCE, [29] * 3)  # Not authorized.
        sql("UPDATE counter SET n = n + 1")
        until(histories, [[(0, 1), (1, 2), (2, 3), (3, 4)]] * 30)

        sql("ALTER SUBSCRIPTION s DISABLE")
        until("SELECT active FROM pg_replication_slots", [(False,)])
        sql("UPDATE counter SET n = n + 1")
        until("SELECT value > 0 FROM cairn_metric WHERE name = 'cairn_slot_lag_bytes'", [(True,)])
        until(drop_slot, True)
        sql("ALTER SUBSCRIPTION s ENABLE")
        until_error("slot", "create it again")

    places = {(message.key(), message.partition()) for message in cluster.read("shop.public.counter")}
    cluster.create("reference", 5)
    cluster.produce("reference", [(key, "") for key, _ in places])
    equal(places, {(message.key(), message.partition()) for message in cluster.read("reference")})


@check
def an_interrupted_copy_sends_the_deletes_since_its_first_attempt():
    cluster.create("shop.public.early")
    cluster.create("shop.public.late")
    cluster.control("partition_set_leader", b"shop.public.late", 0, -1)
    sql("CREATE TABLE early (id int PRIMARY KEY, filler text); CREATE TABLE late AS SELECT 1 AS n")
    sql("INSERT INTO early VALUES (1, NULL), (2, repeat('x', 900000)), (3, NULL)")
    sql("CREATE PUBLICATION two FOR TABLE early, late")

    def compacted():
        return sorted(id for id, value in {key["id"]: value for key, value in events("early")}.items() if value)

    with subscription(URL, "copy_data", "PUBLICATION two"):
        until(lambda: 2 in compacted(), True)
        sql("ALTER SUBSCRIPTION s DISABLE")
        sql("DELETE FROM early WHERE id = 2")
        cluster.control("partition_set_leader", b"shop.public.late", 0, 1)
        sql("ALTER SUBSCRIPTION s ENABLE")
        until(compacted, [1, 3])
        until(lambda: changes("late")[-1:], [(None, ("r", None, {"n": 1}))])


@check
def a_full_identity_keeps_a_key_that_is_renamed_later() -> None:
    cluster.create("shop.public.renamed")
    sql("CREATE TABLE renamed (n int, a int PRIMARY KEY); ALTER TABLE renamed REPLICA IDENTITY FULL")
    sql("CREATE PUBLICATION renamed FOR TABLE renamed")
    with subscription(URL, "copy_data = false", "PUBLICATION renamed"):
        sql("INSERT INTO renamed VALUES (0, 1); ALTER TABLE renamed RENAME a TO b; UPDATE renamed SET n = 2")
        until(lambda: [key for key, _ in events("renamed")], [{"a": 1}, {"b": 1}])


@check
def librdkafka_reads_every_compression():
    sql("CREATE TABLE packed (id int PRIMARY KEY, v text); CREATE PUBLICATION packed FOR TABLE packed")
    sql("INSERT INTO packed SELECT n, repeat('x', 1000) FROM generate_series(1, 200) n")
    cluster.create("shop.public.packed")
    for count, compression in enumerate(["gzip", "snappy", "lz4", "zstd", "none"], 1):
        with subscription(URL, f"compression = {compression}", "PUBLICATION packed"):
            until("SELECT applied FROM cairn_subscription", [(200,)])
    rows = [{"id": n, "v": "x" * 1000} for n in range(1, 201)]
    equal([value["after"] for _, value in events("packed")], rows * count)


@check
def wrong_definitions_are_refused():
    assert refusal(f"CREATE SUBSCRIPTION s CONNECTION '{URL}' PUBLICATION missing").startswith("42704")
    assert refusal(f"CREATE SUBSCRIPTION s CONNECTION '{URL}' PUBLICATION p WITH (format = avro)").startswith("22023")
    until("TABLE pg_replication_slots", [])


main("Kafka sink")
