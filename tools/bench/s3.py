"""The row `s3`: an archive in a mock of S3 that takes 30 ms for each request.

The idle day is not waited for: archive_extend appends the chunks and packs that the archiver would write. The busy
time is SECONDS_PER_CELL (120; 3600 for a whole hour) of 50 unpipelined writers, in turns with and without an archiver.
The mock runs in this process, and hashes each object twice on the same cores.
"""
import json
import os
import statistics
import subprocess
import sys
import time
from datetime import datetime

from systems import BUILD, ROOT, Kvd, background, fill, kvbench, run, setting, table, timed, until

sys.path.append(str(ROOT / "tests/e2e"))
import s3_mock  # noqa: E402

DELAY_SECONDS = 0.03


def await_present(kvd: Kvd, dest: str) -> None:
    def newest() -> float:
        words = map(str, kvd.kvctl_words("backup", "list", dest, "-o", "json"))
        ranges = json.loads(subprocess.run(list(words), capture_output=True).stdout or "{}").get("ranges")
        return datetime.fromisoformat(ranges[-1]["to"]).timestamp() if ranges else 0
    present = time.time()
    until("the archive reaches the present", lambda: newest() >= present, 600, 0.2)


def restore_seconds(kvd: Kvd, dest: str) -> float:
    kvd.kvctl("backup", "unfollow")
    seconds = timed(lambda: kvd.kvctl("backup", "restore", dest, "--keyspace", "default", "--as", "copy"))
    kvd.kvctl("keyspace", "drop", "copy", "--yes", "copy")
    return seconds


def idle_day(kvd: Kvd, store: s3_mock.Store) -> float:
    dest = "s3://bucket/idle"
    fill(kvd, 100)
    with background(*kvd.kvctl_words("backup", "follow", dest)):
        await_present(kvd, dest)
    store.delay = 0
    run(BUILD / "archive_extend", dest, 24)
    store.delay = DELAY_SECONDS
    return restore_seconds(kvd, dest)


def busy_turn(kvd: Kvd, dest: str, seconds: float) -> tuple[float, float]:
    """Returns the share of their rate that archived writes keep, and how many times as fast they are restored."""
    def rate() -> float:
        return float(kvbench(*kvd.target(), "--seconds", seconds, "--warmup", 0, "--keys", 1000000)["rate"])
    kvd.call("FLUSHDB")
    plain = rate()
    kvd.call("FLUSHDB")
    with background(*kvd.kvctl_words("backup", "follow", dest)):
        await_present(kvd, dest)
        archived = rate()
        await_present(kvd, dest)
    return archived / plain, seconds / restore_seconds(kvd, dest)


def s3() -> None:
    store = s3_mock.Store()
    store.page, store.delay = 1000, DELAY_SECONDS
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(store.variables())
    with Kvd(int(setting("NODES", 3))) as kvd:
        idle, turns = idle_day(kvd, store), []
        for turn in range(int(setting("ROUNDS", 3))):
            store.objects.clear()
            turns.append(busy_turn(kvd, f"s3://bucket/busy-{turn}", setting("SECONDS_PER_CELL", 120)))
    kept, speed = (statistics.median(column) for column in zip(*turns))
    table("what|result|target|", [
        ["restore of an idle day, s", idle, "under 10", "missed" if idle >= 10 else ""],
        ["restore of busy time, times as fast as written", speed, "at least 5", "missed" if speed < 5 else ""],
        ["rate of archived writes", kept, "at least 0.85", "missed" if kept < 0.85 else ""]])
