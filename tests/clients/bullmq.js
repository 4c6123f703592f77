// BullMQ over the Redis protocol. Its queues are Lua scripts over sorted sets, hashes and streams.
'use strict';

const { FlowProducer, Queue, QueueEvents, Worker } = require('bullmq');
const { assert, main } = require('./checks');

const options = { connection: { host: '127.0.0.1', port: Number(new URL(process.env.REDIS_URL).port) } };
const [queue, events, flows] = [new Queue('work', options), new QueueEvents('work', options), new FlowProducer(options)];
const run = async (job) => {
  if (job.attemptsMade < job.data.failures) throw new Error('not yet');
  return Object.values(await job.getChildrenValues()).reduce((sum, value) => sum + value, job.data.n);
};
const workers = [1, 2].map(() => new Worker('work', run, { ...options, concurrency: 4 }));
const result = (job) => job.waitUntilFinished(events, 60_000);
queue.setMaxListeners(0);

main('BullMQ', {
  async 'many jobs with priorities'() {
    const numbers = [...Array(200).keys()];
    await events.waitUntilReady();
    const jobs = await queue.addBulk(numbers.map((n) => ({ name: 'job', data: { n }, opts: { priority: n % 3 } })));
    assert.deepEqual(await Promise.all(jobs.map(result)), numbers);
    assert.equal(await queue.getCompletedCount(), 200);
  },
  async 'delays, retries and failures'() {
    assert.equal(await result(await queue.add('job', { n: 1, failures: 2 }, { delay: 100, attempts: 3, backoff: 50 })), 1);
    await assert.rejects(result(await queue.add('job', { failures: 1 })), /not yet/);
  },
  async 'a flow'() {
    const step = (n, children) => ({ name: 'job', queueName: 'work', data: { n }, children });
    assert.equal(await result((await flows.add(step(1, [step(2), step(4)]))).job), 7);
  },
  async 'a schedule, and removal'() {
    assert.equal(await result(await queue.upsertJobScheduler('tick', { every: 60_000 }, { data: { n: 5 } })), 5);
    await Promise.all(workers.map((worker) => worker.close()));
    await queue.obliterate({ force: true });
    assert.equal(await queue.getJobCountByTypes(), 0);
  },
});
