"""Sends PAIRS pairs of each shape as one pipeline, and checks every reply and how often the log was synced.
usage: mixed_pipelines.py PAIRS [SHAPE..]   It also prints each time as a multiple of that of the SETs alone."""
import io
import os
import sys
import threading
import time

from resp_lib import Redis, command, parse

PAIRS = int(sys.argv[1])
LEADER = int(os.environ["LEADER"])  # of the keyspace p1
OK, QUEUED = b"OK", b"QUEUED"
SET_AND_GET = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])"


def multi(*steps):
    return [(("MULTI",), OK), *((words, QUEUED) for words, _ in steps), (("EXEC",), [reply for _, reply in steps])]


# Each gives the commands of one pair with their replies. `k` is a key, `v` a new value, `old` the key's last one.
SHAPES = {
    "sets": lambda k, v, old: [(("SET", k, v), OK)],
    "set-get": lambda k, v, old: [(("SET", k, v), OK), (("GET", k), v)],
    "get-set": lambda k, v, old: [(("GET", k), old), (("SET", k, v), OK)],
    "set-get-other": lambda k, v, old: [(("SET", k, v), OK), (("GET", k + b"?"), None)],
    "set-get-2k": lambda k, v, old: [(("SET", k, v.ljust(2048)), OK), (("GET", k), v.ljust(2048))],
    "hset-hgetall": lambda k, v, old: [(("HSET", k, "f", v), int(old is None)), (("HGETALL", k), [b"f", v])],
    "set-mget": lambda k, v, old: [(("SET", k, v), OK), (("MGET", k, k + b"?"), [v, None])],
    "mset-get": lambda k, v, old: [(("MSET", k, v, k + b"+", v), OK), (("GET", k), v)],
    "multi": lambda k, v, old: multi((("GET", k), old), (("SET", k, v), OK)),
    "multi-publish": lambda k, v, old: multi((("SET", k, v), OK), (("PUBLISH", "nobody", v), 0), (("GET", k), v)),
    "multi-get": lambda k, v, old: multi((("SET", k, v), OK)) + [(("GET", k), v)],
    "script": lambda k, v, old: [(("EVAL", SET_AND_GET, 1, k, v), v)],
    "script-set": lambda k, v, old: [(("EVAL", SET_AND_GET, 1, k, "x"), b"x"), (("SET", k, v, "GET"), b"x")],
}


def run(client, steps):
    """Seconds until the last reply has come. The replies are parsed afterwards."""
    request = b"".join(command(*words) for words, _ in steps) + command("ECHO", "the end")
    sender = threading.Thread(target=client.socket.sendall, args=(request,))
    received = bytearray()
    began = time.monotonic()
    sender.start()
    while not received.endswith(b"the end\r\n"):
        part = client.socket.recv(1 << 20)
        assert part, "the connection was closed"
        received += part
    seconds = time.monotonic() - began
    sender.join()
    replies = io.BytesIO(received)
    for at, (words, want) in enumerate(steps):
        got = parse(replies)
        assert got == want, f"command {at}, {words[:2]}: want {want!r:.80}, got {got!r:.200}"
    return seconds


def pipeline(shape, prefix, key_count, pairs):
    steps, values = [], {}
    for i in range(pairs):
        key, value = b"%s:%d" % (prefix.encode(), i % key_count), b"%d" % i
        steps += SHAPES[shape](key, value, values.get(key))
        values[key] = value
    return steps


def measure(keyspace, node, key_count):
    client = Redis(node)
    assert client("SELECT", keyspace) == OK
    run(client, pipeline("set-get", "warm", 1, 100))  # a new connection expects large replies
    name, alone = f"{keyspace} node {node}, {key_count} keys", None
    for shape in sys.argv[2:] or SHAPES:
        syncs = client.info("kvd_log_syncs")
        seconds = run(client, pipeline(shape, f"{shape}:{node}:{key_count}", key_count, PAIRS))
        syncs = client.info("kvd_log_syncs") - syncs
        alone = alone or seconds
        print(f"{name:26}{shape:14}{seconds * 1000:7.0f} ms {seconds / alone:5.1f} x {syncs:6} syncs", flush=True)
        assert syncs < PAIRS / 2, "it waits for too many commits"
    client.close()


READS = """
GET string, STRLEN string, GETRANGE string 2 9, BITCOUNT string, BITPOS string 1, GETBIT string 3, TYPE string,
BITFIELD_RO string GET u8 0, EXISTS string, MGET string, DUMP string, TTL string, OBJECT ENCODING string, HGET string f,
GET missing, HGETALL hash, HGET hash e1, HMGET hash e1 none, HLEN hash, HSCAN hash 0, HTTL hash FIELDS 1 e1, DUMP hash,
SMEMBERS set, SISMEMBER set e1, SSCAN set 0 MATCH e1*, SUNION set, SINTERCARD 1 set, LRANGE list 0 -1, LINDEX list -1,
LPOS list e2, ZRANGE zset 0 -1 WITHSCORES, ZRANK zset e2, ZSCORE zset e1, ZCOUNT zset -inf +inf, ZUNION 1 zset,
GEOPOS zset e1, XRANGE stream - +, XLEN stream, XREAD STREAMS stream 0, XINFO GROUPS stream, PFCOUNT string"""


def check_reads_of_every_type(size):
    """Behind a write, and between scripts, each gets the reply that it gets alone."""
    client, names = Redis(LEADER % 3 + 1), [f"e{i}" for i in range(size)]
    assert client("SELECT", "p1") == OK
    client("DEL", "hash", "set", "list", "zset", "stream")
    client("SET", "string", "".join(names))
    client("HSET", "hash", *(word for name in names for word in (name, name)))
    client("SADD", "set", *names)
    client("RPUSH", "list", *names)
    client("ZADD", "zset", *(word for pair in enumerate(names) for word in pair))
    run(client, [(("XADD", "stream", f"1-{i}", "f", name), b"1-%d" % i) for i, name in enumerate(names)])
    script = (("EVAL", SET_AND_GET, 1, "small", "x"), b"x")
    for words in map(str.split, READS.split(",")):
        key = next(word for word in words if word in ("string", "missing", "hash", "set", "list", "zset", "stream"))
        read, write = (words, client(*words)), (("PERSIST", key), 0)
        run(client, [write, read, write, script, script, read, script])
    client.close()


def check_messages():
    """They keep the order of their transactions, and stay in the keyspace that those had selected."""
    client, listener = Redis(2), Redis(2)
    assert client("SELECT", "p8") == listener("SELECT", "p8") == OK
    listener("SUBSCRIBE", "news")
    steps = [step for i in range(200) for step in multi((("SET", i, i), OK), (("PUBLISH", "news", i), 1))]
    run(client, steps + [(("SELECT", "p1"), OK)])
    assert [listener.read()[2] for _ in range(200)] == [b"%d" % i for i in range(200)]
    client.close()
    listener.close()


def check_large_replies():
    """Together they exceed limit.output, and one read alone exceeds the limits of a transaction."""
    client, value = Redis(2), b"v" * (4 << 20)
    assert client("SELECT", "p1") == OK
    run(client, pipeline("set-get", "warm", 1, 200))
    run(client, [(("SET", "large", value), OK)] + [(("GET", "large"), value)] * 20)
    run(client, pipeline("set-get", "warm", 1, 200))
    script = (("EVAL", SET_AND_GET, 1, "small", "x"), b"x")
    read = (("MGET", *["large"] * 4, "small"), [value] * 4 + [b"x"])
    run(client, [script, script, read, (("SET", "small", "y"), OK)])
    client.close()


for key_count in (1, PAIRS):
    for node in (LEADER, LEADER % 3 + 1):
        measure("p1", node, key_count)
measure("p8", 1, PAIRS)
check_reads_of_every_type(3)
check_reads_of_every_type(1500)
check_messages()
check_large_replies()
