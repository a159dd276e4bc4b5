"""What the table and the picture show, computed from the requests alone."""
import math
from collections import defaultdict
from dataclasses import dataclass, field

from traffic import FIRST_VALUE, Request

SIDES = ((1, 2), (3, 4, 5))


@dataclass
class Keyspace:
    name: str
    title: str
    options: str  # of kvctl keyspace create
    is_ap: bool
    may_be_stale: bool
    converged: float = math.inf  # when every node first gave the same answer for every key
    final: dict[str, str | None] = field(default_factory=dict)


@dataclass
class Run:
    keyspaces: list[Keyspace]
    requests: list[Request]
    start: float
    split: float
    heal: float
    end: float


@dataclass
class Row:
    served: int
    refused: int
    stale: int
    conflicts: int
    overwritten: int


def stale_reads(requests: list[Request]) -> set[int]:
    """The ids of reads that returned a value which, before they began, an acknowledged write had replaced."""
    writes = defaultdict(list)
    for r in requests:
        if r.is_write:
            writes[r.keyspace, r.key].append(r)
    stale = set()
    for read in requests:
        if read.is_write or not read.served:
            continue
        of_key = writes[read.keyspace, read.key]
        latest = max((w.began for w in of_key if w.served and w.ended < read.began), default=None)
        # A write without an answer may take effect at any time.
        is_current = any(w.value == read.value and (latest is None or not w.served or w.ended > latest) for w in of_key)
        if not is_current and (latest is not None or read.value != FIRST_VALUE):
            stale.add(id(read))
    return stale


def row(run: Run, keyspace: Keyspace, side: tuple[int, ...], stale: set[int]) -> Row:
    """Counts the requests that began and ended during the split."""
    during = [r for r in run.requests if r.keyspace == keyspace.name and r.began >= run.split and r.ended <= run.heal]
    own = [r for r in during if r.node in side]
    written = {r.key for r in own if r.is_write and r.served}
    conflicts = written & {r.key for r in during if r.is_write and r.served and r.node not in side}
    values = {r.value for r in run.requests if r.is_write and r.node in side}
    served = sum(r.served for r in own)
    return Row(served, len(own) - served, sum(id(r) in stale for r in own), len(conflicts),
               sum(keyspace.final.get(key) not in values for key in conflicts))


def side_text(side: tuple[int, ...]) -> str:
    return "nodes " + ",".join(map(str, side))


def converged_text(run: Run, keyspace: Keyspace) -> str:
    return "never" if keyspace.converged == math.inf else f"{keyspace.converged - run.heal:.2f} s"


def table(run: Run, stale: set[int]) -> str:
    lines = [("KEYSPACE", "SIDE", "SERVED", "REFUSED", "STALE READS", "CONFLICTS", "OVERWRITTEN", "CONVERGED IN")]
    for keyspace in run.keyspaces:
        for side in SIDES:
            r, is_first = row(run, keyspace, side, stale), side == SIDES[0]
            lines.append((keyspace.title if is_first else "", side_text(side), str(r.served), str(r.refused),
                          str(r.stale), str(r.conflicts), str(r.overwritten),
                          converged_text(run, keyspace) if is_first else ""))
    widths = [max(map(len, column)) for column in zip(*lines)]
    return "\n".join("  ".join(cell.ljust(width) if i < 2 else cell.rjust(width)
                               for i, (cell, width) in enumerate(zip(line, widths))).rstrip() for line in lines)


def broken_promises(run: Run, stale: set[int]) -> list[str]:
    broken = []
    for keyspace in run.keyspaces:
        if keyspace.converged == math.inf:
            broken.append(f"{keyspace.name} did not converge")
        count = sum(r.keyspace == keyspace.name and id(r) in stale for r in run.requests)
        if count > 0 and not keyspace.may_be_stale:
            broken.append(f"{keyspace.name} served {count} stale reads")
    return broken
