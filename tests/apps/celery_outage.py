"""A Celery worker outlives the loss of the majority, and runs every task once. The arguments are two shell commands:
one begins the outage, and one ends it. With `busy` before them, tasks flow when it begins."""
import os
import subprocess
import sys
import time

import redis
from celery import Celery

app = Celery('celery_outage', broker=f'redis://127.0.0.1:{os.environ["KVD_PORT"]}/4')
OUTAGE_S = 12  # the worker's timers send commands every 10 s


@app.task
def note(number):
    time.sleep(0.05)
    with open('noted', 'a') as noted:
        print(number, file=noted)


def wait_for(numbers):
    for _ in range(600):
        assert worker.poll() is None, 'the worker has exited'
        with open('noted') as noted:
            seen = [int(line) for line in noted]
        if set(seen) >= set(numbers):
            return seen
        time.sleep(0.1)
    raise AssertionError(f'only these tasks ran: {seen}')


def wait_for_acknowledgements():
    broker = redis.Redis.from_url(app.conf.broker_url)
    for _ in range(600):
        if not broker.exists('unacked'):
            return
        time.sleep(0.1)
    raise AssertionError('tasks stay unacknowledged')


if __name__ == '__main__':
    is_busy = sys.argv[1] == 'busy'
    open('noted', 'w').close()
    with open('celery_outage.log', 'w') as log:
        command = [sys.executable, '-m', 'celery', '-A', 'celery_outage', 'worker', '-c', '2', '--without-mingle']
        worker = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        before = range(300 if is_busy else 10)
        for number in before:
            note.delay(number)
        wait_for(before[:10])
        if not is_busy:
            wait_for_acknowledgements()
        subprocess.run(sys.argv[-2], shell=True, check=True)
        time.sleep(OUTAGE_S)
        subprocess.run(sys.argv[-1], shell=True, check=True)
        after = range(1000, 1010)
        for number in after:
            note.delay(number)
        seen = wait_for(after)
        assert is_busy or sorted(seen) == [*before, *after], seen
    finally:
        worker.terminate()
        worker.wait()
