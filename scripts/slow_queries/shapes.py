"""Draws queries in the shapes that ORMs, reporting tools and job queues send."""

import random
import re
from collections.abc import Callable
from dataclasses import dataclass

from .catalog import Column, ForeignKey, Table, literal

# A column with at most this many values is a category, such as a state.
CATEGORY_VALUES_MAX = 60


@dataclass
class Relation:
    """A table with its alias."""

    table: Table
    alias: str

    def __str__(self) -> str:
        return f"{self.table.name} {self.alias}"

    def __getitem__(self, column: Column) -> str:
        return f"{self.alias}.{column.name}"

    @property
    def key(self) -> str:
        return self[self.table.key]

    @property
    def order(self) -> str:
        return self[order_column(self.table)]


@dataclass
class Link:
    """A relation that is joined to another: the columns that are equal, and whether it can have several such rows."""

    relation: Relation
    inner: str
    outer: str
    is_many: bool

    def __str__(self) -> str:
        return f"{self.inner} = {self.outer}"


def attributes(table: Table) -> list[Column]:
    """Returns the sampled columns that are not keys."""
    return [column for column in table.columns if column.values and not column.is_key and not column.is_foreign]


def categories(table: Table) -> list[Column]:
    return [column for column in attributes(table) if len(column.distinct) <= CATEGORY_VALUES_MAX]


def order_column(table: Table) -> Column:
    """Returns the column by which an application would sort: a time if there is one, and an indexed one if possible."""
    columns = [column for column in attributes(table) if column.is_ordered and len(column.distinct) > CATEGORY_VALUES_MAX]
    return min(columns, key=lambda own: (own.category != "D", not own.is_indexed, own.is_nullable), default=table.key)


class Generator:
    """Draws one query. Each query orders its rows completely, so that it has one right answer."""

    def __init__(self, keys: list[ForeignKey], seed: str) -> None:
        self.keys = keys
        self.random = random.Random(seed)
        self.aliases = 0

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def number(self, most: int) -> int:
        """Returns a small number as often as an arbitrary one."""
        return 1 + int(most * self.random.random() ** self.random.choice([1, 6]))

    def value(self, column: Column) -> str:
        """Returns a frequent value as often as an arbitrary one."""
        value = self.random.choice(self.random.choice([column.values, column.distinct]))
        return value if column.category == "N" else literal(value)

    def relation(self, table: Table | None = None) -> Relation:
        """Returns a new alias. By default, it draws a table by its number of foreign keys in both directions."""
        self.aliases += 1
        key = self.random.choice(self.keys)
        return Relation(table or self.random.choice([key.child, key.parent]), f"t{self.aliases}")

    def parent(self) -> Relation:
        return self.relation(self.random.choice(self.keys).parent)

    def link(self, of: Relation, is_many: bool | None = None) -> Link:
        links = [(key.child, key.column, key.parent.key, True) for key in self.keys if key.parent == of.table]
        links += [(key.parent, key.parent.key, key.column, False) for key in self.keys if key.child == of.table]
        table, inner, outer, many = self.random.choice([link for link in links if link[3] == is_many] or links)
        relation = self.relation(table)
        return Link(relation, relation[inner], of[outer], many)

    def condition(self, relation: Relation) -> str:
        table, kind = relation.table, self.random.random()
        if kind < 0.08 and table.predicates:
            names = "|".join(re.escape(column.name) for column in table.columns)
            return re.sub(rf"(?<![\w':])({names})(?![\w'(])", rf"{relation.alias}.\1", self.random.choice(table.predicates))
        if kind < 0.5 and (columns := attributes(table)):
            [column] = self.random.choices(columns, [4 if column.is_indexed else 1 for column in columns])
            return self.test(relation[column], column)
        if kind < 0.68 and (column := order_column(table)).is_ordered:
            return self.range(relation.order, column)
        columns = [key.column for key in self.keys if key.child == table]
        column = self.random.choice(columns) if columns and self.chance(0.8) else table.key
        if column.is_nullable and self.chance(0.15):
            return f"{relation[column]} IS NULL"
        return self.one_of(relation[column], column, self.random.choice([1, 1, 1, 3, 30]))

    def one_of(self, name: str, column: Column, count: int) -> str:
        values = ", ".join(self.value(column) for _ in range(count))
        return f"{name} IN ({values})" if count > 1 else f"{name} = {values}"

    def range(self, name: str, column: Column) -> str:
        values = sorted(column.distinct, key=float) if column.category == "N" else column.labels or column.distinct
        start = self.random.randrange(len(values))
        end = min(start + 1 + len(values) // self.random.choice([365, 52, 12]), len(values) - 1)
        since = f"{name} >= {literal(values[start])}"
        return self.random.choice([since, f"{since} AND {name} < {literal(values[end])}"])

    def test(self, name: str, column: Column) -> str:
        if column.is_nullable and self.chance(0.4):
            return f"{name} IS {self.random.choice(['', '', 'NOT '])}NULL"
        if column.type == "bool":
            return self.random.choice([name, f"NOT {name}"])
        if len(column.distinct) <= CATEGORY_VALUES_MAX:
            return f"{name} <> {self.value(column)}" if self.chance(0.2) else self.one_of(name, column, self.number(2))
        if column.category == "S" and self.chance(0.6):
            text = self.random.choice(column.distinct)
            prefix, part = literal(text[:self.random.choice([2, 8])] + "%"), literal(f"%{text[5:8]}%")
            return self.random.choice([f"{name} LIKE {prefix}", f"{name} LIKE {part}", f"{name} ILIKE {part}"])
        return self.range(name, column) if column.category in "ND" else self.one_of(name, column, 1)

    def relation_filter(self, relation: Relation, depth: int) -> str:
        link = self.link(relation)
        source, where = self.joins(link.relation, self.random.choice([0, 0, 1]), depth)
        negation = "NOT " if self.chance(0.3) else ""
        if self.chance(0.5):
            return f"{negation}EXISTS (SELECT 1 FROM {source} WHERE {link} AND {where}{self.random.choice(['', ' LIMIT 1'])})"
        if self.chance(0.1):
            return f"(SELECT count(*) FROM {source} WHERE {link} AND {where}) > {self.number(3) - 1}"
        if link.is_many and self.chance(0.15):
            where += f" GROUP BY 1 HAVING count(*) > {self.number(5)}"
        elif negation:
            where += f" AND {link.inner} IS NOT NULL"
        return f"{link.outer} {negation}IN (SELECT {link.inner} FROM {source} WHERE {where})"

    def where(self, relations: list[Relation], depth: int) -> str:
        def one() -> str:
            relation = self.random.choice(relations)
            return self.relation_filter(relation, depth - 1) if depth > 0 and self.chance(0.4) else self.condition(relation)

        count = self.random.choice([1, 1, 2, 2, 3])
        return " AND ".join(f"({one()} OR {one()})" if self.chance(0.12) else one() for _ in range(count))

    def joins(self, root: Relation, count: int, depth: int, has_many: bool = False) -> tuple[str, str]:
        """Returns FROM and WHERE. With `has_many`, the first join may multiply the rows."""
        source, relations = str(root), [root]
        for at in range(count):
            link = self.link(self.random.choice(relations), has_many and at == 0)
            if link.is_many and not (has_many and at == 0):
                continue
            joined = str(link.relation)
            if self.chance(0.15):
                inner = self.relation(link.relation.table)
                joined = f"(SELECT * FROM {inner} WHERE {self.condition(inner)}) {link.relation.alias}"
            source += f" {self.random.choice(['JOIN', 'JOIN', 'LEFT JOIN'])} {joined} ON {link}"
            relations.append(link.relation)
        return source, self.where(relations, depth)

    def rows(self, root: Relation, depth: int = 2, has_many: bool = False) -> str:
        source, where = self.joins(root, self.random.choice([0, 0, 1, 2, 3]) + has_many, depth, has_many)
        return f"FROM {source} WHERE {where}"

    def page_end(self, relation: Relation) -> str:
        direction = self.random.choice(["", " DESC"])
        order = self.random.choice(["", f"{relation.order}{direction}, "]) + f"{relation.key}{direction}"
        offset = self.random.choice(["", "", "", " OFFSET 100", " OFFSET 2000"])
        return f"ORDER BY {order} LIMIT {self.random.choice([1, 10, 25, 100])}{offset}"

    def page(self, root: Relation | None = None, depth: int = 2) -> str:
        root = root or self.relation()
        return f"SELECT {root.alias}.* {self.rows(root, depth)} {self.page_end(root)}"

    def count(self) -> str:
        return f"SELECT count(*) {self.rows(self.relation())}"

    def existence(self) -> str:
        return f"SELECT EXISTS (SELECT 1 {self.rows(self.relation())})"

    def distinct_page(self) -> str:
        root = self.parent()
        return f"SELECT DISTINCT {root.key}, {root.order} {self.rows(root, 1, True)} {self.page_end(root)}"

    def grouped_page(self) -> str:
        root = self.parent()
        link = self.link(root, True)
        end = self.random.choice([self.page_end(root), "ORDER BY 2 DESC, 1 LIMIT 10"])
        return (f"SELECT {root.key}, count({link.relation.key}) FROM {root} LEFT JOIN {link.relation} ON {link} "
                f"WHERE {self.where([root], 1)} GROUP BY {root.key} {end}")

    def annotated_page(self) -> str:
        root = self.parent()
        link = self.link(root, True)
        child, rows = link.relation, f"FROM {link.relation} WHERE {link} AND {self.where([link.relation], 0)}"
        column = self.random.choice([
            f"(SELECT count(*) {rows})", f"(SELECT {self.latest(child)} {rows})", f"EXISTS (SELECT 1 {rows})",
            f"(SELECT {child.key} {rows} ORDER BY {child.order} DESC, {child.key} LIMIT 1)"])
        return f"SELECT {root.key}, {column} {self.rows(root, 1)} {self.page_end(root)}"

    def latest(self, relation: Relation) -> str:
        return f"max({relation.order})" if order_column(relation.table).is_ordered else "count(*)"

    def nested_page(self) -> str:
        root = self.parent()
        link = self.link(root, True)
        child, page = link.relation, f"({self.page(self.relation(root.table), 1)}) {root.alias}"
        if self.chance(0.5):
            return f"SELECT {root.key}, {child.key} FROM {page} LEFT JOIN {child} ON {link} ORDER BY 1, 2 LIMIT 500"
        children = f"SELECT {child.key} AS id, {child.order} AS at FROM {child} WHERE {link} {self.page_end(child)}"
        return (f"SELECT {root.key}, j.list FROM {page} LEFT JOIN LATERAL "
                f"(SELECT jsonb_agg(c ORDER BY c.id) AS list FROM ({children}) c) j ON true ORDER BY 1")

    def joined_totals(self) -> str:
        root = self.parent()
        link = self.link(root, True)
        child = link.relation
        totals = f"SELECT {link.inner} AS id, count(*) AS n FROM {child} WHERE {self.where([child], 0)} GROUP BY 1"
        start, source = self.random.choice([("", f"({totals}) totals"), (f"WITH totals AS ({totals}) ", "totals"),
                                            (f"WITH totals AS MATERIALIZED ({totals}) ", "totals")])
        return (f"{start}SELECT {root.key}, totals.n FROM {root} {self.random.choice(['', 'LEFT '])}JOIN {source} "
                f"ON totals.id = {root.key} WHERE {self.where([root], 1)} {self.page_end(root)}")

    def orphans(self) -> str:
        root = self.parent()
        link = self.link(root, True)
        return (f"SELECT {root.key} FROM {root} LEFT JOIN {link.relation} ON {link} AND {self.condition(link.relation)} "
                f"WHERE {link.relation.key} IS NULL AND {self.where([root], 0)} {self.page_end(root)}")

    def report(self) -> str:
        root = self.relation()
        keys = [root[column] for column in categories(root.table)]
        keys += [f"date_trunc('month', {root.order})"] * order_column(root.table).type.startswith("timestamp")
        key = self.random.choice(keys or [self.link(root, False).outer])
        total = self.random.choice([f"count(DISTINCT {root.key})", self.latest(root),
                                    f"count(*) FILTER (WHERE {self.condition(root)})"])
        return f"SELECT {key}, count(*), {total} {self.rows(root, 1, self.chance(0.3))} GROUP BY 1 ORDER BY 1"

    def latest_of_each(self) -> str:
        foreign_key = self.random.choice(self.keys)
        root, other = self.relation(foreign_key.child), self.relation(foreign_key.child)
        key, order, rows = root[foreign_key.column], f"{root.order} DESC, {root.key}", self.rows(root, 1)
        queries = [
            f"SELECT DISTINCT ON ({key}) {key}, {root.key} {rows} ORDER BY {key}, {order} LIMIT 50",
            f"SELECT id FROM (SELECT {root.key} AS id, row_number() OVER (PARTITION BY {key} ORDER BY {order}) AS n {rows}) r "
            "WHERE n <= 3 ORDER BY id LIMIT 50",
            f"SELECT {other.key} FROM {other} WHERE ({other[foreign_key.column]}, {other.order}) IN "
            f"(SELECT {key}, max({root.order}) {rows} GROUP BY 1) {self.page_end(other)}"]
        return self.random.choice(queries if order_column(root.table).is_ordered else queries[:2])

    def feed(self) -> str:
        def types(table: Table) -> tuple[str, str]:
            return table.key.type, order_column(table).type

        first = self.relation()
        tables = [table for key in self.keys for table in (key.child, key.parent) if types(table) == types(first.table)]
        roots = first, self.relation(self.random.choice(tables))
        arms = [f"SELECT {root.key} AS id, {root.order} AS at {self.rows(root, 1)}" for root in roots]
        return f"SELECT * FROM ({self.random.choice([' UNION ', ' UNION ALL ']).join(arms)}) f ORDER BY at DESC, id LIMIT 20"

    def subtree(self) -> str:
        edge = self.random.choice([key for key in self.keys if key.child == key.parent])
        member = self.random.choice([key for key in self.keys if key.parent == edge.parent])
        top, node, root = self.relation(edge.child), self.relation(edge.child), self.relation(member.child)
        return (f"WITH RECURSIVE tree AS (SELECT {top.key} AS id FROM {top} WHERE {top.key} = {self.value(edge.column)} "
                f"UNION ALL SELECT {node.key} FROM {node} JOIN tree ON {node[edge.column]} = tree.id) SELECT {root.key} "
                f"{self.rows(root, 1)} AND {root[member.column]} IN (SELECT id FROM tree) {self.page_end(root)}")

    def update(self, table: Table) -> str:
        """Returns the start of an UPDATE that changes no unique key."""
        columns = [column for column in attributes(table) if not column.unique_width]
        if not columns:
            column = table.columns[-1]
            return f"UPDATE {table.name} w SET {column.name} = w.{column.name}"
        column = self.random.choice(columns)
        return f"UPDATE {table.name} w SET {column.name} = {self.value(column)}"

    def claim(self) -> str:
        job = self.relation(self.random.choice(self.keys).child)
        key, state = job.table.key.name, self.random.choice(categories(job.table) or [job.table.key])
        keys = self.random.choice([key, key if state.is_key else f"{state.name}, {key}"])
        claimed = (f"SELECT {keys} FROM {job} WHERE {self.one_of(job[state], state, 1)} AND {self.where([job], 1)} "
                   f"ORDER BY {job.order}, {job.key} LIMIT {self.number(50)} FOR UPDATE SKIP LOCKED")
        return self.random.choice([
            f"{self.update(job.table)} WHERE ({keys}) IN ({claimed}) RETURNING {key}",
            f"WITH c AS ({claimed}) {self.update(job.table)} FROM c WHERE w.{key} = c.{key} RETURNING w.{key}"])

    def batch_write(self) -> str:
        root = self.relation()
        key, start = root.table.key.name, self.random.choice([f"DELETE FROM {root.table.name}", self.update(root.table)])
        return f"{start} WHERE {key} IN (SELECT {root.key} {self.rows(root)} {self.page_end(root)}) RETURNING {key}"

    def query(self) -> tuple[str, str]:
        """Returns the name of a shape, and a query of that shape."""
        shapes: list[Callable[[], str]] = [
            self.page, self.page, self.page, self.count, self.count, self.existence, self.distinct_page,
            self.grouped_page, self.annotated_page, self.nested_page, self.joined_totals, self.orphans, self.report,
            self.report, self.latest_of_each, self.feed, self.claim, self.batch_write]
        shape = self.random.choice(shapes + [self.subtree] * any(key.child == key.parent for key in self.keys))
        return shape.__name__, shape()
