// Conversions between JavaScript values and PostgreSQL's text format. They follow PGlite.

import { failure } from "./error.js";
import { bytesOf, isBytes, isDate, kindOf } from "./kinds.js";
import { fromWallClock, toWallClock } from "./time-zone.js";

export type Parser = (text: string, type: number) => unknown;
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- A caller's serializer declares the type that it takes.
export type Serializer = (value: any) => string;

/** Custom conversions, by type OID. */
export interface Conversions {
  parsers?: Record<number, Parser>;
  serializers?: Record<number, Serializer>;
}

/** The OIDs of built-in types. */
const OIDS = {
  BOOL: 16,
  BYTEA: 17,
  CHAR: 18,
  NAME: 19,
  INT8: 20,
  INT2: 21,
  INT4: 23,
  REGPROC: 24,
  TEXT: 25,
  OID: 26,
  TID: 27,
  XID: 28,
  CID: 29,
  JSON: 114,
  XML: 142,
  PATH: 602,
  POLYGON: 604,
  CIDR: 650,
  FLOAT4: 700,
  FLOAT8: 701,
  CIRCLE: 718,
  MACADDR8: 774,
  MONEY: 790,
  MACADDR: 829,
  INET: 869,
  BPCHAR: 1042,
  VARCHAR: 1043,
  DATE: 1082,
  TIME: 1083,
  TIMESTAMP: 1114,
  TIMESTAMPTZ: 1184,
  INTERVAL: 1186,
  TIMETZ: 1266,
  BIT: 1560,
  VARBIT: 1562,
  NUMERIC: 1700,
  REFCURSOR: 1790,
  REGCLASS: 2205,
  REGTYPE: 2206,
  VOID: 2278,
  UUID: 2950,
  PG_LSN: 3220,
  TSVECTOR: 3614,
  TSQUERY: 3615,
  JSONB: 3802,
} as const;

const pad = (value: number, width = 2) => String(value).padStart(width, "0");

function parseInteger(text: string): number | bigint {
  return Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text);
}

function parseBytes(text: string): Uint8Array | string {
  if (!text.startsWith("\\x")) return text;
  const digit = (at: number) => (text.charCodeAt(at) & 15) + 9 * (text.charCodeAt(at) >> 6);
  return new Uint8Array(text.length / 2 - 1).map((_, at) => 16 * digit(2 * at + 2) + digit(2 * at + 3));
}

/** A `timestamp` is a time in `zone`, and a `date` is midnight in UTC. Text in another `DateStyle` stays text. */
function parseDate(text: string, zone = "UTC"): Date | number | string {
  if (text.endsWith("infinity")) return text.startsWith("-") ? -Infinity : Infinity;
  const parts = /^(\d{4,})(-\d\d-\d\d)(?: ([\d:.]+)(?:([+-])([\d:]+))?)?( BC)?$/.exec(text);
  if (!parts) return text;
  const [, digits, day, time, sign, offset = "0", era] = parts;
  const year = era ? 1 - Number(digits) : Number(digits);
  const iso = `${year < 0 ? "-" : "+"}${pad(Math.abs(year), 6)}${day}T${time ?? "00:00"}Z`;
  if (time && !sign) return new Date(fromWallClock(Date.parse(iso), zone));
  const seconds = offset.split(":").reduce((sum, part, at) => sum + Number(part) * 60 ** (2 - at), 0);
  return new Date(Date.parse(iso) + (sign === "-" ? seconds : -seconds) * 1000);
}

function serializeDate(value: unknown, zone = "UTC"): string {
  if (typeof value === "string" || value === Infinity || value === -Infinity) return String(value);
  const date = new Date(toWallClock(new Date(value as number).getTime(), zone));
  const year = date.getUTCFullYear();
  if (Number.isNaN(year)) throw failure("22007", "a parameter is not a valid date");
  return `${pad(year > 0 ? year : 1 - year, 4)}${date.toISOString().slice(-20)}${year > 0 ? "" : " BC"}`;
}

const parseUtcDate = (text: string) => parseDate(text);
const parseJson = (text: string): unknown => JSON.parse(text);

const PARSERS: Record<number, Parser> = {
  [OIDS.BOOL]: (text) => text === "t",
  [OIDS.BYTEA]: parseBytes,
  [OIDS.INT2]: Number,
  [OIDS.INT4]: Number,
  [OIDS.INT8]: parseInteger,
  [OIDS.OID]: Number,
  [OIDS.FLOAT4]: Number,
  [OIDS.FLOAT8]: Number,
  [OIDS.JSON]: parseJson,
  [OIDS.JSONB]: parseJson,
  [OIDS.DATE]: parseUtcDate,
  [OIDS.TIMESTAMP]: parseUtcDate,
  [OIDS.TIMESTAMPTZ]: parseUtcDate,
};

/** Fails for an object whose contents JSON would omit, such as a `Map` or a `Blob`. */
function jsonValue(_key: string, value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  if (ArrayBuffer.isView(value) && "length" in value) return Array.from(value as Uint8Array);
  const kind = kindOf(value);
  if (["Object", "String", "Number", "Boolean"].includes(kind) || Object.keys(value).length > 0) return value;
  throw failure("22023", `a parameter cannot contain an object of the class ${kind}`);
}

function serializeScalar(value: unknown, type: number, zone = "UTC"): string {
  if (PARSERS[type] === parseUtcDate) return serializeDate(value, type === OIDS.TIMESTAMP ? zone : "UTC");
  if (["string", "number", "bigint", "boolean"].includes(typeof value)) return String(value);
  if (typeof value !== "object") throw failure("22023", `a parameter cannot be a ${typeof value}`);
  if (PARSERS[type] === parseJson) return JSON.stringify(value, jsonValue);
  // For other types than bytea, an array such as a Float32Array stands for its numbers.
  const isNumbers = type !== OIDS.BYTEA && ArrayBuffer.isView(value) && !isBytes(value);
  const bytes = isNumbers ? undefined : bytesOf(value);
  if (bytes) return `\\x${Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
  if (type === OIDS.BYTEA) {
    const hint = "Pass a Uint8Array, another view or an ArrayBuffer.";
    throw failure("22023", `a parameter of type bytea cannot be an object of the class ${kindOf(value)}`, hint);
  }
  if (isDate(value)) return serializeDate(value);
  const text = isNumbers || Array.isArray(value) ? undefined : (value as { toString?: () => string }).toString?.();
  return text === undefined || /^\[object .*]$/.test(text) ? JSON.stringify(value, jsonValue) : text;
}

const SERIALIZERS: Readonly<Record<number, Serializer>> = Object.fromEntries(
  Object.values(OIDS).map((type) => [type, (value) => serializeScalar(value, type)]),
);

/** The OIDs of built-in types, and their conversions in a session whose time zone is UTC. */
export const types = {
  ...OIDS,
  parsers: {
    ...Object.fromEntries(Object.values(OIDS).map((type) => [type, String])),
    ...PARSERS,
  } as Readonly<Record<number, Parser>>,
  serializers: SERIALIZERS,
} as const;

function parseArray(text: string, delimiter: string, parse: (text: string) => unknown): unknown {
  const open: unknown[][] = [[]];
  // Explicit bounds precede the first brace.
  for (let at = text.indexOf("{"), end; at < text.length; at = end) {
    const [first, list] = [text[at], open.at(-1)!];
    end = at + 1;
    if (first === "{") list.push((open[open.length] = []));
    else if (first === "}") open.pop();
    else if (first === '"') {
      while (end < text.length && text[end] !== '"') end += text[end] === "\\" ? 2 : 1;
      list.push(parse(text.slice(at + 1, end++).replace(/\\(.)/gs, "$1")));
    } else if (first !== delimiter) {
      while (end < text.length && text[end] !== delimiter && text[end] !== "}") end++;
      list.push(text.slice(at, end) === "NULL" ? null : parse(text.slice(at, end)));
    }
  }
  return open[0]![0];
}

/** An array's elements, or a domain's base type. */
export type TypeForm = { element: number; delimiter: string } | { base: number };

/** The conversions of a session. */
export class TypeMap {
  /** The types that have been looked up, with `null` for those that are neither arrays nor domains. */
  readonly known = new Map<number, TypeForm | null>(Object.values(OIDS).map((type) => [type, null]));

  /** `zone` returns the session's `TimeZone`. */
  constructor(
    private readonly defaults: Conversions,
    private readonly zone: () => string,
  ) {}

  /** Returns whether the type reads a number as milliseconds since 1970. */
  isDate(type: number): boolean {
    const form = this.known.get(type);
    return form && "base" in form ? this.isDate(form.base) : PARSERS[type] === parseUtcDate;
  }

  parser(type: number, options: Conversions): Parser {
    const [own, form] = [options.parsers?.[type] ?? this.defaults.parsers?.[type], this.known.get(type)];
    if (own) return own;
    if (type === OIDS.TIMESTAMP) return (text) => parseDate(text, this.zone());
    if (!form || "base" in form) return PARSERS[type] ?? String;
    const parse = this.parser(form.element, options);
    return (text) => parseArray(text, form.delimiter, (element) => parse(element, form.element));
  }

  serializer(type: number, options: Conversions): Serializer {
    const [own, form] = [options.serializers?.[type] ?? this.defaults.serializers?.[type], this.known.get(type)];
    if (own || !form) return own ?? ((value) => serializeScalar(value, type, this.zone()));
    if ("base" in form) return this.serializer(form.base, options);
    const serialize = this.serializer(form.element, options);
    const list = (values: unknown[]): string => `{${Array.from(values, item).join(form.delimiter)}}`;
    const item = (value: unknown): string => {
      if (Array.isArray(value)) return list(value);
      return value == null ? "NULL" : `"${serialize(value).replace(/["\\]/g, "\\$&")}"`;
    };
    return (value: unknown) => (Array.isArray(value) ? list(value) : String(value));
  }
}
