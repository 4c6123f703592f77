// The clock and the timers of a database. A test's fake timers must neither stop it nor see its background work.
//
// In Node.js they use interfaces that no such library replaces. Browsers keep the functions that exist at the import.

const builtIn = globalThis.process?.getBuiltinModule?.bind(process);
const { setTimeout, clearTimeout } = globalThis;
const clock = builtIn?.("node:perf_hooks").performance ?? performance;
const Channel = (builtIn?.("node:worker_threads").MessageChannel ?? MessageChannel) as unknown as typeof MessageChannel;

type WaitAsync = (cells: Int32Array, at: number, value: number, ms: number) => { value: Promise<string> | string };
const waitAsync = globalThis.process?.versions?.node && (Atomics as { waitAsync?: WaitAsync }).waitAsync;

export const monotonicMs: () => number = clock.now.bind(clock);

/** Lets the event loop run once. Browsers would delay a nested timer. */
export function nextTask(work: () => void): void {
  const { port1, port2 } = new Channel();
  port1.onmessage = () => (port1.close(), work());
  port2.postMessage(null);
}

/** Calls `work` later, unless the result is called first. The timer does not keep a process alive. */
export function startTimer(ms: number, work: () => void): () => void {
  if (!waitAsync) {
    const timer = setTimeout(work, ms);
    return () => clearTimeout(timer);
  }
  const cells = new Int32Array(new SharedArrayBuffer(4));
  void Promise.resolve(waitAsync(cells, 0, 0, ms).value).then(() => cells[0] === 0 && work());
  return () => ((cells[0] = 1), void Atomics.notify(cells, 0));
}

export async function sleep(ms: number): Promise<void> {
  const keepAlive = new KeepAlive();
  keepAlive.count(1);
  await new Promise<void>((resolve) => startTimer(ms, resolve));
  keepAlive.close();
}

/** Keeps a Node.js process alive while the sum of the changes is positive. */
export class KeepAlive {
  /** The collection of one port would close the other. */
  readonly #channel = new Channel();
  readonly #port = this.#channel.port1 as { ref?(): void; unref?(): void; close(): void };
  #count = 0;

  count(change: 1 | -1): void {
    if ((this.#count += change) > 0) this.#port.ref?.();
    else this.#port.unref?.();
  }

  close(): void {
    this.#port.close();
  }
}
