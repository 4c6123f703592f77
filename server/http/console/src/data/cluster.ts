// The cluster's topology, and the health that follows from it.

import { plural } from "./format";
import type { Load } from "./poll";

export interface Instance {
  name: string;
  role: string;
  online: boolean;
  tier: string;
  replicaset: string;
  failure_domain: string;
  pg_address: string;
  /** The Raft entries that the instance lacks, if known. */
  lag: number | null;
}

export interface ReplicaSet {
  name: string;
  tier: string;
  leader: string | null;
  replicas: number;
  replication_factor: number;
  rows: number | null;
  /** The largest number of buckets that it has of any table in the current database. */
  buckets: number | null;
}

/** The part of one replica set in the rebalancing of one table. */
export interface Move {
  schemaname: string;
  tablename: string;
  replicaset: string;
  buckets: number;
  buckets_wanted: number;
  state: string;
  percent: number;
  blocking_pids: number[];
}

/** A sick part of a machine, as the leader's last survey found it. */
export interface Symptom {
  machine: string;
  metric: keyof typeof SYMPTOMS;
}

const SYMPTOMS = {
  cairn_machine_disk_stalled: "has a stalled disk",
  cairn_machine_clock_wrong: "has a clock that differs from the others",
  cairn_machine_broken_links: "cannot connect to some running instances",
  cairn_machine_lease_expired: "has no catalog lease",
};

export interface Cluster {
  symptoms: Symptom[];
  instances: Instance[];
  replicasets: ReplicaSet[];
  moves: Move[];
}

export interface Health {
  state: "healthy" | "degraded" | "unavailable";
  problems: string[];
}

export const loadCluster: Load<Cluster> = (client, signal) =>
  client.selectEach<Cluster>(
    {
      // External replica sets may repeat an instance's name, which makes its row in cairn_raft ambiguous.
      instances: `SELECT name, role, online, tier, replicaset, failure_domain, pg_address, lag
        FROM cairn_instance LEFT JOIN (
          SELECT instance AS name, max(behind) AS lag FROM cairn_raft GROUP BY 1 HAVING count(*) = 1) r USING (name)`,
      replicasets: `SELECT name, tier, leader, replicas, replication_factor, rows, buckets
        FROM cairn_replicaset LEFT JOIN (
          SELECT replicaset AS name, max(buckets) AS buckets FROM cairn_share GROUP BY 1) s USING (name)`,
      symptoms: `SELECT labels->>'machine' AS machine, name AS metric FROM cairn_metric
        WHERE value > 0 AND name IN ('${Object.keys(SYMPTOMS).join("', '")}')`,
      moves: `SELECT schemaname, tablename, replicaset, buckets, buckets_wanted, state, percent, blocking_pids
        FROM cairn_share WHERE state <> 'balanced'`,
    },
    signal,
  );

export function healthOf({ instances, replicasets, moves, symptoms }: Cluster): Health {
  const leaderless = replicasets.filter((set) => set.leader === null);
  const incomplete = replicasets.filter((set) => set.leader !== null && set.replicas < set.replication_factor);
  const failed = new Set(moves.filter((move) => move.state === "failed").map(tableOf));
  const problems = [
    ...leaderless.map((set) => `Replica set ${set.name} has no leader.`),
    ...instances.filter((instance) => !instance.online).map((instance) => `Instance ${instance.name} is offline.`),
    ...incomplete.map(
      (set) => `Replica set ${set.name} has ${set.replicas} of ${plural(set.replication_factor, "replica")}.`,
    ),
    ...symptoms.map(({ machine, metric }) => `Instance ${machine} ${SYMPTOMS[metric]}.`),
    ...[...failed].map((table) => `Rebalancing of table ${table} failed and is being retried.`),
  ];
  return { state: leaderless.length > 0 ? "unavailable" : problems.length > 0 ? "degraded" : "healthy", problems };
}

export function tableOf(row: { schemaname: string; tablename: string }): string {
  return `${row.schemaname}.${row.tablename}`;
}
