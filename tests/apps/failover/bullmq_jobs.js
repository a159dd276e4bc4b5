// Follows the settings of the guide. apps.py says what it prints.
/* global options */
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const log = (error) => console.error(error.message);

async function produce() {
    const queue = new Queue('failover', { connection: options }).on('error', log);
    for (let n = 0; n < 1e6; n++) {
        await queue.add('note', { n }, { removeOnComplete: true }).then(
            () => console.log('ok', n), (error) => console.log('error', n, error.message));
        await sleep(50);
    }
}

if (process.argv[2] !== 'worker') produce();
else new Worker('failover', async (job) => console.log('ran', job.data.n), { connection: options }).on('error', log);
