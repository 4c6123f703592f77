"""Subscriptions that read from a scripted broker."""

import gzip
import ssl
import subprocess
import tempfile
import time

from checks import check, equal, main
from database import refusal, sql, subscription, until, until_error
from scripted_broker import APPEND_TIME, TRANSACTIONAL, Broker, batch, blob, marker

OPTIONS = "format = raw, into = 'message', timestamp_column = 'at'"
sql("CREATE TABLE message (id serial, value text, at timestamptz)")


def reading(url, options=""):
    sql("TRUNCATE message")
    return subscription(url, OPTIONS + options)


def until_read(values):
    until("SELECT string_agg(value, '' ORDER BY id) FROM message", [(values,)])


def refused(url):
    return refusal(f"CREATE SUBSCRIPTION s CONNECTION '{url}' WITH ({OPTIONS})")


@check
def aborted_transactions_markers_and_gaps_are_skipped():
    batches = [
        batch(0, 0, {0: b"a"}, TRANSACTIONAL, 7),
        marker(1, 7, commits=True),
        batch(2, 3, {2: b"X", 3: b"X"}, TRANSACTIONAL, 7),
        batch(4, 4, {4: b"b"}, TRANSACTIONAL, 8),
        batch(5, 5, {5: b"X"}, TRANSACTIONAL, 7),
        marker(6, 8, commits=True),
        batch(7, 7, {7: b"X"}, TRANSACTIONAL, 8),
        marker(8, 8, commits=False),
        marker(9, 7, commits=False),
        batch(10, 10, {10: b"c"}, TRANSACTIONAL, 7),
        batch(20, 29, {22: b"d", 25: b"e"}),
        batch(30, 39, {}),
        marker(40, 7, commits=True),
    ]
    broker = Broker(batches, aborted=[(8, 7, 8), (7, 2, 9)])
    for size, start, expected in [(100, 0, "abcde"), (1, 0, "abcde"), (3, 3, "bcde"), (1, 23, "e")]:
        broker.batches_per_fetch = size
        with reading(broker.url, f", skip_to = '0:{start}'"):
            until("SELECT lag FROM cairn_subscription", [(0,)])
            until_read(expected)


def java_snappy(data):
    blocks = [bytes([len(part), (len(part) - 1) << 2]) + part for part in (data[:3], data[3:])]
    return b"\x82SNAPPY\0" + b"\0\0\0\1" * 2 + b"".join(map(blob, blocks))


@check
def new_partitions_are_read_from_their_beginning():
    broker = Broker([batch(0, 0, {0: b"X"})])
    with reading(broker.url, ", start = latest"):
        until("SELECT lag FROM cairn_subscription", [(0,)])
        broker.partitions.append([batch(0, 0, {0: b"a"}, 2, compress=java_snappy), batch(1, 1, {1: b"b"}, APPEND_TIME)])
        until("SELECT value, extract(epoch FROM at) FROM message ORDER BY id", [("a", 1), ("b", 2)])


@check
def lost_and_unreadable_batches_stop_the_worker_with_a_remedy():
    corrupt = (1, batch(1, 1, {1: b"X"})[1][:-2] + b"Y\0")
    huge = batch(2, 4, {2: bytes(65 << 20)}, 1, compress=gzip.compress)
    cut_short = batch(5, 5, {5: b"X"}, compress=lambda records: records[:-1])
    broker = Broker([batch(0, 0, {0: b"a"}), corrupt, huge, cut_short, batch(6, 6, {6: b"b"})])

    def skip(cause, offset):
        until_error(cause, f"SET (skip_to = '0:{offset}')")
        sql(f"ALTER SUBSCRIPTION s SET (skip_to = '0:{offset}')")

    with reading(broker.url):
        skip("redundancy check", 2)
        skip("exceeds 64 MiB", 5)
        skip("messages is malformed", 6)
        until_read("ab")
        broker.earliest = 9
        broker.partitions = [[batch(9, 9, {9: b"c"})]]
        skip("offsets 7 to 8", 9)
        until_read("abc")
        broker.partitions = [[batch(0, 0, {0: b"X"})]]
        until_error("beyond the end")
    broker.partitions = []
    assert refused(broker.url).startswith("42704")


def elect(broker: Broker, *runs: str) -> None:
    """Starts a new epoch. Each run has the messages that the leader's log has of one epoch."""
    letters = [(letter, epoch) for epoch, run in enumerate(runs) for letter in run]
    broker.leader_epoch = len(runs) - 1
    broker.partitions = [[batch(at, at, {at: own.encode()}, epoch=epoch) for at, (own, epoch) in enumerate(letters)]]


@check
def messages_that_replace_lost_ones_are_read():
    broker = Broker([])
    elect(broker, "abcd")
    with reading(broker.url):
        until_read("abcd")
        sql("ALTER SUBSCRIPTION s DISABLE")
        elect(broker, "ab", "efg")
        sql("ALTER SUBSCRIPTION s ENABLE")
        until_read("abcdefg")
        elect(broker, "ab", "e", "hijk")
        until_read("abcdefghijk")
        elect(broker, "ab", "e", "hijk", "l")
        until_read("abcdefghijkl")


@check
def a_leader_that_returns_with_unread_messages_of_an_old_epoch_is_followed() -> None:
    broker = Broker([])
    elect(broker, "ab", "", "cde")
    with reading(broker.url):
        until_read("abcde")
        elect(broker, "a", "fg", "", "hij")
        until_read("abcdefghij")
        sql("ALTER SUBSCRIPTION s DISABLE")
        elect(broker, "a", "fgkl", "", "", "mn")
        sql("ALTER SUBSCRIPTION s ENABLE")
        until_read("abcdefghijklmn")


@check
def an_election_before_the_first_message_skips_none() -> None:
    for options in (", start = latest", ", skip_to = '0:3'"):
        broker = Broker([])
        elect(broker, "XXX")
        with reading(broker.url, options):
            until("SELECT lag FROM cairn_subscription", [(0,)])
            elect(broker, "X", "abcd")
            until_read("abcd")


@check
def a_leader_that_has_missed_its_deposition_is_left():
    old, new = Broker([]), Broker([])
    old.cluster = new.cluster = [old, new]
    elect(old, "ab")
    elect(new, "ab", "cd")
    with reading(old.url):
        until_read("abcd")
        # The next metadata comes from the old leader again.
        time.sleep(14)
        elect(new, "ab", "cde")
        until_read("abcde")
        equal(sql("SELECT errors FROM cairn_subscription"), [(0,)])


@check
def a_broker_that_does_not_know_the_topic_yet_disables_nothing():
    broker = Broker([batch(0, 0, {0: b"a"})])
    with reading(broker.url, ", disable_on_error = true"):
        until_read("a")
        broker.unaware_answers = 3
        until(lambda: broker.unaware_answers, 0)
        broker.partitions[0].append(batch(1, 1, {1: b"b"}))
        until_read("ab")


@check
def batches_above_the_size_limits_of_a_fetch_are_read_and_an_incomplete_one_is_reported():
    large = batch(0, 0, {0: b"b" * (1 << 20)})
    broker = Broker([batch(0, 0, {0: b"a"})])
    broker.partitions += [[large], [large]]
    with reading(broker.url):
        until("SELECT count(*) FROM message", [(3,)])
        broker.batches_per_fetch = 0
        broker.partitions[0].append(batch(1, 1, {1: b"c"}))
        until_error("incomplete batch at offset 1 of partition 0")
        broker.batches_per_fetch = 1
        until("SELECT count(*) FROM message", [(4,)])


@check
def connect_false_contacts_no_broker():
    broker = Broker([batch(0, 0, {0: b"a"})])
    with reading(broker.url, ", connect = false"):
        equal((sql("SELECT subenabled FROM pg_subscription"), broker.connections), ([(False,)], 0))
        sql("ALTER SUBSCRIPTION s ENABLE")
        until_read("a")


@check
def logins_use_tls_and_sasl():
    with tempfile.TemporaryDirectory() as folder:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=broker -days 2"
        request += " -addext subjectAltName=IP:127.0.0.1 -out cert -keyout key"
        subprocess.run(request.split(), cwd=folder, check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{folder}/cert", f"{folder}/key")
        for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]:
            broker = Broker([batch(0, 0, {0: b"a"})], tls=tls, mechanism=mechanism)
            untrusting = broker.url.replace("//", "//a,b:s%40cret@") + "?sslmode=verify-full"
            url = f"{untrusting}&sslrootcert={folder}/cert&sasl_mechanism={mechanism}"
            with reading(url):
                until_read("a")
            assert refused(url.replace("s%40cret", "wrong")).startswith("28P01")
        assert "offers: SCRAM-SHA-512" in refused(url.replace("SHA-512", "SHA-256"))
        assert "certificate" in refused(untrusting)
        assert "sslmode=verify-full" in refused(broker.url)


main("Kafka protocol")
