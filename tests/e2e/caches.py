"""Budgets and eviction: kvctl, OOM, the observers of an eviction, statistics, backups and a writer at full speed."""
import json
import os
import subprocess
import time

from http_lib import QUICK, Client
from resp_lib import Redis, command

T, B = os.environ["T"], os.environ["B"]
OOM = b"OOM command not allowed when used memory > 'maxmemory'."
KIB = 1024


def kvctl(*words, code=0):
    done = subprocess.run([f"{B}/kvctl", "--cluster", f"{T}/c/cluster.json", "--timeout", "30s", *words],
                          capture_output=True, text=True)
    assert code in (None, done.returncode), (words, done)
    return done.stdout + (done.stderr if code else "")


def show(name):
    return json.loads(kvctl("keyspace", "show", name, "-o", "json"))


def until(check):
    end = time.monotonic() + 30
    while not check():
        assert time.monotonic() < end, "it never happened"
        time.sleep(0.02)


def connect(keyspace, node=1):
    r = Redis(node)
    assert r("SELECT", keyspace) == b"OK"
    return r


def fill(r, first, count, size=1000):
    r.socket.sendall(b"".join(command("SET", f"k{i}", b"x" * size) for i in range(first, first + count)))
    return [r.read() for _ in range(count)]


def mistakes():
    for options, why in (("--eviction lru", "needs a budget"), ("--max-bytes 512", "not 512 bytes"),
                         ("--max-bytes lots", "not a size"), ("--max-bytes 1MB --eviction fifo", "not none, lru"),
                         ("--max-bytes 1MB --mode ap", "only a CP keyspace")):
        assert why in kvctl("keyspace", "create", "wrong", *options.split(), code=2)
    assert "two commands" in kvctl("keyspace", "alter", "default", "--max-bytes", "1GB", "--protect", code=2)
    assert "budget: 5.0 GiB" in kvctl("keyspace", "alter", "default", "--max-bytes", "5GiB")
    assert b"--max-bytes" in Redis()("CONFIG", "SET", "maxmemory", "1000000")
    assert Redis()("KVEVICT", "k", "v").startswith(b"-ERR unknown command")


def failures(node):
    return Client(node)("GET", "/v1/status").json["traffic"]["failures"]


def refusals():
    kvctl("keyspace", "create", "full", "--max-bytes", "64KiB", "--database", "3", "--partition", "hash:2")
    r, other = connect(3, 2), Redis(2)
    assert r("CONFIG", "GET", "maxmemory*") == [b"maxmemory", b"65536", b"maxmemory-policy", b"noeviction"]
    assert other("CONFIG", "GET", "maxmemory") == [b"maxmemory", b"%d" % (5 << 30)]
    replies = fill(r, 0, 200)
    assert set(replies) == {b"OK", b"-" + OOM} and r("DBSIZE") == replies.count(b"OK") <= 70, replies
    until(lambda: all(connect(3, node).info("used_memory") > 64 * KIB for node in (1, 2, 3)))
    failed = failures(2)
    assert failed >= replies.count(b"-" + OOM)
    assert [r("MULTI"), r("INCR", "n")] == [b"OK", b"QUEUED"]
    assert r("EXEC") == b"-EXECABORT Transaction discarded because of: " + OOM
    assert r("EVAL", "return redis.call('incr', KEYS[1])", 1, "n").startswith(b"-" + OOM)
    assert r("MSET", "a", 1, "b", 2, "c", 3) == b"-" + OOM
    assert failures(2) == failed + 3
    assert "used up its budget" in kvctl("put", "n", "1", "--keyspace", "full", code=4)
    assert [r("WATCH", "n"), r("MULTI"), r("GETEX", "k0", "EX", 900), len(r("EXEC"))] == [b"OK", b"OK", b"QUEUED", 1]
    assert "kvctl keyspace alter full --max-bytes" in kvctl("doctor", code=None)
    assert other("SET", "n", 1) == b"OK" and r("FLUSHDB") == b"OK"
    until(lambda: r("SET", "n", 1) == b"OK")


def long_values():
    kvctl("keyspace", "create", "long", "--max-bytes", "64KiB")
    r, value = connect("long", 2), b"x" * (9 * KIB * KIB)
    assert r("SET", "first", value) == b"OK"  # The last write that is admitted may be large.
    until(lambda: r.info("used_memory") > len(value))
    failed = failures(2)
    assert [r("SET", "second", value), r("SETEX", "third", 900, value)] == [b"-" + OOM] * 2
    assert r("DBSIZE") == 1 and failures(2) == failed + 2
    assert r("DEL", "first") == 1
    until(lambda: r("SET", "second", 1) == b"OK")
    kvctl("keyspace", "drop", "long", "--yes", "long")


def lookups():
    kvctl("keyspace", "create", "looked", "--max-bytes", "1MiB")
    r = connect("looked", 2)
    assert r("HSET", "h", "f", 1) == r("SADD", "s", 1) == r("RPUSH", "l", 1) == r("ZADD", "z", 1, "m") == 1
    reads = [("HGET", "h", "f"), ("HMGET", "h", "none", "f"), ("HGETALL", "h"), ("SMEMBERS", "s"),
             ("LRANGE", "l", 0, -1), ("ZSCORE", "z", "m"), ("ZRANGE", "z", 0, -1, "WITHSCORES")]
    for name, key, *rest in reads:
        assert r(name, key, *rest)
        r(name, "missing", *rest)
        r(name, "missing", *rest)
    shown = show("looked")
    assert (shown["hits"], shown["misses"]) == (len(reads), 2 * len(reads)), shown
    kvctl("keyspace", "drop", "looked", "--yes", "looked")


def observers():
    kvctl("keyspace", "create", "db4", "--max-bytes", "64KiB", "--eviction", "lru", "--feed", "1h")
    r, watcher, events, tracker = connect(4), connect(4, 2), Redis(3), connect(4, 3)
    assert r("CONFIG", "SET", "notify-keyspace-events", "Ee") == b"OK"
    events("SUBSCRIBE", "__keyevent@4__:evicted")
    cursor = json.loads(kvctl("watch", "--keyspace", "db4", "--no-wait", "-o", "json"))["cursor"]
    assert r("SADD", "old", *range(300)) == 300
    tracker.send("HELLO", 3)
    tracker.send("CLIENT", "TRACKING", "ON")
    tracker.send("SCARD", "old")
    while tracker.file.readline() != b":300\r\n":
        pass
    assert watcher("WATCH", "old") == b"OK"
    assert set(fill(r, 0, 300)) == {b"OK"} and r("EXISTS", "old") == 0
    assert [watcher("MULTI"), watcher("GET", "k1"), watcher("EXEC")] == [b"OK", b"QUEUED", None]
    while tracker.file.readline() not in (b"old\r\n", b""):
        pass
    until(lambda: r("DBSIZE") * 1030 <= 64 * KIB)  # A follower's used_memory lags behind the leader's.
    until(lambda: r.info("used_memory") <= r.info("maxmemory") == 64 * KIB)
    gone = {key.encode() for key in ["old"] + [f"k{i}" for i in range(300)]} - set(r("KEYS", "*"))
    assert {events.read()[2] for _ in gone} == gone
    feed = kvctl("watch", "--keyspace", "db4", "--cursor", cursor, "--limit", str(301 + len(gone)), "-o", "json")
    assert {event["key"].encode() for event in map(json.loads, feed.splitlines()) if event["type"] == "delete"} == gone

    kept = r("RANDOMKEY")
    assert r("GET", kept) and r("MGET", kept, "old")[1] is None
    shown = show("db4")
    assert (shown["hits"], shown["misses"], shown["evicted_keys"]) == (2, 2, len(gone)), shown
    assert sum(Redis(node).info("evicted_keys") for node in (1, 2, 3)) == len(gone)
    assert b"kvd_budget_db4:max_bytes=65536," in r("INFO") and b"maxmemory_policy:allkeys-lru" in r("INFO")
    http = Client()
    http.connection.request("GET", "/metrics")
    assert b'kvd_budget_hits_total{keyspace="db4"} 2\n' in http.connection.getresponse().read()


def backups():
    kvctl("keyspace", "alter", "default", "--max-bytes", "32KiB")
    r = Redis()
    keys = fill(r, 0, 100).count(b"OK") + 1
    kvctl("keyspace", "alter", "default", "--max-bytes", "8KiB")
    kvctl("backup", "create", f"{T}/saved")
    kvctl("keyspace", "alter", "default", "--eviction", "lru")
    kvctl("keyspace", "alter", "db4", "--max-bytes", "none")
    kvctl("backup", "restore", f"{T}/saved", "--force")
    assert [(s["max_bytes"], s["eviction"]) for s in map(show, ("default", "db4"))] == [(8192, "none"), (65536, "lru")]
    assert (size := r("DBSIZE")) == keys > 30, (size, keys)


def restores_into_existing_keyspaces():
    for name, options, budget in (("plain", "", 0), ("roomy", "--max-bytes 1GiB", 1 << 30)):
        kvctl("keyspace", "create", name, "--partition", "hash:1", *options.split())
        kvctl("backup", "restore", f"{T}/saved", "--keyspace", "db4", "--as", name)
        assert (show(name).get("max_bytes") or 0, show(name)["eviction"]) == (budget, "none"), show(name)
    assert connect(4)("FLUSHDB") == b"OK"
    kvctl("keyspace", "alter", "db4", "--max-bytes", "1MiB", "--eviction", "none")
    kvctl("backup", "restore", f"{T}/saved", "--keyspace", "db4")
    assert (show("db4")["max_bytes"], show("db4")["eviction"]) == (KIB * KIB, "none")


def loads():
    """The rest of a key that was evicted half way would pass for the whole."""
    kvctl("keyspace", "create", "evicting", "--max-bytes", "1MiB", "--eviction", "lfu", "--partition", "hash:1")
    source, target = connect("plain"), connect("evicting")
    for form in "jsonl", "rdb":
        assert source("FLUSHDB") == source("SET", "string", 1) == b"OK"
        kvctl("export", f"{T}/strings.{form}", "--keyspace", "plain")
        kvctl("import", f"{T}/strings.{form}", "--keyspace", "evicting")
        assert source("HSET", "hash", "f", 1) == 1
        kvctl("export", f"{T}/hashes.{form}", "--keyspace", "plain")
        assert "--max-bytes none" in kvctl("import", f"{T}/hashes.{form}", "--keyspace", "evicting", code=4)
        assert target("KEYS", "*") == [b"string"] and target("FLUSHDB") == b"OK"


def full_speed():
    budget = (2 if QUICK else 32) * KIB * KIB
    kvctl("keyspace", "create", "fast", "--max-bytes", str(budget), "--eviction", "lfu")
    r = connect("fast")
    for first in range(0, 4 * budget // 1000, 500):
        assert set(fill(r, first, 500)) == {b"OK"}
        assert r("DBSIZE") * 1040 < budget * 1.1
    assert r("DBSIZE") * 1040 > budget * 0.9


def pipelines():
    """Each pipeline of short commands would fill the budget several times."""
    budget, size, count = 4 * KIB * KIB, 16000, 800  # a longer string would not store its zeros
    kvctl("keyspace", "create", "tight", "--max-bytes", str(budget), "--partition", "hash:1")
    r, nodes = connect("tight", 2), [connect("tight", node) for node in (1, 2, 3)]
    assert r("SETBIT", "dumped", 8 * size // 4, 1) == 0
    payload = r("DUMP", "dumped")
    string, members = [("SETRANGE", "{t}source", size, "x")], [("SADD", "{t}source", *range(size // 64))]
    for before, make in (([], lambda key: [("SETBIT", key, 8 * size, 1)]),
                         ([], lambda key: [("BITFIELD", key, "SET", "u8", f"#{size}", 1)]),
                         ([], lambda key: [("MULTI",), ("SETRANGE", key, size, "x"), ("EXEC",)]),
                         ([], lambda key: [("EVAL", f"return redis.call('setrange', KEYS[1], {size}, 'x')", 1, key)]),
                         ([], lambda key: [("RESTORE", f"{key}.{i}", 0, payload) for i in range(2)]),
                         (string, lambda key: [("COPY", "{t}source", "{t}" + key)]),
                         (members, lambda key: [("ZUNIONSTORE", "{t}" + key, 1, "{t}source")])):
        assert r("FLUSHDB") == b"OK"
        until(lambda: all(other.info("used_memory") < size for other in nodes))
        requests = before + [words for i in range(count) for words in make(f"k{i}")]
        r.socket.sendall(b"".join(command(*words) for words in requests))
        replies = [r.read() for _ in requests]
        used = sum(r.must_all([("MEMORY", "USAGE", key) for key in r("KEYS", "*")]))
        assert 0.9 * budget < used < 1.1 * budget and OOM in replies[-1], (requests[-1][:2], used, replies[-1])


def policies():
    kvctl("keyspace", "create", "mixed", "--max-bytes", "1MiB", "--eviction", "volatile-lfu")
    r = connect("mixed")
    assert r("CONFIG", "GET", "maxmemory-policy")[1] == b"volatile-lfu" and show("mixed")["eviction"] == "volatile-lfu"
    until(lambda: r("SET", "k", 1) and r("OBJECT", "FREQ", "k") in (5, 6))
    until(lambda: r("GET", "k") and r("OBJECT", "FREQ", "k") == 7)
    assert r("OBJECT", "IDLETIME", "k").startswith(b"-ERR An LFU maxmemory policy is selected")
    for name, own in ("allkeys-lru", "lru"), ("volatile-ttl", "ttl"), ("noeviction", "none"), ("volatile-lru",) * 2:
        assert f"eviction: {own}\n" in kvctl("keyspace", "alter", "mixed", "--eviction", name)
    until(lambda: r("OBJECT", "IDLETIME", "k") in range(30))
    assert r("OBJECT", "FREQ", "k").startswith(b"-ERR An LFU maxmemory policy is not selected")


for part in (mistakes, refusals, long_values, lookups, observers, backups, restores_into_existing_keyspaces, loads,
             full_speed, pipelines, policies):
    part()
    print("ok:", part.__name__, flush=True)
