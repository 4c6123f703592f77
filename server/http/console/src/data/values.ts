// The text and the numeric value of result cells.

const NUMERIC_TYPES = new Set(["int2", "int4", "int8", "float4", "float8", "numeric"]);
const TIME_TYPES = new Set(["date", "timestamp", "timestamptz"]);

export const isNumeric = (type = "") => NUMERIC_TYPES.has(type);
export const isTime = (type = "") => TIME_TYPES.has(type);

/** Parses JSON. A number whose digits a double would change keeps its text, if the browser has `JSON.rawJSON`. */
export function parseExactly(json: string): unknown {
  const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };
  if (!rawJSON) return JSON.parse(json);
  return JSON.parse(json, (_key, value: unknown, context?: { source?: string }) =>
    typeof value === "number" && context?.source && context.source !== String(value) ? rawJSON(context.source) : value,
  );
}

/** Returns the text of a cell, or null for NULL. Arrays and JSON values appear as JSON. */
export function cellText(value: unknown, type = ""): string | null {
  if (value === null || value === undefined) return null;
  return typeof value === "string" && type !== "json" && type !== "jsonb" ? value : JSON.stringify(value);
}

/** Returns a cell's position on an axis: its number, or its time in seconds. Null if it has no finite one. */
export function cellNumber(value: unknown, type = ""): number | null {
  const text = cellText(value, type);
  if (text === null) return null;
  const number = isTime(type) ? Date.parse(isoTime(text)) / 1000 : Number(text);
  return Number.isFinite(number) ? number : null;
}

/** Converts PostgreSQL's ISO style to the format of `Date.parse`. A value without a zone is in the browser's zone. */
function isoTime(text: string): string {
  return text.includes(" ") ? text.replace(" ", "T").replace(/([+-]\d\d)$/, "$1:00") : `${text}T00:00:00`;
}

export function quoteIdentifier(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

export function quoteLiteral(text: string): string {
  return `${text.includes("\\") ? "E" : ""}'${text.replace(/['\\]/g, "$&$&")}'`;
}
