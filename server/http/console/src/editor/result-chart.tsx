// A result as a chart: lines over a time or a number, and bars over anything else.

import { useMemo, useState } from "preact/hooks";
import { LineChart, SERIES_MAX } from "../components/line-chart";
import { Empty } from "../components/states";
import type { Result } from "../data/client";
import { clip, formatCompact, formatCount, formatNumber } from "../data/format";
import { cellNumber, cellText, isNumeric, isTime } from "../data/values";

const BARS_MAX = 50;

interface Props {
  result: Result;
  /** Column indexes. */
  x: number;
  ys: number[];
}

function Lines({ result: { columns, types, rows }, x, ys }: Props) {
  const data = useMemo(() => {
    const points = rows
      .map((row) => ({ row, at: cellNumber(row[x], types[x]) }))
      .filter((point): point is { row: unknown[]; at: number } => point.at !== null)
      .sort((a, b) => a.at - b.at);
    return {
      x: points.map(({ at }) => at),
      series: ys.map((y) => ({
        label: columns[y] ?? "",
        values: points.map(({ row }) => cellNumber(row[y], types[y])),
      })),
    };
  }, [rows, x, ys.join()]);
  const xKind = isTime(types[x]) ? "date" : "number";
  return (
    <LineChart {...data} label="Chart" xKind={xKind} format={formatNumber} axisFormat={formatCompact} height={300} />
  );
}

function Bars({ result: { columns, types, rows }, x, ys }: Props) {
  const shown = rows.slice(0, BARS_MAX);
  const size = (row: unknown[], y: number) => cellNumber(row[y], types[y]) ?? 0;
  const largest = Math.max(...shown.flatMap((row) => ys.map((y) => Math.abs(size(row, y))))) || 1;
  return (
    <figure class="chart" aria-label="Chart">
      <dl class="bars">
        {shown.map((row, position) => (
          <div key={position}>
            <dt>{clip(cellText(row[x], types[x]) ?? "NULL", 200)}</dt>
            <dd>
              {ys.map((y, index) => (
                <div key={y} class={`series-${index}`}>
                  <span
                    class={size(row, y) < 0 ? "bar negative" : "bar"}
                    style={{ width: `${(Math.abs(size(row, y)) / largest) * 80}%` }}
                  />
                  {clip(cellText(row[y], types[y]) ?? "NULL", 24)}
                </div>
              ))}
            </dd>
          </div>
        ))}
      </dl>
      <figcaption>
        {ys.map((y, index) => (
          <span key={y} class={`series series-${index}`}>
            {columns[y]}
          </span>
        ))}
        {rows.length > BARS_MAX && (
          <span class="position">
            The first {BARS_MAX} of {formatCount(rows.length)} rows
          </span>
        )}
      </figcaption>
    </figure>
  );
}

export function ResultChart({ result }: { result: Result }) {
  const { columns, types, rows } = result;
  const [x, setX] = useState(0);
  const [chosenY, setY] = useState(-1);
  const numeric = [...columns.keys()].filter((index) => index !== x && isNumeric(types[index]));
  const ys = numeric.includes(chosenY) ? [chosenY] : numeric.slice(0, SERIES_MAX);
  const Chart = isTime(types[x]) || isNumeric(types[x]) ? Lines : Bars;
  const option = (index: number) => (
    <option key={index} value={index}>
      {columns[index]}
    </option>
  );
  return (
    <>
      <div class="toolbar axes">
        <label class="inline">
          Show
          <select
            value={numeric.includes(chosenY) ? chosenY : -1}
            onChange={(event) => setY(Number(event.currentTarget.value))}
          >
            <option value={-1}>
              {numeric.length > SERIES_MAX ? `The first ${SERIES_MAX}` : "All"} numeric columns
            </option>
            {numeric.map(option)}
          </select>
        </label>
        <label class="inline">
          by
          <select value={x} onChange={(event) => setX(Number(event.currentTarget.value))}>
            {[...columns.keys()].map(option)}
          </select>
        </label>
      </div>
      {ys.length > 0 && rows.length > 0 ? (
        <Chart result={result} x={x} ys={ys} />
      ) : (
        <Empty icon="overview" title="Nothing to draw">
          A chart needs rows with a column for the axis and another, numeric column.
        </Empty>
      )}
    </>
  );
}
