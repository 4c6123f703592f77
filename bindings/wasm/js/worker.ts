// The worker that owns an OPFS database, and serves the sessions of all tabs.

import { Engine } from "./engine.js";
import { fieldsOf, type Notice, storageError } from "./error.js";
import { opfsStorage } from "./opfs.js";
import { CheckedReplies } from "./replies.js";
import type { Bytes, Channel } from "./server.js";
import { filesDeleted, loadArchive } from "./storage.js";
import type { Discovery, Port, Reply, Request, Start } from "./tab-messages.js";
import { databaseKey } from "./tab-messages.js";
import { sleep } from "./timers.js";

/** How long a stopping worker waits for the other tabs to leave. */
const LEAVE_MS_MAX = 1000;

const owner = globalThis as unknown as Port<Reply, Request>;
const worker = `cairn:${crypto.randomUUID()}`;
/** The tabs other than the owner, by the names of their locks. */
const tabs = new Map<string, Tab>();
let engine: Engine;
let replies: CheckedReplies;
let isStopping = false;

/** Waits for a lock, and keeps it until this worker ends. */
function acquire(name: string): Promise<void> {
  return new Promise(
    (granted, reject) => void navigator.locks.request(name, () => new Promise(() => granted())).catch(reject),
  );
}

/** Waits until the holder of a lock has ended. */
async function released(name: string): Promise<void> {
  await navigator.locks.request(name, { mode: "shared" }, () => undefined);
}

/** The sessions of one tab. */
class Tab {
  readonly #channels = new Map<number, Promise<Channel | void>>();
  #received = 0;
  #isOpen = true;

  constructor(private readonly port: Port<Reply, Request>) {
    port.onmessage = ({ data }) => void (isStopping || this.#handle(data));
    this.#reply({ kind: "welcome", worker });
  }

  announceStop(error?: Notice): void {
    this.port.postMessage({ kind: "closing", received: this.#received, error });
  }

  endSessions(): void {
    this.#isOpen = false;
    for (const id of [...this.#channels.keys()]) this.#disconnect(id);
  }

  #handle(request: Request): void {
    const { id } = request;
    const receive = (bytes: Bytes) => this.#reply({ kind: "data", id, bytes });
    const end = (error?: unknown) =>
      this.#reply({ kind: "end", id, error: error ? fieldsOf(storageError(error)) : undefined });
    this.#received++;
    switch (request.kind) {
      case "connect":
        return void this.#channels.set(id, engine.connect({ receive, end }).catch(end));
      case "send":
        return void this.#channels.get(id)?.then((channel) => channel?.send(request.bytes));
      case "disconnect":
        return this.#disconnect(id);
      case "export":
        return void engine.export(request.format).then(receive).then(end, end);
      case "shutdown":
        return void stop().finally(close);
    }
  }

  #reply(message: Reply): void {
    if (!isStopping) replies.send(() => this.#isOpen && this.port.postMessage(message));
  }

  #disconnect(id: number): void {
    void this.#channels.get(id)?.then((channel) => channel?.close());
    this.#channels.delete(id);
  }
}

/** Closes the database. The other tabs learn of that before the owner does, so their next calls reconnect. */
async function stop(error?: Notice): Promise<void> {
  isStopping = true;
  await engine.close();
  await replies.drained();
  for (const tab of tabs.values()) tab.announceStop(error);
  await Promise.race([Promise.all([...tabs.keys()].map((name) => released(name))), sleep(LEAVE_MS_MAX)]);
}

async function start({ path, module, memoryLimit, archive }: Start): Promise<void> {
  await acquire(worker);
  const storage = await opfsStorage(path);
  if (archive) loadArchive(storage.slots, archive);
  replies = new CheckedReplies(storage, () => {
    // The owner then terminates this worker.
    const error = fieldsOf(storageError(filesDeleted()));
    const announce = () => first.announceStop(error);
    stop(error).then(announce, announce);
  });
  engine = new Engine(module, storage, memoryLimit);
  await engine.start();
  const [first, discovery] = [new Tab(owner), new BroadcastChannel(databaseKey(path))];
  discovery.onmessage = async ({ data }: MessageEvent<Discovery>) => {
    if (data.kind !== "hello" || tabs.has(data.tab) || isStopping) return;
    const port = new BroadcastChannel(data.tab);
    const tab = new Tab(port);
    tabs.set(data.tab, tab);
    await released(data.tab);
    tabs.delete(data.tab);
    tab.endSessions();
    port.close();
  };
  discovery.postMessage({ kind: "started" } satisfies Discovery);
}

globalThis.onmessage = ({ data }: MessageEvent<Start>) => {
  start(data).catch((error) => owner.postMessage({ kind: "refused", error: fieldsOf(storageError(error)) }));
};
