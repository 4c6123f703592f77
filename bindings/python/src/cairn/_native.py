"""The C library, through ctypes. Each call releases the GIL."""

import ctypes
import functools
import json
import os
import threading
import weakref
from collections.abc import Callable, Generator
from ctypes import c_char_p, c_int, c_void_p
from typing import Any

from ._errors import DataError, InterfaceError, ProgrammingError, from_fields

# The results of cairn_status.
CLOSED, IDLE, IN_TRANSACTION, FAILED_TRANSACTION = -1, 0, 1, 2

_Output = ctypes.POINTER(c_void_p)
# The callback's argument is null, so it arrives as None.
_Interrupted = ctypes.CFUNCTYPE(c_int, c_void_p)

_SIGNATURES: dict[str, tuple[Any, list[Any]]] = {
    "cairn_open": (c_void_p, [c_char_p, c_char_p, _Output]),
    "cairn_close": (c_int, [c_void_p, _Output]),
    "cairn_connect": (c_void_p, [c_void_p, _Output]),
    "cairn_disconnect": (None, [c_void_p]),
    "cairn_query_interruptible": (c_int, [c_void_p, c_char_p, c_char_p, _Output, c_void_p, c_void_p]),
    "cairn_cancel": (c_int, [c_void_p, _Output]),
    "cairn_status": (c_int, [c_void_p]),
    "cairn_bake": (c_int, [c_void_p, c_char_p, _Output]),
    "cairn_serve": (c_void_p, [c_void_p, c_char_p, _Output]),
    "cairn_server_url": (c_char_p, [c_void_p]),
    "cairn_server_close": (None, [c_void_p]),
    "cairn_free": (None, [c_void_p]),
    "cairn_main": (None, [c_int, ctypes.POINTER(c_char_p)]),
}


@functools.cache
def library() -> ctypes.CDLL:
    """Loads the library on first use, so that the pytest plugin costs nothing in other test runs."""
    loaded = ctypes.CDLL(os.path.join(os.path.dirname(__file__), "libcairn.so"))
    for name, (result, arguments) in _SIGNATURES.items():
        function = getattr(loaded, name)
        function.restype, function.argtypes = result, arguments
    return loaded


def c_string(text: str) -> bytes:
    """Encodes an argument. C would silently cut it at a zero character."""
    if "\0" in text:
        raise DataError("the text contains a zero character", "22021")
    return str.encode(text)


def _take(output: c_void_p) -> bytes:
    try:
        return ctypes.string_at(output)
    finally:
        library().cairn_free(output)


def call(function: Callable[..., int], *arguments: object) -> int:
    """Calls a function whose last parameter is `error`."""
    error = c_void_p()
    result = function(*arguments, error)
    if error:
        raise from_fields(json.loads(_take(error)))
    return result


class Handle:
    """Owns a C handle. `with` borrows the pointer, and a close during that time takes effect afterwards."""

    def __init__(self, pointer: int, release: Callable[[int], object], kind: str) -> None:
        self._pointer, self._release, self._kind = pointer, release, kind
        self._lock = threading.RLock()
        self._users = 0
        self.is_closed = False
        self._finalizer = weakref.finalize(self, _release_quietly, release, pointer)
        # A daemon thread may still use the pointer at exit. The library then closes its databases itself.
        self._finalizer.atexit = False

    def check(self) -> None:
        if self.is_closed:
            raise InterfaceError(f"the {self._kind} is closed", "08003")

    def __enter__(self) -> int:
        with self._lock:
            self.check()
            self._users += 1
        return self._pointer

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._users -= 1
        if self.is_closed:
            self.close()

    def close(self) -> None:
        with self._lock:
            self.is_closed = True
            is_last = self._users == 0 and self._finalizer.detach()
        if is_last:
            self._release(self._pointer)


def _release_quietly(release: Callable[[int], object], pointer: int) -> None:
    try:
        release(pointer)
    except Exception:
        # The garbage collector has no caller to tell. The next open recovers from the WAL.
        return


class _SignalWatcher:
    """Runs Python's signal handlers while the main thread waits in C, and keeps the exception that one raises.

    ctypes prints and discards an exception that leaves a callback. A plain function would run the handlers before it
    could enter a `try` block, so the callback resumes a generator that is already inside one.
    """

    def __init__(self) -> None:
        self.raised: BaseException | None = None
        self.session: Handle | None = None
        generator = self._watch()
        next(generator)
        self.callback = _Interrupted(generator.send)

    def _watch(self) -> Generator[bool, None, None]:
        while True:
            try:
                while True:
                    yield self.raised is not None
            except GeneratorExit:
                return
            except BaseException as error:
                self.raised = error


_watcher = _SignalWatcher()


def query(session: Handle, sql: str, parameters: bytes | None) -> bytes:
    """Runs a query and returns its JSON. An exception from a signal handler, such as Ctrl-C's, cancels it."""
    function, text, output = library().cairn_query_interruptible, c_string(sql), c_void_p()
    raised = None
    with session as pointer:
        # The second case is a query from a signal handler.
        if threading.current_thread() is not threading.main_thread() or _watcher.session is not None:
            check_not_interrupted(session)
            failed = function(pointer, text, parameters, output, None, None)
        else:
            try:
                _watcher.session = session
                failed = function(pointer, text, parameters, output, _watcher.callback, None)
            finally:
                raised, _watcher.raised, _watcher.session = _watcher.raised, None, None
    result = _take(output)
    if raised is not None:
        raise raised
    if failed:
        raise from_fields(json.loads(result))
    return result


def status(session: Handle) -> int:
    """Returns the transaction status of a session."""
    check_not_interrupted(session)
    with session as pointer:
        return int(library().cairn_status(pointer))


def check_not_interrupted(session: Handle) -> None:
    """Fails in a signal handler that has interrupted a query of the session, for which it would wait forever."""
    if _watcher.session is session and threading.current_thread() is threading.main_thread():
        raise ProgrammingError("a signal handler cannot use a connection whose statement is running", "55000")
