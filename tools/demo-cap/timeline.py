"""The picture: for each keyspace and side, what became of the requests that began in each quarter of a second."""
import math
from collections import Counter

from measures import Keyspace, Run, converged_text, row, side_text
from traffic import SIDES, Request

WIDTH, LEFT, RIGHT, TOP = 900, 100, 690, 76
BAND, GAP, HEADING = 30, 4, 30
BLOCK = HEADING + len(SIDES) * (BAND + GAP)  # the height of one keyspace
BUCKET = 0.25  # seconds
LATE = 0.1  # seconds
COLORS = {"served": "#2a7ab8", "served late": "#a9c9e2", "stale read": "#f0b429", "refused": "#c8372d",
          "unknown": "#777"}


def text(x: float, y: float, words: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{" " + attributes if attributes else ""}>{words}</text>'


def box(x: float, y: float, width: float, height: float, color: str) -> str:
    return f'<rect x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" height="{height:.1f}" fill="{color}"/>'


def x_of(run: Run, moment: float) -> float:
    return LEFT + (RIGHT - LEFT) * (moment - run.start) / (run.end - run.start)


def outcome_of(r: Request, stale: set[int]) -> str:
    if not r.served:
        return "refused" if r.refused else "unknown"
    return "stale read" if id(r) in stale else "served late" if r.ended - r.began > LATE else "served"


def band(run: Run, keyspace: Keyspace, side: tuple[int, ...], stale: set[int], top: float) -> list[str]:
    buckets = [Counter[str]() for _ in range(int((run.end - run.start) / BUCKET))]
    for r in run.requests:
        i = int((r.began - run.start) / BUCKET)
        if r.keyspace == keyspace.name and r.node in side and i < len(buckets):
            buckets[i][outcome_of(r, stale)] += 1
    parts = [text(LEFT - 8, top + BAND / 2 + 4, side_text(side), 'text-anchor="end"')]
    width = x_of(run, run.start + BUCKET) - LEFT
    for i, bucket in enumerate(buckets):
        y = top + BAND
        for outcome in (outcome for outcome in COLORS if bucket[outcome] > 0):
            height = BAND * bucket[outcome] / bucket.total()
            y -= height
            parts.append(box(LEFT + i * width, y, width - 1, height, COLORS[outcome]))
    counts = row(run, keyspace, side, stale)
    share = 100 * counts.served / max(1, counts.sent)
    summary = f"{share:.0f} % served, {counts.stale} stale, {counts.lost} lost"
    return parts + [text(RIGHT + 8, top + BAND / 2 + 4, summary)]


def block(run: Run, keyspace: Keyspace, stale: set[int], top: float) -> list[str]:
    parts = [text(16, top + HEADING - 8, keyspace.title, 'font-weight="bold"')]
    for i, side in enumerate(SIDES):
        parts += band(run, keyspace, side, stale, top + HEADING + i * (BAND + GAP))
    if keyspace.converged != math.inf:
        x = x_of(run, keyspace.converged)
        parts += [box(x - 1, top + HEADING - 18, 2, BLOCK - HEADING + 14, "#222"),
                  text(x + 5, top + HEADING - 8, f"converged in {converged_text(run, keyspace)}")]
    return parts


def svg(run: Run, stale: set[int]) -> str:
    bottom = TOP + len(run.keyspaces) * BLOCK
    split, heal, height = x_of(run, run.split), x_of(run, run.heal), bottom + 30
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" '
             f'height="{height}" font-family="sans-serif" font-size="12" fill="#222">',
             "<title>The same traffic on five keyspaces while five nodes are split two against three</title>",
             box(0, 0, WIDTH, height, "#fff"), box(split, TOP - 18, heal - split, bottom - TOP + 20, "#ebebeb"),
             text(16, 26, "Five nodes, split 2 | 3: requests by outcome", 'font-size="16"'),
             text((split + heal) / 2, TOP - 3, "network split", 'text-anchor="middle"'),
             text(RIGHT + 8, TOP - 3, "during the split")]
    for i, (outcome, color) in enumerate(COLORS.items()):
        parts += [box(460 + 88 * i, 16, 11, 11, color), text(475 + 88 * i, 26, outcome)]
    for i, keyspace in enumerate(run.keyspaces):
        parts += block(run, keyspace, stale, TOP + i * BLOCK)
    for second in range(0, int(run.end - run.start) + 1, 2):
        parts.append(text(x_of(run, run.start + second), bottom + 16, f"{second} s", 'text-anchor="middle"'))
    return "\n".join(parts + ["</svg>\n"])
