// A sortable table. It renders one page of rows, so its cost does not grow with the result.

import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { type Format, formatCount } from "../data/format";
import { compareNames } from "../data/group";

const PAGE_ROWS = 100;

type SortKey = string | number | null;

export interface Column<Row> {
  title: string;
  /** A second line in the header. */
  note?: string;
  /** `number` aligns right and first sorts descending. `wide` takes the remaining width. */
  kind?: "number" | "wide" | "actions";
  /** The value to sort by. It is also the content if there is no `render`. */
  value?: (row: Row) => SortKey;
  render?: (row: Row) => ComponentChildren;
}

export function numberColumn<Row>(
  title: string,
  format: Format,
  value: (row: Row) => number | null | undefined,
): Column<Row> {
  return { title, kind: "number", value: (row) => value(row) ?? null, render: (row) => format(value(row)) };
}

interface Order {
  column: number;
  isDescending: boolean;
}

interface Props<Row> {
  label: string;
  columns: Column<Row>[];
  rows: Row[];
  /** Identifies a row across refreshes, so that its buttons keep the focus. */
  keyOf?: (row: Row) => string | number;
  /** The title of the column that the table is first sorted by. */
  sortBy?: string;
}

/** Sorts rows, with nulls last in either direction. */
function sorted<Row>(rows: Row[], value: (row: Row) => SortKey, isDescending: boolean): Row[] {
  const compare = (a: SortKey, b: SortKey) => {
    if (a === null || b === null) return Number(a === null) - Number(b === null);
    const order = typeof a === "number" && typeof b === "number" ? a - b : compareNames(String(a), String(b));
    return isDescending ? -order : order;
  };
  return rows
    .map((row) => ({ row, key: value(row) }))
    .sort((a, b) => compare(a.key, b.key))
    .map(({ row }) => row);
}

export function DataTable<Row>({ label, columns, rows, keyOf, sortBy }: Props<Row>) {
  const firstOrder = (column: number): Order => ({ column, isDescending: columns[column]?.kind === "number" });
  const [order, setOrder] = useState(() => firstOrder(columns.findIndex(({ title }) => title === sortBy)));
  const [wantedPage, setPage] = useState(0);
  const sortValue = columns[order.column]?.value;
  const ordered = useMemo(
    () => (sortValue ? sorted(rows, sortValue, order.isDescending) : rows),
    [rows, sortValue, order.isDescending],
  );
  const lastPage = Math.max(Math.ceil(rows.length / PAGE_ROWS) - 1, 0);
  const page = Math.min(wantedPage, lastPage);
  const visible = ordered.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS);
  const sort = (column: number) => {
    setOrder(column === order.column ? { column, isDescending: !order.isDescending } : firstOrder(column));
    setPage(0);
  };
  const direction = order.isDescending ? "descending" : "ascending";

  return (
    <>
      <div class="scroll">
        <table aria-label={label}>
          <thead>
            <tr>
              {columns.map(({ title, note, kind, value }, index) => (
                <th key={index} scope="col" class={kind} aria-sort={index === order.column ? direction : undefined}>
                  {value ? <button onClick={() => sort(index)}>{title}</button> : <span>{title}</span>}
                  {note && <small>{note}</small>}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {visible.map((row, position) => (
              <tr key={keyOf?.(row) ?? position}>
                {columns.map(({ kind, value, render }, index) => (
                  <td key={index} class={kind}>
                    {render ? render(row) : (value?.(row) ?? "–")}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {lastPage > 0 && (
        <footer class="pager">
          <span class="muted grow">
            Rows {formatCount(page * PAGE_ROWS + 1)} to {formatCount(page * PAGE_ROWS + visible.length)} of{" "}
            {formatCount(rows.length)}
          </span>
          <button disabled={page === 0} onClick={() => setPage(page - 1)}>
            Previous
          </button>
          <button disabled={page === lastPage} onClick={() => setPage(page + 1)}>
            Next
          </button>
        </footer>
      )}
    </>
  );
}
