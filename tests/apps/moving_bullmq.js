// Adds and processes jobs until the file `enough` appears. It then stops the worker and adds more jobs, so that some wait
// while the queue moves to another server. The files bullmq.acknowledged and bullmq.ran get a line for each job.
// usage: node moving_bullmq.js PORT [drain]   With `drain` it only processes jobs.
'use strict';
const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');

const [port, drains] = process.argv.slice(2);
const connection = { host: '127.0.0.1', port: Number(port) };
const log = (error) => console.log(error.message);

async function main() {
    const queue = new Queue('moving', { connection }).on('error', log);
    const run = async (job) => fs.appendFileSync('bullmq.ran', `${job.data.name}\n`);
    const worker = new Worker('moving', run, { connection, concurrency: 3, maxStalledCount: 100 }).on('error', log);
    let count = 0;
    async function add() {
        const name = `${port}-${count++}`;
        const job = await queue.add('job', { name }, { delay: count % 5 === 0 ? 500 : 0 }).catch(log);
        if (job) fs.appendFileSync('bullmq.acknowledged', `${name}\n`);
    }
    for (const end = Date.now() + 400000; !fs.existsSync('enough') && Date.now() < end; await sleep(25)) {
        if (!drains) await add();
    }
    await worker.close();
    for (let i = 0; i < 20 && !drains; i++) await add();
    await queue.close();
}

main();
