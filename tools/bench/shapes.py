"""Turns the shapes of shapes.txt into commands, for the row `width` and for the training run of `make deb`.

The package is built without Python's Redis client, so this module uses only the standard library.
"""
import functools
import hashlib
import itertools
import random
import re
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import Callable, Iterable, Sequence

SCRIPTS = {"sha": "return redis.call('incr', KEYS[1])", "sha_ro": "return redis.call('get', KEYS[1])"}
LIBRARY = """#!lua name=bench
redis.register_function('count', function(keys) return redis.call('incr', keys[1]) end)
redis.register_function{function_name='peek', flags={'no-writes'},
                        callback=function(keys) return redis.call('get', keys[1]) end}"""
KEY = re.compile(r"\{(string|bitmap|hash|timed|list|set|zset|lex|stream|geo|hll|keys)2?\}")
BLOCKING = re.compile(r"B[LRZ]")  # no client pipelines these
Command = Sequence[object]


class Failure(Exception):
    pass


@dataclass(frozen=True)
class Size:
    name: str
    keys: int
    elements: int
    value: bytes
    bitmap_bytes: int
    keyspace: int


def text(size: int) -> bytes:
    return random.Random(1).randbytes(size // 2).hex().encode()


def large(elements: int) -> Size:
    """Strings, bitmaps and the keyspace grow with the elements. At 5,000 they are 256 KiB, 1 MiB and 100,000 keys."""
    return Size("large", 2, elements, text((256 << 10) * elements // 5000), (1 << 20) * elements // 5000, 20 * elements)


SMALL = Size("small", 256, 10, text(100), 1000, 1000)


def element(size: Size, key: int, position: int) -> str:
    """Neighbouring keys share half of their elements."""
    return f"element:{position + (size.elements if key % 2 and position % 2 else 0)}"


def creation(kind: str, size: Size, key: int) -> list[Command]:
    name, chance = f"{kind}:{key}", random.Random(key)
    names = [element(size, key, position) for position in range(size.elements)]

    def each(words: Callable[[int, str], Command]) -> Command:
        return [word for position, member in enumerate(names) for word in words(position, member)]
    makers: dict[str, Callable[[], list[Command]]] = {
        "string": lambda: [["SET", name, size.value]],
        "bitmap": lambda: [["SET", name, text(size.bitmap_bytes)]],
        "hash": lambda: [["HSET", name, *each(lambda i, e: [e, i])]],
        "timed": lambda: [*makers["hash"](), ["HEXPIRE", name, 1000, "FIELDS", len(names), *names]],
        "list": lambda: [["RPUSH", name, *names]],
        "set": lambda: [["SADD", name, *names]],
        "zset": lambda: [["ZADD", name, *each(lambda i, e: [f"{i}.37", e])]],
        "lex": lambda: [["ZADD", name, *each(lambda i, e: [0, e])]],
        "geo": lambda: [["GEOADD", name, *each(lambda i, e: [13 + chance.random(), 38 + chance.random(), e])]],
        "hll": lambda: [["PFADD", name, *names]],
        "stream": lambda: [*[["XADD", name, f"{i}-1", "field", e] for i, e in enumerate(names)],
                           ["XGROUP", "CREATE", name, "group", 0],
                           ["XREADGROUP", "GROUP", "group", "reader", "STREAMS", name, ">"]],
        "keys": lambda: [["MSET", *(word for i in range(first, first + 500) for word in (f"key:{i}", "value"))]
                         for first in range(0, size.keyspace if key == 0 else 0, 500)]}
    return makers[kind]()


def encode(commands: Iterable[Command]) -> bytes:
    parts = []
    for command in commands:
        words = [word if isinstance(word, bytes) else str(word).encode() for word in command]
        parts += [b"*%d\r\n" % len(words), *(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)]
    return b"".join(parts)


def creation_of(form: str, size: Size) -> bytes:
    """Returns the commands that create the keys of a shape."""
    kinds = KEY.findall(form)[:1]
    return b"".join(encoded_creation(kind, size) for kind in kinds)


@functools.cache
def encoded_creation(kind: str, size: Size) -> bytes:
    return encode(command for key in range(size.keys) for command in creation(kind, size, key))


def preparation() -> bytes:
    """Returns the commands that load the scripts and functions of the shapes."""
    return encode([["FUNCTION", "LOAD", "REPLACE", LIBRARY], *(["SCRIPT", "LOAD", code] for code in SCRIPTS.values())])


def exchange(sockets: Sequence[socket.socket], pipelines: Sequence[bytes]) -> None:
    """Sends each pipeline on its own socket, and raises Failure at an error reply.

    The replies are not parsed: an ECHO marks the end of each pipeline.
    """
    end = b"end of the pipeline"
    for connection, pipeline in zip(sockets, pipelines):
        connection.sendall(pipeline + encode([["ECHO", end]]))
    for connection in sockets[:len(pipelines)]:
        tail = b"\r\n"
        while not tail.endswith(end + b"\r\n"):
            if not (received := connection.recv(1 << 20)):
                raise Failure("the server closed a connection")
            tail = tail[-64:] + received
            if error := re.search(rb"\r\n-[A-Z]{3,} [^\r]*", tail):
                raise Failure(error[0].strip().decode(errors="replace"))


def operation_of(form: str, size: Size, dump: Callable[[str], bytes]) -> Callable[[int], bytes]:
    """Returns a function that encodes the nth operation of a shape. `dump` must return the DUMP of a key."""
    kind = (KEY.findall(form) or ["string"])[0]
    whole: dict[str, Command] = {"{keys}": [], "{value}": [size.value]}
    whole |= {f"{{{name}}}": [hashlib.sha1(script.encode()).hexdigest()] for name, script in SCRIPTS.items()}
    if "{dump}" in form:
        whole["{dump}"] = [dump(f"{kind}:0")]
    commands = [command.split() for command in form.split(" ; ")]
    made: dict[int, bytes] = {}

    def operation(n: int) -> bytes:
        n = n if "{n}" in form else n % 1024
        if n not in made:
            key, position = n % size.keys, (n * 7919 + n // size.keys) % size.elements
            parts = {"key": f"{kind}:{key}", kind: f"{kind}:{key}", f"{kind}2": f"{kind}:{key ^ 1}", "n": n,
                     "new": f"new:{key}", "i": position, "e": element(size, key, position)}
            if "{ten}" in form:
                whole["{ten}"] = [element(size, key, (position + 491 * i) % size.elements) for i in range(10)]
            made[n] = encode([word for pattern in command for word in (
                whole[pattern] if pattern in whole else
                [re.sub(r"\{(\w+)\}", lambda m: str(parts[m[1]]), pattern) if "{" in pattern else pattern])]
                for command in commands)
        return made[n]
    return operation


def read_shapes() -> tuple[list[str], set[str]]:
    """The shapes, and all commands that the file accounts for."""
    lines = [line.split() for line in Path(__file__).with_name("shapes.txt").read_text().splitlines()
             if line and line[0] != "#"]
    forms = [" ".join(words) for line in lines if line[0] != "untimed"
             for words in itertools.product(*(word.split("|") for word in line))]
    named = {command.split()[0] for form in forms for command in form.split(" ; ")}
    return forms, named.union(*(line[1:] for line in lines if line[0] == "untimed"))
