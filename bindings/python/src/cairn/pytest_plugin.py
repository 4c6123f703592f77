"""The fixture `cairn_url`: a fresh database for each test, copied from `cairn_template`."""

import contextlib
import itertools
from collections.abc import Iterator

import pytest

from ._connection import Connection
from ._database import Database

_TEMPLATE = "cairn_template"
_numbers = itertools.count(1)


@pytest.fixture(scope="session")
def _cairn_server() -> Iterator[tuple[Connection, str]]:
    """A superuser's connection to an in-memory server, and the server's URL without a database."""
    with (
        Database() as database,
        database.serve() as server,
        contextlib.closing(database.connect(autocommit=True)) as admin,
    ):
        admin.execute(f"CREATE DATABASE {_TEMPLATE}")
        # SQLAlchemy accepts only the longer scheme.
        yield admin, server.url.replace("postgres://", "postgresql://", 1).rpartition("/")[0]


@pytest.fixture(scope="session")
def cairn_template(_cairn_server: tuple[Connection, str]) -> str:
    """The URL of the database that `cairn_url` copies. Override this fixture to create tables in it."""
    return f"{_cairn_server[1]}/{_TEMPLATE}"


@pytest.fixture
def cairn_url(_cairn_server: tuple[Connection, str], cairn_template: str) -> Iterator[str]:
    """The URL of a database that only this test uses."""
    admin, server = _cairn_server
    name = f"cairn_test_{next(_numbers)}"
    # A connection pool of the migrations would prevent the copy.
    admin.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = ?", [_TEMPLATE])
    admin.execute(f"CREATE DATABASE {name} TEMPLATE {_TEMPLATE}")
    yield f"{server}/{name}"
    admin.execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")
