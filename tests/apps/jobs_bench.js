// Eight producers add empty jobs for some seconds, and one worker with eight slots runs them. Prints the rate of
// finished jobs as kvbench does, and fails unless each job ran exactly once.
// usage: node jobs_bench.js bullmq|bullmq-tag|bull|bee HOST:PORT SECONDS [BACKLOG]
// With BACKLOG, producers pause while so many jobs wait, so that a long run ends soon after its time.
// The variable QUEUE names the queue, and so decides the partitions of its keys.
const [library, address, seconds, backlog = Infinity] = process.argv.slice(2);
const [host, port] = address.split(':');
const redis = {host, port: Number(port)};
const WIDTH = 8;
const DRAIN_MS = 120000;
const name = process.env.QUEUE ?? `jobs${process.pid}`;

const libraries = {
    async bullmq(run, fail, queueName = name) {
        const {Queue, Worker} = require('bullmq');
        const queue = new Queue(queueName, {connection: redis}).on('error', fail);
        const worker = new Worker(queueName, run, {connection: redis, concurrency: WIDTH}).on('error', fail);
        await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
        return {
            add: (data) => queue.add('job', data, {removeOnComplete: true}),
            close: () => Promise.all([worker.close(), queue.close()]),
        };
    },
    'bullmq-tag': (run, fail) => libraries.bullmq(run, fail, `{${name}}`),
    async bull(run, fail) {
        const queue = new (require('bull'))(name, {redis}).on('error', fail);
        queue.process(WIDTH, run);
        await queue.isReady();
        return {add: (data) => queue.add(data, {removeOnComplete: true}), close: () => queue.close()};
    },
    async bee(run, fail) {
        const queue = new (require('bee-queue'))(name, {redis, removeOnSuccess: true}).on('error', fail);
        await queue.ready();
        queue.process(WIDTH, run);
        return {add: (data) => queue.createJob(data).save(), close: () => queue.close()};
    },
};

async function main() {
    const ran = new Set();
    const latencies = [];
    let added = 0, errors = 0, wrong = 0;
    const queue = await libraries[library](async (job) => {
        if (ran.has(job.data.n)) wrong++;
        ran.add(job.data.n);
    }, (error) => {
        if (errors++ === 0) console.error(error);
    });
    const start = performance.now();
    await Promise.all(Array.from({length: WIDTH}, async () => {
        while (performance.now() < start + 1000 * Number(seconds)) {
            if (added - ran.size >= Number(backlog)) {
                await new Promise((done) => setTimeout(done, 5));
                continue;
            }
            const sent = performance.now();
            await queue.add({n: added++});
            latencies.push(1000 * (performance.now() - sent));
        }
    }));
    const deadline = performance.now() + DRAIN_MS;
    while (ran.size < added && performance.now() < deadline) await new Promise((done) => setTimeout(done, 5));
    const rate = 1000 * ran.size / (performance.now() - start);
    await queue.close();
    latencies.sort((a, b) => a - b);
    const percentile = (share) => latencies[Math.floor(share * latencies.length)];
    const missing = added - ran.size;
    console.log(JSON.stringify({
        ops: added, answered: added, errors, refused: 0, missing, wrong,
        kinds: {write: {ops: added, rate, latency_us: {p50: percentile(0.5), p99: percentile(0.99)}}},
    }));
    return errors + missing + wrong > 0 ? 1 : 0;
}

main().then(process.exit, (error) => {
    console.error(error);
    process.exit(1);
});
