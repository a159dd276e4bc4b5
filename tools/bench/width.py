"""The row `width`: the CPU time of one kvd node and of Valkey, for every shape of shapes.txt and every entrance.

A shape is timed on fresh keys, and on keys that a checkpoint has written. Up to CLIENTS clients send CLIENTS * DEPTH
of it at a time, or fewer if it is slow. A cell ends once the server has used CELL_SECONDS of CPU. The checkpoint
that follows is not counted. SHAPE=regex selects by name, as in SHAPE='^ZADD.*large' or SHAPE=entrance.
ELEMENTS (5,000) scales the large keys.
"""
import contextlib
import itertools
import os
import re
import socket
import ssl
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Callable, Iterable, Iterator

import shapes
from shapes import BLOCKING, KEY, Size, encode
from systems import Failure, Kvd, System, Valkey, fill, kvbench, run, setting, table, wrk

CLIENTS, DEPTH, CELL_SECONDS = 16, 16, setting("CELL_SECONDS", 0.04)
SIZES = shapes.SMALL, shapes.large(int(setting("ELEMENTS", 5000)))
Result = tuple[str, float, float]  # a name, and the microseconds of kvd and of Valkey


class Clients:
    def __init__(self, system: System) -> None:
        self.system = system
        self.sockets = [socket.create_connection(("127.0.0.1", system.port), 120) for _ in range(CLIENTS)]
        for connection in self.sockets:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if system.tls:
            context = ssl.create_default_context(cafile=system.tls[0])
            context.set_ecdh_curve("prime256v1")  # The two servers' builds of OpenSSL may prefer different groups.
            self.sockets = [context.wrap_socket(plain, server_hostname="localhost") for plain in self.sockets]

    def close(self) -> None:
        for connection in self.sockets:
            connection.close()

    def send(self, pipelines: list[bytes]) -> None:
        try:
            shapes.exchange(self.sockets, pipelines)
        except shapes.Failure as failure:
            raise Failure(f"{self.system.name}: {failure}") from None

    def cell(self, operation: Callable[[int], bytes], keys: int, largest: int) -> float:
        """Microseconds for each operation. Rounds grow while they are short, and the first two only warm up."""
        width = min(CLIENTS, keys)  # a key belongs to one client
        self.system.settle(0.005)
        count, done, rounds = 1, 0, list[tuple[int, float]]()
        end = time.monotonic() + 50 * CELL_SECONDS
        while len(rounds) < 3 or (sum(seconds for _, seconds in rounds[2:]) < CELL_SECONDS and time.monotonic() < end):
            operations = [operation(n) for n in range(done, done + count)]
            pipelines = [b"".join(operations[client::width]) for client in range(min(width, count))]
            before = self.system.cpu_seconds()
            self.send(pipelines)
            rounds.append((count, self.system.cpu_seconds() - before))
            done += count
            if rounds[-1][1] < CELL_SECONDS / 8:
                count = min(count * 4, largest)
        full = [seconds for size, seconds in rounds[2:] if size == rounds[-1][0]]
        return 1e6 * statistics.mean(full) / rounds[-1][0]


def operation_of(form: str, size: Size, system: System) -> Callable[[int], bytes]:
    return shapes.operation_of(form, size, lambda key: bytes(system.call("DUMP", key)))


def commands(kvd: Kvd, valkey: Valkey, wanted: Callable[[str], object]) -> Iterator[Result]:
    forms, named = shapes.read_shapes()
    if missing := {name.decode().upper() for name in kvd.call("COMMAND", "LIST") if b"|" not in name} - named:
        raise Failure(f"shapes.txt has no shape for {', '.join(sorted(missing))}")

    def measure(system: System, form: str, size: Size, is_checkpointed: bool = False) -> float:
        with contextlib.closing(Clients(system)) as clients:
            clients.send([encode([["FLUSHDB", "SYNC"]])])
            if system is kvd:  # or the deleted rows of the last shape would slow this one
                kvd.checkpoint()
            clients.send([shapes.creation_of(form, size)])
            if is_checkpointed:
                kvd.checkpoint()
            is_bulky = size.name == "large" and re.search(r"\{(value|dump)\}", form)
            largest = min(CLIENTS, size.keys) if BLOCKING.match(form) else CLIENTS * (1 if is_bulky else DEPTH)
            return clients.cell(operation_of(form, size, system), size.keys, largest)

    for system in kvd, valkey:
        with contextlib.closing(Clients(system)) as clients:
            clients.send([shapes.preparation()])
    for form in forms:
        for size in SIZES if KEY.search(form) else SIZES[:1]:
            states = [f", {size.name}, fresh", f", {size.name}, checkpointed"] if KEY.search(form) else [""]
            if names := [form[:70] + state for state in states if wanted(form + state)]:
                try:
                    theirs = measure(valkey, form, size)
                    for name in names:
                        yield name, measure(kvd, form, size, name.endswith("checkpointed")), theirs
                except Failure as failure:
                    raise Failure(f"{names[0]}: {failure}") from None


def entrances(kvd: Kvd, valkey: Valkey, wanted: Callable[[str], object]) -> Iterator[Result]:
    """Each beside the nearest thing that Valkey has. A work returns how many operations or keys it handled."""
    keys, url = int(setting("KEYS", 100000)), f"http://127.0.0.1:{kvd.port + 3}/v1/kv/default/key:000000000000"
    (kvd.dir / "put.lua").write_text('wrk.method = "PUT"; wrk.body = string.rep("x", 100)')

    def load(target: list[object], mix: str) -> Callable[[], int]:
        return lambda: int(kvbench(*target, "--keys", keys, "--mix", mix, "--warmup", 0, "--seconds", 1)["answered"])

    def times(count: int, *words: object) -> Callable[[], int]:
        return lambda: len([run(*words) for _ in range(count)])

    def bulk(*words: object) -> Callable[[], int]:
        return lambda: keys * times(1, *words)()
    cli, ctl = ["redis-cli", "-p", valkey.port], kvd.kvctl_words
    file, backup = kvd.dir / "keys.tsv", kvd.dir / "backup"
    get, put = load(valkey.target(), "read=100"), load(valkey.target(), "write=100")
    pairs = {"Redis GET": (load(kvd.target(), "read=100"), get), "Redis SET": (load(kvd.target(), "write=100"), put),
             "libkv get": (load(kvd.native(), "read=100"), get), "libkv put": (load(kvd.native(), "write=100"), put),
             "HTTP GET": (lambda: wrk(1, url), get), "HTTP PUT": (lambda: wrk(1, "-s", kvd.dir / "put.lua", url), put),
             "kvctl put": (times(30, *ctl("put", "k", "v")), times(30, *cli, "SET", "k", "v")),
             "kvctl get": (times(30, *ctl("get", "key:000000000000")), times(30, *cli, "GET", "key:000000000000")),
             "export; import": (bulk(*ctl("export", file)), bulk(*cli, "SAVE")),
             "import": (bulk(*ctl("import", file)), lambda: keys if fill(valkey, keys) else 0),
             "backup; restore": (bulk(*ctl("backup", "create", backup)), bulk(*cli, "SAVE")),
             "restore": (bulk(*ctl("backup", "restore", backup, "--keyspace", "default", "--as", "copy")),
                         bulk(*cli, "DEBUG", "RELOAD", "NOSAVE"))}

    def cost(system: System, work: Callable[[], int]) -> float:
        system.settle()
        before, count = system.cpu_seconds(), work()
        system.settle(0.05)
        return 1e6 * (system.cpu_seconds() - before) / count
    if chosen := [name for name in pairs if wanted(f"entrance {name}")]:  # "a; b" also runs for b, which needs it
        for system in kvd, valkey:
            system.call("FLUSHDB", "SYNC")
            fill(system, keys)
        for name in chosen:
            yield f"entrance {name.split(';')[0]}", cost(kvd, pairs[name][0]), cost(valkey, pairs[name][1])


def tls(directory: Path, wanted: Callable[[str], object]) -> Iterator[Result]:
    files = [directory / "cert.pem", directory / "key.pem"]
    if not wanted("entrance TLS"):
        return
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", 30,
        "-subj", "/CN=localhost", "-out", files[0], "-keyout", files[1])

    def costs(system: System) -> Iterator[float]:
        system.settle()
        before = system.cpu_seconds()
        with contextlib.closing(Clients(system)) as clients:
            yield 1e6 * (system.cpu_seconds() - before) / CLIENTS
            for size, form in itertools.product(SIZES, ("SET {string} {value}", "GET {string}")):
                yield clients.cell(operation_of(form, size, system), size.keys, CLIENTS)
    with Kvd(tls=files) as kvd, Valkey(tls=files) as valkey:
        names = "handshake", "SET, small", "GET, small", "SET, large", "GET, large"
        yield from zip((f"entrance TLS {name}" for name in names), list(costs(kvd)), list(costs(valkey)))


def width() -> tuple[float, float]:
    """Prints the table. Returns the geometric mean of the ratios, and the worst."""
    wanted, results = re.compile(os.environ.get("SHAPE", ""), re.IGNORECASE).search, []

    def collect(measured: Iterable[Result]) -> None:
        for name, ours, theirs in measured:
            results.append((ours / theirs, name, ours, theirs))
            print(f"{ours / theirs:7.2f} {ours:9.1f} {theirs:9.1f}  {name}", file=sys.stderr)
    with Kvd() as kvd, Valkey("--enable-debug-command", "local") as valkey:
        collect(itertools.chain(commands(kvd, valkey, wanted), entrances(kvd, valkey, wanted)))
    with tempfile.TemporaryDirectory() as directory:
        collect(tls(Path(directory), wanted))
    if not results:
        raise Failure("SHAPE matches no shape")
    results.sort(reverse=True)
    table("ratio|shape|kvd, us|Valkey, us", results)
    mean = statistics.geometric_mean(result[0] for result in results)
    print(f"{len(results)} shapes: geometric mean {mean:.2f}, worst {results[0][0]:.1f}")
    return mean, results[0][0]
