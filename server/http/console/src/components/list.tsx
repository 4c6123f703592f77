// A card with the rows of a periodic query, which the user can filter.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Polled } from "../data/poll";
import { Card, matches, Search } from "./basics";
import { type Column, DataTable } from "./data-table";
import { Empty, Loaded } from "./states";

interface Props<Row> {
  title: string;
  note?: string;
  from: Polled<Row[]>;
  columns: Column<Row>[];
  actions?: ComponentChildren;
}

export function List<Row>({ title, note, from, columns, actions }: Props<Row>) {
  const [search, setSearch] = useState("");
  const noun = title.toLowerCase();
  const rows = (from.data ?? []).filter((row) => matches(search, ...columns.map((it) => it.value?.(row) ?? null)));
  return (
    <Loaded from={from}>
      {() => (
        <Card
          title={title}
          note={note}
          actions={
            <>
              {actions}
              <Search label={`Filter ${noun}`} value={search} onInput={setSearch} />
            </>
          }
        >
          {rows.length > 0 ? (
            <DataTable label={title} columns={columns} rows={rows} />
          ) : (
            <Empty icon="search" title={`No ${noun}`} />
          )}
        </Card>
      )}
    </Loaded>
  );
}
