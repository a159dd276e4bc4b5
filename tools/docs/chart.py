#!/usr/bin/python3
"""Draws the headline ratios of the benchmarks page as an SVG chart, so that the two cannot differ.

usage: chart.py BENCHMARKS.md >CHART.svg"""
import math
import re
import sys
from pathlib import Path

# For each comparison, the first cell of a row on the page and the label of its bar.
GROUPS = {
    "Three nodes against a Valkey primary with two replicas and WAIT": {
        "`replicated-lone`": "SET, 1 client", "`replicated`": "SET, 50 clients", "`replicated16`": "SET, pipelined",
        "`replicated-script`": "a script"},
    "Three nodes against three members of etcd": {
        "`put1`, Redis": "writes, 1 client", "`put64`, Redis": "writes, 64 clients"},
    "One node against Valkey with appendfsync always": {
        "`set1`": "SET", "`set16`": "SET, pipelined", "`rget1`": "GET", "`rget16`": "GET, pipelined"},
    "Three nodes against one Valkey with appendfsync always": {
        "`plain`": "SET", "`limit1`": "a script on one key", "`limitN`": "the same, random keys",
        "`mset`": "MSET of 5 keys", "`mget`": "MGET of 10 keys", "`bullmq`": "BullMQ jobs", "`bee`": "bee-queue jobs",
        "`celery`": "Celery tasks", "`sidekiq`": "Sidekiq jobs"},
}
WIDTH, MIDDLE, PER_DOUBLING, TOP, LINE = 720, 430, 75, 44, 20
TICKS = (0.125, 0.25, 0.5, 1, 2, 4, 8)
FASTER, SLOWER = "#2a7ab8", "#d98324"


def ratio_of(page: str, row: str) -> float:
    found = re.search(rf"^\| {re.escape(row)} \|.*? ([0-9.]+)x \|", page, re.MULTILINE)
    if found is None:
        sys.exit(f"chart: the page has no ratio for {row}")
    if not TICKS[0] <= float(found[1]) <= TICKS[-1]:
        sys.exit(f"chart: the ratio of {row} is off the scale")
    return float(found[1])


def x_of(ratio: float) -> float:
    return MIDDLE + PER_DOUBLING * math.log2(ratio)


def text(x: float, y: int, words: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y}"{" " + attributes if attributes else ""}>{words}</text>'


def box(x: float, y: int, width: float, height: int, color: str) -> str:
    return f'<rect x="{x:.0f}" y="{y}" width="{width:.0f}" height="{height}" fill="{color}"/>'


def bar(y: int, label: str, ratio: float) -> list[str]:
    x, is_faster = x_of(ratio), ratio >= 1
    grid = [box(x_of(tick), y - 14, 1, LINE, "#222" if tick == 1 else "#e4e4e4") for tick in TICKS]
    return grid + [text(28, y, label),
                   box(min(x, MIDDLE), y - 11, abs(x - MIDDLE), 14, FASTER if is_faster else SLOWER),
                   text(x + 5, y, f"{ratio:.2f}x") if is_faster else
                   text(x - 5, y, f"{ratio:.2f}x", 'text-anchor="end"')]


def svg(page: str) -> str:
    title = "kvd's throughput as a multiple of the other system's, on two shared cores"
    parts, y = [text(16, 26, title, 'font-size="16"')], TOP
    for heading, rows in GROUPS.items():
        y += LINE + 4
        parts.append(text(16, y - 4, heading, 'font-weight="bold"'))
        for row, label in rows.items():
            y += LINE
            parts += bar(y, label, ratio_of(page, row))
    parts += [text(x_of(tick), y + LINE + 2, f"{tick:g}x", 'text-anchor="middle"') for tick in TICKS]
    height = y + 2 * LINE
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" '
                      f'height="{height}" font-family="sans-serif" font-size="12" fill="#222">',
                      f"<title>{title}</title>", box(0, 0, WIDTH, height, "#fff"), *parts, "</svg>"])


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    print(svg(Path(sys.argv[1]).read_text()))
