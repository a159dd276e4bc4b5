// ioredis: pipelines, a defined command, scan streams, a blocking pop, pub/sub, a database and the cluster client.
'use strict';
const assert = require('node:assert/strict');
const { once } = require('node:events');
const Redis = require('ioredis');

const port = Number(process.env.KVD_PORT);

async function main() {
    const redis = new Redis(port);
    const other = new Redis(port, '127.0.0.2');
    await redis.multi().hset('user:1', { name: 'u1', age: 30 }).zadd('ages', 30, 'user:1').exec();
    assert.deepEqual(await other.hgetall('user:1'), { name: 'u1', age: '30' });
    assert.deepEqual(await other.zrange('ages', 0, -1, 'WITHSCORES'), ['user:1', '30']);

    const tags = Array.from({ length: 1000 }, (_, i) => `tag${i}`);
    await redis.pipeline(tags.map((tag) => ['sadd', 'tags', tag])).exec();
    assert.deepEqual((await redis.sscanStream('tags').toArray()).flat().sort(), tags.sort());

    const lua = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 60) end return n";
    redis.defineCommand('limit', { numberOfKeys: 1, lua });
    assert.deepEqual(await Promise.all([redis.limit('rate'), redis.limit('rate')]), [1, 2]);

    const popped = other.brpop('mail', 'urgent', 30);
    await redis.lpush('urgent', 'letter');
    assert.deepEqual(await popped, ['urgent', 'letter']);

    await other.subscribe('chat');
    const message = once(other, 'message');
    await redis.publish('chat', 'hello');
    assert.deepEqual(await message, ['chat', 'hello']);

    const numbered = new Redis(`redis://127.0.0.1:${port}/4`);
    assert.equal(await numbered.exists('user:1'), 0);
    const cluster = new Redis.Cluster([{ host: '127.0.0.1', port: port + 2 }]);
    assert.equal(await cluster.scard('tags'), 1000);
    for (const client of [redis, other, numbered, cluster]) client.disconnect();
}

main();
