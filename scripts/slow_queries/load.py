"""Loads a file of SQL into both servers, and gives them the same rows."""

import re
from collections.abc import Iterator

from .catalog import ForeignKey, foreign_keys, read_tables, sample
from .connection import Connection
from .fill import fill

TOKEN = re.compile(r"""(?P<ignored>--[^\n]*|/\*.*?\*/|^\\[^\n]*)|'[^']*'|"[^"]*"|(?P<tag>\$\w*\$).*?(?P=tag)"""
                   r"|BEGIN ATOMIC.*?\bEND(?=;)|\w+|.", re.DOTALL | re.MULTILINE)


def statements(script: str) -> Iterator[str]:
    """Splits a script, and drops its comments, psql's commands and pg_dump's choice of the access method."""
    statement = ""
    for token in TOKEN.finditer(script + ";"):
        if token[0] != ";":
            statement += " " if token["ignored"] else token[0]
            continue
        if statement.strip() and "default_table_access_method" not in statement:
            yield statement.strip()
        statement = ""


def run_script(server: Connection, script: str) -> dict[str, str]:
    """Runs a script unless the server has tables already. Returns the error of each statement that failed."""
    if server.lines("SELECT 1 FROM pg_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema')"):
        return {}
    errors = {statement: answer.message for statement in statements(script) if (answer := server.run(statement)).sqlstate}
    server.require("RESET ALL")
    return errors


def load(cairn: Connection, postgres: Connection, script: str) -> tuple[list[ForeignKey], int]:
    """Returns the foreign keys that have values, and the number of statements that only Cairn refused."""
    skipped, refused = run_script(postgres, script), run_script(cairn, script)
    for statement, message in (refused | skipped).items():
        print(f"{'PostgreSQL' if statement in skipped else 'Cairn'} refuses {statement:.300}\n  {message}")
    tables = read_tables(postgres)
    # The application's triggers would reject or change the rows.
    for server in (postgres, cairn):
        server.require("SET session_replication_role = replica")
    if not any(postgres.lines(f"SELECT 1 FROM {key.child.name} LIMIT 1") for key in foreign_keys(tables)):
        fill(postgres, tables)
    keys = sample(postgres, tables)
    for table in tables:
        if table.key.values and not cairn.lines(f"SELECT 1 FROM {table.name} LIMIT 1"):
            cairn.require(f"COPY {table.name} FROM STDIN", b"".join(postgres.require(f"COPY {table.name} TO STDOUT")))
    for server in (postgres, cairn):
        server.require("RESET session_replication_role")
        server.require("VACUUM ANALYZE")
    return keys, len(refused.keys() - skipped.keys())
