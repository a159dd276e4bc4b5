// Follows the settings of the guide, which define `client` or ioredis's `options`. apps.py says what it prints.
/* global client, options */
const { setTimeout: sleep } = require('node:timers/promises');

async function main() {
    const store = typeof client === 'undefined' ? new (require('ioredis'))(options) : client;
    store.on('error', (error) => console.error(error.message));
    if (store.rPush) await store.connect();
    const read = () => (store.lLen ? store.lLen('redis-py') : store.llen('redis-py'));
    const push = process.argv[2].endsWith('-replica') ? read : (store.rPush ?? store.rpush).bind(store);
    for (let n = 0; n < 1e6; n++) {
        await push(process.argv[2], String(n)).then(
            () => console.log('ok', n), (error) => console.log('error', n, error.message));
        await sleep(20);
    }
}
main();
