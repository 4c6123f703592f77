// Extensions with PGlite's interface. Their JavaScript runs here, but their compiled code must be built into Cairn.

import type { Connection } from "./connection.js";
import { failure } from "./error.js";

export interface ExtensionSetup<Namespace = unknown> {
  /** Becomes a property of the session. */
  namespaceObj?: Namespace;
  /** The archive of a compiled extension for PGlite. Only its name is used. */
  bundlePath?: URL;
  init?(): Promise<void>;
  close?(): Promise<void>;
}

export interface Extension<Namespace = unknown> {
  name: string;
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- An extension for PGlite declares PGlite's own type.
  setup(session: any, emscriptenOptions: object): Promise<ExtensionSetup<Namespace>>;
}

export type Extensions = Record<string, Extension | URL>;

/** The properties that extensions add to a session. */
export type Namespaces<E> = { [Key in keyof E]: E[Key] extends Extension<infer Namespace> ? Namespace : undefined };

async function checkBuiltIn(session: Connection, archive: URL): Promise<void> {
  const name = String(archive).replace(/^.*\/|\.tar.*$/g, "");
  const { rows } = await session.query("SELECT FROM pg_catalog.pg_available_extensions WHERE name = $1", [name]);
  if (rows.length === 0) throw failure("0A000", `the compiled extension "${name}" is not supported`);
}

/** Adds the extensions' properties to a session that cannot run statements yet. `start` must follow once it can. */
export async function setUpExtensions(session: Connection, extensions: Extensions) {
  const all: ExtensionSetup[] = [];
  for (const [key, extension] of Object.entries(extensions)) {
    const setup = "setup" in extension ? await extension.setup(session, {}) : { bundlePath: extension };
    if (setup.namespaceObj) Object.assign(session, { [key]: setup.namespaceObj });
    all.push(setup);
  }
  const start = async () => {
    for (const setup of all) {
      if (setup.bundlePath) await checkBuiltIn(session, setup.bundlePath);
      await setup.init?.();
    }
  };
  const close = async () => {
    for (const setup of all) await setup.close?.();
  };
  return { start, close: all.some((setup) => "close" in setup) ? close : undefined };
}
