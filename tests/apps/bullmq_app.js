// BullMQ without hash tags: results, priorities, delays, retries, flows and events.
'use strict';
const assert = require('node:assert/strict');
const { FlowProducer, Queue, QueueEvents, Worker } = require('bullmq');

const options = { connection: { host: '127.0.0.1', port: Number(process.env.KVD_PORT) } };

async function main() {
    const queue = new Queue('work', options);
    const events = new QueueEvents('work', options);
    const flows = new FlowProducer(options);
    await events.waitUntilReady();
    const result = (job) => job.waitUntilFinished(events, 60000);

    const order = [];
    const ranked = await queue.addBulk([3, 1, 2].map((priority) => ({ name: 'rank', data: {}, opts: { priority } })));
    const worker = new Worker('work', async (job) => {
        if (job.name === 'rank') order.push(job.opts.priority);
        if (job.name === 'flaky' && job.attemptsMade < 2) throw new Error('not yet');
        if (job.name === 'sum') return Object.values(await job.getChildrenValues()).reduce((a, b) => a + b);
        await job.updateProgress(50);
        return job.data.n * 2 || 0;
    }, options);
    await Promise.all(ranked.map(result));
    assert.deepEqual(order, [1, 2, 3]);

    for (let n = 1; n <= 20; n++) assert.equal(await result(await queue.add('double', { n })), 2 * n);
    assert.equal(await result(await queue.add('double', { n: 4 }, { delay: 300 })), 8);
    assert.equal(await result(await queue.add('flaky', { n: 5 }, { attempts: 3, backoff: 50 })), 10);
    await assert.rejects(result(await queue.add('flaky', { n: 5 })), /not yet/);
    const children = [1, 2, 3].map((n) => ({ name: 'double', queueName: 'work', data: { n } }));
    assert.equal(await result((await flows.add({ name: 'sum', queueName: 'work', children })).job), 12);
    const counts = await queue.getJobCounts('completed', 'failed', 'waiting', 'active');
    assert.deepEqual(counts, { completed: 29, failed: 1, waiting: 0, active: 0 });

    await worker.close();
    await queue.obliterate();
    assert.equal(await queue.getCompletedCount(), 0);
    await Promise.all([queue.close(), events.close(), flows.close()]);
}

main();
