// Adds and processes jobs until the file `enough` appears, while a test injects faults. Every job whose add() was
// acknowledged must then be completed. Each acknowledgement is a line of the file LIBRARY.acknowledged.
// usage: node jobs_failover.js bullmq|bull HOST [steady]   A steady queue is slower, and removes completed jobs.
'use strict';
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

const [library, host, steady] = process.argv.slice(2);
const redis = { host, port: Number(process.env.KVD_PORT) };
const PRODUCERS = 3;
const JOBS_MAX = 1000000;
const DRAIN_MS = 180000; // both notice a stalled job within a minute
const STALLS_MAX = 100;
// Bull marks a job as failed if the command that completes it meets an outage, or a node that stays away.
const OUTAGE = /max retries per request|^(NOLEADER|NOQUORUM|CLUSTERDOWN|TRYAGAIN|LOADING|UNCERTAIN) /;
const options = { removeOnComplete: Boolean(steady) };
const log = (error) => console.log(error.message);

const libraries = {
    bullmq(run) {
        const { Queue, Worker } = require('bullmq');
        const queue = new Queue('failover', { connection: redis }).on('error', log);
        const worker = new Worker('failover', run,
            { connection: redis, concurrency: PRODUCERS, maxStalledCount: STALLS_MAX }).on('error', log);
        return {
            add: (data) => queue.add('job', data, options),
            counts: () => queue.getJobCounts(),
            failed: () => queue.getFailed(),
            close: () => Promise.all([worker.close(), queue.close()]),
        };
    },
    bull(run) {
        const Bull = require('bull');
        const queue = new Bull('failover-bull', { redis, settings: { maxStalledCount: STALLS_MAX } }).on('error', log);
        queue.process(PRODUCERS, run);
        return {
            add: (data) => queue.add(data, options),
            counts: () => queue.getJobCounts(),
            failed: () => queue.getFailed(),
            close: () => queue.close(),
        };
    },
};

async function main() {
    const runs = new Map();
    const queue = libraries[library](async (job) => runs.set(job.data.n, (runs.get(job.data.n) ?? 0) + 1).size);
    const acknowledged = [];
    let next = 0;
    async function produce() {
        while (next < JOBS_MAX && !fs.existsSync('enough')) {
            const job = await queue.add({ n: next++ }).catch(() => null);
            if (job !== null) acknowledged.push(job.data.n);
            if (job !== null) fs.appendFileSync(`${library}.acknowledged`, `${job.id}\n`);
            await sleep(steady ? 150 : 20);
        }
    }
    await Promise.all(Array.from({ length: PRODUCERS }, produce));
    if (acknowledged.length <= next / 2) throw new Error(`only ${acknowledged.length} of ${next} jobs were added`);

    for (const deadline = Date.now() + DRAIN_MS; ; await sleep(200)) {
        const { completed, ...counts } = await queue.counts();
        delete counts.failed;
        const lost = acknowledged.filter((n) => !runs.has(n));
        const isEmpty = Object.values(counts).every((count) => count === 0);
        if (lost.length === 0 && isEmpty && (steady || completed >= acknowledged.length)) break;
        if (Date.now() > deadline) throw new Error(`never ran: [${lost.slice(0, 9)}]; left: ${JSON.stringify(counts)}`);
    }
    const reasons = (await queue.failed()).map((job) => job.failedReason);
    if (reasons.some((reason) => !steady || !OUTAGE.test(reason))) throw new Error(`jobs failed: ${reasons}`);
    await queue.close();
    const repeated = [...runs.values()].filter((count) => count > 1).length;
    console.log(`ok: ${library}: ${acknowledged.length} of ${next} acknowledged, none lost, ${repeated} ran twice,`,
        `${reasons.length} ran but were marked as failed`, ...new Set(reasons));
}

main();
