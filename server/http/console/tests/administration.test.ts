// History, the table page, statement details, the editor's sidebar and the administration pages, in a browser.

import assert from "node:assert/strict";
import { after, test, type TestContext } from "node:test";
import { click, rowOf, runSql, shows, showsCells, signIn, typeSql, visit } from "./browser";
import { eventually, Server } from "./server";

const server = await Server.start(["-c", "instance.history.seconds=3600"]);
after(() => server.remove());

const hasRows = (sql: string, rows: unknown[][]) =>
  eventually(async () => assert.deepEqual(await server.query(sql), rows));

async function openTable(t: TestContext, name: string) {
  const page = await signIn(t, server);
  await visit(page, "Tables");
  await page.getByRole("link", { name }).click();
  await page.getByRole("table", { name: "Rows" }).waitFor();
  return page;
}

test("rows are added, changed, deleted and read as of a past time", async (t) => {
  await server.query(`CREATE TABLE "odd ""name?" (id bigint PRIMARY KEY, code char(3), doc jsonb DEFAULT '[]')`);
  const table = '"odd ""name?"';
  await server.query(`INSERT INTO ${table} VALUES (9007199254740993, 'old'), (9007199254740992, 'not')`);
  const past = String((await server.query("SELECT now()::text"))[0]?.[0]);
  const page = await openTable(t, 'odd "name?');
  const fill = (name: string, text: string) => page.getByRole("textbox", { name }).fill(text);
  await click(rowOf(page, "Rows", "old"), "Edit…");
  await fill("code", "too long");
  await click(page, "Save");
  await shows(page.getByRole("dialog"), "SQLSTATE 22001");
  await fill("code", "new");
  await fill("doc", '{"a": 1}');
  await click(page, "Save");
  await hasRows(`SELECT code, doc FROM ${table} ORDER BY id`, [
    ["not", []],
    ["new", { a: 1 }],
  ]);

  await click(rowOf(page, "Rows", "new"), "Edit…");
  await server.query(`UPDATE ${table} SET code = 'won' WHERE code = 'new'`);
  await fill("code", "bad");
  await click(page, "Save");
  await shows(page, "no row was written");
  await click(page, "Close");
  await click(rowOf(page, "Rows", "won"), "Edit…");
  await click(page, "Delete…");
  await click(page, "Delete this row");
  await click(page, "Add a row…");
  await fill("id", "1");
  await click(page, "Save");
  await hasRows(`SELECT code, doc FROM ${table} ORDER BY id`, [
    [null, []],
    ["not", []],
  ]);

  await page.getByRole("dialog").waitFor({ state: "detached" });
  await fill("As of", past);
  await click(page, "Apply");
  await shows(rowOf(page, "Rows", "9007199254740993"), "old");
  assert.equal(await page.getByRole("button", { name: "Edit…" }).count(), 0);
});

test("a CSV file is imported entirely or not at all, and the DDL recreates the table", async (t) => {
  await server.query(`CREATE TABLE parcel (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    label text CHECK (label <> ''), twice int GENERATED ALWAYS AS (id * 2) STORED) USING vinyl`);
  await server.query("CREATE INDEX by_label ON parcel (label)");
  const page = await openTable(t, "parcel");
  const lines = ["label,id", ...Array.from({ length: 1200 }, (_, id) => `"a,${id}",${id}`)].join("\n");
  const upload = (text: string) =>
    page.locator("input[type=file]").setInputFiles({ name: "a.csv", mimeType: "text/csv", buffer: Buffer.from(text) });
  await upload(`${lines}\nb,0`);
  await shows(page, "SQLSTATE 23505");
  await upload(`\ufeff${lines}`);
  await shows(page, "Imported 1,200 rows");
  await click(page, "Next");
  await shows(page, "a,99");

  await page.getByRole("radio", { name: "Definition" }).check();
  await shows(rowOf(page, "Columns", "primary key"), "integer");
  await shows(rowOf(page, "Indexes", "by_label"), "(label)");
  await click(page, "Open in the editor");
  await server.query("DROP TABLE parcel");
  await click(page, "Run");
  await shows(page, "CREATE INDEX succeeded");
  await hasRows("INSERT INTO parcel DEFAULT VALUES RETURNING twice", [[2]]);
});

test("CSV files are imported as spreadsheets save them", async (t) => {
  await server.query("CREATE TABLE offer (code text, price numeric, day date, note text)");
  const page = await openTable(t, "offer");
  const upload = (buffer: Buffer) =>
    page.locator("input[type=file]").setInputFiles({ name: "a.csv", mimeType: "text/csv", buffer });
  const plain = 'code,price,day,note\n007,1234.50,2026-02-01,"é,\n"\n"1,50",,2026-12-31,""\n';
  const german = 'Code;Price;Day;Note\r\n007;1.234,50;01.02.2026;"é,\n"\r\n1,50;"";31.12.2026;""\r\n\r\n';
  const files = [
    Buffer.from(`${plain}\n`),
    Buffer.from(plain.replace(/(?<!,)\n/g, "\r")),
    Buffer.from(german, "latin1"),
    Buffer.from(`\ufeff${german.replaceAll(";", "\t")}`, "utf16le"),
    Buffer.from(`sep=;\n${german};;;\r\n`),
  ];
  for (const file of files) {
    await upload(file);
    await hasRows("TABLE offer ORDER BY code", [
      ["007", "1234.50", "2026-02-01", "é,\n"],
      ["1,50", null, "2026-12-31", ""],
    ]);
    await shows(page, "Imported 2 rows");
    await server.query("TRUNCATE offer");
  }
  for (const [text, error] of [
    ["day\n01/02/2026", "with the day or the month first"],
    ["code,cost\na,1", 'column "cost" does not exist'],
    ["code,note\na,b\nc\nd,e", "line 3: expected 2 fields"],
    ['code,note\na,"b', "line 2: unterminated"],
    ["", "is empty"],
  ] as const) {
    await upload(Buffer.from(text));
    await shows(page.getByRole("alert"), error);
  }
  await upload(Buffer.from("note\nDoe, John\nRoe, Jane\n\n"));
  await hasRows("SELECT note FROM offer ORDER BY 1", [["Doe, John"], ["Roe, Jane"]]);
  const body = JSON.stringify({ name: "a.csv", content: "", columns: [] });
  assert.equal((await fetch(`${server.url}console/csv`, { method: "POST", body })).status, 401);
});

test("views, partitioned tables and materialized views are listed as what they are", async (t) => {
  await server.query("CREATE TABLE whole (id int) PARTITION BY RANGE (id)");
  await server.query("CREATE TABLE piece PARTITION OF whole DEFAULT USING vinyl");
  await server.query("INSERT INTO whole SELECT generate_series(1, 300)");
  await server.query("CREATE VIEW shown AS TABLE whole");
  await server.query("CREATE MATERIALIZED VIEW kept AS SELECT 1 AS one");
  const page = await signIn(t, server);
  await visit(page, "Tables");
  for (const text of ["partitioned", "vinyl", /^300$/]) await shows(rowOf(page, "Tables", "whole"), text);
  assert.doesNotMatch(await rowOf(page, "Tables", "whole").innerText(), /memtx/);
  await shows(rowOf(page, "Tables", "shown"), /^view$/);
  await shows(rowOf(page, "Tables", "kept"), "materialized view");
  await page.getByRole("link", { name: "kept" }).click();
  await page.getByRole("radio", { name: "Definition" }).check();
  await shows(page, "CREATE MATERIALIZED VIEW public.kept");
  await visit(page, "SQL editor");
  await runSql(page, "BEGIN; DELETE FROM whole");
  await shows(page.getByRole("alert"), "COMMIT must then end it");
  await hasRows("SELECT count(*) FROM whole", [[300]]);
});

test("a long table name leaves the buttons in view", async (t) => {
  await server.query(`CREATE TABLE ${"w".repeat(60)} (id int PRIMARY KEY)`);
  const page = await signIn(t, server);
  await visit(page, "Tables");
  const box = await rowOf(page, "Tables", "www").getByRole("button").boundingBox();
  assert(box && box.x + box.width < 1280 - 24);
});

test("a statement has percentiles, retries and a plan", async (t) => {
  await server.query("CREATE TABLE counter AS SELECT 1 AS id, 0 AS n");
  const blocker = server.psql("BEGIN; UPDATE counter SET n = 5;");
  t.after(() => blocker.kill());
  await hasRows("SELECT count(*) FROM pg_stat_activity WHERE state ~ 'idle in' AND query ~ '^UPDATE'", [[1]]);
  const waiter = await server.startStatement("UPDATE counter SET n = n + 1 WHERE id = 1");
  await hasRows(`SELECT cardinality(pg_blocking_pids(${waiter.pid}))`, [[1]]);
  blocker.kill();
  await waiter.ended;
  const page = await signIn(t, server);
  await visit(page, "Statements");
  await click(page, "UPDATE counter SET n = n + $1 WHERE id = $2");
  await shows(page.getByRole("dialog"), /^Retried after a conflict1$/);
  await shows(page.getByRole("dialog"), /^p95\d/);
  await click(page, "Show the plan");
  await shows(page.getByRole("dialog"), "on counter");
  await hasRows("SELECT n FROM counter", [[1]]);
});

test("the editor has a schema tree, a history and saved queries, and truncates a large result", async (t) => {
  await server.query("CREATE TABLE tree (leaf int PRIMARY KEY)");
  const page = await signIn(t, server);
  await visit(page, "SQL editor");
  await runSql(page, "BEGIN; SELECT 1; COMMIT;");
  await showsCells(page, ["1"]);
  await typeSql(page, "SELECT 2 AS ");
  await page.locator("summary", { hasText: "tree" }).click();
  await click(page, "leaf");
  await page.getByRole("radio", { name: "Saved" }).check();
  await page.getByLabel("Query name").fill("two");
  await click(page, "Save");
  await runSql(page, "SELECT repeat('x', 8000000) FROM generate_series(1, 10)");
  await shows(page, /the first \d of 10 rows/);
  for (const [panel, entry, cell] of [
    ["History", "BEGIN; SELECT 1; COMMIT;", "1"],
    ["Saved", "two", "2"],
  ] as const) {
    await page.getByRole("radio", { name: panel }).check();
    await click(page, entry);
    await click(page, "Run");
    await showsCells(page, [cell]);
  }
});

test("roles, settings, backups, events and load are listed", async (t) => {
  await server.query("CREATE ROLE clerk LOGIN PASSWORD 'hush' IN ROLE pg_signal_backend");
  await server.query("CREATE TABLE ledger (id int PRIMARY KEY)");
  const page = await signIn(t, server);
  await visit(page, "Roles");
  await shows(rowOf(page, "Roles", "clerk"), "pg_signal_backend");
  await visit(page, "Settings");
  await shows(page, "archive_mode");
  const names = await page.getByRole("table", { name: "Settings" }).locator("strong").allTextContents();
  const positions = ["application_name", "cairn.executor", "archive_mode"].map((name) => names.indexOf(name));
  assert.deepEqual(
    positions.toSorted((a, b) => a - b),
    positions,
  );
  await page.getByLabel("Filter settings").fill("search_path");
  await shows(rowOf(page, "Settings", "search_path"), "public");
  await page.getByLabel("Filter settings").fill("statement_timeout");
  await click(rowOf(page, "Settings", "statement_timeout"), "Change…");
  await click(page, "Run");
  await shows(page, "ALTER SYSTEM succeeded");
  await visit(page, "Backups");
  await click(page, "Back up now");
  await shows(page, "backup written");
  await visit(page, "Load");
  await shows(page.getByRole("table", { name: "Instances" }), /^\d+%$/);
  const instance = page.getByRole("table", { name: "Instances" }).getByRole("cell");
  await eventually(async () => assert.match(await instance.nth(4).innerText(), /^[1-9]/));
  await visit(page, "Events");
  await shows(rowOf(page, "Events", "CREATE TABLE ledger"), "ddl");
  await hasRows("SELECT count(*) FROM cairn_event WHERE message ~ 'hush'", [[0]]);
  const texts = "SELECT message FROM cairn_event UNION SELECT query FROM cairn_stat_statements WHERE userid = 10";
  assert.deepEqual(await server.query(texts, { user: "clerk", password: "hush" }), [["<insufficient privilege>"]]);
});
