// The pages and the editor of a single server, in a browser.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { click, open, rowOf, runSql, shows, showsCells, signIn, typeSql, visit } from "./browser";
import { eventually, Server, SUPERUSER } from "./server";

const server = await Server.start();
after(() => server.remove());
await server.query("CREATE TABLE customer (id int PRIMARY KEY, full_name text)");
await server.query("CREATE TABLE invoice (id int PRIMARY KEY, customer int, total numeric) USING vinyl");
await server.query("INSERT INTO customer SELECT n, 'name ' || n FROM generate_series(1, 250) n");

test("the overview draws charts, reports an outage and recovers", async (t) => {
  const page = await signIn(t, server);
  for (const name of ["Throughput", "Latency", "Memory"]) {
    await shows(page.getByRole("figure", { name, exact: true }).locator("strong"), /[1-9]/);
  }
  await server.kill();
  await shows(page.getByRole("alert"), "could not reach the instance");
  await server.run();
  await shows(page, "All is well");
});

test("a failed login signs out, but an error of the user's statement does not", async (t) => {
  await server.query("CREATE ROLE leaver LOGIN PASSWORD 'x'");
  const page = await signIn(t, server, { user: "leaver", password: "x" });
  await visit(page, "SQL editor");
  await runSql(page, "DO $$ BEGIN RAISE SQLSTATE '28000'; END $$");
  await shows(page.getByRole("alert"), "SQLSTATE 28000");
  await runSql(page, "SELECT 1");
  await showsCells(page, ["1"]);
  await server.query("ALTER ROLE leaver PASSWORD 'y'");
  await server.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'leaver'");
  await shows(page.locator("form"), "password authentication failed");
});

test("tables are listed for the chosen database", async (t) => {
  await server.query("CREATE DATABASE other");
  const page = await signIn(t, server);
  await visit(page, "Tables");
  await shows(rowOf(page, "Tables", "customer"), /^250$/);
  await shows(rowOf(page, "Tables", "customer"), /\d KiB/);
  await shows(rowOf(page, "Tables", "invoice"), "vinyl");
  await page.getByRole("combobox", { name: "Database" }).selectOption("other");
  await shows(page, "This database has no tables");
});

test("conflicts are listed with their statement and table", async (t) => {
  const session = server.psql("BEGIN; SELECT max(full_name) FROM customer;");
  t.after(() => session.kill());
  const open = "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction' AND query ~ 'full_name'";
  await eventually(async () => assert.deepEqual(await server.query(open), [[1]]));
  await server.query("UPDATE customer SET full_name = 'z' WHERE id = 250");
  session.stdin?.write("DELETE FROM customer WHERE id = 250;\n");
  await eventually(async () => assert.deepEqual(await server.query("SELECT failures FROM cairn_conflicts"), [[1]]));
  const page = await signIn(t, server);
  await visit(page, "Statements");
  const row = rowOf(page, "Conflicts", "SELECT max(full_name) FROM customer");
  await shows(row, "public.customer");
  await shows(row, /^1$/);
});

test("a plugin's services are listed with their last error", async (t) => {
  const page = await signIn(t, server);
  await visit(page, "Plugins");
  await shows(page, "This database has no plugins");
  server.installPlugin("{name: shop, version: 1.0.0, services: [{name: till, http: /}]}");
  await server.query("CREATE PLUGIN shop 1.0.0");
  await server.query("ALTER PLUGIN shop 1.0.0 ADD SERVICE till TO TIER default");
  await server.query("ALTER PLUGIN shop 1.0.0 ENABLE");
  assert.equal((await fetch(`${server.url}plugin/shop/`)).status, 500);
  await shows(rowOf(page, "Versions", "shop"), "enabled");
  await shows(rowOf(page, "Activity", "running"), /is not registered/);
});

test("terminating a blocker releases its locks", async (t) => {
  const blocker = server.psql("BEGIN; LOCK TABLE customer;");
  t.after(() => blocker.kill());
  const page = await signIn(t, server);
  await visit(page, "Sessions");
  await shows(rowOf(page, "Locks", "AccessExclusiveLock"), "customer");
  const waiter = await server.startStatement("UPDATE customer SET full_name = full_name WHERE id = 1");
  await shows(rowOf(page, "Sessions", waiter.pid), /blocked by \d+/);
  await shows(rowOf(page, "Locks", waiter.pid), "waiting");
  await click(rowOf(page, "Sessions", "idle in transaction"), "Terminate…");
  await click(page, "Terminate session");
  assert.equal(await waiter.ended, "no error");
  await shows(page, "No locks are held");
});

test("cancel spares a statement that began after the user chose the session", async (t) => {
  const client = server.psql("SELECT pg_sleep(600) AS first;\nSELECT pg_sleep(600) AS second;");
  t.after(() => client.kill());
  const page = await signIn(t, server);
  await visit(page, "Sessions");
  await click(rowOf(page, "Sessions", "AS first"), "Cancel…");
  await server.query("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query LIKE '%AS first;'");
  const second = "SELECT state FROM pg_stat_activity WHERE query LIKE '%AS second;'";
  await eventually(async () => assert.deepEqual(await server.query(second), [["active"]]));
  await click(page, "Cancel statement");
  await shows(page, "The statement had already ended");
  assert.deepEqual(await server.query(second), [["active"]]);
});

test("the editor runs scripts as one transaction and shows exact values", async (t) => {
  const page = await signIn(t, server);
  await visit(page, "SQL editor");
  await runSql(page, `SELECT 9007199254740993, 1.50, NULL, '', '{"n": 12345678901234567890}'::jsonb, ARRAY['a;b']`);
  await showsCells(page, ["9007199254740993", "1.50", "NULL", "", '{"n":12345678901234567890}', '["a;b"]']);
  await runSql(page, "INSERT INTO invoice VALUES (1, 1, 1);\nSELECT '😀', missing FROM invoice");
  await shows(page.getByRole("alert"), "At line 2, column 14");
  await runSql(page, "SELECT count(*) FROM invoice");
  await showsCells(page, ["0"]);
  await runSql(page, "VACUUM");
  await shows(page, "VACUUM succeeded");

  await runSql(page, "SELECT id, id * 2 AS twice FROM customer ORDER BY id");
  await click(page, "id");
  await click(page, "Next");
  await shows(page, "Rows 101 to 200 of 250");
  assert.equal(await page.getByRole("cell").first().textContent(), "150");
  await page.getByRole("radio", { name: "Chart" }).check();
  await shows(page.getByRole("figure"), "twice 500");
});

test("the editor explains without writing, and stops a statement", async (t) => {
  const page = await signIn(t, server);
  await visit(page, "SQL editor");
  await runSql(page, "SELECT count(*) FROM customer WHERE id < 5", "Explain analyze");
  await shows(page.getByRole("list", { name: "Operators" }).locator("li li"), "using customer_pkey");
  await runSql(page, "DELETE FROM customer", "Explain analyze");
  await shows(page.getByRole("alert"), "SQLSTATE 25006");

  const sleeping = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(601)'";
  await runSql(page, "SELECT pg_sleep(601)");
  await eventually(async () => assert.deepEqual(await server.query(sleeping), [[1]]));
  await click(page, "Stop");
  await eventually(async () => assert.deepEqual(await server.query(sleeping), [[0]]));
});

test("the editor completes tables and columns", async (t) => {
  const page = await signIn(t, server);
  await visit(page, "SQL editor");
  const completes = (sql: string, name: string) =>
    eventually(async () => {
      await typeSql(page, sql);
      await page.keyboard.press("Control+Space");
      await page.getByRole("listbox").getByText(name).first().waitFor({ timeout: 3000 });
    });
  await completes("SELECT * FROM invo", "invoice");
  await completes("SELECT * FROM customer WHERE full_", "full_name");
  await completes("SELECT * FROM invoice i WHERE i.to", "total");
  // CodeMirror ignores the key just after the list has opened.
  const editor = page.getByRole("textbox", { name: "SQL" });
  await eventually(async () => {
    await completes("TABLE cairn_inst", "cairn_instance");
    await page.waitForTimeout(100);
    await page.keyboard.press("Tab");
    assert.equal(await editor.textContent(), "TABLE cairn_instance");
  });
});

test("the keyboard suffices, and the theme follows the system until it is chosen", async (t) => {
  const page = await open(t, server, { colorScheme: "dark" });
  const { keyboard } = page;
  const theme = () => page.evaluate(() => getComputedStyle(document.documentElement).colorScheme);
  const tabTo = async (name: string, key = "Tab") => {
    const focused = () => page.evaluate(() => document.activeElement?.ariaLabel ?? document.activeElement?.textContent);
    for (let presses = 0; (await focused()) !== name; presses++) {
      assert(presses < 30, `${key} does not reach ${name}`);
      await keyboard.press(key);
    }
  };
  await page.locator("input:focus").waitFor();
  await keyboard.press("Tab");
  await keyboard.type(`${SUPERUSER.password}\n`);
  await shows(page, "All is well");
  await tabTo("SQL editor");
  await keyboard.press("Enter");
  await page.locator(".cm-focused").waitFor();
  await keyboard.type("SELECT 6 * 7");
  await keyboard.press("Control+Enter");
  await showsCells(page, ["42"]);

  assert.equal(await theme(), "dark");
  await tabTo("Switch to the light theme", "Shift+Tab");
  await keyboard.press("Enter");
  await page.reload();
  await shows(page, "Sign in");
  assert.equal(await theme(), "light");
});

test("subscriptions show their errors, and slots their lag", async (t) => {
  const page = await signIn(t, server);
  await visit(page, "Replication");
  await shows(page, "This database has no subscriptions");
  await server.query("SELECT pg_create_logical_replication_slot('waiting', 'test_decoding')");
  await server.query("CREATE TABLE note (body text)");
  await server.query("INSERT INTO note VALUES (repeat('x', 5000))");
  await shows(rowOf(page, "Slots", "waiting"), "inactive");
  await shows(rowOf(page, "Slots", "waiting"), /[1-9][0-9.]* KiB/);

  // This port speaks HTTP, and the worker fails even before it connects.
  const topic = `kafka://${new URL(page.url()).host}/notes`;
  await server.query(`CREATE SUBSCRIPTION "<b>notes" CONNECTION '${topic}' WITH (into = 'missing', connect = false)`);
  await shows(rowOf(page, "Subscriptions", "<b>notes"), "disabled");
  await server.query(`ALTER SUBSCRIPTION "<b>notes" ENABLE`);
  await rowOf(page, "Subscriptions", "<b>notes").getByRole("button").click();
  await shows(page.getByRole("dialog"), "does not exist");
});
