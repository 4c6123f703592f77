// Instances by tier and replica set or by failure domain, and the bucket moves in progress.

import { useState } from "preact/hooks";
import { Badge, Card, Meter, Segments, type Tone } from "../components/basics";
import { type Column, DataTable } from "../components/data-table";
import { Empty, Loaded } from "../components/states";
import { type Cluster, type Instance, type Move, type ReplicaSet, tableOf } from "../data/cluster";
import { formatCount, plural } from "../data/format";
import { compareNames, groupBy } from "../data/group";
import type { Polled } from "../data/poll";
import { HealthSummary } from "./health";

function lagOf({ role, online, lag }: Instance): string {
  if (!online || role === "leader") return "";
  if (lag === null) return "lag unknown";
  return lag === 0 ? "in sync" : `${plural(lag, "entry", "entries")} behind`;
}

function Instances({ instances, noteOf }: { instances: Instance[]; noteOf: (instance: Instance) => string }) {
  return (
    <ul class="instances">
      {instances
        .toSorted((a, b) => compareNames(a.name, b.name))
        .map((instance, index) => (
          <li key={index} class={instance.online ? "online" : "offline"} aria-label={instance.name}>
            <div class="grow">
              <strong>{instance.name}</strong>
              <small>{[instance.pg_address, noteOf(instance)].filter(Boolean).join(" · ")}</small>
            </div>
            <span class="muted">{lagOf(instance)}</span>
            {instance.online ? (
              <Badge tone={instance.role === "leader" ? "accent" : "neutral"}>{instance.role}</Badge>
            ) : (
              <Badge tone="bad">offline</Badge>
            )}
          </li>
        ))}
    </ul>
  );
}

function ReplicaSetCard({ set, instances }: { set: ReplicaSet; instances: Instance[] }) {
  const contents = [
    set.buckets !== null && plural(set.buckets, "bucket"),
    set.rows !== null && `~${plural(set.rows, "row")}`,
  ];
  const state =
    set.leader === null ? (
      <Badge tone="bad">no leader</Badge>
    ) : (
      <Badge tone={set.replicas < set.replication_factor ? "warning" : "good"}>
        {set.replicas} of {plural(set.replication_factor, "replica")}
      </Badge>
    );
  // Arbiters and instances that store no rows belong to the primary replica set, but have a tier of their own.
  const noteOf = ({ tier, failure_domain }: Instance) =>
    [tier !== set.tier && `tier ${tier}`, failure_domain].filter(Boolean).join(" · ");
  return (
    <Card title={set.name} note={contents.filter(Boolean).join(" · ")} actions={state}>
      <Instances instances={instances} noteOf={noteOf} />
    </Card>
  );
}

function ByTier({ cluster }: { cluster: Cluster }) {
  const members = new Map(groupBy(cluster.instances, (instance) => instance.replicaset));
  return groupBy(cluster.replicasets, (set) => set.tier).map(([tier, sets]) => (
    <div key={tier}>
      <h2 class="group">
        Tier {tier} <span class="muted">{plural(sets.length, "replica set")}</span>
      </h2>
      <div class="tiles">
        {sets
          .toSorted((a, b) => compareNames(a.name, b.name))
          .map((set) => (
            <ReplicaSetCard key={set.name} set={set} instances={members.get(set.name) ?? []} />
          ))}
      </div>
    </div>
  ));
}

function ByFailureDomain({ cluster }: { cluster: Cluster }) {
  return (
    <div class="tiles">
      {groupBy(cluster.instances, (instance) => instance.failure_domain).map(([domain, instances]) => {
        const online = instances.filter((instance) => instance.online).length;
        const state = (
          <Badge tone={online === instances.length ? "good" : online > 0 ? "warning" : "bad"}>
            {online} of {instances.length} online
          </Badge>
        );
        return (
          <Card key={domain} title={domain || "No failure domain"} actions={state}>
            <Instances instances={instances} noteOf={(instance) => instance.replicaset} />
          </Card>
        );
      })}
    </div>
  );
}

const MOVE_TONES: Record<string, Tone> = { moving: "accent", blocked: "warning", failed: "bad" };

const MOVE_COLUMNS: Column<Move>[] = [
  { title: "Table", value: tableOf },
  { title: "Replica set", value: (move) => move.replicaset },
  {
    title: "Buckets",
    kind: "number",
    render: (it) => `${formatCount(it.buckets)} → ${formatCount(it.buckets_wanted)}`,
  },
  {
    title: "State",
    value: (move) => move.state,
    render: (it) => <Badge tone={MOVE_TONES[it.state]}>{it.state}</Badge>,
  },
  {
    title: "Progress",
    kind: "number",
    value: (move) => move.percent,
    render: (move) => (
      <>
        {move.percent}% <Meter fraction={move.percent / 100} />
      </>
    ),
  },
  { title: "Blocked by sessions", kind: "wide", value: (move) => move.blocking_pids.join(", ") || null },
];

const GROUPINGS: [boolean, string][] = [
  [false, "Tier and replica set"],
  [true, "Failure domain"],
];

export function Topology({ cluster }: { cluster: Polled<Cluster> }) {
  const [isByDomain, setByDomain] = useState(false);
  return (
    <Loaded from={cluster}>
      {(data) => (
        <>
          {!cluster.error && <HealthSummary cluster={data} />}
          <div class="toolbar">
            <span class="muted">Group by</span>
            <Segments label="Group by" options={GROUPINGS} value={isByDomain} onChange={setByDomain} />
          </div>
          {isByDomain ? <ByFailureDomain cluster={data} /> : <ByTier cluster={data} />}
          <Card title="Bucket moves" note="in this database">
            {data.moves.length > 0 ? (
              <DataTable label="Bucket moves" columns={MOVE_COLUMNS} rows={data.moves} sortBy="Table" />
            ) : (
              <Empty icon="check" title="No buckets are moving">
                Buckets move when a tier gains or loses a replica set, or when weights change.
              </Empty>
            )}
          </Card>
        </>
      )}
    </Loaded>
  );
}
