#!/usr/bin/python3
"""Runs the `console` blocks of the Markdown page on stdin, and compares what each command prints with the page.

`...` matches any text in a line, and any number of lines if it stands alone. Spaces between words do not count.
A command must exit with 0, or as its comment says: `# exit code N`. One with `# repeat until` may take some tries.
A command that ends in `<<END` includes the following lines, up to the line `END`.
"""
import re
import subprocess
import sys
import time

PATIENCE = 60  # seconds


def matches(expected, output):
    pattern = "".join(r"(.*\n)*" if line == "..." else ".*".join(map(re.escape, re.split(r" ?\.\.\. ?", line))) + r"\n"
                      for line in expected)
    return re.fullmatch(pattern, "".join(line + "\n" for line in output)) is not None


def lines(text):
    return [" ".join(line.split()) for line in text.splitlines()]


def check(command, expected):
    code = re.search(r"# exit code (\d+)", command)
    give_up = time.monotonic() + (PATIENCE if "# repeat until" in command else 0)
    while True:
        done = subprocess.run(["bash", "-o", "pipefail", "-c", command], stdin=subprocess.DEVNULL, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=PATIENCE)
        if done.returncode == (int(code[1]) if code else 0) and matches(lines(expected), lines(done.stdout)):
            return
        if time.monotonic() > give_up:
            sys.exit(f"$ {command}\nexited with {done.returncode} and printed\n{done.stdout}instead of\n{expected}")
        time.sleep(0.2)


blocks = "".join(re.findall(r"^```console\n(.*?)^```", sys.stdin.read(), re.MULTILINE | re.DOTALL))
steps = [step.split("\n", 1) for step in re.split(r"^\$ ", blocks, flags=re.MULTILINE)[1:]]
if not steps:
    sys.exit("the page has no commands")
for command, expected in steps:
    if command.endswith("<<END"):
        document, expected = expected.split("\nEND\n", 1)
        command += f"\n{document}\nEND"
    check(command, expected)
