import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import { PGlite } from "cairn-embedded/pglite";
import { live } from "cairn-embedded/pglite/live";
import { identifier } from "cairn-embedded/template";

void test("PGlite's interface on a data directory", async () => {
  const db = new PGlite("pglite");
  const results = await db.exec("CREATE TABLE t (day date PRIMARY KEY) USING vinyl; SELECT repeat('é', 300000) AS long");
  assert.deepEqual(results.map(({ rows }) => rows), [[], [{ long: "é".repeat(300000) }]]);
  await db.transaction((tx) => tx.query("COPY t FROM '/dev/blob'", [], { blob: new Blob(["2026-01-31\n"]) }));
  assert.deepEqual((await db.sql`TABLE ${identifier`t`}`).rows, [{ day: new Date("2026-01-31") }]);
  assert.equal((await db.query("SELECT generate_series(1, 20000)")).rows.length, 20000);
  await assert.rejects(db.query("SELECT pg_sleep(600)", [], { signal: AbortSignal.timeout(20) }), { code: "57014" });

  const [other, payloads] = [await db.connect(), [] as string[]];
  await other.listen("changes", (payload) => payloads.push(payload));
  await db.exec("NOTIFY changes, 'one'");
  while (payloads.length === 0) await other.exec("SELECT 1");
  assert.deepEqual(payloads, ["one"]);
  await db.close();
  await assert.rejects(other.exec("SELECT 1"), { code: /08003|57P01/ });

  // An open database lets the process end.
  const input = `import { PGlite } from "cairn-embedded/pglite"; console.log((await new PGlite("pglite").query("TABLE t")).rows)`;
  assert.match(execFileSync(process.execPath, ["--input-type=module"], { input }).toString(), /2026-01-31/);
  await assert.rejects(PGlite.create("idb://shop"), { code: "0A000" });
});

void test("live queries, bytes and dates, under fake timers", async (context) => {
  context.mock.timers.enable();
  process.env.TZ = "Asia/Tokyo";
  const db = await PGlite.create({ extensions: { live } });
  context.mock.timers.runAll();
  await db.exec("CREATE TABLE t (until timestamp, body bytea)");
  const query = await db.live.query("SELECT until < now() AS past, body FROM t");
  const changed = new Promise((resolve) => query.subscribe(({ rows }) => resolve(rows)));
  const { rows } = await db.query<{ now: Date }>("SELECT now()");
  await db.query("INSERT INTO t VALUES ($1, $2)", [new Date(Number(rows[0]?.now) - 60_000), Uint8Array.of(0, 255).buffer]);
  // A listener alone does not keep the process alive.
  await db.exec("SELECT");
  assert.deepEqual(await changed, [{ past: true, body: Uint8Array.of(0, 255) }]);
  await db.close();
});
