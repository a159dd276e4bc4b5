"""usage: bench.py DIRECTORY PORT VALKEY ROUNDS, in a network namespace of its own.

Three machines are 127.0.0.1 to 3. Each runs kvd, or Valkey and a Sentinel. redis-py and ioredis push 50 numbers a
second, with the settings of the guide. Each round has a new cluster. Its master's machine is killed, or paused
until both go on, or cut off from the other two for CUT_SECONDS. The time runs from the fault to the first later write
that is acknowledged and survives. Lost writes are those that were acknowledged and are missing at the end."""
import os
import signal
import statistics
import sys
import time

from apps import App, await_success
from systems import HOSTS, Kvd, Valkey, cut_links, heal_links, until

DIRECTORY, PORT, ROUNDS = sys.argv[1], int(sys.argv[2]), int(sys.argv[4])
os.environ["VALKEY"] = sys.argv[3]
LIBRARIES = os.environ.get("LIBRARIES", "redis-py ioredis").split()
CUT_SECONDS = 8
SIGNALS = {"kill": signal.SIGKILL, "pause": signal.SIGSTOP}


def measure(system, fault):
    """For each library: the seconds, and the lost writes."""
    apps = [App(name, DIRECTORY, PORT) for name in LIBRARIES]
    try:
        await_success(apps, writes=25)
        host = system.master()
        cut_links(host) if fault == "cut" else system.signal(host, SIGNALS[fault])
        began, numbers = time.monotonic(), {app: app.last_number() + 1 for app in apps}  # the next may be under way
        if fault == "cut":
            time.sleep(CUT_SECONDS)
        else:
            await_success(apps, writes=10)
        if fault != "kill":
            heal_links() if fault == "cut" else system.end(fault, host)
        live = [other for other in HOSTS if other != host or fault != "kill"]
        until("the cluster settles", lambda: system.has_settled(live))
        await_success(apps, writes=10)
    finally:
        for app in apps:
            app.stop()
    results = []
    for app in apps:
        stored = set(map(int, system.client(system.master(live)).lrange(app.name, 0, -1)))
        first = next(at for at, n in app.acknowledged if n > numbers[app] and n in stored)
        results.append((first - began, sum(n not in stored for _, n in app.acknowledged)))
    return results


def one_round(kind, fault):
    system = kind(DIRECTORY, PORT)
    try:
        return measure(system, fault)
    finally:
        system.stop()


for fault in os.environ.get("FAULTS", "kill pause cut").split():
    for kind in (Kvd, Valkey):
        for library, rounds in zip(LIBRARIES, zip(*(one_round(kind, fault) for _ in range(ROUNDS)))):
            seconds, lost = zip(*rounds)
            print(f"{fault:5} {kind.name:6} {library:8} median {statistics.median(seconds):5.2f} s, "
                  f"longest {max(seconds):5.2f} s; {sum(lost)} acknowledged writes lost in {ROUNDS} rounds", flush=True)
