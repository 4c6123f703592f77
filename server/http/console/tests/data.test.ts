// The modules that need neither a browser nor a server.

import assert from "node:assert/strict";
import { test } from "node:test";
import { toCsv } from "../src/data/csv";
import { formatBytes, formatSeconds } from "../src/data/format";
import { withGaps } from "../src/data/metrics";
import { shardLoads } from "../src/data/shards";
import { splitStatements, withoutTransactionBlock } from "../src/data/split";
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

test("only a block that commits is unwrapped", () => {
  const unwrap = (script: string) => withoutTransactionBlock(splitStatements(script)).map((it) => it.sql);
  assert.deepEqual(unwrap("begin work; SELECT 1; END"), ["SELECT 1"]);
  assert.deepEqual(unwrap("BEGIN READ ONLY; SELECT 1; COMMIT;"), ["SET TRANSACTION READ ONLY", "SELECT 1"]);
  assert.deepEqual(unwrap("BEGIN; DELETE FROM t; ROLLBACK"), ["BEGIN", "DELETE FROM t", "ROLLBACK"]);
});

test("missing samples leave a gap", () => {
  const points = [0, 5, 60].map((time) => ({ time, cpu: 1 }));
  assert.deepEqual(withGaps(points, 5), [points[0], points[1], { time: 10 }, points[2]]);
});

test("a shard is hot if it is much busier than the others of its tier", () => {
  const rest = { tier: "t", messages: 0, prepares: 0, handovers: 0, wal_records: 0 };
  const reading = (clock: number, counts: number[]) =>
    counts.map((count, index) => ({ ...rest, shard: `t/${index}`, clock, local_transactions: count }));
  const hot = (...counts: number[]) =>
    shardLoads(reading(0, [0, 0, 0]), reading(1, counts)).flatMap((it) => (it.isHot ? [it.shard] : []));
  assert.deepEqual([hot(100, 300, 100), hot(100, 150), hot(5, 0), hot(500)], [["t/1"], [], [], []]);
});

test("times and quantities convert", () => {
  assert.equal(cellNumber("1970-01-01 03:00:01.5+03", "timestamptz"), 1.5);
  assert.equal(cellNumber("1970-01-01 05:30:00+05:30", "timestamptz"), 0);
  assert.deepEqual([cellNumber("infinity", "date"), cellNumber("NaN", "numeric")], [null, null]);
  assert.deepEqual([0, 1536, 2 ** 30, null].map(formatBytes), ["0 B", "1.5 KiB", "1 GiB", "–"]);
  assert.deepEqual([0.00025, 0.25, 61, 3660].map(formatSeconds), ["250 µs", "250 ms", "1 min 1 s", "1 h 1 min"]);
});
