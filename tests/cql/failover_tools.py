"""cqlsh and the mapper stay open through a failover. See `survives_a_failover` in tests/e2e/cql.rs."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from cassandra import DriverException
from cassandra.cluster import NoHostAvailable
from cassandra.cqlengine import columns, connection, management
from cassandra.cqlengine.models import Model
from checks import equal
from common import HOST, PORT, eventually


class Note(Model):
    id = columns.Text(primary_key=True)


def save(name: str) -> bool:
    try:
        return Note.create(id=name).id == name
    except (DriverException, NoHostAvailable):
        return False


def saved() -> set[str]:
    return {note.id for note in Note.objects}


os.environ["CQLENG_ALLOW_SCHEMA_MANAGEMENT"] = "1"
connection.setup([HOST], "notes", port=PORT, connect_timeout=60, control_connection_timeout=60)
connection.get_session().default_timeout = 120
connection.get_cluster().max_schema_agreement_wait = 120
management.create_keyspace_simple("notes", 3)
management.sync_table(Note)
# cqlsh uses only the instance that it is given, so it connects to one that survives.
follower = next(host.address for host in connection.get_cluster().metadata.all_hosts() if host.address != HOST)
command = [Path(sys.executable).with_name("cqlsh"), follower, str(PORT), "--connect-timeout=60", "--request-timeout=60"]
with tempfile.TemporaryDirectory() as home:
    Path(home, "in.csv").write_text("cqlsh after\n")
    shell = subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=sys.stderr, text=True, cwd=home, env=os.environ | {"HOME": home}
    )
    print("USE notes; INSERT INTO note (id) VALUES ('cqlsh before');", file=shell.stdin, flush=True)
    assert save("mapper before")
    eventually(saved, {"cqlsh before", "mapper before"})
    print("ready", flush=True)
    eventually(lambda: os.path.exists(os.environ["KILLED"]) and save("mapper after"), True)
    shell.communicate(
        """SELECT count(*) FROM note;
        COPY note FROM 'in.csv' WITH NUMPROCESSES = 1; COPY note TO 'out.csv' WITH NUMPROCESSES = 1;\n"""
    )
    equal(shell.returncode, 0)
    equal(saved(), {"cqlsh before", "mapper before", "cqlsh after", "mapper after"})
    equal(set(Path(home, "out.csv").read_text().splitlines()), saved())
