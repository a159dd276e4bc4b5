"""The rows `targets` and `commits`: the ratios that the project aims for, each beside its target.

`commits` has the targets of transactions across partitions. Two of them are ratios to release 0.4.0, and need CONTROL
to name an optimized build of it. With CONTROL, a last table compares each row with that build.
"""
import os
import re
import statistics

import rates
import width
from systems import Failure, table

# The work, the contenders, and each row with its target. None: it is shown for comparison.
Targets = list[tuple[str, str, dict[str, float | None]]]
TARGETS: Targets = [
    ("three nodes, beside a primary with two replicas and WAITAOF", "kvd3/valkey3+WAITAOF",
     {"replicated": 2.5, "replicated-script": 2}),
    ("the same with WAIT, which does not stall", "kvd3/valkey3+WAIT",
     {"replicated": None, "replicated16": None, "replicated-script": None}),
    ("the same without waiting, which can lose writes", "kvd3/valkey3",
     {"replicated": 1.1, "replicated16": 1.1, "replicated-script": 0.8}),
    ("three nodes, beside one Valkey", "kvd3/valkey", {"bullmq": 0.6, "sidekiq": 0.6, "bee": 0.45}),
    ("one node, unpipelined", "kvd1/valkey", dict.fromkeys("set1 incr1 hset1 lpush1 zadd1 xadd1".split(), 1.2)),
    ("one node, several keys", "kvd1/valkey", {"mset1": 1, "mget1": 0.8}),
    ("one node, pipelined", "kvd1/valkey", {"rget16": 1, "set16": 2, "rget16-10m": 0.6, "set16-10m": 1.3})]
COMMITS: Targets = [
    ("eight partitions, beside one Valkey", "kvd3-spread/valkey",
     {"spread-bullmq": 0.33, "spread-bull": 0.28, "spread-bee": 0.2, "spread-mset": 0.3})]
COMMITS_BESIDE_CONTROL: Targets = [
    ("pipelined SET, beside the control", rates.beside_control("kvd3-spread"), {"spread-set16": 0.65}),
    ("six nodes, beside the control", rates.beside_control("kvd6-spread"), {"spread-transfers": 1.6})]


def select(wanted: Targets, *other_names: str) -> list[str]:
    """Returns the names of the rows that TARGET=regex selects."""
    names = [*dict.fromkeys(name for _, _, rows in wanted for name in rows), *other_names]
    if not (selected := list(filter(re.compile(os.environ.get("TARGET", "")).search, names))):
        raise Failure(f"TARGET matches no row; there are: {' '.join(names)}")
    return selected


def at_most(work: str, name: str, ratio: float, most: float) -> list[object]:
    return [work, name, ratio, f"at most {most}", "missed" if ratio > most else ""]


def at_least(wanted: Targets, names: list[str], cells: list[rates.Cell]) -> list[list[object]]:
    return [[work, name, ratio := rates.ratio(cells, name, pair), least or "", "missed" if ratio < (least or 0) else ""]
            for work, pair, rows in wanted for name, least in rows.items() if name in names]


def report(lines: list[list[object]], cells: list[rates.Cell]) -> None:
    table("work|row|ratio|target|", lines)
    if rates.CONTROL and cells:
        table("row|systems|rate, of the control's|CPU for an operation, of the control's",
              ([name, pair, rates.ratio(cells, name, pair), rates.ratio(cells, name, pair, "cpu")]
               for name in dict.fromkeys(cell["row"] for cell in cells)
               for pair in rates.ROWS[name].all_pairs() if "@control" in pair))


def targets() -> None:
    names = select(TARGETS, "threads", "width")
    cells = rates.measure([name for name in names if name != "width"])
    lines = at_least(TARGETS, names, cells)
    if "width" in names:
        mean, worst = width.width()
        lines.append(at_most("CPU over all shapes, geometric mean", "width", mean, 1.3))
        lines.append(at_most("CPU of the worst shape", "width", worst, 5))
    if "threads" in names:
        state = rates.ratio(cells, "threads", rates.ROWS["threads"].pairs, "main_cpu")
        lines.append(at_most("state thread's CPU for a GET, with I/O threads", "threads", state, 0.35))
    report(lines, cells)


def commits() -> None:
    wanted = COMMITS + (COMMITS_BESIDE_CONTROL if rates.CONTROL else [])
    names = select(wanted, "far")
    cells = rates.measure([row for name in names for row in (["far-set", "far-mset"] if name == "far" else [name])])
    lines = at_least(wanted, names, cells)
    for contender in rates.FAR.contenders() if "far" in names else []:
        mset, lone_set = (statistics.median(c["p50"] for c in cells if (c["row"], c["system"]) == (row, contender))
                          for row in ("far-mset", "far-set"))
        lines.append(at_most(f"{contender}: a lone MSET's latency, of a lone SET's", "far", mset / lone_set, 1.5))
    report(lines, cells)
