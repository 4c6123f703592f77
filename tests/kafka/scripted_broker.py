"""A broker that serves given record batches, for what the mock cluster lacks: aborted transactions, compaction,
deleted offsets, new partitions, unclean elections, corruption, TLS and SASL. It speaks the oldest
versions that Cairn accepts, or the oldest with leader epochs."""

import hashlib
import hmac
import io
import socketserver
import threading
import time
from base64 import b64decode, b64encode
from struct import calcsize, pack, unpack

TRANSACTIONAL, CONTROL, APPEND_TIME = 0x10, 0x20, 0x08
UNKNOWN_PARTITION, INVALID_TOPIC, FENCED_LEADER_EPOCH = 3, 17, 74
TOPIC_NAME_MAX = 249
USER, PASSWORD = b"a,b", b"s@cret"


def varint(number):
    number, encoded = (number << 1) ^ (number >> 63), b""
    while number > 127:
        number, encoded = number >> 7, encoded + bytes([number & 127 | 128])
    return encoded + bytes([number])


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def batch(first, last, values, flags=0, producer=-1, key=b"", compress=bytes, epoch=0):
    """Encodes a batch whose `values` are a dictionary by offset. It was created at 1 s and appended at 2 s."""
    records = b""
    for offset, value in values.items():
        record = b"\0\0" + varint(offset - first) + varint(len(key)) + key + varint(len(value)) + value + b"\0"
        records += varint(len(record)) + record
    body = pack(">hiqqqhii", flags, last - first, 1000, 2000, producer, 0, 0, len(values)) + compress(records)
    return last, pack(">qiibI", first, len(body) + 9, epoch, 2, crc32c(body)) + body


def marker(offset, producer, commits):
    return batch(offset, offset, {offset: bytes(6)}, TRANSACTIONAL | CONTROL, producer, pack(">hh", 0, commits))


def string(data):
    return pack(">h", len(data)) + data


def blob(data):
    return pack(">i", len(data)) + data


def array(items):
    return pack(">i", len(items)) + b"".join(items)


class Broker(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, batches, aborted=(), tls=None, mechanism=None, handler=None):
        """An aborted transaction is its producer, its first offset and that of its marker."""
        super().__init__(("127.0.0.1", 0), handler or Connection)
        self.partitions, self.aborted, self.tls, self.mechanism = [batches], aborted, tls, mechanism
        self.earliest, self.batches_per_fetch, self.connections = 0, 100, 0
        # Kafka's `socket.request.max.bytes` and `connections.max.idle.ms`, the latter in seconds.
        self.request_max, self.idle_max = 104_857_600, 600
        # The brokers that this one reports, and the one of them that it takes for the leader.
        self.cluster, self.leader = [self], self
        # The answers to the next requests for metadata lack the topic.
        self.unaware_answers = 0
        # If this is a number, the broker reports it and refuses requests for other epochs.
        self.leader_epoch = None
        self.url = f"kafka://127.0.0.1:{self.server_address[1]}/t"
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Connection(socketserver.BaseRequestHandler):
    def handle(self):
        self.server.connections += 1
        self.is_logged_in, self.transcript = not self.server.mechanism, None
        self.has_epochs = self.server.leader_epoch is not None
        self.calls = self.offered()
        self.request.settimeout(self.server.idle_max)
        try:
            stream = self.server.tls.wrap_socket(self.request, server_side=True) if self.server.tls else self.request
            requests = stream.makefile("rb")
            while length := requests.read(4):
                if unpack(">i", length)[0] > self.server.request_max:
                    return  # Kafka gives no answer either.
                self.body = io.BytesIO(requests.read(*unpack(">i", length)))
                key, version, correlation, client = self.take(">hhih")
                self.body.read(client)
                assert version == self.calls[key][0] and (self.is_logged_in or key > 3)
                stream.sendall(blob(pack(">i", correlation) + self.calls[key][1]()))
        except OSError:
            return  # The client has left, or was idle.

    def offered(self):
        """Returns the version and the method of each request."""
        calls = {1: (4, self.fetch), 2: (2, self.list_offsets), 3: (4, self.metadata)}
        calls |= {17: (1, self.handshake), 18: (0, self.versions), 36: (0, self.authenticate)}
        if self.has_epochs:
            calls |= {1: (9, self.fetch_in_epoch), 3: (7, self.metadata), 23: (2, self.end_of_epoch)}
        return calls

    def take(self, layout):
        return unpack(layout, self.body.read(calcsize(layout)))

    def end(self, partition):
        return self.server.partitions[partition][-1][0] + 1

    def versions(self):
        return bytes(2) + array([pack(">hhh", key, version, version) for key, (version, _) in self.calls.items()])

    def metadata(self):
        ports = enumerate(broker.server_address[1] for broker in self.server.cluster)
        brokers = [pack(">i", node) + string(b"127.0.0.1") + pack(">ih", port, -1) for node, port in ports]
        name = self.body.read(*self.take(">h")) if self.take(">i") == (1,) else b""
        partitions = [] if self.server.unaware_answers else self.partition_metadata()
        self.server.unaware_answers = max(0, self.server.unaware_answers - 1)
        code = INVALID_TOPIC if len(name) > TOPIC_NAME_MAX else 0 if partitions else UNKNOWN_PARTITION
        topic = pack(">h", code) + string(name) + b"\0" + array(partitions)
        return bytes(4) + array(brokers) + string(b"scripted") + pack(">i", 0) + array([topic])

    def leader(self):
        return self.server.cluster.index(self.server.leader)

    def partition_metadata(self):
        replicas = pack(">iiii", self.server.leader_epoch, 0, 0, 0) if self.has_epochs else bytes(8)
        return [pack(">hii", 0, index, self.leader()) + replicas for index in range(len(self.server.partitions))]

    def list_offsets(self):
        partition, edge = self.take(">16xiq")
        offset = self.server.earliest if edge == -2 else self.end(partition)
        return bytes(4) + array([string(b"t") + array([pack(">ihqq", partition, 0, -1, offset)])])

    def fetch(self):
        wait, self.room, isolation, count = self.take(">4xi4xib7xi")
        self.has_records = False
        assert isolation == 1
        time.sleep(wait / 1000)
        return bytes(4) + array([string(b"t") + array([self.partition(*self.take(">iqi")) for _ in range(count)])])

    def partition(self, index, offset, size_max):
        end, limit = self.end(index), self.server.batches_per_fetch
        batches = [data for last, data in self.server.partitions[index] if last >= offset]
        aborted = [pack(">qq", producer, first) for producer, first, last in self.server.aborted if last >= offset]
        records = b"".join(batches[:limit]) + b"".join(batches[limit:])[:30]
        # Only the first batch of a response may exceed the size limits. A later one that does is left out (KIP-74).
        size_max, first = max(0, min(size_max, self.room)), len(batches[0]) if batches else 0
        records = b"" if self.has_records and first > size_max else records[: max(size_max, first)]
        self.room, self.has_records = self.room - len(records), self.has_records or bool(records)
        return (
            pack(">ihqq", index, not self.server.earliest <= offset <= end, end, end) + array(aborted) + blob(records)
        )

    def fetch_in_epoch(self):
        wait, index, epoch, offset = self.take(">4xi8xx8x7x4xiiq")
        time.sleep(wait / 1000)
        records = b"".join(data for last, data in self.server.partitions[index] if last >= offset)
        end = self.end(index)
        code = FENCED_LEADER_EPOCH if epoch != self.server.leader_epoch else int(offset > end)
        partition = pack(">ihqqq", index, code, end, end, 0) + array([]) + blob(b"" if code else records)
        return bytes(10) + array([string(b"t") + array([partition])])

    def end_of_epoch(self):
        index, wanted = self.take(">11xi4xi")
        epochs = [(*unpack(">i", data[12:16]), last + 1) for last, data in self.server.partitions[index]]
        epoch, end = max((epoch, end) for epoch, end in epochs if epoch <= wanted)
        return bytes(4) + array([string(b"t") + array([pack(">hiiq", 0, index, epoch, end)])])

    def handshake(self):
        offered = string(self.server.mechanism.encode())
        return pack(">h", 0 if self.body.read() == offered else 33) + array([offered])

    def authenticate(self):
        message, answer = self.body.read()[4:], b""
        if self.server.mechanism == "PLAIN":
            self.is_logged_in = message == b"\0" + USER + b"\0" + PASSWORD
        elif not self.transcript:
            assert message.startswith(b"n,,n=a=2Cb,r=")
            challenge = message.split(b",")[-1] + b"more,s=" + b64encode(b"salt") + b",i=4096"
            self.transcript = message[3:] + b"," + challenge + b","
            return pack(">hh", 0, -1) + blob(challenge)
        else:
            digest, (last, proof) = "sha" + self.server.mechanism[-3:], message.split(b",p=")
            salted, transcript = hashlib.pbkdf2_hmac(digest, PASSWORD, b"salt", 4096), self.transcript + last
            key = hmac.digest(salted, b"Client Key", digest)
            signature = hmac.digest(hashlib.new(digest, key).digest(), transcript, digest)
            self.is_logged_in = bytes(a ^ b for a, b in zip(signature, b64decode(proof))) == key
            answer = b"v=" + b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), transcript, digest))
        return pack(">h", 0 if self.is_logged_in else 58) + string(b"wrong password") + blob(answer)
