// Files in the origin private file system. Only a dedicated worker can open them.

import { failure, isFull } from "./error.js";
import { checkEntries, type Slot, SLOT_NAMES, type Storage } from "./storage.js";

/** How long the browser may take to close the files of a worker that has ended. */
const RELEASE_MS_MAX = 30_000;
const MARK_PREFIX = ".id-";

type Handle = Slot & { close(): void };
type OpfsFile = FileSystemFileHandle & { createSyncAccessHandle?(): Promise<Handle> };

export function noOpfs(reason: string): Error {
  const hint = "OPFS needs a current browser and HTTPS or localhost. Private windows may lack it.";
  return failure("0A000", `the origin private file system (OPFS) is not available: ${reason}`, hint);
}

async function openHandle(file: OpfsFile): Promise<Handle> {
  if (!file.createSyncAccessHandle) throw noOpfs("the browser has no synchronous access handles");
  for (const deadline = Date.now() + RELEASE_MS_MAX; ;) {
    try {
      return await file.createSyncAccessHandle();
    } catch (error) {
      const isBusy = ["NoModificationAllowedError", "InvalidStateError"].includes((error as Error).name);
      if (!isBusy || Date.now() > deadline) throw error;
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
}

export interface OpfsStorage extends Storage {
  /** Returns whether the open files still belong to the directory. They accept writes even if they do not. */
  exists(): Promise<boolean>;
}

/** Returns the name of a file that identifies this directory, even if another one takes its path. */
async function mark(directory: FileSystemDirectoryHandle, names: string[]): Promise<string> {
  const name = names.find((own) => own.startsWith(MARK_PREFIX)) ?? MARK_PREFIX + crypto.randomUUID();
  try {
    return (await directory.getFileHandle(name, { create: true })).name;
  } catch (error) {
    // A database must open although the quota is full.
    if (isFull(error)) return SLOT_NAMES[0]!;
    throw error;
  }
}

/** After a failure the worker must end, which closes the files. */
export async function opfsStorage(path: string): Promise<OpfsStorage> {
  let directory = await navigator.storage.getDirectory().catch((error) => Promise.reject(noOpfs(String(error))));
  for (const name of path.split("/")) directory = await directory.getDirectoryHandle(name, { create: true });
  const names: string[] = [];
  for await (const name of directory.keys()) names.push(name);
  checkEntries(path, names);
  const open = async (name: string) => openHandle(await directory.getFileHandle(name, { create: true }));
  // Only the first file usually has to wait for the previous owner.
  const slots = [await open(SLOT_NAMES[0]!), ...(await Promise.all(SLOT_NAMES.slice(1).map(open)))];
  const name = await mark(directory, names);
  const exists = () => directory.getFileHandle(name).then(Boolean, () => false);
  // In Chromium, closing a deleted file never returns.
  const close = async () => void ((await exists()) && slots.forEach((slot) => slot.close()));
  return { slots, close, exists };
}
