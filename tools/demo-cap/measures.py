"""What the table and the picture show, computed from the requests alone."""
import math
from collections import defaultdict
from dataclasses import astuple, dataclass, field

from traffic import FIRST_VALUE, MILLION, SIDES, Request


@dataclass
class Keyspace:
    name: str
    title: str
    options: str  # of kvctl keyspace create
    is_ap: bool
    may_be_stale: bool
    is_counter: bool = False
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
    """The requests that one side began during the split. Each is served, refused, held or of unknown outcome."""
    sent: int
    served: int
    refused: int
    held: int  # served, but only after the healing
    unknown: int
    stale: int
    conflicts: int
    lost: int


def writes_by_key(requests: list[Request]) -> dict[tuple[str, str], list[Request]]:
    writes = defaultdict(list)
    for r in requests:
        if r.is_write:
            writes[r.keyspace, r.key].append(r)
    return writes


def increments(value: str | None, side: tuple[int, ...]) -> int:
    """How many increments of that side a counter's value holds."""
    majority, minority = divmod(int(value or 0), MILLION)
    return minority if side == SIDES[0] else majority


def is_stale_count(read: Request, writes: list[Request]) -> bool:
    earlier = [w for w in writes if w.served and w.ended < read.began]
    return any(increments(read.value, side) < sum(w.node in side for w in earlier) for side in SIDES)


def is_stale_value(read: Request, writes: list[Request]) -> bool:
    latest = max((w.began for w in writes if w.served and w.ended < read.began), default=None)
    # A write without an answer may take effect at any time.
    is_current = any(w.value == read.value and (latest is None or not w.served or w.ended > latest) for w in writes)
    return not is_current and (latest is not None or read.value != FIRST_VALUE)


def stale_reads(run: Run) -> set[int]:
    """The ids of reads that missed a write which was acknowledged before they began."""
    writes = writes_by_key(run.requests)
    is_stale = {k.name: is_stale_count if k.is_counter else is_stale_value for k in run.keyspaces}
    return {id(r) for r in run.requests
            if not r.is_write and r.served and is_stale[r.keyspace](r, writes[r.keyspace, r.key])}


def is_value_lost(run: Run, final: str | None, writes: list[Request], side: tuple[int, ...]) -> bool:
    """Whether the side's last acknowledged write has given way to an older one, or to one that could not see it."""
    last = max((w for w in writes if w.served and w.node in side), key=lambda w: w.began, default=None)
    winner = next((w for w in writes if w.value == final), None)
    if last is None or winner is None:
        return last is not None
    if not winner.served:
        return False
    was_cut_off = winner.node not in side and last.began >= run.split and winner.ended <= run.heal
    return winner.ended < last.began or was_cut_off


def lost_writes(run: Run, keyspace: Keyspace, side: tuple[int, ...]) -> int:
    writes, lost = writes_by_key(run.requests), 0
    for key, final in keyspace.final.items():
        of_key = writes[keyspace.name, key]
        if keyspace.is_counter:
            lost += max(0, sum(w.served and w.node in side for w in of_key) - increments(final, side))
        else:
            lost += is_value_lost(run, final, of_key, side)
    return lost


def doubled_increments(run: Run, keyspace: Keyspace) -> int:
    writes = writes_by_key(run.requests)
    return sum(max(0, increments(final, side) - sum(w.node in side for w in writes[keyspace.name, key]))
               for key, final in keyspace.final.items() for side in SIDES)


def begun_in_split(run: Run, keyspace: Keyspace, side: tuple[int, ...]) -> list[Request]:
    return [r for r in run.requests
            if r.keyspace == keyspace.name and r.node in side and run.split <= r.began < run.heal]


def served_in_split(run: Run, keyspace: Keyspace, side: tuple[int, ...]) -> list[Request]:
    return [r for r in begun_in_split(run, keyspace, side) if r.served and r.ended <= run.heal]


def row(run: Run, keyspace: Keyspace, side: tuple[int, ...], stale: set[int]) -> Row:
    own = begun_in_split(run, keyspace, side)
    first, second = ({r.key for r in served_in_split(run, keyspace, each) if r.is_write} for each in SIDES)
    return Row(sent=len(own), served=len(served_in_split(run, keyspace, side)), refused=sum(r.refused for r in own),
               held=sum(r.served and r.ended > run.heal for r in own),
               unknown=sum(not r.served and not r.refused for r in own), stale=sum(id(r) in stale for r in own),
               conflicts=len(first & second), lost=lost_writes(run, keyspace, side))


def side_text(side: tuple[int, ...]) -> str:
    return "nodes " + ",".join(map(str, side))


def converged_text(run: Run, keyspace: Keyspace) -> str:
    return "never" if keyspace.converged == math.inf else f"{keyspace.converged - run.heal:.2f} s"


def table(run: Run, stale: set[int]) -> str:
    lines = [["KEYSPACE", "SIDE", "SENT", "SERVED", "REFUSED", "HELD", "UNKNOWN", "STALE", "CONFLICTS", "LOST",
              "CONVERGED"]]
    for keyspace in run.keyspaces:
        for side in SIDES:
            r, is_first = row(run, keyspace, side, stale), side == SIDES[0]
            lines.append([keyspace.title if is_first else "", side_text(side), *map(str, astuple(r)),
                          converged_text(run, keyspace) if is_first else ""])
    widths = [max(map(len, column)) for column in zip(*lines)]
    return "\n".join("  ".join(cell.ljust(width) if i < 2 else cell.rjust(width)
                               for i, (cell, width) in enumerate(zip(line, widths))).rstrip() for line in lines)


def outside_split_text(run: Run) -> str:
    outside = [r for r in run.requests if not run.split <= r.began < run.heal]
    served, refused = sum(r.served for r in outside), sum(r.refused for r in outside)
    return (f"Of {len(run.requests)} requests, the other {len(outside)} began before or after the split: {served} "
            f"served, {refused} refused, {len(outside) - served - refused} unknown.")


def cp_minority_text(run: Run, keyspace: Keyspace) -> str:
    served = served_in_split(run, keyspace, SIDES[0])
    if not served:
        return "The CP minority served nothing: reads and writes both need a majority."
    return (f"The CP minority served {len(served)} reads, all within {max(r.ended for r in served) - run.split:.2f} s "
            "of the split,\nbefore the majority had elected other leaders.")


def broken_promises(run: Run, stale: set[int]) -> list[str]:
    broken = []
    for keyspace in run.keyspaces:
        if keyspace.converged == math.inf:
            broken.append(f"{keyspace.name} did not converge")
        count = sum(r.keyspace == keyspace.name and id(r) in stale for r in run.requests)
        if count > 0 and not keyspace.may_be_stale:
            broken.append(f"{keyspace.name} served {count} stale reads")
        lost = sum(lost_writes(run, keyspace, side) for side in SIDES)
        if lost > 0 and (keyspace.is_counter or not keyspace.may_be_stale):
            broken.append(f"{keyspace.name} lost {lost} acknowledged writes")
        if keyspace.is_counter and doubled_increments(run, keyspace) > 0:
            broken.append(f"{keyspace.name} holds increments that nobody sent")
        if not keyspace.is_ap and any(r.is_write for r in served_in_split(run, keyspace, SIDES[0])):
            broken.append(f"{keyspace.name} took a write on the side of the minority")
    return broken
