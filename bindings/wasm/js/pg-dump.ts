// What `pgDump` of `pglite-tools` needs. It runs pg_dump, which reads each response without returning to the event loop.
//
// pg_dump gets a session of its own, because it changes settings and never ends its read-only transaction.

import { type DatabaseError, failure } from "./error.js";
import { concat, int32At, Reader } from "./protocol.js";
import type { BlockingChannel, BlockingConnector, Bytes } from "./server.js";
import { monotonicMs, nextTask } from "./timers.js";
import { isStartupMessage, startupMessage } from "./wire.js";

/** How long a request may wait while the database is idle. The holder of a lock cannot send its COMMIT meanwhile. */
const IDLE_MS_MAX = 1000;
/** The user that `pgDump` passes, and therefore pg_dump's default database. */
const DEFAULT_DATABASE = "postgres";

const [DIRECTORY, FILE] = [0o40700, 0o100600];
const MODES: Record<string, number> = {
  "/pglite": DIRECTORY,
  "/home": DIRECTORY,
  "/home/postgres": DIRECTORY,
  "/home/postgres/.pgpass": FILE,
};

/** The part of Emscripten's file system that `pgDump` mounts: a home directory with an empty password file. */
const FS = {
  lstat(path: string): Record<string, number | Date> {
    const [mode, time] = [MODES[path], new Date(0)];
    if (!mode) throw Object.assign(new Error(`${path} does not exist`), { code: "ENOENT" });
    return { mode, size: 0, ino: 0, atime: time, mtime: time, ctime: time };
  },
  chmod: (): void => {},
  utime: (): void => {},
  open: (): number => 0,
  read: (): number => 0,
  close: (): void => {},
};

/** Returns the whole messages at the start of the bytes. */
function split(bytes: Bytes): { kind: string; message: Bytes }[] {
  const messages = [];
  for (let at = 0, end; at + 5 <= bytes.length && (end = at + 1 + int32At(bytes, at + 1)) <= bytes.length; at = end) {
    messages.push({ kind: String.fromCharCode(bytes[at]!), message: bytes.subarray(at, end) });
  }
  return messages;
}

function startupParameters(startup: Uint8Array): Record<string, string> {
  const texts = new TextDecoder().decode(startup.subarray(8)).split("\0");
  return Object.fromEntries(texts.flatMap((name, at) => (name && at % 2 === 0 ? [[name, texts[at + 1] ?? ""]] : [])));
}

/** One run of pg_dump. It throws the server's errors, because `pgDump` loses the messages that pg_dump prints. */
class DumpSession {
  readonly #channel: BlockingChannel;
  /** The start of a message. libpq sends a long one in parts. */
  #unsent = concat([]);
  readonly #responses: Bytes[] = [];
  #isReady = false;
  #error: DatabaseError | undefined;

  constructor(server: BlockingConnector) {
    this.#channel = server.connectBlocking({
      receive: (bytes) => {
        this.#responses.push(bytes);
        for (const { kind, message } of split(bytes)) {
          if (kind === "E") this.#error ??= new Reader(message).next() as DatabaseError;
          this.#isReady = kind === "Z";
        }
      },
      end: (cause) => (this.#error ??= cause ?? failure("08003", "the session is closed")),
    });
  }

  /** Sends the messages that these bytes complete, and returns the responses to a complete request. */
  write(bytes: Uint8Array): Bytes {
    this.#unsent = concat([this.#unsent, bytes]);
    const responses = split(this.#unsent).map(({ kind, message }) => {
      this.#unsent = this.#unsent.subarray(message.length);
      return "QSF".includes(kind) ? this.request(message) : (this.#channel.send(message), concat([]));
    });
    return concat(responses);
  }

  /** Sends a message, and runs the database until it is ready for the next query. */
  request(message: Uint8Array): Bytes {
    this.#isReady = false;
    this.#channel.send(message);
    for (let busyAt = monotonicMs(); !this.#isReady && !this.#error;) {
      if (this.#channel.poll()) busyAt = monotonicMs();
      else if (!this.#isReady && monotonicMs() - busyAt > IDLE_MS_MAX) {
        throw failure("55P03", "pgDump cannot wait for a lock", "End the open transactions first.");
      }
    }
    if (this.#error) throw this.#error;
    return concat(this.#responses.splice(0));
  }

  close(): void {
    this.#channel.close();
  }
}

/** Takes the place of PGlite's Emscripten module, and answers pg_dump's protocol messages at once. */
export class DumpHost {
  #expectsClient = false;
  #session: DumpSession | undefined;

  /** `parameters` are those of the session that was passed to `pgDump`. */
  constructor(
    private readonly server: BlockingConnector,
    private readonly parameters: { user: string; database: string },
  ) {}

  /** Returns the module, which `pgDump` reads in the task in which it starts pg_dump. */
  expectClient(): { FS: object } {
    this.#expectsClient = true;
    nextTask(() => (this.#expectsClient = false));
    return { FS };
  }

  /** Returns the response, or `undefined` if the bytes come from another client. */
  exchange(bytes: Uint8Array): Bytes | undefined {
    if (this.#session) return this.#session.write(bytes);
    if (!this.#expectsClient || !isStartupMessage(bytes)) return undefined;
    const requested = startupParameters(bytes);
    const session = (this.#session = new DumpSession(this.server));
    // pg_dump exits before any other code runs.
    queueMicrotask(() => ((this.#session = undefined), session.close()));
    const { user, database } = this.parameters;
    if (requested.database === DEFAULT_DATABASE) requested.database = database;
    return session.request(startupMessage({ ...requested, user, application_name: "pg_dump" }));
  }
}
