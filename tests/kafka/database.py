"""A connection to the server that libpq's environment variables select."""

import time
from contextlib import contextmanager

import psycopg

connection = psycopg.connect(autocommit=True, prepare_threshold=None, options="-c TimeZone=UTC")


def sql(text):
    cursor = connection.execute(text)
    return cursor.fetchall() if cursor.description else None


def refusal(text):
    """Returns the SQLSTATE and the text of a statement's error."""
    try:
        sql(text)
    except psycopg.Error as error:
        return f"{error.sqlstate} {error}"
    raise AssertionError(f"accepted: {text}")


def until(probe, expected):
    """Waits until a function or a query returns the expected value."""
    deadline = time.monotonic() + 120
    while (found := probe() if callable(probe) else sql(probe)) != expected:
        assert time.monotonic() < deadline, f"found {found!r}, expected {expected!r}: {sql('TABLE cairn_subscription')}"
        time.sleep(0.1)


def until_metrics(prefix, **expected):
    """Waits until the metrics with this prefix and these suffixes have the expected values."""
    for suffix, value in expected.items():
        until(f"SELECT value FROM cairn_metric WHERE name = '{prefix}_{suffix}'", [(value,)])


def until_error(*fragments):
    until(
        lambda: all(part in (sql("SELECT last_error FROM cairn_subscription")[0][0] or "") for part in fragments), True
    )


@contextmanager
def subscription(url, options, publication=""):
    sql(f"CREATE SUBSCRIPTION s CONNECTION '{url}' {publication} WITH ({options})")
    try:
        yield
    finally:
        sql("DROP SUBSCRIPTION s")
