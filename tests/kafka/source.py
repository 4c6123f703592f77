"""Subscriptions that read what librdkafka and fastavro wrote."""

import base64
import datetime
import io
import json
import threading
import uuid
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer

import fastavro
import psycopg
from checks import check, equal, main
from confluent_kafka import TopicPartition
from database import refusal, sql, subscription, until, until_error, until_metrics
from mock_cluster import FETCH, MockCluster

cluster = MockCluster()


@check
def fields_and_parts_of_a_message_fill_columns():
    url, text = cluster.create("clicks"), "a\tb\n\\.\n\\N '); DROP TABLE x; é\""
    sql("""CREATE TABLE "A ""click" (id serial, userid int, "the text" text, price numeric, tags text[], grid int[],
           extra jsonb, kind text DEFAULT 'plain', twice int GENERATED ALWAYS AS (userid * 2) STORED,
           k text, h jsonb, p int, o bigint, at timestamptz)""")
    first = {"userId": 7, "the text": text, "tags": [text, None, "NULL"], "grid": [[1], [2]], "extra": "x", "o": 9}
    second = '{"price": 12345678901234567890.10, "kind": null, "extra": {"a": [1]}, "twice": 1, "unknown": 1}'
    cluster.produce("clicks", [("key", first), second], timestamp=1500, headers={"a": "b", "c": b"\xff"})
    parts = "key_column = k, headers_column = h, partition_column = p, offset_column = o, timestamp_column = 'at'"
    with subscription(url, f"""format = json, into = '"A ""click"', {parts}"""):
        headers, time = {"a": "b", "c": "\\xff"}, datetime.datetime.fromtimestamp(1.5, datetime.UTC)
        price = Decimal("12345678901234567890.10")
        rows = [
            (1, 7, text, None, first["tags"], [[1], [2]], "x", "plain", 14, "key", headers, 0, 0, time),
            (2, None, None, price, None, None, {"a": [1]}, None, None, None, headers, 0, 1, time),
        ]
        until('SELECT * FROM "A ""click" ORDER BY id', rows)
        sql('ALTER TABLE "A ""click" ADD later int')
        cluster.produce("clicks", [{"userid": 1, "later": 5}])
        until('SELECT o, later FROM "A ""click" WHERE o > 1', [(2, 5)])
        until("SELECT applied, rejected, lag FROM cairn_subscription", [(3, 0, 0)])


@check
def scanned_and_parsed_messages_give_the_same_rows():
    """A field name with an escape sends a message to the full parser."""
    url = cluster.create("twins")
    sql("CREATE TABLE twin (o int, t text, j json, a text[] DEFAULT '{}')")
    values = '0 -0 -0.5 1.50 1E2 1e-2 -7 123456789012345678901234 true null "" "é" "\\n" [1] {"x":1}'.split()
    fields = [f'"t":{value} ,\n"J" : {value}' for value in values]
    fields += ['"t":1,"t":2', '"T":1,"T":2', '"T":1,"t":2', '"t":1,"T":2', '"o":9,"t":1', '"a":["x"],"other":[{}]']
    bad = [f'"t":{value}' for value in ["01", "1.", "-", "1x", "+1", '"\t"', '"x', "nul", "1,", "1} 1", '1 "j":2']]
    cluster.produce("twins", [f" {{{start}{rest}}} " for rest in fields + bad for start in ["", '"\\n":0,']])
    with subscription(url, "into = 'twin', offset_column = o, dead_letter = 'bad_twin'"):
        until("SELECT applied, rejected FROM cairn_subscription", [(2 * len(fields), 2 * len(bad))])
        rows = sql("SELECT t, j::text, a FROM twin ORDER BY o")
        equal(rows[::2], rows[1::2])


@check
def all_compressions_are_read_through_changes_of_leader():
    url = cluster.create("packed", 3)
    sql("CREATE TABLE packed (n int)")
    with subscription(url, "into = 'packed', consumer_group = 'monitor'"):
        for step, compression in enumerate(["gzip", "snappy", "lz4", "zstd"]):
            cluster.control("partition_set_leader", b"packed", step % 3, 1 + (step + 1) % 3)
            cluster.fail_next(FETCH, [6, -195])  # Not the leader; a closed connection.
            messages = [(str(n), {"n": step * 100 + n, "padding": "x" * 100}) for n in range(100)]
            cluster.produce("packed", messages, compression)
        until("SELECT count(*), count(DISTINCT n) FROM packed", [(400, 400)])
        monitor, partitions = cluster.consumer("monitor"), [TopicPartition("packed", n) for n in range(3)]
        until(lambda: sum(partition.offset for partition in monitor.committed(partitions, 120)), 400)
        monitor.close()


@check
def raw_messages_start_at_the_end():
    url = cluster.create("raw")
    sql("CREATE TABLE raw (o int, value bytea)")
    cluster.produce("raw", ["old"])
    with subscription(url, "format = raw, into = 'raw', start = latest, offset_column = o"):
        until("SELECT lag FROM cairn_subscription", [(0,)])
        cluster.produce("raw", [b"\0\xff", b"", None])
        until("SELECT * FROM raw ORDER BY o", [(1, b"\0\xff"), (2, b""), (3, None)])


@check
def upserts_and_tombstones_apply_in_order():
    url = cluster.create("stock")
    sql("CREATE TABLE stock (id int PRIMARY KEY, n int)")
    messages = [(str(n % 4), {"n": n}) for n in range(8)]
    messages += [("0", None), ({"id": 1}, None), None, ("x", None), {"id": 0, "n": 9}]
    cluster.produce("stock", messages)
    with subscription(url, "into = 'stock', mode = upsert, dead_letter = 'bad_stock'"):
        until("SELECT * FROM stock ORDER BY id", [(0, 9), (2, 6), (3, 7)])
        equal(sql("SELECT kafka_offset FROM bad_stock ORDER BY 1"), [(10,), (11,)])
        until_metrics("cairn_subscription", lag=0, failing=0, applied_total=11, rejected_total=2)


@check
def bad_messages_stop_the_worker_or_are_set_aside():
    url = cluster.create("mixed")
    sql("CREATE TABLE mixed (n int UNIQUE DEFERRABLE INITIALLY DEFERRED CHECK (n >= 0), t text)")
    bad = {3: b"\xff{", 5: {"n": "x"}, 6: {"n": 1}, 9: {"n": -1}, 10: "[" * 100_000, 11: {"t": "\0"}, 12: {}, 14: None}
    cluster.produce("mixed", [bad.get(n, {"n": n}) for n in range(20)])
    with subscription(url, "into = 'mixed'"):
        until_error("offset 3", "not JSON", "skip_to = '0:4'")
        equal(sql("SELECT count(*) FROM mixed"), [(3,)])
        until_metrics("cairn_subscription", failing=1)
        until("SELECT value > 0 FROM cairn_metric WHERE name = 'cairn_subscription_errors_total'", [(True,)])
        sql("ALTER SUBSCRIPTION s SET (skip_to = '0:400')")
        until_error("beyond the end")
        sql("ALTER SUBSCRIPTION s SET (skip_to = '0:4')")
        until_error("offset 5", "invalid input syntax")
        sql("ALTER SUBSCRIPTION s SET (dead_letter = 'bad')")
        until("SELECT n FROM mixed ORDER BY n", [(n,) for n in range(20) if n not in bad])
        states = {5: "22P02", 6: "23505", 9: "23514", 10: "22000", 11: "22021", 12: "22000", 14: "22000"}
        equal(dict(sql("SELECT kafka_offset, sqlstate FROM bad")), states)
        equal(sql("SELECT value FROM bad WHERE kafka_offset = 5"), [(b'{"n": "x"}',)])

        sql("ALTER TABLE mixed RENAME TO renamed")
        cluster.produce("mixed", [{"n": 20}])
        until_error("does not exist")
        sql("ALTER TABLE renamed RENAME TO mixed")
        until("SELECT max(n), (SELECT count(*) FROM bad) FROM mixed", [(20, len(states))])

        sql(f"ALTER SUBSCRIPTION s CONNECTION '{MockCluster().create('mixed')}'")
        until_error("was recreated")


@check
def errors_of_any_type_or_trigger_reject_only_their_message() -> None:
    url = cluster.create("searches")
    sql("""CREATE TABLE search (n int, q tsquery);
           CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE SQLSTATE 'U0001'; END $$;
           CREATE TRIGGER odd BEFORE INSERT ON search FOR EACH ROW WHEN (new.n = 1) EXECUTE FUNCTION refuse()""")
    cluster.produce("searches", [{"q": "a & &"}, {"n": 1}, {"n": 2}])
    with subscription(url, "into = 'search', dead_letter = 'bad_search'"):
        until("SELECT n FROM search", [(2,)])
        equal(sql("SELECT sqlstate FROM bad_search ORDER BY kafka_offset"), [("42601",), ("U0001",)])


@check
def a_batch_that_waits_for_alter_table_gets_the_new_columns() -> None:
    url = cluster.create("widened")
    sql("CREATE TABLE widened (id int, kind text)")
    with subscription(url, "into = 'widened'"):
        until("SELECT lag FROM cairn_subscription", [(0,)])
        with psycopg.connect() as other:
            other.execute("ALTER TABLE widened ADD n int, ALTER kind SET DEFAULT 'plain'")
            cluster.produce("widened", [{"id": 1, "n": 2}])
            until("SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'", [(1,)])
        until("TABLE widened", [(1, "plain", 2)])


MONEY = {"type": "fixed", "name": "shop.Money", "size": 8, "logicalType": "decimal", "precision": 10, "scale": 2}


def sale_schema(money):
    fields = {
        "id": {"type": "string", "logicalType": "uuid"},
        "price": money,
        "tax": ["null", "Money"],
        "day": {"type": "int", "logicalType": "date"},
        "at": {"type": "long", "logicalType": "timestamp-micros"},
        "data": "bytes",
        "sizes": {"type": "array", "items": "double"},
        "notes": {"type": "map", "values": "long"},
    }
    return {"type": "record", "name": "shop.Sale", "fields": [{"name": n, "type": t} for n, t in fields.items()]}


class Registry(BaseHTTPRequestHandler):
    is_down = True

    def do_GET(self):
        reference = {"name": "shop.Money", "subject": "money", "version": 1}
        status, body = {
            "/schemas/ids/1": (200, {"schema": json.dumps(sale_schema("shop.Money")), "references": [reference]}),
            "/subjects/money/versions/1": (200, {"schema": json.dumps(MONEY)}),
        }.get(self.path, (404, {"error_code": 40403}))
        if self.is_down or self.headers["Authorization"] != "Basic " + base64.b64encode(b"u:s@cret").decode():
            status, body = 503, {}
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


@check
def avro_comes_in_containers_or_with_a_schema_id():
    registry = HTTPServer(("127.0.0.1", 0), Registry)
    threading.Thread(target=registry.serve_forever, daemon=True).start()
    url = cluster.create("sales") + f"?schema_registry=http://u:s%40cret@127.0.0.1:{registry.server_port}"
    sql("""CREATE TABLE sale (id uuid, price numeric, tax numeric, day date, at timestamptz, data bytea,
           sizes float8[], notes jsonb)""")
    schema, at = sale_schema(MONEY), datetime.datetime(1969, 7, 20, 20, 17, 40, 5, datetime.UTC)
    row = (
        uuid.uuid4(),
        Decimal("-12.30"),
        Decimal("0.05"),
        at.date(),
        at,
        b"\0\xff",
        [0.1, float("inf")],
        {"a": 2**62},
    )
    record = dict(zip((field["name"] for field in schema["fields"]), row))
    container, datum, huge = io.BytesIO(), io.BytesIO(), io.BytesIO()
    fastavro.writer(container, schema, [record, record], codec="deflate")
    fastavro.schemaless_writer(datum, schema, record)
    fastavro.writer(huge, "null", [], sync_marker=b"m" * 16)
    fastavro.schemaless_writer(huge, "long", 2**25)  # That many records of no bytes.
    known, unknown = b"\0\0\0\0\1" + datum.getvalue(), b"\0\0\0\0\2" + datum.getvalue()
    bad = [unknown, known[:-3], b"text", huge.getvalue() + b"\0" + b"m" * 16]
    cluster.produce("sales", [container.getvalue(), *bad, known])
    with subscription(url, "format = avro, into = 'sale', dead_letter = 'bad_sale'"):
        until_error("HTTP status 503")
        assert "cret" not in str(sql("TABLE cairn_subscription"))
        Registry.is_down = False
        until("TABLE sale", [row] * 3)
        equal(sql("SELECT kafka_offset FROM bad_sale ORDER BY 1"), [(1,), (2,), (3,), (4,)])


@check
def wrong_definitions_are_refused():
    url = cluster.create("t")
    sql("CREATE TABLE t (n int); CREATE VIEW v AS TABLE t")
    for connection, options, state in [
        (f"kafka://u:secret@{cluster.address}", "into = 't'", "42601"),
        (f"{url}?secret=1", "into = 't'", "42601"),
        (url, "format = json", "42601"),
        (url, "into = 't', tombstones = false", "42601"),
        (url, "into = 't', format = xml, connect = false", "22023"),
        (url, "into = 't', skip_to = '1'", "22023"),
        (url, "into = 'missing'", "42P01"),
        (url, "into = 't', key_column = missing", "42703"),
        (url, "into = 't', mode = upsert", "42P10"),
        (url, "into = 'v'", "42809"),
        (url, "into = 'pg_class'", "42809"),
        (url, "into = 't', skip_to = '7:1'", "22023"),
        (url, "into = 't', dead_letter = 't'", "42703"),
    ]:
        error = refusal(f"CREATE SUBSCRIPTION s CONNECTION '{connection}' WITH ({options})")
        assert error.startswith(state) and "secret" not in error, (options, error)


main("Kafka source")
