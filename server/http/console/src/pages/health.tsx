// The cluster's health, as a badge and as a summary.

import { Badge, type Tone } from "../components/basics";
import { Icon } from "../components/icon";
import { QueryError } from "../data/client";
import type { Cluster, Health } from "../data/cluster";
import { plural } from "../data/format";
import type { Polled } from "../data/poll";

const STATES: Record<Health["state"] | "unknown", { tone: Tone; name: string; summary: string }> = {
  healthy: { tone: "good", name: "Healthy", summary: "All is well" },
  degraded: { tone: "warning", name: "Degraded", summary: "All data is served, but the cluster needs attention" },
  unavailable: { tone: "bad", name: "Unavailable", summary: "A replica set does not serve its data" },
  unknown: { tone: "warning", name: "Checking", summary: "The leader has not surveyed the cluster yet" },
};

const stateOf = (cluster: Cluster) => cluster.health[0]?.state ?? "unknown";

export function HealthBadge({ cluster: { data, error, isLate } }: { cluster: Polled<Cluster> }) {
  const hasAnswered = error instanceof QueryError && error.fields.code !== undefined;
  if (error) return <Badge tone="bad">{hasAnswered ? "Unavailable" : "Not connected"}</Badge>;
  if (isLate) return <Badge tone="warning">Waiting for the server</Badge>;
  if (!data) return null;
  const { tone, name } = STATES[stateOf(data)];
  return <Badge tone={tone}>{name}</Badge>;
}

export function HealthSummary({ cluster }: { cluster: Cluster }) {
  const state = stateOf(cluster);
  const problems = cluster.health.flatMap(({ replicaset, message }) =>
    message === null ? [] : [replicaset === null ? message : `${replicaset}: ${message}`],
  );
  const online = cluster.instances.filter((instance) => instance.online).length;
  const instances = plural(cluster.instances.length, "instance");
  return (
    <div class={`note ${STATES[state].tone}`}>
      <Icon name={state === "healthy" ? "check" : "alert"} />
      <div>
        <strong>{STATES[state].summary}.</strong> {online} of {instances} online in{" "}
        {plural(cluster.replicasets.length, "replica set")}.{cluster.moves.length > 0 && " Buckets are being moved."}
        {problems.map((problem) => (
          <p key={problem}>{problem}</p>
        ))}
      </div>
    </div>
  );
}
