// The history of the instances' load, which the server keeps in cairn_metric_history.

import type { Load } from "./poll";

/** The server samples every five seconds for the last hour, and every minute for the last day. */
export const SAMPLE_SECONDS = 5;
const stepOf = (period: number) => (period > 3600 ? 60 : SAMPLE_SECONDS);

const SUMMED = [
  "statements",
  "commits",
  "aborts",
  "wal_bytes",
  "cpu",
  "resident_bytes",
  "memtx_bytes",
  "vinyl_bytes",
  "disk_bytes",
  "wal_since_checkpoint_bytes",
  "connections",
  "max_connections",
] as const;
/** Percentiles cannot be added up, so the cluster's is that of its slowest instance. */
const PERCENTILES = ["p50", "p95", "p99", "wal_p50", "wal_p99"] as const;

export type Measure = (typeof SUMMED | typeof PERCENTILES)[number];
export type Point = Partial<Record<Measure, number | null>> & { time: number };
export type InstanceLoad = Point & { instance: string; age: number; uptime: number; disk_free_bytes: number | null };

/** Inserts a point without values wherever samples are missing, so that a chart shows the gap. */
export function withGaps(points: Point[], step: number): Point[] {
  return points.flatMap((point, index) => {
    const previous = points[index - 1];
    return previous && point.time - previous.time > 2 * step ? [{ time: previous.time + step }, point] : [point];
  });
}

/** Loads the last `period` seconds of one instance, or of all if `instance` is empty. */
export function historyLoader(period: number, instance: string): Load<Point[]> {
  const columns = [...SUMMED.map((it) => `sum(${it}) AS ${it}`), ...PERCENTILES.map((it) => `max(${it}) AS ${it}`)];
  // The samples of other instances arrive with their next heartbeat.
  const sql = `SELECT extract(epoch FROM h.time)::float8 AS time, ${columns.join(", ")} FROM cairn_metric_history h
    WHERE seconds = $1 AND extract(epoch FROM now() - h.time) BETWEEN 2 AND $2 AND $3::text IN ('', instance)
    GROUP BY 1 ORDER BY 1`;
  const step = stepOf(period);
  return async (client, signal) => withGaps(await client.select<Point>(sql, [step, period, instance], signal), step);
}

/** Loads the last sample of each instance. */
export const loadInstanceLoads: Load<InstanceLoad[]> = (client, signal) =>
  client.select<InstanceLoad>(
    `SELECT DISTINCT ON (instance) instance, extract(epoch FROM h.time)::float8 AS time, uptime, disk_free_bytes,
        extract(epoch FROM now() - h.time)::float8 AS age, ${[...SUMMED, ...PERCENTILES].join(", ")}
      FROM cairn_metric_history h WHERE seconds = ${SAMPLE_SECONDS} ORDER BY instance, h.time DESC`,
    [],
    signal,
  );
