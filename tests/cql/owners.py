"""The driver's default policy sends each prepared statement to the leader of its partition's shard."""

import uuid
from datetime import date, datetime
from functools import partial

from common import connect, eventually, run, sql

ROWS = 20
admin = connect("owners")
run(admin, "CREATE TABLE plain (p int, c int, s int STATIC, v int, PRIMARY KEY (p, c))")
run(
    admin,
    "CREATE TABLE composite (a text, b bigint, c uuid, d blob, e timestamp, f date, g smallint, h boolean, "
    "PRIMARY KEY ((a, b, c, d, e, f, g, h)))",
)


def shard_tokens() -> list[int]:
    rows = admin.execute("SELECT tokens FROM system.peers_v2", host=admin.cluster.get_control_connection_host())
    return sorted(int(token) for row in rows for token in row.tokens)


eventually(shard_tokens, [-1, 2**63 - 1])
session = connect("owners")
insert = session.prepare("INSERT INTO plain (p, c, s, v) VALUES (?, 1, 2, 3)")
update = session.prepare("UPDATE plain SET v = 4 WHERE p = ? AND c = 1 IF v = 3")
select = session.prepare("SELECT s, v FROM plain WHERE p = ?")
composite = session.prepare("INSERT INTO composite (a, b, c, d, e, f, g, h) VALUES (?, ?, ?, ?, ?, ?, ?, ?)")
counters = partial(sql, "SELECT sum(local_transactions), sum(prepares), sum(handovers) FROM cairn_stat_shards")


def use(n: int) -> None:
    session.execute(insert, [n])
    assert session.execute(update, [n]).was_applied
    assert tuple(session.execute(select, [n]).one()) == (2, 4)
    times = datetime(1990 + n, 1, 2, 3, 4, 5, 6000), date(1960 + n, 1, 2)
    session.execute(composite, [f"é{n}", -n, uuid.UUID(int=n * 7**40), bytes([0, n, 255]), *times, n, n % 2 == 0])


for number in range(6):
    use(ROWS + number)
[(local, prepares, handovers)] = counters()
for number in range(ROWS):
    use(number)
# The query takes two transactions, because it first tries to do without a block.
assert counters() == [(local + 5 * ROWS, prepares, handovers)], (counters(), local, prepares, handovers)
