// The conversion between JavaScript values and the JSON of the C library.

import { bytesOf, isBytes, isDate, kindOf } from "../../wasm/js/kinds.js";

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

/** The result of `cairn_columns`. */
export interface Columns extends Pick<RawResult, "columns" | "types"> {
  oids: number[];
  sources: [table: number, column: number][];
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (kindOf(value) !== "Object") return false;
  // Each realm has its own Object.prototype.
  const prototype = Object.getPrototypeOf(value) as object | null;
  return prototype === null || (Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype, "isPrototypeOf"));
}

/** Replaces each lone surrogate with U+FFFD, as an encoder for UTF-8 does. */
export function wellFormed(text: string): string {
  return text.replace(/\p{Surrogate}/gu, "\ufffd");
}

/** Returns a value, followed by its description. Unless `isTyped`, the statement decides its type. */
export function encode(value: unknown, isTyped: boolean): string {
  return `${JSON.stringify(parameter(value), jsonValue)} ${JSON.stringify(describe(value, isTyped))}`;
}

/** Returns a value in PostgreSQL's text format for this type. */
export function toText(value: unknown, type: string): string {
  if (/^jsonb?$/.test(type)) return JSON.stringify(value);
  if (typeof value === "boolean" && type === "bool") return value ? "t" : "f";
  if (Array.isArray(value)) {
    const elementType = type.replace(/^_|\[\]$/, "");
    const element = (item: unknown) => {
      if (item === null) return "NULL";
      const text = toText(item, elementType);
      const isBare = Array.isArray(item) ? text.startsWith("{") : !/^(null)?$|[\s{},"\\]/i.test(text);
      return isBare ? text : `"${text.replace(/["\\]/g, "\\$&")}"`;
    };
    return `{${Array.from(value, element).join(",")}}`;
  }
  const plain = /^(date|time)$/.test(type) ? localTime(value) : parameter(value);
  return typeof plain === "string" ? plain : JSON.stringify(plain);
}

function jsonValue(_key: string, value: unknown): unknown {
  if (typeof value === "string") return wellFormed(value);
  if (!isPlainObject(value) || Object.keys(value).every((key) => key === wellFormed(key))) return value;
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [wellFormed(key), member]));
}

function describe(value: unknown, isTyped: boolean): unknown {
  const elements = Array.isArray(value) ? (value as unknown[]).flat(6).filter((element) => element !== null) : [value];
  const type = isTyped ? typeOf(elements) : "unknown";
  if (!elements.some(isDate)) return type;
  return { type, local: localTime(value), local_for: ["date", "time"] };
}

/** Returns the common SQL type of values, or null if their JSON shows it. */
function typeOf(values: unknown[]): string | null {
  if (values.every((value) => Number.isFinite(value))) return null;
  if (values.every((value) => typeof value === "number")) return "float8";
  if (values.every(isDate)) return "timestamptz";
  if (values.every(isBytes)) return "bytea";
  if (!values.every((value) => typeof value === "bigint" || typeof value === "number")) return null;
  const fits = (value: bigint | number) =>
    typeof value === "bigint" ? BigInt.asIntN(64, value) === value : Number.isSafeInteger(value);
  return values.every(fits) ? "int8" : "numeric";
}

/** Returns a `Date` as local time, for its calendar day or its time of day. */
function localTime(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(localTime);
  if (!isDate(value)) return parameter(value);
  const shifted = new Date(0);
  shifted.setUTCFullYear(value.getFullYear(), value.getMonth(), value.getDate());
  shifted.setUTCHours(value.getHours(), value.getMinutes(), value.getSeconds(), value.getMilliseconds());
  return shifted.toISOString().slice(0, -1).replace("T", " ");
}

function parameter(value: unknown): unknown {
  if (typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) return String(value);
  if (typeof value === "string") return wellFormed(value);
  if (value === null || ["number", "boolean"].includes(typeof value) || isPlainObject(value)) return value;
  if (Array.isArray(value)) return Array.from(value, parameter);
  const bytes = isBytes(value) && bytesOf(value);
  if (bytes) return `\\x${Buffer.from(bytes).toString("hex")}`;
  if (isDate(value)) return value.toISOString();
  if (typeof value === "object" && "toJSON" in value) return value;
  throw new TypeError(`cannot send a parameter of type ${kindOf(value)}`);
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

/** Returns the conversion of a type's values, if they need one. With `bigInts`, every integer becomes a `bigint`. */
export function decoder(type: string, bigInts = false): ((value: unknown) => unknown) | undefined {
  const element = type.replace(/^_/, "");
  const isBig = bigInts && /^int[248]$/.test(element);
  const converter = isBig ? BigInt : CONVERTERS.get(element);
  if (!converter) return undefined;
  const convert = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(convert);
    return typeof value === "string" || (isBig && value !== null) ? converter(value as string) : value;
  };
  return convert;
}

/** Converts the rows in place. */
export function decode({ types, rows }: RawResult): unknown[][] {
  for (const [position, type] of types.entries()) {
    const convert = decoder(type);
    if (convert) for (const row of rows) row[position] = convert(row[position]);
  }
  return rows;
}

export function toObject(columns: string[], row: unknown[]): Row {
  // An assignment would mistake a column named __proto__ for the prototype.
  if (columns.includes("__proto__")) return Object.fromEntries(columns.map((name, position) => [name, row[position]]));
  const object: Row = {};
  columns.forEach((name, position) => (object[name] = row[position]));
  return object;
}
