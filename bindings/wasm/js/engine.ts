// A database on this thread. It drives the module from the event loop, and replaces an instance that has trapped.

import { type DatabaseError, failure } from "./error.js";
import { Instance } from "./module.js";
import type { BlockingChannel, BlockingConnector, Bytes, Channel, ExportFormat, Receiver, Server } from "./server.js";
import { type Storage, writeArchive } from "./storage.js";
import { KeepAlive, monotonicMs, nextTask, startTimer } from "./timers.js";

/** The module's stack for recursions. It must run out before that of the JavaScript engine, which a worker halves. */
const STACK_BYTES = ("WorkerGlobalScope" in globalThis ? 256 : 512) << 10;
const TIMER_MS_MAX = 60_000;

export const closedError = (): DatabaseError => failure("08003", "the database is closed");

export class Engine implements Server, BlockingConnector {
  #instance: Instance | undefined;
  #starting: Promise<Instance> | undefined;
  #isClosed = false;
  readonly #receivers = new Map<number, Receiver>();
  #lastConnection = 0;
  readonly #keepAlive = new KeepAlive();
  #stopTimer: (() => void) | undefined;
  #timerDue = Infinity;
  /** Whether the last poll has left tasks ready, and whether another one is scheduled for them. */
  #isBusy = false;
  #isScheduled = false;
  #isDispatching = false;

  /** `source` is the database's files, or a baked file. */
  constructor(
    private readonly module: WebAssembly.Module,
    private readonly source: Storage | Uint8Array,
    private readonly memoryLimit: number,
  ) {}

  /** Opens or recovers the database, unless it is running. */
  async start(): Promise<Instance> {
    if (this.#isClosed) throw closedError();
    return this.#instance ?? (this.#starting ??= this.#open().finally(() => (this.#starting = undefined)));
  }

  async connect(receiver: Receiver): Promise<Channel> {
    const instance = await this.start();
    return instance === this.#instance ? this.connectBlocking(receiver) : this.connect(receiver);
  }

  connectBlocking(receiver: Receiver): BlockingChannel {
    const instance = this.#instance;
    if (!instance) throw closedError();
    const [{ exports }, connection] = [instance, ++this.#lastConnection];
    this.#receivers.set(connection, receiver);
    this.#run(instance, () => exports.cairn_connect(connection));
    return {
      send: (bytes) => this.#run(instance, () => (instance.setInput(bytes), exports.cairn_send(connection))),
      close: () => this.#run(instance, () => exports.cairn_disconnect(connection)),
      poll: () => (this.#run(instance), this.#isBusy),
    };
  }

  async export(format: ExportFormat): Promise<Bytes> {
    let instance = await this.start();
    if (format === "archive") {
      if (!("slots" in this.source)) throw failure("0A000", "a baked database has no data directory");
      this.#releaseSequences();
      return writeArchive(this.source.slots);
    }
    while (this.#isBusy || instance !== this.#instance) {
      await new Promise<void>(nextTask);
      instance = await this.start();
    }
    let file: Bytes | undefined;
    const trap = this.#run(instance, () => {
      if (instance.exports.cairn_bake()) file = instance.output.pop()?.[1];
    });
    if (!file) throw trap ?? instance.takeError();
    return file;
  }

  countRequests(change: 1 | -1): void {
    this.#keepAlive.count(change);
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#releaseSequences();
    this.#stop(closedError());
    this.#keepAlive.close();
    if ("slots" in this.source) await this.source.close();
  }

  /** Stores the exact positions of the sequences. If that fails, the files only skip some values. */
  #releaseSequences(): void {
    const instance = this.#instance;
    if (instance && "slots" in this.source) this.#run(instance, () => instance.exports.cairn_release_sequences());
  }

  async #open(): Promise<Instance> {
    const { source } = this;
    const instance = await Instance.create(this.module, "slots" in source ? source.slots : []);
    if (this.#isClosed) throw closedError();
    try {
      if (!("slots" in source)) instance.setInput(source);
      const isOpen = instance.exports.cairn_open(!("slots" in source), this.memoryLimit, STACK_BYTES);
      if (isOpen) return (this.#instance = instance);
    } catch (trap) {
      throw instance.takeError(trap);
    }
    throw instance.takeError();
  }

  /** Calls the module, runs its tasks and dispatches their output. Returns the error if it traps. */
  #run(instance: Instance, call?: () => void): DatabaseError | undefined {
    if (instance !== this.#instance) return;
    let error: DatabaseError | undefined;
    try {
      call?.();
      this.#schedule(instance.exports.cairn_poll());
    } catch (trap) {
      error = instance.takeError(trap);
      error.detail =
        "The database restarts from its WAL. All sessions end, and a commit in progress may have succeeded.";
      this.#instance = undefined;
    }
    this.#dispatch(instance);
    if (error) this.#stop(error);
    return error;
  }

  /** A receiver may send again. The outermost call then dispatches that output too, in order. */
  #dispatch({ output }: Instance): void {
    if (this.#isDispatching) return;
    this.#isDispatching = true;
    try {
      for (let next; (next = output.shift());) {
        const [connection, bytes] = next;
        const receiver = this.#receivers.get(connection);
        if (bytes) receiver?.receive(bytes);
        else if (this.#receivers.delete(connection)) receiver?.end();
      }
    } finally {
      this.#isDispatching = false;
    }
  }

  #schedule(delay: number): void {
    this.#isBusy = delay === 0;
    if (this.#isBusy && !this.#isScheduled) {
      this.#isScheduled = true;
      nextTask(() => ((this.#isScheduled = false), this.#poll()));
    }
    // An earlier timer stays, because setting one costs as much as a short query.
    const due = monotonicMs() + Math.min(delay, TIMER_MS_MAX);
    if (this.#isBusy || due > this.#timerDue - 1) return;
    this.#stopTimer?.();
    this.#timerDue = due;
    this.#stopTimer = startTimer(Math.min(Math.ceil(delay), TIMER_MS_MAX), () => {
      this.#timerDue = Infinity;
      this.#poll();
    });
  }

  #poll(): void {
    if (this.#instance) this.#run(this.#instance);
  }

  #stop(cause: DatabaseError): void {
    this.#stopTimer?.();
    [this.#instance, this.#timerDue, this.#isBusy] = [undefined, Infinity, false];
    const receivers = [...this.#receivers.values()];
    this.#receivers.clear();
    for (const receiver of receivers) receiver.end(cause);
  }
}
