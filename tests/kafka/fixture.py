"""Continues from the stored positions of a fixture `kafka-N`. With the argument `write`, it stores them."""

import json
import sys

from checks import check, main
from database import sql, until
from mock_cluster import MockCluster
from scripted_broker import Broker, batch

cluster = MockCluster()
cluster.create("shop.public.item")
# The scripted broker assigns no topic ID, so stored offsets apply to it in every run.
broker = Broker([batch(0, 1, {0: b"a", 1: b"b"})])
broker.partitions.append([batch(0, 0, {0: b"c"})])
URLS = {"letters": broker.url, "identified": cluster.create("t"), "items": f"kafka://{cluster.address}/shop"}
LETTERS = "SELECT string_agg(value, '' ORDER BY value) FROM letter"


def sent():
    events = (json.loads(message.value()) for message in cluster.read("shop.public.item"))
    return [(event["op"], event["after"]["id"]) for event in events]


def positions_are_stored():
    sql("CREATE TABLE letter (value text); CREATE TABLE item AS SELECT 1 AS id; CREATE PUBLICATION p FOR TABLE item")
    for name, url in URLS.items():
        clause = "PUBLICATION p" if name == "items" else "WITH (format = raw, into = 'letter')"
        sql(f"CREATE SUBSCRIPTION {name} CONNECTION '{url}' {clause}")
    until(LETTERS, [("abc",)])
    until("SELECT count(position) FROM cairn_subscription WHERE lag = 0", [(3,)])
    # Opening the fixture must connect to nothing.
    for name in URLS:
        sql(f"ALTER SUBSCRIPTION {name} DISABLE")
    until("SELECT active FROM pg_replication_slots", [(False,)])
    sql("INSERT INTO item VALUES (2)")


def workers_continue():
    broker.partitions[0].append(batch(2, 2, {2: b"d"}))
    broker.partitions[1].append(batch(1, 1, {1: b"e"}))
    for name, url in URLS.items():
        sql(f"ALTER SUBSCRIPTION {name} CONNECTION '{url}'")
        sql(f"ALTER SUBSCRIPTION {name} ENABLE")
    until(LETTERS, [("abcde",)])
    until("SELECT name FROM cairn_subscription WHERE last_error ~ 'was recreated'", [("identified",)])
    until(sent, [("c", 2)])


check(positions_are_stored if sys.argv[1:] == ["write"] else workers_continue)
main("Kafka fixture")
