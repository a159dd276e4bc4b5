"""usage: bench.py DIRECTORY PORT VALKEY ROUNDS, in a network namespace of its own.

Three machines are 127.0.0.1 to 3. Each runs kvd, or Valkey and a Sentinel. redis-py and ioredis push 50 numbers a
second, with the settings of the guide. Each round has a new cluster. Its master's machine is killed, or paused
until both go on, or cut off from the other two for CUT_SECONDS. The time runs from the fault to the first later write
that is acknowledged and survives. Lost writes are those that were acknowledged and are missing at the end."""
import os
import shutil
import signal
import statistics
import subprocess
import sys
import time
from pathlib import Path

import redis

from apps import App, await_success

DIRECTORY, PORT, VALKEY, ROUNDS = Path(sys.argv[1]), int(sys.argv[2]), sys.argv[3], int(sys.argv[4])
HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
LIBRARIES = ("redis-py", "ioredis")
CUT_SECONDS = 8


def until(what, condition):
    for _ in range(1200):
        try:
            if result := condition():
                return result
        except redis.RedisError:
            pass
        time.sleep(0.05)
    raise AssertionError(f"never: {what}")


class Kvd:
    name = "kvd"

    def __init__(self):
        self.cluster("up", "--base-port", str(PORT))

    def cluster(self, *words):
        subprocess.run(["tools/cluster", *words, "--dir", DIRECTORY / "c"], check=True, stdout=subprocess.DEVNULL)

    def pids(self, host):
        return [int((DIRECTORY / f"c/node-{host[-1]}/pid").read_text())]

    def has_settled(self, hosts):
        return all(redis.Redis(host, PORT).ping() for host in hosts)

    def stop(self):
        self.cluster("wipe", "all")


class Valkey:
    name = "Valkey"

    def __init__(self):
        self.processes = {host: [self.start(host, PORT, "appendonly yes\nrepl-diskless-sync-delay 0\n" + (
            f"replicaof {HOSTS[0]} {PORT}" if host != HOSTS[0] else ""))] for host in HOSTS}
        until("Valkey replicates", lambda: self.has_settled(HOSTS))
        for host in HOSTS:
            self.processes[host].append(self.start(host, PORT + 4, f"""sentinel monitor mymaster {HOSTS[0]} {PORT} 2
                sentinel down-after-milliseconds mymaster 1000
                sentinel failover-timeout mymaster 10000""", "--sentinel"))
        for host in HOSTS:
            until("the Sentinels meet", lambda: [redis.Redis(host, PORT + 4).sentinel_master("mymaster")[field]
                                                 for field in ("num-other-sentinels", "num-slaves")] == [2, 2])

    def start(self, host, port, settings, *options):
        home = DIRECTORY / f"valkey/{host}-{port}"
        home.mkdir(parents=True)
        (home / "conf").write_text(
            f"bind {host}\nbind-source-addr {host}\nport {port}\nprotected-mode no\n{settings}\n")
        return subprocess.Popen([VALKEY, "./conf", *options], cwd=home, stdout=subprocess.DEVNULL)

    def pids(self, host):
        return [process.pid for process in self.processes[host]]

    def has_settled(self, hosts):
        states = [redis.Redis(host, PORT).info("replication").get("master_link_status", "master") for host in hosts]
        return sorted(states) == ["master"] + ["up"] * (len(hosts) - 1)

    def stop(self):
        for process in sum(self.processes.values(), []):
            process.kill()
            process.wait()
        shutil.rmtree(DIRECTORY / "valkey")


def master(hosts):
    def agreed():
        named = {redis.Redis(host, PORT + 4).sentinel_get_master_addr_by_name("mymaster") for host in hosts}
        return len(named) == 1 and None not in named and named.pop()[0].decode()
    return until("the Sentinels agree", agreed)


def inject(system, fault, host, begins):
    others = ", ".join(other for other in HOSTS if other != host)
    if fault == "cut":
        subprocess.run(["nft", "-f", "-"], check=True, text=True, input=f"""table inet cut {{
            chain out {{
                type filter hook output priority 0
                ip saddr {host} ip daddr {{ {others} }} drop
                ip daddr {host} ip saddr {{ {others} }} drop
            }}
        }}\n""" if begins else "delete table inet cut\n")
    elif begins or fault == "pause":
        for pid in system.pids(host):
            os.kill(pid, signal.SIGKILL if fault == "kill" else signal.SIGSTOP if begins else signal.SIGCONT)


def measure(system, fault):
    """For each library: the seconds, and the lost writes."""
    apps = [App(name, DIRECTORY, PORT) for name in LIBRARIES]
    try:
        await_success(apps, writes=25)
        host = master(HOSTS)
        inject(system, fault, host, True)
        began, numbers = time.monotonic(), {app: app.last_number() + 1 for app in apps}  # the next may be under way
        if fault == "cut":
            time.sleep(CUT_SECONDS)
        else:
            await_success(apps, writes=10)
        inject(system, fault, host, False)
        live = [other for other in HOSTS if other != host or fault != "kill"]
        until("the cluster settles", lambda: system.has_settled(live))
        await_success(apps, writes=10)
    finally:
        for app in apps:
            app.stop()
    results = []
    for app in apps:
        stored = set(map(int, redis.Redis(master(live), PORT).lrange(app.name, 0, -1)))
        first = next(at for at, n in app.acknowledged if n > numbers[app] and n in stored)
        results.append((first - began, sum(n not in stored for _, n in app.acknowledged)))
    return results


def one_round(kind, fault):
    system = kind()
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
