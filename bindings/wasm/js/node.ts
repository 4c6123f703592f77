// Files in Node.js. Its modules are obtained at run time, so that a bundler for browsers sees no import of them.

import { failure } from "./error.js";
import type { Bytes } from "./server.js";
import { checkEntries, filesDeleted, type Slot, SLOT_NAMES, type Storage, writeAll } from "./storage.js";

export const isNode = typeof globalThis.process?.getBuiltinModule === "function";

const files = () => process.getBuiltinModule("node:fs");

/** The flags with which `open` locks a file, on Windows and on macOS or BSD. */
const EXCLUSIVE_ON_WINDOWS = 0x1000_0000;
const EXCLUSIVE_ON_BSD = 0x20;

export function readFile(path: string | URL): Bytes {
  return files().readFileSync(path);
}

export function isFile(path: string): boolean {
  return files().statSync(path, { throwIfNoEntry: false })?.isFile() ?? false;
}

/** Takes a lock that ends with the process, and returns the function that releases it. */
async function lock(directory: string): Promise<() => void | Promise<void>> {
  const fs = files();
  try {
    if (process.platform !== "linux") {
      const { O_CREAT, O_RDWR, O_NONBLOCK } = fs.constants;
      const exclusive = process.platform === "win32" ? EXCLUSIVE_ON_WINDOWS : EXCLUSIVE_ON_BSD | O_NONBLOCK;
      const file = fs.openSync(`${directory}/.lock`, O_CREAT | O_RDWR | exclusive);
      return () => fs.closeSync(file);
    }
    // Node.js has no `flock`, but only one socket can have an abstract name.
    const { dev, ino } = fs.statSync(directory, { bigint: true });
    const holder = process.getBuiltinModule("node:net").createServer((socket) => socket.destroy());
    // Releases of Node.js pad a shorter name differently.
    const address = { path: `\0cairn-wasm-${dev}-${ino}`.padEnd(107, "-"), exclusive: true };
    await new Promise<void>((resolve, reject) => holder.on("error", reject).listen(address, resolve).unref());
    return () => new Promise((resolve) => holder.close(() => resolve()));
  } catch (error) {
    if (!["EADDRINUSE", "EAGAIN", "EBUSY"].includes((error as { code: string }).code)) throw error;
    throw failure("55006", `the database "${directory}" is already open`, "Use connect() for a second session.");
  }
}

function fileSlot(file: number): Slot {
  const fs = files();
  return {
    read: (buffer, { at }) => (buffer.length ? fs.readSync(file, buffer, 0, buffer.length, at) : 0),
    write: (bytes, { at }) => fs.writeSync(file, bytes, 0, bytes.length, at),
    getSize: () => fs.fstatSync(file).size,
    flush() {
      fs.fdatasyncSync(file);
      // A deleted file still accepts writes.
      if (fs.fstatSync(file).nlink === 0) throw filesDeleted();
    },
    truncate(size) {
      const before = this.getSize();
      if (size > before) writeAll(this, new Uint8Array(size - before), before);
      else fs.ftruncateSync(file, size);
    },
  };
}

function syncDirectory(path: string): void {
  if (process.platform === "win32") return;
  const directory = files().openSync(path, "r");
  try {
    files().fsyncSync(directory);
  } finally {
    files().closeSync(directory);
  }
}

export async function directoryStorage(path: string): Promise<Storage> {
  const [fs, paths] = [files(), process.getBuiltinModule("node:path")];
  const directory = paths.resolve(path);
  const firstCreated = fs.mkdirSync(directory, { recursive: true, mode: 0o700 });
  const names = fs.readdirSync(directory);
  checkEntries(path, names);
  const unlock = await lock(directory);
  const open: number[] = [];
  const close = () => (open.splice(0).forEach((file) => fs.closeSync(file)), unlock());
  try {
    // A missing file of an existing database must not be replaced with an empty one.
    const exists = names.some((name) => SLOT_NAMES.includes(name) && fs.statSync(`${directory}/${name}`).size > 0);
    const flags = fs.constants.O_RDWR | (exists ? 0 : fs.constants.O_CREAT);
    for (const name of SLOT_NAMES) open.push(fs.openSync(`${directory}/${name}`, flags, 0o600));
    syncDirectory(directory);
    for (let own = directory; firstCreated && own.length >= firstCreated.length;) {
      syncDirectory((own = paths.dirname(own)));
    }
  } catch (error) {
    await close();
    throw error;
  }
  return { slots: open.map(fileSlot), close };
}
