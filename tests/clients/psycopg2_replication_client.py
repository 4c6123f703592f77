"""psycopg2: follows the table `item` with test_decoding, up to the id in the argument."""

import contextlib
import signal
import sys

import psycopg2
from psycopg2.extras import LogicalReplicationConnection, StopReplication

signal.alarm(120)
cursor = psycopg2.connect("", connection_factory=LogicalReplicationConnection).cursor()
with contextlib.suppress(psycopg2.errors.DuplicateObject):
    cursor.create_replication_slot("python", output_plugin="test_decoding")
cursor.start_replication("python", decode=True)
print("ready", flush=True)
ids = []


def receive(message):
    if message.payload.startswith("table public.item: INSERT"):
        ids.append(message.payload.rsplit(":", 1)[1])
    elif message.payload.startswith("COMMIT"):
        cursor.send_feedback(flush_lsn=message.data_start, force=True)
        if sys.argv[1] in ids:
            raise StopReplication


with contextlib.suppress(StopReplication):
    cursor.consume_stream(receive)
print("\n".join(ids))
