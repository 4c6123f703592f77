// Health, current figures and live charts.

import { useMemo, useState } from "preact/hooks";
import { Card, Segments } from "../components/basics";
import { LineChart } from "../components/line-chart";
import { Empty, ErrorNote, Loaded } from "../components/states";
import type { Cluster } from "../data/cluster";
import { type Format, formatBytes, formatCompact, formatCount, formatSeconds } from "../data/format";
import { HISTORY_SECONDS, type Metrics, type Point } from "../data/metrics";
import type { Polled } from "../data/poll";
import { HealthSummary } from "./health";

interface Chart {
  title: string;
  note: string;
  format: Format;
  series: Record<string, keyof Point>;
  /** Shown while there are no values. */
  idle?: string;
}

const CHARTS: Chart[] = [
  {
    title: "Throughput",
    note: "per second",
    format: formatCompact,
    series: { Statements: "statements", Commits: "commits", Rollbacks: "aborts" },
  },
  { title: "Latency", note: "of statements", format: formatSeconds, series: { p99: "p99", p95: "p95", p50: "p50" } },
  {
    title: "Memory",
    note: "of the process and its engines",
    format: formatBytes,
    series: { Resident: "resident", memtx: "memtx", vinyl: "vinyl" },
  },
  {
    title: "WAL latency",
    note: "of one write and sync",
    format: formatSeconds,
    series: { p99: "syncP99", p50: "syncP50" },
    idle: "No WAL writes in this period",
  },
];

const RANGES: [number, string][] = [
  [60, "1 min"],
  [300, "5 min"],
  [HISTORY_SECONDS, "30 min"],
];

function MetricChart({ chart, points }: { chart: Chart; points: Point[] }) {
  const { title, note, format, idle } = chart;
  const { x, series } = useMemo(
    () => ({
      x: points.map((point) => point.time),
      series: Object.entries(chart.series).map(([label, key]) => ({ label, values: points.map((it) => it[key]) })),
    }),
    [chart, points],
  );
  const hasValues = series.some(({ values }) => values.some((value) => value !== null));
  return (
    <Card title={title} note={note}>
      <div class="chart-area">
        {hasValues ? (
          <LineChart
            {...{ x, series, format }}
            label={title}
            xKind="clock"
            xSpanMin={56}
            isBinary={format === formatBytes}
            height={176}
          />
        ) : (
          <Empty icon="overview" title={(points.length > 1 && idle) || "Collecting data…"} />
        )}
      </div>
    </Card>
  );
}

function Figure({ name, value, note }: { name: string; value: string; note: string }) {
  return (
    <div class="card">
      <dt>{name}</dt>
      <dd>
        <strong>{value}</strong>
        <small>{note}</small>
      </dd>
    </div>
  );
}

export function Overview({ cluster, metrics }: { cluster: Polled<Cluster>; metrics: Metrics }) {
  const [range, setRange] = useState(300);
  const last = metrics.points.at(-1);
  const points = useMemo(
    () => metrics.points.filter((point) => point.time >= (last?.time ?? 0) - range),
    [metrics.points, last, range],
  );
  return (
    <Loaded from={cluster}>
      {(data) => (
        <>
          {!cluster.error && <HealthSummary cluster={data} />}
          {metrics.error && !cluster.error && <ErrorNote error={metrics.error}>The charts are outdated.</ErrorNote>}
          <dl class="figures">
            <Figure name="Statements" value={formatCompact(last?.statements)} note="per second" />
            <Figure name="Latency, p99" value={formatSeconds(last?.p99)} note={`median ${formatSeconds(last?.p50)}`} />
            <Figure
              name="Connections"
              value={formatCount(last?.connections)}
              note={`of ${formatCount(last?.connectionsMax)}`}
            />
            <Figure name="Memory" value={formatBytes(last?.resident)} note={`${formatBytes(last?.memtx)} in memtx`} />
            <Figure name="Leader" value={metrics.instance ?? "–"} note={`up ${formatSeconds(last?.uptime)}`} />
          </dl>
          <div class="toolbar">
            <span class="muted grow">Measured on the leader since you signed in.</span>
            <Segments label="Period" options={RANGES} value={range} onChange={setRange} />
          </div>
          <div class="charts">
            {CHARTS.map((chart) => (
              <MetricChart key={chart.title} chart={chart} points={points} />
            ))}
          </div>
        </>
      )}
    </Loaded>
  );
}
