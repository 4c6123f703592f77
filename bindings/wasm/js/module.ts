// One instance of the WebAssembly module, with the functions that it imports. See `src/exports.rs` and `src/host.rs`.

import { type DatabaseError, failure, isFull, storageError } from "./error.js";
import type { Bytes } from "./server.js";
import { type Slot, writeAll } from "./storage.js";
import { monotonicMs } from "./timers.js";

interface Exports {
  memory: WebAssembly.Memory;
  cairn_input(length: number): number;
  cairn_open(isBaked: boolean, memoryBytes: number, stackBytes: number): number;
  cairn_connect(connection: number): void;
  cairn_send(connection: number): void;
  cairn_disconnect(connection: number): void;
  cairn_poll(): number;
  cairn_release_sequences(): void;
  cairn_bake(): number;
}

/** Bytes for a connection, or its end. */
export type Output = [connection: number, bytes?: Bytes];

const [FAILED, FULL] = [-1, -2];
/** WASI's number of the wall clock, and its error for a descriptor that does not exist. */
const [REALTIME, EBADF] = [0, 8];

let wallOffset = 0;
let lastWall = 0;

/** Returns distinct times, although browsers coarsen their clocks, so that `now()` separates commits. */
function wallMicros(): number {
  const [coarse, monotonic] = [Date.now(), monotonicMs()];
  if (Math.abs(monotonic + wallOffset - coarse) > 20) wallOffset = coarse - monotonic;
  const micros = Math.floor((monotonic + wallOffset) * 1000);
  return (lastWall = micros <= lastWall && lastWall - micros < 1e6 ? lastWall + 1 : micros);
}

export class Instance {
  exports!: Exports;
  /** What the module has produced. The caller removes it after each call. */
  readonly output: Output[] = [];
  #heap = new Uint8Array(0);
  #view = new DataView(this.#heap.buffer);
  #reported: DatabaseError | undefined;
  #fileError: DatabaseError | undefined;
  #stderr = "";

  static async create(module: WebAssembly.Module, slots: Slot[]): Promise<Instance> {
    const instance = new Instance();
    // The standard library also imports file functions, and finds no file with them.
    const absent = Object.fromEntries(WebAssembly.Module.imports(module).map(({ name }) => [name, () => EBADF]));
    const imports = { cairn: instance.#host(slots), wasi_snapshot_preview1: { ...absent, ...instance.#wasi() } };
    instance.exports = (await WebAssembly.instantiate(module, imports)).exports as unknown as Exports;
    return instance;
  }

  /** Provides the input of the next call. */
  setInput(bytes: Uint8Array): void {
    const address = this.exports.cairn_input(bytes.length);
    this.#memory().set(bytes, address >>> 0);
  }

  /** Returns the cause of a failed call. `trap` is the exception, if it has thrown one. */
  takeError(trap?: unknown): DatabaseError {
    const reported = this.#reported;
    this.#reported = undefined;
    if (reported) {
      const isFileError = /file operation failed|quota is full/.test(reported.message);
      return (isFileError && this.#fileError) || reported;
    }
    if (this.#stderr.includes("memory allocation")) {
      return failure("53200", "out of memory in the WebAssembly module", "Process less at once, or raise memoryLimit.");
    }
    if (/call stack|recursion/.test(String(trap))) return failure("54001", "stack depth limit exceeded");
    return failure("XX000", `the WebAssembly module has failed: ${this.#stderr}${String(trap)}`);
  }

  /** Growth of the memory empties the earlier views. */
  #memory(): Bytes {
    if (this.#heap.length === 0) {
      this.#heap = new Uint8Array(this.exports.memory.buffer);
      this.#view = new DataView(this.#heap.buffer);
    }
    return this.#heap;
  }

  #bytes(address: number, length: number): Bytes {
    return this.#memory().subarray(address >>> 0, (address >>> 0) + length);
  }

  #text(address: number, length: number): string {
    return new TextDecoder().decode(this.#bytes(address, length));
  }

  #store(address: number, value: number): void {
    this.#memory();
    this.#view.setUint32(address >>> 0, value, true);
  }

  #host(slots: Slot[]): WebAssembly.ModuleImports {
    const onSlot =
      (work: (slot: Slot, first: number, second: number, third: number) => number | void) =>
      (number: number, first: number, second: number, third: number) => {
        try {
          return work(slots[number]!, first, second, third) ?? 0;
        } catch (error) {
          this.#fileError = storageError(error);
          return isFull(error) ? FULL : FAILED;
        }
      };
    return {
      deliver: (connection: number, address: number, length: number) =>
        this.output.push([connection, this.#memory().slice(address >>> 0, (address >>> 0) + length)]),
      hang_up: (connection: number) => this.output.push([connection]),
      report: (code: number, message: number, length: number) => {
        this.#reported = failure(this.#text(code, 5), this.#text(message, length));
      },
      read: onSlot((slot, address, length, at) => slot.read(this.#bytes(address, length), { at })),
      write: onSlot((slot, address, length, at) => writeAll(slot, this.#bytes(address, length), at)),
      resize: onSlot((slot, size) => slot.truncate(size)),
      size: onSlot((slot) => slot.getSize()),
      flush: onSlot((slot) => slot.flush()),
    };
  }

  /** Each function returns `undefined`, which the module sees as 0, for success. */
  #wasi(): WebAssembly.ModuleImports {
    return {
      clock_time_get: (clock: number, _precision: bigint, result: number) => {
        // Nanoseconds since 1970 exceed the precision of a number, so the halves are multiplied separately.
        const micros = clock === REALTIME ? wallMicros() : Math.floor(monotonicMs() * 1000) + 2 ** 40;
        const high = Math.floor(micros / 2 ** 32);
        const low = (micros - high * 2 ** 32) * 1000;
        this.#store(result, low);
        this.#store(result + 4, high * 1000 + Math.floor(low / 2 ** 32));
      },
      random_get: (address: number, length: number) => void crypto.getRandomValues(this.#bytes(address, length)),
      environ_sizes_get: (count: number, size: number) => [count, size].forEach((result) => this.#store(result, 0)),
      fd_write: (_descriptor: number, vectors: number, _count: number, written: number) => {
        this.#memory();
        const [address, length] = [0, 4].map((offset) => this.#view.getUint32((vectors >>> 0) + offset, true));
        this.#stderr += this.#text(address!, length!);
        this.#store(written, length!);
      },
    };
  }
}
