// The difference between two results of a live query, whose rows have a unique key.

import { failure } from "./error.js";
import type { Results, Row } from "./statements.js";

/** An update has NULL in its unchanged columns, and a deletion in all but the key. `__after__` is the previous key. */
export type Change<T = Row> = T & {
  __op__: "INSERT" | "UPDATE" | "DELETE" | "RESET";
  __changed_columns__: string[];
  __after__: unknown;
};

/** Returns a text that is equal for equal values. JSON alone would confuse NaN with NULL, and refuse a bigint. */
function textOf(value: unknown): string {
  const isNumber = (part: unknown) => typeof part === "number" || typeof part === "bigint";
  return JSON.stringify(value, (_, part: unknown) =>
    isNumber(part) ? `n${part}` : typeof part === "string" ? `s${part}` : part,
  );
}

/** The rows of the last result, by key. */
export class KeyedRows {
  #rows = new Map<string, { row: Row; after: unknown }>();

  constructor(private readonly key: string) {}

  /** The rows in their order. A row that has not changed is the same object as before. */
  get rows(): Row[] {
    return Array.from(this.#rows.values(), ({ row }) => row);
  }

  /** Takes the next result, and returns the insertions, the deletions and the updates that lead to it. */
  update({ rows, fields }: Results): Change[] {
    const [{ key }, before, names] = [this, this.#rows, fields.map(({ name }) => name)];
    if (!names.includes(key)) throw failure("42703", `the query has no column "${key}"`);
    const nulls: Row = Object.fromEntries(["__after__", ...names].map((name) => [name, null]));
    const change = (__op__: Change["__op__"], values: Row, __changed_columns__: string[] = []) =>
      ({ ...nulls, ...values, __op__, __changed_columns__ }) as Change;
    const [next, inserts, updates] = [new Map<string, { row: Row; after: unknown }>(), [] as Change[], [] as Change[]];
    let after: unknown = null;
    for (const row of rows) {
      const id = textOf(row[key]);
      const old = before.get(id);
      if (next.has(id)) throw failure("23505", `the key "${key}" is not unique in the query's result`);
      const changed = names.filter((name) => !old || textOf(old.row[name]) !== textOf(row[name]));
      next.set(id, { row: old && changed.length === 0 ? old.row : row, after });
      const values: Row = { ...row, __after__: after };
      if (old && textOf(old.after) !== textOf(after)) changed.push("__after__");
      if (!old) inserts.push(change("INSERT", values));
      else if (changed.length > 0) {
        updates.push(
          change("UPDATE", Object.fromEntries([key, ...changed].map((name) => [name, values[name]])), changed),
        );
      }
      after = row[key];
    }
    const deleted = [...before].filter(([id]) => !next.has(id));
    this.#rows = next;
    return [...inserts, ...deleted.map(([, { row }]) => change("DELETE", { [key]: row[key] as unknown })), ...updates];
  }
}
