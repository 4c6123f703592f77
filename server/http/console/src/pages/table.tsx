// One table: its rows, columns, indexes and DDL.

import { useMemo, useState } from "preact/hooks";
import { Badge, Card, Segments } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { StatementBlock } from "../components/statement";
import { Loaded } from "../components/states";
import { usePoll } from "../data/poll";
import { type Attribute, definitionOf, type Index, tableLoader } from "../data/table";
import { TableRows } from "./table-rows";

const VIEWS: [boolean, string][] = [
  [true, "Rows"],
  [false, "Definition"],
];

const ATTRIBUTE_COLUMNS: Column<Attribute>[] = [
  {
    title: "Column",
    render: (it) => (
      <>
        <strong>{it.name}</strong> {it.key_position && <Badge tone="accent">primary key</Badge>}
      </>
    ),
  },
  { title: "Type", value: (it) => it.type },
  { title: "Nullable", value: (it) => (it.not_null ? "no" : "yes") },
  { title: "Default", kind: "wide", value: (it) => it.default_clause?.replace(/^DEFAULT /, "") ?? null },
];

const INDEX_COLUMNS: Column<Index>[] = [
  { title: "Index", value: (it) => it.name },
  { title: "Definition", kind: "wide", render: (it) => <code class="wrap">{it.definition}</code> },
];

export function TablePage({ oid, onEdit }: { oid: number; onEdit: (sql: string) => void }) {
  const load = useMemo(() => tableLoader(oid), [oid]);
  const polled = usePoll(load, { intervalMs: 30_000 });
  const [showsRows, setShowsRows] = useState(true);
  return (
    <Loaded from={polled}>
      {(table) => (
        <>
          <div class="toolbar">
            <h2 class="grow wrap">
              {table.name} <Badge>{table.partition_key ? "partitioned" : table.engine}</Badge>{" "}
              {table.query && <Badge>materialized view</Badge>}
            </h2>
            <Segments label="View" options={VIEWS} value={showsRows} onChange={setShowsRows} />
          </div>
          {showsRows ? (
            <TableRows key={definitionOf(table)} table={table} />
          ) : (
            <>
              <Card title="Columns">
                <DataTable label="Columns" columns={ATTRIBUTE_COLUMNS} rows={table.columns} />
              </Card>
              <Card title="Indexes">
                <DataTable label="Indexes" columns={INDEX_COLUMNS} rows={table.indexes} />
              </Card>
              <Card
                title="DDL"
                note="columns, constraints and indexes"
                actions={<button onClick={() => onEdit(definitionOf(table))}>Open in the editor</button>}
              >
                <StatementBlock sql={definitionOf(table)} />
              </Card>
            </>
          )}
        </>
      )}
    </Loaded>
  );
}
