// Adds and processes jobs until the file `enough` appears, while apps.sh kills nodes. Every job whose add() was
// acknowledged must then be completed. Each acknowledgement is a line of the file `acknowledged`.
'use strict';
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const options = { connection: { host: '127.0.0.1', port: Number(process.env.KVD_PORT) } };
const PRODUCERS = 3;
const JOBS_MAX = 100000;
const DRAIN_MS = 180000; // BullMQ notices a stalled job within a minute

async function main() {
    const queue = new Queue('failover', options);
    const runs = new Map();
    const worker = new Worker('failover', async (job) => runs.set(job.data.n, (runs.get(job.data.n) ?? 0) + 1).size,
        { ...options, concurrency: PRODUCERS });
    for (const emitter of [queue, worker]) emitter.on('error', (error) => console.log(error.message));

    const acknowledged = [];
    let next = 0;
    async function produce() {
        while (next < JOBS_MAX && !fs.existsSync('enough')) {
            const job = await queue.add('job', { n: next++ }).catch(() => null);
            if (job !== null) acknowledged.push(job);
            if (job !== null) fs.appendFileSync('acknowledged', `${job.id}\n`);
            await sleep(20);
        }
    }
    await Promise.all(Array.from({ length: PRODUCERS }, produce));

    const deadline = Date.now() + DRAIN_MS;
    for (const job of acknowledged) {
        while (!(runs.has(job.data.n) && (await job.isCompleted()))) {
            if (Date.now() > deadline) throw new Error(`job ${job.id} is lost: ${await job.getState()}`);
            await sleep(200);
        }
    }
    await Promise.all([worker.close(), queue.close()]);
    const repeated = [...runs.values()].filter((count) => count > 1).length;
    console.log(`ok: ${acknowledged.length} of ${next} jobs acknowledged, none lost, ${repeated} run twice`);
}

main();
