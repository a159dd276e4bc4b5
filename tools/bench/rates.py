"""Rates and latencies of kvd beside its peers, under kvbench or a job queue's own library (tests/apps).

The contenders of a row take turns within each of ROUNDS rounds, so that what the machine does meanwhile meets all of
them. Ratios are paired within a round, then the median is taken. CPU and kvd's syncs count from the start of a cell
until the system is idle again. Each cell also goes to BUILD/bench.jsonl.

CONTROL names the directory of another build's kvd and kvctl. That build then joins each row as a further contender.
"""
import contextlib
import hashlib
import itertools
import json
import os
import shutil
import statistics
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Callable

from pinned import Pinned
from systems import (BUILD, KVROCKS, ROOT, Etcd, Failure, Kvd, Kvrocks, System, Valkey, fill, kvbench, run, setting,
                     table)

LIMITER = "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('expire', KEYS[1], 600) end return n"
LIMIT = f"evalsha {hashlib.sha1(LIMITER.encode()).hexdigest()} 1 @key"
TRANSFERRER = ("local balance = tonumber(redis.call('get', KEYS[1]) or 1000) if balance < 1 then return 0 end "
               "redis.call('set', KEYS[1], balance - 1) "
               "redis.call('set', KEYS[2], (redis.call('get', KEYS[2]) or 1000) + 1) return 1")
TRANSFER = f"evalsha {hashlib.sha1(TRANSFERRER.encode()).hexdigest()} 2 @key @key"
RANKED = 60000
CONTROL = os.environ.get("CONTROL")
IS_PINNED = os.environ.get("LAYOUT") == "pinned"
Cell = dict[str, Any]


def kvd(nodes: int, **settings: Any) -> Kvd:
    return Kvd(nodes, cluster_partitions=8, **settings) if IS_PINNED else Kvd(nodes, **settings)


# A contender is one of these, perhaps followed by + and how it is used:
#   libkv, mux      many callers share few connections; otherwise each has its own, to kvd's master or etcd's leader
#   WAITAOF, WAIT   follows each write or pipeline, for one replica
# A replica answers the primary's request for an acknowledgement before it syncs, and so reports an old synced offset.
# WAITAOF then stalls until another client blocks, or for up to a second. WAIT does not, and with `appendfsync always`
# that answer leaves only after the sync. So WAIT makes the same promise, and is the fair peer wherever it is faster.
SYSTEMS: dict[str, Callable[..., System]] = {
    "kvd1": partial(kvd, 1), "kvd3": partial(kvd, 3), "valkey": Valkey, "valkey3": partial(Valkey, replicas=2),
    "kvd1-workers1": partial(kvd, 1, workers=1), "kvd1-workers3": partial(kvd, 1, workers=3),
    "kvd3-spread": partial(Pinned, 3), "kvd6-spread": partial(Pinned, 6, client_nodes=6),
    "kvd3-far": partial(Pinned, 3, leader_nodes=1, delay_ms=20), "etcd": Etcd, "kvrocks": Kvrocks}
if CONTROL:
    SYSTEMS |= {f"{name}@control": partial(make, build=Path(CONTROL).resolve())
                for name, make in SYSTEMS.items() if name.startswith("kvd")}
WAITS = {"WAITAOF": "WAITAOF 1 1 0", "WAIT": "WAIT 1 0"}


def beside_control(contender: str) -> str:
    """Returns the pair of a contender and the same contender of the control build."""
    system, plus, way = contender.partition("+")
    return f"{contender}/{system}@control{plus}{way}"


@dataclass(frozen=True)
class Row:
    pairs: str  # ours/theirs, or ours alone
    options: str = ""  # of kvbench
    command: str = ""
    clients: int = 50
    depth: int = 1
    kind: str = "write"  # whose latency is shown
    queue: str = ""  # a program of tests/apps instead of kvbench
    keys: int = int(setting("KEYS", 1000000))  # are written first, except into etcd, where that takes minutes
    adapts: bool = False  # it has its own cluster, whose partitions get WARMUP seconds of its load

    def all_pairs(self) -> list[str]:
        """Returns the row's own pairs, and then those with the control build."""
        ours = dict.fromkeys(pair.partition("/")[0] for pair in self.pairs.split() if pair.startswith("kvd"))
        return self.pairs.split() + [beside_control(contender) for contender in ours if CONTROL]

    def contenders(self) -> list[str]:
        return list(dict.fromkeys(contender for pair in self.all_pairs() for contender in pair.split("/")))

    def systems(self) -> list[str]:
        return sorted({contender.partition("+")[0] for contender in self.contenders()})


ONE = Row("kvd1/valkey" + (" kvrocks/valkey" if KVROCKS else ""))
READ = replace(ONE, options="--mix read=100", kind="read")
APP = Row("kvd3/valkey", keys=int(setting("KEYS", 100000)), adapts=True)
REPLICATED = replace(APP, pairs="kvd3/valkey3 kvd3/valkey3+WAITAOF kvd3/valkey3+WAIT")
SPREAD = Row("kvd3-spread", "--keys 100000", keys=0, adapts=True)
FAR = Row("kvd3-far", "--keys 100000", clients=1, keys=0)
MSET, MGET, TEN_MILLION = "mset" + " @key @value" * 5, "mget" + " @key" * 10, int(setting("KEYS", 1000000)) * 10
SINGLE = ("incr @key", "hset h @key @value", "lpush l @value", "lpop queue ; rpush queue @value", "sadd s @key",
          "zadd z INCR 7 @key", "xadd x * f @value")
APPS = {
    "plain": APP,
    "limit1": replace(APP, options="--prefix limit: --keys 1", command=LIMIT, keys=0),
    "limitN": replace(APP, options="--prefix limit: --keys 100000", command=LIMIT, keys=0),
    "mset": replace(APP, command=MSET), "mget": replace(APP, command=MGET),
    **{name: replace(APP, queue=f"node jobs_bench.js {name}", keys=0) for name in "bullmq-tag bullmq bull bee".split()},
    **{name: replace(APP, queue=f"/usr/bin/python3 jobs_bench.py {name}", keys=0) for name in ("celery", "rq")},
    "sidekiq": replace(APP, queue="ruby jobs_bench.rb", keys=0)}
ROWS = {
    "put1": Row("kvd3/etcd kvd3+libkv/etcd", clients=1),
    **{f"put{n}": Row("kvd3/etcd kvd3+libkv/etcd+mux", clients=n) for n in (64, 256, 1000)},
    **{f"get{n}": replace(READ, pairs="kvd3 kvd3+libkv", clients=n) for n in (64, 256)},
    **{f"ycsb{x}": Row("kvd3+libkv", f"--ycsb {x}", clients=64, kind="scan" if x == "E" else "read") for x in "ABCDEF"},
    **{f"set{n}": replace(ONE, depth=n) for n in (1, 16, 64)},
    **{f"rget{n}": replace(READ, depth=n) for n in (1, 16, 64)},
    "zipf16": replace(READ, options="--mix read=100 --zipf 0.99", depth=16),
    "mixed": replace(READ, options="--writers 25"),
    "rank": replace(ONE, options=f"--keys {RANKED}", command="zrank ranks @key"),
    "mset1": replace(ONE, command=MSET), "mget1": replace(ONE, command=MGET),
    **{f"{command.split()[0]}{depth}": replace(ONE, options="--prefix e: --value 3", command=command, depth=depth)
       for depth in (1, 16) for command in SINGLE},
    "set16-10m": replace(ONE, depth=16, keys=TEN_MILLION), "rget16-10m": replace(READ, depth=16, keys=TEN_MILLION),
    "threads": replace(READ, pairs="kvd1-workers3/kvd1-workers1", keys=APP.keys),
    "replicated": REPLICATED, "replicated16": replace(REPLICATED, depth=16),
    "replicated-lone": replace(REPLICATED, clients=1),
    "replicated-script": replace(APPS["limitN"], pairs=REPLICATED.pairs),
    **{f"replicated-{name}": replace(APPS[name], pairs="kvd3/valkey3") for name in ("bullmq", "sidekiq", "celery")},
    **{f"spread-{name}": replace(APPS[name], pairs="kvd3-spread/valkey") for name in ("bullmq", "bull", "bee")},
    "spread-mset": replace(SPREAD, pairs="kvd3-spread/valkey", command=MSET), "spread-set16": replace(SPREAD, depth=16),
    "spread-transfers": replace(SPREAD, pairs="kvd6-spread", command=TRANSFER),
    "far-set": FAR, "far-mset": replace(FAR, command=MSET),
    **APPS}


def load(row: Row, contender: str, system: System, seconds: float, seed: int, is_warm_up: bool = False) -> Any:
    if row.queue:  # a queue that has grown during a whole warm-up would take minutes to empty
        queue = "warm-up" if is_warm_up else f"jobs{seed}"  # The contenders of a round use the same keys.
        report = json.loads(run(*row.queue.split(), system.address(), seconds, *[200] * is_warm_up, cwd=BUILD / "apps",
                                env=os.environ | {"QUEUE": queue}))
        return report | {"failed": report["errors"]}
    way, clients, depth, command, batch = contender.partition("+")[2], row.clients, row.depth, row.command, 1
    if way == "mux":
        clients, depth = clients // 8, 8
    if way in WAITS:
        command, depth, batch = " ; ".join([command or "set @key @value"] * depth + [WAITS[way]]), 1, depth
    report = kvbench(*(system.native() if way == "libkv" and isinstance(system, Kvd) else system.target()),
                     "--keys", max(row.keys, 1), "--clients", clients, "--depth", depth, "--seconds", seconds,
                     "--warmup", 0.3, "--seed", seed, *row.options.split(), *(["--", *command.split()] * bool(command)))
    return report | {"batch": batch}


def cell(name: str, turn: int, contender: str, system: System, seconds: float) -> Cell:
    row = ROWS[name]
    if isinstance(system, Pinned):
        system.place_leaders()
    system.settle()
    before = system.counters()
    with ThreadPoolExecutor() as pool:
        if os.environ.get("PROFILE") and isinstance(system, Kvd):
            pool.submit(run, ROOT / "tools/profile", ",".join(map(str, system.pids)), seconds).add_done_callback(
                lambda profile: print(f"{name}, {contender}:\n{profile.result()}"))
        report = load(row, contender, system, seconds, turn + 1)
    system.settle()
    used = {counter: value - before[counter] for counter, value in system.counters().items()}
    kinds, batch = report["kinds"], report.get("batch", 1)
    answered = max(report["answered"] * batch, 1)
    latency = kinds.get(row.kind, {}).get("latency_us", {})
    result = {"row": name, "round": turn, "system": contender, "errors": report["failed"],
              "rate": batch * float(sum(kinds[kind]["rate"] for kind in (["read"] if name == "mixed" else kinds))),
              "p50": latency.get("p50", 0) / 1000, "p99": latency.get("p99", 0) / 1000,
              "cpu": 1e6 * used["cpu"] / answered, "main_cpu": 1e6 * used["main_cpu"] / answered,
              "syncs": used.get("syncs", 0) / answered,
              "checkpoints": used.get("checkpoints", 0), "elections": used.get("elections", 0),
              "partitions": len(system.show("keyspace", "show", "default")["ranges"]) if isinstance(system, Kvd) else 0}
    with open(BUILD / "bench.jsonl", "a") as results:
        print(json.dumps(result), file=results)
    return result


def prepare(name: str, system: System, rows: list[str]) -> None:
    if isinstance(system, Etcd):
        return
    if isinstance(system, Kvd) and IS_PINNED:
        system.kvctl("keyspace", "alter", "default", "--layout", "pinned")
    for script in LIMITER, TRANSFERRER:
        system.call("SCRIPT", "LOAD", script)
    if keys := ROWS[rows[0]].keys:
        print(f"{name}: wrote {keys:,} keys, {fill(system, keys):,.0f} a second", file=sys.stderr)
    if any(row.startswith("lpop") for row in rows):
        system.call("RPUSH", "queue", *range(10000))
    for first in range(0, RANKED if "rank" in rows else 0, 1000):
        system.connect().zadd("ranks", {f"key:{i:012}": i * 7919 % RANKED for i in range(first, first + 1000)})


def install_apps() -> None:
    shutil.copytree(ROOT / "tests/apps", BUILD / "apps", dirs_exist_ok=True)
    installed = BUILD / "apps/node_modules/.package-lock.json"
    if not installed.exists() or installed.stat().st_mtime < (BUILD / "apps/package-lock.json").stat().st_mtime:
        run("npm", "ci", "--prefer-offline", "--no-audit", "--no-fund", "--ignore-scripts", cwd=BUILD / "apps")


def ratio(cells: list[Cell], name: str, pair: str, figure: str = "rate") -> float:
    ours, theirs = ([c[figure] for c in cells if (c["row"], c["system"]) == (name, side)] for side in pair.split("/"))
    return float(statistics.median(a / b if b else float("inf") for a, b in zip(ours, theirs)))


def line(cells: list[Cell], name: str, pair: str) -> list[object]:
    sides = [[c for c in cells if (c["row"], c["system"]) == (name, side)] for side in pair.split("/")]

    def each(figure: str, summary: Callable[[list[float]], float] = statistics.median) -> tuple[float, ...]:
        return tuple(summary([c[figure] for c in side]) for side in sides)
    return [f"`{name}`", pair, each("rate"), f"{ratio(cells, name, pair):.2f}x" if "/" in pair else "",
            each("cpu", statistics.mean), each("p50"), each("p99"),
            each("syncs", statistics.mean)[:max(pair.count("kvd"), 1)],
            each("checkpoints", sum)[0], each("elections", sum)[0], each("partitions", max)[0], each("errors", sum)]


def measure(names: list[str]) -> list[Cell]:
    """Prints the table of these rows. Neighbours that need the same systems share them."""
    seconds, warm_up, cells = setting("SECONDS_PER_CELL", 2), setting("WARMUP", 3), []
    if any(ROWS[name].queue for name in names):
        install_apps()
    for _, group in itertools.groupby(names, lambda n: n if ROWS[n].adapts else (ROWS[n].systems(), ROWS[n].keys)):
        with contextlib.ExitStack() as stack:
            rows = list(group)
            systems = {name: stack.enter_context(SYSTEMS[name]()) for name in ROWS[rows[0]].systems()}
            for name, system in systems.items():
                prepare(name, system, rows)
            for name in rows:
                print(f"row {name}", file=sys.stderr)
                for contender, system in systems.items():
                    warms_up = ROWS[name].adapts and isinstance(system, Kvd)
                    if warms_up and load(ROWS[name], contender, system, warm_up, 1, True)["failed"]:
                        raise Failure(f"{name}: {contender} failed operations while it warmed up")
                for turn in range(int(setting("ROUNDS", 3))):
                    cells += [cell(name, turn, contender, systems[contender.partition("+")[0]], seconds)
                              for contender in ROWS[name].contenders()[::-1 if turn % 2 else 1]]
    table("row|systems|ops/s|ratio|CPU us/op|p50 ms|p99 ms|syncs/op|checkpoints|elections|partitions|errors",
          (line(cells, name, pair) for name in names for pair in ROWS[name].all_pairs()))
    if any(c["errors"] for c in cells if c["system"].startswith("kvd")):
        raise Failure("kvd failed operations")
    return cells
