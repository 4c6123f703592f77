// A page's Web Locks, which a small worker holds for it.
//
// When a site's data is cleared, Chromium starts a new set of locks, but an open page keeps the former one. A new worker
// always shares the current set with the database's worker and with the other tabs.

import { failure } from "./error.js";
import { noOpfs } from "./opfs.js";

/** A request with a name asks for a lock, and one without releases or abandons it. */
const SOURCE = `const stops = new Map();
onmessage = async ({ data: [id, name, mode] }) => {
  if (!name) return stops.get(id).abort();
  const { signal } = stops.set(id, new AbortController()).get(id);
  const hold = () => signal.aborted || new Promise((release) => (postMessage([id]), (signal.onabort = release)));
  try {
    await navigator.locks.request(name, { mode, signal }, hold);
  } catch (error) {
    if (!signal.aborted) postMessage([id, String(error)]);
  }
};`;

const urls = new Map<string, string>();

/** `onError` is called if the browser refuses to run the script. */
export function startWorker(source: string, onError: (error: Error) => void): Worker {
  if (!urls.has(source)) urls.set(source, URL.createObjectURL(new Blob([source], { type: "text/javascript" })));
  const worker = new Worker(urls.get(source)!);
  const hint = "A content security policy must allow worker-src blob: and script-src 'wasm-unsafe-eval'.";
  worker.onerror = () => onError(failure("58000", "cannot start the database's worker", hint));
  return worker;
}

export class Locks {
  /** Completes each request, by its id. */
  readonly #settle: ((error?: Error) => void)[] = [];
  readonly #worker = startWorker(SOURCE, (error) => this.#settle.forEach((settle) => settle(error)));

  constructor() {
    this.#worker.onmessage = ({ data: [id, error] }: MessageEvent<[number, string?]>) =>
      this.#settle[id]!(error === undefined ? undefined : noOpfs(error));
  }

  /** `release` also abandons a request that is still waiting. */
  request(name: string, mode: LockMode = "exclusive"): { granted: Promise<void>; release(): void } {
    const id = this.#settle.length;
    const granted = new Promise<void>((resolve, reject) =>
      this.#settle.push((error) => (error ? reject(error) : resolve())),
    );
    this.#worker.postMessage([id, name, mode]);
    return { granted, release: () => this.#worker.postMessage([id]) };
  }

  releaseAll(): void {
    this.#worker.terminate();
  }
}
