"""The exchange of tables with pyarrow, and through it with pandas and Polars. Values are copied."""

import contextlib
import importlib
import itertools
import json
import re
from typing import Any

from ._connection import Connection
from ._errors import DataError, NotSupportedError, ProgrammingError
from ._values import CONVERTERS_WITH_INTERVALS, Description

pa: Any = importlib.import_module("pyarrow")

_BATCH_ROWS = 10_000
# The precision and scale for a numeric column that declares none. A quotient has up to 20 decimal places.
_DEFAULT_DIGITS = (38, 20)
# A schema and a table, each as it is or in quotes.
_QUALIFIED_NAME = re.compile(r'("(?:[^"]|"")+"|[^".]+)\.("(?:[^"]|"")+"|[^".]+)')

_ARROW_TYPES = {
    "bool": pa.bool_(),
    "bpchar": pa.string(),
    "bytea": pa.binary(),
    "date": pa.date32(),
    "float4": pa.float32(),
    "float8": pa.float64(),
    "int2": pa.int16(),
    "int4": pa.int32(),
    "int8": pa.int64(),
    "name": pa.string(),
    "oid": pa.uint32(),
    "text": pa.string(),
    "time": pa.time64("us"),
    "timestamp": pa.timestamp("us"),
    "timestamptz": pa.timestamp("us", "UTC"),
    "varchar": pa.string(),
}

# The SQL type for each predicate `pyarrow.types.is_NAME`. The first match counts.
_SQL_TYPES = {
    "bool": "boolean",
    "int2": "int8 uint8 int16",
    "int4": "uint16 int32",
    "int8": "uint32 int64",
    "numeric": "uint64 decimal",
    "float4": "float32",
    "float8": "floating",
    "text": "string large_string string_view null",
    "bytea": "binary large_binary binary_view fixed_size_binary",
    "date": "date",
    "time": "time",
    "interval": "duration",
    "jsonb": "struct",
}


def _to_decimals(values: list[Any], digits: tuple[int, int] | None) -> Any:
    if not all(value is None or value.is_finite() for value in values):
        raise ValueError("a decimal must be finite")
    precision, scale = digits or _DEFAULT_DIGITS
    # SQL allows a scale above the precision, and more digits than Arrow's widest decimal has.
    precision = min(max(precision, scale), 76)
    try:
        return pa.array(values, (pa.decimal128 if precision <= 38 else pa.decimal256)(precision, scale))
    except ValueError:
        # Only the values can tell which type is wide enough.
        return pa.array(values) if any(value is not None for value in values) else _to_decimals(values, None)


def _to_array(kind: str, values: list[Any], digits: tuple[int, int] | None) -> Any:
    if kind.startswith("_"):
        lists = [value or [] for value in values]
        elements = [element for own in lists for element in own]
        is_nested = "json" not in kind and any(isinstance(element, list) for element in elements)
        if not all(isinstance(own, list) for own in lists):
            raise ValueError("the arrays have different numbers of dimensions")
        offsets = pa.array(itertools.accumulate(map(len, lists), initial=0), pa.int32())
        mask = pa.array([value is None for value in values], pa.bool_())
        items = _to_array(kind if is_nested else kind[1:], elements, digits)
        return pa.ListArray.from_arrays(offsets, items, mask=mask)
    if kind in ("json", "jsonb", "timetz", "uuid"):
        convert = json.dumps if kind.startswith("json") else str
        return pa.array([None if value is None else convert(value) for value in values], pa.string())
    if kind == "interval":
        parse = CONVERTERS_WITH_INTERVALS[kind]
        return pa.array([parse(value) if isinstance(value, str) else value for value in values], pa.duration("us"))
    if kind == "numeric":
        return _to_decimals(values, digits)
    return pa.array(values, _ARROW_TYPES.get(kind, pa.string()))


def to_table(description: Description, rows: list[tuple[Any, ...]]) -> Any:
    arrays = []
    for at, (name, kind, _, _, precision, scale, _) in enumerate(description):
        digits = None if precision is None or scale is None else (precision, scale)
        try:
            arrays.append(_to_array(kind, [row[at] for row in rows], digits))
        except (TypeError, ValueError) as error:
            raise DataError(f'Arrow cannot hold a value of column "{name}"; cast it to text', "22000") from error
    return pa.Table.from_arrays(arrays, names=[column[0] for column in description])


def _sql_type(kind: Any) -> str:
    if pa.types.is_timestamp(kind):
        return "timestamptz" if kind.tz else "timestamp"
    if getattr(kind, "extension_name", None) == "arrow.uuid":
        return "uuid"
    if hasattr(kind, "value_type"):
        return _sql_type(kind.value_type) + ("[]" if hasattr(kind, "value_field") else "")
    for name, predicates in _SQL_TYPES.items():
        if any(getattr(pa.types, f"is_{predicate}")(kind) for predicate in predicates.split()):
            return name
    raise NotSupportedError(f"the Arrow type {kind} is not supported", "0A000")


def _quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _to_arrow(data: object) -> Any:
    """Converts a frame. A level of a pandas index becomes a column if it has a name."""
    table = pa.table(data)
    for label in (table.schema.pandas_metadata or {}).get("index_columns", []):
        if isinstance(label, str):
            if label in table.column_names and re.fullmatch(r"__index_level_\d+__", label):
                table = table.drop_columns([label])
        elif label["name"] is not None and str(label["name"]) not in table.column_names:
            # pyarrow keeps evenly spaced integers only as metadata, which a slice of the table does not update.
            values = range(label["start"], label["stop"], label["step"])
            if len(values) == table.num_rows:
                table = table.append_column(str(label["name"]), pa.array(values, pa.int64()))
    return table


def _exists(connection: Connection, name: str) -> bool:
    return connection.execute("SELECT 1 WHERE to_regclass(?) IS NOT NULL", [name]).fetchone() is not None


def _sql_name(connection: Connection, name: str) -> str:
    """Quotes `table` or `schema.table`. The name of an existing table may itself contain a dot."""
    parts = _QUALIFIED_NAME.fullmatch(name)
    if not parts:
        if "." in name and not _exists(connection, _quote(name)):
            raise ProgrammingError(f'"{name}" is neither "table" nor "schema.table"', "42602")
        return _quote(name)
    qualified = ".".join(part if part.startswith('"') else _quote(part) for part in parts.groups())
    return _quote(name) if _exists(connection, _quote(name)) and not _exists(connection, qualified) else qualified


def insert(connection: Connection, name: str, data: object) -> int:
    table = _to_arrow(data)
    commits = connection.autocommit and not connection.in_transaction
    if not connection.in_transaction:
        connection.executescript("BEGIN")
    with connection if commits else contextlib.nullcontext():
        target = _sql_name(connection, name)
        # IF NOT EXISTS would need the CREATE privilege for an existing table too.
        if not _exists(connection, target):
            columns = ", ".join(f"{_quote(field.name)} {_sql_type(field.type)}" for field in table.schema)
            connection.execute(f"CREATE TABLE {target} ({columns})")
        return _insert_rows(connection, target, table)


def _insert_rows(connection: Connection, target: str, table: Any) -> int:
    names, placeholders = ", ".join(map(_quote, table.column_names)), ", ".join("?" * table.num_columns)
    sql, count = f"INSERT INTO {target} ({names}) VALUES ({placeholders})", 0
    for batch in table.to_batches(_BATCH_ROWS):
        rows = list(zip(*(column.to_pylist() for column in batch.columns), strict=True))
        count += connection.executemany(sql, rows).rowcount
    return count
