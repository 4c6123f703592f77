// A session that reconnects. It never runs a statement outside a transaction block that the caller believes is open,
// and reports the loss of its settings. The caller makes one call at a time.

import { type DatabaseError, failure, type Notice, UnsentError } from "./error.js";
import { type BackendMessage, Writer } from "./protocol.js";
import type { Bytes, Connector } from "./server.js";
import { blockEnd, quoteIdentifier } from "./sql-text.js";
import { sleep } from "./timers.js";
import { Wire, type WireEvents } from "./wire.js";

/** A cancel request has no effect before its statement has started, so it is repeated. */
const CANCEL_INTERVAL_MS = 50;
/** How often a connection is started if the database's owner changes each time. */
const CONNECT_ATTEMPTS = 20;
const COPY_CHUNK_BYTES = 1 << 20;
/** Matches all statements that directly create state which outlives their transaction, and a few others. */
const SESSION_STATE =
  /(?:^|;|\*\/|--.*\n)\s*set\s+(?!local|transaction|constraints)|set_config|advisory_lock|\btemp(?:orary)?\s/i;

export interface RunOptions {
  /** The input of `COPY ... FROM '/dev/blob'`. */
  blob?: Blob;
  onNotice?: (notice: Notice) => void;
  /** Cancels the statement, which then fails with 57014. */
  signal?: AbortSignal;
}

export interface SessionEvents extends WireEvents {
  /** A new connection listens on the channels. Notifications may have been lost before. */
  onConnect(): void;
}

export class Session {
  /** The channels that each new connection listens on. */
  readonly channels = new Set<string>();
  readonly #writer = new Writer();
  #wire: Wire | undefined;
  #hasState = false;
  /** The error that has ended the connection inside a transaction block, until the caller ends that block. */
  #lostBlock: DatabaseError | undefined;

  constructor(
    private readonly server: Connector,
    private readonly parameters: Record<string, string>,
    private readonly events: SessionEvents,
  ) {}

  get isInTransaction(): boolean {
    return this.#lostBlock !== undefined || (this.#wire?.status ?? "I") !== "I";
  }

  get timeZone(): string {
    return this.#wire?.settings.get("TimeZone") ?? "UTC";
  }

  /** Reconnects now, unless the next call must fail first. */
  async restore(): Promise<void> {
    if (!this.isInTransaction && !this.#hasState) await this.connected();
  }

  /** Returns the connection on which the statement `sql` may run. */
  async connected(sql = ""): Promise<Wire> {
    const lost = this.#wire?.error;
    if (lost) {
      const hadState = this.#hasState;
      this.#forgetConnection();
      if (hadState && (!this.#lostBlock || blockEnd(sql))) {
        this.#lostBlock = undefined;
        throw lost;
      }
    }
    if (this.#lostBlock) {
      const [error, end] = [this.#lostBlock, blockEnd(sql)];
      if (end) this.#lostBlock = undefined;
      if (end !== "rollback") throw error;
    }
    for (let attempt = 1; !this.#wire; attempt++) {
      try {
        this.#wire = await this.#connect();
        this.events.onConnect();
      } catch (error) {
        if ((error as DatabaseError).code !== "08006" || attempt === CONNECT_ATTEMPTS) throw error;
      }
    }
    return this.#wire;
  }

  /** Sends the messages that `write` builds for `sql`, or else a simple query. Throws the server's error. */
  async run(sql: string, options: RunOptions = {}, write?: (writer: Writer) => Writer): Promise<BackendMessage[]> {
    const input = options.blob && new Uint8Array(await options.blob.arrayBuffer());
    const wire = this.#wire && !this.#wire.error ? this.#wire : await this.connected(sql);
    const stopWatching = options.signal && watch(wire, options.signal);
    const isStateless = !this.isInTransaction && !this.#hasState;
    let messages: BackendMessage[] | undefined;
    try {
      const writer = this.#writer.clear();
      this.#hasState ||= SESSION_STATE.test(sql);
      messages = await wire.exchange((write?.(writer) ?? writer.begin("Q").string(sql)).finish());
      while (wire.isCopying) {
        writeCopyData(writer, input);
        messages = messages.concat(await wire.exchange((write ? writer.begin("S") : writer).finish()));
      }
    } catch (error) {
      if (wire.error) this.#forgetConnection();
      if (blockEnd(sql)) this.#lostBlock = undefined;
      if (messages || !isStateless || !(error instanceof UnsentError)) throw error;
    } finally {
      if (stopWatching) await stopWatching();
    }
    if (!messages) return this.run(sql, options, write);
    for (const message of messages) {
      if (message.name === "notice") options.onNotice?.(message);
      if (message.name === "error") throw Object.assign(message, { query: sql });
    }
    return messages;
  }

  close(): void {
    this.#wire?.end();
  }

  async #connect(): Promise<Wire> {
    // A connection that fails to start must not cause a reconnection.
    const wire: Wire = new Wire(this.server, {
      ...this.events,
      onEnd: () => wire === this.#wire && this.events.onEnd(),
    });
    await wire.open(this.parameters);
    const listens = [...this.channels].map((channel) => `LISTEN ${quoteIdentifier(channel)};`).join("");
    if (listens) await wire.exchange(new Writer().begin("Q").string(listens).finish());
    return wire;
  }

  #forgetConnection(): void {
    if (this.isInTransaction) this.#lostBlock = this.#wire?.error;
    [this.#wire, this.#hasState] = [undefined, false];
  }
}

function writeCopyData(writer: Writer, input: Bytes | undefined): void {
  if (!input) return void writer.begin("f").string("the call has no blob option");
  for (let at = 0; at < input.length; at += COPY_CHUNK_BYTES) {
    writer.begin("d").bytes(input.subarray(at, at + COPY_CHUNK_BYTES));
  }
  writer.begin("c");
}

/** Cancels the statement when the signal fires. The result ends that, so that no request hits the next statement. */
function watch(wire: Wire, signal: AbortSignal): () => Promise<void> {
  if (signal.aborted) throw failure("57014", "canceling statement due to user request");
  let [isRunning, cancelling] = [true, Promise.resolve()];
  const cancel = async () => {
    while (isRunning) await Promise.allSettled([wire.cancel(), sleep(CANCEL_INTERVAL_MS)]);
  };
  const onAbort = () => void (cancelling = cancel());
  signal.addEventListener("abort", onAbort);
  return () => ((isRunning = false), signal.removeEventListener("abort", onAbort), cancelling);
}
