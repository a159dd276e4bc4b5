"""usage: outage.py PORT PID PID. The client talks to the first of three nodes, and pauses the other two."""
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import redis

PORT, *PIDS = map(int, sys.argv[1:])
QUEUES = [f"queue{i}" for i in range(16)]  # some are led by the first node
CONTESTED = [f"contested{i}" for i in range(16)]
client = redis.Redis("127.0.0.1", PORT, db=1, socket_timeout=60, decode_responses=True)


def signal_others(number):
    for pid in PIDS:
        os.kill(pid, number)


def until_served(command, *args):
    for _ in range(200):
        try:
            return command(*args)
        except redis.BusyLoadingError:
            time.sleep(0.1)
    raise AssertionError("the cluster does not serve")


def send(connection, *words):
    connection.send_command(*words, check_health=False)
    return connection


def connect():
    connection = redis.Connection("127.0.0.1", PORT, db=1, socket_timeout=20, decode_responses=True)
    connection.connect()
    return connection


def contest_outage():
    """Two pops for one element and then a push are logged, and commit later. The second pop's record says nil."""
    for queue in CONTESTED:
        until_served(client.rpush, queue, "first")
    pops = [(queue, connect()) for queue in CONTESTED for _ in range(2)]
    pushes = [(queue, connect()) for queue in CONTESTED]
    signal_others(signal.SIGSTOP)
    try:
        for queue, connection in pops:
            send(connection, "BLPOP", queue, 0)
        time.sleep(0.02)
        for queue, connection in pushes:
            send(connection, "RPUSH", queue, "second")
        time.sleep(2)
    finally:
        signal_others(signal.SIGCONT)
    for queue, connection in pushes:
        try:
            connection.read_response()
        except redis.BusyLoadingError:
            until_served(client.rpush, queue, "second")
        except redis.ResponseError as error:
            assert str(error).startswith("UNCERTAIN"), error
    for queue in CONTESTED:
        for _ in range(100):
            if until_served(client.llen, queue) == 0:
                break
            time.sleep(0.1)
        else:
            raise AssertionError(f"a client waits although {queue} has an element")
    for _, connection in pops + pushes:
        connection.disconnect()


contest_outage()
until_served(client.set, "text", "no list")
for queue in QUEUES:
    until_served(client.rpush, queue, "first", "second")
until_served(client.xgroup_create, "stream", "group", "$", True)
with ThreadPoolExecutor(32) as pool:
    early = pool.submit(client.blpop, "early", 0)
    signal_others(signal.SIGSTOP)
    try:
        # Leaders keep their role for a moment, so these pops begin and cannot end.
        pops = [pool.submit(client.blpop, [queue, "other"][:1 + i % 2], 0) for i, queue in enumerate(QUEUES)]
        group = pool.submit(client.xreadgroup, "group", "consumer", {"stream": ">"}, block=0)
        time.sleep(2)
        reader = send(connect(), "XREAD", "BLOCK", 0, "STREAMS", "new", "$")
        mistaken = send(connect(), "BLPOP", "text", 0)
        assert client.brpop(["empty", "vacant"], 1) is None
        assert client.xread({"stream": "$"}, block=100) == []
        try:
            client.set("key", 1)
            raise AssertionError("a write succeeded without a majority")
        except redis.BusyLoadingError as error:
            assert str(error).endswith("(applied: no)"), error
        assert not any(future.done() for future in (early, group, *pops))
    finally:
        signal_others(signal.SIGCONT)
    assert [pop.result() for pop in pops] == [(queue, "first") for queue in QUEUES]
    assert all(until_served(client.lrange, queue, 0, -1) == ["second"] for queue in QUEUES)
    until_served(client.rpush, "early", "x")
    until_served(client.xadd, "stream", {"f": "v"}, "1-1")
    assert early.result() == ("early", "x") and group.result() == [["stream", [("1-1", {"f": "v"})]]]

# A command that never ran runs after the outage, also if its key is missing or of another type.
try:
    raise AssertionError(mistaken.read_response())
except redis.ResponseError as error:
    assert str(error).startswith("WRONGTYPE"), error
until_served(client.exists, "new")
time.sleep(1)
until_served(client.xadd, "new", {"f": "v"}, "1-1")
assert reader.read_response() == [["new", [["1-1", ["f", "v"]]]]]
