// `pgDump` of `pglite-tools`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { pgDump } from "@electric-sql/pglite-tools/pg_dump";
import { Db } from "cairn-wasm";
import { fails, value } from "./support.js";

const dump = async (pg: Db, ...args: string[]): Promise<string> => (await pgDump({ pg, args })).text();

const SCHEMA = `CREATE EXTENSION pg_trgm; CREATE SCHEMA "A b"; CREATE TYPE mood AS ENUM ('sad', 'ok');
  CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE TYPE pair AS (a int, b text);
  CREATE TABLE item (id serial PRIMARY KEY, name text UNIQUE, mood mood DEFAULT 'ok', n positive, tags text[],
    doc jsonb, data bytea, at timestamptz, pair pair, twice int GENERATED ALWAYS AS (id * 2) STORED);
  CREATE TABLE "A b".part (id int GENERATED ALWAYS AS IDENTITY, item int REFERENCES item) PARTITION BY RANGE (id);
  CREATE TABLE "A b".rest PARTITION OF "A b".part DEFAULT;
  CREATE INDEX ON item USING gin (name gin_trgm_ops); CREATE INDEX ON item (lower(name)) WHERE n > 1;
  CREATE VIEW names AS SELECT name FROM item; CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM item;
  CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
  CREATE TRIGGER keep BEFORE UPDATE ON item FOR EACH ROW EXECUTE FUNCTION keep();
  ALTER TABLE item ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON item USING (n < 5);
  COMMENT ON TABLE item IS 'it''s'; GRANT SELECT ON names TO PUBLIC;
  INSERT INTO item VALUES (DEFAULT, E'é😀''\\n\\\\', 'sad', 3, '{a,NULL}', '{"a": [1]}', '\\x00ff', '2020-01-02 03:04+05', '(1,x)');
  INSERT INTO item (name) SELECT 'item ' || n FROM generate_series(1, 250) n;
  INSERT INTO "A b".part (item) VALUES (1), (2); REFRESH MATERIALIZED VIEW total; SELECT lo_from_bytea(7001, 'large')`;

await test("a dump restores with exec", async () => {
  const [db, copy] = await Promise.all([Db.open(), Db.open()]);
  await db.exec(SCHEMA);
  const script = await dump(db);
  await copy.exec(script);
  await copy.exec("RESET ALL");
  for (const sql of ["TABLE item ORDER BY id", 'TABLE "A b".part ORDER BY id', "TABLE total", "SELECT lo_get(7001)"]) {
    assert.deepEqual((await copy.query(sql)).rows, (await db.query(sql)).rows);
  }
  assert.equal(await dump(copy), script);
  assert.equal(await value(copy, "INSERT INTO item DEFAULT VALUES RETURNING id"), 252);
  await Promise.all([db.close(), copy.close()]);
});

await test("a dump takes arguments, and leaves the session as it is", async () => {
  const db = await Db.open();
  await db.exec("CREATE TABLE t AS SELECT 1 AS a; SET statement_timeout = '1h'");
  await db.exec("CREATE DATABASE other");
  const [schema, data, other] = await Promise.all([dump(db, "-s"), dump(db, "-a"), dump(db, "-d", "other")]);
  const contents = (script: string) => [script.includes("CREATE TABLE"), script.includes("INSERT INTO")].join();
  assert.deepEqual([schema, data, other].map(contents), ["true,false", "false,true", "false,false"]);
  await fails(dump(db, "-d", "absent"), "3D000");
  assert.equal(await value(db, "SHOW statement_timeout"), "1h");
  await db.exec("DROP TABLE t");
  assert.equal(await value(db, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pg_dump'"), 0);
  await db.close();
});

await test("a dump may have long requests, and statements of many time slices", async () => {
  const db = await Db.open();
  await db.exec("CREATE TABLE t AS SELECT generate_series(1, 100000) AS n");
  const script = await dump(db, "-t", `t|${"x".repeat(20_000)}`, "--rows-per-insert=100000");
  assert.equal(script.match(/^\t\(\d+\)/gm)?.length, 100_000);
  await db.close();
});

await test("a dump has only committed rows, and fails instead of waiting for a lock", async () => {
  const db = await Db.open();
  const other = await db.connect();
  await db.exec("CREATE TABLE t (a int)");
  await other.exec("BEGIN; INSERT INTO t VALUES (1)");
  assert.doesNotMatch(await dump(db), /INSERT/);
  await other.exec("LOCK TABLE t");
  await fails(dump(db), "55P03");
  await other.exec("COMMIT");
  assert.match(await dump(db), /INSERT INTO public.t VALUES \(1\)/);
  await db.close();
});
