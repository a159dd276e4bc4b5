#!/usr/bin/python3
"""Runs the workload from which `make deb` takes kvd's profile. usage: train.py DIRECTORY

DIRECTORY holds an instrumented kvd, and kvctl and kvbench. The workload runs on one node and then on three. It has a
fixed number of operations, uses only loopback and a temporary directory, and fails after SECONDS_MAX. Every command
takes part, because a compiler optimizes code that never ran for size. TRAINING_PORT is the first of six ports;
by default the kernel proposes them.
"""
import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path.append(str(ROOT / "tools/bench"))
import shapes  # noqa: E402

SECONDS_MAX, PORTS, PORT_ATTEMPTS, CLIENTS, KEYS = 600, 6, 20, 4, 20000
HOSTS = "127.0.0.1", "127.0.0.2", "127.0.0.3"
SMALL, LARGE = shapes.Size("small", 16, 10, shapes.text(100), 1000, 1000), shapes.large(400)


def free_ports() -> int:
    """Returns the first of PORTS consecutive ports that are free on all HOSTS."""
    for _ in range(PORT_ATTEMPTS):
        with contextlib.suppress(OSError, OverflowError), contextlib.ExitStack() as stack:
            with socket.create_server((HOSTS[0], int(os.environ.get("TRAINING_PORT", 0)))) as proposal:
                first = int(proposal.getsockname()[1])
            for host in HOSTS:
                for port in range(first, first + PORTS):
                    stack.enter_context(socket.create_server((host, port)))
            return first
    raise shapes.Failure(f"found no {PORTS} free ports in a row")


class Cluster:
    def __init__(self, programs: Path, directory: Path) -> None:
        self.programs, self.directory, self.port = programs, directory, free_ports()

    def run(self, *words: object) -> None:
        """The caller's KVD_ variables are left out, since they could name another cluster or its data."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("KVD_")}
        done = subprocess.run([str(word) for word in words], env=environment | {"BUILD": str(self.programs)},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode != 0:
            raise shapes.Failure(f"{' '.join(done.args)}: {(done.stderr or done.stdout).strip()[-600:]}")

    def control(self, *words: object) -> None:
        self.run(ROOT / "tools/cluster", *words, "--dir", self.directory / "cluster", "--timeout", 120)

    def kvctl(self, *words: object) -> None:
        self.run(self.programs / "kvctl", "--cluster", self.directory / "cluster/cluster.json", "-q", "--timeout", "2m",
                 *words)

    def kvbench(self, *words: object, port_offset: int = 0) -> None:
        self.run(self.programs / "kvbench", "--addr", f"{HOSTS[0]}:{self.port + port_offset}", "--keys", KEYS,
                 "--timeout", "60s", *words)


def send_plain_load(cluster: Cluster) -> None:
    """GET and SET get most of the operations, as in most applications."""
    mixed = "--warmup", 0, "--mix", "read=50,write=50"
    cluster.kvbench("--fill", "--depth", 16)
    cluster.kvbench(*mixed, "--ops", 1000, "--clients", 1)
    cluster.kvbench(*mixed, "--ops", 30000)
    cluster.kvbench(*mixed, "--ops", 200000, "--depth", 16)
    cluster.kvbench(*mixed, "--ops", 30000, "--protocol", "native", "--key", cluster.directory / "cluster/client.key",
                    port_offset=1)
    cluster.kvbench("--warmup", 0, "--ops", 5000, "--pairs")
    cluster.kvctl("export", cluster.directory / "keys.tsv")
    cluster.kvctl("import", cluster.directory / "keys.tsv")
    cluster.kvctl("backup", "create", cluster.directory / "backup")
    cluster.kvctl("backup", "restore", cluster.directory / "backup", "--keyspace", "default", "--as", "copy")


def send_shapes(cluster: Cluster, sizes: list[shapes.Size]) -> None:
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection((HOSTS[0], cluster.port))) for _ in range(CLIENTS)]

        def dump(key: str) -> bytes:
            sockets[0].sendall(shapes.encode([["DUMP", key]]))
            with sockets[0].makefile("rb") as reply:
                return reply.read(int(reply.readline()[1:]) + 2)[:-2]
        shapes.exchange(sockets, [shapes.preparation()])
        for number, form in enumerate(shapes.read_shapes()[0]):
            for size in sizes if shapes.KEY.search(form) else sizes[:1]:
                checkpoint = shapes.encode([["BGSAVE"]] if number % 8 == 0 else [])
                shapes.exchange(sockets, [shapes.encode([["FLUSHDB"]]) + shapes.creation_of(form, size) + checkpoint])
                operation, width = shapes.operation_of(form, size, dump), min(CLIENTS, size.keys)
                operations = [operation(n) for n in range(8 * size.keys)]
                shapes.exchange(sockets, [b"".join(operations[client::width]) for client in range(width)])


def train(programs: Path, nodes: int) -> None:
    with tempfile.TemporaryDirectory(prefix="kvd-training.") as directory:
        cluster = Cluster(programs, Path(directory))
        try:
            cluster.control("up", "--nodes", nodes, "--base-port", cluster.port)
            send_plain_load(cluster)
            send_shapes(cluster, [SMALL, LARGE] if nodes == 1 else [SMALL])
        finally:
            cluster.control("down")  # A node writes its profile when it exits.


def stop(number: int, _: object) -> None:
    raise shapes.Failure(f"it took over {SECONDS_MAX} s" if number == signal.SIGALRM else "it was interrupted")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: train.py DIRECTORY")
    for number in signal.SIGALRM, signal.SIGTERM, signal.SIGINT, signal.SIGHUP:
        signal.signal(number, stop)
    signal.alarm(SECONDS_MAX)
    try:
        for nodes in 1, 3:
            train(Path(sys.argv[1]).resolve(), nodes)
    except (shapes.Failure, OSError, ValueError) as failure:
        sys.exit(f"the training run failed: {failure}\nnext: make deb PGO= builds the package without a profile")


if __name__ == "__main__":
    main()
