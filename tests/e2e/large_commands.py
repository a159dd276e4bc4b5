"""Sends large commands to kvd and to Redis, and compares the replies and the values.

usage: large_commands.py KVD_PORT REDIS_PORT KEYSPACE ELEMENTS BYTES FORMS PART..
FORMS is `main` or `all`. With NODE_PIDS and MEMORY_MIB in the environment, it also checks the memory of those nodes."""
import os
import socket
import sys
import threading
import time

from resp_lib import command, parse

kvd_port, redis_port, keyspace, N, SIZE = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3], *map(int, sys.argv[4:6])
IS_FULL = sys.argv[6] == "all"
PALERMO = 3479099956230698  # a score that is a position
peak_mib, over_memory = 0, []


class Server:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=300)
        self.file = self.socket.makefile("rb")

    def pipeline(self, *commands):
        self.socket.sendall(b"".join(command(*c) for c in commands))
        return [parse(self.file) for _ in commands]

    def __call__(self, *words):
        return self.pipeline(words)[0]


kvd, redis = Server(kvd_port), Server(redis_port)


def watch_memory(pids):
    global peak_mib
    while True:
        for pid in pids:
            with open(f"/proc/{pid}/status") as file:
                peak_mib = max(peak_mib, *(int(line.split()[1]) // 1024 for line in file if line.startswith("RssAnon")))
        time.sleep(0.05)


def report(what, began):
    global peak_mib
    memory = f", {peak_mib} MiB" if peak_mib else ""
    print(f"{keyspace}: {what}: {time.monotonic() - began:.1f} s{memory}", flush=True)
    if peak_mib > int(os.environ.get("MEMORY_MIB", 0)):
        over_memory.append((what, peak_mib))
    peak_mib = 0


def same(*commands):
    got, expected = kvd.pipeline(*commands), redis.pipeline(*commands)
    assert got == expected, f"{str(commands)[:200]}: {str(got)[:300]} instead of {str(expected)[:300]}"
    return got[0]


def name(i):
    return f"{i:0{SIZE}d}"


def load(head, words, count=N):
    step, began = max(1, 400000 // SIZE), time.monotonic()
    for i in range(0, count, step):
        same((*head, *(w for j in range(i, min(i + step, count)) for w in words(j))))
    report(head[0], began)


def same_value(key):
    kind = same(("TYPE", key), ("PEXPIRETIME", key))
    if kind == b"zset":
        same(("ZCARD", key), ("ZRANGE", key, 0, 20, "WITHSCORES"), ("ZRANGE", key, -20, -1, "WITHSCORES"),
             ("ZMSCORE", key, *map(name, range(0, N, N // 50))))
    elif kind == b"set":
        same(("SCARD", key), ("SMISMEMBER", key, *map(name, range(0, N, N // 50))))
    elif kind == b"hash":
        same(("HLEN", key), ("HMGET", key, *range(0, N, N // 50)))
    elif kind == b"list":
        same(("LLEN", key), ("LINDEX", key, -1), *(("LRANGE", key, i, i + 2) for i in range(0, N, N // 50)))
    elif kind == b"stream":
        same(("XLEN", key), ("XPENDING", key, "g"))


def large(text, *keys):
    """The keys are those that it writes."""
    words = [name(int(w[1:])) if w[0] == "#" else w for w in text.split()]
    began = time.monotonic()
    got = kvd(*words)
    report(text, began)
    assert got == redis(*words), f"{text}: {str(got)[:300]}"
    for key in keys:
        same_value(key)


def sorted_sets():
    load(("ZADD", "a{t}1"), lambda i: (PALERMO + i, name(i)))
    same(("PEXPIREAT", "a{t}1", 4000000000000))
    began = time.monotonic()
    same(("RENAME", "a{t}1", "a{t}2"), ("ZADD", "a{t}2", PALERMO - 1, "behind"), ("ZADD", "a{t}1", 1, "new"))
    report("RENAME a{t}1 a{t}2", began)
    large("COPY a{t}2 z", "a{t}1", "a{t}2", "z")
    large(f"ZREMRANGEBYSCORE z -inf {PALERMO + N * 9 // 10}", "z")
    large("ZUNIONSTORE z 2 z a{t}2 WEIGHTS -2 1", "z")
    if IS_FULL:
        large("RENAMENX z b", "z", "b")
        large(f"ZREMRANGEBYRANK b 5 {N * 2 // 3}", "b")
        large("ZINTERSTORE z 2 b a{t}2 AGGREGATE MAX", "z")
        large("ZDIFFSTORE z 2 a{t}2 b", "z")
        large("ZRANGESTORE z a{t}2 10 -10 REV", "z")
    same(("DEL", "z", "b", "a{t}2"))


def sets():
    load(("SADD", "a{t}1"), lambda i: (name(i),))
    load(("SADD", "y"), lambda i: (name(3 * i),), N // 3 + 100)
    large("SUNIONSTORE a{t}2 a{t}1 y", "a{t}2")
    large("SINTERSTORE a{t}1 a{t}1 a{t}2", "a{t}1")
    large("SDIFFSTORE z a{t}1 y", "z")
    large(f"ZUNIONSTORE z 1 a{{t}}1 WEIGHTS {PALERMO}", "z")
    large("GEOSEARCHSTORE a{t}2 z FROMLONLAT 13.36 38.11 BYRADIUS 500 km", "a{t}2")
    large(f"ZREMRANGEBYLEX z - [{name(N // 2)}", "z")
    large("SORT a{t}1 ALPHA DESC STORE z", "z")
    large("COPY a{t}1 a{t}2 REPLACE", "a{t}2")
    large("RENAME a{t}2 z", "a{t}2", "z")
    same(("DEL", "a{t}1", "a{t}2", "y", "z"))


def hashes():
    load(("HSET", "a{t}1"), lambda i: (i, name(i)))
    large("COPY a{t}1 a{t}2", "a{t}1", "a{t}2")
    large("RENAME a{t}2 z", "a{t}2", "z")
    same(("DEL", "a{t}1", "z"))


def lists():
    load(("RPUSH", "l"), lambda i: (name(i % (N - 2)),))
    large("LREM l 0 #1", "l")
    if IS_FULL:
        large(f"LINSERT l AFTER #{N // 2} new", "l")
        large(f"LREM l -1 #{N // 2}", "l")
        large("LREM l 1 new", "l")
        large("SORT l DESC STORE z", "z")
        large("COPY l z REPLACE", "z")
        large("RENAME l {l}2", "l", "{l}2")
    same(("DEL", "l", "{l}2", "z"))


def streams():
    same(("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM"))
    for i in range(0, N, 200):
        same(*(("XADD", "s", f"1-{j + 1}", "f", name(j)) for j in range(i, min(i + 200, N))))
    same(("XREADGROUP", "GROUP", "g", "other", "COUNT", 5, "STREAMS", "s", ">"))
    left, began = N - 5, time.monotonic()
    while left > 0:  # a reply ends at limit.output
        got = kvd("XREADGROUP", "GROUP", "g", "c", "BLOCK", 100, "STREAMS", "s", ">")
        assert isinstance(got, list), got
        count = len(got[0][1])
        assert count == left or count * (SIZE + 50) > 16 << 20, count
        assert count * SIZE < 18 << 20, count  # limit.output
        assert got == redis("XREADGROUP", "GROUP", "g", "c", "COUNT", count, "STREAMS", "s", ">")
        left -= count
    report("XREADGROUP of the backlog", began)
    same_value("s")
    if IS_FULL:
        large(f"XREADGROUP GROUP g c COUNT {N * 12 // 100} STREAMS s 1-100", "s")  # just within limit.output
        large("RENAME s b", "s", "b")
        large("XGROUP DELCONSUMER b g c", "b")
    same(("DEL", "s", "b"))


assert kvd("SELECT", keyspace) == b"OK"
if "NODE_PIDS" in os.environ:
    threading.Thread(target=watch_memory, args=(os.environ["NODE_PIDS"].split(),), daemon=True).start()
for part in sys.argv[7:]:
    same(("FLUSHDB",))
    {f.__name__: f for f in (sorted_sets, lists, streams, sets, hashes)}[part]()
assert not over_memory, f"over `memory`: {over_memory}"
