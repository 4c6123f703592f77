// An OPFS database that tabs share. The tab that gets the database's Web Lock starts the worker, and the others send
// their protocol messages to that worker. When it ends, the next tab that needs a session takes over.
//
// A frozen page, such as one in the back/forward cache, would keep its locks without answering. So a page leaves the
// database before it is frozen, and its calls wait until it runs again.

import { closedError } from "./engine.js";
import { DatabaseError, failure, fieldsOf, UnsentError } from "./error.js";
import { Locks, startWorker } from "./locks.js";
import { noOpfs } from "./opfs.js";
import type { Bytes, Channel, ExportFormat, Receiver, Server } from "./server.js";
import { alreadyExists } from "./storage.js";
import type { Discovery, Port, Reply, Request, Start } from "./tab-messages.js";
import { databaseKey } from "./tab-messages.js";
import { sleep } from "./timers.js";

/** The bundle of `worker.ts`. As a string, it needs no support from the application's bundler. */
declare const WORKER_SOURCE: string;
/** Closing a file never ends if the browser deletes it meanwhile. Terminating the worker loses no commit. */
const SHUTDOWN_MS_MAX = 10_000;

function connectionLost(message = "the tab or worker that owned the database has closed"): DatabaseError {
  const hint = "The next call reconnects. Check whether a commit in progress succeeded before repeating it.";
  return failure("08006", message, hint);
}

/** The connection to one worker. */
class Link {
  /** Aborting it releases everything that the link holds. */
  readonly #lifetime = new AbortController();
  readonly #receivers = new Map<number, Receiver>();
  #port!: Port<Request, Reply>;
  #lastId = 0;
  /** The number of requests so far, and that of the last one for each id. */
  #sent = 0;
  readonly #lastSent = new Map<number, number>();
  readonly #ended = new Promise<void>((resolve) => this.#atEnd(resolve));

  get hasEnded(): boolean {
    return this.#lifetime.signal.aborted;
  }

  /** Completes when the link is open or has ended. */
  open(start: Start): Promise<void> {
    return Promise.race([this.#open(start), this.#ended]);
  }

  /** Finds the worker or starts it, whichever succeeds first. */
  async #open(start: Start): Promise<void> {
    const [tab, key, locks] = [`cairn:${crypto.randomUUID()}`, databaseKey(start.path), new Locks()];
    this.#atEnd(() => locks.releaseAll());
    await locks.request(tab).granted;
    if (this.hasEnded) return;
    const [discovery, channel] = [new BroadcastChannel(key), new BroadcastChannel(tab)];
    this.#atEnd(() => (discovery.close(), channel.close()));
    const hello = () => discovery.postMessage({ kind: "hello", tab } satisfies Discovery);
    discovery.onmessage = ({ data }: MessageEvent<Discovery>) => void (data.kind === "started" && hello());
    hello();
    const election = locks.request(key);
    let worker = await Promise.race([this.#listen(channel), election.granted]);
    discovery.close();
    if (this.hasEnded) return;
    if (typeof worker === "string") {
      election.release();
      if (start.archive) throw alreadyExists();
    } else {
      channel.close();
      worker = await this.#startWorker(start);
    }
    const end = () => this.end();
    locks.request(worker, "shared").granted.then(end, end);
  }

  /** Sends the first request of a connection or an export. */
  request(first: { kind: "connect" } | { kind: "export"; format: ExportFormat }, receiver: Receiver): Channel {
    const id = ++this.#lastId;
    const post = (request: Request) => {
      if (this.hasEnded) return;
      this.#sent++;
      if (this.#receivers.has(id)) this.#lastSent.set(id, this.#sent);
      this.#port.postMessage(request);
    };
    this.#receivers.set(id, receiver);
    post({ ...first, id });
    return {
      send: (bytes) => post({ kind: "send", id, bytes: bytes.slice() }),
      close: () => post({ kind: "disconnect", id }),
    };
  }

  async close(): Promise<void> {
    if (this.#port instanceof Worker && !this.hasEnded) {
      this.#port.postMessage({ kind: "shutdown", id: 0 });
      await Promise.race([this.#ended, sleep(SHUTDOWN_MS_MAX)]);
    }
    this.end(closedError());
  }

  /** `received` is the number of requests that may have reached the database. */
  end(cause = connectionLost(), received = Infinity): void {
    this.#lifetime.abort();
    for (const [id, receiver] of this.#receivers) {
      receiver.end(this.#lastSent.get(id)! > received ? new UnsentError(fieldsOf(cause)) : cause);
    }
    this.#receivers.clear();
  }

  #atEnd(release: () => void): void {
    if (this.hasEnded) release();
    else this.#lifetime.signal.addEventListener("abort", () => release());
  }

  #startWorker(start: Start): Promise<string> {
    return new Promise((resolve, reject) => {
      const worker = startWorker(WORKER_SOURCE, reject);
      this.#atEnd(() => worker.terminate());
      worker.postMessage(start);
      this.#listen(worker).then(resolve, reject);
    });
  }

  /** Uses this port from now on. Returns the name of the worker's lock. */
  #listen(port: Port<Request, Reply>): Promise<string> {
    this.#port = port;
    return new Promise((resolve, reject) => {
      port.onmessage = ({ data }) => {
        if (data.kind === "welcome") return resolve(data.worker);
        if (data.kind === "refused") return reject(new DatabaseError(data.error));
        if (data.kind === "closing") return this.end(data.error && new DatabaseError(data.error), data.received);
        const receiver = this.#receivers.get(data.id);
        if (data.kind === "data") return receiver?.receive(data.bytes);
        this.#receivers.delete(data.id);
        this.#lastSent.delete(data.id);
        receiver?.end(data.error && new DatabaseError(data.error));
      };
    });
  }
}

export class SharedServer implements Server {
  /** Aborted by `close`. */
  readonly #lifetime = new AbortController();
  #link: Link | undefined;
  #opening: Promise<void> | undefined;
  /** Set while the page is frozen. */
  #frozen: Promise<void> | undefined;
  #thaw = () => {};

  constructor(private readonly start: Start) {
    const { storage, locks } = (globalThis.navigator ?? {}) as Partial<Navigator>;
    if (!storage?.getDirectory || !locks || !globalThis.Worker) throw noOpfs("this environment lacks its interfaces");
    if (!globalThis.document) return;
    const { signal } = this.#lifetime;
    addEventListener("pagehide", (event) => event.persisted && this.#freeze(), { signal });
    document.addEventListener("freeze", () => this.#freeze(), { signal });
    addEventListener("pageshow", () => this.#thaw(), { signal });
    document.addEventListener("resume", () => this.#thaw(), { signal });
  }

  connect(receiver: Receiver): Promise<Channel> {
    return this.#withLink((link) => link.request({ kind: "connect" }, receiver));
  }

  async export(format: ExportFormat): Promise<Bytes> {
    try {
      return await new Promise((receive, end) => {
        this.#withLink((link) => link.request({ kind: "export", format }, { receive, end })).catch(end);
      });
    } catch (error) {
      if (error instanceof UnsentError) return this.export(format);
      throw error;
    }
  }

  async close(): Promise<void> {
    this.#lifetime.abort();
    this.#thaw();
    await this.#opening?.catch(() => undefined);
    await this.#link?.close();
  }

  #freeze(): void {
    this.#frozen ??= new Promise((resolve) => (this.#thaw = () => ((this.#frozen = undefined), resolve())));
    this.#link?.end(connectionLost("the browser has frozen this page"));
  }

  async #withLink(use: (link: Link) => Channel): Promise<Channel> {
    while (!this.#lifetime.signal.aborted) {
      if (!this.#opening && this.#link && !this.#link.hasEnded) return use(this.#link);
      await (this.#frozen ?? (this.#opening ??= this.#open().finally(() => (this.#opening = undefined))));
    }
    throw closedError();
  }

  async #open(): Promise<void> {
    const link = (this.#link = new Link());
    try {
      await link.open(this.start);
    } catch (error) {
      const wasInterrupted = link.hasEnded;
      link.end();
      if (!wasInterrupted) throw error;
    }
    if (!link.hasEnded) this.start.archive = undefined;
  }
}
