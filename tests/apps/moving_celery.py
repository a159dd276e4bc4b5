"""The Celery counterpart of moving_bullmq.js. It writes the files celery.acknowledged and celery.ran.
usage: moving_celery.py PORT work|drain|add

`work` adds and runs tasks until the file `enough` appears, and `drain` only runs them. `add` only adds 20 tasks.

Celery takes a task with BRPOP, and records it as unacknowledged afterwards. A worker that stops in between loses the
task, also with Redis. So the worker stops only when no task waits, and no task is added until its process has ended."""
import itertools
import os
import signal
import sys
import threading
import time

from celery import Celery
from kombu.exceptions import OperationalError

PORT, MODE = sys.argv[1:]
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
        run.apply_async([f'{PORT}-{MODE}-{number}'], countdown=0.5 if number % 5 == 0 else None)
        note('celery.acknowledged', f'{PORT}-{MODE}-{number}')
    except OperationalError as error:
        print(error)


def waiting():
    with open('celery.acknowledged', 'a+') as acknowledged, open('celery.ran') as ran:
        acknowledged.seek(0)
        return len(set(acknowledged) - set(ran))


def produce():
    end = time.time() + 400
    while (not os.path.exists('enough') or waiting()) and time.time() < end:
        if MODE == 'work' and not os.path.exists('enough') and waiting() < 30:
            add()
        time.sleep(0.05)
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(400)  # Without a second thread, Celery's signal handler raises an exception wherever the worker is.


if MODE == 'add':
    for _ in range(20):
        add()
else:
    threading.Thread(target=produce, daemon=True).start()
    app.Worker(pool='solo', without_mingle=True, without_gossip=True, quiet=True).start()
