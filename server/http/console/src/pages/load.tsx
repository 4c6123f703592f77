// The load of each instance and of each shard.

import { useMemo } from "preact/hooks";
import { Badge, Card, Meter } from "../components/basics";
import { type Column, DataTable, numberColumn } from "../components/data-table";
import { Loaded } from "../components/states";
import type { Cluster, Instance } from "../data/cluster";
import { formatBytes, formatCompact, formatCount, formatPercent, formatSeconds } from "../data/format";
import { type InstanceLoad, loadInstanceLoads, SAMPLE_SECONDS } from "../data/metrics";
import { type Polled, usePoll } from "../data/poll";
import { type ShardLoad, shardLoader } from "../data/shards";

const INTERVAL = { intervalMs: SAMPLE_SECONDS * 1000 };
/** An older sample does not describe the present. */
const AGE_SECONDS_MAX = 4 * SAMPLE_SECONDS;

const INSTANCE_COLUMNS: Column<Instance & Partial<InstanceLoad>>[] = [
  {
    title: "Instance",
    value: (it) => it.name,
    render: (it) => (
      <>
        <strong>{it.name}</strong>{" "}
        {!it.online ? <Badge tone="bad">offline</Badge> : it.role === "leader" && <Badge tone="accent">leader</Badge>}
      </>
    ),
  },
  { title: "Replica set", value: (it) => it.replicaset },
  numberColumn("CPU", formatPercent, (it) => it.cpu),
  numberColumn("Memory", formatBytes, (it) => it.resident_bytes),
  numberColumn("Data on disk", formatBytes, (it) =>
    typeof it.disk_bytes === "number" ? it.disk_bytes + (it.wal_since_checkpoint_bytes ?? 0) : null,
  ),
  numberColumn("Disk free", formatBytes, (it) => it.disk_free_bytes),
  numberColumn("WAL/s", formatBytes, (it) => it.wal_bytes),
  numberColumn("Statements/s", formatCompact, (it) => it.statements),
  numberColumn("p99", formatSeconds, (it) => it.p99),
  numberColumn("Sessions", formatCount, (it) => it.connections),
];

const SHARD_COLUMNS: Column<ShardLoad>[] = [
  {
    title: "Shard",
    value: (it) => it.shard,
    render: (it) => (
      <>
        <strong>{it.shard}</strong> {it.isHot && <Badge tone="warning">hot shard</Badge>}
      </>
    ),
  },
  {
    title: "Share of its tier",
    kind: "number",
    value: (it) => it.share,
    render: (it) => (
      <>
        {formatPercent(it.share)} <Meter fraction={it.share} />
      </>
    ),
  },
  numberColumn("Local transactions", formatCompact, (it) => it.local_transactions),
  numberColumn("Remote requests", formatCompact, (it) => it.messages),
  numberColumn("Two-phase commits", formatCompact, (it) => it.prepares),
  numberColumn("Handovers", formatCompact, (it) => it.handovers),
  numberColumn("WAL records", formatCompact, (it) => it.wal_records),
];

export function LoadPage({ cluster }: { cluster: Polled<Cluster> }) {
  const loads = usePoll(loadInstanceLoads, INTERVAL);
  const shards = usePoll(useMemo(shardLoader, []), INTERVAL);
  // The load of an instance includes that of its replicated shards, which are named INSTANCE/N.
  const processes = (cluster.data?.instances ?? []).filter((it) => !it.name.includes("/"));
  const instances = processes.map((instance) => ({
    ...instance,
    ...loads.data?.find((it) => it.instance === instance.name && it.age < AGE_SECONDS_MAX),
  }));
  return (
    <>
      <Loaded from={loads}>
        {() => (
          <Card title="Instances" note="in the last five seconds">
            <DataTable label="Instances" columns={INSTANCE_COLUMNS} rows={instances} sortBy="Replica set" />
          </Card>
        )}
      </Loaded>
      <Loaded from={shards}>
        {(rows) =>
          rows.length > 0 && (
            <Card
              title="Shards"
              note="per second"
              actions={<a href="#/statements/distributed">Statements that leave their shard</a>}
            >
              <DataTable label="Shards" columns={SHARD_COLUMNS} rows={rows} sortBy="Shard" />
            </Card>
          )
        }
      </Loaded>
    </>
  );
}
