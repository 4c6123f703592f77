"""Connections for the CQL checks. CQL_HOST and CQL_PORT select the server, and libpq's variables its SQL port."""

import os
import time
from collections.abc import Callable
from typing import Any

import psycopg
from cassandra import InvalidRequest
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, Session
from cassandra.query import SimpleStatement, Statement

HOST, PORT = os.environ["CQL_HOST"], int(os.environ["CQL_PORT"])
REPLICATION = "replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
Rows = list[tuple[Any, ...]]


def connect(keyspace: str | None = None, **options: Any) -> Session:
    """Connects with timeouts that suit a loaded machine, and creates and uses a keyspace."""
    profiles = {EXEC_PROFILE_DEFAULT: ExecutionProfile(request_timeout=120)}
    cluster = Cluster(
        [HOST], PORT, execution_profiles=profiles, connect_timeout=60, control_connection_timeout=60, **options
    )
    session = cluster.connect(wait_for_all_pools=True)
    if keyspace:
        session.execute(f"CREATE KEYSPACE IF NOT EXISTS {keyspace} WITH {REPLICATION}")
        session.set_keyspace(keyspace)
    return session


def run(session: Session, script: str, page: int = 5000) -> Rows:
    """Runs statements that are separated by semicolons, and returns the rows of the last."""
    for text in script.split(";"):
        rows = [tuple(row) for row in session.execute(SimpleStatement(text, fetch_size=page))]
    return rows


def sql(text: str) -> Rows:
    with psycopg.connect(autocommit=True) as connection:
        cursor = connection.execute(text)
        return cursor.fetchall() if cursor.description else []


def refused(session: Session, text: str | Statement, message: str, kind: type[Exception] = InvalidRequest) -> None:
    try:
        session.execute(text)
    except kind as error:
        assert message in str(error), f"{text}: {error}"
    else:
        raise AssertionError(f"{text} has succeeded")


def eventually(read: Callable[[], object], expected: object) -> None:
    deadline = time.monotonic() + 60
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"found {found!r}, expected {expected!r}"
        time.sleep(0.1)
