// Chromium: OPFS, tabs, bundlers and the playground. `CAIRN_KILLS` is the number of worker kills, and `CAIRN_SEED`
// chooses their times.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import type { pgDump } from "@electric-sql/pglite-tools/pg_dump";
import type * as Cairn from "cairn-wasm";
import type { live } from "cairn-wasm/live";
import * as esbuild from "esbuild";
import { chromium, type Page } from "playwright-core";
import * as vite from "vite";

/** The globals of a test page. */
declare const window: {
  Db: typeof Cairn.Db;
  db: Cairn.Db;
  worker: Worker;
  heard: string;
  live: typeof live;
  pgDump: typeof pgDump;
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
  if (pathname === "/logout") return void response.writeHead(200, { "clear-site-data": '"storage"' }).end();
  fs.readFile(`.${pathname}`, (error, bytes) => response.writeHead(error ? 404 : 200, headers).end(bytes));
}).listen(0, "127.0.0.1");
await once(server, "listening");
const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
// A context without a profile keeps OPFS in memory.
const browser = await chromium.launchPersistentContext("profile", {
  executablePath: process.env.CHROMIUM ?? execSync("command -v chromium", { encoding: "utf8" }).trim(),
  args: ["--disable-gpu", "--disable-quic"],
  ignoreDefaultArgs: ["--disable-back-forward-cache"],
});
browser.setDefaultTimeout(120_000);
fs.writeFileSync(
  "plain.html",
  `<script type="module">
  import { Db } from "./node_modules/cairn-wasm/index.js";
  import { live } from "./node_modules/cairn-wasm/live.js";
  import { pgDump } from "./node_modules/@electric-sql/pglite-tools/dist/pg_dump.js";
  Object.assign(window, { Db, live, pgDump });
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

await test("a page that leaves or is frozen releases the database and its locks, and continues later", async () => {
  fs.writeFileSync("other.html", "<p>other</p>");
  const [first, second] = [await tab("frozen"), await tab("frozen")];
  await run(first, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (0)");
  await first.evaluate(async () => {
    const session = await window.Db.open("opfs://frozen", { extensions: { live: window.live } });
    await session.live.query("SELECT id FROM t", [], ({ rows }) => (window.heard = String(rows[0]!.id)));
  });
  const devtools = await browser.newCDPSession(first);
  // Playwright cannot use a page from the back/forward cache, so this goes through DevTools.
  const evaluate = async (expression: string) =>
    (await devtools.send("Runtime.evaluate", { expression, awaitPromise: true })).result.value as unknown;
  const until = async (condition: string) => {
    while (!(await evaluate(condition).catch(() => false))) await second.waitForTimeout(20);
  };
  // Playwright keeps its pages visible, and Chromium freezes only hidden ones.
  const announce = (event: string) => evaluate(`document.dispatchEvent(new Event("${event}"))`);
  const navigate = (script: string, path: string) =>
    evaluate(script).then(() => until(`location.pathname == "${path}"`));
  const absences = [
    [() => navigate('location.href = "other.html"', "/other.html"), () => navigate("history.back()", "/plain.html")],
    [() => announce("freeze"), () => announce("resume")],
  ] as const;
  let id = 0;
  for (const [leave, comeBack] of absences) {
    for (const isOwner of [true, false]) {
      if (isOwner) await second.evaluate(() => window.db.close());
      await evaluate('db.exec("BEGIN; UPDATE t SET id = -1")');
      if (isOwner) await second.evaluate(async () => void (window.db = await window.Db.open("opfs://frozen")));
      await leave();
      // The first call may still have gone to the worker that has ended.
      await run(second, "SELECT");
      assert.equal(await run(second, "UPDATE t SET id = id + 1 RETURNING id"), String(++id));
      await comeBack();
      assert.equal(await evaluate('db.exec("COMMIT").catch((error) => error.code)'), "08006");
      await until(`window.heard == ${id}`);
    }
  }
  await Promise.all([first.close(), second.close()]);
});

await test("a database opens and answers while its owner closes", async () => {
  const page = await tab();
  for (let delay = 0; delay < 24; delay++) {
    const rows = await page.evaluate(async (delay) => {
      const [owner, other] = [await window.Db.open("opfs://closing"), new window.Db("opfs://closing")];
      await new Promise((done) => setTimeout(done, delay >> 1));
      const closed = owner.close();
      if (delay % 2) await closed;
      const { rows } = await other.query("SELECT 1 AS n");
      await Promise.all([closed, other.close()]);
      return rows;
    }, delay);
    assert.deepEqual(rows, [{ n: 1 }]);
  }
  await page.close();
});

await test("nothing is acknowledged or read after the files are deleted", async () => {
  const [owner, other] = [await tab("logout"), await tab("logout")];
  for (const [page, sql] of [
    [owner, "CREATE TABLE lost ()"],
    [other, "TABLE old"],
  ] as const) {
    for (const own of [owner, other]) await run(own, "SELECT");
    assert.equal(await run(owner, "CREATE TABLE old AS SELECT 1"), "ok");
    await page.evaluate(async () => void (await fetch("/logout")));
    assert.match(await run(page, sql), /^58P01 .*deleted/);
    assert.equal(await run(page, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"), "0");
  }
  await other.evaluate(() => window.db.close());
  await run(owner, "SELECT");
  await owner.evaluate(async () => {
    await fetch("/logout");
    await window.db.close();
    window.db = await window.Db.open("opfs://logout");
  });
  await run(owner, "CREATE TABLE kept (id serial); INSERT INTO kept DEFAULT VALUES");
  await owner.evaluate(() => window.db.close());
  const reopened = await tab("logout");
  assert.equal(await run(reopened, "INSERT INTO kept DEFAULT VALUES RETURNING id"), "2");
  await Promise.all([owner, other, reopened].map((page) => page.close()));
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
  await run(page, "CREATE TABLE t (body text STORAGE EXTERNAL)");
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

await test("pgDump refuses an OPFS database, and dumps its clone", async () => {
  const page = await tab("dump");
  await run(page, "CREATE TABLE t AS SELECT 7 AS a");
  const [refusal, script] = await page.evaluate(async () => [
    await window.pgDump({ pg: window.db }).catch((error: Cairn.DatabaseError) => error.code),
    await (await window.pgDump({ pg: await window.db.clone() })).text(),
  ]);
  assert.equal(refusal, "0A000");
  assert.match(script, /INSERT INTO public.t VALUES \(7\)/);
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
