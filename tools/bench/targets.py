"""The row `targets`: the ratios to Valkey that the project aims for, each beside its target."""
import os
import re

import rates
import width
from systems import Failure, table

# The work, the contenders, and each row with its target. None: it is shown for comparison.
TARGETS: list[tuple[str, str, dict[str, float | None]]] = [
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


def targets() -> None:
    """TARGET=regex selects by the name of the row."""
    wanted = re.compile(os.environ.get("TARGET", "")).search
    names = [*dict.fromkeys(name for _, _, rows in TARGETS for name in rows), "threads"]
    if not any(map(wanted, [*names, "width"])):
        raise Failure(f"TARGET matches no row; there are: {' '.join(names)} width")
    cells = rates.measure(list(filter(wanted, names)))
    lines: list[list[object]] = []

    def at_most(work: str, name: str, ratio: float, most: float) -> None:
        lines.append([work, name, ratio, f"at most {most}", "missed" if ratio > most else ""])
    for work, pair, rows in TARGETS:
        for name in filter(wanted, rows):
            ratio, least = rates.ratio(cells, name, pair), rows[name]
            lines.append([work, name, ratio, least or "", "missed" if ratio < (least or 0) else ""])
    if wanted("width"):
        mean, worst = width.width()
        at_most("CPU over all shapes, geometric mean", "width", mean, 1.3)
        at_most("CPU of the worst shape", "width", worst, 5)
    if wanted("threads"):
        state = rates.ratio(cells, "threads", rates.ROWS["threads"].pairs, "main_cpu")
        at_most("state thread's CPU for a GET, with I/O threads", "threads", state, 0.35)
    table("work|row|ratio|target|", lines)
