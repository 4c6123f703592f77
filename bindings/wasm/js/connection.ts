// PGlite's interface over one session.

import { failure, type Notice } from "./error.js";
import { type Extensions, setUpExtensions } from "./extensions.js";
import { DumpHost } from "./pg-dump.js";
import { type BackendMessage, concat, Reader, Writer } from "./protocol.js";
import type { BlockingConnector, Bytes, Connector } from "./server.js";
import { Session } from "./session.js";
import { quoteIdentifier } from "./sql-text.js";
import { type DescribeQueryResult, type QueryOptions, type Results, type Row, Statements } from "./statements.js";
import { query as template } from "./template.js";
import type { Conversions } from "./types.js";
import { isStartupMessage } from "./wire.js";

export interface SessionOptions extends Conversions {
  username?: string;
  database?: string;
  /** Parameters such as `search_path`. Unlike the effect of SET, they survive a reconnection. */
  settings?: Record<string, string>;
  /** Extensions with PGlite's interface, such as `live`. Each key becomes a property of the session. */
  extensions?: Extensions;
}

export const SESSION_OPTIONS = ["username", "database", "settings", "parsers", "serializers", "extensions"];

export function checkOptions(options: object, known: string[]): void {
  const [name] = Object.entries(options).find(([name, value]) => value && !known.includes(name)) ?? [];
  if (name) throw failure("0A000", `the option "${name}" is not supported`);
}

export interface ExecProtocolOptions {
  /** The default is `true`. */
  throwOnError?: boolean;
  onNotice?: (notice: Notice) => void;
}

type Listener = (payload: string) => void;
type GlobalListener = (channel: string, payload: string) => void;
type Unlisten = (transaction?: Transaction) => Promise<void>;

export interface Transaction extends Pick<Connection, "query" | "sql" | "exec"> {
  rollback(): Promise<void>;
  listen(channel: string, callback: Listener): Promise<Unlisten>;
  readonly closed: boolean;
}

/** Runs calls one after the other. */
class Queue {
  #last: Promise<unknown> = Promise.resolve();

  run<T>(call: () => T | Promise<T>): Promise<T> {
    const result = this.#last.then(call);
    this.#last = result.catch(() => undefined);
    return result;
  }
}

/** Reads a channel name as SQL does. */
function channelName(name: string): string {
  const isQuoted = /^".*"$/s.test(name);
  return isQuoted ? name.slice(1, -1).replaceAll('""', '"') : name.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
}

/** The caller may change its array while the call waits. */
function copyOf(params: readonly unknown[] | null | undefined): unknown[] {
  if (params == null || Array.isArray(params)) return [...((params ?? []) as unknown[])];
  throw failure("22023", "the parameters must be an array");
}

/** A session. Its calls run in the order in which they are made. */
export class Connection {
  /** Calls wait for this on their own. */
  readonly waitReady: Promise<void>;
  /** Callers take turns in the first queue, where a transaction is one turn. Exchanges do so in the second. */
  readonly #turns = new Queue();
  readonly #exchanges = new Queue();
  readonly #listeners = new Map<string, Set<Listener>>();
  readonly #globalListeners = new Set<GlobalListener>();
  readonly #connectListeners = new Set<() => void>();
  readonly #opened: Promise<unknown>;
  #closeExtensions: (() => Promise<void>) | undefined;
  #session!: Session;
  #statements!: Statements;
  /** Set once the session is open, if the database runs on this thread. */
  #dumpHost: DumpHost | undefined;
  #isOpen = false;
  #closing: Promise<void> | undefined;

  /** Use `Db.connect`. */
  constructor(server: Promise<Connector | (Connector & BlockingConnector)>, options: SessionOptions) {
    const opened = this.#exchanges.run(async () => {
      const { username: user = "postgres", database = "postgres", settings } = options;
      const events = {
        onNotification: this.#notify.bind(this),
        onEnd: this.#keepListening.bind(this),
        onConnect: () => this.#connectListeners.forEach((listener) => queueMicrotask(listener)),
      };
      const [connector, parameters] = [await server, { ...settings, user, database }];
      this.#session = new Session(connector, parameters, events);
      if ("connectBlocking" in connector) this.#dumpHost = new DumpHost(connector, parameters);
      this.#statements = new Statements(this.#session, options);
      const extensions = await setUpExtensions(this, options.extensions ?? {});
      await this.#session.connected();
      this.#isOpen = true;
      return extensions;
    });
    this.#opened = opened;
    // Extensions run statements when they start, so that must happen outside the queue.
    this.waitReady = opened.then(async (extensions) => {
      await extensions.start();
      this.#closeExtensions = extensions.close;
    });
  }

  get ready(): boolean {
    return this.#isOpen && !this.closed;
  }

  get closed(): boolean {
    return this.#closing !== undefined;
  }

  isInTransaction(): boolean {
    return this.ready && this.#session.isInTransaction;
  }

  /** Runs one statement. */
  async query<T = Row>(sql: string, params?: readonly unknown[], options: QueryOptions = {}): Promise<Results<T>> {
    const values = copyOf(params);
    return await this.#inTurn(() => this.#statements.query<T>(sql, values, options));
  }

  /** Runs a tagged template, whose values become parameters. */
  sql<T = Row>(texts: TemplateStringsArray, ...values: unknown[]): Promise<Results<T>> {
    const { query, params } = template(texts, ...values);
    return this.query(query, params);
  }

  /** Runs statements without parameters, and returns a result for each. */
  exec(sql: string, options: QueryOptions = {}): Promise<Results[]> {
    return this.#inTurn(() => this.#statements.exec(sql, options));
  }

  describeQuery(sql: string, options: QueryOptions = {}): Promise<DescribeQueryResult> {
    return this.#inTurn(() => this.#statements.describe(sql, options));
  }

  /** Commits if `work` succeeds, and otherwise rolls back. Calls that do not use its argument wait until then. */
  transaction<T>(work: (transaction: Transaction) => Promise<T>): Promise<T> {
    return this.runExclusive(async () => {
      if (this.isInTransaction()) throw failure("25001", "there is already a transaction in progress");
      let closed = false;
      const run = <R>(call: () => Promise<R>) =>
        closed ? Promise.reject(failure("25P01", "the transaction is closed")) : this.#exchange(call);
      const exec = (sql: string, options = {}) => run(() => this.#statements.exec(sql, options));
      const end = (sql: string) => {
        const ended = exec(sql);
        closed = true;
        return ended;
      };
      const transaction: Transaction = {
        exec,
        query: async <R>(sql: string, params?: readonly unknown[], options = {}) => {
          const values = copyOf(params);
          return await run(() => this.#statements.query<R>(sql, values, options));
        },
        sql: (texts, ...values) => {
          const { query, params } = template(texts, ...values);
          return transaction.query(query, params);
        },
        rollback: async () => void (await end("ROLLBACK")),
        listen: (channel, callback) => this.listen(channel, callback, transaction),
        get closed() {
          return closed;
        },
      };
      await exec("BEGIN");
      try {
        const result = await work(transaction);
        if (closed || (await end("COMMIT"))[0]?.command === "COMMIT") return result;
        throw failure("25P02", "the transaction was rolled back after an error");
      } catch (error) {
        if (!closed) await end("ROLLBACK").catch(() => undefined);
        throw error;
      }
    });
  }

  /** Makes statements wait while `work` uses the `execProtocol` methods. */
  runExclusive<T>(work: () => Promise<T>): Promise<T> {
    return this.#turns.run(work);
  }

  /** Sends frontend messages. Returns the responses, both decoded and as bytes. */
  async execProtocol(
    message: Uint8Array,
    { throwOnError = true, onNotice }: ExecProtocolOptions = {},
  ): Promise<{ messages: BackendMessage[]; data: Bytes }> {
    const [flushed, chunks] = [concat([message, new Writer().begin("H").finish()]), [] as Bytes[]];
    // A simple ROLLBACK must be able to end a transaction whose connection is lost.
    const sql = String.fromCharCode(message[0] ?? 0) === "Q" ? new TextDecoder().decode(message.subarray(5, -1)) : "";
    // Clients of `pglite-socket` share this session, so their messages neither start nor end it.
    if (message.length === 5 && String.fromCharCode(message[0]!) === "X") return { messages: [], data: concat([]) };
    const messages = await this.#exchange(async () => {
      const wire = await this.#session.connected(sql);
      if (!isStartupMessage(message)) return wire.exchange(flushed, (bytes) => chunks.push(bytes));
      chunks.push(wire.greeting());
      const [reader, greeting] = [new Reader(chunks[0]!), [] as BackendMessage[]];
      for (let next; (next = reader.next());) greeting.push(next);
      return greeting;
    });
    for (const response of messages) {
      if (response.name === "notice") onNotice?.(response);
      if (response.name === "error" && throwOnError) throw response;
    }
    return { messages, data: concat(chunks) };
  }

  async execProtocolRaw(message: Uint8Array): Promise<Bytes> {
    return (await this.execProtocol(message, { throwOnError: false })).data;
  }

  execProtocolRawStream(message: Uint8Array, options: { onRawData(data: Uint8Array): void }): Promise<void> {
    // This method is not `async`, so that an exception stops pg_dump.
    const response = this.#dumpHost?.exchange(message);
    if (response) return Promise.resolve(options.onRawData(response));
    return this.execProtocolRaw(message).then((data) => options.onRawData(data));
  }

  /** Calls `callback` for each NOTIFY of any session on this channel. Returns the function that stops that. */
  async listen(channel: string, callback: Listener, transaction?: Transaction): Promise<Unlisten> {
    const name = channelName(channel);
    // The callback is added first, so that a concurrent `unlisten` of another one leaves the channel open.
    const listeners = this.#listeners.get(name) ?? new Set();
    const wasListening = listeners.has(callback);
    this.#listeners.set(name, listeners.add(callback));
    try {
      await (transaction ?? this).exec(`LISTEN ${quoteIdentifier(name)}`);
    } catch (error) {
      if (!wasListening) listeners.delete(callback);
      throw error;
    }
    this.#session.channels.add(name);
    return (other) => this.unlisten(channel, callback, other);
  }

  /** Removes one callback of a channel, or all. */
  async unlisten(channel: string, callback?: Listener, transaction?: Transaction): Promise<void> {
    const name = channelName(channel);
    if (callback) this.#listeners.get(name)?.delete(callback);
    if (callback && this.#listeners.get(name)?.size) return;
    this.#listeners.delete(name);
    await (transaction ?? this).exec(`UNLISTEN ${quoteIdentifier(name)}`);
    this.#session.channels.delete(name);
  }

  onNotification(callback: GlobalListener): () => void {
    this.#globalListeners.add(callback);
    return () => this.offNotification(callback);
  }

  offNotification(callback: GlobalListener): void {
    this.#globalListeners.delete(callback);
  }

  /** Calls `callback` after each reconnection, before which notifications may have been lost. */
  onReconnect(callback: () => void): () => void {
    this.#connectListeners.add(callback);
    return () => void this.#connectListeners.delete(callback);
  }

  /** Only waits for the exchange in progress, because each commit is flushed. */
  syncToFs(): Promise<void> {
    return this.#exchange(() => undefined);
  }

  /** Has only what `pgDump` of `pglite-tools` needs of PGlite's Emscripten module. */
  get Module(): { FS: object } {
    if (this.#dumpHost) return this.#dumpHost.expectClient();
    throw failure("0A000", "pgDump is not supported for an OPFS database", "Pass the result of clone() to pgDump.");
  }

  /** Does nothing, because each type is looked up on its first use. */
  async refreshArrayTypes(): Promise<void> {}

  /** Waits for the earlier calls, then ends the session, which rolls back an open transaction. */
  close(): Promise<void> {
    const end = () =>
      this.#inTurn(() => {
        this.#isOpen = false;
        this.#session.close();
      }).catch(() => undefined);
    const fail = (error: Error) => end().then(() => Promise.reject(error));
    return (this.#closing ??= this.#closeExtensions?.().then(end, fail) ?? end());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #inTurn<T>(call: () => T | Promise<T>): Promise<T> {
    return this.#turns.run(() => this.#exchange(call));
  }

  #exchange<T>(call: () => T | Promise<T>): Promise<T> {
    return this.#exchanges.run(() =>
      this.#isOpen ? call() : this.#opened.then(() => Promise.reject(failure("08003", "the session is closed"))),
    );
  }

  /** An exception in a callback must not reach the code that dispatches responses. */
  #notify(channel: string, payload: string): void {
    for (const listener of this.#listeners.get(channel) ?? []) queueMicrotask(() => listener(payload));
    for (const listener of this.#globalListeners) queueMicrotask(() => listener(channel, payload));
  }

  /** A session that only listens makes no call that would reconnect it. */
  #keepListening(): void {
    if (this.#listeners.size > 0) this.#exchange(() => this.#session.restore()).catch(() => undefined);
  }
}
