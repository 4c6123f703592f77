"""The conversion between Python values and the JSON of the C library."""

import datetime
import decimal
import functools
import json
import math
import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ._errors import ProgrammingError

Parameters = Sequence[Any] | Mapping[str, Any]


def encode(parameters: Parameters) -> bytes:
    """Returns the parameters as a JSON array or object, followed by their types."""
    if isinstance(parameters, str | bytes) or not isinstance(parameters, Sequence | Mapping):
        raise ProgrammingError("parameters must be a sequence or a mapping", "22023")
    try:
        values: object
        types: object
        if isinstance(parameters, Mapping):
            values = {name: _parameter(value) for name, value in parameters.items()}
            types = named = {name: _type(value) for name, value in parameters.items()}
            has_types = any(named.values())
        else:
            values = [_parameter(value) for value in parameters]
            types = listed = [_type(value) for value in parameters]
            has_types = any(listed)
        return (_ENCODER.encode(values) + (_ENCODER.encode(types) if has_types else "")).encode()
    except (TypeError, ValueError) as error:
        raise ProgrammingError(f"cannot send the parameters: {error}", "22023") from error


def _parameter(value: object) -> object:
    if isinstance(value, float) and not math.isfinite(value):
        return json.dumps(value)
    if isinstance(value, list | tuple):
        return [_parameter(element) for element in value]
    return value


_TYPES: list[tuple[type | tuple[type, ...], str]] = [
    (float, "float8"),
    (decimal.Decimal, "numeric"),
    ((bytes, bytearray, memoryview), "bytea"),
    (datetime.date, "date"),
    (datetime.timedelta, "interval"),
    (uuid.UUID, "uuid"),
]


def _type(value: object) -> str | None:
    """Returns the SQL type of a value or of a list's elements, unless its JSON shows the type."""
    if value is None or isinstance(value, int | str):
        return None
    if isinstance(value, list | tuple):
        names = {_type(element) for element in value if element is not None}
        if "numeric" in names and all(isinstance(element, decimal.Decimal | int | float | None) for element in value):
            return "numeric"
        return names.pop() if len(names) == 1 else None
    if isinstance(value, datetime.datetime):
        return "timestamp" if value.utcoffset() is None else "timestamptz"
    if isinstance(value, datetime.time):
        return "time" if value.utcoffset() is None else "timetz"
    return next((name for kind, name in _TYPES if isinstance(value, kind)), None)


def _text(value: object) -> str:
    if isinstance(value, bytes | bytearray | memoryview):
        return "\\x" + value.hex()
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, datetime.timedelta):
        return f"{value.days:+} days {value.seconds:+} seconds {value.microseconds:+} microseconds"
    if isinstance(value, decimal.Decimal | uuid.UUID):
        return str(value)
    raise TypeError(f"type {type(value).__name__} is not supported")


_ENCODER = json.JSONEncoder(default=_text, allow_nan=False, separators=(",", ":"))


def _bytes(text: str) -> bytes:
    if not text.startswith("\\x"):
        raise ValueError("bytea_output is not hex")
    return bytes.fromhex(text[2:])


_CONVERTERS: dict[str, Callable[[Any], object]] = {
    "bytea": _bytes,
    "date": datetime.date.fromisoformat,
    "float4": float,
    "float8": float,
    "int8": int,
    "numeric": decimal.Decimal,
    "time": datetime.time.fromisoformat,
    "timetz": datetime.time.fromisoformat,
    "timestamp": datetime.datetime.fromisoformat,
    "timestamptz": datetime.datetime.fromisoformat,
    "uuid": uuid.UUID,
}


def _convert(converter: Callable[[Any], object], value: object) -> object:
    if value is None:
        return None
    if isinstance(value, list):
        return [_convert(converter, element) for element in value]
    try:
        return converter(value)
    except ValueError:
        # Python cannot represent the value, such as the date `infinity`.
        return value


def parse(text: bytes) -> Any:
    """Parses a result. `json` alone would read the float -0 as the integer 0."""
    if b"-0," in text or b"-0]" in text:
        return json.loads(text, parse_int=lambda digits: -0.0 if digits == "-0" else int(digits))
    return json.loads(text)


def decode_rows(types: list[str], rows: list[list[Any]]) -> list[tuple[Any, ...]]:
    """Converts the values of a result by the types of their columns."""
    for position, name in enumerate(types):
        if converter := _CONVERTERS.get(name.removeprefix("_")):
            convert = functools.partial(_convert, converter)
            for row in rows:
                row[position] = convert(row[position])
    return list(map(tuple, rows))
