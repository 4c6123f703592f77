"""PgBouncer between psycopg and the server: its three pool modes, the reset query and tracked settings.

PGBOUNCER names the program.
"""

import os
import pathlib
import pwd
import socket
import subprocess
import tempfile
import time

import psycopg

from checks import check, equal, main

INI = """
[databases]
* = host={host} port={server} user={user}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = any
auth_file = {directory}/users
pool_mode = {mode}
default_pool_size = 2
server_reset_query = DISCARD ALL
ignore_startup_parameters = extra_float_digits
logfile = {directory}/log
"""


class Pool:
    """A pooler that runs in a `with` block."""

    def __init__(self, mode):
        self.directory = pathlib.Path(tempfile.mkdtemp())
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            self.port = free.getsockname()[1]
        where = {"host": os.environ["PGHOST"], "server": os.environ["PGPORT"], "user": os.environ["PGUSER"]}
        ini = INI.format(**where, port=self.port, directory=self.directory, mode=mode)
        (self.directory / "ini").write_text(ini)
        (self.directory / "users").write_text(f'"{os.environ["PGUSER"]}" ""\n')

    def __enter__(self):
        # PgBouncer refuses to run as root. It changes its user itself, because the binary may be in root's home.
        user = []
        if os.getuid() == 0:
            nobody = pwd.getpwnam("nobody")
            user = ["-u", nobody.pw_name]
            for path in [self.directory, *self.directory.iterdir()]:
                os.chown(path, nobody.pw_uid, nobody.pw_gid)
        program = [os.environ.get("PGBOUNCER", "pgbouncer"), *user, str(self.directory / "ini")]
        self.process = subprocess.Popen(program, stderr=subprocess.DEVNULL)
        for _ in range(50):
            try:
                self.connect().close()
                return self
            except psycopg.OperationalError:
                time.sleep(0.2)
        raise AssertionError("the pooler does not answer")

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait()

    def connect(self, **options):
        """A connection through the pool; prepared statements would belong to one server connection."""
        return psycopg.connect(port=self.port, prepare_threshold=None, **options)


@check
def whole_sessions():
    with Pool("session") as pool:
        for number in range(4):
            with pool.connect() as connection:
                connection.execute("create temp table mine (n int)")
                connection.execute("set timezone = 'Asia/Tokyo'")
                equal(connection.execute("select count(*) from mine").fetchone(), (0,), f"client {number}")


@check
def single_transactions():
    with Pool("transaction") as pool:
        clients = [pool.connect(application_name=f"client {number}") for number in range(6)]
        clients[0].execute("create table pb_count (n int)")
        clients[0].commit()
        for client in clients:
            client.execute("insert into pb_count values (1)")
            client.commit()
        found = [client.execute("show application_name").fetchone()[0] for client in clients[:2]]
        equal(found, ["client 0", "client 1"])
        clients[0].rollback()
        clients[1].execute("delete from pb_count")
        clients[1].rollback()
        equal(clients[2].execute("select count(*) from pb_count").fetchone(), (6,))
        clients[2].execute("drop table pb_count")
        clients[2].commit()


@check
def single_statements():
    with Pool("statement") as pool, pool.connect(autocommit=True) as connection:
        equal(connection.execute("select 1 + %s", (1,)).fetchone(), (2,))


main("PgBouncer")
