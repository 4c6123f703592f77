// Logical replication: how far subscriptions and the consumers of slots are behind, and why they stopped.

import { useState } from "preact/hooks";
import { Badge, Card } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Dialog } from "../components/dialog";
import { StatementBlock, StatementLink } from "../components/statement";
import { Empty, Loaded } from "../components/states";
import { formatBytes, formatCount, formatSeconds, plural } from "../data/format";
import { type Load, usePoll } from "../data/poll";

interface Subscription {
  name: string;
  kind: string;
  state: string;
  /** Whether the lag counts messages instead of bytes. */
  reads_topic: boolean;
  lag: number | null;
  applied: number | null;
  rejected: number | null;
  tables: number | null;
  tables_copied: number | null;
  silent_seconds: number | null;
  last_error: string | null;
}

interface Slot {
  name: string;
  plugin: string;
  database: string;
  state: keyof typeof SLOT_TONES;
  lag: number | null;
  /** How much more lag invalidates the slot. */
  headroom: number | null;
  confirmed: string | null;
}

const SLOT_TONES = { active: "good", inactive: "warning", lost: "bad" } as const;

const SUBSCRIPTIONS = `SELECT name, kind, state, lag::float8, applied::float8, rejected::float8, tables::float8,
    tables_copied::float8, extract(epoch FROM now() - last_message_at)::float8 AS silent_seconds, last_error,
    cardinality(subpublications) = 0 AS reads_topic
  FROM cairn_subscription JOIN pg_subscription ON subname = name ORDER BY name`;

// The lag comes from the metric, because pg_current_wal_lsn() fails while a shard is down.
const SLOTS = `SELECT slot_name AS name, plugin, database,
    CASE WHEN wal_status = 'lost' THEN 'lost' WHEN active THEN 'active' ELSE 'inactive' END AS state,
    value AS lag, safe_wal_size::float8 AS headroom, confirmed_flush_lsn::text AS confirmed
  FROM pg_replication_slots LEFT JOIN cairn_metric m ON m.name = 'cairn_slot_lag_bytes' AND labels->>'slot' = slot_name
  ORDER BY slot_name`;

const load: Load<{ subscriptions: Subscription[]; slots: Slot[] }> = async (client, signal) => ({
  subscriptions: await client.select<Subscription>(SUBSCRIPTIONS, [], signal),
  slots: await client.select<Slot>(SLOTS, [], signal),
});

function State({ subscription: { state, tables, tables_copied } }: { subscription: Subscription }) {
  const progress = tables && tables_copied !== tables ? `, ${tables_copied} of ${plural(tables, "table")}` : "";
  return (
    <Badge tone={state === "failing" ? "bad" : state === "following" ? "good" : "neutral"}>{state + progress}</Badge>
  );
}

function formatLag({ reads_topic, lag }: Subscription): string {
  return reads_topic && lag !== null ? plural(lag, "message") : formatBytes(lag);
}

function subscriptionColumns(open: (error: string) => void): Column<Subscription>[] {
  return [
    { title: "Subscription", value: (it) => it.name },
    { title: "Kind", value: (it) => it.kind },
    { title: "State", value: (it) => it.state, render: (it) => <State subscription={it} /> },
    { title: "Lag", kind: "number", value: (it) => it.lag, render: formatLag },
    { title: "Applied", kind: "number", value: (it) => it.applied, render: (it) => formatCount(it.applied) },
    { title: "Rejected", kind: "number", value: (it) => it.rejected, render: (it) => formatCount(it.rejected) },
    {
      title: "Silent for",
      kind: "number",
      value: (it) => it.silent_seconds,
      render: (it) => formatSeconds(it.silent_seconds),
    },
    {
      title: "Last error",
      kind: "wide",
      value: (it) => it.last_error,
      render: ({ last_error }) => last_error && <StatementLink sql={last_error} onClick={() => open(last_error)} />,
    },
  ];
}

const SLOT_COLUMNS: Column<Slot>[] = [
  { title: "Slot", value: (it) => it.name },
  { title: "Database", value: (it) => it.database },
  { title: "Plugin", value: (it) => it.plugin },
  { title: "State", value: (it) => it.state, render: (it) => <Badge tone={SLOT_TONES[it.state]}>{it.state}</Badge> },
  { title: "Lag", kind: "number", value: (it) => it.lag, render: (it) => formatBytes(it.lag) },
  { title: "Until lost", kind: "number", value: (it) => it.headroom, render: (it) => formatBytes(it.headroom) },
  { title: "Confirmed position", kind: "wide", value: (it) => it.confirmed },
];

export function Replication() {
  const replication = usePoll(load);
  const [error, setError] = useState<string>();
  return (
    <>
      <Loaded from={replication}>
        {({ subscriptions, slots }) => (
          <>
            <Card title="Subscriptions" note={formatCount(subscriptions.length)}>
              {subscriptions.length > 0 ? (
                <DataTable label="Subscriptions" columns={subscriptionColumns(setError)} rows={subscriptions} />
              ) : (
                <Empty icon="replication" title="This database has no subscriptions">
                  Follow PostgreSQL, Cairn or Kafka with <code>CREATE SUBSCRIPTION</code>.
                </Empty>
              )}
            </Card>
            <Card title="Slots" note={formatCount(slots.length)}>
              {slots.length > 0 ? (
                <DataTable label="Slots" columns={SLOT_COLUMNS} rows={slots} sortBy="Lag" />
              ) : (
                <Empty icon="replication" title="There are no replication slots" />
              )}
            </Card>
          </>
        )}
      </Loaded>
      {error && (
        <Dialog title="Last error" actions={null} onClose={() => setError(undefined)}>
          <StatementBlock sql={error} />
        </Dialog>
      )}
    </>
  );
}
