// The pool of files that the module uses, its implementation in memory, and its archive format.

import { failure } from "./error.js";
import type { Bytes } from "./server.js";

/** The size of the pool, as in `src/disk.rs`. */
export const SLOT_NAMES = Array.from({ length: 64 }, (_, number) => `slot-${String(number).padStart(2, "0")}`);

/** An open file, with the methods of `FileSystemSyncAccessHandle`. */
export interface Slot {
  read(buffer: Uint8Array, options: { at: number }): number;
  write(bytes: Uint8Array, options: { at: number }): number;
  /** Reserves the space by which the file grows. */
  truncate(size: number): void;
  getSize(): number;
  flush(): void;
}

export interface Storage {
  slots: Slot[];
  close(): void | Promise<void>;
}

export function writeAll(slot: Slot, bytes: Uint8Array, at: number): void {
  for (let done = 0; done < bytes.length;) {
    const count = slot.write(done ? bytes.subarray(done) : bytes, { at: at + done });
    // In private browsing, Chromium returns an error number instead of throwing.
    if (count === 0 || count > bytes.length) throw failure("53100", "the disk or the storage quota is full");
    done += count;
  }
}

/** Fails if a directory has entries that do not belong to a pool. */
export function checkEntries(directory: string, names: string[]): void {
  const other = names.find((name) => !SLOT_NAMES.includes(name) && !name.startsWith("."));
  if (other === undefined) return;
  const message = `"${directory}" is not a database of the WebAssembly build: it contains "${other}"`;
  throw failure("55000", message, "Move data between builds as a baked file or a SQL dump.");
}

/** Fails if these are the first bytes of a SQLite file. */
export function refuseSqlite(start: Uint8Array): void {
  if (String.fromCharCode(...start.subarray(0, 16)) !== "SQLite format 3\0") return;
  throw failure("0A000", "the file is a SQLite database, which Cairn cannot open", "Load its tables as CSV with COPY.");
}

class MemorySlot implements Slot {
  /** All bytes after `#size` are zero. */
  #bytes = new Uint8Array(0);
  #size = 0;

  read(buffer: Uint8Array, { at }: { at: number }): number {
    const found = this.#bytes.subarray(at, Math.min(this.#size, at + buffer.length));
    buffer.set(found);
    return found.length;
  }

  write(bytes: Uint8Array, { at }: { at: number }): number {
    if (at + bytes.length > this.#size) this.truncate(at + bytes.length);
    this.#bytes.set(bytes, at);
    return bytes.length;
  }

  truncate(size: number): void {
    if (size < this.#size) this.#bytes = this.#bytes.slice(0, size);
    if (size > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(size, Math.floor(1.5 * this.#bytes.length)));
      grown.set(this.#bytes);
      this.#bytes = grown;
    }
    this.#size = size;
  }

  getSize(): number {
    return this.#size;
  }

  flush(): void {}
}

export function memoryStorage(): Storage {
  const slots = SLOT_NAMES.map(() => new MemorySlot());
  return { slots, close: () => slots.forEach((slot) => slot.truncate(0)) };
}

const MAGIC = "CAIRNFP1";
const HEADER_BYTES = MAGIC.length + 4 * SLOT_NAMES.length;

/** Copies all files. Between two calls of the module, they are consistent. */
export function writeArchive(slots: Slot[]): Bytes {
  const archive = new Uint8Array(slots.reduce((sum, slot) => sum + slot.getSize(), HEADER_BYTES));
  new TextEncoder().encodeInto(MAGIC, archive);
  let end = HEADER_BYTES;
  slots.forEach((slot, number) => {
    new DataView(archive.buffer).setUint32(MAGIC.length + 4 * number, slot.getSize(), true);
    end += slot.read(archive.subarray(end, end + slot.getSize()), { at: 0 });
  });
  return archive;
}

/** Fills an empty pool. The name tables come last, so a partial copy never opens. */
export function loadArchive(slots: Slot[], archive: Bytes): void {
  refuseSqlite(archive);
  const invalid = () => failure("XX001", "loadDataDir is not a complete result of Cairn's dumpDataDir()");
  if (archive.length < HEADER_BYTES || String.fromCharCode(...archive.subarray(0, 8)) !== MAGIC) throw invalid();
  const sizes = new DataView(archive.buffer, archive.byteOffset + MAGIC.length);
  let end = HEADER_BYTES;
  const files = slots.map((slot, at) => ({
    slot,
    bytes: archive.subarray(end, (end += sizes.getUint32(4 * at, true))),
  }));
  if (end !== archive.length) throw invalid();
  if (slots.some((slot) => slot.getSize() > 0)) throw alreadyExists();
  try {
    for (const { slot, bytes } of files.reverse().filter((file) => file.bytes.length > 0)) {
      writeAll(slot, bytes, 0);
      slot.flush();
    }
  } catch (error) {
    for (const slot of slots) slot.truncate(0);
    throw error;
  }
}

export function alreadyExists(): Error {
  return failure("42P04", "cannot use loadDataDir, because the database already exists");
}

export function filesDeleted(): Error {
  return failure("58P01", "the database's files have been deleted");
}
