// The synchronous interface, in the style of better-sqlite3. The SQL is PostgreSQL's.

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { bytesOf } from "../../wasm/js/kinds.js";
import { CairnError } from "./error.js";
import { type FunctionOptions, Functions, type SqlFunction } from "./functions.js";
import { NativeDatabase, type Session } from "./native.js";
import { Schema, mayChangeSchema } from "./schema.js";
import { ALL_ROWS, type Arguments, TypedStatement, runScript, toArguments } from "./statements.js";
import { type Syntax, classify } from "./syntax.js";
import { type Options, type Row, isPlainObject, toObject } from "./values.js";

export { CairnError, type FunctionOptions };

/** A function that runs in a transaction. SQLite's locking modes all start an ordinary transaction. */
export type Transaction<F> = F & { deferred: F; immediate: F; exclusive: F };

function unsupported(what: string): CairnError {
  return new CairnError({ error: `${what} is not supported`, code: "0A000" });
}

export interface RunResult {
  changes: number;
  /** The primary key of the last row that `run` has inserted, or 0 if that is not one integer column. */
  lastInsertRowid: number | bigint;
}

/** What the statements of a database share. */
interface Context {
  readonly session: Session;
  readonly schema: Schema;
  lastInsertRowid: number | bigint;
}

type Shape = "object" | "raw" | "pluck" | "expand";

/** A statement's text. The server parses it when it runs, so that is when a syntax error is thrown. */
export class Statement<Result = Row> {
  readonly #typed: TypedStatement;
  readonly #context: Context;
  readonly #mayChangeSchema: boolean;
  #shape: Shape = "object";
  #bound: Arguments | undefined;
  #syntax: Syntax | undefined;
  /** The form of an INSERT that also returns this key column. */
  #returning: { key: string; typed: TypedStatement } | undefined;

  /** @internal */
  constructor(
    context: Context,
    readonly source: string,
  ) {
    this.#context = context;
    this.#typed = new TypedStatement(context.session, source);
    this.#mayChangeSchema = mayChangeSchema(source);
  }

  /** Whether the statement returns rows. */
  get reader(): boolean {
    return (this.#syntax ??= classify(this.source)).returnsRows;
  }

  /** Describes the result's columns, without running the statement. An expression has no `table` and `column`. */
  columns(): { name: string; type: string; table: string | null; column: string | null }[] {
    const { columns, types, sources } = this.#typed.session.describe(this.source);
    return sources.map((source, at) => {
      const [table = null, column = null] = this.#context.schema.source(source);
      return { name: columns[at] ?? "", type: types[at] ?? "", table, column };
    });
  }

  run(...parameters: unknown[]): RunResult {
    const { isQuery, insert } = (this.#syntax ??= classify(this.source));
    const given = this.#arguments(parameters);
    const count = insert ? this.#insert(insert, given) : this.#typed.run(given);
    const id = this.#context.lastInsertRowid;
    return { changes: isQuery ? 0 : count, lastInsertRowid: this.#typed.bigInts ? BigInt(id) : id };
  }

  #insert(insert: NonNullable<Syntax["insert"]>, given: Arguments): number {
    const { session, schema } = this.#context;
    const key = schema.integerKey(insert.table);
    if (key !== this.#returning?.key) {
      this.#returning = key ? { key, typed: new TypedStatement(session, insert.before + key + insert.after) } : undefined;
    }
    try {
      const [count, id] = this.#returning?.typed.runReturning(given) ?? [this.#typed.run(given), 0];
      if (count > 0) this.#context.lastInsertRowid = typeof id === "number" || typeof id === "bigint" ? id : 0;
      return count;
    } catch (error) {
      // Another session may have renamed the key or revoked a privilege.
      if (!(error instanceof CairnError && ["42703", "42501"].includes(error.code))) throw error;
      schema.forget();
      if (session.status !== "idle" || schema.integerKey(insert.table) === key) throw error;
      return this.#insert(insert, given);
    }
  }

  /** Returns the first row. */
  get(...parameters: unknown[]): Result | undefined {
    const [row] = this.#typed.query(this.#arguments(parameters), 1);
    return row && this.#result(row);
  }

  all(...parameters: unknown[]): Result[] {
    return this.#typed.query(this.#arguments(parameters), ALL_ROWS).map((row) => this.#result(row));
  }

  /** Iterates over the rows as they arrive. */
  iterate(...parameters: unknown[]): IterableIterator<Result> {
    return this.#typed.stream(this.#arguments(parameters), (row) => this.#result(row));
  }

  /** Returns each row as an object for each table, with the expressions under `$`. */
  expand<Tables = Record<string, Row>>(on = true): Statement<Tables> {
    return this.#reshape("expand", on);
  }

  /** Returns each row as the value of its first column. */
  pluck<Value = unknown>(on = true): Statement<Value> {
    return this.#reshape("pluck", on);
  }

  /** Returns each row as an array. */
  raw<Values = unknown[]>(on = true): Statement<Values> {
    return this.#reshape("raw", on);
  }

  /** Returns every integer as a `bigint`. By default only those beyond 2^53 are. */
  safeIntegers(on = true): this {
    this.#typed.bigInts = on;
    return this;
  }

  /** Fixes the parameters of all executions. */
  bind(...parameters: unknown[]): this {
    if (this.#bound !== undefined) throw new TypeError("the statement already has bound parameters");
    this.#bound = encodeArguments(parameters);
    return this;
  }

  #reshape<T>(shape: Shape, on: boolean): Statement<T> {
    if (on || this.#shape === shape) this.#shape = on ? shape : "object";
    return this as Statement<unknown> as Statement<T>;
  }

  #arguments(parameters: unknown[]): Arguments {
    if (this.#bound !== undefined && parameters.length > 0) {
      throw new TypeError("the statement already has bound parameters");
    }
    if (this.#mayChangeSchema) this.#context.schema.forget();
    return this.#bound ?? encodeArguments(parameters);
  }

  #result(row: unknown[]): Result {
    if (this.#shape === "raw") return row as Result;
    if (this.#shape === "expand") return this.#expanded(row) as Result;
    return (this.#shape === "pluck" ? row[0] : toObject(this.#typed.description.columns, row)) as Result;
  }

  #expanded(row: unknown[]): Record<string, Row> {
    const { columns, sources } = this.#typed.description;
    const tables = new Map<string, [string, unknown][]>();
    for (const [at, source] of sources.entries()) {
      const [table = "$"] = this.#context.schema.source(source);
      const entries = tables.get(table) ?? [];
      entries.push([columns[at] ?? "", row[at]]);
      tables.set(table, entries);
    }
    return Object.fromEntries([...tables].map(([table, entries]) => [table, Object.fromEntries(entries)]));
  }
}

/** A single object has named parameters. Otherwise each array among the arguments stands for its elements. */
function encodeArguments(all: unknown[]): Arguments {
  return toArguments(all.length === 1 && isPlainObject(all[0]) ? all[0] : all.some(Array.isArray) ? all.flat() : all);
}

/** The pragmas that describe what Cairn always does. */
const FIXED_PRAGMAS = new Map<string, { accepted: RegExp; value: string | number }>([
  ["journal_mode", { accepted: /^wal$/, value: "wal" }],
  ["foreign_keys", { accepted: /^(on|true|yes|1)$/, value: 1 }],
]);

/** Calls `work` with an unused path, and then deletes the file. A database that has opened it keeps its contents. */
function withTemporaryFile<T>(work: (path: string) => T): T {
  const directory = mkdtempSync(join(tmpdir(), "cairn-"));
  try {
    return work(join(directory, "data"));
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** A database with one session. */
export class Database {
  readonly name: string;
  readonly #session: Session;
  readonly #context: Context;
  readonly #functions: Functions;

  /**
   * Opens a data directory, a baked file or its contents, `:memory:` or a URL. `options` are configuration keys, `readonly`,
   * `fileMustExist` and `timeout`, which limits each wait for a lock, in milliseconds.
   */
  constructor(target: string | Uint8Array = ":memory:", options: Options = {}) {
    const { readonly, fileMustExist, timeout, ...keys } = options;
    const bytes = bytesOf(target);
    const name = (this.name = bytes ? ":memory:" : (target as string));
    if (readonly && this.memory && !bytes) throw new TypeError("a database in memory cannot be readonly");
    if ((readonly || fileMustExist) && !this.memory && !name.includes("://") && !existsSync(name)) {
      throw new CairnError({ error: `${name} does not exist`, code: "58P01" });
    }
    const database = bytes
      ? withTemporaryFile((path) => (writeFileSync(path, bytes), NativeDatabase.open(path, keys)))
      : NativeDatabase.open(name || ":memory:", keys);
    try {
      this.#session = database.connect();
      this.#context = { session: this.#session, schema: new Schema(this.#session), lastInsertRowid: 0 };
      this.#functions = new Functions(this.#session);
      if (readonly) this.exec("SET default_transaction_read_only = on");
      if (timeout !== undefined) this.pragma(`busy_timeout = ${timeout}`);
    } catch (error) {
      database.close();
      throw error;
    }
  }

  get open(): boolean {
    return this.#session.isOpen;
  }

  get memory(): boolean {
    return ["", ":memory:"].includes(this.name);
  }

  get inTransaction(): boolean {
    return ["open", "failed"].includes(this.#session.status);
  }

  /** Runs one or more statements without parameters. */
  exec(sql: string): this {
    if (mayChangeSchema(sql)) this.#context.schema.forget();
    runScript(this.#session, sql);
    return this;
  }

  prepare<Result = Row>(sql: string): Statement<Result> {
    return new Statement(this.#context, sql);
  }

  /** Accepts `journal_mode = WAL`, `foreign_keys = ON` and `busy_timeout = MILLISECONDS`. */
  pragma(source: string, { simple = false } = {}): unknown {
    const [, name = "", wanted] = /^\s*(\w+)\s*(?:=\s*'?(\w+)'?)?[\s;]*$/.exec(source.toLowerCase()) ?? [];
    if (name === "busy_timeout" && Number.isInteger(Number(wanted))) {
      // 0 would switch the timeout off.
      this.exec(`SET lock_timeout = ${Math.max(Number(wanted), 1)}`);
      return simple ? Number(wanted) : [{ timeout: Number(wanted) }];
    }
    const fixed = FIXED_PRAGMAS.get(name);
    if (!fixed || (wanted !== undefined && !fixed.accepted.test(wanted))) throw unsupported(`PRAGMA ${source}`);
    return simple ? fixed.value : [{ [name]: fixed.value }];
  }

  /** Defines a SQL function for this connection. Its declaration stays in the schema. */
  function(name: string, ...rest: [SqlFunction] | [FunctionOptions, SqlFunction]): this {
    const [options, implementation] = rest.length === 1 ? [{}, rest[0]] : rest;
    if (typeof implementation !== "function") throw new TypeError("the last argument must be a function");
    this.#functions.define(name, options, implementation);
    return this;
  }

  aggregate(name: string): never {
    throw unsupported(`defining the aggregate ${name} in JavaScript`);
  }

  /** Writes the committed data as a new baked file, which is read-only. */
  backup(path: string): Promise<void> {
    return this.#session.database.bake(path);
  }

  /** Returns the contents of such a file. */
  serialize(): Uint8Array {
    return withTemporaryFile((path) => (this.#session.database.bakeNow(path), readFileSync(path)));
  }

  /** Wraps `work`, so that it commits if it returns and rolls back if it throws. A nested call uses a savepoint. */
  transaction<This, A extends unknown[], R>(
    work: (this: This, ...all: A) => R,
  ): Transaction<(this: This, ...all: A) => R> {
    const atomically = (call: () => R) => this.#atomically(call);
    function wrapped(this: This, ...all: A): R {
      return atomically(() => work.apply(this, all));
    }
    return Object.assign(wrapped, { deferred: wrapped, immediate: wrapped, exclusive: wrapped });
  }

  #atomically<R>(work: () => R): R {
    const [begin, commit, rollback] = this.inTransaction
      ? ["SAVEPOINT cairn_nested", "RELEASE cairn_nested", "ROLLBACK TO cairn_nested; RELEASE cairn_nested"]
      : ["BEGIN", "COMMIT", "ROLLBACK"];
    this.exec(begin);
    try {
      const result = work();
      if (result instanceof Promise) throw new TypeError("a transaction function must not be asynchronous");
      if (runScript(this.#session, commit) === "ROLLBACK") {
        throw new CairnError({ error: "the transaction was rolled back after an error", code: "25P02" });
      }
      return result;
    } catch (error) {
      if (this.inTransaction) this.exec(rollback);
      throw error;
    }
  }

  close(): this {
    this.#session.close();
    this.#session.database.close();
    return this;
  }
}

export { Database as default, Database as "module.exports" };
