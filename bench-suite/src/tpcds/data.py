"""Writes TPC-DS's tables and queries for `bench-suite tpcds`: data.py DIRECTORY SCALE.

Requires DuckDB 0.8.1, whose package includes the `tpcds` extension. Later versions download it.
"""

import sys
from pathlib import Path

import duckdb

directory, scale = Path(sys.argv[1]), float(sys.argv[2])
(directory / "queries").mkdir(parents=True, exist_ok=True)
connection = duckdb.connect()
connection.execute(f"CALL dsdgen(sf={scale})")
for (table,) in connection.execute("SELECT table_name FROM information_schema.tables").fetchall():
    connection.execute(f"COPY {table} TO '{directory / table}' (DELIMITER '|', HEADER false)")
for number, text in connection.execute("SELECT query_nr, query FROM tpcds_queries()").fetchall():
    (directory / f"queries/{number:02}.sql").write_text(text)
