"""The row `beyond-memory`: one node beside Kvrocks, with keys and values of ten times MEMORY_MIB.

Each system is filled without limits, and restarted with that much memory. Its files then get as much page cache again
(page_cache.py). Kvrocks has its default buffer and file sizes at 256 MiB, and proportional ones otherwise. CPU time and
the bytes that reach the disk count until the system is idle again, which for kvd includes a last checkpoint.

Kvrocks defers most of its work to compactions. So its cells of SET do not end by time, but when it has written enough
to fill its first level several times. All checkpoints of kvd cost alike.
"""
import base64
import random
import re
import resource
import socket
import statistics
import sys
import time

import page_cache
from systems import Failure, Kvd, Kvrocks, kvbench, setting, table, until

MEMORY_MIB, KEY_AND_VALUE_BYTES = int(setting("MEMORY_MIB", 256)), 16 + 100
KEYS = int(setting("KEYS", 10 * (MEMORY_MIB << 20) / KEY_AND_VALUE_BYTES))
SECONDS = setting("SECONDS_PER_CELL", 30)
KVROCKS_WRITES = 4 * (MEMORY_MIB << 20) // KEY_AND_VALUE_BYTES  # The first level holds MEMORY_MIB.
Cell = dict[str, float]


def fill(system: Kvd | Kvrocks) -> None:
    """Writes the keys and values that kvbench expects, in scattered order. MSET is far quicker than its --fill."""
    batch, stride, draw = 500, 2654435761, random.Random(1)  # the stride is a prime
    with socket.create_connection(("127.0.0.1", system.port), 300) as link, link.makefile("rb") as replies:
        for first in range(0, KEYS, batch):
            keys = [i * stride % KEYS for i in range(first, min(first + batch, KEYS))]
            text = base64.b64encode(draw.randbytes(75 * batch))
            link.sendall(b"*%d\r\n$4\r\nMSET\r\n" % (1 + 2 * len(keys)) + b"".join(
                b"$16\r\nkey:%012d\r\n$100\r\n%016x%b\r\n" % (key, key, text[100 * i:100 * i + 84])
                for i, key in enumerate(keys)))
            if (reply := replies.readline()) != b"+OK\r\n":
                raise Failure(f"{system.name}: the fill failed: {reply!r}")


def await_idle(system: Kvd | Kvrocks) -> None:
    """A compaction that waits for the disk uses little CPU time, so this also waits for a second without writes."""
    def is_idle() -> bool:
        before = system.proc("io", "write_bytes")[0]
        time.sleep(1)
        return system.proc("io", "write_bytes")[0] - before < 64 << 10
    system.settle()
    until(f"{system.name} stops writing", is_idle, 600)


def checkpoint_all(kvd: Kvd) -> None:
    """The first checkpoint that ends may have begun before the last write."""
    kvd.checkpoint()
    kvd.checkpoint()


def start_without_spare_memory(kvd: Kvd) -> None:
    """On a machine with spare memory, kvd would read its whole file ahead. Under any limit on data it sees none."""
    limits = resource.getrlimit(resource.RLIMIT_DATA)
    resource.setrlimit(resource.RLIMIT_DATA, (1 << 40 if limits[0] == resource.RLIM_INFINITY else limits[0], limits[1]))
    try:
        kvd.cluster("start", 1, "--timeout", 120)
    finally:
        resource.setrlimit(resource.RLIMIT_DATA, limits)


def compactions(kvrocks: Kvrocks) -> int:
    return int(re.findall(rb"(?m)^compaction_count:(\d+)", kvrocks.call("INFO", "rocksdb"))[0])


def restart_with_limit(system: Kvd | Kvrocks) -> None:
    if isinstance(system, Kvd):
        checkpoint_all(system)
        system.cluster("kill", 1)
        system.environment["KVD_MEMORY"] = f"{MEMORY_MIB}MiB"
        start_without_spare_memory(system)
    else:
        system.restart("--rocksdb.block_cache_size", MEMORY_MIB // 4)


def cell(system: Kvd | Kvrocks, cache: page_cache.PageCache, kind: str, *options: object) -> Cell:
    def counters() -> list[float]:
        return [system.cpu_seconds() * 1e6, *system.proc("io", "read_bytes"), *system.proc("io", "write_bytes")]
    length = ["--seconds", SECONDS if kind == "write" else SECONDS / 3]
    if isinstance(system, Kvrocks) and kind == "write":
        length = ["--ops", KVROCKS_WRITES]
    before, first_sample = counters(), len(cache.samples)
    report = kvbench(*system.target(), "--keys", KEYS, "--mix", f"{kind}=100", "--depth", 16, "--warmup", 0,
                     *length, "--seed", first_sample, *options)
    if isinstance(system, Kvd) and kind == "write":
        checkpoint_all(system)
    await_idle(system)
    cpu, read, written = ((after - start) / max(report["answered"], 1) for start, after in zip(before, counters()))
    return {"rate": float(report["kinds"][kind]["rate"]), "cpu": cpu, "read": read, "written": written,
            "p99": report["kinds"][kind]["latency_us"]["p99"] / 1000, "errors": report["failed"],
            "cached": statistics.mean(cache.samples[first_sample:]) / (1 << 20)}


def measure(system: Kvd | Kvrocks) -> dict[str, Cell]:
    with system:
        fill(system)
        print(f"{system.name}: wrote {KEYS:,} keys", file=sys.stderr)
        await_idle(system)
        restart_with_limit(system)
        with page_cache.bounded(system, MEMORY_MIB << 20) as cache:
            await_idle(system)
            compacted = compactions(system) if isinstance(system, Kvrocks) else 0
            cells = {"SET": cell(system, cache, "write")}
            if isinstance(system, Kvrocks) and compactions(system) == compacted:
                raise Failure("Kvrocks has not compacted, so its SET would look cheaper than it is")
            cells["SET at half that rate"] = cell(system, cache, "write", "--rate", int(cells["SET"]["rate"] / 2) + 1)
            return cells | {"GET": cell(system, cache, "read"),
                            "GET with Zipf 0.99": cell(system, cache, "read", "--zipf", 0.99)}


def beyond_memory() -> None:
    if MEMORY_MIB < 32:
        raise Failure("MEMORY_MIB is at least 32")
    theirs = measure(Kvrocks("--rocksdb.write_buffer_size", MEMORY_MIB // 4,
                             "--rocksdb.target_file_size_base", MEMORY_MIB // 2,
                             "--rocksdb.max_bytes_for_level_base", MEMORY_MIB << 20))
    ours = measure(Kvd())
    figures = "rate cpu read written p99 cached errors".split()
    table("kvd / Kvrocks|ops/s|CPU us/op|bytes read|bytes written|p99 ms|page cache, MiB|errors",
          ([work, *((ours[work][figure], theirs[work][figure]) for figure in figures)] for work in ours))
    if any(result["errors"] for result in ours.values()):
        raise Failure("kvd failed operations")
