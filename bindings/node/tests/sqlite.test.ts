import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import Database from "cairn-embedded/sqlite";

void test("statements", () => {
  const db = new Database(":memory:").exec("CREATE TABLE t (id int PRIMARY KEY, name text)");
  assert.equal(db.prepare("INSERT INTO t VALUES (?, ?), (?, ?)").run(1, "'; --", [2, null]).changes, 2);
  db.prepare("INSERT INTO t VALUES (@id, :name)").run({ id: 3, name: "c", unused: undefined });
  const select = db.prepare<{ id: number; name: string | null }>("SELECT * FROM t WHERE id >= ? ORDER BY id");
  assert.equal(select.get(1)?.name, "'; --");
  assert.equal(select.get(9), undefined);
  assert.deepEqual([...select.iterate(3)], [{ id: 3, name: "c" }]);
  assert.deepEqual(select.raw().all(2), [[2, null], [3, "c"]]);
  assert.deepEqual(select.pluck().safeIntegers().bind(2).all(), [2n, 3n]);
  assert.deepEqual(Object.keys(db.prepare('SELECT 1 AS "__proto__"').get() ?? {}), ["__proto__"]);
  assert.throws(() => db.exec("INSERT INTO t VALUES (1)"), { name: "CairnError", code: "23505", constraint: "t_pkey" });
  assert.throws(() => db.exec("DELETE FROM t\0 WHERE false"), { code: "22021" });
  for (const bad of [undefined, Symbol(), new Map()]) assert.throws(() => db.prepare("SELECT ?").get(bad), TypeError);
  assert.equal(db.close().close().open, false);
  assert.throws(() => select.all(), { code: "08003" });
  assert.throws(() => new Database(":memory:", { readonly: true }), /readonly/);
});

void test("values return unchanged", () => {
  const db = new Database().exec("SET TimeZone = 'Asia/Kolkata'");
  const values: [string, unknown][] = [
    ["bool", true],
    ["int8", 2 ** 53],
    ["int8", 2n ** 53n + 1n],
    ["float8", NaN],
    ["float8", 0.1 + 0.2],
    ["numeric", "1.10"],
    ["text", "\u{1f600}\\"],
    ["bytea", Buffer.from([0, 255])],
    ["timestamptz", new Date("2026-01-02T03:04:05.678Z")],
    ["timestamptz", new Date("1850-01-02T03:04:05Z")],
    ["timestamptz", "infinity"],
    ["jsonb", { a: [1, null] }],
    ["int8[]", [1, null, 2n ** 60n]],
  ];
  for (const [type, value] of values) assert.deepEqual(db.prepare(`SELECT ?::${type}`).pluck().get([value]), value);
  db.close();
});

void test("transactions across both engines survive an exit without close", () => {
  const directory = mkdtempSync("shop-");
  const db = new Database(directory);
  db.exec("CREATE TABLE m (n int PRIMARY KEY) USING memtx; CREATE TABLE v (n int PRIMARY KEY) USING vinyl");
  const insert = db.transaction((m: number, v: number) => {
    db.prepare("INSERT INTO m VALUES (?)").run(m);
    db.prepare("INSERT INTO v VALUES (?)").run(v);
  });
  db.transaction(() => {
    insert(1, 1);
    assert.throws(() => insert(2, 1), { code: "23505" });
  })();
  assert.throws(() => insert.immediate(3, 1), { code: "23505" });
  const swallow = db.transaction(() => assert.throws(() => db.exec("INSERT INTO m VALUES (4); SELECT 1 / 0")));
  assert.throws(swallow, { code: "25P02" });
  assert.throws(db.transaction(() => Promise.resolve()), TypeError);
  assert.equal(db.inTransaction, false);
  db.close();

  const program = `import Database from "cairn-embedded/sqlite"; new Database("${directory}").exec("UPDATE v SET n = 5")`;
  execFileSync(process.execPath, ["--input-type=module", "-e", program]);
  const reopened = new Database(directory);
  assert.deepEqual(reopened.prepare("SELECT * FROM m, v").raw().all(), [[1, 5]]);
  reopened.close();
});

void test("parameters keep their types", () => {
  process.env.TZ = "Europe/Berlin";
  const db = new Database();
  const [midnight, noon] = [new Date(2026, 0, 15), new Date(2026, 0, 15, 12)];
  const cases: [string, unknown[], unknown][] = [
    ["greatest(?, ?)", [9, 10n], 10],
    ["7 * ?", [1.5], 10.5],
    ["length(?)", [Buffer.from("abc")], 3],
    ["text '7' = ?", [7], true],
    ["?", [noon], noon],
    ["?::timestamp", [midnight], "2026-01-14 23:00:00"],
    ["?::text", ["a😀".slice(0, 2)], "a\ufffd"],
    ["?::text[]", [["😀".slice(1)]], ["\ufffd"]],
    ["?::jsonb", [{ a: "😀".slice(1) }], { a: "\ufffd" }],
    ["?::jsonb", [{ ["😀".slice(1)]: 1 }], { "\ufffd": 1 }],
    ["?", [Uint8Array.of(0, 255).buffer], Buffer.of(0, 255)],
    ["?", [new DataView(Uint8Array.of(9, 0, 255).buffer, 1)], Buffer.of(0, 255)],
    ["?::bytea[]", [[runInNewContext("Uint8Array.of(255)")]], [Buffer.of(255)]],
    ["?", [runInNewContext("new Date(0)")], new Date(0)],
    ["?::date", [midnight], "2026-01-15"],
    ["?::date[]", [[midnight, null]], ["2026-01-15", null]],
    ["date '2026-01-15' < ?", [noon], true],
  ];
  for (const [sql, values, expected] of cases) assert.deepEqual(db.prepare(`SELECT ${sql}`).pluck().get(values), expected);
  db.close();
});

void test("what query builders ask of a statement", () => {
  const db = new Database(":memory:", { timeout: 250 }).exec("CREATE TABLE t (id int PRIMARY KEY, name text)");
  const readers = ["/* update */ (SELECT 1) UNION SELECT 2", "WITH d AS (DELETE FROM t) SELECT 1", "DELETE FROM t RETURNING id"];
  const others = ["UPDATE t SET name = 'returning'", "WITH s AS (SELECT 1) INSERT INTO t TABLE s", "SELECT 1 INTO u"];
  for (const sql of [...readers, ...others]) assert.equal(db.prepare(sql).reader, readers.includes(sql), sql);
  assert.deepEqual(db.prepare("SELECT name AS n, 1 AS one FROM t WHERE id = :id").columns(), [
    { name: "n", type: "text", table: "t", column: "name" },
    { name: "one", type: "int4", table: null, column: null },
  ]);
  assert.equal(db.prepare("SHOW lock_timeout").pluck().get(), "250ms");
  assert.equal(db.pragma("journal_mode = WAL", { simple: true }), "wal");
  assert.throws(() => db.pragma("foreign_keys = OFF"), { code: "0A000" });
  assert.throws(() => new Database("missing", { fileMustExist: true }), { code: "58P01" });
  const file = `${mkdtempSync("copy-")}/t.cairn`;
  writeFileSync(file, db.exec("INSERT INTO t VALUES (7)").serialize());
  assert.equal(new Database(file).prepare("SELECT id FROM t").pluck().get(), 7);
  db.close();
});

void test("an iterator survives other statements", () => {
  const db = new Database();
  const series = db.prepare("SELECT generate_series(1, ?)").pluck<number>();
  for (const n of series.iterate(50000)) if (n === 2) break;
  let sum = 0;
  for (const n of series.iterate(50000)) sum += n === 9000 ? series.all(n).length : n;
  assert.equal(sum, 25000 * 50001);
  db.close();
});

void test("lastInsertRowid is the integer primary key", () => {
  const directory = mkdtempSync("keys-");
  const [db, other] = [new Database(directory), new Database(directory)];
  db.exec(`CREATE TABLE t (name text, "I d" bigserial PRIMARY KEY); CREATE TABLE "a""b" (id int PRIMARY KEY);
    CREATE TABLE pair (a int, b int, PRIMARY KEY (a, b)); CREATE ROLE writer; GRANT INSERT ON t TO writer`);
  const cases: [string, number, number | bigint][] = [
    ["INSERT INTO t VALUES (';'), ('returning') -- two", 2, 2],
    ["insert /* /* ; */ */ into public . T AS x VALUES ('b', 70) RETURNING *; ", 1, 70],
    ["INSERT INTO t VALUES ('c', 1) ON CONFLICT DO NOTHING", 0, 70],
    ["UPDATE t SET name = ''", 3, 70],
    ["WITH s AS (SELECT 1::int8 << 60 AS n) INSERT INTO t SELECT 'd', n FROM s", 1, 2n ** 60n],
    [`INSERT INTO "a""b" VALUES (5)`, 1, 5],
    [`WITH update AS (SELECT) INSERT INTO "a""b" SELECT 6 AS returning`, 1, 6],
    [`INSERT INTO "a""b" VALUES (7), (8) RETURNING 0`, 2, 8],
    ["INSERT INTO pair VALUES (1, 2)", 1, 0],
    ["SET ROLE writer", 0, 0],
    ["INSERT INTO t VALUES ('e', 80)", 1, 0],
    ["RESET ROLE", 0, 0],
  ];
  for (const [sql, changes, id] of cases) assert.deepEqual(db.prepare(sql).run(), { changes, lastInsertRowid: id }, sql);
  const insert = db.prepare("INSERT INTO t VALUES (:returning)").safeIntegers().bind({ returning: "f" });
  assert.equal(insert.run().lastInsertRowid, 3n);
  other.exec(`ALTER TABLE t RENAME "I d" TO id`).close();
  assert.equal(insert.run().lastInsertRowid, 4n);
  assert.throws(() => db.prepare("INSERT INTO missing VALUES (1)").run(), { code: "42P01" });
  db.close();
});

void test("expand groups the columns by table", () => {
  const db = new Database().exec("CREATE TABLE a AS SELECT 1 AS id; CREATE TABLE b AS SELECT 2 AS id");
  const join = db.prepare("SELECT *, a.id + x.id AS sum FROM a, b AS x").expand();
  assert.deepEqual(join.all(), [{ a: { id: 1 }, b: { id: 2 }, $: { sum: 3 } }]);
  assert.deepEqual(join.expand(false).get(), { id: 2, sum: 3 });
  db.close();
});

void test("SQL functions in JavaScript", () => {
  const directory = mkdtempSync("functions-");
  const db = new Database(directory);
  const value = (sql: string, ...parameters: unknown[]) => db.prepare(`SELECT ${sql}`).pluck().get(...parameters);
  const add = (a: number, b: number) => a + b;
  db.function("addTwo", add).function("same", (given: unknown) => given);
  assert.deepEqual([value("addTwo(?, ?)", 12, 4), value("addTwo(?, ?)", "a'", "b")], [16, "a'b"]);
  for (const given of [null, 0.1, NaN, 2n ** 60n + 1n, true, Buffer.from([0, 255]), new Date(), { a: [1] }, ["a b", null]]) {
    assert.deepEqual(value("same(?)", [given]), given);
  }
  assert.deepEqual([value("addTwo(1.50, 2)"), value("same(ARRAY[9007199254740993])")], ["3.5", [2n ** 53n + 1n]]);
  assert.throws(() => value("same(12345678901234567890.12)"), RangeError);
  db.function("exact", { arguments: ["numeric"] }, (digits: string) => digits);
  assert.equal(value("exact(12345678901234567890.12)"), "12345678901234567890.12");
  assert.equal(value("sum(addTwo(n, 1)) FROM generate_series(1, 200) n"), 20300);
  db.function("listed", { varargs: true, returns: "text" }, (...all: number[]) => all.join("/"));
  db.function("longer", { arguments: ["text", "int"], returns: "bool" }, (text: string, n: number) => text.length > n);
  assert.equal(value("listed(3, 1, 2) WHERE longer('abc', 2)"), "3/1/2");

  const cases: [() => unknown, RegExp][] = [
    [() => assert.fail("thrown"), /thrown/],
    [() => value("1"), /cannot use the connection/],
    [() => db.close(), /cannot use the connection/],
    [() => Promise.resolve(), /asynchronous/],
    [() => 1, /"returns"/],
  ];
  for (const [bad, error] of cases) assert.throws(() => db.function("bad", bad).exec("SELECT bad()"), error);
  assert.throws(() => db.function("lower", (text: string) => text), { code: "42723" });

  db.exec("CREATE VIEW v AS SELECT addTwo(1, 2)").close();
  const reader = new Database(directory, { readonly: true });
  assert.throws(() => reader.exec("TABLE v"), { code: "42883" });
  assert.equal(reader.function("addTwo", add).prepare("TABLE v").pluck().get(), 3);
  reader.close();
});

void test("the result of serialize opens", () => {
  const db = new Database().exec("CREATE TABLE t AS SELECT 1 AS n");
  const copy = new Database(db.serialize());
  db.close();
  assert.deepEqual(copy.prepare("TABLE t").all(), [{ n: 1 }]);
  assert.throws(() => copy.exec("DELETE FROM t"), { code: "25006" });
  copy.close();
  assert.throws(() => new Database(Buffer.from("not a database")), /baked/);
});
