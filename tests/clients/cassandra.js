// Writes with the Node.js driver for Cassandra through a failover. See `survives_a_failover` in tests/e2e/cql.rs.
'use strict';

const assert = require('node:assert/strict');
const { existsSync } = require('node:fs');
const { setTimeout } = require('node:timers/promises');
const { Client, types } = require('cassandra-driver');

/** @returns {Promise<void>} */
async function main() {
  const client = new Client({
    contactPoints: [process.env.CQL_HOST],
    localDataCenter: 'datacenter1',
    protocolOptions: { port: Number(process.env.CQL_PORT) },
    socketOptions: { connectTimeout: 60000, readTimeout: 60000 },
  });
  await client.execute("CREATE KEYSPACE node WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 3}");
  await client.execute('CREATE TABLE node.t (k int, at timeuuid, m map<text, int>, PRIMARY KEY (k, at))');
  assert.equal(client.hosts.length, 3);
  assert.equal((await client.metadata.getTable('node', 't')).clusteringKeys[0].name, 'at');

  /** @type {Set<number>} */
  const acknowledged = new Set();
  const query = 'INSERT INTO node.t (k, at, m) VALUES (?, ?, ?)';
  const deadline = Date.now() + 120000;
  for (let key = 0, afterKill = 0; afterKill < 20; key++) {
    try {
      await client.batch([{ query, params: [key, types.TimeUuid.now(), { key }] }], { prepare: true });
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await setTimeout(100);
      continue;
    }
    if (existsSync(process.env.KILLED)) afterKill++;
    if (acknowledged.add(key).size === 20) console.log('ready');
  }

  for await (const row of await client.execute('SELECT m FROM node.t', [], { fetchSize: 7 })) acknowledged.delete(row.m.key);
  assert.deepEqual([...acknowledged], []);
  await client.shutdown();
}

main();
