"""The row `http`: GET beside RESP and etcd's JSON gateway, and the delay of events to 1,000 watchers."""
import math
import os
import re
import select
import socket
import statistics
import time

from systems import Etcd, Failure, Kvd, fill, kvbench, run, setting, table, wrk

SECONDS, WATCHERS, EVENT_GAP_SECONDS = math.ceil(setting("SECONDS_PER_CELL", 4)), 1000, 0.02
EVENTS = 75 * SECONDS


def gets() -> None:
    with Kvd() as kvd, Etcd(1) as etcd:
        fill(kvd, 1)
        run("etcdctl", "--endpoints", f"127.0.0.1:{etcd.port}", "put", "k", "x" * 100)
        (etcd.dir / "range.lua").write_text("""wrk.method = "POST"; wrk.body = '{"key":"aw=="}'""")
        rounds = [(wrk(SECONDS, f"http://127.0.0.1:{kvd.port + 3}/v1/kv/default/key:000000000000") / SECONDS,
                   kvbench(*kvd.target(), "--keys", 1, "--mix", "read=100", "--seconds", SECONDS)["rate"],
                   wrk(SECONDS, "-s", etcd.dir / "range.lua", f"http://127.0.0.1:{etcd.port}/v3/kv/range") / SECONDS)
                  for _ in range(int(setting("ROUNDS", 3)))]
    table("read|ops/s|HTTP's ratio", (
        [name, statistics.median(r[i] for r in rounds), statistics.median(r[0] / r[i] for r in rounds)]
        for i, name in enumerate(("kvd, HTTP GET", "kvd, RESP GET", "etcd, JSON gateway"))))


def events() -> None:
    """An event's delay runs from sending its PUT to reading it, so it includes the commit."""
    with Kvd(3) as kvd, select.epoll() as poll:
        kvd.kvctl("keyspace", "alter", "default", "--feed", "1h")
        unread: dict[int, bytes] = {}
        for _ in range(WATCHERS):
            watcher = kvd.stack.enter_context(socket.create_connection(("127.0.0.1", kvd.port + 3)))
            watcher.sendall(b"GET /v1/watch/default HTTP/1.0\r\n\r\n")
            if b" 200 " not in watcher.recv(4096):
                raise Failure("a watch is refused")
            unread[watcher.fileno()] = b""
            poll.register(watcher, select.EPOLLIN)
        writer = kvd.stack.enter_context(socket.create_connection(("127.0.0.2", kvd.port + 3)))
        start, sent, delays = time.monotonic(), list[float](), list[float]()
        while len(delays) < WATCHERS * EVENTS:
            now = time.monotonic()
            if now > start + 60:
                raise Failure(f"only {len(delays)} events arrived")
            if len(sent) < EVENTS and now >= start + len(sent) * EVENT_GAP_SECONDS:
                head = b"PUT /v1/kv/default/%d HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n" % len(sent)
                writer.sendall(head + b"v" * 100)
                sent.append(now)
            for descriptor, _ in poll.poll(0.001):
                whole, _, unread[descriptor] = (unread[descriptor] + os.read(descriptor, 65536)).rpartition(b"\n")
                delays += [1000 * (time.monotonic() - sent[int(key)]) for key in re.findall(rb'"key":"(\d+)"', whole)]
        table("watchers|p50 ms|p99 ms|their node's peak memory, MiB",
              [[WATCHERS, *statistics.quantiles(delays, n=100)[49::49], kvd.proc("status", "VmHWM")[0] // 1024]])


def http() -> None:
    gets()
    events()
