// The conversion between JavaScript values and the JSON of the C library.

/** Configuration keys, such as `{ "instance.memtx.memory": "1G" }`. */
export type Options = Readonly<Record<string, string | number | boolean>>;

/** An array fills `$1` or `?` placeholders, and an object fills `:name`, `@name` or `$name`. */
export type Parameters = readonly unknown[] | Readonly<Record<string, unknown>>;

/** A row, by column name. */
export type Row = Record<string, unknown>;

/** A result of the C library. */
export interface RawResult {
  columns: string[];
  types: string[];
  rows: unknown[][];
  command: string;
  row_count: number;
  notices?: string[];
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && [Object.prototype, null].includes(Object.getPrototypeOf(value) as object);
}

export function encode(parameters: Parameters): string {
  if (Array.isArray(parameters)) return JSON.stringify(Array.from(parameters, parameter));
  if (!isPlainObject(parameters)) throw new TypeError("parameters must be an array or a plain object");
  // As in better-sqlite3, a member that the statement does not use may be undefined.
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  return JSON.stringify(Object.fromEntries(given.map(([name, value]) => [name, parameter(value)])));
}

function parameter(value: unknown): unknown {
  if (typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) return String(value);
  if (value === null || ["string", "number", "boolean"].includes(typeof value) || isPlainObject(value)) return value;
  if (Array.isArray(value)) return Array.from(value, parameter);
  if (value instanceof Uint8Array) return `\\x${Buffer.from(value).toString("hex")}`;
  if (value instanceof Date) return value.toISOString();
  if (typeof value === "object" && "toJSON" in value) return value;
  throw new TypeError(`cannot send a parameter of type ${Object.prototype.toString.call(value).slice(8, -1)}`);
}

function timestamp(text: string): Date | string {
  const parts = /^(\d{4}-\d\d-\d\d) ([\d:.]+)([+-])(\d\d)(?::(\d\d))?(?::(\d\d))?$/.exec(text);
  if (!parts) return text;
  const offset = Number(parts[4]) * 3600 + Number(parts[5] ?? 0) * 60 + Number(parts[6] ?? 0);
  return new Date(Date.parse(`${parts[1]}T${parts[2]}Z`) + (parts[3] === "+" ? -offset : offset) * 1000);
}

/** By type name, the conversion of a value that arrives as a string. */
const CONVERTERS = new Map<string, (text: string) => unknown>([
  ["bytea", (text) => (text.startsWith("\\x") ? Buffer.from(text.slice(2), "hex") : text)],
  ["float4", Number],
  ["float8", Number],
  ["int8", BigInt],
  ["timestamptz", timestamp],
]);

/** Converts the rows in place. With `bigInts`, every integer becomes a `bigint`. */
export function decode({ types, rows }: RawResult, bigInts = false): unknown[][] {
  for (const [position, type] of types.entries()) {
    const element = type.replace(/^_/, "");
    const isBig = bigInts && /^int[248]$/.test(element);
    const converter = isBig ? BigInt : CONVERTERS.get(element);
    if (!converter) continue;
    const convert = (value: unknown): unknown => {
      if (Array.isArray(value)) return value.map(convert);
      return typeof value === "string" || (isBig && value !== null) ? converter(value as string) : value;
    };
    for (const row of rows) row[position] = convert(row[position]);
  }
  return rows;
}

export function toObject(columns: string[], row: unknown[]): Row {
  // An assignment would mistake a column named __proto__ for the prototype.
  return Object.fromEntries(columns.map((name, position) => [name, row[position]]));
}
