"""Celery with kvd as broker and result backend: tasks, retries, delays, chains, chords and remote control."""
import os
import subprocess
import sys

from celery import Celery, chain, chord

URL = f'redis://127.0.0.1:{os.environ["KVD_PORT"]}'
app = Celery('celery_app', broker=f'{URL}/1', backend=f'{URL}/2')


@app.task
def add(a, b):
    return a + b


@app.task
def total(numbers):
    return sum(numbers)


@app.task(bind=True)
def flaky(self):
    if self.request.retries < 2:
        raise self.retry(countdown=0)
    return self.request.retries


if __name__ == '__main__':
    with open('celery.log', 'w') as log:
        command = [sys.executable, '-m', 'celery', '-A', 'celery_app', 'worker']
        worker = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        results = [add.delay(i, i) for i in range(50)]
        assert [result.get(timeout=60) for result in results] == [2 * i for i in range(50)]
        assert flaky.delay().get(timeout=30) == 2
        assert add.apply_async((1, 2), countdown=1).get(timeout=30) == 3
        assert chain(add.s(1, 1), add.s(10))().get(timeout=30) == 12
        assert chord(add.s(i, 1) for i in range(10))(total.s()).get(timeout=30) == 55
        assert isinstance(add.delay(1, 'x').get(timeout=30, propagate=False), TypeError)
        assert len(app.control.ping(timeout=30, limit=1)) == 1
    finally:
        worker.terminate()
        worker.wait()
