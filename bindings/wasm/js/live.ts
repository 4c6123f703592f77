// Live queries with PGlite's interface. A query runs again after each commit, of any session, that changes its tables.

import type { Connection } from "./connection.js";
import { type DatabaseError, failure } from "./error.js";
import type { Extension } from "./extensions.js";
import { type Change, KeyedRows } from "./live-changes.js";
import { channelsOf, subquery } from "./live-tables.js";
import type { Results, Row } from "./statements.js";

export type { Change };

type Params = readonly unknown[] | null | undefined;
type Callback<Value> = (value: Value) => void;

interface Window {
  offset?: number;
  limit?: number;
}

interface Options<Value> {
  query: string;
  params?: Params;
  callback?: Callback<Value>;
  /** Ends the live query. */
  signal?: AbortSignal;
}

export type LiveQueryResults<T = Row> = Results<T> & Window & { totalCount?: number };
export type LiveQueryOptions<T = Row> = Options<LiveQueryResults<T>> & Window;
export type LiveChangesOptions<T = Row> = Options<Change<T>[]> & { key: string };
export type LiveIncrementalQueryOptions<T = Row> = Options<LiveQueryResults<T>> & { key: string };

interface Subscription<Value> {
  subscribe: (callback: Callback<Value>) => void;
  /** Removes one callback, or all. The live query ends with the last. */
  unsubscribe: (callback?: Callback<Value>) => Promise<void>;
  refresh: () => Promise<void>;
}

export interface LiveQuery<T = Row> extends Subscription<LiveQueryResults<T>> {
  initialResults: LiveQueryResults<T>;
  refresh: (window?: Window) => Promise<void>;
}

export interface LiveChanges<T = Row> extends Subscription<Change<T>[]> {
  fields: Results["fields"];
  initialChanges: Change<T>[];
}

/** After these errors the session is closed, or it reconnects and the query runs again. */
const CONNECTION_ERRORS = ["08003", "08006", "57P01"];

/** Calls `load` now and after each change, and passes its results to the callbacks. Returns the first one too. */
async function watch<Value>(
  session: Connection,
  { query, params, callback, signal }: Options<Value>,
  load: () => Promise<Value>,
): Promise<[Value, Subscription<Value>]> {
  const callbacks = new Set(callback ? [callback] : []);
  const stops: (() => unknown)[] = [];
  let [hasEnded, isStale] = [false, false];
  /** The last run, and the one that waits for it. Changes share the run that has not started yet. */
  let [last, waiting]: [Promise<unknown>, Promise<void> | undefined] = [Promise.resolve(), undefined];

  const run = async () => {
    const value = await load();
    for (const own of [...callbacks]) own(value);
    return value;
  };
  const refresh = (): Promise<void> => {
    waiting ??= last.then(async () => {
      [waiting, isStale] = [undefined, callbacks.size === 0];
      if (!isStale) await run();
    });
    last = waiting.catch(() => undefined);
    return waiting;
  };
  const onChange = () => {
    if (waiting) return;
    refresh().catch((error: DatabaseError) => CONNECTION_ERRORS.includes(error.code) || console.error(error));
  };
  const subscribe = (own: Callback<Value>) => {
    if (hasEnded) throw failure("55000", "the live query has ended");
    callbacks.add(own);
    if (isStale) onChange();
  };
  const unsubscribe = async (own?: Callback<Value>) => {
    if (own) callbacks.delete(own);
    else callbacks.clear();
    if (callbacks.size > 0) return;
    hasEnded = true;
    for (const stop of stops.splice(0)) if (!session.closed) await stop();
  };

  // Listening starts before the first run, so that no change falls between the two.
  const first = channelsOf(session, query, Boolean(params?.length)).then(async (channels) => {
    for (const channel of channels) stops.push(await session.listen(channel, onChange));
    stops.push(session.onReconnect(onChange));
    if (signal?.aborted) callbacks.clear();
    return run();
  });
  last = first.catch(() => undefined);
  const initial = await first.catch((error: Error) => unsubscribe().then(() => Promise.reject(error)));
  if (signal?.aborted) await unsubscribe();
  else signal?.addEventListener("abort", () => void unsubscribe().catch(() => undefined), { once: true });
  return [initial, { subscribe, unsubscribe, refresh }];
}

function checkWindow({ offset, limit }: Window): void {
  if (![offset, limit].every((value) => Number.isSafeInteger(value) && value! >= 0)) {
    throw failure("22023", "offset and limit must both be integers that are not negative");
  }
}

/** The property `live` of a session. */
export class LiveNamespace {
  constructor(private readonly session: Connection) {}

  /** Passes the whole result to the callbacks, or only a window of it with the number of all rows. */
  async query<T = Row>(
    query: string | LiveQueryOptions<T>,
    params?: Params,
    callback?: Callback<LiveQueryResults<T>>,
  ): Promise<LiveQuery<T>> {
    const options: LiveQueryOptions<T> = typeof query === "string" ? { query, params, callback } : query;
    const values = [...(options.params ?? [])];
    const isWindowed = options.offset !== undefined || options.limit !== undefined;
    let window: Window = { offset: options.offset, limit: options.limit };
    if (isWindowed) checkWindow(window);
    const load = async (): Promise<LiveQueryResults<T>> => {
      if (!isWindowed) return this.session.query<T>(options.query, values);
      const [{ offset, limit }, from] = [window, subquery(options.query, values.length > 0)];
      const page = await this.session.query<T>(`SELECT * FROM ${from} LIMIT ${limit} OFFSET ${offset}`, values);
      const total = await this.session.query(`SELECT count(*) FROM ${from}`, values);
      return { ...page, offset, limit, totalCount: Number(total.rows[0]!.count) };
    };
    const [initialResults, subscription] = await watch(this.session, options, load);
    const refresh = async ({ offset = window.offset, limit = window.limit }: Window = {}) => {
      if (isWindowed) checkWindow({ offset, limit });
      else if ((offset ?? limit) !== undefined) throw failure("22023", "the live query has no offset and limit");
      window = { offset, limit };
      await subscription.refresh();
    };
    return { ...subscription, initialResults, refresh };
  }

  /** Passes the changed rows to the callbacks. `key` names a unique column. */
  async changes<T = Row>(
    query: string | LiveChangesOptions<T>,
    params?: Params,
    key = "",
    callback?: Callback<Change<T>[]>,
  ): Promise<LiveChanges<T>> {
    const options = typeof query === "string" ? { query, params, key, callback } : query;
    const [values, rows] = [[...(options.params ?? [])], new KeyedRows(options.key)];
    let fields: Results["fields"] = [];
    const [initialChanges, subscription] = await watch(this.session, options, async () => {
      const result = await this.session.query(options.query, values);
      fields = result.fields;
      return rows.update(result) as Change<T>[];
    });
    return { ...subscription, fields, initialChanges };
  }

  /** Like `query`, but a row that has not changed stays the same object. `key` names a unique column. */
  async incrementalQuery<T = Row>(
    query: string | LiveIncrementalQueryOptions<T>,
    params?: Params,
    key = "",
    callback?: Callback<LiveQueryResults<T>>,
  ): Promise<LiveQuery<T>> {
    const options = typeof query === "string" ? { query, params, key, callback } : query;
    const [values, rows] = [[...(options.params ?? [])], new KeyedRows(options.key)];
    const [initialResults, subscription] = await watch<LiveQueryResults<T>>(this.session, options, async () => {
      const result = await this.session.query(options.query, values);
      rows.update(result);
      return { rows: rows.rows as T[], fields: result.fields };
    });
    return { ...subscription, initialResults };
  }
}

export const live: Extension<LiveNamespace> = {
  name: "Live Queries",
  setup: (session: Connection) => Promise.resolve({ namespaceObj: new LiveNamespace(session) }),
};

export type PGliteWithLive = Connection & { live: LiveNamespace };
