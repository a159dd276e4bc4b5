#!/usr/bin/python3
"""Prints a template with the values of limits filled in from the C sources. usage: limits.py TEMPLATE FOLDER..

{{NAME}} is an enumerator, a constexpr, a macro or a row of SERVER_LIMITS. {{FILE:NAME}} says which, if several files
define it; FILE is the end of the path. The name gives the unit.
{{a.b}} is a setting, and is shown with its default.
Most limits are private to one .c file, so no program could include them all.
"""
import ast
import operator
import re
import sys
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

DEFINITIONS = (
    re.compile(r"[{,]\s*([A-Z][A-Z0-9_]*) = ([^,;{}]+)(?=[,}])"),
    re.compile(r"^constexpr \w+ ([A-Z][A-Z0-9_]*) = ([^,;{}]+);", re.MULTILINE),
    re.compile(r"^#define ([A-Z][A-Z0-9_]*) +(.+)$", re.MULTILINE),
    re.compile(r"\bX\(([a-z_]+), ([^,\"]+), [^,\"]+, \""),
)
SETTING = re.compile(r"\bX\(\w+, \"([a-z_.]+)\", [A-Z]+, \"([^\"]*)\"")
OPERATORS: dict[type, Callable[[int, int], int]] = {
    ast.Add: operator.add, ast.Sub: operator.sub, ast.Mult: operator.mul, ast.Div: operator.floordiv,
    ast.LShift: operator.lshift,
}
UNITS = {
    "BYTES": ((1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")),
    "MS": ((86400000, "d"), (3600000, "h"), (60000, "min"), (1000, "s"), (1, "ms")),
    "SECONDS": ((1, "s"),),
    "DAYS": ((1, "d"),),
}


class Sources:
    def __init__(self, folders: list[str]) -> None:
        self.constants: defaultdict[str, list[tuple[str, str]]] = defaultdict(list)  # name: [(path, expression)]
        self.settings: dict[str, str] = {}
        for path in (path for folder in folders for path in Path(folder).rglob("*.[ch]")):
            text = re.sub(r"/\*.*?\*/", "", path.read_text(encoding="utf-8"), flags=re.DOTALL)
            self.settings.update(SETTING.findall(text))
            for name, expression in (found for pattern in DEFINITIONS for found in pattern.findall(text)):
                self.constants[name].append((str(path), expression))

    def value(self, name: str, file: str = "") -> int:
        found = [expression for path, expression in self.constants[name] if path.endswith(file)]
        if len(found) != 1:
            raise ValueError(f"{name} has {len(found)} definitions")
        return self.evaluate(ast.parse(f"({found[0].replace('UINT64_C', '')})", mode="eval").body)

    def evaluate(self, node: ast.expr) -> int:
        if isinstance(node, ast.Constant) and isinstance(node.value, int):
            return node.value
        if isinstance(node, ast.Name):
            return self.value(node.id)
        if isinstance(node, ast.BinOp) and type(node.op) in OPERATORS:
            return OPERATORS[type(node.op)](self.evaluate(node.left), self.evaluate(node.right))
        raise ValueError(f"cannot evaluate {ast.unparse(node)}")

    def text(self, placeholder: str) -> str:
        if placeholder in self.settings:
            default = re.sub(r"^(\d+)", lambda digits: f"{int(digits[1]):,} ", self.settings[placeholder])
            return f"`{placeholder}` ({default.strip()})"
        file, _, name = placeholder.rpartition(":")
        value = self.value(name, file)
        units = next((UNITS[word] for word in name.upper().split("_") if word in UNITS), ((1, ""),))
        return next(f"{value // size:,} {unit}".strip() for size, unit in units if value % size == 0)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    sources = Sources(sys.argv[2:])
    template = Path(sys.argv[1]).read_text(encoding="utf-8")
    try:
        sys.stdout.write(re.sub(r"\{\{(.*?)\}\}", lambda found: sources.text(found[1]), template))
    except (ValueError, SyntaxError) as error:
        sys.exit(f"{sys.argv[1]}: {error}")
