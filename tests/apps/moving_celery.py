"""The Celery counterpart of moving_bullmq.js, with the same arguments and files like its own."""
import itertools
import os
import signal
import sys
import threading
import time

from celery import Celery
from kombu.exceptions import OperationalError

PORT, DRAINS = sys.argv[1], len(sys.argv) > 2
app = Celery('moving', broker=f'redis://127.0.0.1:{PORT}')
app.conf.task_acks_late = True
numbers = itertools.count()


def note(path, name):
    with open(path, 'a') as file:
        print(name, file=file)


@app.task(name='run')
def run(name):
    note('celery.ran', name)


def add():
    number = next(numbers)
    try:
        run.apply_async([f'{PORT}-{number}'], countdown=0.5 if number % 5 == 0 else None)
        note('celery.acknowledged', f'{PORT}-{number}')
    except OperationalError as error:
        print(error)


def waiting():
    with open('celery.acknowledged', 'a+') as acknowledged, open('celery.ran') as ran:
        acknowledged.seek(0)
        return len(set(acknowledged) - set(ran))


def produce():
    """A worker that stops in the middle of a BRPOP can drop the task that it receives, so it stops only when idle."""
    end = time.time() + 400
    while (not os.path.exists('enough') or waiting()) and time.time() < end:
        if not DRAINS and not os.path.exists('enough') and waiting() < 30:
            add()
        time.sleep(0.05)
    os.kill(os.getpid(), signal.SIGTERM)


threading.Thread(target=produce, daemon=True).start()
try:
    app.Worker(pool='solo', without_mingle=True, without_gossip=True, quiet=True).start()
finally:
    for _ in range(0 if DRAINS else 20):
        add()
