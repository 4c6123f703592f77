// pg-logical-replication: follows the table `item` with pgoutput, up to the id in the argument.
'use strict';

const { Client } = require('pg');
const { LogicalReplicationService, PgoutputPlugin } = require('pg-logical-replication');

async function follow(last) {
  const client = new Client();
  await client.connect();
  const slots = await client.query("SELECT FROM pg_replication_slots WHERE slot_name = 'node'");
  if (slots.rowCount === 0) await client.query("SELECT * FROM pg_create_logical_replication_slot('node', 'pgoutput')");
  await client.end();

  const service = new LogicalReplicationService({});
  let id = 0;
  service.on('data', async (lsn, message) => {
    if (message.tag === 'insert') console.log((id = message.new.id));
    if (message.tag === 'commit' && id === last) {
      await service.acknowledge(lsn);
      process.exit(0);
    }
  });
  console.log('ready');
  await service.subscribe(new PgoutputPlugin({ protoVersion: 1, publicationNames: ['items'] }), 'node');
}

setTimeout(() => process.exit(1), 120_000);
follow(Number(process.argv[2]));
