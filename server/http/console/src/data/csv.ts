// CSV export and import (RFC 4180). No exported field is a formula when a spreadsheet opens the file.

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

/** Returns the records of a file. As in COPY, an empty field without quotes is NULL. */
export function parseCsv(text: string): (string | null)[][] {
  const pattern = /(?:"([^"]*(?:""[^"]*)*)"|([^",\r\n]*))(,|\r?\n|$)/y;
  const records: (string | null)[][] = [];
  let record: (string | null)[] = [];
  while (pattern.lastIndex < text.length || record.length > 0) {
    const match = pattern.exec(text);
    if (!match) throw new Error(`record ${records.length + 1} has a misplaced quote or carriage return`);
    record.push(match[1]?.replaceAll('""', '"') ?? (match[2] || null));
    if (match[3] === ",") continue;
    const width = records[0]?.length ?? record.length;
    if (record.length !== width) throw new Error(`record ${records.length + 1} does not have ${width} fields`);
    records.push(record);
    record = [];
  }
  return records;
}
