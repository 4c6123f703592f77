// A line chart on uPlot. Its legend is text, and shows the values under the pointer or else the last ones.

import { useContext, useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { type Format, formatCompact, formatNumber } from "../data/format";
import { ThemeContext } from "../theme";

export const SERIES_MAX = 5;
const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);

export interface Series {
  label: string;
  values: (number | null)[];
}

interface Props {
  label: string;
  /** Ascending. Times are in seconds. */
  x: number[];
  series: Series[];
  xKind: "clock" | "date" | "number";
  /** The least extent of the x axis. */
  xSpanMin?: number;
  format: Format;
  axisFormat?: Format;
  /** Whether the ticks of the y axis are powers of two. */
  isBinary?: boolean;
  height: number;
}

const clockTime = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString("en-GB");
const X_FORMATS = {
  clock: clockTime,
  date: (seconds: number) => new Date(seconds * 1000).toLocaleString("sv"),
  number: formatNumber,
};

function optionsOf(props: Props, element: HTMLElement, onCursor: (index?: number) => void): uPlot.Options {
  const { series, xKind, xSpanMin, format, axisFormat = format, isBinary, height } = props;
  const style = getComputedStyle(element);
  const color = (name: string) => style.getPropertyValue(`--${name}`);
  const axis = { stroke: color("muted"), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  const xLabel = { clock: clockTime, number: formatCompact, date: undefined }[xKind];
  return {
    width: element.clientWidth,
    height,
    padding: [10, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: {
      x: {
        time: xKind !== "number",
        ...(xSpanMin && { range: (plot) => spanOf(plot.data[0], xSpanMin) }),
      },
      y: { range: (_, min, max) => (min || max ? [Math.min(min * 1.1, 0), Math.max(max * 1.1, 0)] : [0, 1]) },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        space: 90,
        size: xLabel ? 28 : 44,
        values: xLabel && ((_, at) => at.map(xLabel)),
      },
      {
        ...axis,
        grid: { stroke: color("border"), width: 1 },
        size: 66,
        space: 34,
        incrs: isBinary ? BINARY_STEPS : undefined,
        values: (_, at) => at.map((value) => axisFormat(value)),
      },
    ],
    series: [
      {},
      ...series.map((_, index) => ({
        stroke: color(`series-${index}`),
        fill: index === 0 ? `${color("series-0")}18` : undefined,
        width: 1.75,
        // A value between two gaps has no line, so it needs a point.
        points: { show: false, size: 4, fill: color(`series-${index}`), filter: isolatedValues },
      })),
    ],
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? undefined)] },
  };
}

function spanOf(x: ArrayLike<number>, spanMin: number): [number, number] {
  const last = x[x.length - 1] ?? 0;
  return [Math.min(x[0] ?? 0, last - spanMin), last];
}

function isolatedValues(plot: uPlot, series: number): number[] {
  const values = Array.from(plot.data[series] ?? []);
  const isKnown = (index: number) => typeof values[index] === "number";
  return [...values.keys()].filter((index) => isKnown(index) && !isKnown(index - 1) && !isKnown(index + 1));
}

export function LineChart(props: Props) {
  const { label, x, series, xKind, format } = props;
  const theme = useContext(ThemeContext);
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>();
  const [cursor, setCursor] = useState<number>();
  const data: uPlot.AlignedData = [x, ...series.map(({ values }) => values)];

  useEffect(() => {
    const element = container.current;
    if (!element) return;
    const created = new uPlot(optionsOf(props, element, setCursor), data, element);
    const observer = new ResizeObserver(() => {
      if (element.clientWidth > 0) created.setSize({ width: element.clientWidth, height: props.height });
    });
    observer.observe(element);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [theme, series.length, xKind]);
  useEffect(() => plot.current?.setData(data), [x, series]);

  const shown = cursor ?? x.length - 1;
  const shownX = x[shown];
  return (
    <figure class="chart" aria-label={label}>
      <div ref={container} style={{ height: `${props.height}px` }} />
      <figcaption>
        {series.map((one, index) => (
          <span key={index} class={`series series-${index}`}>
            {one.label} <strong>{format(one.values[shown])}</strong>
          </span>
        ))}
        {cursor !== undefined && shownX !== undefined && <span class="position">{X_FORMATS[xKind](shownX)}</span>}
      </figcaption>
    </figure>
  );
}
