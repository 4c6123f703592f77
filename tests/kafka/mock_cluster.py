"""librdkafka's mock cluster, with three brokers on loopback ports.

As a program, it prints its address and then answers each line of its input with one line:
`produce N` appends the next N numbers to the topic `numbers`, and `read TOPIC` lists the `n` of each change.
"""

import ctypes
import itertools
import json
import sys
from pathlib import Path

import confluent_kafka as kafka

PRODUCE, FETCH = 0, 1

# The Python package bundles the library, but does not expose the controls of the mock cluster.
library = ctypes.CDLL(next(Path(kafka.__file__).parents[1].glob("confluent_kafka.libs/librdkafka*")))
library.rd_kafka_new.restype = library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p


class MockCluster:
    def __init__(self):
        client = ctypes.c_void_p(library.rd_kafka_new(0, None, ctypes.create_string_buffer(200), ctypes.c_size_t(200)))
        self.handle = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(client, 3))
        self.address = library.rd_kafka_mock_cluster_bootstraps(self.handle).decode()
        self.producers = {}

    def control(self, function, *arguments):
        assert getattr(library, f"rd_kafka_mock_{function}")(self.handle, *arguments) == 0

    def create(self, topic, partitions=1):
        """Creates a topic and returns its URL."""
        self.control("topic_create", topic.encode(), partitions, 3)
        return f"kafka://{self.address}/{topic}"

    def fail_next(self, request, codes):
        array = (ctypes.c_int * len(codes))(*codes)
        library.rd_kafka_mock_push_request_errors_array(self.handle, request, ctypes.c_size_t(len(codes)), array)

    def produce(self, topic, messages, compression="none", **fields):
        """A message is a value or a pair of key and value. Dictionaries are sent as JSON."""
        if compression not in self.producers:
            settings = {"compression.type": compression, "partitioner": "murmur2_random"}
            self.producers[compression] = kafka.Producer({"bootstrap.servers": self.address, **settings})
        producer, errors = self.producers[compression], []
        for message in messages:
            pair = message if isinstance(message, tuple) else (None, message)
            key, value = (json.dumps(part) if isinstance(part, dict) else part for part in pair)
            producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error), **fields)
        assert producer.flush(120) == 0 and not any(errors)

    def consumer(self, group="test"):
        settings = {"enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
        settings["auto.offset.reset"] = "earliest"  # The mock cluster retains only 5 MB of a partition.
        return kafka.Consumer({"bootstrap.servers": self.address, "group.id": group, "check.crcs": True, **settings})

    def read(self, topic, start=0):
        """Returns the messages that the topic has now."""
        consumer, messages = self.consumer(), []
        unfinished = set(consumer.list_topics(timeout=120).topics[topic].partitions)
        consumer.assign([kafka.TopicPartition(topic, partition, start) for partition in unfinished])
        while unfinished:
            message = consumer.poll(120)
            if message.error():
                assert message.error().code() == kafka.KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
            else:
                messages.append(message)
        consumer.close()
        return messages


if __name__ == "__main__":
    cluster, numbers, changes = MockCluster(), itertools.count(), []
    cluster.create("numbers", 6)
    cluster.create("out.public.number")
    print(cluster.address, flush=True)
    for command, argument in map(str.split, sys.stdin):
        if command == "produce":
            cluster.produce("numbers", [(str(n), {"n": n}) for n in itertools.islice(numbers, int(argument))])
            print(flush=True)
        else:
            changes += [json.loads(message.value())["after"]["n"] for message in cluster.read(argument, len(changes))]
            print(*changes, flush=True)
