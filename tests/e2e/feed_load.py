"""Latencies of feeds and blocking pops. Usage: feed_load.py PORT WATCHERS WRITES; prints one JSON object."""
import json
import re
import resource
import selectors
import socket
import sys
import time

import redis

PORT, WATCHERS, WRITES = map(int, sys.argv[1:])
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
writer, gateway = (redis.Redis(f"127.0.0.{n}", PORT, socket_timeout=30) for n in (1, 2))


def percentiles(name, seconds):
    seconds.sort()
    return {f"{name}_p{p}_ms": round(1000 * seconds[len(seconds) * p // 100], 1) for p in (50, 99)}


def events():
    """From sending a write to one node until each watcher on another has its event."""
    selector, latencies = selectors.DefaultSelector(), []
    for _ in range(WATCHERS):
        stream = socket.create_connection(("127.0.0.2", PORT + 3), timeout=30)
        stream.sendall(b"GET /v1/watch/default HTTP/1.1\r\nHost: 127.0.0.2\r\n\r\n")
        assert stream.recv(4096).startswith(b"HTTP/1.1 200")
        selector.register(stream, selectors.EVENT_READ)
    for i in range(WRITES):
        began, missing = time.monotonic(), WATCHERS
        writer.set(f"key{i}", "x" * 100)
        while missing > 0:
            ready = selector.select(30)
            assert ready, f"{missing} watchers did not get event {i}"
            for entry, _ in ready:
                for key in re.findall(rb'"key":"key(\d+)"', entry.fileobj.recv(65536)):
                    assert int(key) == i
                    latencies.append(time.monotonic() - began)
                    missing -= 1
    return percentiles("event", latencies) | {"gateway_mb": gateway.info("memory")["used_memory_rss"] >> 20}


def wakeups():
    """From sending RPUSH to one node until BLPOP returns on another."""
    waiter, latencies = socket.create_connection(("127.0.0.2", PORT), timeout=30), []
    for i in range(WRITES):
        waiter.sendall(f"BLPOP queue{i} 0\r\n".encode())
        end = time.monotonic() + 30
        while gateway.info("clients")["blocked_clients"] == 0:
            assert time.monotonic() < end, "BLPOP never blocked"
            time.sleep(0.001)
        time.sleep(0.01)
        began = time.monotonic()
        writer.rpush(f"queue{i}", "job")
        assert waiter.recv(4096).endswith(b"job\r\n")
        latencies.append(time.monotonic() - began)
    return percentiles("wakeup", latencies)


print(json.dumps(wakeups() | events()))
