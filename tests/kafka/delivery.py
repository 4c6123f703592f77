"""Subscriptions that write to a broker that refuses, throttles and fails.

`CAIRN_ROUNDS` sets the size of the election tests: each round stands for 10,000 rows and a second without a leader.
"""

import json
import os
import time
from collections import Counter, deque

import strict_broker as kafka
from checks import check, equal, main
from database import refusal, sql, subscription, until, until_error
from strict_broker import StrictBroker

ROUNDS = int(os.environ.get("CAIRN_ROUNDS", "0"))
STATUS = "SELECT state, applied, rejected FROM cairn_subscription"
sql("""CREATE FUNCTION noise(seed int, bytes int) RETURNS text LANGUAGE sql
       AS $$ SELECT string_agg(md5(seed || '.' || n), '') FROM generate_series(1, bytes / 32) n $$""")


def publish(table, columns="id int PRIMARY KEY, v text"):
    sql(f"CREATE TABLE {table} ({columns}); CREATE PUBLICATION {table} FOR TABLE {table}")
    return f"PUBLICATION {table}"


def ids(broker, table):
    return [event["after"]["id"] for event in broker.events(table)]


def send_through_election(table, broker, options, is_copy):
    """The leader stores a batch and dies before it answers. Its successor comes after the worker has reported that."""
    rows, publication, log, started = max(4000, 10_000 * ROUNDS), publish(table), broker.logs[f"t.public.{table}"], []
    fill = f"""INSERT INTO {table} SELECT n, (SELECT string_agg(md5(n || '.' || k), '') FROM generate_series(1, 12) k)
               FROM generate_series(1, {rows}) n"""

    def append(*batch, store=broker.append):
        code = store(*batch)
        if not code and not started and len(log) > rows // 3:
            started.append(time.monotonic())
            broker.leaderless = {batch[1]}
            return kafka.NO_ANSWER
        return code

    broker.append = append
    if is_copy:
        sql(fill)
    with subscription(broker.url, f"copy_data = {is_copy}, {options}", publication):
        if not is_copy:
            sql(fill)
        until_error("has no leader")
        time.sleep(max(0, started[0] + ROUNDS - time.monotonic()))
        broker.leaderless, seconds = set(), time.monotonic() - started[0]
        until(STATUS, [("following", rows, 0)])
    counts = Counter(ids(broker, table))
    print(f"{table}: {rows} rows, {len(log)} messages, {len(counts)} keys, {seconds:.1f} s without a leader")
    assert counts == Counter(range(1, rows + 1))
    assert broker.seen[kafka.MESSAGE_TOO_LARGE] > 0 and broker.seen["duplicate"] > 0


@check
def a_first_copy_sends_each_row_once_through_a_size_limit_and_an_election():
    send_through_election("copied", StrictBroker(1, message_max=262_144), "compression = gzip", is_copy=True)


@check
def changes_are_sent_once_through_an_election_that_outlasts_the_senders_timeout():
    sql("ALTER ROLE CURRENT_USER SET wal_sender_timeout = '1s'")
    send_through_election("changed", StrictBroker(3, message_max=262_144), "compression = none", is_copy=False)
    sql("ALTER ROLE CURRENT_USER RESET wal_sender_timeout")


@check
def a_row_that_cannot_fit_stops_the_worker_until_it_fits_or_is_set_aside():
    broker = StrictBroker(message_max=20_000)
    publish("wide")
    sql("INSERT INTO wide VALUES (1, ''), (2, noise(2, 64000)), (3, repeat('x', 2000000))")
    sql("CREATE PUBLICATION everything FOR ALL TABLES; TRUNCATE copied, changed")
    with subscription(broker.url, "tombstones = true", "PUBLICATION everything"):
        until_error('key {"id":2}', "max.message.bytes", "SET (dead_letter")
        until("SELECT errors > 2 FROM cairn_subscription", [(True,)])
        equal(ids(broker, "wide"), [1])
        broker.message_max = 50_000
        until(STATUS, [("following", 3, 0)])
        equal(ids(broker, "wide"), [1, 2, 3])

        sql("INSERT INTO wide VALUES (4, noise(4, 128000)), (5, ''), (6, noise(6, 128000)), (7, '')")
        until_error('key {"id":4}')
        sql("ALTER SUBSCRIPTION s SET (dead_letter = 'unsent')")
        until(lambda: ids(broker, "wide"), [1, 2, 3, 5, 7])
        letters = sql("SELECT topic, key, value, sqlstate FROM unsent ORDER BY key")
        stored = [(topic, key, json.loads(value)["after"]["v"], state) for topic, key, value, state in letters]
        values = sql("SELECT id, v FROM wide WHERE id IN (4, 6) ORDER BY id")
        equal(stored, [("t.public.wide", b'{"id":%d}' % id, v, "54000") for id, v in values])
        # The dead letters are published too, and must not be sent.
        sql("INSERT INTO wide VALUES (8, '')")
        until(lambda: ids(broker, "wide")[-1], 8)
        until("SELECT state, rejected, (SELECT count(*) FROM unsent) FROM cairn_subscription", [("following", 2, 2)])
    sql("DROP PUBLICATION everything")


@check
def a_message_that_may_have_been_stored_does_not_lend_its_sequence_number():
    broker, publication, faults = StrictBroker(), publish("doubted"), deque([kafka.TIMED_OUT])

    def lower_limit_after_first_attempt(_):
        if faults:
            return faults.popleft()
        broker.message_max = 1000

    broker.fault = lower_limit_after_first_attempt
    with subscription(broker.url, "copy_data = false, dead_letter = 'doubted_letter'", publication):
        sql("INSERT INTO doubted VALUES (1, noise(1, 6400))")
        until("SELECT rejected FROM cairn_subscription", [(1,)])
        sql("INSERT INTO doubted VALUES (2, '')")
        until(lambda: ids(broker, "doubted"), [1, 2])


@check
def requests_stay_below_the_brokers_limit():
    broker, publication = StrictBroker(8, request_max=10_000), publish("requested")
    sql("INSERT INTO requested SELECT n, noise(n, 320) FROM generate_series(1, 300) n")
    sql("UPDATE requested SET v = noise(id, 64000) WHERE id = 70")
    with subscription(broker.url, "dead_letter = 'unrequested'", publication):
        until_error("socket.request.max.bytes")
        sql("ALTER SUBSCRIPTION s SET (max_request_size = 10000)")
        until(lambda: sorted(set(ids(broker, "requested"))), [n for n in range(1, 301) if n != 70])
        equal(sql("SELECT key, error ~ 'max_request_size' FROM unrequested"), [(b'{"id":70}', True)])
        for option in ("max_request_size = 10", "max_request_size = '1MB'", "compression = xz"):
            assert refusal(f"ALTER SUBSCRIPTION s SET ({option})").startswith("22023")


@check
def errors_and_quotas_repeat_and_reorder_nothing():
    broker, publication = StrictBroker(message_max=4000), publish("retried")
    codes = [
        kafka.NOT_LEADER,
        kafka.NOT_ENOUGH_REPLICAS,
        kafka.STORAGE_ERROR,
        kafka.NOT_AUTHORIZED,
        *kafka.AFTER_APPEND,
    ]
    faults = deque(fault for code in codes for fault in (None, None, code))
    broker.throttle_ms, broker.fault = 20, lambda _: faults.popleft() if faults else None
    sql("INSERT INTO retried SELECT n, '' FROM generate_series(1, 300) n")
    with subscription(broker.url, "compression = none", publication):
        until(STATUS, [("following", 300, 0)])
    equal(ids(broker, "retried"), list(range(1, 301)))
    equal((len(faults), broker.seen["early"]), (0, 0))
    assert broker.seen["duplicate"] > 0


@check
def a_topic_that_is_recreated_with_fewer_partitions_gets_the_next_changes():
    broker, publication = StrictBroker(4), publish("shrunk")
    sql("INSERT INTO shrunk VALUES (0)")
    with subscription(broker.url, "copy_data", publication):
        until(STATUS, [("following", 1, 0)])
        broker.count = 1
        sql("INSERT INTO shrunk SELECT generate_series(1, 20)")
        until(lambda: set(ids(broker, "shrunk")), set(range(21)))


@check
def a_refusal_gives_its_remedy_and_can_disable_the_subscription():
    broker, publication = StrictBroker(), publish("keyless", "id int")
    broker.is_compacted = True
    sql("INSERT INTO keyless VALUES (1)")
    with subscription(broker.url, "disable_on_error = true", publication):
        until("SELECT state FROM cairn_subscription", [("disabled",)])
        until_error("InvalidRecord", "primary key")


@check
def a_topic_name_that_is_too_long_is_explained():
    broker, publication = StrictBroker(), publish("я" * 31)
    with subscription(broker.url + "t" * 60, "copy_data", publication):
        sql(f"INSERT INTO {'я' * 31} VALUES (1)")
        until_error("249 characters")


@check
def a_batch_that_has_grown_too_old_gets_a_new_timestamp():
    broker, publication, deadline = StrictBroker(), publish("aged"), []
    broker.before_max_ms = 3000
    sql("INSERT INTO aged SELECT generate_series(1, 10)")

    def store_without_an_answer(_):
        deadline.append(time.monotonic() + 3.5)
        return kafka.TIMED_OUT if time.monotonic() < deadline[0] else None

    broker.fault = store_without_an_answer
    with subscription(broker.url, "copy_data", publication):
        until(STATUS, [("following", 10, 0)])
        assert broker.seen[kafka.INVALID_TIMESTAMP] > 0
        broker.skew_ms = -2 * broker.after_max_ms
        sql("INSERT INTO aged VALUES (11)")
        until_error("InvalidTimestamp", "clocks")
        broker.skew_ms = 0
        until(lambda: ids(broker, "aged"), list(range(1, 12)))


@check
def a_connection_that_the_broker_has_closed_as_idle_needs_no_new_worker():
    broker, publication = StrictBroker(message_max=1000), publish("idle")
    broker.idle_max = 1
    sql("INSERT INTO idle VALUES (0)")
    with subscription(broker.url, "dead_letter = 'idle_letter'", publication):
        until(STATUS, [("following", 1, 0)])
        time.sleep(2)
        sql("INSERT INTO idle VALUES (1, noise(1, 6400))")
        until(STATUS, [("following", 1, 1)])
        equal(sql("SELECT errors FROM cairn_subscription"), [(0,)])


@check
def a_leader_that_has_missed_its_deposition_is_left():
    old, new, publication = StrictBroker(), StrictBroker(), publish("deposed")
    old.cluster = new.cluster = [old, new]
    new.leader, new.logs, new.producers = old, old.logs, old.producers
    sql("INSERT INTO deposed VALUES (0)")
    with subscription(old.url, "copy_data", publication):
        until(STATUS, [("following", 1, 0)])
        new.leader, old.fault = new, lambda _: kafka.NOT_ENOUGH_REPLICAS
        sql("INSERT INTO deposed VALUES (1)")
        until(lambda: ids(new, "deposed"), [0, 1])


@check
def a_delayed_write_of_a_stopped_sink_is_fenced():
    broker, publication = StrictBroker(), publish("stock", "id int PRIMARY KEY, n int")
    broker.delayed = delayed = []

    def newest():
        return [event["after"]["n"] for event in broker.events("stock")[-1:]]

    with subscription(broker.url, "copy_data = 0", publication):
        sql("INSERT INTO stock VALUES (1, 1)")
        until(lambda: bool(delayed), True)
        sql("ALTER SUBSCRIPTION s SET PUBLICATION stock")  # This waits for the worker to end.
        broker.delayed = None
        sql("UPDATE stock SET n = 2")
        until(newest, [2])
        equal(broker.append(*delayed[0]), kafka.INVALID_EPOCH)
        # After the data directory has been replaced by an older copy, the brokers know a later epoch.
        broker.producers = {place: (30_000, recent) for place, (_, recent) in broker.producers.items()}
        sql("UPDATE stock SET n = 3")
        until(newest, [3])
        # A broker before Kafka 2.5 forgets a producer whose messages have expired.
        faults = [kafka.UNKNOWN_PRODUCER]
        broker.fault = lambda _: faults.pop() if faults else None
        sql("UPDATE stock SET n = 4")
        until(newest, [4])
        equal(len(broker.producers), 3)


main("Kafka delivery")
