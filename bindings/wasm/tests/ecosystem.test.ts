// Live queries, and what else the packages around PGlite need.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { Db, types } from "cairn-wasm";
import { pg_trgm } from "cairn-wasm/contrib/pg_trgm";
import { type Change, live, type LiveQueryResults } from "cairn-wasm/live";
import { Writer } from "../js/protocol.js";
import { fails, value } from "./support.js";

const db = await Db.create({ extensions: { live, pg_trgm } });
const other = await db.connect();

/** Collects the arguments of a callback. */
function inbox<T>() {
  const values: T[] = [];
  let wake = () => {};
  const next = async (): Promise<T> => {
    while (values.length === 0) await new Promise<void>((resolve) => (wake = resolve));
    return values.shift()!;
  };
  return { values, next, callback: (value: T) => (values.push(value), wake()) };
}

await test("a live query follows the commits of all sessions, through views and partitions", async () => {
  await db.exec(`CREATE SCHEMA "A b"; CREATE TABLE "A b".p (id int, n int) PARTITION BY LIST (id);
    CREATE TABLE part PARTITION OF "A b".p DEFAULT; CREATE VIEW v AS SELECT * FROM "A b".p`);
  const { values, next, callback } = inbox<LiveQueryResults>();
  const query = await db.live.query("SELECT sum(n) FROM v WHERE id > $1; -- all", [0], callback);
  assert.deepEqual(query.initialResults, await next());
  const steps = { 'INSERT INTO "A b".p VALUES (1, 2)': 2, "UPDATE part SET n = 3": 3, "TRUNCATE part": null };
  for (const [sql, sum] of Object.entries(steps)) {
    await other.exec(`BEGIN; INSERT INTO part VALUES (1, 100); ROLLBACK; ${sql}`);
    assert.deepEqual((await next()).rows, [{ sum }]);
  }
  await query.unsubscribe();
  await db.exec("INSERT INTO part VALUES (1, 1)");
  await query.refresh();
  assert.deepEqual(values, []);
  assert.deepEqual((await db.query("SELECT pg_listening_channels()")).rows, []);
  await fails(db.live.query("TABLE absent"), "42P01");
});

await test("a live query has a window, and ends with its signal", async () => {
  await db.exec("CREATE TABLE w AS SELECT generate_series(1, 5) AS n");
  const [{ next, callback }, stop] = [inbox<LiveQueryResults>(), new AbortController()];
  const page = () =>
    next().then(({ rows, offset, totalCount }) => [rows.map(({ n }) => n as number), offset, totalCount]);
  const query = await db.live.query({
    query: "TABLE w ORDER BY n",
    offset: 1,
    limit: 2,
    callback,
    signal: stop.signal,
  });
  assert.deepEqual(await page(), [[2, 3], 1, 5]);
  await db.exec("DELETE FROM w WHERE n = 2");
  assert.deepEqual(await page(), [[3, 4], 1, 4]);
  await query.refresh({ offset: 3 });
  assert.deepEqual(await page(), [[5], 3, 4]);
  stop.abort();
  assert.throws(() => query.subscribe(callback), { code: "55000" });
  await fails(db.live.query({ query: "TABLE w", limit: 1 }), "22023");
});

await test("live changes and incremental results", async () => {
  await db.exec(
    "CREATE TABLE c (id int, a text, b text); INSERT INTO c VALUES (1, 'a', 'b'), (2, 'a', 'b'), (3, 'a', 'b')",
  );
  const [changes, results] = [inbox<Change[]>(), inbox<LiveQueryResults>()];
  const { initialChanges } = await db.live.changes("TABLE c ORDER BY id", null, "id", changes.callback);
  await db.live.incrementalQuery("TABLE c ORDER BY id", [], "id", results.callback);
  assert.deepEqual(await changes.next(), initialChanges);
  assert.deepEqual(initialChanges[1], {
    __op__: "INSERT",
    __changed_columns__: [],
    __after__: 1,
    id: 2,
    a: "a",
    b: "b",
  });
  const before = await results.next();
  await other.exec("DELETE FROM c WHERE id = 2; UPDATE c SET b = 'c' WHERE id = 3; INSERT INTO c VALUES (4)");
  assert.deepEqual(await changes.next(), [
    { __op__: "INSERT", __changed_columns__: [], __after__: 3, id: 4, a: null, b: null },
    { __op__: "DELETE", __changed_columns__: [], __after__: null, id: 2, a: null, b: null },
    { __op__: "UPDATE", __changed_columns__: ["b", "__after__"], __after__: 1, id: 3, a: null, b: "c" },
  ]);
  const after = await results.next();
  assert.deepEqual(after.rows, (await db.query("TABLE c ORDER BY id")).rows);
  assert.equal(after.rows[0], before.rows[0]);
  await fails(db.live.changes("TABLE c", [], "absent"), "42703");
  await fails(db.live.changes("TABLE c", [], "a"), "23505");
});

await test("a listener that replaces another one keeps the channel", async () => {
  const stop = await db.listen("swap", () => {});
  await Promise.all([db.listen("swap", () => {}), stop()]);
  assert.equal(await value(db, "SELECT 'swap' IN (SELECT pg_listening_channels())"), true);
});

await test("each built-in extension has a module, and other compiled ones are refused", async () => {
  const sql =
    "SELECT array_agg(replace(name, '-', '_') || '.js' ORDER BY name::text COLLATE \"C\") FROM pg_available_extensions WHERE name <> 'plpgsql'";
  const modules = readdirSync("node_modules/cairn-wasm/contrib").filter((name) => name.endsWith(".js"));
  assert.deepEqual(modules.sort(), await value(db, sql));
  await (await db.connect({ extensions: { own: new URL("file:///uuid-ossp.tar.gz") } })).close();
  await fails(db.connect({ extensions: { age: new URL("file:///age.tar.gz") } }), "0A000", /"age"/);
});

await test("a client's first and last messages leave the session as it is", async () => {
  await db.exec("SET my.state = kept");
  const startup = new Writer()
    .begin("")
    .int32(3 << 16)
    .string("user")
    .string("postgres")
    .string("")
    .finish();
  const { messages } = await db.execProtocol(startup);
  const names = [...new Set(messages.map(({ name }) => name))];
  assert.deepEqual(names, ["authenticationOk", "parameterStatus", "backendKeyData", "readyForQuery"]);
  await db.execProtocol(new Writer().begin("X").finish());
  assert.equal(await value(db, "SHOW my.state"), "kept");
});

await test("PGlite's other members", async () => {
  assert.deepEqual([types.parsers[types.INT4]!("1", types.INT4), types.serializers[types.JSONB]!([1])], [1, "[1]"]);
  await db.syncToFs();
  await db[Symbol.asyncDispose]();
  assert.ok(db.closed);
});
