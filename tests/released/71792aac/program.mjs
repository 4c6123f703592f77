import assert from "node:assert/strict";
import { open } from "cairn-embedded";
import Database from "cairn-embedded/sqlite";

const db = await open(":memory:");
await db.exec("CREATE TABLE item (id int PRIMARY KEY, name text, at timestamptz)");
const at = new Date("2026-01-31T12:00:00Z");
await db.transaction((tx) => tx.query("INSERT INTO item VALUES ($1, $2, $3)", [1, "tea", at]));
assert.deepEqual({ ...(await db.query("SELECT * FROM item")).rows[0] }, { id: 1, name: "tea", at });
await assert.rejects(db.query("INSERT INTO item VALUES ($1)", ["1"]), { code: "23505" });
await db.close();

const sync = new Database(":memory:");
sync.exec("CREATE TABLE item (id serial PRIMARY KEY, code text)");
assert.equal(sync.prepare("INSERT INTO item (code) VALUES (@code) RETURNING id").pluck().get({ code: 42 }), 1);
assert.deepEqual(sync.prepare("SELECT * FROM item WHERE code = ?").raw().all(42), [[1, "42"]]);
sync.close();
