// socket.io with one server for each address of REDIS_URLS, and node-redis's client-side cache.
'use strict';

const { once } = require('node:events');
const { createServer } = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');
const { createAdapter, createShardedAdapter } = require('@socket.io/redis-adapter');
const { createClient } = require('redis');
const { Server } = require('socket.io');
const { io } = require('socket.io-client');
const { assert, main } = require('./checks');

const urls = process.env.REDIS_URLS.split(' ');

/** @param {Function} adapter @param {string} url */
async function start(adapter, url) {
  const [publisher, subscriber] = await Promise.all([0, 1].map(() => createClient({ url }).connect()));
  const http = createServer().listen(0, '127.0.0.1');
  const server = new Server(http, { adapter: adapter(publisher, subscriber) });
  await once(http, 'listening');
  const client = io(`http://127.0.0.1:${http.address().port}`).on('question', (answer) => answer(client.id));
  await once(client, 'connect');
  // The reply follows the confirmations of the adapter's subscriptions.
  await subscriber.ping();
  return { server, client };
}

/** @param {Function} adapter */
async function everyServerReachesEveryClient(adapter) {
  const nodes = await Promise.all(urls.map((url) => start(adapter, url)));
  const ids = nodes.map(({ client }) => client.id).sort();
  for (const { server } of nodes) {
    assert.deepEqual((await server.fetchSockets()).map(({ id }) => id).sort(), ids);
    assert.deepEqual((await server.timeout(30_000).emitWithAck('question')).sort(), ids);
  }
}

main('socket.io', {
  'the adapter': () => everyServerReachesEveryClient(createAdapter),
  'the sharded adapter': () => everyServerReachesEveryClient(createShardedAdapter),
  async 'a write invalidates a cache'() {
    const reader = await createClient({ url: urls[0], RESP: 3, clientSideCache: {} }).connect();
    const writer = await createClient({ url: urls.at(-1) }).connect();
    assert.deepEqual([await reader.get('cached'), await reader.get('cached')], [null, null]);
    await writer.set('cached', 'new');
    for (let tries = 0; tries < 600 && !(await reader.get('cached')); tries += 1) await sleep(50);
    assert.equal(await reader.get('cached'), 'new');
    assert.ok(reader.clientSideCache.stats().hitCount > 0);
  },
});
