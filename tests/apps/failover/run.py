"""usage: run.py DIRECTORY PORT LIBRARY..

The applications of apps.py run side by side on the cluster in DIRECTORY/c, while its nodes fail one at a time. Each
must go on, and lose no acknowledged write. Only a fault of the node in use may cost an error, a repeat or a pop."""
import collections
import os
import signal
import subprocess
import sys
import time

import redis

from apps import App, await_success

DIRECTORY, PORT, NAMES = sys.argv[1], int(sys.argv[2]), sys.argv[3:]
NODES = (1, 2, 3)
IN_FLIGHT_MAX = 4  # of one application at one fault
SECONDS = 60


def cluster(*words):
    subprocess.run(["tools/cluster", *map(str, words), "--dir", f"{DIRECTORY}/c"], check=True,
                   stdout=subprocess.DEVNULL)


def stop(node):
    with open(f"{DIRECTORY}/c/node-{node}/pid") as file:
        pid = int(file.read())
    os.kill(pid, signal.SIGTERM)
    for _ in range(SECONDS * 20):
        if f"\n{node}    stopped" in subprocess.run(["tools/cluster", "status", "--dir", f"{DIRECTORY}/c"],
                                                    capture_output=True, text=True).stdout:
            return
        time.sleep(0.05)
    raise AssertionError(f"node {node} does not stop")


FAULTS = {  # how it begins, and how it ends
    "kill": (lambda node: cluster("kill", node), lambda node: cluster("start", node)),
    "pause": (lambda node: cluster("pause", node), lambda node: cluster("resume", node)),
    "cut": (lambda node: cluster("partition", node, ",".join(str(n) for n in NODES if n != node)),
            lambda node: cluster("heal")),
    "stop": (stop, lambda node: cluster("start", node)),
}


def master():
    for _ in range(SECONDS * 20):
        hosts = {redis.Redis(f"127.0.0.{node}", PORT + 4).sentinel_get_master_addr_by_name("any") for node in NODES}
        if len(hosts) == 1 and None not in hosts:
            return int(hosts.pop()[0].split(b".")[3])
        time.sleep(0.05)
    raise AssertionError(f"the nodes name different masters: {hosts}")


def meet(fault, node, is_in_use):
    """Returns the numbers that each application may have had in flight on that node."""
    first = {app: app.last_number() for app in apps}
    began = time.monotonic()
    FAULTS[fault][0](node)
    # Celery's worker has no timeout for its BRPOP, so it would stay on that node for minutes.
    waiting = [app for app in apps if app.name == "celery" and fault == "pause" and is_in_use]
    recovered = await_success([app for app in apps if app not in waiting], SECONDS, writes=10)
    FAULTS[fault][1](node)
    recovered = {**await_success(apps, SECONDS, writes=10), **recovered}
    print(f"{fault} of {'the master' if is_in_use else 'another node'}:",
          ", ".join(f"{app.name} {recovered[app] - began:.1f} s" for app in apps), flush=True)
    for app in apps:
        errors = [error[1:] for error in app.errors if error[0] > began]
        is_exposed = is_in_use or app.name.endswith("cluster")  # which uses every node
        assert len(errors) <= (IN_FLIGHT_MAX if is_exposed and fault != "stop" else 0), f"{app.name}: {errors}"
        if is_exposed:
            exposures[app].append((fault, range(first[app] - IN_FLIGHT_MAX, app.last_number() + 1)))


def audit(app):
    acknowledged = {n for _, n in app.acknowledged}
    if app.has_jobs:
        deadline = time.monotonic() + (90 if app.name == "bullmq" else 3)  # BullMQ runs a stalled job again
        while acknowledged - {n for _, n in app.ran} and time.monotonic() < deadline:
            time.sleep(0.1)
        stored = collections.Counter(n for _, n in app.ran)
    else:
        stored = collections.Counter(map(int, redis.Redis("127.0.0.1", PORT).lrange(app.name, 0, -1)))
    missing, repeated = acknowledged - set(stored), {n for n, count in stored.items() if count > 1}
    print(f"{app.name}: {len(acknowledged)} acknowledged; in flight on a failed node: {len(app.errors)} failed, "
          f"{len(repeated)} repeated, {len(missing)} popped and not run", flush=True)
    assert not missing or app.name in ("celery", "sidekiq"), f"{app.name} has lost {sorted(missing)}"
    unexplained = missing | repeated
    for fault, numbers in exposures[app]:
        if fault != "stop":
            unexplained -= set(sorted(unexplained & set(numbers))[:IN_FLIGHT_MAX])
    assert not unexplained, f"{app.name} has lost or repeated {sorted(unexplained)}: {exposures[app]}"


apps, exposures = [], collections.defaultdict(list)
try:
    for name in NAMES:
        apps.append(App(name, DIRECTORY, PORT))
    await_success(apps, SECONDS, writes=10)
    for fault in os.environ.get("FAULTS", "kill pause cut").split():
        if os.environ.get("TEST_MODE", "quick") != "quick":
            meet(fault, master() % 3 + 1, False)
        meet(fault, master(), True)
    for node in NODES:
        meet("stop", node, node == master())
    for app in apps:
        app.stop(app.processes[:1])
    for app in apps:
        audit(app)
finally:
    for app in apps:
        app.stop()
