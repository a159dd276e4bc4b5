"""Prints a digest of all keys of a keyspace, for collections.sh. usage: collections_digest.py KEYSPACE"""
import hashlib
import sys

from resp_lib import Redis

client = Redis()
client.must("SELECT", sys.argv[1])


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


def group_state(key, group):
    """Leaves out the idle times."""
    consumers, pending = client.must_all([("XINFO", "CONSUMERS", key, group[b"name"]),
                                          ("XPENDING", key, group[b"name"], "-", "+", 10000)])
    return (group, [(consumer[b"name"], consumer[b"pending"]) for consumer in map(pairs, consumers)],
            [(entry, consumer, deliveries) for entry, consumer, _, deliveries in pending])


def stream_state(key):
    entries, info, groups = client.must_all([("XRANGE", key, "-", "+"), ("XINFO", "STREAM", key),
                                             ("XINFO", "GROUPS", key)])
    return entries, info, [group_state(key, pairs(group)) for group in groups]


def all_keys():
    cursor, keys = client.must("SCAN", 0)
    while cursor != b"0":
        cursor, page = client.must("SCAN", cursor)
        keys += page
    return sorted(keys)


READ = {b"string": lambda key: client.must("GET", key), b"list": lambda key: client.must("LRANGE", key, 0, -1),
        b"set": lambda key: sorted(client.must("SMEMBERS", key)),
        b"hash": lambda key: sorted(zip((flat := client.must("HGETALL", key))[::2], flat[1::2])),
        b"zset": lambda key: client.must("ZRANGE", key, 0, -1, "WITHSCORES"), b"stream": stream_state}
state = [(key, client.must("TTL", key) > 0, READ[client.must("TYPE", key)](key)) for key in all_keys()]
print(len(state), "keys", hashlib.sha256(repr(state).encode()).hexdigest()[:16])
