// Checks the options, compiles the module, and selects the storage of a database.

import { checkOptions, SESSION_OPTIONS, type SessionOptions } from "./connection.js";
import { Engine } from "./engine.js";
import { failure, storageError } from "./error.js";
import { bytesOf } from "./kinds.js";
import { directoryStorage, isFile, isNode, readFile } from "./node.js";
import type { Bytes, Server } from "./server.js";
import { loadArchive, memoryStorage, refuseSqlite, type Storage } from "./storage.js";
import { SharedServer } from "./tabs.js";

/** `memory://`, `opfs://name`, a directory or baked file in Node.js, or the contents of a baked file. */
export type Target = string | Uint8Array | ArrayBuffer | Blob;

export interface Options extends SessionOptions {
  dataDir?: Target;
  /** A result of `dumpDataDir`, from which a new database starts. */
  loadDataDir?: Blob | Uint8Array;
  /** The module or its URL, if `cairn.wasm` is not beside this script. */
  wasmModule?: WebAssembly.Module | BufferSource | URL | string;
  /** The module's heap in bytes, from 32 MiB to 3 GiB. The default is 2 GiB. */
  memoryLimit?: number;
  /** Allowed for compatibility. Commits are flushed anyway. */
  relaxedDurability?: boolean;
}

const OPTIONS = [...SESSION_OPTIONS, "dataDir", "loadDataDir", "wasmModule", "memoryLimit", "relaxedDurability"];
const MIB = 2 ** 20;

const modules = new Map<string, Promise<WebAssembly.Module>>();

async function download(url: string): Promise<WebAssembly.Module> {
  try {
    if (isNode && !/^(https?|data):/.test(url)) {
      return await WebAssembly.compile(readFile(url.startsWith("file:") ? new URL(url) : url));
    }
    const response = await fetch(url);
    if (!response.ok) throw new Error(`HTTP status ${response.status}`);
    const canStream = response.headers.get("content-type") === "application/wasm";
    return await (canStream
      ? WebAssembly.compileStreaming(response)
      : WebAssembly.compile(await response.arrayBuffer()));
  } catch (error) {
    modules.delete(url);
    throw failure(
      "58P01",
      `cannot load ${url.slice(0, 200)}: ${String(error)}`,
      "Pass the URL of cairn.wasm as wasmModule.",
    );
  }
}

async function compile(source: Options["wasmModule"] = new URL("./cairn.wasm", import.meta.url)) {
  if (ArrayBuffer.isView(source) || source instanceof ArrayBuffer) return WebAssembly.compile(source as BufferSource);
  if (typeof source !== "string" && !(source instanceof URL)) return source;
  const url = source.toString();
  if (!modules.has(url)) modules.set(url, download(url));
  return modules.get(url)!;
}

/** Bytes do not pass through a `Blob`, because that of jsdom cannot return them. */
async function copyOf(source: Exclude<Target, string>): Promise<Bytes> {
  return bytesOf(source)?.slice() ?? new Uint8Array(await (source as Blob).arrayBuffer());
}

async function unpack(source: Blob | Uint8Array): Promise<Bytes> {
  const bytes = await copyOf(source);
  if (bytes[0] !== 0x1f || bytes[1] !== 0x8b) return bytes;
  const unpacked = new Response(new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"))).arrayBuffer();
  return new Uint8Array(
    await unpacked.catch(() => Promise.reject<ArrayBuffer>(failure("XX001", "loadDataDir is damaged"))),
  );
}

async function openSource(target: Target): Promise<Storage | Uint8Array> {
  if (typeof target !== "string") return copyOf(target);
  if (target === "" || target === ":memory:" || target.startsWith("memory://")) return memoryStorage();
  const path = target.replace(/^file:\/\//, "");
  if (isNode && !path.includes("://")) return isFile(path) ? readFile(path) : directoryStorage(path);
  const hint = "Use memory://, opfs://name in a browser, or a path in Node.js.";
  throw failure("0A000", `the location "${target}" is not supported`, hint);
}

export async function openServer(options: Options): Promise<Server> {
  checkOptions(options, OPTIONS);
  const { dataDir = "", memoryLimit = 2048 * MIB } = options;
  if (!(memoryLimit >= 32 * MIB && memoryLimit <= 3072 * MIB)) {
    throw failure("22023", "memoryLimit must be a number of bytes from 32 MiB to 3 GiB");
  }
  const module = await compile(options.wasmModule);
  const archive = options.loadDataDir && (await unpack(options.loadDataDir));
  if (typeof dataDir === "string" && dataDir.startsWith("opfs://")) {
    const path = dataDir.split("/").slice(2).filter(Boolean).join("/");
    if (!path) throw failure("22023", "opfs:// needs the name of a database");
    return new SharedServer({ path, module, memoryLimit, archive });
  }
  let engine: Engine | undefined;
  try {
    const source = await openSource(dataDir);
    engine = new Engine(module, source, memoryLimit);
    if (!("slots" in source)) {
      refuseSqlite(source);
      if (archive) throw failure("22023", "a baked database cannot use loadDataDir");
    } else if (archive) loadArchive(source.slots, archive);
    return engine;
  } catch (error) {
    await engine?.close();
    throw storageError(error);
  }
}
