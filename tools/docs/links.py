#!/usr/bin/python3
"""Checks that the links of Markdown pages lead to files and headings that exist. usage: links.py PAGE.."""
import functools
import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

LINK = re.compile(r"\]\(([^)\s]+)\)")
HEADING = re.compile(r"#+ +(.*)")


def prose(page: Path) -> Iterator[tuple[int, str]]:
    """The numbered lines outside code blocks."""
    in_code = False
    for number, line in enumerate(page.read_text(encoding="utf-8").splitlines(), 1):
        if line.lstrip().startswith("```"):
            in_code = not in_code
        elif not in_code:
            yield number, line


@functools.cache
def anchors(page: Path) -> set[str]:
    """GitHub's anchors: lower case, no punctuation, hyphens for spaces, and a number after a repeated one."""
    seen: Counter[str] = Counter()
    for _, line in prose(page):
        if heading := HEADING.match(line):
            seen[re.sub(r"[^\w -]", "", LINK.sub("", heading[1]).strip().lower()).replace(" ", "-")] += 1
    return {f"{name}-{i}" if i else name for name, count in seen.items() for i in range(count)}


def dead_links(page: Path) -> Iterator[str]:
    for number, line in prose(page):
        for link in LINK.findall(re.sub(r"`[^`]*`", "", line)):
            if re.match(r"[a-z]+:", link):
                continue
            path, _, anchor = link.partition("#")
            target = page.parent / path if path else page
            if not target.exists():
                yield f"{page}:{number}: {link}: no such file"
            elif anchor and target.suffix == ".md" and anchor not in anchors(target):
                yield f"{page}:{number}: {link}: no such heading"


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    problems = [problem for name in sys.argv[1:] for problem in dead_links(Path(name))]
    sys.exit("\n".join(problems) if problems else 0)
