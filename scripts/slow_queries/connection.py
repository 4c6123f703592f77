"""A client for the simple query protocol."""

import contextlib
import os
import socket
import struct
import sys
import time
from dataclasses import dataclass

IDLE_SECONDS_MAX = 0.05


@dataclass
class Answer:
    """The bodies of the DataRow or CopyData messages, or an error."""

    rows: list[bytes]
    sqlstate: str = ""
    message: str = ""


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.input = self.socket.makefile("rb")
        self.send(b"", struct.pack("!I", 3 << 16) + b"user\0postgres\0database\0postgres\0\0")
        self.receive()
        self.pid = 0

    def send(self, kind: bytes, body: bytes) -> None:
        self.socket.sendall(kind + struct.pack("!I", len(body) + 4) + body)

    def receive(self, copied: bytes = b"") -> Answer:
        answer = Answer([])
        while True:
            kind, length = struct.unpack("!cI", self.input.read(5))
            body = self.input.read(length - 4)
            if kind in b"Dd":
                answer.rows.append(body)
            elif kind == b"G":
                for start in range(0, len(copied), 1 << 16):
                    self.send(b"d", copied[start:start + (1 << 16)])
                self.send(b"c", b"")
            elif kind == b"E":
                fields = {field[:1]: field[1:].decode() for field in body.split(b"\0")}
                answer.sqlstate, answer.message = fields[b"C"], fields[b"M"]
            elif kind == b"Z":
                return answer

    def run(self, sql: str, copied: bytes = b"") -> Answer:
        """Runs a statement. `copied` is the input of COPY FROM STDIN."""
        self.send(b"Q", sql.encode() + b"\0")
        return self.receive(copied)

    def require(self, sql: str, copied: bytes = b"") -> list[bytes]:
        """Runs a statement that must succeed."""
        answer = self.run(sql, copied)
        if answer.sqlstate:
            sys.exit(f"{sql:.300}: {answer.message}")
        return answer.rows

    def lines(self, sql: str) -> list[str]:
        """Returns the only column of a statement that must succeed."""
        return [row[6:].decode() for row in self.require(sql)]

    def is_running(self) -> bool:
        """Returns whether a thread of the server is running or runnable."""
        for thread in os.listdir(f"/proc/{self.pid}/task"):
            with contextlib.suppress(OSError), open(f"/proc/{self.pid}/task/{thread}/stat", "rb", buffering=0) as stat:
                if b") R " in stat.read(100):
                    return True
        return False

    def cpu_ms(self) -> float:
        # The clock of another process lacks the time of its running threads since the last timer tick.
        deadline = time.monotonic() + IDLE_SECONDS_MAX
        while self.is_running() and time.monotonic() < deadline:
            time.sleep(0.0001)
        # This is the clock that Linux's clock_getcpuclockid returns.
        return time.clock_gettime(~self.pid << 3 | 2) * 1000
