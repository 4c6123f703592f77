import datetime
from decimal import Decimal

import cairn.dbapi2

row = (1, "42", Decimal("1.50"), datetime.date(2026, 1, 31), True, [1, 2], {"a": 1})
con = cairn.dbapi2.connect(":memory:")
with con:
    con.execute("CREATE TABLE item (id int, code text, price numeric, day date, sold bool, tags int[], doc jsonb)")
    con.executemany("INSERT INTO item VALUES (?, ?, ?, ?, ?, ?, ?)", [row, ("2", 42, 1.5, "2026-01-31", 1, [], [1])])
assert con.execute("SELECT * FROM item WHERE id = :id", {"id": 1}).fetchall() == [row]
assert con.execute("SELECT count(*) FROM item WHERE code = ? AND sold = ? AND price = ?", (42, 1, 1.5)).fetchone() == (
    2,
)
assert con.execute("SELECT left(code, ?) FROM item LIMIT ?", (1, 1)).fetchall() == [("4",)]
con.close()
