"""Runs the checks of one driver script: every function that `@check` marks, in order and independently.

A script ends with `main(NAME)`. Its exit status is 0 when every check passed, and it prints each result.
libpq's environment variables (PGHOST, PGPORT, PGUSER, PGDATABASE, PGPASSWORD, PGSSLMODE) select the server.
DRIVER_ENGINE names the tables' storage engine. Leave it unset for PostgreSQL.
"""

import os
import sys
import threading
import time
import traceback

ENGINE = os.environ.get("DRIVER_ENGINE", "")
USING = f" using {ENGINE}" if ENGINE else ""

_checks = []


def check(function):
    """Marks a function as one check."""
    _checks.append(function)
    return function


def equal(found, expected, what=""):
    """Fails when two values differ."""
    assert found == expected, f"{what}: found {found!r}, expected {expected!r}"


def cancel_when_active(connection):
    """Starts a thread that cancels the next statement of a psycopg connection. An early request would have no effect."""
    active = f"select 1 from pg_stat_activity where pid = {connection.info.backend_pid} and state = 'active' and query ilike 'select%'"

    def cancel():
        with type(connection).connect(autocommit=True) as watcher:
            while not watcher.execute(active).fetchall():
                time.sleep(0.05)
        connection.cancel_safe()

    thread = threading.Timer(0.2, cancel)
    thread.start()
    return thread


def main(name):
    """Runs every check and ends the process."""
    failed = 0
    for function in _checks:
        try:
            function()
            print(f"ok {function.__name__}", flush=True)
        except Exception:  # Report any failure and continue with the other checks.
            failed += 1
            print(f"FAILED {function.__name__}\n{traceback.format_exc()}", flush=True)
    print(f"{name}: {len(_checks) - failed} of {len(_checks)} checks passed", flush=True)
    sys.exit(1 if failed or not _checks else 0)
