// CSV export (RFC 4180). No exported field is a formula when a spreadsheet opens the file.

import type { Result } from "./client";
import { cellText, isNumeric } from "./values";

const FORMULA = /^\s*[=+\-@＝＋－＠]|^[\t\r\n]/;
const NUMBER = /^-?\d+(\.\d+)?(e[+-]?\d+)?$/;

/** NULL is an empty field and the empty string is `""`, as in COPY. */
function field(text: string | null, type?: string): string {
  if (text === null) return "";
  if (isNumeric(type) && NUMBER.test(text)) return text;
  const safe = FORMULA.test(text) ? `'${text}` : text;
  // Spreadsheets in some locales also split at semicolons and tabs.
  return safe === "" || /[",;\t\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

export function toCsv({ columns, types, rows }: Pick<Result, "columns" | "types" | "rows">): string {
  const header = columns.map((name) => field(name));
  const lines = rows.map((row) => row.map((value, index) => field(cellText(value, types[index]), types[index])));
  return [header, ...lines].map((fields) => `${fields.join(",")}\r\n`).join("");
}
