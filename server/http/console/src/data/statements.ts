// The statements of all instances, from the view cairn_stat_statements.

import type { Load } from "./poll";

const STATEMENTS_MAX = 500;

/** Why a statement leaves its shard: the view's column, a label, and an explanation. */
export const REASONS = [
  ["other_shard", "other shard", "Its rows are on another shard than the session. A shard-aware driver avoids this."],
  ["several_shards", "several shards", "Its conditions do not restrict the distribution key to one shard."],
  ["moved_rows", "moves rows", "No shard can run it alone, as in a join on other columns than the distribution key."],
  ["two_phase", "two-phase commit", "Its transaction wrote to several shards."],
] as const;

/** Times are in seconds. The percentiles are those of the slowest instance. */
export interface Statement extends Record<(typeof REASONS)[number][0], number> {
  key: string | null;
  query: string;
  role: string | null;
  database: string | null;
  calls: number;
  rows: number;
  retried: number;
  total: number;
  mean: number;
  max: number;
  p50: number;
  p95: number;
  p99: number;
}

export const reasonsOf = (statement: Statement) => REASONS.filter(([column]) => statement[column] > 0);

const COUNTS = ["calls", "rows", "retried", ...REASONS.map(([column]) => column)];

export const loadStatements: Load<Statement[]> = (client, signal) =>
  client.select<Statement>(
    `SELECT queryid || ' ' || userid || ' ' || dbid AS key, rolname AS role, datname AS database, max(query) AS query,
        sum(total_exec_time) / 1000 AS total, sum(total_exec_time) / sum(calls)::float8 / 1000 AS mean,
        ${COUNTS.map((name) => `sum(${name})::float8 AS ${name}`).join(", ")},
        ${["max", "p50", "p95", "p99"].map((name) => `max(${name}_exec_time) / 1000 AS ${name}`).join(", ")}
      FROM cairn_stat_statements LEFT JOIN pg_roles r ON r.oid = userid LEFT JOIN pg_database d ON d.oid = dbid
      GROUP BY 1, 2, 3 ORDER BY total DESC LIMIT ${STATEMENTS_MAX}`,
    [],
    signal,
  );
