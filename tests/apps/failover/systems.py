"""Three machines, 127.0.0.1 to 3, that run kvd, or as the control Valkey and a Sentinel each.

Both serve Redis on `port` and Sentinel on `port` + 4, under the master name MASTER. A system with a `certificate`
accepts only TLS and the user USER, who may use database 0."""
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

import redis

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
MASTER, USER, PASSWORD = "orders", "shop", "a-long-secret"


def until(what, condition):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except redis.RedisError:
            pass
        time.sleep(0.05)
    raise AssertionError(f"never: {what}")


def cut_links(host):
    """Needs a network namespace of its own."""
    others = ", ".join(other for other in HOSTS if other != host)
    subprocess.run(["nft", "-f", "-"], check=True, text=True, input=f"""table inet cut {{
        chain out {{
            type filter hook output priority 0
            ip saddr {host} ip daddr {{ {others} }} drop
            ip daddr {host} ip saddr {{ {others} }} drop
        }}
    }}\n""")


def heal_links():
    subprocess.run(["nft", "delete", "table", "inet", "cut"], check=True)


class System:
    def __init__(self, directory, port, certificate=None):
        """`certificate` is a PEM file that also holds its key."""
        self.directory, self.port, self.certificate = Path(directory), port, certificate

    def client(self, host, port_offset=0):
        login = {"ssl": True, "ssl_ca_certs": self.certificate, "username": USER, "password": PASSWORD}
        return redis.Redis(host, self.port + port_offset, socket_timeout=5, **(login if self.certificate else {}))

    def master(self, hosts=HOSTS):
        def agreed():
            named = {self.client(host, 4).sentinel_get_master_addr_by_name(MASTER) for host in hosts}
            return len(named) == 1 and None not in named and named.pop()[0].decode()
        return until("the Sentinels agree", agreed)

    def hold_master(self):
        """Without a subscriber, kvd may name a better master while a library stays with the former one."""
        self.subscribers = [self.client(host, 4).pubsub() for host in HOSTS]
        for subscriber in self.subscribers:
            subscriber.subscribe("+switch-master")

    def signal(self, host, number):
        for pid in self.pids(host):
            os.kill(pid, number)

    def begin(self, fault, host):
        if fault == "cut":
            self.cut(host)
            return
        self.signal(host, {"kill": signal.SIGKILL, "pause": signal.SIGSTOP, "stop": signal.SIGTERM}[fault])
        if fault == "stop":
            until(f"{host} ends", lambda: self.has_ended(host))

    def end(self, fault, host):
        if fault == "cut":
            self.heal()
        elif fault == "pause":
            self.signal(host, signal.SIGCONT)
        else:
            until(f"{host} ends", lambda: self.has_ended(host))
            self.start(host)


class Kvd(System):
    name = "kvd"

    def __init__(self, directory, port, certificate=None):
        super().__init__(directory, port, certificate)
        tls = {"KVD_TLS_CERT": certificate, "KVD_TLS_KEY": certificate} if certificate else {}
        self.environment = os.environ | tls
        self.cluster("up", "--nodes", 3, "--base-port", port)
        self.kvctl("sentinel", "set", MASTER)
        if certificate:
            self.kvctl("keyspace", "create", "orders")
            self.kvctl("user", "add", USER, "write", "orders", input=PASSWORD + "\n")

    def cluster(self, *words, check=True):
        return subprocess.run(["tools/cluster", *map(str, words), "--dir", self.directory / "c"], check=check,
                              capture_output=True, text=True, env=self.environment).stdout

    def kvctl(self, *words, **options):
        subprocess.run([f"{os.environ['BUILD']}/kvctl", "--cluster", self.directory / "c/cluster.json", *words],
                       check=True, stdout=subprocess.DEVNULL, text=True, **options)

    def pids(self, host):
        return [int((self.directory / f"c/node-{host[-1]}/pid").read_text())]

    def has_ended(self, host):
        return f"\n{host[-1]}    stopped" in self.cluster("status", check=False)

    def start(self, host):
        self.cluster("start", host[-1])

    def cut(self, host):
        self.cluster("partition", host[-1], ",".join(other[-1] for other in HOSTS if other != host))

    def heal(self):
        self.cluster("heal")

    def has_settled(self, hosts):
        return all(self.client(host).ping() and self.client(host, 4).ping() for host in hosts)

    def stop(self):
        self.cluster("wipe", "all")


class Valkey(System):
    name = "Valkey"
    cut, heal = staticmethod(cut_links), staticmethod(heal_links)

    def __init__(self, directory, port, certificate=None):
        super().__init__(directory, port, certificate)
        self.processes = {host: [] for host in HOSTS}
        login = f"""sentinel auth-user {MASTER} {USER}\nsentinel auth-pass {MASTER} {PASSWORD}
            sentinel sentinel-user {USER}\nsentinel sentinel-pass {PASSWORD}""" if certificate else ""
        for host in HOSTS:
            self.configure(host, port, "appendonly yes\nrepl-diskless-sync-delay 0\n" + (
                f"masteruser {USER}\nmasterauth {PASSWORD}\n" if certificate else "") + (
                f"replicaof {HOSTS[0]} {port}" if host != HOSTS[0] else ""))
            self.configure(host, port + 4, f"""sentinel monitor {MASTER} {HOSTS[0]} {port} 2
                sentinel down-after-milliseconds {MASTER} 1000
                sentinel failover-timeout {MASTER} 3000\n{login}""")
            self.processes[host].append(self.launch(host, port))
        until("Valkey replicates", lambda: self.replicates(HOSTS))
        for host in HOSTS:
            self.processes[host].append(self.launch(host, port + 4, "--sentinel"))
        until("the Sentinels meet", lambda: self.has_settled(HOSTS))

    def configure(self, host, port, settings):
        home = self.directory / f"valkey/{host}-{port}"
        home.mkdir(parents=True)
        listens = f"port {port}" if not self.certificate else f"""port 0\ntls-port {port}\ntls-replication yes
            tls-cert-file {self.certificate}\ntls-key-file {self.certificate}\ntls-ca-cert-file {self.certificate}
            tls-auth-clients no\nuser default off\nuser {USER} on >{PASSWORD} ~* &* +@all"""
        (home / "conf").write_text(f"bind {host}\nbind-source-addr {host}\nprotected-mode no\n{listens}\n{settings}\n")

    def launch(self, host, port, *options):
        return subprocess.Popen([os.environ["VALKEY"], "./conf", *options], stdout=subprocess.DEVNULL,
                                cwd=self.directory / f"valkey/{host}-{port}")

    def pids(self, host):
        return [process.pid for process in self.processes[host]]

    def has_ended(self, host):
        return all(process.poll() is not None for process in self.processes[host])

    def start(self, host):
        self.processes[host] = [self.launch(host, self.port), self.launch(host, self.port + 4, "--sentinel")]

    def replicates(self, hosts):
        states = [self.client(host).info("replication").get("master_link_status", "master") for host in hosts]
        return sorted(states) == ["master"] + ["up"] * (len(hosts) - 1)

    def has_settled(self, hosts):
        def is_ready(sentinel):
            replicas = [r for r in sentinel.sentinel_slaves(MASTER) if r.get("master-link-status") == "ok"]
            return (sum(r["flags"] == "slave" for r in replicas) == len(hosts) - 1
                    and sentinel.sentinel_master(MASTER)["num-other-sentinels"] == 2)
        return self.replicates(hosts) and all(is_ready(self.client(host, 4)) for host in hosts)

    def stop(self):
        for process in sum(self.processes.values(), []):
            process.kill()
            process.wait()
        shutil.rmtree(self.directory / "valkey")
