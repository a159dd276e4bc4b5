"""The Redis side of backup.sh: backup_client.py fill|dump|transfer|audit HOST PORT [STOP_FILE]."""
import os
import random
import sys
import threading

import redis

ACCOUNTS, BALANCE, TELLERS = 40, 100, 4
verb, host, port = sys.argv[1:4]


def connect(keyspace="default"):
    client = redis.Redis(host, int(port), single_connection_client=True, socket_timeout=30)
    client.execute_command("SELECT", keyspace)
    return client


def fill():
    for keyspace in "default", "sorted", "regions":
        batch = connect(keyspace)
        for label in "de", "us", "jp":
            batch.set(f"{label}/plain", b"\0\xff" * 50)
            batch.set(f"{label}/empty", "")
            batch.set(f"{label}/timed", "t", exat=4000000000)
            batch.hset(f"{label}/hash", mapping={"f": "1", "g" * 400: "2"})
            batch.rpush(f"{label}/list", *range(20))
            batch.lpop(f"{label}/list")
            batch.set(f"{label}/" + "long" * 200, "string")
            batch.sadd(f"{label}/" + "long" * 300, "member")
            batch.sadd(f"{label}/set", "a", "b")
            batch.zadd(f"{label}/zset", {"a": 2, "b": -1})
    client = connect()
    for part in range(6):  # more than one page of a backup, and more than one batch of a restore
        client.hset("{a}large", mapping={f"{part}:{i}": "v" * 500 for i in range(500)})
    client.mset({f"{{a}}{i}": "w" * 35000 for i in range(40)})
    client.mset({f"account{i}": BALANCE for i in range(ACCOUNTS)})
    connect("visits").incrby("page", 7)
    connect("carts").set("cart", "book")


def dump():
    for keyspace in "default", "sorted", "regions", "visits", "carts":
        client = connect(keyspace)
        read = {
            b"string": client.get,
            b"hash": lambda key: sorted(client.hgetall(key).items()),
            b"list": lambda key: client.lrange(key, 0, -1),
            b"set": lambda key: sorted(client.smembers(key)),
            b"zset": lambda key: client.zrange(key, 0, -1, withscores=True),
        }
        for key in sorted(client.keys()):
            if not key.startswith((b"account", b"step")):
                print(keyspace, key, client.execute_command("EXPIRETIME", key), read[client.type(key)](key))


def transfer():
    """Until the file exists: transfers between accounts, and a counter whose copy in another keyspace follows it."""
    failures = []

    def repeat(step):
        try:
            for _ in range(200000):
                if os.path.exists(sys.argv[4]):
                    return
                step()
        except redis.RedisError as error:
            failures.append(error)

    def teller(seed):
        client, draw = redis.Redis(host, int(port), socket_timeout=30), random.Random(seed)

        def step():
            source, target = draw.sample(range(ACCOUNTS), 2)
            client.pipeline().decrby(f"account{source}", 3).incrby(f"account{target}", 3).execute()
        return step

    first, second = connect(), connect("sorted")
    steps = [teller(seed) for seed in range(TELLERS)] + [lambda: second.set("step", first.incr("step"))]
    threads = [threading.Thread(target=repeat, args=(step,)) for step in steps]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures, failures


def audit():
    balances = [int(text) for text in connect().mget(f"account{i}" for i in range(ACCOUNTS))]
    assert sum(balances) == ACCOUNTS * BALANCE and set(balances) != {BALANCE}, balances
    first, second = int(connect().get("step")), int(connect("sorted").get("step"))
    assert first - second in (0, 1), (first, second)


{"fill": fill, "dump": dump, "transfer": transfer, "audit": audit}[verb]()
