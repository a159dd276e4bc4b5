"""The rows of kvctl's followers: `migration` and `archive`."""
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

from systems import Kvd, System, Valkey, background, kvbench, setting, table, timed, until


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
