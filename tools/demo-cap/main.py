#!/usr/bin/python3 -B
"""Splits five nodes two against three under the same traffic on a CP and four AP keyspaces, and measures the result.

It runs a cluster of its own in a temporary directory. The exit code is 1 if a keyspace broke its promise.
"""
import argparse
import asyncio
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import measures
import timeline
from measures import Keyspace, Run
from traffic import DEADLINE, FIRST_VALUE, KEYS, NODES, RATE, SIDES, Pool, Traffic

ROOT = Path(__file__).resolve().parents[2]
BUILD = ROOT / os.environ.get("BUILD", "build")
PATIENCE = 30  # seconds to wait for a keyspace to serve, or to converge
SLOPPY = "--mode ap --replicas 3 --sloppy"
LEGEND = f"""\
Sent: requests begun during the split, over {KEYS} keys. Each was served, refused, held until the healing and then
served, or left unknown (no answer in {DEADLINE:g} s, or UNCERTAIN). Stale: reads that missed an acknowledged write.
Conflicts: keys that both sides wrote. Lost: acknowledged writes that are gone although no later write saw them.
Converged: from the healing until all nodes agree on all keys."""
LESSON = """\
R + W > N prevents stale reads only with strict quorums, the default. With --sloppy any two nodes make a quorum, so each
side has its own. Last-write-wins then drops one write of each conflict, while a counter adds up those of both sides."""


class Failure(Exception):
    pass


def command(*words: str | Path) -> str:
    done = subprocess.run(words, capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"{' '.join(map(str, words))}: {done.stderr.strip()}")
    return done.stdout


def cluster(directory: str, *words: str) -> None:
    command(ROOT / "tools/cluster", *words, "--dir", directory)


def kvctl(directory: str, *words: str) -> str:
    return command(BUILD / "kvctl", "--cluster", f"{directory}/cluster.json", "--timeout", f"{PATIENCE}s", *words)


def place(directory: str, partition: int, nodes: list[int], first: int) -> None:
    """Moves the replicas to consecutive nodes, as on a ring."""
    wanted = {NODES[(first + i) % len(NODES)] for i in range(len(nodes))}
    for source, target in zip(set(nodes) - wanted, wanted - set(nodes)):
        kvctl(directory, "partition", "move", str(partition), str(source), str(target))


async def create(directory: str, keyspace: Keyspace) -> None:
    """Spreads the replicas evenly at once, where the coordinator would take its time."""
    print(f"kvctl keyspace create {keyspace.name} {keyspace.options}")
    kvctl(directory, "keyspace", "create", keyspace.name, f"--partition=hash:{len(NODES)}", *keyspace.options.split())
    ranges = json.loads(kvctl(directory, "keyspace", "show", keyspace.name, "-o", "json"))["ranges"]
    await asyncio.gather(*(asyncio.to_thread(place, directory, r["id"], r["nodes"], i) for i, r in enumerate(ranges)))


async def fill(port: int, keyspace: Keyspace) -> None:
    """Gives every key its first value on all replicas, and waits until every node serves the keyspace."""
    give_up = time.monotonic() + PATIENCE
    for node in NODES:
        pool = Pool(port, keyspace.name, node, *["KV.QUORUM all all"] * keyspace.is_ap)
        while await pool.ask(*(f"SET key{i} {FIRST_VALUE}" for i in range(KEYS)), deadline=5) is None:
            if time.monotonic() > give_up:
                raise Failure(f"node {node} does not serve the keyspace {keyspace.name}")
            await asyncio.sleep(0.1)


async def await_convergence(port: int, keyspace: Keyspace) -> None:
    """Reads at R=1, which shows single replicas."""
    pools = [Pool(port, keyspace.name, node, *["KV.QUORUM 1 1"] * keyspace.is_ap) for node in NODES]
    keys, give_up = [f"key{i}" for i in range(KEYS)], time.monotonic() + PATIENCE
    while time.monotonic() < give_up:
        first, *others = await asyncio.gather(*(pool.ask(*(f"GET {key}" for key in keys)) for pool in pools))
        if first is not None and all(other == first for other in others):
            keyspace.converged = time.monotonic()
            return
        await asyncio.sleep(0.1)


async def read_final(port: int, keyspace: Keyspace) -> None:
    """What the keys hold once the last request has ended and every hint has reached its owner."""
    pool, give_up = Pool(port, keyspace.name, 1, *["KV.QUORUM all all"] * keyspace.is_ap), time.monotonic() + PATIENCE
    keys = [f"key{i}" for i in range(KEYS)]
    while (values := await pool.ask(*(f"GET {key}" for key in keys))) is None:
        if time.monotonic() > give_up:
            raise Failure(f"the keyspace {keyspace.name} cannot be read after the healing")
        await asyncio.sleep(0.1)
    keyspace.final = dict(zip(keys, values))


async def await_hints(directory: str) -> None:
    give_up = time.monotonic() + PATIENCE
    while any([json.loads(await asyncio.to_thread(kvctl, directory, "node", "show", str(node)))["ap"]["hints"]
               for node in NODES]):
        if time.monotonic() > give_up:
            raise Failure("hints do not reach their owners after the healing")
        await asyncio.sleep(0.1)


async def experiment(directory: str, port: int, keyspaces: list[Keyspace], seconds: float) -> Run:
    await asyncio.gather(*(create(directory, keyspace) for keyspace in keyspaces))
    await asyncio.gather(*(fill(port, keyspace) for keyspace in keyspaces))
    traffic = Traffic(port, [k.name for k in keyspaces], counters=[k.name for k in keyspaces if k.is_counter])
    start = time.monotonic()
    clients = asyncio.create_task(traffic.run())
    await asyncio.sleep(seconds / 3)
    sides = [",".join(map(str, side)) for side in SIDES]
    print(f"{RATE} requests a second to each keyspace; tools/cluster partition {' '.join(sides)}, for {seconds:g} s")
    await asyncio.to_thread(cluster, directory, "partition", *sides)
    split = time.monotonic()
    await asyncio.sleep(seconds)
    print("tools/cluster heal")
    heal, traffic.write_prefix = time.monotonic(), "later"
    await asyncio.to_thread(cluster, directory, "heal")
    await asyncio.gather(*(await_convergence(port, keyspace) for keyspace in keyspaces))
    await asyncio.sleep(seconds / 3)
    end, traffic.is_over = time.monotonic(), True
    await clients
    await await_hints(directory)
    await asyncio.gather(*(read_final(port, keyspace) for keyspace in keyspaces))
    return Run(keyspaces, traffic.requests, start, split, heal, end)


def measure(port: int, seconds: float) -> Run:
    keyspaces = [
        Keyspace("cp", "CP, 5 replicas", "--replicas 5", is_ap=False, may_be_stale=False),
        Keyspace("ap", "AP, N=3 R=W=1", f"{SLOPPY} --read-quorum 1 --write-quorum 1", is_ap=True, may_be_stale=True),
        Keyspace("sloppy", "AP, N=3 R=W=2 sloppy", SLOPPY, is_ap=True, may_be_stale=True),
        Keyspace("strict", "AP, N=3 R=W=2 (default)", "--mode ap", is_ap=True, may_be_stale=False),
        Keyspace("counter", "AP, N=3 R=W=2 counter", f"{SLOPPY} --conflict counter", is_ap=True, may_be_stale=True,
                 is_counter=True),
    ]
    with tempfile.TemporaryDirectory(prefix="kvd-demo-cap.") as parent:
        directory = f"{parent}/cluster"
        try:
            print(f"starting five nodes on port {port}")
            cluster(directory, "up", "--nodes", str(len(NODES)), "--base-port", str(port))
            return asyncio.run(experiment(directory, port, keyspaces, seconds))
        finally:
            if os.path.exists(f"{directory}/cluster.json"):
                cluster(directory, "wipe", "all")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=10, help="how long the split lasts, 2 to 300 (10)")
    parser.add_argument("--port", type=int, default=7410, help="the first of the nodes' four ports (7410)")
    parser.add_argument("--svg", type=Path, default=BUILD / "demo-cap.svg", help="where the timeline goes")
    options = parser.parse_args()
    if not 2 <= options.seconds <= 300:
        parser.error("--seconds is 2 to 300")
    os.environ.update(KVD_COORDINATOR_ENABLED="false", KVD_COORDINATOR_MOVES="16")  # replicas stay where they are put
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the nodes are stopped
    try:
        run = measure(options.port, options.seconds)
        stale = measures.stale_reads(run)
        print(f"\n{measures.table(run, stale)}\n\n{LEGEND}\n{measures.outside_split_text(run)}\n")
        print(f"{measures.cp_minority_text(run, run.keyspaces[0])}\n{LESSON}\n")
        options.svg.write_text(timeline.svg(run, stale))
    except (Failure, OSError) as failure:
        print(f"demo-cap: {failure}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    print(f"Timeline: {options.svg}")
    broken = measures.broken_promises(run, stale)
    for promise in broken:
        print(f"demo-cap: {promise}", file=sys.stderr)
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
