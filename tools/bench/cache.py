"""The row `cache`: hit ratios under Zipf 0.99, with a SET after each miss.

Valkey has room for about a tenth of the keys, and kvd for as many as Valkey held.
"""
import itertools
import random
from typing import Any

from systems import Kvd, Valkey, setting, table

KEYS, DEPTH, VALUE = int(setting("KEYS", 100000)), 50, "x" * 100


def store(client: Any, keys: list[str]) -> None:
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.set(key, VALUE)
    pipeline.execute()


def replay(client: Any, trace: list[str]) -> tuple[float, int]:
    """The hit ratio in the second half of the trace, and the number of keys at its end."""
    misses = 0
    for first in range(0, len(trace), DEPTH):
        keys, pipeline = trace[first:first + DEPTH], client.pipeline(transaction=False)
        for key in keys:
            pipeline.get(key)
        missing = [key for key, value in zip(keys, pipeline.execute()) if not value]
        store(client, missing)
        misses += len(missing) if first >= len(trace) // 2 else 0
    return 100 - 100 * misses / (len(trace) // 2), client.dbsize()


def compare(policy: str, trace: list[str]) -> list[object]:
    with Kvd() as kvd, Valkey("--appendonly", "no") as valkey:
        with valkey.connect() as client:
            store(client, [f"f{i:08}" for i in range(KEYS // 10)])
        used = valkey.connect().info("memory")["used_memory"]
        valkey.call("CONFIG", "SET", "maxmemory", used, "maxmemory-policy", f"allkeys-{policy}")
        valkey.call("FLUSHALL", "SYNC")
        theirs = replay(valkey.connect(), trace)
        kvd.call("SET", "f00000000", VALUE)
        kvd.kvctl("keyspace", "alter", "default", "--eviction", policy,
                  "--max-bytes", theirs[1] * kvd.call("MEMORY", "USAGE", "f00000000"))
        return [policy, *zip(replay(kvd.connect(), trace), theirs)]


def cache() -> None:
    weights = list(itertools.accumulate(rank ** -0.99 for rank in range(1, KEYS + 1)))
    trace = [f"k{i:08}" for i in random.Random(1).choices(range(KEYS), cum_weights=weights, k=4 * KEYS)]
    table("policy|hits, %|keys held", (compare(policy, trace) for policy in ("lru", "lfu")))
