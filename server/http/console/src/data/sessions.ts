// Sessions and locks, and the signals that end a statement or a session.

import { type Client, MARKER } from "./client";
import type { Load } from "./poll";

export const LOCKS_MAX = 1000;

/** A row of pg_stat_activity. Most fields are null if the role may not see them. */
export interface Session {
  pid: number;
  usename: string | null;
  datname: string | null;
  application_name: string | null;
  client: string | null;
  state: string | null;
  wait_event: string | null;
  query: string;
  query_start: string | null;
  /** The time since the statement began, or since the session became idle. */
  seconds: number | null;
  transaction_seconds: number | null;
  blocked_by: number[];
}

export interface Lock {
  pid: number | null;
  locktype: string;
  object: string | null;
  mode: string;
  granted: boolean;
}

export interface Activity {
  sessions: Session[];
  locks: Lock[];
}

/** Returns whether a session is idle in the HTTP listener's pool, or briefly runs one of the console's queries. */
function isConsoleNoise({ application_name, state, query, seconds }: Session): boolean {
  const isOwn = query.startsWith(MARKER) || query === "DISCARD ALL" || query === "";
  return application_name === "http" && (state === "idle" || (isOwn && (seconds ?? 0) < 1));
}

export const loadActivity: Load<Activity> = async (client, signal) => {
  const { sessions, locks } = await client.selectEach<Activity>(
    {
      sessions: `SELECT pid, usename, datname, application_name, host(client_addr) AS client, state, wait_event,
          coalesce(query, '') AS query, query_start::text, pg_blocking_pids(pid) AS blocked_by,
          extract(epoch FROM now() - CASE state WHEN 'active' THEN query_start ELSE state_change END)::float8
            AS seconds,
          extract(epoch FROM now() - xact_start)::float8 AS transaction_seconds
        FROM pg_stat_activity WHERE pid <> pg_backend_pid()`,
      locks: `SELECT pid, locktype, mode, granted,
          CASE WHEN datname = current_database() AND relation IS NOT NULL THEN relation::regclass::text
            ELSE coalesce(relation::text, transactionid::text, objid::text) END AS object
        FROM pg_locks LEFT JOIN pg_database d ON d.oid = database
        WHERE pid IS DISTINCT FROM pg_backend_pid() AND locktype <> 'virtualxid'
        ORDER BY granted, pid LIMIT ${LOCKS_MAX}`,
    },
    signal,
  );
  const noise = new Set<number | null>(sessions.filter(isConsoleNoise).map((session) => session.pid));
  return { sessions: sessions.filter(({ pid }) => !noise.has(pid)), locks: locks.filter(({ pid }) => !noise.has(pid)) };
};

/** Cancels the statement that `session` describes, but never a later one. Returns false if it has already ended. */
export async function cancelStatement(client: Client, { pid, query_start }: Session): Promise<boolean> {
  const sql = `SELECT pg_cancel_backend(pid) AS sent FROM pg_stat_activity
    WHERE pid = $1 AND query_start::text IS NOT DISTINCT FROM $2::text AND coalesce(state, 'active') = 'active'`;
  return (await client.select<{ sent: boolean }>(sql, [pid, query_start]))[0]?.sent ?? false;
}

/** Returns false if the session has already ended. */
export async function terminateSession(client: Client, { pid }: Session): Promise<boolean> {
  return (await client.select<{ sent: boolean }>("SELECT pg_terminate_backend($1) AS sent", [pid]))[0]?.sent ?? false;
}
