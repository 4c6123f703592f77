// Quantities as short text. An unknown value is a dash.

export type Format = (value: number | null | undefined) => string;

const significant = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 15 });

function format(known: (value: number) => string): Format {
  return (value) => (value === null || value === undefined ? "–" : known(value));
}

export const formatCount = format((count) => whole.format(count));
export const formatCompact = format((value) => compact.format(value));
export const formatNumber = format((value) => precise.format(value));

export const formatPercent = format((fraction) => `${whole.format(fraction * 100)}%`);
export const formatTime = format((seconds) => new Date(seconds * 1000).toLocaleString("sv"));

export const formatBytes = format((bytes) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${significant.format(bytes / 1024 ** power)} ${units[power]}`;
});

export const formatSeconds = format((seconds) => {
  if (seconds <= 0) return "0";
  if (seconds < 0.001) return `${significant.format(seconds * 1e6)} µs`;
  if (seconds < 1) return `${significant.format(seconds * 1e3)} ms`;
  if (seconds < 60) return `${significant.format(seconds)} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min ${Math.floor(seconds % 60)} s`;
  const hours = Math.floor(minutes / 60);
  return hours < 48 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} days`;
});

export function plural(count: number, noun: string, nouns = `${noun}s`): string {
  return `${formatCount(count)} ${count === 1 ? noun : nouns}`;
}

/** Shortens a text, because the browser takes long to lay out a very long one. */
export function clip(text: string, length = 2000): string {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}
