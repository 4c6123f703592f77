"""Compares the size of TPC-H as a baked file with DuckDB's database file, and verifies the baked file's answers.

Usage: baked.py CAIRN DATA, where DATA was written by `bench-suite tpch-data`. Exits with 1 if an answer differs.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

import duckdb

HERE = Path(__file__).parent
SCHEMA, INDEXES, QUERIES = ((HERE / f"{name}.sql").read_text() for name in ("schema", "indexes", "queries"))
TABLES = re.findall(r"create table (\w+)", SCHEMA)
# A baked file is read-only, so the view of query 15 is created before baking.
VIEW = re.search(r"create view[^;]*;", QUERIES)[0]


def cairn(*arguments, script=""):
    command = [sys.argv[1], *map(str, arguments)]
    return subprocess.run(command, input=script, text=True, stdout=subprocess.PIPE, check=True).stdout


def bake(source, path):
    cairn("bake", source, "--output", path)
    return path.stat().st_size


def duckdb_size(path, data, schema, indexes=""):
    with duckdb.connect(path) as connection:
        connection.execute("SET enable_progress_bar = false")
        connection.execute(schema)
        for table in TABLES:
            connection.execute(f"COPY {table} FROM {literal(data / table)} (DELIMITER '|', HEADER false)")
        connection.execute(indexes + "CHECKPOINT")
    return path.stat().st_size


def literal(path):
    return "'" + str(path).replace("'", "''") + "'"


def answers(target):
    """Returns the sorted rows of each query. Queries 1 to 22 follow their comment lines."""
    queries = re.sub(r"(create|drop) view[^;]*;", "", QUERIES)
    output = cairn("sql", target, "-At", script=re.sub(r"(?m)^-- \d+$", "SELECT 'next query';", queries))
    return [sorted(rows.splitlines()) for rows in output.split("next query\n")[1:]]


def main():
    data = Path(sys.argv[2]).resolve()
    with tempfile.TemporaryDirectory() as directory:
        at = Path(directory)
        copies = "".join(f"\\copy {table} FROM {literal(data / table)} (DELIMITER '|')\n" for table in TABLES)
        cairn("sql", at / "source", "-q", script=f"{SCHEMA}{VIEW}\n{copies}")
        with_keys = bake(at / "source", at / "keys.cairn")
        cairn("sql", at / "source", "-q", script=INDEXES)
        with_indexes = bake(at / "source", at / "indexes.cairn")
        without_keys = re.sub(r",\s*primary key \([^)]*\)| primary key", "", SCHEMA)
        sizes = [
            ("primary keys; DuckDB has none", with_keys, duckdb_size(at / "a.duckdb", data, without_keys)),
            ("primary keys", with_keys, duckdb_size(at / "b.duckdb", data, SCHEMA)),
            ("primary keys and six indexes", with_indexes, duckdb_size(at / "c.duckdb", data, SCHEMA, INDEXES)),
        ]
        print(f"| Indexes | Baked | DuckDB {duckdb.__version__} | Ratio |\n|---|---|---|---|")
        for name, ours, theirs in sizes:
            print(f"| {name} | {ours / 1e6:.2f} MB | {theirs / 1e6:.2f} MB | {ours / theirs:.2f} |", flush=True)
        expected, found = answers(at / "source"), answers(at / "indexes.cairn")
    equal = sum(rows == other for rows, other in zip(expected, found, strict=True))
    print(f"{equal} of {len(expected)} queries return the rows of the source database")
    sys.exit(0 if equal == 22 else 1)


main()
