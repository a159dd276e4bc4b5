"""The Redis side of tests with unlike nodes: compat_client.py fill|dump|churn|transfer|audit PORT [ARGUMENT]."""
import random
import signal
import sys
import time

import redis

FAR = 4000000000
AP_KEYSPACES = "lww", "siblings", "counter", "set"
verb, port = sys.argv[1:3]


def connect(keyspace="default", node=1):
    client = redis.Redis(f"127.0.0.{node}", int(port), single_connection_client=True, socket_timeout=30)
    client.response_callbacks.clear()
    client.execute_command("SELECT", keyspace)
    return client


def fill():
    """Keys of every type, with the prefix that the argument gives."""
    name = sys.argv[3]
    for keyspace in "default", "ranged":
        run = connect(keyspace).execute_command
        run("SET", f"{name}/timed", "t", "EXAT", FAR)
        run("SET", f"{name}/" + "long" * 200, "string")
        run("HSET", f"{name}/hash", *(word for i in range(600) for word in (f"field{i}", "v" * 100)))
        run("RPUSH", f"{name}/list", *range(600))
        run("SADD", f"{name}/set", "a", "b" * 600)
        run("ZADD", f"{name}/zset", *(word for i in range(300) for word in (i / 4, f"member{i}")))
        run("EXPIREAT", f"{name}/zset", FAR)
        run("HSET", f"{name}/packed", "timed", 1, "lasting", 2)
        run("HEXPIREAT", f"{name}/packed", FAR, "FIELDS", 1, "timed")
        run("SETRANGE", f"{name}/pieces", 70000, "end")
        for entry in range(1, 6):
            run("XADD", f"{name}/stream", f"{entry}-0", "n", entry)
        run("XGROUP", "CREATE", f"{name}/stream", "group", "0")
        run("XREADGROUP", "GROUP", "group", "worker", "COUNT", 2, "STREAMS", f"{name}/stream", ">")
    for keyspace in AP_KEYSPACES:
        run = connect(keyspace).execute_command
        write = {"counter": "INCRBY", "set": "SADD"}.get(keyspace, "SET")
        for key in "plain", "timed", "lasting", "deleted":
            run(write, f"{name}/{key}", 7)
        run("DEL", f"{name}/deleted")
        if keyspace != "siblings":
            run("EXPIREAT", f"{name}/timed", FAR)
            run("EXPIREAT", f"{name}/lasting", FAR)
            run("PERSIST", f"{name}/lasting")


def dump():
    for keyspace in ("default", "ranged") + AP_KEYSPACES:
        run = connect(keyspace, int(sys.argv[3])).execute_command
        read = {
            b"string": lambda key: run("GET", key),
            b"hash": lambda key: (sorted(run("HGETALL", key)), run("HEXPIRETIME", key, "FIELDS", 1, "timed")),
            b"list": lambda key: run("LRANGE", key, 0, -1),
            b"set": lambda key: sorted(run("SMEMBERS", key)),
            b"zset": lambda key: run("ZRANGE", key, 0, -1, "WITHSCORES"),
            b"stream": lambda key: (run("XRANGE", key, "-", "+"), run("XPENDING", key, "group")),
        }
        for key in sorted(run("KEYS", "*/*")):
            print(keyspace, key, run("EXPIRETIME", key), read[run("TYPE", key)](key))


def churn():
    """Commands on few keys of changing types through every node: plain, in MULTI and in scripts. Many are refused."""
    draw = random.Random(int(sys.argv[3]))
    templates = ("SET K V", "SET K V PX 30", "APPEND K V", "SETBIT K 4000 1", "INCR K", "DEL K", "PEXPIRE K 40",
                 "PERSIST K", "RENAME K K", "COPY K K REPLACE", "HSET K V V", "HDEL K V", "RPUSH K V V", "LREM K 0 V",
                 "LMOVE K K LEFT RIGHT", "SADD K V V", "SPOP K", "SUNIONSTORE K K K", "ZADD K 1 V 2 V", "ZPOPMIN K 2",
                 "ZUNIONSTORE K 2 K K", "SORT K ALPHA STORE K", "XADD K MAXLEN 3 * V V", "MSET K V K V",
                 "HPEXPIRE K 40 FIELDS 1 V", "HSETEX K PX 30 FIELDS 1 V V", "SETRANGE K 70000 V")
    words = {"K": lambda: draw.choice(("{c}1", "{c}2", "{c}3", "c4", "x5")), "V": lambda: draw.randrange(4)}

    def command():
        return [words[word]() if word in words else word for word in draw.choice(templates).split()]

    clients = [connect(keyspace, node) for keyspace in ("default", "ranged") for node in (1, 2, 3)]
    done = committed = 0
    for _ in range(300):
        client = draw.choice(clients)
        steps = draw.choice(([command()], [["MULTI"], command(), command(), ["EXEC"]],
                             [["EVAL", "return redis.call(unpack(ARGV))", 0, *command()]]))
        for step in steps:
            try:
                client.execute_command(*step)
                done += len(steps) == 1
                committed += step == ["EXEC"]
            except redis.ResponseError:
                pass
    assert done > 50 and committed > 25, (done, committed)


def transfer():
    """Writes a new key into each partition of `bank` in one transaction, through each node in turn, until SIGTERM.
    Prints the number of each transaction that is acknowledged."""
    signals = []
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    connections = [redis.Connection(host=f"127.0.0.{node}", port=int(port), socket_timeout=120) for node in (1, 2, 3)]
    for number in range(100000):
        if signals:
            return
        connection = connections[number % len(connections)]
        try:
            for command in "SELECT bank", "MULTI", f"INCR a{number}", f"INCR z{number}", "EXEC":
                connection.send_command(*command.split())
                reply = connection.read_response()
            assert reply == [1, 1], (number, reply)
            print(number, flush=True)
        except redis.RedisError:  # The node is being restarted, so the outcome is unknown.
            connection.disconnect()
        time.sleep(0.03)  # The load leaves the processor to the nodes.


def audit():
    """Each transaction of transfer() is there once or not at all. Those that stdin lists are there."""
    run = connect("bank").execute_command
    keys = run("KEYS", "*")
    left, right = ({int(key[1:]) for key in keys if key.startswith(side)} for side in (b"a", b"z"))
    assert left == right, f"half transactions: {left ^ right}"
    lost = set(map(int, sys.stdin)) - left
    assert not lost, f"lost transactions: {lost}"
    assert set(run("MGET", *keys)) == {b"1"}, "a transaction took effect twice"


{"fill": fill, "dump": dump, "churn": churn, "transfer": transfer, "audit": audit}[verb]()
