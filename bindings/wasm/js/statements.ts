// Statements with JavaScript values as parameters and results.

import { failure } from "./error.js";
import type { BackendMessage } from "./protocol.js";
import type { Bytes } from "./server.js";
import type { RunOptions, Session } from "./session.js";
import { numberPlaceholders, redirectBlob } from "./sql-text.js";
import { type Conversions, type Parser, type Serializer, TypeMap } from "./types.js";

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- Programs for PGlite read columns without a cast.
export type Row<T = Record<string, any>> = T;

export interface QueryOptions extends Conversions, RunOptions {
  rowMode?: "array" | "object";
  /** The OIDs of the parameters' types. By default the statement determines them. */
  paramTypes?: number[];
}

export interface Results<T = Row> {
  rows: T[];
  fields: { name: string; dataTypeID: number }[];
  /** The number of rows that the statement has written or copied. */
  affectedRows?: number;
  command?: string;
  /** The number of rows returned or affected. */
  rowCount?: number;
  /** The output of `COPY ... TO '/dev/blob'`. */
  blob?: Blob;
}

export interface DescribeQueryResult {
  queryParams: { dataTypeID: number; serializer: Serializer }[];
  resultFields: { name: string; dataTypeID: number; parser: Parser }[];
}

const WRITES = ["INSERT", "UPDATE", "DELETE", "MERGE", "COPY"];
const [CACHED_TEXTS_MAX, CACHED_LENGTH_MAX] = [1000, 10_000];

type Primitive = string | number | bigint | boolean | null | undefined;

function isPrimitive(value: unknown): value is Primitive {
  return value === null || !["object", "function", "symbol"].includes(typeof value);
}

export class Statements {
  readonly #types: TypeMap;
  /** The statements without date parameters. Primitive values need no conversion for them, which saves a round trip. */
  readonly #plain = new Set<string>();

  constructor(
    private readonly session: Session,
    private readonly defaults: Conversions,
  ) {
    this.#types = new TypeMap(defaults, () => session.timeZone);
  }

  async query<T>(text: string, params: readonly unknown[], options: QueryOptions): Promise<Results<T>> {
    const sql = redirectBlob(params.length ? numberPlaceholders(text) : text);
    const isCustom = options.paramTypes ?? options.serializers ?? this.defaults.serializers;
    let values: (string | null)[];
    if ((!params.length || (!isCustom && this.#plain.has(sql))) && params.every(isPrimitive)) {
      values = params.map((value) => (value == null ? null : String(value)));
    } else {
      const { queryParams } = await this.describe(sql, options);
      if (queryParams.length !== params.length) {
        throw failure(
          "08P01",
          `the call supplies ${params.length} parameters, but the statement has ${queryParams.length}`,
        );
      }
      values = queryParams.map(({ serializer }, at) => (params[at] == null ? null : String(serializer(params[at]))));
      if (this.#plain.size === CACHED_TEXTS_MAX) this.#plain.clear();
      const isPlain = !isCustom && !queryParams.some((param) => this.#types.isDate(param.dataTypeID));
      if (isPlain && sql.length <= CACHED_LENGTH_MAX) this.#plain.add(sql);
    }
    const messages = await this.session.run(sql, options, (out) =>
      out.parse(sql, options.paramTypes ?? []).execute(values),
    );
    return (await this.#results<T>(messages, options))[0]!;
  }

  async exec(sql: string, options: QueryOptions): Promise<Results[]> {
    return this.#results(await this.session.run(redirectBlob(sql), options), options);
  }

  async describe(sql: string, options: QueryOptions): Promise<DescribeQueryResult> {
    const messages = await this.session.run(sql, { signal: options.signal }, (out) =>
      out
        .parse(sql, options.paramTypes ?? [])
        .begin("D")
        .string("S")
        .begin("S"),
    );
    const params = messages.find((message) => message.name === "parameterDescription")?.dataTypeIDs ?? [];
    const fields = messages.find((message) => message.name === "rowDescription")?.fields ?? [];
    const types = this.#types;
    for (const type of params.concat(fields.map((field) => field.dataTypeID))) {
      if (!types.known.has(type)) await this.#lookUp(type);
    }
    return {
      queryParams: params.map((dataTypeID) => ({ dataTypeID, serializer: types.serializer(dataTypeID, options) })),
      resultFields: fields.map(({ name, dataTypeID }) => ({
        name,
        dataTypeID,
        parser: types.parser(dataTypeID, options),
      })),
    };
  }

  /** Finds out whether a type is an array or a domain, and then looks up the type that it contains. */
  async #lookUp(type: number): Promise<void> {
    const sql = `SELECT a.typbasetype, e.oid, e.typdelim FROM pg_catalog.pg_type a
      LEFT JOIN pg_catalog.pg_type e ON e.oid = a.typelem AND e.typarray = a.oid WHERE a.oid = ${type}::oid`;
    const row = (await this.session.run(sql)).find((message) => message.name === "dataRow")?.fields;
    const [base, element] = [Number(row?.[0] ?? 0), Number(row?.[1] ?? 0)];
    if ((base || element) && !this.#types.known.has(base || element)) await this.#lookUp(base || element);
    this.#types.known.set(type, base ? { base } : element ? { element, delimiter: row![2]! } : null);
  }

  async #results<T>(messages: BackendMessage[], options: QueryOptions): Promise<Results<T>[]> {
    const all: Results<T>[] = [];
    let result: Results<T> = { rows: [], fields: [], affectedRows: 0 };
    let [parsers, copied]: [Parser[], Bytes[]] = [[], []];
    for (const message of messages) {
      if (message.name === "dataRow") {
        result.rows.push(toRow(message.fields, result.fields, parsers, options.rowMode === "array") as T);
      } else if (message.name === "rowDescription") {
        result.fields = message.fields.map(({ name, dataTypeID }) => ({ name, dataTypeID }));
        for (const { dataTypeID } of result.fields)
          if (!this.#types.known.has(dataTypeID)) await this.#lookUp(dataTypeID);
        parsers = result.fields.map((field) => this.#types.parser(field.dataTypeID, options));
      } else if (message.name === "copyData") {
        copied.push(message.chunk);
      } else if (message.name === "copyDone") {
        [result.blob, copied] = [new Blob(copied), []];
      } else if (message.name === "commandComplete") {
        const [, command, count] = /^(\S*).*?(\d*)$/.exec(message.text)!;
        result.command = command;
        if (count) result.rowCount = Number(count);
        if (WRITES.includes(command!)) result.affectedRows = result.rowCount;
        all.push(result);
        result = { rows: [], fields: [], affectedRows: 0 };
      }
    }
    return all.length ? all : [result];
  }
}

function toRow(texts: (string | null)[], fields: Results["fields"], parsers: Parser[], isArray: boolean): unknown {
  const row = (isArray ? [] : {}) as Record<string | number, unknown>;
  for (let at = 0; at < fields.length; at++) {
    const [text, { name, dataTypeID }] = [texts[at], fields[at]!];
    const value = text == null ? null : parsers[at]!(text, dataTypeID);
    if (isArray) row[at] = value;
    else if (name !== "__proto__") row[name] = value;
    else Object.defineProperty(row, name, { value, enumerable: true, writable: true, configurable: true });
  }
  return row;
}
