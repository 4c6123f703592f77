// The tables and views of the current database, with their engines, placement and sizes.

import { useState } from "preact/hooks";
import { Badge, Card, matches, Meter, Search } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Empty, ErrorNote, Loaded } from "../components/states";
import { tableOf } from "../data/cluster";
import { formatBytes, formatCount, plural } from "../data/format";
import { groupBy } from "../data/group";
import { type Load, usePoll } from "../data/poll";
import { quoteIdentifier } from "../data/values";

const INTERVAL = { intervalMs: 10_000 };

interface Table {
  oid: number;
  schemaname: string;
  tablename: string;
  /** The `relkind`. */
  kind: string;
  /** The partitioned table that this one belongs to. */
  parent: number | null;
  engine: string | null;
  tier: string | null;
  replicasets: string[] | null;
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
    `SELECT c.oid::int8 AS oid, nspname AS schemaname, relname AS tablename, relkind::text AS kind,
        inhparent::int8 AS parent, engine, tier, replicasets, distributed_by,
        has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AS is_readable
      FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        LEFT JOIN cairn_table t ON t.schemaname = nspname AND t.tablename = relname
        LEFT JOIN pg_inherits ON inhrelid = c.oid AND relispartition
      WHERE relkind IN ('r', 'p', 'm', 'v') AND nspname !~ '^pg_' AND nspname <> 'information_schema'`,
    [],
    signal,
  );

/** Sizes come from all replica sets. They have their own query, so that the list survives the loss of one. */
const loadSizes: Load<Map<number, Size>> = async (client, signal) => {
  const sql = `SELECT relid::int8 AS oid, n_live_tup AS rows, pg_table_size(relid) AS bytes,
    pg_indexes_size(relid) AS index_bytes FROM pg_stat_user_tables`;
  return new Map((await client.select<Size>(sql, [], signal)).map((size) => [size.oid, size]));
};

const KINDS: Record<string, string> = { v: "view", m: "materialized view", p: "partitioned" };

function placementOf({ tier, replicasets, distributed_by }: Table): string | null {
  if (replicasets === null) return null;
  if (distributed_by === null) return "global";
  if (replicasets.length === 0) return "primary replica set";
  if (replicasets.length === 1) return `replica set ${replicasets[0]}`;
  return `${plural(replicasets.length, "replica set")} of tier ${tier} by (${distributed_by.join(", ")})`;
}

type Row = Table & Partial<Size> & { engines: string[] };

/** A partitioned table stores nothing itself, so it shows the engines and the sums of its partitions. */
function rowsOf(tables: Table[], sizes?: Map<number, Size>): Row[] {
  const partitions = new Map(groupBy(tables, (table) => String(table.parent)));
  const stores = (table: Table): Table[] =>
    table.kind === "p" ? (partitions.get(String(table.oid)) ?? []).flatMap(stores) : table.kind === "v" ? [] : [table];
  return tables.map((table) => {
    const all = stores(table);
    const sum = (measure: keyof Size) =>
      sizes && table.kind !== "v"
        ? all.reduce((total, it) => total + (sizes.get(it.oid)?.[measure] ?? 0), 0)
        : undefined;
    const engines = [...new Set(all.flatMap((it) => it.engine ?? []))].sort();
    return { ...table, engines, rows: sum("rows"), bytes: sum("bytes"), index_bytes: sum("index_bytes") };
  });
}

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
          {/* A view has no page, because reading its rows would run its owner's functions as the viewer. */}
          {row.kind === "v" ? (
            <strong>{row.tablename}</strong>
          ) : (
            <a href={`#/tables/${row.oid}`}>
              <strong>{row.tablename}</strong>
            </a>
          )}{" "}
          {KINDS[row.kind] && <Badge>{KINDS[row.kind]}</Badge>}
        </>
      ),
    },
    {
      title: "Engine",
      value: (row) => row.engines.join(", ") || null,
      render: (row) =>
        row.engines.map((engine) => (
          <Badge key={engine} tone={engine === "memtx" ? "accent" : "neutral"}>
            {engine}
          </Badge>
        )),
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
  const rows = rowsOf(tables.data ?? [], sizes.data).filter((it) =>
    matches(search, tableOf(it), ...it.engines, it.tier, KINDS[it.kind] ?? null),
  );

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
