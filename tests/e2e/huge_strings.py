"""Long strings in one node, with Valkey as the reference. usage: huge_strings.py SCENARIO.."""
import hashlib
import json
import os
import random
import subprocess
import sys
import time

import redis

T, PORT = os.environ["T"], int(os.environ["P"])
MIB = 1 << 20
LAST_BIT = 8 * 512 * MIB - 1
dice = random.Random(os.environ.get("TEST_SEED", "1"))


def connect(host, db=0):
    client = redis.Redis(host=host, port=PORT, db=db, socket_timeout=120)
    client.response_callbacks = {}
    return client


kvd, valkey = connect("127.0.0.1"), connect("127.0.0.9")


def kvctl(*words, code=0, says=""):
    done = subprocess.run([os.environ["B"] + "/kvctl", "--addr", "127.0.0.1:" + os.environ["N"], "--key",
                           f"{T}/d/client.key", *words], capture_output=True, text=True, timeout=300)
    assert done.returncode == code and says in done.stdout + done.stderr, (words, done)
    return done.stdout


def ask(client, *words):
    try:
        return client.execute_command(*words)
    except redis.ResponseError as error:
        return f"error: {error}"


def both(*words):
    ours, theirs = ask(kvd, *words), ask(valkey, *words)
    assert ours == theirs, f"{words!r:.200}: {ours!r:.200}, not {theirs!r:.200}"
    return ours


def both_in_multi(commands):
    def run(client):
        multi = client.pipeline()
        for words in commands:
            multi.execute_command(*words)
        return multi.execute()
    assert run(kvd) == run(valkey), commands[0]


def refused(client, says, *words):
    reply = ask(client, *words)
    assert isinstance(reply, str) and says in reply, f"{words!r:.200}: {reply!r:.200}"


def digest(client, key):
    found = hashlib.sha256()
    for at in range(0, ask(client, "STRLEN", key), 4 * MIB):
        found.update(ask(client, "GETRANGE", key, at, at + 4 * MIB - 1))
    return found.hexdigest(), ask(client, "PEXPIRETIME", key)


def are_same(*keys):
    for key in keys:
        assert digest(kvd, key) == digest(valkey, key), key


def commands():
    offsets = [dice.randrange(400_000_000) for _ in range(20)]
    for offset in offsets:
        both("SETBIT", "filter", offset, 1)
    both("BITFIELD", "filter", *(word for at in offsets for word in ("INCRBY", "i17", at + 3, 77, "GET", "u9", at)))
    both("SETRANGE", "filter", 16320 * 1000 - 2, "across")
    both("APPEND", "filter", "end")
    both("PEXPIREAT", "filter", 4102444800123)
    for words in (["BITCOUNT"], ["BITPOS", 1], ["BITPOS", 0], ["BITPOS", 1, 20 * MIB], ["STRLEN"], ["GET"], ["INCR"],
                  ["GETRANGE", -9, -1], ["PFADD", "x"], ["OBJECT"], ["SET", "v", "IFEQ", "old"]):
        both(*(["OBJECT", "ENCODING", "filter"] if words == ["OBJECT"] else [words[0], "filter", *words[1:]]))
    both("SETBIT", "mask", offsets[0], 1)
    both("BITOP", "AND", "common", "filter", "mask")
    both("RENAME", "filter", "renamed")
    are_same("common", "renamed")
    assert ask(kvd, "SETBIT", "largest", LAST_BIT, 1) == 0 and ask(kvd, "BITPOS", "largest", 1) == LAST_BIT
    both("SETBIT", "largest", LAST_BIT + 1, 1)
    refused(kvd, "536870912 bytes", "APPEND", "largest", "x")
    refused(kvd, "limit.output", "GET", "largest")
    refused(kvd, "15 MiB", "GETDEL", "largest")
    refused(kvd, "16 MiB", "DUMP", "largest")
    assert ask(kvd, "STRLEN", "largest") == 512 * MIB


def transactions():
    kvctl("keyspace", "create", "db8", "--partition", "hash:8")
    for db in 0, 8:
        global kvd
        kvd = connect("127.0.0.1", db)
        valkey.flushall()
        days, value = [f"day{i}" for i in range(30)], dice.randbytes(100_000)
        both_in_multi([("SETBIT", day, 7_999_999, 1) for day in days])
        both_in_multi([("GETBIT", day, at) for day in days for at in (4711, 7_999_999)])
        both_in_multi([("SET", "small", value[:40_000]), ("INCR", "other"),
                       *(("SETBIT", "small", dice.randrange(320_000), i % 2) for i in range(10_000))])
        are_same("small")
        for first in range(0, 200, 50):
            both_in_multi([("SET", f"v{i}", value) for i in range(first, first + 50)])
        both_in_multi([("PEXPIREAT", f"v{i}", 4102444800123) for i in range(200)])
        both("MGET", "v1", "v2", "day3", "none")
        for first in 0, 1000:
            both_in_multi([("SET", f"s{i}", value[:10_000]) for i in range(first, first + 1000)])
        both_in_multi([("STRLEN", f"s{i}") for i in range(2000)])
        both("EVAL", "redis.call('setbit', KEYS[1], 4e8, 1) return {redis.call('bitcount', KEYS[2]), "
                     "redis.call('bitpos', KEYS[1], 1, 2e6)}", 2, "day1", "v7")
    kvd = connect("127.0.0.1")


def limits():
    kvctl("keyspace", "create", "db2", "--partition", "hash:3", "--max-value", "1MiB")
    small = connect("127.0.0.1", 2)
    refused(small, "1048576 bytes (limit.value)", "SETBIT", "k", 8 * MIB, 1)
    refused(small, "--max-value", "SETBIT", "k", 400_000_000, 1)
    kvctl("keyspace", "alter", "db2", "--max-value", "1KiB", code=2, says="raised from 1048576")
    kvctl("keyspace", "alter", "db2", "--max-value", "1GiB", code=2, says="up to 512MiB")
    kvctl("keyspace", "alter", "db2", "--max-value", "64MiB")
    assert json.loads(kvctl("keyspace", "show", "db2", "-o", "json"))["max_value_bytes"] == 64 * MIB
    assert [ask(small, "SETBIT", f"k{i}", 400_000_000, 1) for i in range(20)] == [0] * 20
    assert ask(small, "SET", "whole", bytes(2 * MIB)) == b"OK"
    refused(small, "67108864 bytes", "SETRANGE", "k", 64 * MIB, "x")


def fill():
    """Stores a string whose parts do not compress, one that does, and one that is nearly all zeros."""
    for _ in range(10):
        both("APPEND", "dense", dice.randbytes(4 * MIB))
        both("APPEND", "text", b"".join(b"line %d\n" % dice.randrange(99) for _ in range(150_000)))
    both("SETRANGE", "sparse", 100 * MIB, b"x" + bytes(70_000))
    both("PEXPIREAT", "dense", 4102444800123)
    return "dense", "text", "sparse"


def large_commands():
    keys = fill()
    both("BITOP", "XOR", "mixed", *keys)
    both("BITOP", "NOT", "dense", "dense")
    both("COPY", "dense", "copy")
    both("RENAME", "copy", "mixed2")
    both("SETBIT", "mixed2", 77, 1)
    both("COPY", "mixed2", "text", "REPLACE")
    are_same("mixed", "mixed2", *keys)
    both("SET", "mixed2", "short")
    both("SETBIT", "mixed2", 9_000_000, 1)
    are_same("mixed2")


def whole_values():
    value = dice.randbytes(48 * MIB)
    both("SET", "blob", value, "PXAT", 4102444800123)
    both("GET", "blob")
    both("SETNX", "blob", value[:9 * MIB])
    both("SET", "other", "old")
    both("SET", "other", value[1:20 * MIB], "XX", "GET")
    both("SET", "other", value[:9 * MIB], "NO", "SUCH")
    pipeline = kvd.pipeline(transaction=False)
    pipeline.set("k", "first").setex("k", 1000, value[:17 * MIB]).append("k", "last").strlen("k")
    assert pipeline.execute() == [b"OK", b"OK", 17 * MIB + 4, 17 * MIB + 4]
    are_same("blob", "other")
    refused(kvd, "limit.output", "SET", "k", bytes(64 * MIB))
    refused(kvd, "8 MiB", "HSET", "h", "field", value[:9 * MIB])
    kvctl("keyspace", "create", "db3", "--max-value", "10MiB")
    refused(connect("127.0.0.1", 3), "10485760 bytes (limit.value)", "SET", "k", value[:11 * MIB])
    kvctl("keyspace", "create", "db4", "--mode", "ap")
    refused(connect("127.0.0.1", 4), "CP keyspace", "SET", "k", value[:9 * MIB])


def backup():
    keys = fill()
    both("BITOP", "NOT", "dense", "dense")  # its pieces are now of the other generation
    kvctl("backup", "create", f"{T}/backup")
    kvd.flushdb()
    kvctl("backup", "restore", f"{T}/backup", "--force")
    are_same(*keys)


def transfer():
    keys = fill()
    for name in "all.jsonl", "all.rdb":
        kvctl("export", f"{T}/{name}")
        kvd.flushdb()
        kvctl("import", f"{T}/{name}")
        are_same(*keys)
    kvd.flushdb()
    subprocess.run(["redis-cli", "-h", "127.0.0.9", "-p", str(PORT), "--rdb", f"{T}/compressed.rdb"], check=True,
                   capture_output=True)
    kvctl("import", f"{T}/compressed.rdb")
    are_same(*keys)


def names():
    """HKEYS does not read the values."""
    def cost(key):
        began = time.monotonic()
        assert len(ask(kvd, "HKEYS", key)) == 5001
        return time.monotonic() - began
    for key, size in ("short", 100), ("long", 30_000):
        for first in range(0, 5000, 100):
            ask(kvd, "HSET", key, *(word for i in range(first, first + 100) for word in (i, b"%9d" % i * (size // 9))))
        ask(kvd, "HSET", key, "n" * 300, "a name that the row's key cannot hold")
    assert sorted(ask(kvd, "HKEYS", "long")) == sorted([b"n" * 300, *(b"%d" % i for i in range(5000))])
    short, long = (min(cost(key) for _ in range(5)) for key in ("short", "long"))
    assert long < 2 * short, (short, long)


for scenario in sys.argv[1:]:
    kvd.flushdb()
    valkey.flushall()
    started = time.monotonic()
    globals()[scenario]()
    print(f"ok: {scenario} in {time.monotonic() - started:.1f} s", flush=True)
