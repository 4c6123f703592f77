"""The connection and the cursor of PEP 249, with the shortcuts of sqlite3."""

import functools
import itertools
import json
import sys
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Self

from . import _errors, _files, _native, _values
from ._native import Handle
from ._values import Description, Parameters

if TYPE_CHECKING:
    from ._session import Rows

RowFactory = Callable[["Cursor", tuple[Any, ...]], Any]

_new_object = object.__new__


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

    _converters = _values.CONVERTERS

    def __init__(self, pointer: int, database: Handle, autocommit: bool) -> None:
        # The import loads the library, which the pytest plugin must not do in other test runs.
        from ._session import Session

        self._session = Session(pointer, functools.partial(_values.describe, self._converters))
        self._is_closed = False
        self._database = database
        self._owns_database = False
        # The declared types of the columns that pandas has created and not yet filled, by table and name.
        self._pandas_columns: dict[tuple[str, str], str] = {}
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
        return self._session.status() in (_native.IN_TRANSACTION, _native.FAILED_TRANSACTION)

    def cursor(self) -> "Cursor":
        if self._is_closed:
            raise _errors.InterfaceError("the connection is closed", "08003")
        if sys._getframe(1).f_globals.get("__name__") == "pandas.io.sql":
            from ._pandas import PandasCursor

            return PandasCursor(self)
        return Cursor(self)

    def execute(self, sql: str, parameters: Parameters = (), /) -> "Cursor":
        if "read_" in sql:
            sql, parameters = _files.inline_file_names(sql, parameters)
        # This avoids three calls of Python functions, which matter for a point read.
        cursor = _new_object(Cursor)
        cursor.connection, cursor.row_factory = self, self.row_factory
        cursor._rows = self._session.execute(sql, parameters, self._flags(sql))
        return cursor

    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> "Cursor":
        return self.cursor().executemany(sql, parameters)

    def executescript(self, sql: str, /) -> "Cursor":
        return self.cursor().executescript(sql)

    def insert_arrow(self, table: str, data: object, /) -> int:
        """Inserts an Arrow table or a data frame into `name` or `schema.name`, which it may create. Needs pyarrow."""
        from ._arrow import insert

        return insert(self, table, data)

    def commit(self) -> None:
        """Commits. If a statement of the transaction has failed, rolls back and raises 25P02."""
        if self._session.status() == _native.IDLE:
            return
        if json.loads(self._session.script("COMMIT"))["command"] != "COMMIT":
            raise _errors.InternalError("the transaction was rolled back after an error", "25P02")

    def rollback(self) -> None:
        if self.in_transaction:
            self._session.script("ROLLBACK")

    def interrupt(self) -> None:
        """Cancels the statement that another thread is running."""
        self._session.cancel()

    def close(self) -> None:
        """Ends the session, which rolls back an open transaction."""
        self._is_closed = True
        self._session.close()
        if self._owns_database:
            self._database.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        if error is None:
            self.commit()
        elif not self._is_closed:
            self.rollback()

    def _flags(self, sql: str) -> int:
        return 0 if self._autocommit else _native.BEGIN

    def _check_result(self, description: Description | None) -> None:
        if description is None:
            raise _errors.ProgrammingError("the last statement returned no result", "24000")


class Cursor:
    """The result of the last statement."""

    arraysize = 1
    _is_closed = False
    # The result of `execute`. Other calls leave only a description, a count and notices.
    _rows: "Rows | None" = None
    _outcome: tuple[Description | None, int, tuple[str, ...]] = (None, -1, ())

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.row_factory = connection.row_factory

    @property
    def description(self) -> Description | None:
        return self._outcome[0] if self._rows is None else self._rows.description()

    @property
    def rowcount(self) -> int:
        return self._outcome[1] if self._rows is None else self._rows.count()

    @property
    def notices(self) -> list[str]:
        return list(self._outcome[2] if self._rows is None else json.loads(self._rows.summary())["notices"])

    def _reset(self) -> None:
        self._check()
        self._rows, self._outcome = None, Cursor._outcome

    def _check(self) -> None:
        if self._is_closed:
            raise _errors.InterfaceError("the cursor is closed", "24000")

    def execute(self, sql: str, parameters: Parameters = (), /) -> Self:
        """Runs one statement. A sequence fills `?` or `$1` placeholders, and a mapping fills `:name`."""
        if self._is_closed:
            self._check()
        if "read_" in sql:
            sql, parameters = _files.inline_file_names(sql, parameters)
        self._rows, connection = None, self.connection
        try:
            self._rows = connection._session.execute(sql, parameters, connection._flags(sql))
        except BaseException:
            self._outcome = Cursor._outcome
            raise
        return self

    def executemany(self, sql: str, parameters: Iterable[Parameters], /) -> Self:
        """Runs one statement for each set of parameters, and discards its rows."""
        self._reset()
        session, flags, count = self.connection._session, self.connection._flags(sql) & _native.BEGIN, 0
        # A generator may read what the earlier executions have written, and in autocommit each of them commits.
        if isinstance(parameters, list | tuple) and (flags or self.connection.in_transaction):
            position = 0
            while position < len(parameters):
                position, rows = session.execute_batch(sql, parameters, position, flags)
                count += max(rows.count(), 0)
        else:
            for values in parameters:
                count += max(session.execute(sql, values, flags).count(), 0)
        self._rows, self._outcome = None, (None, count, ())
        return self

    def executescript(self, sql: str, /) -> Self:
        """As in sqlite3, commits the open transaction, then runs several statements without starting another."""
        self._reset()
        self.connection.commit()
        self._outcome = (None, -1, tuple(json.loads(self.connection._session.script(sql)).get("notices", ())))
        return self

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        for row in self._rows or ():
            return row if self.row_factory is None else self.row_factory(self, row)
        self._check_result()
        raise StopIteration

    def _check_result(self) -> None:
        self._check()
        self.connection._check_result(self.description)

    def fetchone(self) -> Any:
        for row in self._rows or ():
            return row if self.row_factory is None else self.row_factory(self, row)
        self._check_result()
        return None

    def fetchmany(self, size: int | None = None) -> list[Any]:
        return list(itertools.islice(self, self.arraysize if size is None else size))

    def fetchall(self) -> list[Any]:
        rows = list(self._rows or ())
        if not rows:
            self._check_result()
        return rows if self.row_factory is None else [self.row_factory(self, row) for row in rows]

    def fetch_arrow_table(self) -> Any:
        """Returns the remaining rows as a `pyarrow.Table`."""
        from ._arrow import to_table

        self._check_result()
        return to_table(self.description or (), list(self._rows or ()))

    def setinputsizes(self, sizes: object, /) -> None:
        """Does nothing, as PEP 249 allows."""

    def setoutputsize(self, size: int, column: int | None = None, /) -> None:
        """Does nothing, as PEP 249 allows."""

    def close(self) -> None:
        self._outcome = (self.description, self.rowcount, tuple(self.notices))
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

    def __reduce__(self) -> tuple[Any, ...]:
        return tuple.__new__, (type(self), tuple(self)), self.__dict__

    def keys(self) -> list[str]:
        return list(self._names)

    def __getitem__(self, key: Any) -> Any:
        if not isinstance(key, str):
            return super().__getitem__(key)
        if key in self._names:
            return super().__getitem__(self._names.index(key))
        # As in sqlite3, the case does not matter. SQL has folded a name without quotes.
        for name, value in zip(self._names, self, strict=True):
            if name.lower() == key.lower():
                return value
        raise IndexError(f'the result has no column "{key}"')
