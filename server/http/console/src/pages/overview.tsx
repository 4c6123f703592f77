// Health, current figures and charts of their history.

import { useMemo, useState } from "preact/hooks";
import { Card, Segments } from "../components/basics";
import { LineChart } from "../components/line-chart";
import { Empty, ErrorNote, Loaded } from "../components/states";
import type { Cluster } from "../data/cluster";
import { type Format, formatBytes, formatCompact, formatCount, formatPercent, formatSeconds } from "../data/format";
import { historyLoader, type Measure, type Point, SAMPLE_SECONDS } from "../data/metrics";
import { type Polled, usePoll } from "../data/poll";
import { HealthSummary } from "./health";

interface Chart {
  title: string;
  note: string;
  format: Format;
  series: Record<string, Measure>;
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
  {
    title: "Latency",
    note: "of statements",
    format: formatSeconds,
    series: { p99: "p99", p95: "p95", p50: "p50" },
    idle: "No statements in this period",
  },
  { title: "CPU", note: "100% is one core", format: formatPercent, series: { CPU: "cpu" } },
  {
    title: "Memory",
    note: "resident, and in the engines",
    format: formatBytes,
    series: { Resident: "resident_bytes", memtx: "memtx_bytes", vinyl: "vinyl_bytes" },
  },
  { title: "WAL writes", note: "per second", format: formatBytes, series: { Written: "wal_bytes" } },
  {
    title: "WAL latency",
    note: "of one write and sync",
    format: formatSeconds,
    series: { p99: "wal_p99", p50: "wal_p50" },
    idle: "No WAL writes in this period",
  },
];

const RANGES: [number, string][] = [
  [300, "5 min"],
  [3600, "1 hour"],
  [86_400, "1 day"],
];

function MetricChart({ chart, points }: { chart: Chart; points: Point[] }) {
  const { title, note, format, idle } = chart;
  const { x, series } = useMemo(
    () => ({
      x: points.map((point) => point.time),
      series: Object.entries(chart.series).map(([label, key]) => ({
        label,
        values: points.map((it) => it[key] ?? null),
      })),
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

export function Overview({ cluster }: { cluster: Polled<Cluster> }) {
  const [range, setRange] = useState(300);
  const [instance, setInstance] = useState("");
  const load = useMemo(() => historyLoader(range, instance), [range, instance]);
  const metrics = usePoll(load, { intervalMs: SAMPLE_SECONDS * 1000 });
  const points = metrics.data ?? [];
  const last = points.at(-1);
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
              note={`of ${formatCount(last?.max_connections)}`}
            />
            <Figure
              name="Memory"
              value={formatBytes(last?.resident_bytes)}
              note={`${formatBytes(last?.memtx_bytes)} in memtx`}
            />
            <Figure name="CPU" value={formatPercent(last?.cpu)} note="of one core" />
          </dl>
          <div class="toolbar">
            <select aria-label="Instance" value={instance} onChange={(event) => setInstance(event.currentTarget.value)}>
              <option value="">All instances</option>
              {data.instances.map(({ name }) => (
                <option key={name}>{name}</option>
              ))}
            </select>
            <span class="muted grow">
              {!instance && data.instances.length > 1 && "Totals, and the latency of the slowest instance."}
            </span>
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
