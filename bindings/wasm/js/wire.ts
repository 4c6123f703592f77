// One protocol connection. It matches responses to requests, and has one exchange in progress at a time.

import { type DatabaseError, failure } from "./error.js";
import { type BackendMessage, int32At, Reader, Writer } from "./protocol.js";
import type { Bytes, Channel, Receiver, Connector } from "./server.js";

const [PROTOCOL_VERSION, CANCEL_REQUEST] = [3 << 16, 80877102];

/** For each kind of request, the messages that end a successful response. */
const LAST_RESPONSES: Record<string, BackendMessage["name"][]> = {
  P: ["parseComplete"],
  B: ["bindComplete"],
  C: ["closeComplete"],
  D: ["rowDescription", "noData"],
  E: ["commandComplete", "emptyQuery", "portalSuspended"],
  S: ["readyForQuery"],
  Q: ["readyForQuery"],
  F: ["readyForQuery"],
};

export function isStartupMessage(bytes: Uint8Array): boolean {
  return int32At(bytes, 0) === bytes.length && int32At(bytes, 4) >> 16 === PROTOCOL_VERSION >> 16;
}

export function startupMessage(parameters: Record<string, string>): Uint8Array {
  const startup = new Writer().begin("").int32(PROTOCOL_VERSION);
  for (const text of Object.entries(parameters).flat()) startup.string(text);
  return startup.string("").finish();
}

export interface WireEvents {
  onNotification(channel: string, payload: string): void;
  onEnd(): void;
}

export class Wire implements Receiver {
  /** The transaction status: `I` (idle), `T` (in a block) or `E` (in a failed block). */
  status = "I";
  /** Why the connection has ended. */
  error: DatabaseError | undefined;
  /** Whether the server waits for COPY data. */
  isCopying = false;
  /** The settings that the server has reported. */
  readonly settings = new Map<string, string>();
  #channel: Channel | undefined;
  #key = { processID: 0, secretKey: 0 };
  /** The kinds of the requests that have no complete response yet. The startup message counts as a query. */
  #unanswered = ["Q"];
  /** Whether the server ignores requests until the next Sync. */
  #isSkipping = false;
  #messages: BackendMessage[] = [];
  #onBytes: ((bytes: Bytes) => void) | undefined;
  #wake: (() => void) | undefined;

  constructor(
    private readonly server: Connector,
    private readonly events: WireEvents,
  ) {}

  async open(parameters: Record<string, string>): Promise<void> {
    const startup = startupMessage(parameters);
    this.#channel = await this.server.connect(this);
    await this.#send(startup);
  }

  /** Sends whole messages, and returns their responses. It returns early if the server waits for COPY data. */
  exchange(bytes: Uint8Array, onBytes?: (bytes: Bytes) => void): Promise<BackendMessage[]> {
    let kinds = "";
    for (let at = 0; at < bytes.length;) {
      const length = int32At(bytes, at + 1);
      kinds += String.fromCharCode(bytes[at]!);
      if (length < 4 || (at += 1 + length) > bytes.length) throw failure("08P01", "the protocol message is incomplete");
    }
    for (const kind of kinds) {
      if (kind === "c" || kind === "f") this.isCopying = false;
      if (kind === "S") this.#isSkipping = false;
      if (!this.#isSkipping && !this.isCopying) this.#unanswered.push(kind);
    }
    this.#dropUnanswerable();
    this.#onBytes = onBytes;
    return this.#send(bytes);
  }

  /** Returns the response to a startup message, for a client that joins this session. */
  greeting(): Bytes {
    const writer = new Writer().begin("R").int32(0);
    for (const [name, value] of this.settings) writer.begin("S").string(name).string(value);
    writer.begin("K").int32(this.#key.processID).int32(this.#key.secretKey);
    return writer.begin("Z").bytes(new TextEncoder().encode(this.status)).finish().slice();
  }

  /** Asks the server to cancel the running statement, and waits until it has processed the request. */
  async cancel(): Promise<void> {
    let end = () => {};
    const ended = new Promise<void>((resolve) => (end = resolve));
    const channel = await this.server.connect({ receive() {}, end });
    const { processID, secretKey } = this.#key;
    channel.send(new Writer().begin("").int32(CANCEL_REQUEST).int32(processID).int32(secretKey).finish());
    await ended;
    channel.close();
  }

  receive(bytes: Bytes): void {
    this.#onBytes?.(bytes);
    try {
      for (let reader = new Reader(bytes), message; (message = reader.next());) this.#process(message);
    } catch (error) {
      return this.end(failure("54000", `cannot decode the result: ${String(error)}`));
    }
    if (this.#isAnswered()) this.#wake?.();
  }

  end(cause = failure("08003", "the session is closed")): void {
    if (this.error) return;
    this.error = cause;
    this.#channel?.close();
    this.#wake?.();
    this.events.onEnd();
  }

  async #send(bytes: Uint8Array): Promise<BackendMessage[]> {
    const messages: BackendMessage[] = (this.#messages = []);
    this.#channel?.send(bytes);
    if (!this.#isAnswered() && !this.error) {
      this.server.countRequests?.(1);
      await new Promise<void>((resolve) => (this.#wake = resolve));
      this.server.countRequests?.(-1);
    }
    [this.#messages, this.#wake, this.#onBytes] = [[], undefined, undefined];
    if (this.error && !this.#isAnswered()) throw this.error;
    return messages;
  }

  #isAnswered(): boolean {
    return this.#unanswered.length === 0 || this.isCopying;
  }

  #process(message: BackendMessage): void {
    const [unanswered, request] = [this.#unanswered, this.#unanswered[0]];
    if (request) this.#messages.push(message);
    switch (message.name) {
      case "dataRow":
        return;
      case "notification":
        return this.events.onNotification(message.channel, message.payload);
      case "parameterStatus":
        return void this.settings.set(message.parameterName, message.parameterValue);
      case "backendKeyData":
        return void (this.#key = message);
      case "copyInResponse": {
        // The server ignores a Sync before the end of the data.
        const end = unanswered.findIndex((kind) => kind === "c" || kind === "f");
        this.isCopying = end < 0;
        return void unanswered.splice(1, end < 0 ? Infinity : end);
      }
      case "readyForQuery":
        this.status = message.status;
        break;
      case "error":
        this.isCopying = false;
        if (message.severity === "FATAL") return this.end(message);
        if (!request || "SQF".includes(request)) return;
        this.#isSkipping = !unanswered.includes("S");
        return void unanswered.splice(0, this.#isSkipping ? Infinity : unanswered.indexOf("S"));
    }
    if (request && LAST_RESPONSES[request]?.includes(message.name)) {
      unanswered.shift();
      this.#dropUnanswerable();
    }
  }

  #dropUnanswerable(): void {
    while (this.#unanswered[0] && !LAST_RESPONSES[this.#unanswered[0]]) this.#unanswered.shift();
  }
}
