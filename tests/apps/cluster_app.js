// The cluster clients of ioredis and node-redis see and flush all keys, by asking each master.
// With the argument `moving`, leaders change meanwhile.
'use strict';
const assert = require('assert');
const { setTimeout: sleep } = require('node:timers/promises');
const { Cluster } = require('ioredis');
const { createCluster } = require('redis');

const port = Number(process.env.KVD_PORT) + 2;
const isMoving = process.argv[2] === 'moving';
const KEYS = Array.from({ length: 300 }, (_, i) => `k${i}`).sort();
const distinct = (keys) => [...new Set(keys)].sort();

// `masters` gives for each master a function that sends it a command.
async function check(client, masters) {
  // KEYS and FLUSHALL fail if they may be inexact, and are then repeated.
  async function onAll(...words) {
    for (let tries = 0; ; tries++) {
      const results = await Promise.allSettled((await masters()).map((send) => send(words)));
      const error = results.find((result) => result.reason)?.reason;
      if (!error) return results.map((result) => result.value);
      if (!isMoving || !/changed their master/.test(error.message) || tries === 200) throw error;
      await sleep(200);
    }
  }
  await onAll('FLUSHALL');
  for (let round = 0; round < (isMoving ? 5 : 1); round++) {
    for (const key of KEYS) await client.set(key, '1');
    const scanned = [];
    for (const send of await masters()) {
      let cursor = '0';
      do {
        const [next, keys] = await send(['SCAN', cursor, 'COUNT', '5']);
        scanned.push(...keys);
        cursor = next;
      } while (cursor !== '0');
    }
    assert.deepStrictEqual(distinct(scanned), KEYS);
    assert.deepStrictEqual((await onAll('KEYS', '*')).flat().sort(), KEYS);
    if (!isMoving) assert.strictEqual((await onAll('DBSIZE')).reduce((a, b) => a + b), KEYS.length);
    await onAll('FLUSHALL');
    for (const key of KEYS) assert.strictEqual(await client.exists(key), 0);
  }
}

async function main() {
  const io = new Cluster([{ host: '127.0.0.1', port }]);
  await io.ping();
  await check(io, async () => io.nodes('master').map((node) => (words) => node.call(...words)));
  io.disconnect();

  const cluster = createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${port}` }] });
  await cluster.connect();
  await check(cluster, async () => {
    const nodes = await Promise.all(cluster.masters.map((master) => cluster.nodeClient(master)));
    return nodes.map((node) => (words) => node.sendCommand(words));
  });
  cluster.destroy();
}
main().then(() => process.exit(0), (error) => {
  console.error(error);
  process.exit(1);
});
