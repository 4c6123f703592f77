// The load of each shard, from the difference between two readings of cairn_stat_shards.

import type { Load } from "./poll";

const COUNTERS = ["local_transactions", "messages", "prepares", "handovers", "wal_records"] as const;
/** A hot shard has this many times the mean requests of the other shards in its tier. */
const HOT_FACTOR = 2;
const HOT_REQUESTS_PER_SECOND_MIN = 10;
const FIRST_INTERVAL_MS = 1000;

export type ShardReading = Record<(typeof COUNTERS)[number], number> & { shard: string; tier: string; clock: number };
/** The counters are per second. */
export type ShardLoad = ShardReading & { share: number; isHot: boolean };

export function shardLoads(before: ShardReading[], now: ShardReading[]): ShardLoad[] {
  const rates = now.map((end) => {
    const start = before.find((it) => it.shard === end.shard && it.clock < end.clock);
    const rate = { ...end };
    for (const name of COUNTERS)
      rate[name] = start ? Math.max(end[name] - start[name], 0) / (end.clock - start.clock) : 0;
    return rate;
  });
  const requests = (it: ShardReading) => it.local_transactions + it.messages;
  return rates.map((rate) => {
    const others = rates.filter((it) => it.tier === rate.tier && it !== rate);
    const [own, rest] = [requests(rate), others.reduce((sum, it) => sum + requests(it), 0)];
    const isHot = own >= HOT_REQUESTS_PER_SECOND_MIN && own * others.length > HOT_FACTOR * rest;
    return { ...rate, share: own && own / (own + rest), isHot };
  });
}

/** Returns a loader that compares each reading with its previous one. */
export function shardLoader(): Load<ShardLoad[]> {
  const sql = `SELECT shard, split_part(shard, '/', 1) AS tier, extract(epoch FROM clock_timestamp())::float8 AS clock,
    ${COUNTERS.map((name) => `${name}::float8`).join(", ")} FROM cairn_stat_shards WHERE shard LIKE '%/%'`;
  let last: ShardReading[] | undefined;
  return async (client, signal) => {
    const before = last ?? (await client.select<ShardReading>(sql, [], signal));
    if (!last) await new Promise((resolve) => setTimeout(resolve, FIRST_INTERVAL_MS));
    last = await client.select<ShardReading>(sql, [], signal);
    return shardLoads(before, last);
  };
}
