// The history behind the charts. The server exposes cumulative counters; the console derives rates and quantiles from
// the difference between two readings.

import { useEffect, useState } from "preact/hooks";
import { type Load, usePoll } from "./poll";

export const HISTORY_SECONDS = 30 * 60;
/** A longer time between two readings is an outage, and leaves a gap in the charts. */
const GAP_SECONDS = 90;

export interface Sample {
  name: string;
  labels: Record<string, string>;
  value: number;
}

export interface Reading {
  /** The instance that the samples describe, and its clock in seconds. */
  instance: string;
  clock: number;
  samples: Sample[];
}

/** The values at one time. One that is unknown or does not apply is null. */
export type Point = ReturnType<typeof pointOf> & { time: number };

const loadReading: Load<Reading | undefined> = async (client, signal) => {
  const sql = `SELECT pico_instance_name() AS instance, extract(epoch FROM clock_timestamp())::float8 AS clock,
    (SELECT coalesce(json_agg(m), '[]') FROM cairn_metric m) AS samples`;
  return (await client.select<Reading>(sql, [], signal))[0];
};

/** Sums the samples of a metric, optionally only those of one engine. */
function total({ samples }: Reading, name: string, engine?: string): number | null {
  const found = samples.filter((it) => it.name === name && (engine === undefined || it.labels.engine === engine));
  return found.length > 0 ? found.reduce((sum, it) => sum + it.value, 0) : null;
}

function rate(now: Reading, before: Reading | undefined, name: string): number | null {
  const [end, start] = [total(now, name), before ? total(before, name) : null];
  return before && end !== null && start !== null && end >= start ? (end - start) / (now.clock - before.clock) : null;
}

/** Estimates a quantile of the observations between two readings, by interpolating within a histogram bucket. */
function quantile(now: Reading, before: Reading | undefined, name: string, fraction: number): number | null {
  if (!before) return null;
  const bucketsOf = ({ samples }: Reading) => samples.filter((it) => it.name === `${name}_bucket`);
  const earlier = new Map(bucketsOf(before).map((it) => [it.labels.le, it.value]));
  const buckets = bucketsOf(now)
    .map(({ labels: { le }, value }) => ({
      bound: le === "+Inf" ? Infinity : Number(le),
      count: value - (earlier.get(le) ?? 0),
    }))
    .sort((a, b) => a.bound - b.bound);
  const rank = fraction * (buckets.at(-1)?.count ?? 0);
  if (rank <= 0) return null;
  let lower = { bound: 0, count: 0 };
  for (const upper of buckets) {
    if (upper.count >= rank && upper.bound !== Infinity) {
      return lower.bound + ((upper.bound - lower.bound) * (rank - lower.count)) / (upper.count - lower.count);
    }
    if (upper.bound !== Infinity) lower = upper;
  }
  return lower.bound;
}

/** Returns whether the counters of `now` continue those of `before`, which a failover or a restart prevents. */
function continues(now: Reading, before: Reading): boolean {
  const elapsed = now.clock - before.clock;
  const uptime = total(now, "cairn_uptime_seconds") ?? Infinity;
  return now.instance === before.instance && elapsed > 0 && elapsed < GAP_SECONDS && uptime + 1 >= elapsed;
}

export function pointOf(now: Reading, previous?: Reading) {
  const before = previous && continues(now, previous) ? previous : undefined;
  return {
    statements: rate(now, before, "cairn_statement_seconds_count"),
    commits: rate(now, before, "cairn_commits_total"),
    aborts: rate(now, before, "cairn_aborts_total"),
    p50: quantile(now, before, "cairn_statement_seconds", 0.5),
    p95: quantile(now, before, "cairn_statement_seconds", 0.95),
    p99: quantile(now, before, "cairn_statement_seconds", 0.99),
    syncP50: quantile(now, before, "cairn_wal_sync_seconds", 0.5),
    syncP99: quantile(now, before, "cairn_wal_sync_seconds", 0.99),
    resident: total(now, "cairn_resident_memory_bytes"),
    memtx: total(now, "cairn_engine_memory_bytes", "memtx"),
    vinyl: total(now, "cairn_engine_memory_bytes", "vinyl"),
    connections: total(now, "cairn_connections"),
    connectionsMax: total(now, "cairn_max_connections"),
    uptime: total(now, "cairn_uptime_seconds"),
  };
}

export interface Metrics {
  points: Point[];
  instance?: string;
  error?: Error;
}

/** Collects points for as long as the calling component is mounted. */
export function useMetrics(): Metrics {
  const { data: reading, error } = usePoll(loadReading, { inBackground: true });
  const [history, setHistory] = useState<{ points: Point[]; last?: Reading }>({ points: [] });
  useEffect(() => {
    if (!reading) return;
    const time = (performance.timeOrigin + performance.now()) / 1000;
    setHistory(({ points, last }) => ({
      points: [...points.filter((point) => point.time > time - HISTORY_SECONDS), { ...pointOf(reading, last), time }],
      last: reading,
    }));
  }, [reading]);
  return { points: history.points, instance: reading?.instance, error };
}
