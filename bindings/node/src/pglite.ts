// PGlite's interface. It is the WebAssembly package's protocol client, over sockets to the native database.

import type { Socket } from "node:net";

import { Connection, SESSION_OPTIONS, type SessionOptions, checkOptions } from "../../wasm/js/connection.js";
import { DatabaseError, failure } from "../../wasm/js/error.js";
import type { Extensions, Namespaces } from "../../wasm/js/extensions.js";
import type { Channel, Connector, Receiver } from "../../wasm/js/server.js";
import { KeepAlive } from "../../wasm/js/timers.js";
import { NativeDatabase } from "./native.js";
import type { Options as Keys } from "./values.js";

export type { Transaction } from "../../wasm/js/connection.js";
export type { QueryOptions, Results, Row } from "../../wasm/js/statements.js";
export type { Extension, Extensions } from "../../wasm/js/extensions.js";
export { types } from "../../wasm/js/types.js";
export { type Connection, DatabaseError, Db as PGlite, type SessionOptions };

export interface Options extends SessionOptions {
  /** A data directory, a baked file or `memory://`. */
  dataDir?: string;
  /** Configuration keys. */
  config?: Keys;
  /** Allowed for compatibility. `instance.durability` decides when commits are flushed. */
  relaxedDurability?: boolean;
}

/** A message starts with its kind and its length. */
const HEADER_BYTES = 5;

/** Returns a function that takes the chunks of a stream, and passes on whole messages. */
function reassemble(receiver: Receiver): (chunk: Buffer) => void {
  let [chunks, missing]: [Buffer[], number] = [[], HEADER_BYTES];
  return (chunk) => {
    chunks.push(chunk);
    if ((missing -= chunk.length) > 0) return;
    const bytes = Buffer.concat(chunks);
    const endOf = (at: number) => at + (at + HEADER_BYTES > bytes.length ? HEADER_BYTES : 1 + bytes.readUInt32BE(at + 1));
    let end = 0;
    while (endOf(end) <= bytes.length) end = endOf(end);
    [chunks, missing] = [[bytes.subarray(end)], endOf(end) - bytes.length];
    if (end > 0) receiver.receive(new Uint8Array(bytes.buffer, bytes.byteOffset, end));
  };
}

class Sockets implements Connector {
  readonly #open = new Set<Socket>();
  /** Only a waiting call keeps the process alive. */
  readonly #keepAlive = new KeepAlive();

  private constructor(readonly database: NativeDatabase) {}

  static async open(options: Options): Promise<Sockets> {
    checkOptions(options, [...SESSION_OPTIONS, "dataDir", "config", "relaxedDurability"]);
    const target = (options.dataDir || "memory://").replace(/^memory:\/\/.*/, ":memory:").replace(/^file:\/\//, "");
    if (target.includes("://")) throw failure("0A000", "this kind of location is not supported", "Use a path or memory://.");
    return new Sockets(await NativeDatabase.openAsync(target, options.config ?? {}));
  }

  async connect(receiver: Receiver): Promise<Channel> {
    const socket = await this.database.openSocket();
    this.#open.add(socket);
    socket.on("data", reassemble(receiver));
    // The socket closes after an error.
    socket.on("error", () => undefined);
    socket.on("close", () => {
      this.#open.delete(socket);
      receiver.end(failure("57P01", "the database has stopped; a commit in progress may or may not have taken effect"));
    });
    // The server answers a startup message, and closes the socket after a cancel request.
    socket.once("data", () => socket.unref());
    return { send: (bytes) => void socket.write(Buffer.from(bytes)), close: () => void socket.destroy() };
  }

  countRequests(change: 1 | -1): void {
    this.#keepAlive.count(change);
  }

  async close(): Promise<void> {
    try {
      await this.database.closeAsync();
    } finally {
      for (const socket of this.#open) socket.destroy();
      this.#keepAlive.close();
    }
  }
}

/** A database with its first session. */
export class Db extends Connection {
  readonly #sockets: Promise<Sockets>;
  readonly #options: Options;
  #closed: Promise<void> | undefined;

  /** Starts to open a database, by default in memory. */
  constructor(target: string | Options = {}, others: Options = {}) {
    const options = { ...others, ...(typeof target === "string" ? { dataDir: target } : target) };
    const isBytes = typeof target === "object" && ("byteLength" in target || "arrayBuffer" in target);
    if (isBytes) throw failure("0A000", "opening bytes is not supported", "Pass the path of the baked file.");
    const sockets = Sockets.open(options);
    super(sockets, options);
    [this.#sockets, this.#options] = [sockets, options];
    this.waitReady.catch(() => this.close());
  }

  /** Opens a database and waits until it is ready. */
  static async open<E extends Extensions = Record<never, never>>(
    target?: string | (Options & { extensions?: E }),
    options?: Options & { extensions?: E },
  ): Promise<Db & Namespaces<E>> {
    const db = new Db(target, options);
    await db.waitReady.catch((error: Error) => db.close().then(() => Promise.reject(error)));
    return db as Db & Namespaces<E>;
  }

  /** PGlite's name for `open`. */
  static create<E extends Extensions = Record<never, never>>(
    target?: string | (Options & { extensions?: E }),
    options?: Options & { extensions?: E },
  ): Promise<Db & Namespaces<E>> {
    return Db.open(target, options);
  }

  /** Opens another session, whose transactions run concurrently. */
  async connect(options: SessionOptions = {}): Promise<Connection> {
    checkOptions(options, SESSION_OPTIONS);
    const connection = new Connection(this.#sockets, { ...this.#options, ...options });
    await connection.waitReady.catch((error: Error) => connection.close().then(() => Promise.reject(error)));
    return connection;
  }

  /** Writes the committed state as a new, read-only file. */
  bake(path: string): Promise<void> {
    return this.runExclusive(async () => (await this.#sockets).database.bake(path));
  }

  dumpDataDir(): Promise<never> {
    return Promise.reject(failure("0A000", "dumpDataDir is not supported", "Use bake(path) or cairn backup."));
  }

  clone(): Promise<never> {
    return Promise.reject(failure("0A000", "clone is not supported", "Use CREATE DATABASE with TEMPLATE."));
  }

  /** Waits for this session's calls, then ends all sessions that came from this object. */
  override close(): Promise<void> {
    return (this.#closed ??= super.close().finally(async () => (await this.#sockets.catch(() => undefined))?.close()));
  }
}
