// Typed statements, through the addon in statements.c.

import { bytesOf, isBytes } from "../../wasm/js/kinds.js";
import { CairnError, type ErrorFields } from "./error.js";
import { type Session, text } from "./native.js";
import { requireInPackage } from "./package.js";
import { type Columns, type Parameters, type RawResult, decoder, encode, isPlainObject, toText, wellFormed } from "./values.js";

/** A value that the addon converts. An array holds the text of JSON. */
type Value = null | boolean | number | string | Uint8Array | [string];

/** The JSON of the columns or "", the command's count or -1, the number of rows, and their values. */
type Batch = [string, number, number, ...unknown[]];
const HEADER_LENGTH = 3;

export const ALL_ROWS = 2 ** 32 - 1;

const addon = requireInPackage("./statements.node") as {
  prepare(session: bigint, sql: string, names: string[]): object;
  execute(statement: object, values: Value[], rowsMax: number): Batch;
  stream(statement: object, values: Value[]): object;
  fetch(stream: object): Batch;
  finish(stream: object): void;
  script(session: bigint, sql: string): string;
  enable_callbacks(session: bigint): void;
  with_handler<T>(handler: (argument: string) => string | undefined, work: () => T): T;
  execute_async(session: bigint, sql: string, names: string[], values: Value[]): Promise<Batch>;
};

function toError(thrown: unknown): unknown {
  return typeof thrown === "string" ? new CairnError(JSON.parse(thrown) as ErrorFields) : thrown;
}

/** Calls the addon. If an exception of a SQL function fails the statement, throws that exception. */
function call<T>(session: Session, work: () => T): T {
  const { handler } = session;
  let thrown: [unknown] | undefined;
  session.checkIdle();
  try {
    if (!handler) return work();
    session.isBusy = true;
    return addon.with_handler((argument) => {
      try {
        return handler(argument);
      } catch (error) {
        thrown = [error];
        return undefined;
      }
    }, work);
  } catch (failure) {
    const error = toError(failure);
    throw thrown && error instanceof CairnError && error.code === "38000" ? thrown[0] : error;
  } finally {
    session.isBusy = false;
  }
}

export function setHandler(session: Session, handler: (argument: string) => string): void {
  const { pointer } = session;
  call(session, () => addon.enable_callbacks(pointer));
  session.handler = handler;
}

/** Runs statements without parameters, and returns the last command's name. */
export function runScript(session: Session, sql: string): string {
  const { pointer } = session;
  return (JSON.parse(call(session, () => addon.script(pointer, text(sql)))) as RawResult).command;
}

/** Returns the rows of one of the package's own queries. */
export function select<R extends unknown[]>(session: Session, sql: string, ...parameters: unknown[]): R[] {
  return new TypedStatement(session, sql).query(toArguments(parameters), ALL_ROWS) as R[];
}

/** Parameters that are ready to be sent. Positional ones have no names. */
export interface Arguments {
  names: string[];
  values: Value[];
}

function toValue(value: unknown): Value {
  if (typeof value === "number") {
    // A text column keeps JavaScript's spelling of an exponent.
    if (value === 0 || (Math.abs(value) >= 1e-4 && Math.abs(value) <= 2 ** 53)) return value;
  } else if (typeof value === "string") {
    return wellFormed(value);
  } else if (value === null || typeof value === "boolean") {
    return value;
  } else if (isBytes(value)) {
    // The caller may change the bytes after `bind`.
    return bytesOf(value)!.slice();
  }
  return [encode(value, true)];
}

function toUntypedValue(value: unknown): Value {
  if (typeof value === "number" || typeof value === "bigint" || typeof value === "boolean") return String(value);
  return value === null || typeof value === "string" ? toValue(value) : [encode(value, false)];
}

/** Unless `isTyped`, the statement decides the type of each value. */
export function toArguments(parameters: Parameters, isTyped = true): Arguments {
  const convert = isTyped ? toValue : toUntypedValue;
  // `map` alone would skip the holes of a sparse array.
  if (Array.isArray(parameters)) return { names: [], values: [...(parameters as unknown[])].map(convert) };
  if (!isPlainObject(parameters)) throw new TypeError("parameters must be an array or a plain object");
  // As in better-sqlite3, a member that the statement does not use may be undefined.
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  return { names: given.map(([name]) => name), values: given.map(([, value]) => convert(value)) };
}

/** Conversions of PostgreSQL's text format, by type OID. */
export type Parsers = Readonly<Record<number, (text: string, type: number) => unknown>>;
type CellReader = (cell: unknown) => unknown;

const unwrap: CellReader = (cell) => (Array.isArray(cell) ? JSON.parse(cell[0] as string) : cell);

function cellReaders({ types, oids }: Columns, bigInts: boolean, parsers?: Parsers): CellReader[] {
  return types.map((type, at): CellReader => {
    const oid = oids[at] ?? 0;
    const [decode, parse] = [decoder(type, bigInts), parsers?.[oid]];
    if (!parse) return decode ? (cell) => decode(unwrap(cell)) : unwrap;
    const isJson = /^jsonb?$/.test(type);
    return (cell) => (cell === null ? null : parse(isJson ? (cell as [string])[0] : toText(unwrap(cell), type), oid));
  });
}

function readRows(batch: Batch, readers: CellReader[]): unknown[][] {
  let next = HEADER_LENGTH;
  const read = (reader: CellReader) => reader(batch[next++]);
  const rows = [];
  while (rows.length < batch[2]) rows.push(readers.map(read));
  return rows;
}

function parseColumns(json: string): Columns {
  return json ? (JSON.parse(json) as Columns) : { columns: [], types: [], oids: [], sources: [] };
}

/** Runs one statement with untyped arguments on another thread. The result's rows are converted. */
export async function queryAsync(
  session: Session,
  sql: string,
  { names, values }: Arguments,
  parsers?: Parsers,
): Promise<Required<RawResult> & Pick<Columns, "oids">> {
  let batch;
  try {
    batch = await addon.execute_async(session.pointer, text(sql), names.map(text), values);
  } catch (error) {
    throw toError(error);
  }
  const { command, notices } = JSON.parse(batch.pop() as string) as { command: string; notices: string[] };
  const description = parseColumns(batch[0]);
  const { columns, types, oids } = description;
  const rows = readRows(batch, cellReaders(description, false, parsers));
  return { columns, types, oids, rows, command, notices, row_count: Math.max(batch[1], 0) };
}

/** A `cairn_stmt`, which is prepared again when the names of the parameters change. */
export class TypedStatement {
  /** The columns of the last batch. */
  description = parseColumns("");
  bigInts = false;
  #prepared: { handle: object; names: string[] } | undefined;
  #described = { json: "", bigInts: false, readers: [] as CellReader[] };

  constructor(
    readonly session: Session,
    readonly sql: string,
  ) {}

  /** Returns the command's count. */
  run(given: Arguments): number {
    return Math.max(this.#execute(given, 0)[1], 0);
  }

  /** Returns the command's count, and the last value of the last row, unconverted. */
  runReturning(given: Arguments): [count: number, last: unknown] {
    const batch = this.#execute(given, ALL_ROWS);
    return [batch[1], batch.at(-1)];
  }

  query(given: Arguments, rowsMax: number): unknown[][] {
    return this.#rows(this.#execute(given, rowsMax));
  }

  /** Starts the statement now, and reads its rows on demand. */
  stream<T>(given: Arguments, convert: (row: unknown[]) => T): IterableIterator<T> {
    // The rest of an abandoned result is read at a time when no SQL function can run.
    if (this.session.handler) return this.query(given, ALL_ROWS).map(convert).values();
    const handle = this.#handle(given);
    return this.#read(call(this.session, () => addon.stream(handle, given.values)), convert);
  }

  *#read<T>(stream: object, convert: (row: unknown[]) => T): IterableIterator<T> {
    const fetch = () => this.#rows(call(this.session, () => addon.fetch(stream)));
    try {
      for (let rows; (rows = fetch()).length > 0; ) yield* rows.map(convert);
    } finally {
      call(this.session, () => addon.finish(stream));
    }
  }

  #execute(given: Arguments, rowsMax: number): Batch {
    const handle = this.#handle(given);
    return call(this.session, () => addon.execute(handle, given.values, rowsMax));
  }

  #handle({ names }: Arguments): object {
    const known = this.#prepared;
    if (known?.names.length === names.length && names.every((name, at) => name === known.names[at])) return known.handle;
    const { pointer } = this.session;
    this.#prepared = { handle: call(this.session, () => addon.prepare(pointer, text(this.sql), names.map(text))), names };
    return this.#prepared.handle;
  }

  #rows(batch: Batch): unknown[][] {
    const [json, , count] = batch;
    if (count > 0 && (json !== this.#described.json || this.bigInts !== this.#described.bigInts)) {
      this.description = parseColumns(json);
      this.#described = { json, bigInts: this.bigInts, readers: cellReaders(this.description, this.bigInts) };
    }
    return readRows(batch, this.#described.readers);
  }
}
