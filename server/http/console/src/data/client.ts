// The client of `POST /v1/query`.

import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { parseExactly } from "./values";

/** Starts each statement that the console sends on its own behalf. */
export const MARKER = "/* cairn console */";

/** The server truncates a longer result of the user's statement, and also one that is too large. */
const ROWS_MAX = 1_000_000;
/** In Base64, such a file still fits in a request. */
const CSV_BYTES_MAX = 10 << 20;

export interface BoundStatement {
  sql: string;
  params?: unknown[];
}

export const READ_ONLY: BoundStatement = { sql: `${MARKER} SET TRANSACTION READ ONLY` };
/** Otherwise another role's function or operator in `public` could be a closer match than a built-in one. */
const ONLY_BUILT_INS: BoundStatement = { sql: `${MARKER} SET LOCAL search_path = pg_catalog` };

export interface CsvRows {
  columns: string[];
  rows: (string | null)[][];
  notices: string[];
}

export interface Login {
  user: string;
  password: string;
  /** Empty for the server's default. */
  database: string;
}

export interface Result {
  columns: string[];
  types: string[];
  rows: unknown[][];
  command: string;
  row_count: number;
  notices?: string[];
}

interface ErrorFields {
  error: string;
  code?: string;
  detail?: string;
  hint?: string;
  /** The position of the error in its statement, in characters from 1. */
  position?: number;
  /** The index of the failed statement in a batch. */
  statement?: number;
}

/** An error of the server, or a failure to reach it. The latter has no SQLSTATE. */
export class QueryError extends Error {
  constructor(readonly fields: ErrorFields) {
    super(fields.error);
  }
}

export function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

function toObjects<Row>(result?: Result): Row[] {
  return (result?.rows ?? []).map(
    (row) => Object.fromEntries(row.map((value, at) => [result?.columns[at], value])) as Row,
  );
}

function toBase64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

export class Client {
  /** `onRejected` is called if the server refuses the credentials. */
  constructor(
    readonly login: Login,
    private readonly onRejected?: (error: Error) => void,
  ) {}

  /** Runs one of the console's own queries, and returns each row as an object. */
  async select<Row>(sql: string, params: unknown[] = [], signal?: AbortSignal): Promise<Row[]> {
    const statements = [READ_ONLY, ONLY_BUILT_INS, { sql: `${MARKER} ${sql}`, params }];
    // A user's statement can raise any SQLSTATE, so only these queries tell that the login has failed.
    const json = await this.post({ statements }, signal).catch((error: unknown) => {
      if (error instanceof QueryError && error.fields.code?.startsWith("28")) this.onRejected?.(error);
      throw error;
    });
    return toObjects((JSON.parse(json) as { results: Result[] }).results.at(-1));
  }

  /** Like `select`, without a transaction block and with the role's settings. The text must qualify every name. */
  async command<Row>(sql: string, signal?: AbortSignal): Promise<Row[]> {
    return toObjects(JSON.parse(await this.post({ sql: `${MARKER} ${sql}` }, signal)) as Result);
  }

  /** Runs several queries as one statement, which reads one snapshot and adds least to the server's statistics. */
  async selectEach<Lists>(queries: Record<keyof Lists, string>, signal?: AbortSignal): Promise<Lists> {
    const lists = Object.entries<string>(queries).map(
      ([name, sql]) => `(SELECT coalesce(json_agg(q), '[]') FROM (${sql}) q) AS "${name}"`,
    );
    const [row] = await this.select<Lists>(`SELECT ${lists.join(", ")}`, [], signal);
    return row as Lists;
  }

  /** Runs the user's statements. Several run as one transaction; a single one may be a command such as VACUUM. */
  async run(statements: string[], signal: AbortSignal): Promise<Result[]> {
    const body = statements.length === 1 ? { sql: statements[0] } : { statements: statements.map((sql) => ({ sql })) };
    const response = parseExactly(await this.post({ ...body, max_rows: ROWS_MAX }, signal)) as
      Result | { results: Result[] };
    return "results" in response ? response.results : [response];
  }

  /** Runs statements with parameters as one transaction, which reads the past if `asOf` is given. */
  async transaction(statements: BoundStatement[], asOf?: string, signal?: AbortSignal): Promise<Result[]> {
    const json = await this.post({ statements, as_of: asOf || undefined, max_rows: ROWS_MAX }, signal);
    return (parseExactly(json) as { results: Result[] }).results;
  }

  /** Runs statements that change a table's rows as one transaction. Its triggers and checks run as its owner. */
  async write(statements: BoundStatement[]): Promise<Result[]> {
    return (await this.transaction([{ sql: `${MARKER} SET LOCAL cairn.run_as_owner = on` }, ...statements])).slice(1);
  }

  /** Has the server's CSV reader split a file. `columns` are the name and the type category of each table column. */
  async readCsv(file: File, columns: [string, string][]): Promise<CsvRows> {
    if (file.size > CSV_BYTES_MAX) throw new Error(`${file.name} is larger than ${CSV_BYTES_MAX >> 20} MiB; use COPY`);
    const content = toBase64(new Uint8Array(await file.arrayBuffer()));
    return JSON.parse(await this.post({ name: file.name, content, columns }, undefined, "console/csv")) as CsvRows;
  }

  private async post(body: object, signal?: AbortSignal, path = "v1/query"): Promise<string> {
    const { user, password, database } = this.login;
    const credentials = toBase64(new TextEncoder().encode(`${user}:${password}`));
    let response: Response, text: string;
    try {
      response = await fetch(path, {
        method: "POST",
        headers: { authorization: `Basic ${credentials}`, "content-type": "application/json" },
        body: JSON.stringify({ ...body, database: database || undefined }),
        // Keeps the browser from showing its own login dialog, and from substituting cached credentials.
        credentials: "omit",
        signal,
      });
      text = await response.text();
    } catch {
      signal?.throwIfAborted();
      throw new QueryError({ error: `could not reach the instance at ${location.host}` });
    }
    if (response.ok) return text;
    const isJson = response.headers.get("content-type") === "application/json";
    throw new QueryError(isJson ? (JSON.parse(text) as ErrorFields) : { error: `HTTP ${response.status}` });
  }
}

export const ClientContext = createContext<Client | undefined>(undefined);

/** Returns the client of the signed-in role. */
export function useClient(): Client {
  const client = useContext(ClientContext);
  if (!client) throw new Error("no role is signed in");
  return client;
}
