"""Fills the most connected tables of an empty schema with skewed rows, which are the same in every run."""

import collections
import datetime
import json
import random
import re
import uuid
from collections.abc import Callable

from .catalog import Column, Table, foreign_keys, literal
from .connection import Connection

TABLES_MIN = 14
ROWS = 200_000
TABLE_ROWS_MIN = 50
# A table has this many times the rows of its largest parent, up to this many levels.
FAN_OUT, LEVELS_MAX = 3, 4
START = datetime.datetime(2025, 1, 1)
CONSTANTS = {"json": "{}", "jsonb": "{}", "bytea": "\\x00", "inet": "10.0.0.1", "interval": "1 day", "time": "12:00",
             "tsvector": "word"}

Values = Callable[[int], object]


def has_values(column: Column) -> bool:
    return column.is_comparable or column.category == "A" or column.type in CONSTANTS


def required_tables(table: Table, named: dict[str, Table], children: tuple[Table, ...] = ()) -> list[Table] | None:
    """Returns a table after those that its rows must reference, or None if it cannot be filled."""
    required: list[Table] = []
    for column in table.columns:
        if column.is_nullable or not column.is_foreign and (has_values(column) or column.has_default):
            continue
        parent = named.get(column.references or "")
        found = None if parent is None or parent in children else required_tables(parent, named, (*children, table))
        if found is None:
            return None
        required += found
    return [*required, table]


def choose(tables: list[Table]) -> list[Table]:
    """Returns connected tables with many foreign keys. Parents come first, except in a cycle."""
    named = {table.name: table for table in tables}
    required = {table: found for table in tables if (found := required_tables(table, named))}
    keys = [key for key in foreign_keys(list(required)) if key.child != key.parent]
    ends = [pair for key in keys for pair in ((key.child, key.parent), (key.parent, key.child))]
    degree = collections.Counter(table for table, _ in ends)
    chosen: list[Table] = []
    while len(chosen) < TABLES_MIN:
        links = collections.Counter(table for table, other in ends if table not in chosen and (other in chosen or not chosen))
        if not links:
            break
        chosen = list(dict.fromkeys(chosen + required[max(links, key=lambda table: 3 * links[table] + degree[table])]))
    ordered: list[Table] = []
    while chosen:
        waiting = {key.child for key in keys if key.parent in chosen}
        ordered.append(next((table for table in chosen if table not in waiting), chosen[0]))
        chosen.remove(ordered[-1])
    return ordered


def row_counts(tables: list[Table]) -> dict[Table, int]:
    levels: dict[Table, int] = {}
    for table in tables:
        below = [levels[key.parent] + (key.column.unique_width != 1)
                 for key in foreign_keys(tables) if key.child == table and key.parent in levels]
        levels[table] = min(max(below, default=0), LEVELS_MAX)
    total = sum(FAN_OUT ** level for level in levels.values())
    return {table: max(ROWS * FAN_OUT ** level // total, TABLE_ROWS_MIN) for table, level in levels.items()}


def skewed(draw: random.Random, count: int, power: int = 4) -> int:
    """Returns a number below `count`. Small ones are the most frequent."""
    return int(count * draw.random() ** power)


def reference_values(column: Column, keys: list[str], draw: random.Random) -> Values:
    if column.unique_width == 1:
        return lambda row: keys[row % len(keys)]
    # With more skew, a unique index over several columns would reject most rows.
    power = draw.choice([1, 2] if column.unique_width else [1, 3, 4])
    return lambda row: keys[skewed(draw, len(keys), power)]


def plain_values(table: Table, column: Column, rows: int, draw: random.Random) -> Values:
    is_state = re.search("stat(e|us)|type|kind|flag", column.name)
    count = 5 if is_state else draw.choice([50, rows, rows] if column.is_indexed else [3, 8, 50, 1000, rows])
    checks = " ".join(check for check in table.checks if re.search(rf"\b{column.name}\b", check))
    labels = column.labels or column.category == "S" and re.findall(r"'(\w+)'::", checks)

    def number(row: int) -> int:
        return row + 1 if column.unique_width and not is_state or column.is_key else skewed(draw, count)

    def word(number: int) -> str:
        text = f"{number * 2654435761 % (1 << 32):08x} {column.name}"
        return text[:column.modifier] if column.modifier > 0 else text

    if labels:
        return lambda row: labels[skewed(draw, len(labels))]
    if column.type == "bool":
        share = draw.choice([0.02, 0.3, 0.95])
        return lambda row: draw.random() < share
    if column.type == "uuid":
        return lambda row: str(uuid.UUID(int=draw.getrandbits(128)))
    if column.category == "N":
        digits = (column.modifier >> 16) - (column.modifier & 0xFFFF) if column.modifier > 0 else 9
        end = 1 << 15 if column.type == "int2" else 10 ** digits
        return lambda row: number(row) % end
    if column.category == "S":
        return lambda row: word(number(row))
    if column.type in CONSTANTS or column.category == "A":
        return lambda row: CONSTANTS.get(column.type, "{}")
    # Times grow with the key, apart from a delay.
    delay = draw.choice([0, 0, 30])
    return lambda row: str(START + datetime.timedelta(seconds=int(86400 * (365 * row / rows + delay * draw.random()))))


def column_values(table: Table, column: Column, rows: int, keys: dict[str, list[str]]) -> list[object]:
    """Returns the values of a column. `keys` has the primary keys of the tables so far."""
    draw = random.Random(f"{table.name} {column.name}")
    if column.references == table.name:
        # A row references an earlier one, so the rows form trees.
        own = keys[table.name]
        return [own[draw.randrange(row // 2)] if row > 20 and draw.random() < 0.6 else None for row in range(rows)]
    if column.references in keys:
        value = reference_values(column, keys[column.references], draw)
    elif column.is_foreign:
        return [None] * rows
    else:
        value = plain_values(table, column, rows, draw)
    nulls = draw.choice([0, 0.1, 0.6, 0.6 if column.is_foreign else 0.97]) if column.is_nullable else 0
    return [None if draw.random() < nulls else value(row) for row in range(rows)]


def fill(postgres: Connection, tables: list[Table]) -> None:
    """Inserts the rows, except those that violate a constraint."""
    keys: dict[str, list[str]] = {}
    for table, rows in row_counts(choose(tables)).items():
        name, key = table.name, table.key.name
        keys[name] = list(map(str, column_values(table, table.key, rows, keys)))
        columns = [column for column in table.columns if has_values(column)]
        names = [column.name.strip('"') for column in columns]
        values = zip(*(column_values(table, column, rows, keys) for column in columns))
        records = literal(json.dumps([dict(zip(names, row)) for row in values]))
        listed = ", ".join(column.name for column in columns)
        checks = " AND ".join(f"({check}) IS NOT FALSE" for check in table.checks) or "true"
        postgres.require(f"INSERT INTO {name} ({listed}) OVERRIDING SYSTEM VALUE SELECT {listed} "
                         f"FROM json_populate_recordset(NULL::{name}, {records}) WHERE {checks} ON CONFLICT DO NOTHING")
        for column in (column.name for column in columns if column.references == name):
            postgres.require(f"UPDATE {name} SET {column} = NULL WHERE {column} NOT IN (SELECT {key} FROM {name})")
        keys[name] = postgres.lines(f"SELECT {key} FROM {name} ORDER BY 1")
        print(f"{name} has {len(keys[name])} rows", flush=True)
        if not keys[name]:
            del keys[name]
