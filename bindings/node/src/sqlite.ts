// The synchronous interface, in the style of better-sqlite3. The SQL is PostgreSQL's.

import { CairnError } from "./error.js";
import { NativeDatabase, type Session } from "./native.js";
import { type Options, type RawResult, type Row, decode, encode, isPlainObject, toObject } from "./values.js";

export { CairnError };

/** A function that runs in a transaction. SQLite's locking modes all start an ordinary transaction. */
export type Transaction<F> = F & { deferred: F; immediate: F; exclusive: F };

/** A statement's text. The server parses it when it runs, so that is when a syntax error is thrown. */
export class Statement<Result = Row> {
  readonly #session: Session;
  #shape: "object" | "raw" | "pluck" = "object";
  #bigInts = false;
  #bound: string | undefined;

  /** @internal */
  constructor(
    session: Session,
    readonly source: string,
  ) {
    this.#session = session;
  }

  /** Returns the number of rows changed. For a generated key, use `RETURNING` and `get`. */
  run(...parameters: unknown[]): { changes: number } {
    const result = this.#execute(parameters);
    return { changes: result.command === "SELECT" && result.columns.length > 0 ? 0 : result.row_count };
  }

  /** Returns the first row. */
  get(...parameters: unknown[]): Result | undefined {
    const result = this.#execute(parameters);
    return this.#rows({ ...result, rows: result.rows.slice(0, 1) })[0];
  }

  all(...parameters: unknown[]): Result[] {
    return this.#rows(this.#execute(parameters));
  }

  /** Iterates over the rows, which are all read first. */
  iterate(...parameters: unknown[]): IterableIterator<Result> {
    return this.all(...parameters).values();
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
    this.#bigInts = on;
    return this;
  }

  /** Fixes the parameters of all executions. */
  bind(...parameters: unknown[]): this {
    if (this.#bound !== undefined) throw new TypeError("the statement already has bound parameters");
    this.#bound = encodeArguments(parameters);
    return this;
  }

  #reshape<T>(shape: "raw" | "pluck", on: boolean): Statement<T> {
    if (on || this.#shape === shape) this.#shape = on ? shape : "object";
    return this as Statement<unknown> as Statement<T>;
  }

  #execute(parameters: unknown[]): RawResult {
    if (this.#bound !== undefined && parameters.length > 0) {
      throw new TypeError("the statement already has bound parameters");
    }
    return this.#session.query(this.source, this.#bound ?? encodeArguments(parameters));
  }

  #rows(result: RawResult): Result[] {
    const rows = decode(result, this.#bigInts);
    if (this.#shape === "raw") return rows as Result[];
    return rows.map((row) => (this.#shape === "pluck" ? row[0] : toObject(result.columns, row)) as Result);
  }
}

/** A single object has named parameters. Otherwise each array among the arguments stands for its elements. */
function encodeArguments(all: unknown[]): string {
  return encode(all.length === 1 && isPlainObject(all[0]) ? all[0] : all.flat(), true);
}

/** A database with one session. */
export class Database {
  readonly #session: Session;

  /** Opens a data directory, a baked file, `:memory:` or a URL. `options` are configuration keys. */
  constructor(
    readonly name = ":memory:",
    options: Options = {},
  ) {
    const database = NativeDatabase.open(name || ":memory:", options);
    try {
      this.#session = database.connect();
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
    this.#session.query(sql, null);
    return this;
  }

  prepare<Result = Row>(sql: string): Statement<Result> {
    return new Statement(this.#session, sql);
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
      if (this.#session.query(commit, null).command === "ROLLBACK") {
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
