"""usage: outage_partial.py PORT PID PID. The client talks to the first of five nodes, and pauses two others."""
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis

PORT, *PIDS = map(int, sys.argv[1:])
QUEUES = [f"queue{i}" for i in range(40)]
client = redis.Redis("127.0.0.1", PORT, socket_timeout=20)


def is_served(queue):
    try:
        return client.exists(queue) == 0
    except redis.ResponseError:
        return False


def wait_for(*queues, command="BLPOP"):
    connection = redis.Connection("127.0.0.1", PORT, socket_timeout=20, decode_responses=True)
    connection.send_command(command, *queues, 0)
    return connection


time.sleep(3)  # replicas are spread over the nodes
for pid in PIDS:
    os.kill(pid, signal.SIGSTOP)
try:
    time.sleep(5)
    with ThreadPoolExecutor(len(QUEUES)) as pool:
        served = list(pool.map(is_served, QUEUES))
    assert any(served) and not all(served), served
    live, dead = QUEUES[served.index(True)], QUEUES[served.index(False)]
    stuck = wait_for(live, dead)
    mover = wait_for(live, dead, command="BRPOPLPUSH")
    time.sleep(2)
    for element in ("first", "second"):
        free = wait_for(live)
        time.sleep(0.5)
        client.rpush(live, element)
        assert free.read_response() == [live, element]
finally:
    for pid in PIDS:
        os.kill(pid, signal.SIGCONT)
client.rpush(live, "third", "third")
assert mover.read_response() == "third"
assert stuck.read_response() in ([live, "third"], [dead, "third"])
