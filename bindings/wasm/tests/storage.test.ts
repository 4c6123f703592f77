// Directories, archives, baked files, and recovery after a failure, in Node.js.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { test } from "node:test";
import { type DatabaseError, Db } from "cairn-wasm";
import { fails, value } from "./support.js";

const TABLES = `CREATE TABLE m (id serial PRIMARY KEY, note text); CREATE TABLE v (LIKE m INCLUDING ALL) USING vinyl;
  CREATE INDEX ON m (note); INSERT INTO m (note) SELECT 'n' || n FROM generate_series(1, 100) n; INSERT INTO v TABLE m`;
const JOINED = "SELECT count(*) FROM m JOIN v USING (id, note)";

await test("a directory keeps commits and history across checkpoints", async () => {
  let db = await Db.open("data/shop");
  await fails(Db.open("data/shop"), "55006");
  await db.exec(`${TABLES}; CREATE TABLE wide AS SELECT '' AS body`);
  const mark = await value(db, "SELECT cairn_tx()");
  for (const sql of ["DELETE FROM m WHERE id = 1", "CHECKPOINT", "BEGIN; DELETE FROM v"]) await db.exec(sql);
  await db.close();
  db = await Db.open("data/shop");
  assert.equal(await value(db, `${JOINED} BEFORE $1`, mark), 100);
  // This needs more segments than the pool has files.
  await db.exec("ALTER SYSTEM SET cairn.history_retention = 0");
  for (let n = 10; n < 80; n++) await db.query("UPDATE wide SET body = repeat($1, 400000)", [n]);
  await db.close();
  db = await Db.open("data/shop");
  assert.deepEqual([await value(db, JOINED), await value(db, "SELECT left(body, 2) FROM wide")], [99, "79"]);
  await db.close();
});

await test("one name table repairs the other, and the loss of both is an error", async () => {
  const damage = (slot: string) => fs.writeFileSync(`data/shop/slot-${slot}`, "damaged");
  for (const slot of ["00", "01"]) {
    damage(slot);
    const db = await Db.open("data/shop");
    assert.equal(await value(db, JOINED), 99);
    await db.close();
  }
  ["00", "01"].forEach(damage);
  await fails(Db.open("data/shop"), "XX001", /name table/);
});

await test("a failure of any write during a checkpoint loses nothing", async (context) => {
  const write = fs.writeSync as (...all: unknown[]) => number;
  let left = Infinity;
  // The failing write is torn, and all later ones fail too, as after a crash.
  context.mock.method(fs, "writeSync", (file: number, bytes: Uint8Array, from: number, length: number, at: number) => {
    if (typeof at !== "number" || left-- > 0) return write(file, bytes, from, length, at);
    if (left === -1) write(file, bytes, from, Math.min(length, 20), at);
    throw new Error("injected");
  });
  for (let round = 0, hasFailed = true; hasFailed; round++) {
    const db = await Db.open("faults");
    await db.exec("CREATE TABLE IF NOT EXISTS t (body text STORAGE EXTERNAL)");
    assert.equal(await value(db, "SELECT count(*) FROM t"), round);
    await db.exec("INSERT INTO t VALUES (repeat('x', 20000))");
    left = round;
    await db.exec("CHECKPOINT").catch(() => assert.ok(left < 0));
    await db.close();
    [hasFailed, left] = [left < 0, Infinity];
  }
});

await test("clones are independent, and archives of every release open", async () => {
  const db = await Db.open();
  for (const sql of [TABLES, "CHECKPOINT", "DELETE FROM v WHERE id = 1"]) await db.exec(sql);
  const [copy, archive] = [await db.clone(), await db.dumpDataDir()];
  await copy.exec("DELETE FROM m");
  assert.deepEqual([await value(db, JOINED), await value(copy, JOINED)], [99, 0]);
  await (await Db.open("loaded", { loadDataDir: archive })).close();
  await fails(Db.open("loaded", { loadDataDir: archive }), "42P04");
  await fails(Db.open({ loadDataDir: archive.slice(0, 100) }), "XX001");
  const [fixtures, added] = [`${process.env.CAIRN_ROOT}/bindings/wasm/tests/fixtures`, process.env.CAIRN_FIXTURE];
  if (added) fs.writeFileSync(`${fixtures}/${added}.gz`, new Uint8Array(await archive.arrayBuffer()));
  for (const name of fs.readdirSync(fixtures)) {
    assert.equal(await value(await Db.open({ loadDataDir: await fs.openAsBlob(`${fixtures}/${name}`) }), JOINED), 99);
  }
});

await test("baked files move in both directions", async () => {
  const cairn = (...words: string[]) => execFileSync(process.env.CAIRN_BIN!, words, { encoding: "utf8" });
  const db = await Db.open();
  for (const sql of [TABLES, "CREATE TABLE gone AS SELECT 1", "DROP TABLE gone", "BEGIN; DELETE FROM m"])
    await db.exec(sql);
  const bytes = await db.bake();
  fs.writeFileSync("from-wasm.cairn", bytes);
  assert.match(cairn("sql", "from-wasm.cairn", "-c", JOINED), /\b100\b/);
  cairn("restore", "from-wasm.cairn", "native");
  cairn("bake", "native", "--output", "from-native.cairn");
  for (const source of [bytes, new Blob([bytes]), "from-native.cairn"]) {
    const baked = await Db.open(source);
    assert.equal(await value(baked, JOINED), 100);
    assert.equal(await value(baked, "SELECT id FROM m WHERE note = 'n7'"), 7);
    await fails(baked.exec("DELETE FROM m"), "25006");
  }
  await fails(Db.open(bytes.slice(0, -1)), "XX001", /truncated/);
  await fails(Db.open(Buffer.from("SQLite format 3\0 and its pages")), "0A000", /SQLite/);
  await fails(Db.open("native"), "55000", /not a database of the WebAssembly build/);
});

await test("running out of memory loses no commit and commits no half transaction", async () => {
  const db = await Db.open({ memoryLimit: 32 << 20 });
  await db.exec(TABLES);
  await fails(db.exec("SELECT repeat('x', 500000000)"), "53200");
  await fails(db.exec("SELECT repeat('x', 1000) || n FROM generate_series(1, 1000000) n ORDER BY 1"), "53200");
  const [idle, configured, inBlock] = [await db.connect(), await db.connect(), await db.connect()];
  await configured.exec("SET search_path = other");
  await inBlock.exec("BEGIN; DELETE FROM m");
  await fails(db.query("SELECT $1", ["x".repeat(40 << 20)]), "53200", /WebAssembly module/);
  await fails(configured.exec("SELECT 1"), "53200");
  for (const sql of ["DELETE FROM v", "DELETE FROM v", "COMMIT"]) await fails(inBlock.exec(sql), "53200");
  for (const session of [db, idle, configured, inBlock]) assert.equal(await value(session, JOINED), 100);
  let rows = 100;
  await db.exec("ALTER TABLE v ALTER note SET STORAGE EXTERNAL");
  const fill = async () => {
    for (; ; rows++) await db.exec("INSERT INTO v (note) VALUES (repeat('x', 200000))");
  };
  await fails(fill(), "53200");
  assert.equal(await value(await db.clone(), "SELECT count(*) FROM v"), rows);
});

await test("deep recursion fails without ending the session", async () => {
  const db = await Db.open();
  await db.exec(`CREATE TABLE t (n int);
    CREATE FUNCTION pure(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN pure(n + 1); END';
    CREATE FUNCTION writes() RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO t VALUES (writes()); END'`);
  const nested = (open: string, close: string) => `${open.repeat(20_000)}1${close.repeat(20_000)}`;
  for (const expression of [
    "pure(1)",
    "writes()",
    nested("abs(", ")"),
    nested("1+", ""),
    `'${nested("[", "]")}'::jsonb`,
  ]) {
    await assert.rejects(db.query(`SELECT ${expression}`), (error: DatabaseError) => {
      assert.doesNotMatch(error.detail ?? "", /restarts/, expression.slice(0, 20));
      return error.code === "54001";
    });
  }
});

await test("sequences continue without a gap after a close, and in a copy", async () => {
  const next = (db: Db) => value(db, "INSERT INTO t DEFAULT VALUES RETURNING id");
  const first = await Db.open("sequences");
  await first.exec("CREATE TABLE t (id serial); INSERT INTO t DEFAULT VALUES");
  await first.close();
  const db = await Db.open("sequences");
  assert.equal(await next(db), 2);
  const copy = await db.clone();
  assert.deepEqual([await next(copy), await next(db)], [3, 3]);
  await Promise.all([copy.close(), db.close()]);
});

await test("no commit is acknowledged after the directory is removed", async () => {
  const db = await Db.open("removed");
  await db.exec("CREATE TABLE t (n int)");
  fs.rmSync("removed", { recursive: true });
  for (let attempt = 0; attempt < 2; attempt++) await fails(db.exec("INSERT INTO t VALUES (1)"), "58P01", /deleted/);
  await db.close();
});

await test("history keeps the files small", async () => {
  const db = await Db.open();
  await db.exec("CREATE TABLE t AS SELECT 0 AS n, string_agg(md5(g::text), '') FROM generate_series(1, 3200) g");
  for (let n = 0; n < 300; n++) await db.exec("UPDATE t SET n = n + 1");
  const { size } = await db.dumpDataDir("none");
  assert.ok(size < 16 << 20, `${size} bytes`);
  await db.close();
});
