import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { after, test } from "node:test";
import { Worker } from "node:worker_threads";

import { open } from "cairn-embedded";

const db = await open();
after(() => db.close());

void test("results and errors", async () => {
  assert.deepEqual(await db.query("SELECT ? + 1 AS n", [1]), {
    rows: [{ n: 2 }],
    columns: ["n"],
    types: ["int4"],
    command: "SELECT",
    rowCount: 1,
    notices: [],
    fields: [{ name: "n", dataTypeID: 23 }],
    affectedRows: 0,
  });
  const { rows } = await db.query<{ text: string }>("SELECT repeat(:text, 300000) AS text", { text: "é" });
  assert.equal(rows[0]?.text, "é".repeat(300000));
  await assert.rejects(db.query("SELECT 1 / 0"), { code: "22012" });
  await assert.rejects(db.exec("BEGIN"), { code: "25001" });
  await assert.rejects(open(":memory:", { nonsense: 1 }), { code: "22023" });
});

void test("transactions that wait for one lock outnumber the threads and the connections", async () => {
  await db.exec("CREATE TABLE m (n int) USING memtx; CREATE TABLE v (n int PRIMARY KEY) USING vinyl");
  await db.exec("INSERT INTO m VALUES (0)");
  const increment = () =>
    db.transaction(async (tx) => {
      const { rows } = await tx.query<{ n: number }>("UPDATE m SET n = n + 1 RETURNING n");
      await tx.query("INSERT INTO v VALUES ($1)", [rows[0]?.n]);
    });
  await Promise.all(Array.from({ length: 40 }, increment));
  assert.deepEqual((await db.query("SELECT m.n, count(*) FROM m, v GROUP BY 1")).rows, [{ n: 40, count: 40 }]);
});

void test("a serialization failure repeats the transaction", async () => {
  await db.exec("CREATE TABLE t (n int); INSERT INTO t VALUES (0)");
  let attempts = 0;
  const leaked = await db.transaction(async (tx) => {
    await tx.exec("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t");
    if (++attempts === 1) await db.exec("UPDATE t SET n = 1");
    await tx.exec("UPDATE t SET n = n + 10");
    return tx;
  });
  assert.deepEqual([attempts, (await db.exec("SELECT * FROM t")).rows], [2, [{ n: 11 }]]);
  await assert.rejects(leaked.exec("SELECT 1"), { code: "08003" });
});

void test("a baked file can be queried", async () => {
  await db.exec("CREATE TABLE baked AS SELECT 7 AS n");
  await db.bake("async.cairn");
  const baked = await open("async.cairn");
  assert.deepEqual((await baked.query("SELECT n FROM baked")).rows, [{ n: 7 }]);
  await assert.rejects(baked.exec("DELETE FROM baked"), { code: "25006" });
  await baked.close();
});

void test("a signal cancels only its statement", async () => {
  const connection = await db.connect();
  const sleeping = connection.exec("SELECT pg_sleep(600)", { signal: AbortSignal.timeout(20) });
  const next = connection.exec("SELECT pg_sleep(0.1)");
  await assert.rejects(sleeping, { code: "57014" });
  assert.equal((await next).rowCount, 1);
  await connection.close();
});

void test("a server accepts psql, and closing the database ends its queries", async () => {
  const own = await open();
  const server = await own.serve();
  assert.equal(execFileSync("psql", ["-XAt", server.url, "-c", "SELECT 7"]).toString(), "7\n");
  server.close();
  const sleeping = assert.rejects((await own.connect()).exec("SELECT pg_sleep(600)"), { code: "57P01" });
  await own.close();
  await sleeping;
  await assert.rejects(own.exec("SELECT 1"), { code: "08003" });
});

void test("a Date is its local day as a date, and a time in the session's zone as a timestamp", async () => {
  process.env.TZ = "Europe/Berlin";
  const day = new Date(2026, 0, 15);
  const { rows } = await db.query("SELECT ?::timestamp, ?::date, ?::timestamptz, ?::text", [day, day, day, day]);
  assert.deepEqual(rows, [{ timestamp: "2026-01-14 23:00:00", date: "2026-01-15", timestamptz: day, text: day.toISOString() }]);
  const session = await db.connect();
  await session.exec("CREATE TEMPORARY TABLE token (until timestamp, history timestamp[])");
  for (const zone of ["UTC", "Asia/Tokyo", "America/Lima"]) {
    await session.exec(`SET TIME ZONE '${zone}'`);
    for (const ahead of [-3_000_000, 3_000_000]) {
      const until = new Date(Date.now() + ahead);
      const sql = "INSERT INTO token VALUES (?, ?) RETURNING until < now() AS past, until = history[1] AS same";
      assert.deepEqual((await session.query(sql, [until, [until]])).rows, [{ past: ahead < 0, same: true }], zone);
    }
  }
  await session.close();
});

void test("all calls have the same session state", async () => {
  const own = await open();
  for (const [change, query, value] of [
    ["CREATE ROLE r; SET ROLE r", "SELECT current_user AS value", "r"],
    ["RESET ROLE", "SELECT current_user AS value", "postgres"],
    ["CREATE SCHEMA s; SELECT set_config('search_path', 's', false)", "SELECT current_schema AS value", "s"],
    ["PREPARE p AS SELECT 'prepared' AS value", "EXECUTE p", "prepared"],
    ["DEALLOCATE p; CREATE TEMP TABLE t AS SELECT 'temporary' AS value", "TABLE t", "temporary"],
  ] as const) {
    await own.exec(change);
    for (const { rows } of await Promise.all([1, 2, 3].map(() => own.exec(query)))) assert.deepEqual(rows, [{ value }]);
  }
  assert.equal((await own.transaction(() => own.exec("SELECT 1"))).rowCount, 1);
  await own.close();
});

void test("a terminated worker releases its locks and its database", async () => {
  const own = await open("workers");
  await own.exec("CREATE TABLE t AS SELECT 0 AS n");
  for (const last of ["", ...["exec", "query"].map((method) => `void connection.${method}('SELECT pg_sleep(600)')`)]) {
    const program = `import("cairn-embedded").then(async ({ open }) => {
      const db = await open("workers");
      await (await db.connect()).close();
      globalThis.connection = await db.connect();
      await connection.exec("BEGIN; UPDATE t SET n = 100");
      ${last};
      setInterval(() => require("node:worker_threads").parentPort.postMessage("locked"), 10);
    })`;
    const worker = new Worker(program, { eval: true });
    await once(worker, "message");
    await worker.terminate();
    await own.exec("SET LOCAL lock_timeout = '60s'; UPDATE t SET n = n + 1");
  }
  await own.close();
  // Other options are refused while any handle of the directory is open.
  const reopened = await open("workers", { "instance.durability": "os" });
  assert.deepEqual((await reopened.exec("TABLE t")).rows, [{ n: 3 }]);
  await reopened.close();
});

void test("PGlite's options of a query", async () => {
  const parsers = Object.fromEntries([16, 20, 1009, 1184, 3802].map((oid) => [oid, (text: string) => `<${text}>`]));
  const sql = `SELECT true, 1::int8, NULL::int8, '{a,"b c",NULL,"null"}'::text[], '1e30'::jsonb, 2`;
  assert.deepEqual((await db.query(sql, [], { rowMode: "array", parsers })).rows, [
    ["<t>", "<1>", null, `<{a,"b c",NULL,"null"}>`, `<1${"0".repeat(30)}>`, 2],
  ]);
  assert.deepEqual((await db.sql`SELECT ${"'"} AS quote`).rows, [{ quote: "'" }]);
  await assert.rejects(db.query("SELECT 1", [], { serializers: {} } as object), { code: "0A000" });
});

void test("a stream reads on demand, and other calls continue", async () => {
  const own = await open();
  const connection = await own.connect();
  await own.exec("CREATE TABLE seen (n int)");
  const endless = "SELECT n FROM generate_series(1, 1e15::int8) n";
  for await (const { n } of own.stream(endless)) if (n === 1500) break;
  const sum = async (client: typeof own | typeof connection) => {
    let total = 0;
    for await (const { n } of client.stream<{ n: number }>("SELECT generate_series(1, ?::int) AS n", [2000])) {
      total += n === 1 ? (await client.query("INSERT INTO seen VALUES (1)")).affectedRows : n;
    }
    assert.equal(total, 2001000);
    assert.deepEqual((await client.query("SELECT name FROM pg_cursors WHERE name <> ''")).rows, []);
  };
  await Promise.all([sum(own), sum(connection), own.transaction(sum)]);
  await assert.rejects(own.stream("SELECT 1 / (n - 9) FROM generate_series(1, 9) n").next(), { code: "22012" });
  await own.exec("CREATE TEMP TABLE seen (n int)");
  await sum(own);
  await own.close();
});
