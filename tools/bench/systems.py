"""Starts and stops the systems that are measured, and reads what their processes have used."""
import contextlib
import json
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any, Callable, Iterable, Iterator, Self

import redis  # type: ignore[import]

ROOT = Path(__file__).resolve().parents[2]
BUILD = ROOT / os.environ.get("BUILD", "build")
VALKEY = subprocess.run(["sh", ROOT / "tools/deps", "valkey"], capture_output=True, text=True).stdout.strip()
KVROCKS = subprocess.run(["sh", ROOT / "tools/deps", "kvrocks"], capture_output=True, text=True).stdout.strip()
FREE_PORTS = [int(os.environ.get("BENCH_PORT", 17400)) + first for first in range(90, -1, -10)]  # ten for each system


class Failure(Exception):
    pass


def setting(name: str, default: float) -> float:
    try:
        return float(os.environ.get(name) or default)
    except ValueError:
        raise Failure(f"{name} is not a number") from None


def run(*words: object, **options: Any) -> str:
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, **options)
    if done.returncode != 0:
        raise Failure(f"{' '.join(done.args)[:300]}: {(done.stderr or done.stdout).strip()[-600:]}")
    return str(done.stdout)


def until(what: str, condition: Callable[[], object], seconds: float = 120, pause: float = 0.02) -> Any:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with contextlib.suppress(redis.ConnectionError, ConnectionError):
            if result := condition():
                return result
        time.sleep(pause)
    raise Failure(f"not in {seconds:g} s: {what}")


def timed(work: Callable[[], object]) -> float:
    start = time.monotonic()
    work()
    return time.monotonic() - start


@contextlib.contextmanager
def background(*words: object, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([str(word) for word in words], stdout=subprocess.DEVNULL, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


class System:
    """Runs inside a `with`. Its data is under BUILD, which must be a real disk."""
    name: str
    pids: list[int]
    tls: list[Path] = []  # certificate and key
    idle_cores = 0.1  # The system counts as idle while it uses less CPU than this.

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as self.stack:
            self.dir = Path(self.stack.enter_context(tempfile.TemporaryDirectory(dir=BUILD, prefix="bench.")))
            self.port = FREE_PORTS.pop()
            self.stack.callback(FREE_PORTS.append, self.port)
            self.start()
            self.stack = self.stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.stack.close()

    def start(self) -> None:
        raise NotImplementedError

    def spawn(self, *words: object) -> int:
        return self.stack.enter_context(background(*words, stderr=subprocess.DEVNULL, cwd=self.dir)).pid

    def connect(self, host: str = "127.0.0.1") -> Any:
        return redis.Redis(host, self.port, socket_timeout=300, ssl=bool(self.tls), ssl_cert_reqs="none")

    def call(self, *words: object) -> Any:
        with self.connect() as client:
            client.response_callbacks.clear()
            return client.execute_command(*words)

    def address(self) -> str:
        """Where a Redis client connects."""
        return f"127.0.0.1:{self.port}"

    def target(self) -> list[object]:
        """The options that point kvbench at it."""
        return ["--addr", self.address()]

    def cpu_seconds(self) -> float:
        """A process's CPU clock is the sum of its threads' schedstat. Ended children count in ticks."""
        ticks = sum(int(n) for pid in self.pids for n in Path(f"/proc/{pid}/stat").read_text().split()[15:17])
        return ticks / os.sysconf("SC_CLK_TCK") + sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def proc(self, file: str, field: str) -> list[int]:
        return [int(re.findall(rf"(?m)^{field}:\s*(\d+)", Path(f"/proc/{pid}/{file}").read_text())[0])
                for pid in self.pids]

    def counters(self) -> dict[str, float]:
        main_ns = sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid in self.pids)
        return {"cpu": self.cpu_seconds(), "main_cpu": main_ns / 1e9}

    def has_child(self) -> bool:
        return any(Path(f"/proc/{pid}/task/{pid}/children").read_text() for pid in self.pids)

    def settle(self, window: float = 0.2) -> None:
        """Waits, for at most 100 windows, until it has done its deferred work and is idle."""
        for _ in range(100):
            before = self.cpu_seconds()
            time.sleep(window)
            if self.cpu_seconds() - before < window * self.idle_cores and not self.has_child():
                return


class Kvd(System):
    """`settings` are those of kvd.yaml, with _ for the dot. The directory `build` holds kvd and kvctl."""

    def __init__(self, nodes: int = 1, tls: list[Path] | None = None, build: Path = BUILD, **settings: object) -> None:
        self.name, self.tls, self.build = "kvd", tls or [], build
        self.hosts = [f"127.0.0.{node + 1}" for node in range(nodes)]
        settings |= zip(("tls_cert", "tls_key"), self.tls)
        self.environment = os.environ | {f"KVD_{name.upper()}": str(value) for name, value in settings.items()}
        self.environment["BUILD"] = str(build)

    def start(self) -> None:
        self.stack.callback(self.cluster, "wipe", "all")
        self.cluster("up", "--nodes", len(self.hosts), "--base-port", self.port, "--timeout", 120)

    def cluster(self, *words: object) -> None:
        run(ROOT / "tools/cluster", *words, "--dir", self.dir / "c", env=self.environment)
        self.pids = [int(file.read_text()) for file in sorted(self.dir.glob("c/node-*/pid"))]

    def kvctl_words(self, *words: object) -> list[object]:
        return [self.build / "kvctl", "--cluster", self.dir / "c/cluster.json", "-q", "--timeout", "5m", *words]

    def kvctl(self, *words: object) -> str:
        return run(*self.kvctl_words(*words))

    def show(self, *words: object) -> Any:
        return json.loads(self.kvctl(*words, "-o", "json"))

    def address(self) -> str:
        """The master that Sentinel names, as the guide advises for applications."""
        if len(self.hosts) == 1:
            return super().address()
        sentinel = redis.Sentinel([(host, self.port + 4) for host in self.hosts], socket_timeout=5,
                                  sentinel_kwargs={"ssl": bool(self.tls), "ssl_cert_reqs": "none"})
        host, port = until("Sentinel names a master", lambda: sentinel.discover_master("mymaster"))
        return f"{host}:{port}"

    def native(self) -> list[object]:
        return ["--protocol", "native", "--key", self.dir / "c/client.key",
                "--addr", ",".join(f"{host}:{self.port + 1}" for host in self.hosts)]

    def checkpoints(self) -> int:
        return int(re.findall(rb"kvd_checkpoints:(\d+)", self.call("INFO", "persistence"))[0])

    def checkpoint(self) -> None:
        before = self.checkpoints()
        self.call("BGSAVE")
        until("a checkpoint", lambda: self.checkpoints() > before, pause=0.003)

    def counters(self) -> dict[str, float]:
        """Elections are the times that a replica missed its leader. Planned transfers do not count."""
        elections = sum(log.read_text().count("role=precandidate") for log in self.dir.glob("c/node-*/log"))
        syncs = sum(self.connect(host).info("persistence")["kvd_log_syncs"] for host in self.hosts)
        return {**super().counters(), "checkpoints": self.checkpoints(), "elections": elections, "syncs": syncs}


class Valkey(System):
    """Syncs each write, unless `options` say otherwise. Replicas have the ports after the primary's."""

    def __init__(self, *options: object, replicas: int = 0, tls: list[Path] | None = None) -> None:
        self.name, self.options, self.replicas, self.tls = "Valkey", options, replicas, tls or []

    def start(self) -> None:
        if not VALKEY:
            raise Failure("Valkey 9.1 is missing; see docs/dev/testing.md")
        self.pids = []
        for port in range(self.port, self.port + self.replicas + 1):
            (self.dir / str(port)).mkdir()
            listen = ["--port", port] if not self.tls else [
                "--port", 0, "--tls-port", port, "--tls-cert-file", self.tls[0], "--tls-key-file", self.tls[1],
                "--tls-auth-clients", "no"]
            self.pids.append(self.spawn(
                VALKEY, "--bind", "127.0.0.1", "--dir", self.dir / str(port), "--save", "", "--appendonly", "yes",
                "--appendfsync", "always", "--repl-diskless-sync-delay", 0, *listen, *self.options,
                *(["--replicaof", "127.0.0.1", self.port] if port != self.port else [])))
        until("Valkey serves", lambda: self.call("INFO", "replication").count(b"state=online") == self.replicas, 30)


class Kvrocks(System):
    """With its defaults, apart from `options`, so it does not sync."""

    def __init__(self, *options: object) -> None:
        self.name, self.options = "Kvrocks", options

    def start(self) -> None:
        if not KVROCKS:
            raise Failure("Kvrocks 2.14 is missing; `make deps-dev` installs it where micromamba exists")
        self.process = self.stack.enter_context(background(
            KVROCKS, "--port", self.port, "--bind", "127.0.0.1", "--dir", self.dir, *self.options,
            stderr=subprocess.DEVNULL, cwd=self.dir))
        self.pids = [self.process.pid]
        until("Kvrocks serves", lambda: self.call("PING"), 30)

    def restart(self, *more_options: object) -> None:
        self.process.terminate()
        self.process.wait()
        self.options += more_options
        self.start()


class Etcd(System):
    """Its quota is above the default, or it would refuse writes before the last round."""

    def __init__(self, members: int = 3) -> None:
        self.name, self.members = "etcd", range(members)

    def start(self) -> None:
        urls = [(f"http://127.0.0.1:{self.port + i}", f"http://127.0.0.1:{self.port + 5 + i}") for i in self.members]
        self.pids = [self.spawn(
            "etcd", "--name", i, "--data-dir", i, "--listen-client-urls", client, "--advertise-client-urls", client,
            "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--quota-backend-bytes", 8 << 30,
            "--initial-cluster", ",".join(f"{k}={url[1]}" for k, url in enumerate(urls)))
            for i, (client, peer) in enumerate(urls)]
        self.target()

    def leaders(self) -> list[str]:
        endpoints = ",".join(f"127.0.0.1:{self.port + i}" for i in self.members)
        status = subprocess.run(["etcdctl", "--endpoints", endpoints, "endpoint", "status", "-w", "simple"],
                                capture_output=True, text=True).stdout
        return [line.split(", ")[0] for line in status.splitlines() if line.split(", ")[4:5] == ["true"]]

    def target(self) -> list[object]:
        return ["--protocol", "etcd", "--addr", until("etcd has a leader", self.leaders, 30)[0]]


def kvbench(*words: object) -> Any:
    """Its report. A run with failed operations has one too."""
    done = subprocess.run([BUILD / "kvbench", "--json", *map(str, words)], capture_output=True, text=True)
    if not done.stdout:
        raise Failure(f"kvbench: {done.stderr.strip()}")
    report = json.loads(done.stdout)
    report["failed"] = sum(report[kind] for kind in ("errors", "refused", "missing", "wrong"))
    return report


def fill(system: System, keys: int, *words: object) -> float:
    """Writes each of kvbench's keys once, and returns the rate."""
    report = kvbench(*system.target(), "--fill", "--keys", keys, "--depth", 16, *words)
    if report["failed"]:
        raise Failure(f"{system.name}: {report['failed']} writes of the fill failed: {report['error_kinds']}")
    return float(report["rate"])


def wrk(seconds: int, *words: object) -> int:
    """The number of requests that 50 connections got answered."""
    report = run("wrk", "-t1", "-c50", f"-d{seconds}s", *words)
    if "Non-2xx" in report or "Socket errors" in report:
        raise Failure(report)
    return int(re.findall(r"(\d+) requests in", report)[0])


def text(value: object) -> str:
    if isinstance(value, tuple):
        return " / ".join(map(text, value))
    return str(value) if not isinstance(value, float) else f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def table(heading: str, rows: Iterable[Iterable[object]]) -> None:
    """Prints a Markdown table. `heading` names the columns, separated by |. A tuple is shown as a / b."""
    cells = [heading.split("|"), *([text(value) for value in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*cells)]
    for row in cells[0], ["-" * width for width in widths], *cells[1:]:
        print("| " + " | ".join(cell.ljust(width) for cell, width in zip(row, widths)) + " |")
    print(flush=True)
