// The tables of the current database, with their engines, placement and sizes.

import { useState } from "preact/hooks";
import { Badge, Card, matches, Meter, Search } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Empty, ErrorNote, Loaded } from "../components/states";
import { tableOf } from "../data/cluster";
import { formatBytes, formatCount, plural } from "../data/format";
import { type Load, usePoll } from "../data/poll";
import { quoteIdentifier } from "../data/values";

const INTERVAL = { intervalMs: 10_000 };

interface Table {
  oid: number;
  schemaname: string;
  tablename: string;
  engine: string;
  tier: string | null;
  replicasets: string[];
  distributed_by: string[] | null;
  is_readable: boolean;
}

interface Size {
  oid: number;
  rows: number;
  bytes: number;
  index_bytes: number;
}

const loadTables: Load<Table[]> = (client, signal) =>
  client.select<Table>(
    `SELECT c.oid::int8 AS oid, schemaname, tablename, engine, tier, replicasets, distributed_by,
        has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AS is_readable
      FROM cairn_table JOIN pg_namespace n ON nspname = schemaname
        JOIN pg_class c ON relnamespace = n.oid AND relname = tablename
      WHERE schemaname !~ '^pg_' AND schemaname <> 'information_schema'`,
    [],
    signal,
  );

/** Sizes come from all replica sets. They have their own query, so that the list survives the loss of one. */
const loadSizes: Load<Map<number, Size>> = async (client, signal) => {
  const sql = `SELECT relid::int8 AS oid, n_live_tup AS rows, pg_table_size(relid) AS bytes,
    pg_indexes_size(relid) AS index_bytes FROM pg_stat_user_tables`;
  return new Map((await client.select<Size>(sql, [], signal)).map((size) => [size.oid, size]));
};

function placementOf({ tier, replicasets, distributed_by }: Table): string {
  if (distributed_by === null) return "global";
  if (replicasets.length === 0) return "primary replica set";
  if (replicasets.length === 1) return `replica set ${replicasets[0]}`;
  return `${plural(replicasets.length, "replica set")} of tier ${tier} by (${distributed_by.join(", ")})`;
}

type Row = Table & Partial<Size>;

function columnsOf(rows: Row[], onEdit: (sql: string) => void): Column<Row>[] {
  const largest = rows.reduce((max, row) => Math.max(max, row.bytes ?? 0), 0);
  const query = (row: Row) =>
    onEdit(`SELECT * FROM ${quoteIdentifier(row.schemaname)}.${quoteIdentifier(row.tablename)} LIMIT 100;`);
  return [
    {
      title: "Table",
      value: tableOf,
      render: (row) => (
        <>
          <span class="muted">{row.schemaname}.</span>
          <a href={`#/tables/${row.oid}`}>
            <strong>{row.tablename}</strong>
          </a>
        </>
      ),
    },
    {
      title: "Engine",
      value: (row) => row.engine,
      render: (row) => <Badge tone={row.engine === "memtx" ? "accent" : "neutral"}>{row.engine}</Badge>,
    },
    { title: "Placement", kind: "wide", value: placementOf },
    { title: "Rows (est.)", kind: "number", value: (it) => it.rows ?? null, render: (it) => formatCount(it.rows) },
    {
      title: "Size",
      kind: "number",
      value: (row) => row.bytes ?? null,
      render: (row) => (
        <>
          {formatBytes(row.bytes)} <Meter fraction={(row.bytes ?? 0) / largest} />
        </>
      ),
    },
    {
      title: "Indexes",
      kind: "number",
      value: (row) => row.index_bytes ?? null,
      render: (row) => formatBytes(row.index_bytes),
    },
    {
      title: "Actions",
      kind: "actions",
      render: (row) => (
        <button disabled={!row.is_readable} onClick={() => query(row)}>
          Query
        </button>
      ),
    },
  ];
}

export function Tables({ onEdit }: { onEdit: (sql: string) => void }) {
  const tables = usePoll(loadTables, INTERVAL);
  const sizes = usePoll(loadSizes, INTERVAL);
  const [search, setSearch] = useState("");
  const rows = (tables.data ?? [])
    .filter((table) => matches(search, tableOf(table), table.engine, table.tier))
    .map((table): Row => ({ ...table, ...sizes.data?.get(table.oid) }));

  return (
    <Loaded from={tables}>
      {(all) => (
        <>
          {sizes.error && !tables.error && <ErrorNote error={sizes.error}>Sizes are missing or outdated.</ErrorNote>}
          <Card
            title="Tables"
            note={formatCount(all.length)}
            actions={<Search label="Filter tables" value={search} onInput={setSearch} />}
          >
            {rows.length > 0 ? (
              <DataTable
                label="Tables"
                columns={columnsOf(rows, onEdit)}
                rows={rows}
                keyOf={(it) => it.oid}
                sortBy="Size"
              />
            ) : all.length > 0 ? (
              <Empty icon="search" title="No table matches" />
            ) : (
              <Empty icon="tables" title="This database has no tables">
                Create one in the <a href="#/editor">SQL editor</a>.
              </Empty>
            )}
          </Card>
        </>
      )}
    </Loaded>
  );
}
