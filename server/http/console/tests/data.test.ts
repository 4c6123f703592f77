// The modules that need neither a browser nor a server.

import assert from "node:assert/strict";
import { test } from "node:test";
import { toCsv } from "../src/data/csv";
import { formatBytes, formatSeconds } from "../src/data/format";
import { pointOf, type Reading } from "../src/data/metrics";
import { splitStatements } from "../src/data/split";
import { cellNumber } from "../src/data/values";

test("scripts split only at semicolons between statements", () => {
  const statements = [
    `SELECT 'a;''b', "c;""d", E'\\';', '\\'`,
    "SELECT $$;$$, $x$ $$; $x$, a$b$, $1",
    "SELECT /* ; /* ; */ ; */ 1 -- ;\n",
    "CREATE RULE r AS ON INSERT TO t DO (SELECT 1; SELECT 2)",
    "CREATE OR REPLACE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; SELECT 2; END",
    "BEGIN",
    "SELECT date'\\'",
    "SELECT 'unterminated;",
  ];
  const script = `;; -- first\n${statements.join("; /* next */ ")}`;
  const expected = statements.map((sql) => ({ sql, from: script.lastIndexOf(sql) }));
  assert.deepEqual(splitStatements(script), expected);
  assert.deepEqual(splitStatements(" ; -- nothing\n /* at all */"), []);
});

test("CSV fields are quoted, and no text is a formula", () => {
  const csv = (type: string, value: unknown) => toCsv({ columns: ["c"], types: [type], rows: [[value]] }).slice(3, -2);
  const texts = [
    ["=A1", "'=A1"],
    ["+1", "'+1"],
    ["-1", "'-1"],
    ["@A1", "'@A1"],
    [" =A1", "' =A1"],
    ["\t1", `"'\t1"`],
    ['=f("a","b")', `"'=f(""a"",""b"")"`],
    ["a;=A1", '"a;=A1"'],
    ["a\n=A1", '"a\n=A1"'],
    ["", '""'],
    [null, ""],
  ];
  for (const [value, expected] of texts) assert.equal(csv("text", value), expected);
  assert.deepEqual([csv("int4", -1), csv("numeric", "-1.50"), csv("float8", -1e-7)], ["-1", "-1.50", "-1e-7"]);
  assert.deepEqual([csv("float8", "-Infinity"), csv("interval", "-1 days")], ["'-Infinity", "'-1 days"]);
  assert.equal(csv("jsonb", { a: [1, 2] }), '"{""a"":[1,2]}"');
});

function reading(clock: number, [fast, slow, beyond]: [number, number, number], instance = "one"): Reading {
  const name = "cairn_statement_seconds";
  const samples: Reading["samples"] = [
    { name: `${name}_bucket`, labels: { le: "+Inf" }, value: fast + slow + beyond },
    { name: `${name}_bucket`, labels: { le: "1" }, value: fast },
    { name: `${name}_bucket`, labels: { le: "3" }, value: fast + slow },
    { name: `${name}_count`, labels: {}, value: fast + slow + beyond },
  ];
  return { instance, clock, samples };
}

test("rates and quantiles describe the time between two readings", () => {
  const { statements, p50, p95, p99, commits } = pointOf(reading(12, [1000, 60, 2]), reading(10, [960, 2, 0]));
  assert.deepEqual([statements, p50, p95, p99, commits], [50, 1 + 20 / 58, 1 + 110 / 58, 3, null]);
  assert.equal(pointOf(reading(12, [5, 0, 0]), reading(10, [5, 0, 0])).p50, null);
});

test("a failover or a restart leaves a gap instead of a spike", () => {
  const before = reading(10, [100, 0, 0]);
  for (const now of [reading(12, [9000, 0, 0], "two"), reading(12, [3, 0, 0])]) {
    const { statements, p99 } = pointOf(now, before);
    assert.deepEqual([statements, p99], [null, null]);
  }
});

test("times and quantities convert", () => {
  assert.equal(cellNumber("1970-01-01 03:00:01.5+03", "timestamptz"), 1.5);
  assert.equal(cellNumber("1970-01-01 05:30:00+05:30", "timestamptz"), 0);
  assert.deepEqual([cellNumber("infinity", "date"), cellNumber("NaN", "numeric")], [null, null]);
  assert.deepEqual([0, 1536, 2 ** 30, null].map(formatBytes), ["0 B", "1.5 KiB", "1 GiB", "–"]);
  assert.deepEqual([0.00025, 0.25, 61, 3660].map(formatSeconds), ["250 µs", "250 ms", "1 min 1 s", "1 h 1 min"]);
});
