"""Four producer threads add small jobs for some seconds, and four worker processes run them and store the results.
Prints the rate of finished jobs as kvbench does, and fails unless each job ran exactly once.

usage: jobs_bench.py celery|rq HOST:PORT SECONDS [BACKLOG]
With BACKLOG, producers pause while so many jobs wait, so that a long run ends soon after its time.
"""
import itertools
import json
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from celery import Celery
from redis import Redis
from rq import Queue

WIDTH = 4
DRAIN_SECONDS = 120
if __name__ == '__main__':
    os.environ.update(JOBS_URL=f'redis://{sys.argv[2]}', JOBS_NAME=f'jobs{os.getpid()}')
URL, NAME = os.environ['JOBS_URL'], os.environ['JOBS_NAME']
RECORD = f'{NAME}.ran'
LINE = '%09d\n'
app = Celery('jobs_bench', broker=URL, backend=URL)
app.conf.task_default_queue = NAME


def job(number):
    """Notes its number in a file, so that counting jobs does not load the server."""
    with open(RECORD, 'a') as record:
        record.write(LINE % number)
    return number


task = app.task(name='job')(job)


def start(library, log):
    """Returns the workers, and a function that adds a job."""
    if library == 'celery':
        commands = [[sys.executable, '-m', 'celery', '-A', 'jobs_bench', 'worker', '-n', NAME, '-c', str(WIDTH)]]
        add = task.delay
    else:
        commands = WIDTH * [['rq', 'worker', '-q', '-w', 'rq.worker.SimpleWorker', '--url', URL, NAME]]
        queue = Queue(NAME, connection=Redis.from_url(URL))

        def add(number):
            queue.enqueue('jobs_bench.job', number)
    return [subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True) for command in commands], add


def await_jobs(count):
    deadline = time.monotonic() + DRAIN_SECONDS
    while os.path.getsize(RECORD) < count * len(LINE % 0) and time.monotonic() < deadline:
        time.sleep(0.005)


def measure(add, seconds, backlog):
    numbers, latencies = itertools.count(), []
    warm = 20 * WIDTH
    for _ in range(warm):
        add(next(numbers))
    await_jobs(warm)
    began = time.monotonic()

    def produce(_):
        while (sent := time.monotonic()) < began + seconds:
            if backlog and warm + len(latencies) - os.path.getsize(RECORD) // len(LINE % 0) >= backlog:
                time.sleep(0.005)
                continue
            add(next(numbers))
            latencies.append(1e6 * (time.monotonic() - sent))
    with ThreadPoolExecutor(WIDTH) as producers:
        list(producers.map(produce, range(WIDTH)))
    added = len(latencies)
    await_jobs(warm + added)
    elapsed = time.monotonic() - began
    with open(RECORD) as record:
        ran = record.readlines()
    latencies.sort()
    latency = {'p50': latencies[added // 2], 'p99': latencies[added * 99 // 100]}
    return {'ops': added, 'answered': added, 'errors': 0, 'refused': 0,
            'missing': warm + added - len(set(ran)), 'wrong': len(ran) - len(set(ran)),
            'kinds': {'write': {'ops': added, 'rate': (len(ran) - warm) / elapsed, 'latency_us': latency}}}


def main():
    open(RECORD, 'w').close()
    with open(f'{NAME}.log', 'w+') as log:
        workers, add = start(sys.argv[1], log)
        try:
            report = measure(add, float(sys.argv[3]), int(sys.argv[4]) if sys.argv[4:] else 0)
        finally:
            for worker in workers:
                worker.terminate()
            for worker in workers:
                try:
                    worker.wait(5)
                except subprocess.TimeoutExpired:  # Celery may wait 30 s for a process of its pool
                    os.killpg(worker.pid, signal.SIGKILL)
                    worker.wait()
        log.seek(0)
        report['errors'] = log.read().count('redis.exceptions.')
    print(json.dumps(report))
    return report['errors'] + report['missing'] + report['wrong'] > 0


if __name__ == '__main__':
    sys.exit(main())
