// BullMQ empties a long queue with drain(), clean() and obliterate(), with a hash tag and without.
'use strict';
const assert = require('node:assert/strict');
const { Queue } = require('bullmq');
const Redis = require('ioredis');

const connection = { host: '127.0.0.1', port: Number(process.env.KVD_PORT) };
const BULK = 250;
// Sanitized nodes are slower, but a script's limit stays 2 s. At either size a script finds over 20,000 keys.
const [UNTAGGED, TAGGED] = process.env.SANITIZED ? [3500, 5000] : [10000, 25000];
const ways = {
    drain: (queue) => queue.drain(true),
    clean: (queue) => queue.clean(0, 0, 'wait'),
    obliterate: (queue) => queue.obliterate(),
};

// Copies of one job, because adding each by its script would take most of the time.
async function fill(redis, queue, count) {
    const model = await queue.add('mail', { body: 'x'.repeat(200) }, { jobId: 'model' });
    const fields = await redis.hgetall(queue.toKey(model.id));
    for (let first = 1; first < count; first += BULK) {
        const ids = Array.from({ length: Math.min(BULK, count - first) }, (_, i) => first + i);
        await Promise.all(ids.map((id) => redis.hset(queue.toKey(id), fields)));
        await redis.lpush(queue.toKey('wait'), ids);
    }
    assert.equal(await queue.count(), count);
}

async function main() {
    const redis = new Redis(connection);
    for (const [name, count] of [['long', UNTAGGED], ['{long}', TAGGED]]) {
        for (const way of Object.keys(ways)) {
            const queue = new Queue(name, { connection });
            await fill(redis, queue, count);
            await ways[way](queue);
            assert.equal(await queue.count(), 0, `${way} of ${name}`);
            assert.deepEqual(await redis.keys(queue.toKey('[0-9]*')), [], `${way} of ${name}`);
            await queue.close();
        }
    }
    await redis.quit();
}

main();
