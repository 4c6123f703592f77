// The client of `POST /v1/query`.

import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { parseExactly } from "./values";

/** Starts each statement that the console sends on its own behalf. */
export const MARKER = "/* cairn console */";

/** The server truncates a longer result of the user's statement, and also one that is too large. */
const ROWS_MAX = 1_000_000;

export interface BoundStatement {
  sql: string;
  params?: unknown[];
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

export class Client {
  /** `onRejected` is called if the server refuses the credentials. */
  constructor(
    readonly login: Login,
    private readonly onRejected?: (error: Error) => void,
  ) {}

  /** Runs one of the console's own queries, and returns each row as an object. */
  async select<Row>(sql: string, params: unknown[] = [], signal?: AbortSignal): Promise<Row[]> {
    // A user's statement can raise any SQLSTATE, so only these queries tell that the login has failed.
    const json = await this.post({ sql: `${MARKER} ${sql}`, params }, signal).catch((error: unknown) => {
      if (error instanceof QueryError && error.fields.code?.startsWith("28")) this.onRejected?.(error);
      throw error;
    });
    const { columns, rows } = JSON.parse(json) as Result;
    return rows.map((row) => Object.fromEntries(columns.map((name, index) => [name, row[index]])) as Row);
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

  private async post(body: object, signal?: AbortSignal): Promise<string> {
    const { user, password, database } = this.login;
    const credentials = Array.from(new TextEncoder().encode(`${user}:${password}`), (byte) =>
      String.fromCharCode(byte),
    );
    let response: Response, text: string;
    try {
      response = await fetch("v1/query", {
        method: "POST",
        headers: { authorization: `Basic ${btoa(credentials.join(""))}`, "content-type": "application/json" },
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
