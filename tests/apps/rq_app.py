"""RQ: results, dependencies, retries, failures and scheduled jobs, with a worker in another process."""
import os
import subprocess
import time
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry, Worker

PORT = os.environ['KVD_PORT']
queue = Queue(connection=Redis(port=int(PORT)))
with open('rq.log', 'w') as log:
    command = ['rq', 'worker', '--with-scheduler', '--url', f'redis://127.0.0.1:{PORT}']
    worker = subprocess.Popen(command, stdout=log, stderr=log)
try:
    jobs = [queue.enqueue('operator.mul', i, i) for i in range(20)]
    last = queue.enqueue('operator.add', 1, 2, depends_on=jobs[-2:])
    later = queue.enqueue_in(timedelta(seconds=1), 'operator.neg', 5)
    failing = queue.enqueue('operator.truediv', 1, 0, retry=Retry(max=2))
    deadline = time.monotonic() + 90
    while not (last.is_finished and later.is_finished and failing.is_failed):
        assert time.monotonic() < deadline, 'the jobs do not finish'
        time.sleep(0.1)
    assert [job.return_value() for job in [*jobs, last, later]] == [*(i * i for i in range(20)), 3, -5]
    assert queue.failed_job_registry.get_job_ids() == [failing.id]
    assert 'ZeroDivisionError' in failing.latest_result().exc_string
    assert Worker.count(queue=queue) == 1 and len(queue) == 0
finally:
    worker.terminate()
    worker.wait()
