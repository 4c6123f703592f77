"""The conversion between Python values and the text or JSON of the C library."""

import datetime
import decimal
import functools
import json
import math
import re
import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ._errors import ProgrammingError

Parameters = Sequence[Any] | Mapping[str, Any]
Description = tuple[tuple[str, str, None, None, int | None, int | None, None], ...]
# A description, and for each column the conversion of a text, which gets to know whether that is JSON.
Described = tuple[Description, tuple[Callable[[str, bool], object] | None, ...]]
Converters = Mapping[str, Callable[[Any], object]]


def split_parameters(sql: str, parameters: object) -> tuple[str | tuple[str, ...], tuple[Any, ...]]:
    """Returns the text with the names of the parameters, if they have any, and the values."""
    if isinstance(parameters, dict | Mapping):
        return (sql, *map(str, parameters)), tuple(parameters.values())
    values = _plain(parameters)
    if isinstance(values, str | bytes) or not isinstance(values, Sequence):
        raise ProgrammingError("parameters must be a sequence or a mapping", "22023")
    return sql, tuple(values)


def to_json(value: object) -> bytes:
    """Returns a parameter, followed by its type."""
    try:
        value = _plain(value)
        name = sql_type(value)
        return (_ENCODER.encode(_parameter(value)) + (f' "{name}"' if name else "")).encode()
    except (TypeError, ValueError) as error:
        raise ProgrammingError(f"cannot send the parameters: {error}", "22023") from error


def _plain(value: Any) -> object:
    """Replaces the values of NumPy and pandas with Python's own."""
    if isinstance(value, list | tuple):
        return [_plain(element) for element in value]
    kind = type(value)
    if kind.__module__.startswith("pandas") and kind.__name__ in ("NAType", "NaTType"):
        return None
    if kind.__module__ != "numpy" or not hasattr(value, "tolist"):
        return value
    # Nanoseconds would become integers.
    if value.dtype.kind in "mM" and value.dtype.name != "datetime64[D]":
        value = value.astype(f"{value.dtype.kind}8[us]")
    return _plain(value.tolist()) if value.ndim else value.tolist()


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


def sql_type(value: object) -> str | None:
    """Returns the SQL type of a value or of a list's elements, unless its JSON shows the type."""
    if value is None or isinstance(value, int | str):
        return None
    if isinstance(value, list | tuple):
        names = {sql_type(element) for element in value if element is not None}
        if "numeric" in names and all(isinstance(element, decimal.Decimal | int | float | None) for element in value):
            return "numeric"
        return names.pop() if len(names) == 1 else None
    if isinstance(value, datetime.datetime):
        return "timestamp" if value.utcoffset() is None else "timestamptz"
    if isinstance(value, datetime.time):
        return "time" if value.utcoffset() is None else "timetz"
    return next((name for kind, name in _TYPES if isinstance(value, kind)), None)


def _text(value: object) -> object:
    if type(plain := _plain(value)) is not type(value):
        return plain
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


_INTERVAL = re.compile(r"(?:(\S+) days? ?)?(?:([+-]?)(\d+):(\d+):([\d.]+))?")


def _interval(text: str) -> datetime.timedelta:
    if not (match := _INTERVAL.fullmatch(text)):
        raise ValueError("the interval has months, or IntervalStyle is not the default")
    days, sign, hours, minutes, seconds = match.groups("0")
    time = datetime.timedelta(hours=int(hours), minutes=int(minutes), seconds=float(seconds))
    return datetime.timedelta(int(days)) + (-time if sign == "-" else time)


CONVERTERS: Converters = {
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
CONVERTERS_WITH_INTERVALS: Converters = {**CONVERTERS, "interval": _interval}


def _convert(converter: Callable[[Any], object], value: object) -> object:
    if value is None:
        return None
    if isinstance(value, list):
        return [_convert(converter, element) for element in value]
    try:
        return converter(value)
    except (ValueError, OverflowError):
        # Python cannot represent the value, such as the date `infinity`.
        return value


def _parse(text: str) -> Any:
    """Parses JSON. `json` alone would read the float -0 as the integer 0."""
    if "-0," in text or "-0]" in text:
        return json.loads(text, parse_int=lambda digits: -0.0 if digits == "-0" else int(digits))
    return json.loads(text)


def _decode(converter: Callable[[Any], object] | None, text: str, is_json: bool) -> object:
    value = _parse(text) if is_json else text
    return value if converter is None else _convert(converter, value)


def _digits(kind: str, modifier: int) -> tuple[int | None, int | None]:
    """Returns the declared precision and scale of a numeric column. The scale is a signed number of 11 bits."""
    if kind.removeprefix("_") != "numeric" or modifier < 4:
        return None, None
    precision, scale = divmod(modifier - 4, 1 << 16)
    return precision, ((scale & 0x7FF) ^ 0x400) - 0x400


def describe(converters: Converters, columns: bytes) -> Described:
    """Reads the result of `cairn_columns`."""
    fields = json.loads(columns)
    described = zip(fields["columns"], fields["types"], map(_digits, fields["types"], fields["modifiers"]), strict=True)
    decoders = (
        None
        if kind in ("text", "varchar", "bpchar", "name")
        else functools.partial(_decode, converters.get(kind.removeprefix("_")))
        for kind in fields["types"]
    )
    return tuple((name, kind, None, None, *digits, None) for name, kind, digits in described), tuple(decoders)
