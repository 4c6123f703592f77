// PGlite's interface, and the libraries that are written for it.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { Db, types } from "cairn-wasm";
import { identifier, sql } from "cairn-wasm/template";
import { eq } from "drizzle-orm";
import { jsonb, pgTable, serial, text, timestamp } from "drizzle-orm/pg-core";
import { drizzle } from "drizzle-orm/pglite";
import knex from "knex";
import KnexClient from "knex-pglite";
import { Writer } from "../js/protocol.js";
import { fails, value } from "./support.js";

process.env.TZ = "Europe/Berlin";
const db = await Db.open();

await test("results have PGlite's shape", async () => {
  const results = await db.exec("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)");
  assert.deepEqual(
    results.map((result) => result.affectedRows),
    [0, 2],
  );
  assert.deepEqual(await db.query("SELECT id FROM t JOIN t u USING (id) WHERE id = $1", [2]), {
    rows: [{ id: 2 }],
    fields: [{ name: "id", dataTypeID: 23 }],
    affectedRows: 0,
    command: "SELECT",
    rowCount: 1,
  });
  await assert.rejects(db.query("INSERT INTO t VALUES (1)"), { code: "23505", constraint: "t_pkey" });
  assert.deepEqual((await db.sql`SELECT id FROM ${identifier`t`} ${sql`WHERE id = ${1}`}`).rows, [{ id: 1 }]);
  assert.equal(
    await value(db, `SELECT '?' || $$?$$ || ? /* /* ? */ ? */ || ('{"a":1}'::jsonb ?? ?)`, "x", "a"),
    "??xtrue",
  );
  assert.equal((await db.describeQuery("SELECT $1::date")).queryParams[0]?.dataTypeID, types.DATE);
  assert.deepEqual(Object.keys((await db.query(`SELECT '{}'::json AS __proto__`)).rows[0]!), ["__proto__"]);
  const custom = { parsers: { [types.INT4]: (text: string) => `#${text}` }, serializers: { [types.INT4]: () => "7" } };
  assert.deepEqual((await db.query("SELECT $1::int[] AS a", [[1]], custom)).rows, [{ a: ["#7"] }]);
});

await test("values return unchanged", async () => {
  await db.exec("CREATE TYPE mood AS ENUM ('ok', 'not ok'); SET TimeZone = 'Asia/Kolkata'");
  const cases: Record<string, unknown[]> = {
    text: ["", "\ufeffé😀", "x".repeat(300_000), null],
    bigint: [1, 2n ** 62n],
    float8: [1.5, NaN, -Infinity],
    numeric: ["1.50"],
    bool: [true, false],
    bytea: [Uint8Array.of(0, 171, 255)],
    jsonb: [{ a: [1, null] }, [1], 2],
    date: [new Date("2026-01-15"), Infinity],
    timestamp: [new Date(2026, 0, 15), new Date(1800, 0, 1)],
    timestamptz: [new Date(), new Date("0026-01-15T10:00Z"), new Date("-000043-03-15T10:00Z")],
    "text[]": [[], ["a,b", '"\\', "NULL", null, "{"]],
    "int[]": [[[1], [2]]],
    "mood[]": [["not ok"]],
    "box[]": [["(1,1),(0,0)", "(2,2),(0,0)"]],
  };
  for (const [type, values] of Object.entries(cases)) {
    for (const own of values) assert.deepEqual(await value(db, `SELECT $1::${type}`, own), own);
  }
  assert.deepEqual(await value(db, "SELECT $1::timestamptz", 20260115), new Date(20260115));
});

await test("binary parameters keep their bytes, and other objects are refused", async () => {
  await db.exec("CREATE DOMAIN blob AS bytea");
  const { buffer } = Uint8Array.of(9, 9, 0, 255, 9, 9);
  const foreign = runInNewContext("[Uint8Array.of(0, 255), Uint8Array.of(0, 255).buffer]") as unknown[];
  for (const own of [buffer.slice(2, 4), new DataView(buffer, 2, 2), new Int16Array(buffer, 2, 1), ...foreign]) {
    for (const type of ["bytea", "blob"]) assert.equal(await value(db, `SELECT $1::${type}::text`, own), "\\x00ff");
    assert.deepEqual(await value(db, "SELECT $1::bytea[]", [own]), [Uint8Array.of(0, 255)]);
  }
  for (const own of [new Blob(["a"]), [0, 255], { a: 1 }]) await fails(value(db, "SELECT $1::bytea", own), "22023");
  for (const own of [new Map([[1, 2]]), { a: buffer }, new Blob(["a"]), Promise.resolve()]) {
    for (const type of ["jsonb", "text"]) await fails(value(db, `SELECT $1::${type}`, own), "22023");
  }
  assert.equal(await value(db, "SELECT $1::text", runInNewContext("({ a: 1 })")), '{"a":1}');
  assert.equal(await value(db, "SELECT $1::text", runInNewContext("new Date(0)")), "1970-01-01T00:00:00.000Z");
  assert.deepEqual(await value(db, "SELECT $1::jsonb", Float32Array.of(1, 0.5)), [1, 0.5]);
});

await test("a timestamp is a time in the session's zone, as now() is", async () => {
  const session = await db.connect();
  await session.exec("CREATE TABLE token (until timestamp)");
  for (const zone of ["DEFAULT", "'Asia/Tokyo'", "'America/St_Johns'", "-7", "INTERVAL '5:45'", "'UTC+3'"]) {
    await session.exec(`SET TIME ZONE ${zone}`);
    for (const ahead of [-3_000_000, 3_000_000]) {
      const until = new Date(Date.now() + ahead);
      const { rows } = await session.query("INSERT INTO token VALUES ($1) RETURNING *, until < now() AS past", [until]);
      assert.deepEqual(rows, [{ until, past: ahead < 0 }], zone);
    }
    // In St. John's, the first time is skipped and the second is repeated.
    for (const time of ["2026-03-08 02:30", "2026-11-01 01:30", "2026-11-01 00:30", "1800-01-01"]) {
      const { rows } = await session.query(`SELECT timestamp '${time}' AS a, timestamp '${time}'::timestamptz AS b`);
      assert.deepEqual(rows[0]!.a, rows[0]!.b, `${time} in ${zone}`);
    }
  }
  await session.close();
});

await test("fake timers neither stop a database nor see its timers", () => {
  const input = `import { mock } from "node:test";
    mock.timers.enable();
    for (const name of ["setTimeout", "setInterval", "setImmediate"]) globalThis[name] = () => process.exit(1);
    globalThis.performance = { now: () => 0 };
    const db = await (await import("cairn-wasm")).Db.open();
    await db.exec("CREATE TABLE t AS SELECT generate_series(1, 100000); SELECT pg_sleep(0.01)");
    await db.exec("SET statement_timeout = 10; SELECT pg_sleep(600)").catch((error) => console.log(error.code));`;
  assert.match(execFileSync("node", ["--input-type=module"], { input, encoding: "utf8", timeout: 600_000 }), /57014/);
});

await test("a transaction commits or rolls back as a whole", async () => {
  const failed = db.transaction(async (tx) => (await tx.exec("UPDATE t SET n = 9"), tx.query("SELECT 1 / 0")));
  const queued = value(db, "SELECT max(n) FROM t");
  await fails(failed, "22012");
  assert.equal(await queued, 0);
  await fails(
    db.transaction((tx) => tx.query("SELECT 1 / 0").catch(() => 0)),
    "25P02",
  );
  const ended = await db.transaction(async (tx) => (await tx.exec("DELETE FROM t"), await tx.rollback(), tx));
  await fails(ended.query("SELECT 1"), "25P01");
  assert.equal(await value(db, "SELECT count(*) FROM t"), 2);
});

await test("sessions are isolated, wait for locks and notify each other", async () => {
  const other = await db.connect({ settings: { lock_timeout: "20ms" } });
  await db.exec("BEGIN; UPDATE t SET n = 1");
  assert.equal(await value(other, "SELECT max(n) FROM t"), 0);
  await fails(other.exec("UPDATE t SET n = 2"), "55P03");
  await db.exec("COMMIT");
  const heard = new Promise(
    (resolve) => void other.listen("Changes", resolve).then(() => db.exec("NOTIFY changes, 'x'")),
  );
  assert.equal(await heard, "x");
  await other.exec("BEGIN; DELETE FROM t");
  await other.close();
  assert.equal((await db.query("UPDATE t SET n = 3")).affectedRows, 2);
  await fails(other.query("SELECT 1"), "08003");
});

await test("long statements can be stopped", async () => {
  const endless = "SELECT count(*) FROM generate_series(1, 100000) a, generate_series(1, 100000) b WHERE a + b < 0";
  for (const sql of [endless, "SELECT pg_sleep(100)"])
    await fails(db.exec(sql, { signal: AbortSignal.timeout(50) }), "57014");
  await db.exec("CREATE FUNCTION spin(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN LOOP END LOOP; END'");
  const limited = await db.connect({ settings: { statement_timeout: "100ms" } });
  for (const sql of [endless, "SELECT spin(n) FROM t"]) await fails(limited.exec(sql), "57014");
});

await test("time travel separates consecutive commits", async () => {
  for (let n = 10; n < 30; n++) {
    await db.query("UPDATE t SET n = $1", [n]);
    const time = await value(db, "SELECT now()::text");
    await db.exec("UPDATE t SET n = 0");
    assert.equal(await value(db, "SELECT max(n) FROM t AS OF SYSTEM TIME $1::timestamptz", time), n);
  }
});

await test("COPY uses blobs", async () => {
  await db.query("COPY t FROM '/dev/blob' CSV", [], { blob: new Blob(["5,6\n"]) });
  assert.equal(await (await db.query("COPY (SELECT n FROM t WHERE id = 5) TO '/dev/blob'")).blob?.text(), "6\n");
  await fails(db.query("COPY t FROM '/dev/blob'", [], { blob: new Blob(["x\ty\n"]) }), "22P02");
  await fails(db.exec("COPY t FROM STDIN"), "57014", /no blob/);
  assert.equal(await value(db, "SELECT '/dev/blob'"), "/dev/blob");
});

await test("protocol messages can be sent one at a time", async () => {
  const names = async (writer: Writer) =>
    (await db.execProtocol(writer.finish(), { throwOnError: false })).messages.map((message) => message.name).join();
  assert.equal(await names(new Writer().parse("SELECT 1", [])), "parseComplete");
  assert.equal(await names(new Writer().parse("SELEC", [])), "error");
  assert.equal(await names(new Writer().parse("SELECT 1", [])), "");
  assert.equal(await names(new Writer().begin("S")), "readyForQuery");
  await fails(db.execProtocol(Uint8Array.of(81, 0, 0, 1, 0)), "08P01");
});

await test("bad input names its cause", async () => {
  await fails(db.query("SELECT $1::int", [1, 2]), "08P01");
  await fails(db.query("SELECT '\0'"), "22021");
  await fails(db.query("SELECT * FROM read_csv('a.csv')"), "0A000", /WebAssembly/);
  await fails(db.connect({ database: "absent" }), "3D000");
  await fails(db.connect({ username: "absent" }), "28000");
  await fails(Db.open("idb://shop"), "0A000", /idb/);
  await fails(Db.open("opfs://shop"), "0A000", /OPFS/);
  await fails(Db.open({ fs: {} } as object), "0A000", /"fs"/);
  await fails(Db.open({ wasmModule: "absent.wasm" }), "58P01");
});

await test("Greek verbs in -ετε have the server's stems", async () => {
  assert.equal(await value(db, "SELECT to_tsvector('greek', 'αντιθέτε γράφετε')"), "'αντιθετ':1 'γραφ':2");
});

await test("CHECK TABLE runs, and BACKUP is refused", async () => {
  assert.deepEqual((await db.query("CHECK TABLE t")).rows, []);
  await fails(db.exec("BACKUP"), "0A000", /WebAssembly/);
});

await test("Drizzle", async () => {
  const notes = pgTable("note", { id: serial().primaryKey(), tags: text().array(), body: jsonb(), at: timestamp() });
  const orm = drizzle({ schema: { notes } });
  assert.ok(orm.$client instanceof Db);
  await orm.execute("CREATE TABLE note (id serial PRIMARY KEY, tags text[], body jsonb, at timestamp)");
  const note = { tags: ["a b"], body: { n: 1 }, at: new Date() };
  await orm.transaction(async (tx) => {
    await tx.insert(notes).values(note);
    await assert.rejects(tx.transaction(async (inner) => (await inner.delete(notes), inner.rollback())));
  });
  assert.deepEqual(await orm.query.notes.findMany({ where: eq(notes.id, 1) }), [{ id: 1, ...note }]);
  await orm.$client.close();
});

await test("Knex", async () => {
  const builder = knex({ client: KnexClient, dialect: "postgres", connection: {} });
  await builder.schema.createTable("item", (table) => (table.increments(), table.string("name").unique()));
  await builder.transaction((tx) => tx("item").insert([{ name: "a" }, { name: "b" }]));
  assert.equal(await builder("item").where({ name: "b" }).update({ name: "c" }), 1);
  assert.deepEqual(await builder("item").orderBy("id").pluck("name"), ["a", "c"]);
  assert.deepEqual(Object.keys(await builder("item").columnInfo()), ["id", "name"]);
  await builder.destroy();
});

await test("the manual's example runs, and an open database lets the process end", () => {
  const input = /```js\n(.*?)```/s.exec(readFileSync(`${process.env.CAIRN_ROOT}/docs/user/browser.md`, "utf8"))![1];
  assert.match(execFileSync("node", ["--input-type=module"], { input, encoding: "utf8" }), /tent/);
});

await db.close();
