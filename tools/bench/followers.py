"""The rows of kvctl's followers: `migration`, `way-back` and `archive`."""
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

from systems import Kvd, System, Valkey, background, fill, kvbench, setting, table, timed, until


def write(system: System, count: int, *words: object) -> float:
    return timed(lambda: kvbench(*system.target(), "--ops", count, "--warmup", 0, *words))


def migration() -> None:
    """How fast kvctl migrate works off a backlog of writes."""
    count = int(setting("WRITES", 100000))
    with Kvd() as kvd, Valkey("--appendonly", "no", "--client-output-buffer-limit", "replica 0 0 0") as source:
        def catch_up() -> None:
            mark = source.call("INCR", "mark")
            until("kvd catches up", lambda: kvd.call("GET", "mark") == b"%d" % mark, 600)

        def rate(size: int, command: str) -> float:
            seconds = write(source, count, "--depth", 32, "--keys", 20000, "--value", size, "--", *command.split())
            return count / (seconds + timed(catch_up))
        with background(*kvd.kvctl_words("migrate", "--from", f"redis://127.0.0.1:{source.port}")):
            catch_up()
            table("bytes of a value|SET a second|EXPIRE a second",
                  ([size, rate(size, "set @key @value"), rate(size, "expire @key 7200")] for size in (100, 5000)))


def way_back() -> None:
    """Whether kvctl migrate --to keeps up with 10,000 SETs a second, and what a feed costs a SETBIT."""
    keys, seconds = int(setting("KEYS", 1000000)), setting("SECONDS_PER_CELL", 10)
    with Kvd() as kvd, Valkey("--appendonly", "no") as copy:
        def setbit_us() -> float:
            kvd.call("SET", "bitmap", os.urandom(7500000))
            kvd.settle()
            before, client = kvd.cpu_seconds(), kvd.connect()
            for bit in range(0, 60000000, 30000):
                client.execute_command("SETBIT", "bitmap", bit, bit // 30000 % 2)
            kvd.settle()
            kvd.call("DEL", "bitmap")
            return (kvd.cpu_seconds() - before) / 2000 * 1e6

        def catch_up() -> None:
            mark = kvd.call("INCR", "mark")
            until("Valkey catches up", lambda: copy.call("GET", "mark") == b"%d" % mark, 600)

        plain_us = setbit_us()
        kvd.kvctl("keyspace", "alter", "default", "--feed", "1h")
        table("CPU of a SETBIT in 7.5 MB, us|with a feed", [[plain_us, setbit_us()]])
        fill(kvd, keys)
        to = "--to", f"redis://127.0.0.1:{copy.port}"
        with background(*kvd.kvctl_words("migrate", *to)) as migrator:
            def cpu() -> list[float]:
                return [kvd.cpu_seconds(), time.clock_gettime(~migrator.pid << 3 | 2), copy.cpu_seconds()]

            copy_s = timed(lambda: until("the copy", lambda: copy.call("HGET", "kvd:migrate", "scan") == b"", 600))
            before = cpu()
            load = "--keys", keys, "--rate", 10000, "--depth", 32
            rate = kvbench(*kvd.target(), *load, "--seconds", seconds, "--warmup", 0)["rate"]
            lag_s = timed(catch_up)
            cpu_us = tuple((now - then) / rate / seconds * 1e6 for now, then in zip(cpu(), before))
            verify_s = timed(lambda: kvd.kvctl("migrate", "verify", *to))
            write(kvd, 50000, *load)
            table("copy, s|SET a second|lag at the end, s|CPU of kvd / kvctl / Valkey, us|verify, s|finish, s",
                  [[copy_s, float(rate), lag_s, cpu_us, verify_s, timed(lambda: kvd.kvctl("migrate", "finish", *to))]])


def archive() -> None:
    """What an archive costs 50 unpipelined writers, how old its newest moment gets, and how fast it is replayed."""
    count = int(setting("WRITES", 1000000))
    with Kvd(int(setting("NODES", 3))) as kvd, ThreadPoolExecutor() as pool:
        def newest(dest: Path) -> float:
            words = map(str, kvd.kvctl_words("backup", "list", dest, "-o", "json"))
            ranges = json.loads(subprocess.run(list(words), capture_output=True).stdout or "{}").get("ranges")
            return datetime.fromisoformat(ranges[-1]["to"]).timestamp() if ranges else 0

        def await_present(dest: Path) -> None:
            present = time.time()
            until("the archive reaches the present", lambda: newest(dest) >= present, 600, 0.2)

        def measure(dest: Path) -> list[object]:
            kvd.call("FLUSHDB")
            plain, age = write(kvd, count, "--keys", 1000000), 0.0
            kvd.call("FLUSHDB")
            with background(*kvd.kvctl_words("backup", "follow", dest)):
                await_present(dest)
                load = pool.submit(write, kvd, count, "--keys", 1000000)
                while not load.done():
                    age = max(age, time.time() - newest(dest))
                    time.sleep(0.7)
                await_present(dest)
            kvd.kvctl("backup", "unfollow")
            replayed = timed(lambda: kvd.kvctl("backup", "restore", dest, "--keyspace", "default", "--as", "copy"))
            kvd.kvctl("keyspace", "drop", "copy", "--yes", "copy")
            archived = load.result()
            return [count / plain, count / archived, plain / archived, age, replayed, archived / replayed]
        table("writes a second|while archived|ratio|longest lag, s|restore, s|times as fast as written",
              (measure(kvd.dir / f"archive-{turn}") for turn in range(int(setting("ROUNDS", 3)))))
