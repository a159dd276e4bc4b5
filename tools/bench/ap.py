"""The row `ap`: rates of AP keyspaces, hints on the side of a split that has no owners, and the cost of repairs."""
import time
from typing import Callable

from systems import Kvd, fill, kvbench, setting, table, timed, until

AP = "--partition", "hash:8", "--mode", "ap", "--sloppy"


def rates() -> None:
    with Kvd(3) as kvd:
        kvd.kvctl("keyspace", "create", "cp", "--partition", "hash:8")
        kvd.kvctl("keyspace", "create", "ap", *AP)
        rows = {"CP put": "cp", "AP put, W=2": "ap", "CP get": "cp --mix read=100",
                "AP get, R=1": "ap --mix read=100 --read-quorum 1", "AP get, R=2": "ap --mix read=100"}
        reports = [kvbench(*kvd.native(), "--clients", 256, "--seconds", setting("SECONDS_PER_CELL", 3), "--keyspace",
                           *options.split()) for options in rows.values()]
        table("row|ops/s|errors", ([name, report["rate"], report["errors"]] for name, report in zip(rows, reports)))


def split() -> None:
    with Kvd(5, coordinator_enabled="false") as kvd:  # so that nodes 4 and 5 get no replica
        def work(node: int) -> dict[str, int]:
            return dict(kvd.show("node", "show", node)["ap"])

        def write(part: int) -> list[object]:
            rate = fill(kvd, int(setting("KEYS", 100000)) // 4, "--addr", f"127.0.0.4:{kvd.port}", "--keyspace", "ap",
                        "--prefix", f"{part}:")
            return [rate, work(4)["hints"], kvd.proc("status", "RssAnon")[3] // 1024]

        def count(host: str) -> object:
            client = kvd.connect(host).client()
            return [client.execute_command(command) for command in ("SELECT ap", "KV.QUORUM 1 1", "DBSIZE")][-1]
        kvd.kvctl("keyspace", "create", "ap", *AP, "--replicas", 3)
        kvd.cluster("partition", "1,2,3", "4,5")
        time.sleep(1)
        table("writes a second|hints on node 4|its RssAnon, MiB", map(write, range(4)))
        healed = time.monotonic()
        kvd.cluster("heal")
        until("no hints", lambda: not any(w["hints"] + w["pending"] for w in map(work, range(1, 6))), 600, 0.1)
        table("from healing to no hints, s|keys on each owner",
              [[time.monotonic() - healed, tuple(map(count, kvd.hosts[:3]))]])


def repair() -> None:
    with Kvd(3, ap_repair="24h") as kvd:
        def cost(what: str, work: Callable[[], object]) -> list[object]:
            before, seconds = kvd.cpu_seconds(), timed(work)
            return [what, kvd.cpu_seconds() - before, seconds]

        def flap(missed: int) -> None:
            kvd.cluster("partition", "1,2", 3)
            time.sleep(1)
            if missed:
                fill(kvd, missed, "--addr", f"127.0.0.1:{kvd.port}", "--keyspace", "ap", "--prefix", "new:")
            kvd.cluster("heal")
            time.sleep(2)
        kvd.kvctl("keyspace", "create", "ap", *AP)
        fill(kvd, int(setting("KEYS", 1000000)), "--keyspace", "ap")
        kvd.kvctl("repair", "ap", "--full")
        time.sleep(setting("WARMUP", 45))  # after a bulk load, the nodes hash their rows in the background
        table("what|CPU, s|time, s", [
            cost("idling", lambda: time.sleep(3)),
            cost("kvctl repair --full", lambda: kvd.kvctl("repair", "ap", "--full")),
            cost("kvctl repair", lambda: kvd.kvctl("repair", "ap")),
            cost("a node is cut off for 1 s", lambda: flap(0)), cost("the same, with 100 writes", lambda: flap(100))])


def ap() -> None:
    rates()
    split()
    repair()
