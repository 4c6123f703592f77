// Headless Chromium, and the steps that several tests take in the console.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, type TestContext } from "node:test";
import { type BrowserContextOptions, chromium, type Locator, type Page } from "playwright-core";
import { type Credentials, eventually, type Server, SUPERUSER, TIMEOUT_MS } from "./server";

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"]).toString().trim(),
  args: ["--disable-gpu", "--disable-quic"],
  timeout: TIMEOUT_MS,
});
after(() => browser.close());

/** Opens the console. The test fails if the page throws, opens an alert or violates its content security policy. */
export async function open(test: TestContext, server: Server, options?: BrowserContextOptions): Promise<Page> {
  const context = await browser.newContext(options);
  context.setDefaultTimeout(TIMEOUT_MS);
  const page = await context.newPage();
  const problems: string[] = [];
  page.on("pageerror", (error) => problems.push(error.stack ?? error.message));
  page.on("dialog", (dialog) => {
    problems.push(`alert: ${dialog.message()}`);
    void dialog.dismiss();
  });
  page.on("console", (message) => {
    // Chromium also logs each failed request, and the tests make some on purpose.
    if (message.type() === "error" && !message.text().startsWith("Failed to load")) problems.push(message.text());
  });
  test.after(async () => {
    await context.close();
    assert.deepEqual(problems, []);
  });
  await page.goto(server.url);
  return page;
}

export async function submitLogin(page: Page, { user, password }: Credentials) {
  await page.getByLabel("Role", { exact: true }).fill(user);
  await page.getByLabel("Password").fill(password);
  await click(page, "Sign in");
}

export async function signIn(test: TestContext, server: Server, credentials = SUPERUSER): Promise<Page> {
  const page = await open(test, server);
  await submitLogin(page, credentials);
  await page.getByRole("navigation").waitFor();
  return page;
}

export async function visit(page: Page, title: string) {
  await page.getByRole("navigation").getByRole("link", { name: title }).click();
  await page.getByRole("heading", { level: 1, name: title }).waitFor();
}

export async function click(scope: Page | Locator, name: string) {
  await scope.getByRole("button", { name, exact: true }).click();
}

/** Waits until `text` is visible. */
export async function shows(scope: Page | Locator, text: string | RegExp) {
  await scope.getByText(text).filter({ visible: true }).first().waitFor();
}

export function rowOf(page: Page, table: string, text: string): Locator {
  return page.getByRole("table", { name: table }).getByRole("row").filter({ hasText: text });
}

export async function typeSql(page: Page, sql: string) {
  await page.getByRole("textbox", { name: "SQL" }).focus();
  await page.keyboard.press("Control+A");
  // When text replaces a highlighted selection, Chromium tries to keep its colour and logs a policy violation.
  await page.keyboard.press("Backspace");
  await page.keyboard.insertText(sql);
}

export async function runSql(page: Page, sql: string, button = "Run") {
  await typeSql(page, sql);
  await click(page, button);
}

/** Waits until the editor's result has exactly these cells. */
export async function showsCells(page: Page, expected: string[]) {
  const cells = page.getByRole("table", { name: "Result" }).getByRole("cell");
  await eventually(async () => assert.deepEqual(await cells.allTextContents(), expected));
}
