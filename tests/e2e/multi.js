// ioredis transactions across partitions. usage: node multi.js PORT
'use strict';
const assert = require('assert');
const Redis = require('ioredis');

/** @param {number} port */
async function main(port) {
  const redis = new Redis(port, '127.0.0.2');
  const other = new Redis(port, '127.0.0.3');
  assert.deepStrictEqual(await redis.multi().set('foo', 1).set('bar', 2).incr('foo').mget('foo', 'bar').exec(),
    [[null, 'OK'], [null, 'OK'], [null, 2], [null, ['2', '2']]]);
  const mixed = await redis.pipeline().incr('foo').multi().incr('foo').incr('bar').exec().get('bar').exec();
  assert.deepStrictEqual(mixed.slice(-2), [[null, [4, 3]], [null, '3']]);
  await redis.watch('foo');
  await other.incr('foo');
  assert.strictEqual(await redis.multi().incr('bar').exec(), null);
  await Promise.all([redis.quit(), other.quit()]);
}

main(Number(process.argv[2])).catch((error) => {
  console.error(error);
  process.exit(1);
});
