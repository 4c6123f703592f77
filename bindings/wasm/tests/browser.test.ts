// Chromium: OPFS, tabs, bundlers and the playground. `CAIRN_KILLS` is the number of worker kills, and `CAIRN_SEED`
// chooses their times.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import type * as Cairn from "cairn-wasm";
import * as esbuild from "esbuild";
import { chromium, type Page } from "playwright-core";
import * as vite from "vite";

/** The globals of a test page. */
declare const window: {
  Db: typeof Cairn.Db;
  db: Cairn.Db;
  worker: Worker;
  heard: string;
  acknowledge(id: number): void;
};

const TYPES: Record<string, string> = {
  html: "text/html",
  js: "text/javascript",
  css: "text/css",
  wasm: "application/wasm",
};
const server = createServer((request, response) => {
  const { pathname } = new URL(request.url!, "http://localhost");
  const headers = { "content-type": TYPES[pathname.split(".").pop()!] ?? "text/plain" };
  fs.readFile(`.${pathname}`, (error, bytes) => response.writeHead(error ? 404 : 200, headers).end(bytes));
}).listen(0, "127.0.0.1");
await once(server, "listening");
const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
// A context without a profile keeps OPFS in memory.
const browser = await chromium.launchPersistentContext("profile", {
  executablePath: process.env.CHROMIUM ?? execSync("command -v chromium", { encoding: "utf8" }).trim(),
  args: ["--disable-gpu", "--disable-quic"],
});
browser.setDefaultTimeout(120_000);
fs.writeFileSync(
  "plain.html",
  `<script type="module">
  import { Db } from "./node_modules/cairn-wasm/index.js";
  window.Db = Db;
  window.Worker = class extends Worker { constructor(url) { super(url); window.worker = this; } };
</script>`,
);

async function tab(name?: string, path = "plain.html"): Promise<Page> {
  const page = await browser.newPage();
  await page.goto(`${origin}/${path}`);
  if (name) await page.evaluate(async (name) => void (window.db = await window.Db.open(`opfs://${name}`)), name);
  return page;
}

/** Returns the first value of the last result, or the error. */
function run(page: Page, sql: string): Promise<string> {
  return page.evaluate(
    (sql) =>
      window.db.exec(sql, { rowMode: "array" }).then(
        (results) => String(results.at(-1)?.rows[0]?.[0] ?? "ok"),
        (error: Cairn.DatabaseError) => `${error.code} ${error.message}`,
      ),
    sql,
  );
}

await test("each tab has a session, and another tab takes over from the owner", async () => {
  const owner = await tab("tabs");
  const [second, third] = [await tab("tabs"), await tab("tabs")];
  await run(owner, "CREATE TABLE t (id int PRIMARY KEY)");
  await second.evaluate(async () => void (await window.db.listen("changes", (payload) => (window.heard = payload))));
  assert.equal(await run(third, "BEGIN; INSERT INTO t VALUES (0)"), "ok");
  assert.equal(await run(second, "SELECT count(*) FROM t"), "0");
  await third.close();
  assert.equal(await run(owner, "INSERT INTO t VALUES (0); NOTIFY changes, 'first'"), "ok");
  await second.waitForFunction(() => window.heard === "first");

  await run(second, "BEGIN; INSERT INTO t VALUES (-1)");
  let acknowledged = 0;
  await owner.exposeFunction("acknowledge", (id: number) => (acknowledged = id) === 20 && void owner.close());
  await assert.rejects(
    owner.evaluate(async () => {
      for (let id = 1; ; window.acknowledge(id++)) await window.db.query("INSERT INTO t VALUES ($1)", [id]);
    }),
    /closed/,
  );
  assert.match(await run(second, "SELECT pg_sleep(100)"), /^08006 the tab or worker/);
  assert.match(await run(second, "COMMIT"), /^08006/);
  assert.equal(await run(second, `SELECT count(*) - 1 FROM t WHERE id <= ${acknowledged}`), String(acknowledged));
  await run(second, "NOTIFY changes, 'second'");
  await second.waitForFunction(() => window.heard === "second");
  await second.evaluate(async () => {
    await window.db.close();
    window.db = await window.Db.open(await (await window.Db.open("opfs://tabs")).bake());
  });
  assert.equal(await run(second, "SELECT min(id) FROM t"), "0");
  await second.close();
});

await test("killed workers lose no acknowledged commit", async () => {
  let seed = Number(process.env.CAIRN_SEED ?? 1 + (Date.now() % 1e6));
  console.log(`CAIRN_SEED=${seed}`);
  const [page, kills] = [await tab("kills"), Number(process.env.CAIRN_KILLS ?? 200)];
  await run(page, "ALTER SYSTEM SET cairn.history_retention = 0");
  await run(
    page,
    "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE last USING vinyl AS SELECT 0 AS id, '' AS padding",
  );
  let stored = 0;
  for (let kill = 0; kill < kills; kill++) {
    const delay = (seed = (seed * 48271) % 2147483647) % 60;
    const { id, code } = await page.evaluate(
      async ({ id, delay }) => {
        let timer;
        try {
          for (;;) {
            await window.db.exec(
              `INSERT INTO t VALUES (${id + 1}); UPDATE last SET id = id + 1, padding = repeat('x', 60000)`,
            );
            // Each worker acknowledges a commit, however slow the machine is.
            timer ??= setTimeout(() => window.worker.terminate(), delay);
            if (++id % 25 === 0) await window.db.exec("CHECKPOINT");
          }
        } catch (error) {
          return { id, code: (error as Cairn.DatabaseError).code };
        }
      },
      { id: stored, delay },
    );
    assert.equal(code, "08006");
    const found = await run(
      page,
      "SELECT id FROM last WHERE (id, id) = (SELECT count(*), coalesce(max(id), 0) FROM t)",
    );
    assert.ok([id, id + 1].includes((stored = Number(found))), `${id} acknowledged, but found: ${found}`);
  }
  console.log(`${stored} commits, ${kills} kills`);
  assert.ok(stored >= kills);
  await page.close();
});

await test("a full quota refuses commits and keeps the database readable", async () => {
  const page = await tab();
  const devtools = await browser.newCDPSession(page);
  const { usage } = await devtools.send("Storage.getUsageAndQuota", { origin });
  await devtools.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: usage + (8 << 20) });
  const reopen = () =>
    page.evaluate(async () => {
      await window.db?.close();
      window.db = await window.Db.open("opfs://quota");
    });
  await reopen();
  await run(page, "CREATE TABLE t (body text)");
  const insert = "INSERT INTO t SELECT repeat('x', 1000) FROM generate_series(1, 300)";
  assert.match(await run(page, "INSERT INTO t VALUES (repeat('x', 20000000))"), /^53100 /);
  let [commits, outcome] = [0, ""];
  while (commits < 200 && (outcome = await run(page, insert)) === "ok") commits++;
  assert.match(outcome, /^53100 .*quota/);
  await reopen();
  assert.equal(await run(page, "SELECT count(*) FROM t"), String(300 * commits));
  await devtools.send("Storage.overrideQuotaForOrigin", { origin });
  assert.equal(await run(page, insert), "ok");
  await page.close();
});

await test("deep recursion in the worker leaves the session open", async () => {
  const page = await tab("stack");
  await run(
    page,
    "CREATE TABLE t (n int); CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'INSERT INTO t VALUES (f()) RETURNING n'",
  );
  await run(page, "SET my.state = kept");
  for (const deep of ["f()", "abs(".repeat(20_000)]) assert.match(await run(page, `SELECT ${deep}`), /^54001 /);
  assert.equal(await run(page, "SHOW my.state"), "kept");
  await page.close();
});

await test("a browser without OPFS gets an error instead of a database in memory", async () => {
  const page = await tab();
  await page.evaluate("delete StorageManager.prototype.getDirectory");
  await assert.rejects(
    page.evaluate(() => window.Db.open("opfs://none")),
    /OPFS\) is not available/,
  );
  await page.close();
});

await test("pages from Vite and esbuild open a database", async () => {
  const html = '<script type="module" src="./main.js"></script>';
  fs.mkdirSync("app");
  fs.writeFileSync("app/index.html", html);
  fs.writeFileSync("app/main.js", 'import { Db } from "cairn-wasm"; window.db = new Db("opfs://vite");');
  await vite.build({ root: "app", base: "./", logLevel: "warn", build: { outDir: "../by-vite", emptyOutDir: true } });
  fs.writeFileSync(
    "app/main.js",
    `import { Db } from "cairn-wasm"; import wasmModule from "cairn-wasm/cairn.wasm";
    window.db = new Db("opfs://esbuild", { wasmModule });`,
  );
  await esbuild.build({
    entryPoints: ["app/main.js"],
    bundle: true,
    loader: { ".wasm": "file" },
    outdir: "by-esbuild",
  });
  fs.writeFileSync("by-esbuild/index.html", html);
  for (const bundler of ["vite", "esbuild"]) {
    const page = await tab(undefined, `by-${bundler}/index.html`);
    assert.equal(await run(page, "BEGIN; CREATE TABLE t AS SELECT 42; COMMIT"), "ok");
    await page.reload();
    assert.equal(await run(page, "TABLE t"), "42");
    await page.close();
  }
});

await test("the playground runs its examples and travels in time", async () => {
  const page = await tab(undefined, "site/index.html");
  const result = async () => {
    await page
      .getByRole("status")
      .filter({ hasText: /ms$|Failed/ })
      .waitFor();
    const text = await page.locator("#results").innerText();
    assert.doesNotMatch(text, /ERROR/);
    return text;
  };
  const [before, examples] = [await result(), await page.locator("#examples button").all()];
  for (const example of [...examples.slice(1), examples[0]!]) {
    await example.click();
    assert.notEqual(await result(), before);
  }
  await page.getByLabel("Time travel").fill("0");
  assert.equal(await result(), before);
  if (process.env.CAIRN_SCREENSHOT) await page.screenshot({ path: process.env.CAIRN_SCREENSHOT });
});

await browser.close();
server.close();
