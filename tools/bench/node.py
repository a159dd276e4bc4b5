"""Rows about kvd alone: restart, cold reads, idle partitions, and a large hash."""
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from systems import BUILD, Kvd, fill, kvbench, run, setting, table, text, timed, until

KEYS = int(setting("KEYS", 1000000))


def restart() -> None:
    """Memory, a restart after kill -9 under load, and then reads from a file that is not in the page cache."""
    with Kvd() as kvd, ThreadPoolExecutor() as pool:
        options, peak_kib = [*kvd.target(), "--keys", KEYS, "--depth", 16, "--warmup", 0], 0
        load = pool.submit(lambda: (fill(kvd, KEYS), kvbench(*options, "--seconds", setting("SECONDS_PER_CELL", 3))))
        while not load.done():
            peak_kib = max(peak_kib, *kvd.proc("status", "RssAnon"))
            time.sleep(0.1)
        lines = [["first fill, keys a second", load.result()[0]], ["most RssAnon, MiB", peak_kib // 1024],
                 ["memory budget", kvd.call("CONFIG", "GET", "memory")[1].decode()]]
        kvd.cluster("kill", 1)
        lines += [["from kill -9 to serving, s", timed(lambda: kvd.cluster("start", 1))],
                  ["DBSIZE after it, s", timed(lambda: kvd.call("DBSIZE"))]]
        kvd.checkpoint()
        kvd.settle()
        kvd.cluster("kill", 1)  # mapped pages cannot be dropped
        for path in kvd.dir.rglob("data.mdb"):
            with open(path) as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        kvd.cluster("start", 1)
        lines.append(["cold DBSIZE, s", timed(lambda: kvd.call("DBSIZE"))])
        reads, client, pings = pool.submit(kvbench, *options, "--mix", "read=100", "--seconds", 2), kvd.connect(), []
        while not reads.done():
            pings.append(1000 * timed(client.ping))
            time.sleep(0.002)
        lines += [["cold GET a second / errors", (reads.result()["rate"], reads.result()["failed"])],
                  ["PING meanwhile, ms: p50 / p99", tuple(statistics.quantiles(pings, n=100)[49::49])]]
        table("what|result", lines)


def idle() -> None:
    """Three nodes with so many PARTITIONS that nobody uses."""
    def measure(count: int) -> list[object]:
        with Kvd(3, cluster_partitions=min(count, 8)) as kvd:
            kvd.kvctl("keyspace", "alter", "default", "--layout", "pinned")
            if count > 8:
                run(BUILD / "splits", kvd.native()[-1], kvd.dir / "c/client.key", count)
            for node in 1, 2, 3:
                until(f"{count} partitions are quiet", pause=0.2, condition=lambda: [True] * (count + 1) == [
                    group["quiet"] for group in kvd.show("node", "show", node)["groups"]])
            before, seconds = kvd.cpu_seconds(), timed(lambda: time.sleep(setting("SECONDS_PER_CELL", 20)))
            return [count, 100 * (kvd.cpu_seconds() - before) / 3 / seconds,
                    *(max(kvd.proc("status", field)) / 1024 for field in ("RssAnon", "RssFile"))]
    table("partitions|CPU of each node, % of a core|RssAnon, MiB|RssFile, MiB",
          (measure(int(count)) for count in os.environ.get("PARTITIONS", "8 2000").split()))


def elements() -> None:
    """Commands on a random element, among few and among many, with 50 clients at depth 16."""
    with Kvd() as kvd:
        def rate(size: int, command: str, *options: object) -> float:
            return float(kvbench(*kvd.target(), "--keys", size, "--depth", 16, "--value", 3, *options, "--",
                                 *command.replace("#", str(size)).split())["rate"])
        for size in 1000, KEYS:
            rate(size, "hset h# @key @value", "--fill")
            rate(size, "zadd z# 0 @key", "--fill")
        table(f"command|ops/s among 1,000|among {KEYS:,}", (
            [command.split()[0].upper(), *(rate(size, command, "--seconds", setting("SECONDS_PER_CELL", 3))
                                           for size in (1000, KEYS))]
            for command in ("hget h# @key", "hset h# @key @value", "zadd z# INCR 7 @key")))


def fields() -> None:
    """A large hash whose fields expire: how soon they are removed, and what that costs other commands."""
    with Kvd() as kvd:
        call = kvd.connect().execute_command

        def expire(names: range, deadline: float) -> None:
            for first in range(0, len(names), 5000):
                batch = names[first:first + 5000]
                call("HPEXPIREAT", "h", int(deadline * 1000), "FIELDS", len(batch), *batch)

        def removal(names: range) -> list[object]:
            """The size of the key changes until the last due field is removed."""
            deadline = time.time() + 2 + 2 * len(names) / rate
            expire(names, deadline)
            time.sleep(max(0.0, deadline - time.time()))
            length, slowest, size, changed = timed(lambda: call("HLEN", "h")), 0.0, None, time.time()
            while time.time() < changed + 1:
                slowest = max(slowest, timed(lambda: call("HGET", "h", KEYS - 1)))
                before, size = size, call("MEMORY", "USAGE", "h")
                changed = time.time() if size != before else changed
            return [len(names), changed - deadline, 1000 * length, 1000 * slowest, call("HLEN", "h")]
        for first in range(0, KEYS, 5000):
            call("HSET", "h", *(word for i in range(first, min(first + 5000, KEYS)) for word in (i, "value")))
        rate = KEYS / timed(lambda: expire(range(KEYS), time.time() + 3600))
        print(f"HPEXPIREAT: {text(rate)} fields a second")
        table("due at once|removed after, s|first HLEN, ms|slowest HGET, ms|fields left",
              map(removal, (range(100), range(100, 100 + KEYS // 2))))
