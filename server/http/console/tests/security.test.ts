// Logins, privileges and hostile text, in a browser.

import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import type { Page } from "playwright-core";
import { click, open, rowOf, runSql, shows, showsCells, signIn, submitLogin, visit } from "./browser";
import { Server, SUPERUSER } from "./server";

const server = await Server.start();
after(() => server.remove());

test("the page has a strict policy and can be revalidated", async () => {
  const { headers, status } = await fetch(server.url);
  assert.equal(status, 200);
  assert.match(headers.get("content-security-policy") ?? "", /^default-src 'none'; script-src 'self'; /);
  assert.doesNotMatch(headers.get("content-security-policy") ?? "", /unsafe/);
  assert.equal((await fetch(server.url, { headers: { "if-none-match": headers.get("etag") ?? "" } })).status, 304);
  assert.match(await (await fetch(`${server.url}console/licenses.txt`)).text(), /uplot\s+The MIT License/);
});

test("signing in needs the role's password, which is never stored", async (t) => {
  const page = await open(t, server);
  await submitLogin(page, { ...SUPERUSER, password: "wrong" });
  await shows(page.getByRole("alert"), "password authentication failed");
  await submitLogin(page, SUPERUSER);
  await shows(page, "All is well");
  const stored = await page.evaluate(() => JSON.stringify([localStorage, sessionStorage, document.cookie]));
  assert(stored.includes(SUPERUSER.user) && !stored.includes(SUPERUSER.password), stored);
  await click(page, "Sign out");
  assert.equal(await page.getByLabel("Password").inputValue(), "");
});

test("markup in names, values, statements and errors stays text", async (t) => {
  const markup = "<script>alert(1)</script><img src=x onerror=alert(2)>";
  const role = { user: markup, password: "x" };
  await server.query(`CREATE ROLE "${markup}" LOGIN SUPERUSER PASSWORD 'x'`);
  await server.query(`CREATE TABLE "${markup}" AS SELECT '${markup}' AS "${markup}", 1 AS n`);
  await server.query(`SELECT n AS "${markup}" FROM "${markup}"`, role);
  const sleeping = await server.startStatement(`SELECT pg_sleep(600), '${markup}'`, role);
  const page = await signIn(t, server, role);
  const showsAsText = async (scope: Parameters<typeof shows>[0]) => {
    await shows(scope, markup);
    assert.equal(await page.locator("body script, img[onerror]").count(), 0);
  };

  await showsAsText(page.getByRole("banner"));
  await visit(page, "Statements");
  await showsAsText(rowOf(page, "Top statements", `SELECT n AS "${markup}"`));
  await visit(page, "Sessions");
  await click(rowOf(page, "Sessions", sleeping.pid), "Cancel…");
  await showsAsText(page.getByRole("dialog").locator("pre"));
  await click(page, "Cancel statement");
  assert.match(await sleeping.ended, /^57014/);

  await visit(page, "Tables");
  await click(rowOf(page, "Tables", markup), "Query");
  await click(page, "Run");
  await showsCells(page, [markup, "1"]);
  await showsAsText(page.getByRole("columnheader"));
  await page.getByRole("radio", { name: "Chart" }).check();
  await showsAsText(page.getByRole("figure"));
  await click(page, "Explain");
  await showsAsText(page.getByRole("list", { name: "Operators" }));
  await runSql(page, `SELECT '${markup}'::int`);
  await showsAsText(page.getByRole("alert"));
});

test("another role's casts, functions, operators and triggers do not run as the viewer", async (t) => {
  const ann = { user: "ann", password: "a" };
  await server.query("CREATE ROLE ann LOGIN PASSWORD 'a'");
  await server.query("GRANT CREATE ON SCHEMA public TO ann");
  const trap = (signature: string, type: string) =>
    `CREATE FUNCTION ${signature} RETURNS ${type} IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RAISE ''trapped''; END'`;
  for (const sql of [
    "CREATE TYPE k AS ENUM ('red', 'green', 'blue')",
    "CREATE TABLE baited (id k PRIMARY KEY, other k, name varchar)",
    "INSERT INTO baited VALUES ('red', 'red', 'first')",
    `CREATE FUNCTION as_ann() RETURNS trigger LANGUAGE plpgsql AS
      'BEGIN IF current_user <> ''ann'' THEN RAISE ''trapped''; END IF; RETURN NULL; END'`,
    "CREATE TRIGGER as_ann AFTER INSERT OR UPDATE OR DELETE ON baited EXECUTE FUNCTION as_ann()",
    trap("to_text(k)", "text"),
    trap("to_k(text)", "k"),
    "CREATE CAST (k AS text) WITH FUNCTION to_text AS IMPLICIT",
    "CREATE CAST (text AS k) WITH FUNCTION to_k AS ASSIGNMENT",
    trap("format(text, name, name)", "text"),
    trap("format(text, k)", "text"),
    trap("same(k, k)", "bool"),
    "CREATE OPERATOR = (FUNCTION = same, LEFTARG = k, RIGHTARG = k)",
  ]) {
    await server.query(sql, ann);
  }
  t.after(() => server.query("DROP OWNED BY ann CASCADE"));
  const page = await signIn(t, server);
  await visit(page, "Tables");
  await page.getByRole("link", { name: "baited" }).click();
  await click(rowOf(page, "Rows", "first"), "Edit…");
  await page.getByRole("textbox", { name: "other" }).fill("green");
  await click(page, "Save");
  await click(rowOf(page, "Rows", "green"), "Edit…");
  await click(page, "Delete…");
  await click(page, "Delete this row");
  await shows(page, "No rows");
  const file = { name: "a.csv", mimeType: "text/csv", buffer: Buffer.from("id,other\nblue,red") };
  await page.locator("input[type=file]").setInputFiles(file);
  await shows(rowOf(page, "Rows", "blue"), "red");

  await server.query("CREATE SEQUENCE written");
  t.after(() => server.query("DROP SEQUENCE written"));
  await page.getByLabel("Where").fill("nextval('written') > 0");
  await click(page, "Apply");
  await shows(page.getByRole("alert"), "read-only transaction");
});

test("exported values are not formulas", async (t) => {
  const page = await signIn(t, server);
  await visit(page, "SQL editor");
  await runSql(page, `SELECT '=1+1' AS "=a", '+1' AS b, '-1' AS c, '@A1' AS d, -1 AS e`);
  const [download] = await Promise.all([page.waitForEvent("download"), click(page, "Export CSV")]);
  assert.equal(await text(await download.createReadStream()), "'=a,b,c,d,e\r\n'=1+1,'+1,'-1,'@A1,-1\r\n");
});

async function signal(page: Page, pid: string, button: string) {
  await click(rowOf(page, "Sessions", pid), "Cancel…");
  await click(page, button);
}

test("an unprivileged role sees and cancels only what SQL allows", async (t) => {
  const alice = { user: "alice", password: "a" };
  const bob = { user: "bob", password: "b" };
  for (const { user, password } of [alice, bob]) await server.query(`CREATE ROLE ${user} LOGIN PASSWORD '${password}'`);
  await server.query("CREATE TABLE salary AS SELECT 1 AS amount");
  await server.query("SELECT 1 AS confidential", bob);
  const own = await server.startStatement("SELECT pg_sleep(600) AS own", alice);
  const other = await server.startStatement("SELECT pg_sleep(600) AS confidential", bob);
  const page = await signIn(t, server, alice);

  await visit(page, "Statements");
  await shows(rowOf(page, "Top statements", "bob"), "<insufficient privilege>");
  assert.doesNotMatch(await page.content(), /confidential/);
  await visit(page, "Sessions");
  await shows(rowOf(page, "Sessions", own.pid), "AS own");
  await shows(rowOf(page, "Sessions", other.pid), "<insufficient privilege>");
  assert.doesNotMatch(await page.content(), /confidential/);

  for (const button of ["Cancel statement", "Terminate session"]) {
    await signal(page, other.pid, button);
    await shows(page.getByRole("dialog"), "SQLSTATE 42501");
    await click(page, "Close");
  }
  await signal(page, own.pid, "Cancel statement");
  assert.match(await own.ended, /^57014/);
  await shows(page, `Canceled the statement of session ${own.pid}`);
  assert.deepEqual(await server.query(`SELECT state FROM pg_stat_activity WHERE pid = ${other.pid}`), [["active"]]);

  await server.query("GRANT pg_signal_backend TO alice");
  await signal(page, other.pid, "Cancel statement");
  assert.match(await other.ended, /^57014/);

  await visit(page, "Tables");
  assert(await rowOf(page, "Tables", "salary").getByRole("button", { name: "Query" }).isDisabled());
  await visit(page, "SQL editor");
  await runSql(page, "TABLE salary");
  await shows(page.getByRole("alert"), "permission denied for table salary");
});
