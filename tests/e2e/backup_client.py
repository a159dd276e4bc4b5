"""The Redis side of backup.sh: backup_client.py fill|dump|transfer|audit PORT [STOP_FILE]."""
import os
import random
import sys
import threading

from resp_lib import Redis

ACCOUNTS, BALANCE, TELLERS = 40, 100, 4
verb, port = sys.argv[1], int(sys.argv[2])


def connect(keyspace="default"):
    client = Redis(port=port)
    client.must("SELECT", keyspace)
    return client


def fill():
    for keyspace in "default", "sorted", "regions":
        client = connect(keyspace)
        for label in "de", "us", "jp":
            client.must("SET", f"{label}/plain", b"\0\xff" * 50)
            client.must("SET", f"{label}/empty", "")
            client.must("SET", f"{label}/timed", "t", "EXAT", 4000000000)
            client.must("HSET", f"{label}/hash", "f", 1, "g" * 400, 2)
            client.must("RPUSH", f"{label}/list", *range(20))
            client.must("LPOP", f"{label}/list")
            client.must("SET", f"{label}/" + "long" * 200, "string")
            client.must("SADD", f"{label}/" + "long" * 300, "member")
            client.must("SADD", f"{label}/set", "a", "b")
            client.must("ZADD", f"{label}/zset", 2, "a", -1, "b")
    client = connect()
    for part in range(6):  # more than one page of a backup, and more than one batch of a restore
        client.must("HSET", "{a}large", *(word for i in range(500) for word in (f"{part}:{i}", "v" * 500)))
    client.must("MSET", *(word for i in range(40) for word in (f"{{a}}{i}", "w" * 35000)))
    client.must("MSET", *(word for i in range(ACCOUNTS) for word in (f"account{i}", BALANCE)))
    connect("visits").must("INCRBY", "page", 7)
    connect("carts").must("SET", "cart", "book")


def value(client, key):
    match client.must("TYPE", key):
        case b"string":
            return client.must("GET", key)
        case b"hash":
            flat = client.must("HGETALL", key)
            return sorted(zip(flat[::2], flat[1::2]))
        case b"list":
            return client.must("LRANGE", key, 0, -1)
        case b"set":
            return sorted(client.must("SMEMBERS", key))
        case b"zset":
            return client.must("ZRANGE", key, 0, -1, "WITHSCORES")
        case other:
            raise AssertionError((key, other))


def dump():
    for keyspace in "default", "sorted", "regions", "visits", "carts":
        client = connect(keyspace)
        for key in sorted(client.must("KEYS", "*")):
            if not key.startswith((b"account", b"step")):
                print(keyspace, key, client.must("EXPIRETIME", key), value(client, key))


def transfer():
    """Until the file exists: transfers between accounts, and a counter whose copy in another keyspace follows it."""
    failures = []

    def repeat(step):
        try:
            for _ in range(200000):
                if os.path.exists(sys.argv[3]):
                    return
                step()
        except (AssertionError, EOFError, OSError) as error:
            failures.append(error)

    def teller(seed):
        client, draw = Redis(port=port), random.Random(seed)

        def step():
            source, target = draw.sample(range(ACCOUNTS), 2)
            *_, balances = client.must_all(
                [("MULTI",), ("DECRBY", f"account{source}", 3), ("INCRBY", f"account{target}", 3), ("EXEC",)])
            assert balances and all(isinstance(balance, int) for balance in balances), balances
        return step

    first, second = connect(), connect("sorted")
    steps = [teller(seed) for seed in range(TELLERS)] + [lambda: second.must("SET", "step", first.must("INCR", "step"))]
    threads = [threading.Thread(target=repeat, args=(step,)) for step in steps]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures, failures


def audit():
    balances = [int(text) for text in connect().must("MGET", *(f"account{i}" for i in range(ACCOUNTS)))]
    assert sum(balances) == ACCOUNTS * BALANCE and set(balances) != {BALANCE}, balances
    first, second = int(connect().must("GET", "step")), int(connect("sorted").must("GET", "step"))
    assert first - second in (0, 1), (first, second)


{"fill": fill, "dump": dump, "transfer": transfer, "audit": audit}[verb]()
