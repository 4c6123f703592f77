// Runs or explains a script, and maps an error back to its place in the script.

import { type Client, QueryError, type Result, toError } from "../data/client";
import { isTransactionControl, splitStatements, withoutTransactionBlock } from "../data/split";

export type Mode = "run" | "explain" | "analyze";

export type Outcome = { results: Result[]; seconds: number } | { error: Error; offset?: number };

const PREFIXES = { run: "", explain: "EXPLAIN (FORMAT JSON) ", analyze: "EXPLAIN (ANALYZE, FORMAT JSON) " };

const ONE_TRANSACTION =
  "nothing was run: each run is one transaction, so BEGIN can only start the text, and COMMIT must then end it";

export async function execute(client: Client, script: string, mode: Mode, signal: AbortSignal): Promise<Outcome> {
  const statements = withoutTransactionBlock(splitStatements(script));
  if (statements.length === 0) return { error: new Error("there is no statement to run") };
  const control = statements.find(isTransactionControl);
  if (control) return { error: new Error(ONE_TRANSACTION), offset: control.from };
  if (mode !== "run" && statements.length > 1) return { error: new Error("select the one statement to explain") };
  // EXPLAIN ANALYZE executes its statement, and a click on a button must not change data by surprise.
  const setup = mode === "analyze" ? ["SET TRANSACTION READ ONLY"] : [];
  const started = performance.now();
  try {
    const results = await client.run([...setup, ...statements.map(({ sql }) => PREFIXES[mode] + sql)], signal);
    return { results: results.slice(setup.length), seconds: (performance.now() - started) / 1000 };
  } catch (thrown) {
    if (signal.aborted) return { error: new Error("stopped; a write that was about to finish may have committed") };
    if (!(thrown instanceof QueryError)) return { error: toError(thrown) };
    if (!thrown.fields.code) return { error: new Error(`${thrown.message}; a write may have committed`) };
    const { position, statement: index } = thrown.fields;
    const statement = statements[(index ?? setup.length) - setup.length];
    if (!statement || (position === undefined && (index === undefined || mode !== "run"))) return { error: thrown };
    // The server counts code points, and the editor UTF-16 units.
    const characters = Math.max((position ?? 1) - 1 - PREFIXES[mode].length, 0);
    return { error: thrown, offset: statement.from + [...statement.sql].slice(0, characters).join("").length };
  }
}
