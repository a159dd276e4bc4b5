"""The faults and measurements of mixed.sh. usage: mixed.py SECONDS"""
import collections
import concurrent.futures
import json
import os
import random
import re
import statistics
import subprocess
import sys
import threading
import time

from mixed_clients import HOME, NODES, PORT, Backups, Carts, Feed, Ledger, Sessions, kvctl

SECONDS = int(sys.argv[1])
APPS = os.environ["MIXED_APPS"]
FLAT_FROM_SECONDS = 1200
GROWTH_MAX = 1.25  # of the whole figure, from the second quarter to the last
SURVIVOR = 1  # is never killed, since a restart hides a leak
has_ended = threading.Event()


def run(*words):
    return subprocess.run(list(map(str, words)), check=True, stdout=subprocess.PIPE, text=True, timeout=120).stdout


def cluster(*words):
    run("env", f"BUILD={os.environ['B']}", "tools/cluster", *words, "--dir", f"{HOME}/c", "--timeout", 100)


def replicas_on(node):
    rows = map(json.loads, kvctl("node", "list", "--timeout", "1m", "-o", "json").stdout.splitlines())
    return next(row["replicas"] for row in rows if row["id"] == node)


class Faults:
    pause = 3

    def __init__(self):
        self.random, self.done = random.Random(os.environ.get("TEST_SEED", "1")), collections.Counter()
        self.kinds = [self.kill, self.slow_link, self.drain, self.reshape]
        self.steps = 0

    def kill(self, node):
        node = node if node != SURVIVOR else 2
        cluster("kill", node)
        has_ended.wait(self.random.uniform(0, 8))
        cluster("start", node)
        return True

    def slow_link(self, node):
        run(*"tc qdisc add dev lo root handle 1: htb".split())
        run(*"tc class add dev lo parent 1: classid 1:1 htb rate 10mbit quantum 60000".split())
        run(*"tc qdisc add dev lo parent 1:1 bfifo limit 90000".split())
        for side in ("src", "dst"):
            for port in ("sport", "dport"):
                run(*f"tc filter add dev lo parent 1: protocol ip u32 match ip {side} 127.0.0.{node} "
                     f"match ip {port} {PORT + 1} 0xffff flowid 1:1".split())
        has_ended.wait(10)
        has_carried = " Sent 0 " not in run(*"tc -s class show dev lo".split())
        run(*"tc qdisc del dev lo root".split())
        return has_carried

    def drain(self, node):
        """Replicas return to the node during the faults that follow."""
        held = replicas_on(node)
        job = json.loads(kvctl("node", "drain", node, "--timeout", "1m", "-o", "json").stdout)["job"]
        kvctl("job", "wait", job, "--timeout", "100s")
        deadline = time.monotonic() + 30
        while replicas_on(node) > 0:
            assert time.monotonic() < deadline, f"drained node {node} still has replicas"
            time.sleep(0.2)
        kvctl("node", "uncordon", node, "--timeout", "1m")
        self.done["replicas drained"] += held
        return held > 0

    def reshape(self, _):
        keyspace, at = self.random.choice(["default", "carts", "ledger"]), f"key{self.random.randrange(4)}"
        return any(kvctl("keyspace", verb, keyspace, "--at", at, "--timeout", "30s", must=False).returncode == 0
                   for verb in ("split", "merge"))

    def step(self):
        cluster("status")  # fails if a node has stopped by itself, which the next kill would hide
        self.steps += 1
        self.kinds.append(self.kinds.pop(0))
        self.done[self.kinds[0].__name__] += self.kinds[0](self.random.choice(NODES))

    def check(self):
        cluster("status")
        turns = self.steps // len(self.kinds)
        assert all(self.done[kind.__name__] > turns // 4 for kind in self.kinds), (turns, self.done)
        return f"faults: {dict(self.done)}"


class Usage:
    pause = 5

    def __init__(self):
        with open(f"{HOME}/c/cluster.json") as file:
            self.pid = json.load(file)["nodes"][SURVIVOR - 1]["pid"]
        self.samples = collections.defaultdict(list)

    def step(self):
        with open(f"/proc/{self.pid}/status") as file:
            self.samples["MiB of memory"] += [int(line.split()[1]) / 1024 for line in file if "RssAnon" in line]
        self.samples["descriptors"].append(len(os.listdir(f"/proc/{self.pid}/fd")))
        du = subprocess.run(["du", "-sm", "--exclude=node-?/log", "--exclude=RESERVE", f"{HOME}/c"],
                            capture_output=True, text=True)
        self.samples["MiB of disk"].append(int(du.stdout.split()[0]))

    def check(self):
        figures = {}
        for what, samples in self.samples.items():
            size = len(samples) // 4
            figures[what] = [round(statistics.median(samples[at * size:(at + 1) * size])) for at in range(4)]
        for what, quarters in figures.items():
            assert SECONDS < FLAT_FROM_SECONDS or quarters[3] <= GROWTH_MAX * quarters[1], f"{what} grow: {figures}"
        return f"medians by quarter: {figures}"


def repeat(client):
    try:
        while not has_ended.wait(client.pause):
            client.step()
    finally:
        has_ended.set()


def check_logs():
    compared = 0
    for node in NODES:
        with open(f"{HOME}/c/node-{node}/log", errors="replace") as file:
            for line in file:
                assert not re.search("Assertion|quarantine|scrub-differs|replica-corrupt", line), f"node {node}: {line}"
                compared += re.search("scrub .*answers=3", line) is not None
    assert compared > 0, "no replicas were compared"
    print(f"ok: replicas were equal in {compared} comparisons")


def main():
    queues = [subprocess.Popen(["node", "jobs_failover.js", library, host, "steady"], cwd=APPS, text=True,
                               stdout=open(f"{HOME}/{library}.log", "w"),
                               stderr=subprocess.STDOUT, env={**os.environ, "KVD_PORT": str(PORT)})
              for library, host in (("bullmq", f"127.0.0.{SURVIVOR}"), ("bull", "127.0.0.3"))]
    ledger = Ledger()
    clients = [Faults(), Sessions(), Carts(), ledger, Feed(ledger), Backups(ledger), Usage()]
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as threads:
        running = [threads.submit(repeat, client) for client in clients]
        has_ended.wait(SECONDS)
        has_ended.set()
    for thread in running:
        thread.result()
    open(f"{APPS}/enough", "w").close()
    kvctl("ready", "--timeout", "1m")
    for client in clients:
        print("ok:", client.check(), flush=True)
    for queue in queues:
        assert queue.wait(300) == 0, f"{queue.args} fails"
        print(run("tail", "-n", 1, f"{HOME}/{queue.args[2]}.log"), end="")
    check_logs()


main()
