"""Reads a schema from PostgreSQL's catalog. All names are quoted where SQL needs it."""

import json
from dataclasses import dataclass, field

from .connection import Connection

SAMPLE_ROWS = 2000

TABLES = """
SELECT json_build_object(
  'name', c.oid::regclass::text,
  'checks', ARRAY(SELECT pg_get_expr(conbin, conrelid) FROM pg_constraint
                  WHERE conrelid = c.oid AND contype = 'c' ORDER BY 1),
  'predicates', ARRAY(SELECT pg_get_expr(indpred, indrelid) FROM pg_index
                      WHERE indrelid = c.oid AND indpred IS NOT NULL ORDER BY 1),
  'columns', ARRAY(
    SELECT json_build_object(
      'name', quote_ident(attname), 'type', t.typname, 'category', t.typcategory, 'modifier', atttypmod - 4,
      'is_nullable', NOT attnotnull, 'has_default', atthasdef,
      'labels', ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder),
      'is_key', EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p' AND conkey = ARRAY[attnum]),
      'is_indexed', EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND attnum = ANY (indkey)),
      'unique_width', (SELECT min(indnkeyatts) FROM pg_index WHERE indrelid = c.oid AND indisunique AND attnum = ANY (indkey)),
      'references', (SELECT min(f.confrelid::regclass::text) FROM pg_constraint f
                     JOIN pg_constraint p ON p.conrelid = f.confrelid AND p.contype = 'p' AND p.conkey = f.confkey
                     WHERE f.conrelid = c.oid AND f.conkey = ARRAY[attnum]),
      'is_foreign', EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'f' AND attnum = ANY (conkey)))
    FROM pg_attribute JOIN pg_type d ON d.oid = atttypid JOIN pg_type t ON t.oid = coalesce(nullif(d.typbasetype, 0), d.oid)
    WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '' ORDER BY attnum))::jsonb
FROM pg_class c WHERE relkind = 'r' AND NOT relispartition AND c.oid >= 16384 ORDER BY c.oid::regclass::text"""


@dataclass(eq=False)
class Column:
    name: str
    type: str
    # pg_type.typcategory, such as "N" for numbers, "S" for strings and "D" for dates and times.
    category: str
    # The length of a string, or the precision and scale of a numeric. It is negative if there is none.
    modifier: int
    is_nullable: bool
    has_default: bool
    labels: list[str]
    is_key: bool
    is_indexed: bool
    # The number of columns in its narrowest unique index.
    unique_width: int | None
    # The table whose primary key it references alone, and whether it is a part of any foreign key.
    references: str | None
    is_foreign: bool
    # The values of the sampled rows other than NULL, and each of them once.
    values: list[str] = field(default_factory=list)
    distinct: list[str] = field(default_factory=list)

    @property
    def is_ordered(self) -> bool:
        return self.category in "NSDE"

    @property
    def is_comparable(self) -> bool:
        return self.is_ordered or self.type in ("bool", "uuid")


@dataclass(eq=False)
class Table:
    """A table whose primary key is one column."""

    name: str
    columns: list[Column]
    checks: list[str]
    # The conditions of its partial indexes.
    predicates: list[str]

    @property
    def key(self) -> Column:
        return next(column for column in self.columns if column.is_key)


@dataclass
class ForeignKey:
    child: Table
    column: Column
    parent: Table


def read_tables(postgres: Connection) -> list[Table]:
    found = map(json.loads, postgres.lines(TABLES))
    tables = [Table(**{**own, "columns": [Column(**column) for column in own["columns"]]}) for own in found]
    return [table for table in tables if any(column.is_key and column.is_comparable for column in table.columns)]


def foreign_keys(tables: list[Table]) -> list[ForeignKey]:
    """Returns the foreign keys among these tables."""
    named = {table.name: table for table in tables}
    return [ForeignKey(table, column, named[column.references])
            for table in tables for column in table.columns if column.references in named]


def sample(postgres: Connection, tables: list[Table]) -> list[ForeignKey]:
    """Samples the columns of all tables, and returns the foreign keys that have values."""
    for table in tables:
        columns = [column for column in table.columns if column.is_comparable]
        values = ", ".join(f"{column.name}::text" for column in columns)
        rows = [json.loads(row) for row in postgres.lines(
            f"SELECT to_json(ARRAY[{values}]) FROM {table.name} ORDER BY md5({table.key.name}::text) LIMIT {SAMPLE_ROWS}")]
        for at, column in enumerate(columns):
            column.values = [row[at] for row in rows if row[at] is not None]
            column.distinct = sorted(set(column.values))
    return [key for key in foreign_keys(tables) if key.column.values]


def literal(value: str) -> str:
    return "'" + value.replace("'", "''") + "'"
