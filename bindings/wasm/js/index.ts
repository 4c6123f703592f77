// The package's entry. Reading order: connection, statements, session, wire; then engine, module, tabs and worker.

import { checkOptions, Connection, SESSION_OPTIONS, type SessionOptions } from "./connection.js";
import { DatabaseError } from "./error.js";
import type { Extensions, Namespaces } from "./extensions.js";
import { openServer, type Options, type Target } from "./open.js";
import type { Bytes, Server } from "./server.js";

export type { ExecProtocolOptions, Transaction } from "./connection.js";
export type { Notice } from "./error.js";
export type { BackendMessage } from "./protocol.js";
export type { DescribeQueryResult, QueryOptions, Results, Row } from "./statements.js";
export type { Extension, Extensions } from "./extensions.js";
export { types } from "./types.js";
export type { Connection, Db as PGliteInterface, Options, Options as PGliteOptions, SessionOptions, Target };
export { DatabaseError, Db as PGlite };
export const messages = { DatabaseError };

function isTarget(value: Target | Options): value is Target {
  return typeof value === "string" || "byteLength" in value || "arrayBuffer" in value;
}

/** A database with its first session. */
export class Db extends Connection {
  readonly #server: Promise<Server>;
  readonly #options: Options;

  /** Starts to open a database, by default in memory. */
  constructor(target: Target | Options = {}, others: Options = {}) {
    const options = { ...others, ...(isTarget(target) ? { dataDir: target } : target) };
    const server = openServer(options);
    super(server, options);
    [this.#server, this.#options] = [server, { ...options, dataDir: undefined, loadDataDir: undefined }];
    this.waitReady.catch(() => this.close());
  }

  /** Opens a database and waits until it is ready. */
  static async open<E extends Extensions = Record<never, never>>(
    target?: Target | (Options & { extensions?: E }),
    options?: Options & { extensions?: E },
  ): Promise<Db & Namespaces<E>> {
    const db = new Db(target, options);
    await db.waitReady.catch((error: Error) => db.close().then(() => Promise.reject(error)));
    return db as Db & Namespaces<E>;
  }

  /** PGlite's name for `open`. */
  static create<E extends Extensions = Record<never, never>>(
    target?: Target | (Options & { extensions?: E }),
    options?: Options & { extensions?: E },
  ): Promise<Db & Namespaces<E>> {
    return Db.open(target, options);
  }

  /** Opens another session, whose transactions run concurrently. */
  async connect(options: SessionOptions = {}): Promise<Connection> {
    checkOptions(options, SESSION_OPTIONS);
    const connection = new Connection(this.#server, { ...this.#options, ...options });
    await connection.waitReady.catch((error: Error) => connection.close().then(() => Promise.reject(error)));
    return connection;
  }

  /** Returns the committed state as a compressed, read-only file, which every build of Cairn opens. */
  bake(): Promise<Bytes> {
    return this.runExclusive(async () => (await this.#server).export("baked"));
  }

  /** Returns a copy of the database's files, for the option `loadDataDir`. */
  async dumpDataDir(compression: "auto" | "gzip" | "none" = "auto"): Promise<Blob> {
    const archive = new Blob([await this.#archive()]);
    if (compression === "none") return archive;
    return new Response(archive.stream().pipeThrough(new CompressionStream("gzip"))).blob();
  }

  /** Returns an independent copy in memory. */
  async clone(): Promise<Db> {
    return Db.open({ ...this.#options, loadDataDir: await this.#archive() });
  }

  /** Waits for this session's calls, then ends all sessions that came from this object. */
  override async close(): Promise<void> {
    try {
      await super.close();
    } finally {
      await (await this.#server.catch(() => undefined))?.close();
    }
  }

  #archive(): Promise<Bytes> {
    return this.runExclusive(async () => (await this.#server).export("archive"));
  }
}
