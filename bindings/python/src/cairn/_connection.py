"""The connection and the cursor of PEP 249, with the shortcuts of sqlite3."""

import itertools
import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Self

from . import _errors, _native
from ._native import Handle, call, library
from ._values import Parameters, decode_rows, encode, parse

Description = tuple[tuple[str, str, None, None, None, None, None], ...]
RowFactory = Callable[["Cursor", tuple[Any, ...]], Any]

# The commands that report a number of rows.
_COUNTING = frozenset(["COPY", "DELETE", "FETCH", "INSERT", "MERGE", "MOVE", "SELECT", "UPDATE"])


class Connection:
    """A session. Unless `autocommit` is set, its first statement starts a transaction.

    As in sqlite3, `with` commits or rolls back, and does not close.
    """

    Warning = _errors.Warning
    Error = _errors.Error
    InterfaceError = _errors.InterfaceError
    DatabaseError = _errors.DatabaseError
    DataError = _errors.DataError
    OperationalError = _errors.OperationalError
    IntegrityError = _errors.IntegrityError
    InternalError = _errors.InternalError
    ProgrammingError = _errors.ProgrammingError
    NotSupportedError = _errors.NotSupportedError

    def __init__(self, pointer: int, database: Handle, autocommit: bool) -> None:
        self._handle = Handle(pointer, library().cairn_disconnect, "connection")
        self._database = database
        self._owns_database = False
        self._autocommit = autocommit
        self.row_factory: RowFactory | None = None

    @property
    def autocommit(self) -> bool:
        """Whether each statement outside an explicit `BEGIN` commits by itself."""
        return self._autocommit

    @autocommit.setter
    def autocommit(self, value: bool) -> None:
        if value != self._autocommit and self.in_transaction:
            raise _errors.ProgrammingError("cannot change autocommit during a transaction", "25001")
        self._autocommit = value

    @property
    def in_transaction(self) -> bool:
        return _native.status(self._handle) in (_native.IN_TRANSACTION, _native.FAILED_TRANSACTION)

    def cursor(self) -> "Cursor":
        self._handle.check()
        return Cursor(self)

    def execute(self, sql: str, parameters: Parameters = (), /) -> "Cursor":
        return self.cursor().execute(sql, parameters)

    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> "Cursor":
        return self.cursor().executemany(sql, parameters)

    def executescript(self, sql: str, /) -> "Cursor":
        return self.cursor().executescript(sql)

    def commit(self) -> None:
        """Commits. If a statement of the transaction has failed, rolls back and raises 25P02."""
        if _native.status(self._handle) == _native.IDLE:
            return
        if json.loads(_native.query(self._handle, "COMMIT", None))["command"] != "COMMIT":
            raise _errors.InternalError("the transaction was rolled back after an error", "25P02")

    def rollback(self) -> None:
        if self.in_transaction:
            _native.query(self._handle, "ROLLBACK", None)

    def interrupt(self) -> None:
        """Cancels the statement that another thread is running."""
        with self._handle as pointer:
            call(library().cairn_cancel, pointer)

    def close(self) -> None:
        """Ends the session, which rolls back an open transaction."""
        self._handle.close()
        if self._owns_database:
            self._database.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        if error is None:
            self.commit()
        elif not self._handle.is_closed:
            self.rollback()

    def _run(self, sql: str, parameters: bytes | None) -> Any:
        if not self._autocommit and _native.status(self._handle) == _native.IDLE:
            _native.query(self._handle, "BEGIN", None)
        return parse(_native.query(self._handle, sql, parameters))


class Cursor:
    """The result of the last statement, held in memory."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.row_factory = connection.row_factory
        self.arraysize = 1
        self._is_closed = False
        self._reset()

    def _reset(self) -> None:
        self._check()
        self.description: Description | None = None
        self.rowcount = -1
        self.notices: list[str] = []
        self._rows: Iterator[tuple[Any, ...]] | None = None

    def _check(self) -> None:
        if self._is_closed:
            raise _errors.InterfaceError("the cursor is closed", "24000")

    def _run(self, sql: str, parameters: bytes | None) -> Self:
        self._reset()
        result = self.connection._run(sql, parameters)
        if result["columns"] or result["rows"]:
            columns = zip(result["columns"], result["types"], strict=True)
            self.description = tuple((name, kind, None, None, None, None, None) for name, kind in columns)
            self._rows = iter(decode_rows(result["types"], result["rows"]))
        if self._rows is not None or result["command"] in _COUNTING:
            self.rowcount = result["row_count"]
        self.notices = result.get("notices", [])
        return self

    def execute(self, sql: str, parameters: Parameters = (), /) -> Self:
        """Runs one statement. A sequence fills `?` or `$1` placeholders, and a mapping fills `:name`."""
        self._reset()
        return self._run(sql, encode(parameters))

    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Self:
        """Runs one statement for each set of parameters, and discards its rows."""
        count = sum(max(self.execute(sql, values).rowcount, 0) for values in parameters)
        self._reset()
        self.rowcount = count
        return self

    def executescript(self, sql: str, /) -> Self:
        """As in sqlite3, commits the open transaction, then runs several statements without starting another."""
        self._reset()
        self.connection.commit()
        self.notices = json.loads(_native.query(self.connection._handle, sql, None)).get("notices", [])
        return self

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        self._check()
        if self._rows is None:
            raise _errors.ProgrammingError("the last statement returned no result", "24000")
        row = next(self._rows)
        return row if self.row_factory is None else self.row_factory(self, row)

    def fetchone(self) -> Any:
        return next(self, None)

    def fetchmany(self, size: int | None = None) -> list[Any]:
        return list(itertools.islice(self, self.arraysize if size is None else size))

    def fetchall(self) -> list[Any]:
        return list(self)

    def setinputsizes(self, sizes: object, /) -> None:
        """Does nothing, as PEP 249 allows."""

    def setoutputsize(self, size: int, column: int | None = None, /) -> None:
        """Does nothing, as PEP 249 allows."""

    def close(self) -> None:
        self._is_closed, self._rows = True, None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Row(tuple[Any, ...]):
    """A `row_factory` whose rows can also be indexed by column name."""

    _names: list[str]

    def __new__(cls, cursor: Cursor, values: tuple[Any, ...]) -> Self:
        row = super().__new__(cls, values)
        row._names = [column[0] for column in cursor.description or ()]
        return row

    def keys(self) -> list[str]:
        return list(self._names)

    def __getitem__(self, key: Any) -> Any:
        if not isinstance(key, str):
            return super().__getitem__(key)
        if key not in self._names:
            raise IndexError(f'the result has no column "{key}"')
        return super().__getitem__(self._names.index(key))
