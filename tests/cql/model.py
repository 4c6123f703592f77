"""Runs CAIRN_STATEMENTS random statements from CAIRN_SEED, and compares every answer with a model in dictionaries."""

import operator
import os
import random
from collections.abc import Callable
from itertools import groupby
from typing import Any

from cassandra.murmur3 import murmur3
from checks import equal
from common import Rows, connect, run

Key = tuple[int, ...]
# A value and its TTL class.
Cell = tuple[Any, int | None]
Write = tuple[str, Callable[[], object]]
OPERATORS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
# TTLs are so long that nothing expires, and so far apart that a query can tell them apart.
TTL_UNIT = 1_000_000
rng = random.Random(int(os.environ["CAIRN_SEED"]))
session = connect("model", schema_metadata_enabled=False)


def small() -> int:
    return rng.randint(-1, 2)


def some() -> list[int]:
    return [small() for _ in range(rng.randint(0, 3))]


def listed(values: list[Any]) -> str:
    return ", ".join(map(str, values))


def clustering_range() -> tuple[str, Callable[[Key], bool]]:
    a, b, values, (symbol, compare) = small(), small(), some(), rng.choice(list(OPERATORS.items()))
    return rng.choice(
        [
            ("", lambda key: True),
            (f" AND a = {a} AND b = {b}", lambda key: key[1:] == (a, b)),
            (f" AND a {symbol} {a}", lambda key: compare(key[1], a)),
            (f" AND a IN ({listed(values)}) AND b {symbol} {b}", lambda key: key[1] in values and compare(key[2], b)),
            (f" AND (a, b) {symbol} {a, b}", lambda key: compare(key[1:], (a, b))),
            (f" AND (a, b) > {a, b} AND (a) <= ({b})", lambda key: key[1:] > (a, b) and key[1] <= b),
            (f" AND (a, b) IN ({a, b}, {b, a})", lambda key: key[1:] in [(a, b), (b, a)]),
        ]
    )


def assignment() -> tuple[str, str, Callable[[Any], Any]]:
    """Returns a column, an assignment to it, and its effect on the old value."""
    x, y, items = small(), small(), some()
    members = f"{{{listed(items)}}}"
    return rng.choice(
        [
            ("v", f"v = {x}", lambda old: x),
            ("v", "v = null", lambda old: None),
            ("l", f"l = {items}", lambda old: items or None),
            ("l", f"l = l + {items}", lambda old: (old or []) + items or None),
            ("l", f"l = {items} + l", lambda old: items + (old or []) or None),
            ("l", f"l = l - {items}", lambda old: [item for item in old or [] if item not in items] or None),
            ("e", f"e = e + {members}", lambda old: (old or set()) | set(items) or None),
            ("e", f"e = e - {members}", lambda old: (old or set()) - set(items) or None),
            ("m", f"m[{x}] = {y}", lambda old: (old or {}) | {x: y}),
            ("m", f"m = m - {members}", lambda old: {key: old[key] for key in old or {} if key not in items} or None),
        ]
    )


class Table:
    """A table and its model. A row's marker is one of its cells."""

    def __init__(self, name: str, signs: tuple[int, int], has_static: bool, options: str = "") -> None:
        self.name, self.signs, self.has_static = name, signs, has_static
        self.rows: dict[Key, dict[str, Cell]] = {}
        self.statics: dict[int, int | None] = {}
        a, b = ("ASC" if sign > 0 else "DESC" for sign in signs)
        run(
            session,
            f"""CREATE TABLE {name} (p int, a int, b int, {"s int STATIC," * has_static} v int, l list<int>,
            e set<int>, m map<int, int>, PRIMARY KEY (p, a, b)) WITH CLUSTERING ORDER BY (a {a}, b {b}) {options}""",
        )

    def cell(self, key: Key, column: str) -> Cell:
        return self.rows.get(key, {}).get(column, (None, None))

    def put(self, key: Key, values: dict[str, Any], ttl: int | None) -> None:
        cells = self.rows.pop(key, {}) | {column: (value, ttl) for column, value in values.items()}
        if cells := {column: cell for column, cell in cells.items() if cell[0] is not None}:
            self.rows[key] = cells

    def update(self, key: Key, ttl: int | None) -> Write:
        column, text, effect = assignment()
        text = f"UPDATE {self.name} {using(ttl)} SET {text} WHERE p = {key[0]} AND a = {key[1]} AND b = {key[2]}"
        return text, lambda: self.put(key, {column: effect(self.cell(key, column)[0])}, ttl)

    def insert(self, key: Key, ttl: int | None, condition: str = "") -> Write:
        values = dict(rng.sample([("v", small()), ("l", [small()]), ("e", {small()}), ("m", None)], rng.randint(0, 4)))
        text = f"INSERT INTO {self.name} ({listed([*'pab', *values])}) VALUES ({listed([*key, *values.values()])})"
        return f"{text.replace('None', 'null')} {condition} {using(ttl)}", lambda: self.put(
            key, values | {"marker": 1}, ttl
        )

    def delete(self, p: int) -> Write:
        restriction, matches = clustering_range()

        def effect() -> None:
            self.rows = {key: row for key, row in self.rows.items() if key[0] != p or not matches(key)}
            if not restriction:
                self.statics[p] = None

        return f"DELETE FROM {self.name} WHERE p = {p}{restriction}", effect

    def write(self) -> Write:
        key, ttl, kind = (small(), small(), small()), rng.choice([None, None, 1, 2]), rng.randrange(12)
        if kind == 0:
            return self.delete(key[0])
        if kind == 1 and self.has_static:
            p, value = rng.randint(-2, 3), rng.choice([None, 1, 2])
            return f"UPDATE {self.name} SET s = {value or 'null'} WHERE p = {p}", lambda: self.statics.update(
                {p: value}
            )
        return self.insert(key, ttl) if kind < 5 else self.update(key, ttl)

    def conditional_write(self) -> None:
        key, x = (small(), small(), small()), small()
        (text, effect), v = self.update(key, None), self.cell(key, "v")[0]
        text, effect, applies = rng.choice(
            [
                (*self.insert(key, 1, "IF NOT EXISTS"), key not in self.rows),
                (f"{text} IF EXISTS", effect, key in self.rows),
                (f"{text} IF v != {x}", effect, v != x),
                (f"{text} IF v >= {x}", effect, v is not None and v >= x),
            ]
        )
        equal(run(session, text)[0][0], applies, text)
        if applies:
            effect()

    def partition(self, p: int, matches: Callable[[Key], bool] | None) -> Rows:
        keys: Rows = [key for key in self.rows if key[0] == p and (not matches or matches(key))]
        keys.sort(key=lambda key: (key[1] * self.signs[0], key[2] * self.signs[1]))
        if not keys and not matches and self.statics.get(p):
            keys = [(p, None, None)]
        return [
            (*key, *self.cell(key, "v"), *(self.cell(key, name)[0] for name in "lem"), self.statics.get(p))
            for key in keys
        ]

    def select(self) -> None:
        (restriction, matches), x, named = clustering_range(), small(), some() if rng.randrange(3) else None
        if rng.randrange(4) == 0:
            restriction, matches = f" AND v >= {x}", lambda key: self.cell(key, "v")[0] in range(x, 3)
        ring = sorted(range(-2, 4), key=lambda p: murmur3(p.to_bytes(4, "big", signed=True)))
        partitions = [
            self.partition(p, matches if restriction else None) for p in (ring if named is None else sorted(set(named)))
        ]
        clauses = (restriction if named is None else f" AND p IN ({listed(named)}){restriction}").replace(
            "AND", "WHERE", 1
        )
        columns = f"p, a, b, v, ttl(v) / {TTL_UNIT} AS t, l, e, m, {'s' if self.has_static else '(int) null AS s'}"
        if rng.randrange(4) == 0:
            columns, clauses = "p, a, count(*)", f"{clauses} GROUP BY p, a"
            partitions = [
                [(*key, len(list(group))) for key, group in groupby(rows, lambda row: row[:2])] for rows in partitions
            ]
        elif len(partitions) == 1 and rng.randrange(2):
            clauses += f" ORDER BY a {'DESC' if self.signs[0] > 0 else 'ASC'}"
            partitions[0].reverse()
        per_partition, limit, page = (
            rng.choice([None, None, 1, 3]),
            rng.choice([None, 2, 7]),
            rng.choice([1, 3, 100, 100]),
        )
        clauses += f" PER PARTITION LIMIT {per_partition}" * bool(per_partition) + f" LIMIT {limit}" * bool(limit)
        text = f"SELECT {columns} FROM {self.name}{clauses} ALLOW FILTERING"
        found = run(session, text, page)
        equal(found, [row for rows in partitions for row in rows[:per_partition]][:limit], f"{text} in pages of {page}")


def using(ttl: int | None) -> str:
    return f"USING TTL {ttl * TTL_UNIT + TTL_UNIT // 2}" if ttl else ""


tables = [Table("plain", (1, 1), False), Table("mixed", (1, -1), True), Table("backward", (-1, 1), False)]
tables.append(Table("untimed", (1, 1), True, "AND write_timestamps = false"))
count = int(os.environ["CAIRN_STATEMENTS"])
for _ in range(count):
    step = rng.randrange(10)
    if step < 3:
        rng.choice(tables).select()
    elif step == 3:
        rng.choice(tables).conditional_write()
    else:
        # timestamp_model.py has the batches that write a row several times.
        texts, effects = zip(*(table.write() for table in rng.sample(tables, 4 if step == 4 else 1)))
        run(session, f"BEGIN BATCH {' '.join(texts)} APPLY BATCH" if step == 4 else texts[0])
        for apply in effects:
            apply()
print(f"model: {count} statements are equal")
