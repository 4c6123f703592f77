"""Subscriptions that read the messages of Kafka Connect, Debezium and Cairn's sink."""

import base64
import hashlib
import io
import json
import threading
import uuid
from http.server import BaseHTTPRequestHandler, HTTPServer

import fastavro
from checks import check, equal, main
from database import refusal, sql, subscription, until, until_error
from mock_cluster import MockCluster
from scripted_broker import varint

cluster = MockCluster()
UNAVAILABLE = "__debezium_unavailable_value"


def encoded(data):
    return base64.b64encode(data).decode()


def struct(**fields):
    return {"type": "struct", "fields": [{"field": name, **schema} for name, schema in fields.items()]}


def wrapped(schema, payload):
    return {"schema": schema, "payload": payload}


def event(op, before=None, after=None):
    return {"before": before, "after": after, "source": {"connector": "postgresql"}, "op": op, "ts_ms": 1}


def until_rows(table, expected):
    """Compares the text of each row."""
    until(f"SELECT r::text FROM {table} r ORDER BY id", [(row,) for row in expected])


@check
def a_table_follows_another_through_the_sink():
    cluster.create("shop.public.origin", 3)
    columns = """id int, at timestamptz, n numeric, doc json, docs jsonb[], data bytea, day date, span interval,
                 f float8, tags text[], op text, ok bool, PRIMARY KEY (id, at)"""
    sql(f"CREATE TABLE origin ({columns}); CREATE TABLE mirror ({columns}, p int)")
    sql("CREATE PUBLICATION o FOR TABLE origin")
    fill = f"""INSERT INTO origin SELECT n, '1965-01-01 00:00:00.000001+02', 1.50, '{{"b": 1,  "a": "x"}}',
               '{{null, 1}}', '\\x00ff', 'infinity', '1 mon 2 s', 'NaN', '{{"a,b", NULL}}', '{UNAVAILABLE}', true
               FROM generate_series(%d, %d) n"""
    rows = "SELECT (id, at, n, doc, docs, data, day, span, f, tags, op, ok)::text FROM %s ORDER BY id"
    sql(fill % (1, 20))
    sql(f"CREATE SUBSCRIPTION feed CONNECTION 'kafka://{cluster.address}/shop' PUBLICATION o")
    url, options = f"kafka://{cluster.address}/shop.public.origin", "into = 'mirror', envelope = debezium"
    with subscription(url, options):
        for change in [
            "SELECT",
            """UPDATE origin SET doc = CASE id % 3 WHEN 0 THEN 'null' WHEN 1 THEN '"text"' END::json, n = NULL""",
            "DELETE FROM origin WHERE id < 5; UPDATE origin SET id = id + 100 WHERE id < 10",
        ]:
            sql(change)
            until(rows % "mirror", sql(rows % "origin"))
    sql("TRUNCATE mirror; TRUNCATE origin")
    sql(fill % (15, 30))
    with subscription(url, options):
        until("SELECT last_error ~ 'needs a partition_column' FROM cairn_subscription WHERE name = 's'", [(True,)])
    sql("TRUNCATE mirror")
    with subscription(url, f"{options}, partition_column = p"):
        until(rows % "mirror", sql(rows % "origin"))
    sql("DROP SUBSCRIPTION feed")


# A column's type, Kafka Connect's schema, a value, and its text.
TYPES = [
    (
        "numeric",
        {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}},
        "+y4=",
        "-12.34",
    ),
    (
        "numeric",
        {"type": "struct", "name": "io.debezium.data.VariableScaleDecimal"},
        {"scale": 1, "value": "Dw=="},
        "1.5",
    ),
    ("bytea", {"type": "bytes"}, "AP8=", "\\x00ff"),
    ("date", {"type": "int32", "name": "org.apache.kafka.connect.data.Date"}, -1, "1969-12-31"),
    ("date", {"type": "int32", "name": "io.debezium.time.Date"}, -2147472692, "infinity"),
    ("date", {"type": "int32", "name": "io.debezium.time.Date"}, -735160, "0044-03-15 BC"),
    (
        "timestamptz",
        {"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"},
        -62135596800001,
        "0001-12-31 23:59:59.999+00 BC",
    ),
    ("time", {"type": "int32", "name": "org.apache.kafka.connect.data.Time"}, 1500, "00:00:01.5"),
    ("time", {"type": "int64", "name": "io.debezium.time.MicroTime"}, 86_400_000_000, "24:00:00"),
    (
        "timestamptz",
        {"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"},
        5,
        "1970-01-01 00:00:00.005+00",
    ),
    ("timestamp", {"type": "int64", "name": "io.debezium.time.MicroTimestamp"}, -1, "1969-12-31 23:59:59.999999"),
    ("timestamp", {"type": "int64", "name": "io.debezium.time.Timestamp"}, 9223372036825200000, "infinity"),
    ("interval", {"type": "int64", "name": "io.debezium.time.MicroDuration"}, 90_000_000, "00:01:30"),
    ("json", {"type": "string", "name": "io.debezium.data.Json"}, '{"a":  1}', '{"a":  1}'),
    (
        "date[]",
        {"type": "array", "items": {"type": "int32", "name": "io.debezium.time.Date"}},
        [1, None],
        "{1970-01-02,NULL}",
    ),
]


@check
def kafka_connects_schema_explains_the_values():
    names = [f"c{n}" for n in range(len(TYPES))]
    sql(f"CREATE TABLE typed (id int PRIMARY KEY, {', '.join(f'{n} {t[0]}' for n, t in zip(names, TYPES))})")
    key, schema = struct(id={"type": "int32"}), struct(**{name: row[1] for name, row in zip(names, TYPES)})
    row, texts = {name: row[2] for name, row in zip(names, TYPES)}, tuple(row[3] for row in TYPES)
    change = struct(before=schema, after=schema)
    for envelope, value in [
        ("auto", wrapped(schema, row)),
        ("connect", wrapped(schema, row)),
        ("debezium", wrapped(change, event("c", after=row))),
    ]:
        url, keys = cluster.create(envelope), [wrapped(key, {"id": 1}), wrapped({"type": "int32"}, 2), {"id": 3}]
        cluster.produce(envelope, [*((key, value) for key in keys), (keys[0], None), (keys[1], wrapped(None, None))])
        sql("TRUNCATE typed")
        with subscription(url, f"into = 'typed', mode = upsert, envelope = {envelope}"):
            until(f"SELECT id, {', '.join(f'{name}::text' for name in names)} FROM typed", [(3, *texts)])


@check
def a_column_named_payload_keeps_its_field():
    url = cluster.create("outbox")
    sql("CREATE TABLE outbox (id int, payload jsonb)")
    cluster.produce("outbox", [wrapped(struct(), {"id": 1, "payload": 2}), {"id": 3}])
    with subscription(url, "into = 'outbox'"):
        until("TABLE outbox ORDER BY id", [(3, None), (None, {"id": 1, "payload": 2})])
    sql("TRUNCATE outbox")
    with subscription(url, "into = 'outbox', envelope = connect"):
        until_error("offset 1", "lacks the fields")
        equal(sql("TABLE outbox"), [(1, 2)])


@check
def debeziums_events_apply_without_a_schema():
    url = cluster.create("events")
    sql("CREATE TABLE account (id int PRIMARY KEY, long text NOT NULL, data bytea, day date, t time, n numeric)")
    row = {"long": "kept", "data": "AQ==", "day": 1, "n": {"scale": 2, "value": "Dw=="}}
    unchanged = row | {"long": UNAVAILABLE, "data": encoded(UNAVAILABLE.encode()), "day": 2}
    messages = [
        event("c", after=row | {"id": 9}),
        event("t"),
        *(event("r", after=row | {"id": n}) for n in (1, 2, 3, 4)),
    ]
    messages += [event("u", after=unchanged | {"id": 1}), event("u", {"id": 2}, row | {"id": 5})]
    messages += [event("d", {"id": 3, "t": 0}), ({"id": 3}, None), ({"id": 4}, event("d"))]
    bad = [
        event("u", after=unchanged | {"id": 6}),
        event("c", after=row | {"id": 7, "t": 123456}),
        event("m"),
        {"id": 8},
    ]
    cluster.produce("events", messages + bad)
    with subscription(url, "into = 'account'"):
        until_error("envelope = debezium")
        sql("ALTER SUBSCRIPTION s SET (envelope = debezium, mode = insert)")
        until_error("offset 1", "mode = upsert")
        sql("ALTER SUBSCRIPTION s SET (mode = '', dead_letter = 'bad_account')")
        until("SELECT rejected FROM cairn_subscription", [(len(bad),)])
        states = [state for (state,) in sql("SELECT sqlstate FROM bad_account ORDER BY kafka_offset")]
        equal(states, ["P0002", "22008", "22000", "22000"])
        until_rows("account", ['(1,kept,"\\\\x01",1970-01-03,,0.15)', '(5,kept,"\\\\x01",1970-01-02,,0.15)'])
    for options in ("envelope = other", "format = raw, envelope = debezium", "format = avro, envelope = connect"):
        assert refusal(f"CREATE SUBSCRIPTION s CONNECTION '{url}' WITH (into = 'account', {options})").startswith(
            "22023"
        )


@check
def every_form_of_the_placeholder_keeps_the_value():
    codes, decimal = UNAVAILABLE.encode(), TYPES[0][1]
    hundredfold = [encoded((100 * code).to_bytes(2, "big")) for code in codes]
    forms = [
        ("text[]", {}, [UNAVAILABLE]),
        ("bytea[]", {}, [encoded(codes)]),
        ("uuid[]", {}, [str(uuid.UUID(bytes=hashlib.md5(codes).digest(), version=3))]),
        ("int[]", {}, list(codes)),
        ("float8[]", {}, [float(code) for code in codes]),
        ("numeric[]", {"type": "array", "items": decimal}, hundredfold),
        ("numeric[]", {}, [{"scale": 0, "value": encoded(bytes([code]))} for code in codes]),
        ("jsonb", {}, {UNAVAILABLE: UNAVAILABLE}),
        ("jsonb", {}, json.dumps({UNAVAILABLE: UNAVAILABLE})),
    ]
    url, named = cluster.create("unchanged"), {f"c{n}": form for n, form in enumerate(forms)}
    columns = ", ".join(f"{name} {form[0]}" for name, form in named.items())
    sql(f"CREATE TABLE unchanged (id int PRIMARY KEY, n int, {columns}); INSERT INTO unchanged VALUES (1, 1)")
    schema = struct(after=struct(**{name: form[1] for name, form in named.items()}))
    row = {name: form[2] for name, form in named.items()} | {"id": 1, "n": 2}
    cluster.produce("unchanged", [wrapped(schema, event("u", after=row))])
    with subscription(url, "into = 'unchanged', envelope = debezium"):
        until("TABLE unchanged", [(1, 2, *[None] * len(forms))])


@check
def arrays_and_domains_are_converted_like_their_elements():
    sql("CREATE DOMAIN blob AS bytea; CREATE DOMAIN image AS blob; CREATE DOMAIN album AS image[]")
    forms = [
        ("image", "AP8=", "\\x00ff"),
        ("album", ["AP8=", None], '{"\\\\x00ff",NULL}'),
        ("bytea[]", "{a}", '{"\\\\x61"}'),
        ("date[]", [[1], [100101]], "{{1970-01-02},{2244-01-26}}"),
        ("time[]", [123456], "{00:00:00.123456}"),
        ("interval[]", [1500000], "{00:00:01.5}"),
        ("timestamp[]", [1], '{"1970-01-01 00:00:00.000001"}'),
        ("numeric[]", [{"scale": 1, "value": "Dw=="}], "{1.5}"),
    ]
    url, named = cluster.create("nested"), {f"c{n}": form for n, form in enumerate(forms)}
    sql(f"CREATE TABLE nested ({', '.join(f'{name} {form[0]}' for name, form in named.items())})")
    cluster.produce("nested", [event("c", after={name: form[1] for name, form in named.items()})])
    with subscription(url, "into = 'nested', envelope = debezium, mode = insert, time_unit = us"):
        until(f"SELECT {', '.join(f'{name}::text' for name in named)} FROM nested", [tuple(form[2] for form in forms)])


@check
def numbers_are_times_since_the_epoch():
    url = cluster.create("times")
    sql("CREATE TABLE stamp (id int, at timestamptz)")
    counts = ["1700000000", "1700000000000", "1700000000000000", "1700000000000000000", "1.7E9", "1700000000.25"]
    cluster.produce("times", [f'{{"at": {count}}}' for count in [*counts, "20240131", "0", "-100000000000", "1e999"]])
    query, options = "SELECT id, extract(epoch FROM at) FROM stamp ORDER BY id", "into = 'stamp', offset_column = id"
    with subscription(url, f"{options}, dead_letter = 'bad_stamp'"):
        until(query, list(enumerate([1700000000] * 5 + [1700000000.25, 1706659200])))
        until("SELECT count(*) FROM bad_stamp WHERE error ~ 'time_unit'", [(3,)])
    sql("TRUNCATE stamp")
    with subscription(url, f"{options}, time_unit = ms, skip_to = '0:7'"):
        until_error("offset 9", "out of range")
        equal(sql(query), [(7, 0), (8, -100_000_000)])


@check
def repeated_headers_become_an_array():
    url = cluster.create("headed")
    sql("CREATE TABLE headed (value text, h jsonb)")
    cluster.produce("headed", ["v"], headers=[("a", "1"), ("b", None), ("a", None), ("c", ""), ("a", b"\xff")])
    with subscription(url, "format = raw, into = 'headed', headers_column = h"):
        until("SELECT h FROM headed", [({"a": ["1", None, "\\xff"], "b": None, "c": ""},)])


class Registry(BaseHTTPRequestHandler):
    schemas = {}

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"schema": json.dumps(self.schemas[int(self.path.split("/")[-1])])}).encode())


registry = HTTPServer(("127.0.0.1", 0), Registry)
threading.Thread(target=registry.serve_forever, daemon=True).start()
REGISTRY = f"?schema_registry=http://127.0.0.1:{registry.server_port}"


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": name, "type": of} for name, of in fields.items()]}


def sized(data):
    return varint(len(data)) + data


def container(schema, datum):
    metadata = varint(1) + sized(b"avro.schema") + sized(json.dumps(schema).encode()) + varint(0)
    return b"Obj\x01" + metadata + b"m" * 16 + varint(1) + sized(datum) + b"m" * 16


@check
def an_avro_schema_needs_only_what_decodes():
    url = cluster.create("lax") + REGISTRY
    sql('CREATE TABLE lax (v text, "a-b" text, _hex_61 text)')
    symbols = {"type": "enum", "name": "1st", "symbols": ["x", "in progress"], "default": "missing", "doc": 1}
    fields = [
        {"name": "v", "type": {"type": "string", "logicalType": 7}, "default": None, "aliases": "v"},
        {"name": "a-b", "type": symbols, "order": "sideways"},
        {"name": "_hex_61", "type": ["null", "my-server.public.1st"], "default": 5},
    ]
    schema = {"type": "record", "name": "Value", "namespace": "my-server.public", "aliases": ["?"], "fields": fields}
    broken, datum = record("Broken", v="strnig"), sized(b"a") + varint(1) + varint(1) + varint(0)
    Registry.schemas |= {1: schema, 2: broken}
    messages = [b"\0\0\0\0\1" + datum, container(schema, datum), b"\0\0\0\0\2" + datum, container(broken, datum)]
    cluster.produce("lax", [*messages, messages[0]])
    with subscription(url, "format = avro, into = 'lax', dead_letter = 'bad_lax'"):
        until_error("Avro schema 2", "strnig", "skip_to = '0:3'")
        Registry.schemas[2] = schema
        until_error("Avro container", "strnig", "skip_to = '0:4'")
        sql("ALTER SUBSCRIPTION s SET (skip_to = '0:4')")
        until("TABLE lax", [("a", "in progress", "x")] * 4)
        equal(sql("TABLE bad_lax"), [])


@check
def debeziums_events_come_in_avro():
    url = cluster.create("avro_events") + REGISTRY
    sql("CREATE TABLE visit (id int PRIMARY KEY, at timestamp, n numeric)")
    at = {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}
    row = record("Value", id="int", at=at, n=record("VariableScaleDecimal", scale="int", value="bytes"))
    Registry.schemas |= {
        3: record("Key", id="int"),
        4: record("Envelope", before=["null", row], after=["null", "Value"], op="string"),
    }

    def framed(id, value):
        output = io.BytesIO()
        fastavro.schemaless_writer(output, Registry.schemas[id], value)
        return bytes([0, 0, 0, 0, id]) + output.getvalue()

    rows = [{"id": id, "at": -1, "n": {"scale": 1, "value": b"\x0f"}} for id in range(3)]
    messages = [framed(4, event("c", after=row)) for row in rows]
    cluster.produce("avro_events", [*messages, framed(4, event("d", rows[0])), (framed(3, {"id": 1}), None)])
    with subscription(url, "format = avro, into = 'visit', envelope = debezium"):
        until_rows("visit", ['(2,"1969-12-31 23:59:59.999999",1.5)'])


main("Kafka envelopes")
