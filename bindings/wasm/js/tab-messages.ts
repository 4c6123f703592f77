// The messages between the worker that owns an OPFS database and the tabs that use it.
//
// The worker and each tab hold a Web Lock with a random name. The browser releases it however they end, which is how
// the other side detects that. A tab's lock name is also the name of its BroadcastChannel.

import type { Notice } from "./error.js";
import type { Bytes, ExportFormat } from "./server.js";

/** The first message of the tab that has started the worker. */
export interface Start {
  path: string;
  module: WebAssembly.Module;
  memoryLimit: number;
  archive?: Bytes;
}

/** On the database's own channel: a tab looks for the worker, or a new worker asks the tabs to repeat that. */
export type Discovery = { kind: "hello"; tab: string } | { kind: "started" };

export type Request =
  | { kind: "connect" | "disconnect" | "shutdown"; id: number }
  | { kind: "send"; id: number; bytes: Uint8Array }
  | { kind: "export"; id: number; format: ExportFormat };

export type Reply =
  | { kind: "welcome"; worker: string }
  | { kind: "refused"; error: Notice }
  /** The worker stops. It has ignored all but the first `received` requests of this tab. */
  | { kind: "closing"; received: number; error?: Notice }
  | { kind: "data"; id: number; bytes: Bytes }
  | { kind: "end"; id: number; error?: Notice };

export interface Port<Sent, Received> {
  postMessage(message: Sent): void;
  onmessage: ((event: MessageEvent<Received>) => void) | null;
}

/** The name of the owner's lock and of the discovery channel. */
export const databaseKey = (path: string): string => `cairn:opfs://${path}`;
