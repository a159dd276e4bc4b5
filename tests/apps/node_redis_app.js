// node-redis: client-side caching, sessions that end by keyspace notifications as Spring Session's do, and MONITOR.
'use strict';
const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { BasicClientSideCache, createClient } = require('redis');

const port = Number(process.env.KVD_PORT);
const connect = (node, options) => createClient({ socket: { host: `127.0.0.${node}`, port }, ...options }).connect();

async function until(what, holds) {
    for (let i = 0; i < 2000; i++) {
        if (await holds()) return;
        await sleep(10);
    }
    assert.fail(what);
}

async function caching(writer) {
    const cache = new BasicClientSideCache({ maxEntries: 1000 });
    const reader = await connect(2, { RESP: 3, clientSideCache: cache });
    await writer.set('price', '0');
    const isHit = async () => (await reader.get('price')) && cache.stats().hitCount > 0;
    await until('a read is served from the cache', isHit);
    for (let i = 1; i <= 100; i++) {
        await (i % 2 ? writer.set('price', `${i}`) : writer.mSet({ price: `${i}`, stock: `${i}` }));
        await until('a write of another client is seen', async () => (await reader.get('price')) === `${i}`);
    }
    await reader.set('price', 'own');
    assert.equal(await reader.get('price'), 'own');
    await writer.pExpire('price', 50);
    await until('an expired key leaves the cache', async () => (await reader.get('price')) === null);
    await reader.close();
}

async function sessions(writer) {
    const listener = await connect(3);
    const ended = [];
    await listener.configSet('notify-keyspace-events', 'Egx');
    await listener.pSubscribe(['__keyevent@*:del', '__keyevent@*:expired'], (key, channel) => {
        if (key.startsWith('session:')) ended.push(`${key} ${channel}`);
    });
    await writer.multi().hSet('session:1', 'user', 'a').pExpire('session:1', 100).set('session:2', '').exec();
    await writer.del('session:2');
    await until('both sessions end', () => ended.length === 2);
    assert.deepEqual(ended.sort(), ['session:1 __keyevent@0__:expired', 'session:2 __keyevent@0__:del']);
    await writer.configSet('notify-keyspace-events', '');
    listener.destroy();
}

async function monitor(writer) {
    const watcher = await connect(3);
    const lines = [];
    await watcher.monitor((line) => lines.push(line));
    await writer.get('watched');
    await until('MONITOR shows another node', () => lines.some((line) => line.endsWith('"GET" "watched"')));
    watcher.destroy();
}

async function main() {
    const writer = await connect(1);
    for (const scenario of [caching, sessions, monitor]) await scenario(writer);
    await writer.close();
}

main().catch((error) => {
    console.error(error);
    process.exit(1);
});
