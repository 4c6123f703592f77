"""The CPU time of short statements from Python beside sqlite3, in memory. Needs the wheel."""

import sqlite3
import statistics
import time
from typing import Any

import cairn.dbapi2
import cairn.sqlite3

ROWS = 5000
ROUNDS = 21


def measure(con: Any, first: int) -> tuple[float, float]:
    """Returns the microseconds of the whole process for an `executemany` row, with its commit, and for a point read."""
    rows = [(key, "value") for key in range(first, first + ROWS)]
    began = time.process_time()
    con.executemany("INSERT INTO t VALUES (?, ?)", rows)
    con.commit()
    inserted = time.process_time()
    for key, _ in rows:
        con.execute("SELECT v FROM t WHERE k = ?", (key,)).fetchone()
    con.commit()
    return (inserted - began) * 1e6 / ROWS, (time.process_time() - inserted) * 1e6 / ROWS


def main() -> None:
    connections = {module.__name__: module.connect(":memory:") for module in (sqlite3, cairn.sqlite3, cairn.dbapi2)}
    for con in connections.values():
        con.executescript("CREATE TABLE t (k integer PRIMARY KEY, v text)")
    rounds = [{name: measure(con, number * ROWS) for name, con in connections.items()} for number in range(ROUNDS)]
    for name in connections:
        insert, read = (statistics.median(times[name][at] for times in rounds) for at in range(2))
        ratios = [statistics.median(times[name][at] / times["sqlite3"][at] for times in rounds) for at in range(2)]
        print(f"{name}: executemany row {insert:.1f} us ({ratios[0]:.2f}), point read {read:.1f} us ({ratios[1]:.2f})")


if __name__ == "__main__":
    main()
