"""A broker that stores produced batches under Kafka's rules, which librdkafka's mock cluster does not enforce: the
sizes of batches and requests, timestamps, quotas, producer epochs and sequence numbers. It can also fail a write or
lose a leader.
"""

import gzip
import io
import itertools
import json
import threading
import time
from collections import Counter, defaultdict, deque
from struct import pack, unpack

from scripted_broker import UNKNOWN_PARTITION, Broker, Connection, array, string

LEADER_NOT_AVAILABLE, NOT_LEADER, TIMED_OUT, MESSAGE_TOO_LARGE, NOT_ENOUGH_REPLICAS = 5, 6, 7, 10, 19
NOT_ENOUGH_REPLICAS_AFTER_APPEND, NOT_AUTHORIZED, OUT_OF_ORDER, INVALID_EPOCH, STORAGE_ERROR = 20, 29, 45, 47, 56
INVALID_TIMESTAMP, UNKNOWN_PRODUCER, INVALID_RECORD = 32, 59, 87
# A fault that stores the batch, and then closes the connection.
NO_ANSWER = "no answer"
AFTER_APPEND = {TIMED_OUT, NOT_ENOUGH_REPLICAS_AFTER_APPEND, NO_ANSWER}
HEADER_BYTES = 61


def read_varint(stream):
    number = 0
    for shift in itertools.count(0, 7):
        (byte,) = stream.read(1)
        number |= (byte & 127) << shift
        if byte < 128:
            return (number >> 1) ^ -(number & 1)


def read_bytes(stream):
    length = read_varint(stream)
    return None if length < 0 else stream.read(length)


def decode(records):
    """Returns the keys and values of one batch, which is uncompressed or has gzip."""
    length, codec, last, count = unpack(">8xi9xhi30xi", records[:HEADER_BYTES])
    assert length == len(records) - 12 and last == count - 1 and codec in (0, 1)
    stream, messages = io.BytesIO((gzip.decompress if codec else bytes)(records[HEADER_BYTES:])), []
    for index in range(count):
        record = io.BytesIO(read_bytes(stream)[1:])
        _timestamp, offset = read_varint(record), read_varint(record)
        assert offset == index
        messages.append((read_bytes(record), read_bytes(record)))
    return messages


class StrictBroker(Broker):
    """All topics have the same partitions and limits. The defaults are Kafka's."""

    def __init__(self, partitions=1, message_max=1_048_588, request_max=104_857_600):
        self.count, self.message_max, self.throttle_ms, self.is_compacted = partitions, message_max, 0, False
        self.leaderless, self.producer_ids, self.lock = set(), itertools.count(100), threading.Lock()
        # The topic's `message.timestamp.before.max.ms` and `after.max.ms`, and how far the broker's clock is ahead.
        self.before_max_ms, self.after_max_ms, self.skew_ms = 2**63 - 1, 3_600_000, 0
        # The messages of each topic, and the epoch and last five batches of each producer in each partition.
        self.logs, self.producers = defaultdict(list), {}
        # This is called with each batch's topic, and returns an error code, `NO_ANSWER` or nothing.
        self.fault = lambda topic: None
        # While this is a list, it receives the arguments of `append`, and the requests get no response.
        self.delayed = None
        # Counts the answers by their code, and also "duplicate" and "early", for requests that ignore a quota.
        self.seen = Counter()
        super().__init__([], handler=StrictConnection)
        self.request_max = request_max

    def events(self, table):
        return [json.loads(value) for _, value in self.logs[f"t.public.{table}"] if value]

    def append(self, topic, partition, records):
        """Returns the error code. Like Kafka, it checks the size and the messages before it looks for a duplicate."""
        if partition in self.leaderless or self.leader is not self:
            return NOT_LEADER
        if partition >= self.count:
            return UNKNOWN_PARTITION
        if len(records) > self.message_max:
            return MESSAGE_TOO_LARGE
        (producer, epoch, first), messages = unpack(">qhi", records[43:57]), decode(records)
        if self.is_compacted and any(key is None for key, _ in messages):
            return INVALID_RECORD
        ages = [time.time() * 1000 + self.skew_ms - timestamp for timestamp in unpack(">qq", records[27:43])]
        if not all(-self.after_max_ms <= age <= self.before_max_ms for age in ages):
            return INVALID_TIMESTAMP
        sequences = (first, first + len(messages) - 1)
        known, recent = self.producers.get((topic, partition, producer), (None, ()))
        if known is not None and epoch < known:
            return INVALID_EPOCH
        if epoch == known and sequences in recent:
            self.seen["duplicate"] += 1
            return 0
        if known is not None and first != (recent[-1][1] + 1 if epoch == known else 0):
            return OUT_OF_ORDER
        self.producers[topic, partition, producer] = epoch, deque([*(recent if epoch == known else ()), sequences], 5)
        self.logs[topic] += messages
        return 0


class StrictConnection(Connection):
    muted_until = 0

    def offered(self):
        return {0: (7, self.produce), 3: (4, self.metadata), 18: (0, self.versions), 22: (0, self.init_producer_id)}

    def partition_metadata(self):
        present, absent = (0, self.leader()), (LEADER_NOT_AVAILABLE, -1)
        leaders = [absent if n in self.server.leaderless else present for n in range(self.server.count)]
        return [pack(">hii", code, index, leader) + bytes(8) for index, (code, leader) in enumerate(leaders)]

    def init_producer_id(self):
        return pack(">ihqh", 0, 0, next(self.server.producer_ids), 0)

    def produce(self):
        server, answers = self.server, []
        server.seen["early"] += time.monotonic() < self.muted_until
        acks, topics, length = self.take(">2xh4xih")
        assert (acks, topics) == (-1, 1)
        topic = self.body.read(length)
        for _ in range(*self.take(">i")):
            partition, length = self.take(">ii")
            with server.lock:
                code = self.store(topic.decode(), partition, self.body.read(length))
                server.seen[code] += 1
            if code == NO_ANSWER:
                raise ConnectionError
            answers.append(pack(">ihqqq", partition, code, 0, -1, 0))
        throttle_ms = server.throttle_ms
        self.muted_until = time.monotonic() + throttle_ms / 1000
        return array([string(topic) + array(answers)]) + pack(">i", throttle_ms)

    def store(self, *batch):
        if (delayed := self.server.delayed) is not None:
            delayed.append(batch)
            return NO_ANSWER
        fault = self.server.fault(batch[0])
        if fault and fault not in AFTER_APPEND:
            return fault
        return self.server.append(*batch) or fault or 0
