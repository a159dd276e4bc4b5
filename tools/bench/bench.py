#!/usr/bin/python3 -B
"""usage: make bench [ROW=a,b], or tools/bench/bench.py [ROW..]

Measures kvd beside its peers on this machine, which must be idle (docs/dev/benchmarks.md). A ROW may also be a
section, or `all`. Each module begins with the method of its rows. The environment may set:
  BUILD, BENCH_PORT        where the programs and the data are (build); the first of 100 ports (17400)
  ROUNDS, SECONDS_PER_CELL, WARMUP, KEYS, WRITES, NODES, PARTITIONS, FAULTS, MEMORY_MIB    the sizes of rows
  LAYOUT=pinned            `default` has eight pinned partitions, as in a large cluster
  SHAPE=regex              selects shapes of the row `width`
  TARGET=regex             selects rows of `targets` and `commits`
  CONTROL=directory        pairs the rows that measure rates with the kvd and kvctl of another build
  PROFILE=1                shows where the nodes' CPU time goes (tools/profile)
"""
import itertools
import os
import platform
import resource
import signal
import subprocess
import sys
import time
from typing import Callable

import ap
import beyond
import cache
import failover
import followers
import node
import rates
import s3
import targets
import web
import width
from systems import BUILD, ROOT, Failure

ROWS: dict[str, Callable[[], object]] = {
    "width": width.width, "targets": targets.targets, "restart": node.restart, "idle": node.idle,
    "commits": targets.commits,
    "elements": node.elements, "fields": node.fields, "cache": cache.cache, "ap": ap.ap, "http": web.http,
    "migration": followers.migration, "way-back": followers.way_back, "archive": followers.archive, "s3": s3.s3,
    "failover": failover.failover, "beyond-memory": beyond.beyond_memory}
SECTIONS = {
    "million": "put1 put64 put256 get64 set1 set16 set64 rget1 rget16 rget64 "
               "incr1 hset1 lpush1 zadd1 xadd1 mset1 mget1 rank mixed restart",
    "apps": " ".join(rates.APPS),
    "replicas": "replicated-lone replicated replicated16 replicated-script "
                "replicated-bullmq replicated-sidekiq replicated-celery",
    "ycsb": " ".join(f"ycsb{letter}" for letter in "ABCDEF"),
    "collections": "hset16 lpush16 lpop16 sadd16 zadd16 elements fields"}
# What `all` runs: every part of docs/dev/benchmarks.md, with its command.
BENCH = "tools/bench/bench.py"
PARTS = {name: f"{BENCH} {name}"
         for name in "million apps replicas idle collections cache ap http migration way-back archive s3 width".split()}
PARTS |= {"pinned": f"LAYOUT=pinned {BENCH} apps", "ycsb": f"ROUNDS=1 {BENCH} ycsb",
          "ten-million": f"KEYS=10000000 SECONDS_PER_CELL=10 {BENCH} zipf16 set16 restart",
          "beyond-memory": f"{BENCH} beyond-memory",
          "bounds": "bash tests/run.sh --mode bench failover quiet scale reshape zipf feed_load"}


def run_parts(names: list[str]) -> None:
    """The output of each also goes to BUILD/benchmarks/NAME."""
    if unknown := set(names) - set(PARTS):
        raise Failure(f"no section {unknown.pop()}; there are: {' '.join(PARTS)}")
    (BUILD / "benchmarks").mkdir(exist_ok=True)
    scripts = {name: f'set -o pipefail; echo == {name}; {PARTS[name]} 2>&1 | tee "$0/{name}"' for name in names}
    if failed := [name for name in names if subprocess.call(["bash", "-c", scripts[name], BUILD / "benchmarks"])]:
        raise Failure(f"failed: {' '.join(failed)}")


def run_rows(words: list[str]) -> None:
    names = [name for word in words for name in SECTIONS.get(word, word).split()]
    if unknown := [name for name in names if name not in ROWS and name not in rates.ROWS]:
        raise Failure(f"no row {unknown[0]}; there are: {' '.join([*SECTIONS, *ROWS, *rates.ROWS])}")
    if os.environ.get("LAYOUT", "adaptive") not in ("adaptive", "pinned"):
        raise Failure("LAYOUT is adaptive or pinned")
    (BUILD / "bench.jsonl").write_text("")
    print(f"bench: {os.cpu_count()} cores, {platform.release()}, load {os.getloadavg()[0]:.2f}, {time.strftime('%F')}")
    for is_rate, group in itertools.groupby(names, lambda name: name in rates.ROWS):
        if is_rate:
            rates.measure(list(group))
        else:
            for name in group:
                ROWS[name]()


def main(words: list[str]) -> None:
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit(130))  # stops the systems on the way out
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    os.chdir(ROOT)
    try:
        if "--help" in words:
            print(__doc__)
        elif words[:1] == ["all"]:
            run_parts(words[1:] or list(PARTS))
        else:
            run_rows(words or ["million", "apps"])
    except (Failure, FileNotFoundError) as failure:
        sys.exit(f"bench: {failure}")


main(" ".join(sys.argv[1:]).replace(",", " ").split())
