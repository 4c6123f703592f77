"""DuckDB peer for the query benchmarks: loads the tables, then runs one query per input line.

The argument is the data directory. Each input line is a JSON string of SQL, and the first one is the schema.
Each output line is a JSON object: {"version"}, {"rows", "ms"} or {"error"}. Values are strings or null.
"""

import json
import sys
import time

import duckdb


def text(value):
    return None if value is None else str(value)


def reply(**what):
    print(json.dumps(what), flush=True)


def load(connection, directory, schema):
    connection.execute(schema)
    for (table,) in connection.execute("SELECT table_name FROM information_schema.tables").fetchall():
        connection.execute(f"COPY {table} FROM '{directory}/{table}' (DELIMITER '|', HEADER false, ALLOW_QUOTED_NULLS false)")


def run_query(connection, sql):
    rows = []
    begun = time.perf_counter()
    for statement in filter(str.strip, sql.split(";")):
        rows += connection.execute(statement).fetchall()
    return {"ms": (time.perf_counter() - begun) * 1e3, "rows": [[text(value) for value in row] for row in rows]}


def main():
    connection = duckdb.connect()
    # The progress bar would be mixed into the JSON on standard output.
    connection.execute("SET enable_progress_bar = false")
    connection.execute("SET default_null_order = 'postgres'")
    load(connection, sys.argv[1], json.loads(sys.stdin.readline()))
    reply(version=duckdb.__version__)
    for line in sys.stdin:
        try:
            reply(**run_query(connection, json.loads(line)))
        except duckdb.Error as error:
            reply(error=str(error))


main()
