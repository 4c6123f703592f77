// The cluster's topology, and its health as the server assesses it.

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

/** A row of cairn_health. A healthy cluster has one, without a problem. */
export interface Health {
  state: "healthy" | "degraded" | "unavailable";
  replicaset: string | null;
  message: string | null;
}

export interface Cluster {
  /** Empty until a new leader has surveyed the cluster. */
  health: Health[];
  instances: Instance[];
  replicasets: ReplicaSet[];
  moves: Move[];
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
      health: "SELECT state, replicaset, message FROM cairn_health",
      moves: `SELECT schemaname, tablename, replicaset, buckets, buckets_wanted, state, percent, blocking_pids
        FROM cairn_share WHERE state <> 'balanced'`,
    },
    signal,
  );

export function tableOf(row: { schemaname: string; tablename: string }): string {
  return `${row.schemaname}.${row.tablename}`;
}
