"""Takes a release of the chart through its life, while a client writes. kubernetes.sh starts the control plane.

usage: kubernetes.py DIRECTORY PROGRAMS API_PORT
"""
import base64
import json
import os
import random
import signal
import ssl
import subprocess
import sys
import threading
import time
import traceback
import urllib.request
from pathlib import Path

import redis

from kubelet import CORE, DOMAIN, Api, Kubelet

home, programs = Path(sys.argv[1]), sys.argv[2]
api = Api(int(sys.argv[3]), home / "tls.crt")
values = {"config": {"cluster.partitions": int(os.environ["FIRST_PARTITIONS"]), "coordinator.settle": "500ms"}}
began = time.monotonic()
client_tls = {}  # Clients move to TLS once all pods have it.


def fail_with_thread(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def passed(what):
    print(f"ok: {what} ({time.monotonic() - began:.0f} s)")


def until(what, condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.5)


def attempt(*command):
    return subprocess.run([str(word) for word in command], text=True, capture_output=True, timeout=400)


def run(*command):
    result = attempt(*command)
    assert result.returncode == 0, (command, result.stdout, result.stderr)
    assert "PodSecurity" not in result.stderr, result.stderr
    return result.stdout


def helm(action, *options, runner=run):
    (home / "values.json").write_text(json.dumps(values))
    return runner("helm", action, "kvd", "tools/chart", "-f", home / "values.json", "--timeout", "4m", *options)


def host(ordinal):
    return f"kvd-{ordinal}.kvd-nodes.{DOMAIN}"


def secret(key):
    return base64.b64decode(api.get(f"{CORE}/secrets/kvd")["data"][key]).decode()


def kvctl(*words, runner=run, at=0):
    return runner(f"{programs}/kvctl", "--addr", f"{host(at)}:7401", "--key", home / "admin.key", *words)


def records(*words):
    return [json.loads(line) for line in kvctl(*words, "-o", "json").splitlines()]


def members():
    """Maps the name of each node that is not removed to the node."""
    return {node["host"]: node for node in records("node", "list") if node["state"] != "removed"}


def is_settled(count):
    group = api.get("/apis/apps/v1/namespaces/shop/statefulsets/kvd")
    status = group["status"]
    counts = {status.get(field) for field in ("replicas", "readyReplicas", "updatedReplicas")}
    is_current = status["observedGeneration"] == group["metadata"]["generation"]
    if not is_current or counts != {count} or len(kubelet.ready_hosts) != count:
        return False
    # The controllers' counts lag behind a pod that has just been replaced, and so does its name's address.
    pods = [kubelet.latest(f"kvd-{ordinal}") for ordinal in range(count)]
    return all(pod.reported == ("Running", True) and f"{pod.address} " in kubelet.hosts for pod in pods)


def settle(count):
    until(f"{count} ready pods", lambda: is_settled(count))
    assert sorted(members()) == [host(ordinal) for ordinal in range(count)], members()
    kvctl("ready", "--timeout", "1m")


def connect(name, user="app"):
    return redis.Redis(name, 7400, username=user, password=secret(f"password-{user}"), socket_timeout=3, **client_tls)


class Load(threading.Thread):
    """Writes new keys through the ready pods, and remembers which were acknowledged.

    A deleted pod stays among the endpoints for a moment, and each attempt on it lasts until the timeout. So after a
    failure the client takes another pod.
    """

    def __init__(self):
        super().__init__(daemon=True)
        self.keys, self.longest_pause, self.is_over = [], 0, False
        self.fewest_ready = 3

    def run(self):
        client, name, last = None, None, time.monotonic()
        for number in range(100_000):
            if self.is_over:
                return
            self.fewest_ready = min(self.fewest_ready, len(kubelet.ready_hosts))
            try:
                if not client:
                    name = random.choice([other for other in kubelet.ready_hosts if other != name])
                    client = connect(name)
                client.set(f"key-{number}", f"key-{number}")
                self.keys.append(f"key-{number}")
                self.longest_pause, last = max(self.longest_pause, time.monotonic() - last), time.monotonic()
            except (redis.RedisError, IndexError):
                client = None
            time.sleep(0.02)

    def check(self, what):
        count = len(self.keys)
        until("further writes", lambda: len(self.keys) > count + 10)
        self.check_keys()
        assert self.fewest_ready >= 2, f"{what}: two pods were unready at once"
        assert self.longest_pause < 10, f"{what}: no write for {self.longest_pause:.0f} s"
        passed(f"{what}; {len(self.keys)} writes kept, longest pause {self.longest_pause:.1f} s")
        self.longest_pause = 0

    def check_keys(self):
        keys, client = list(self.keys), connect(host(0))
        for at in range(0, len(keys), 500):
            assert client.mget(keys[at:at + 500]) == [key.encode() for key in keys[at:at + 500]], "a write is lost"


def delete_pods(*ordinals, with_volumes=False):
    old = [kubelet.latest(f"kvd-{ordinal}") for ordinal in ordinals]
    for pod in old:
        if with_volumes:
            api("DELETE", f"{CORE}/persistentvolumeclaims/data-{pod.pod_name}")
        api("DELETE", f"{CORE}/pods/{pod.pod_name}")
        pod.send(signal.SIGKILL)
    until("new pods", lambda: all(kubelet.latest(pod.pod_name) is not pod for pod in old))


def evict(name):
    return api("POST", f"{CORE}/pods/{name}/eviction",
               {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})[0]


def install():
    for wrong, said in (("replicas=2", "replicas"), ("replica=5", "replica"), ("users.app.default=all", "default"),
                        ("archiver.destination=/archive", "claimName")):
        result = helm("install", "--set", wrong, runner=attempt)
        assert result.returncode != 0 and said in result.stderr, result
    helm("install", "--wait")
    (home / "admin.key").touch(0o600)
    (home / "admin.key").write_text(secret("admin.key"))
    settle(3)
    assert {node["zone"] for node in members().values()} == {"east", "west", "zone-3"}, members()
    assert "NOAUTH" in attempt("redis-cli", "-h", host(0), "-p", 7400, "get", "a").stdout
    passed("helm install gives three nodes in three zones")


def update():
    """The update also turns on TLS, the archiver and the PodMonitor, and changes the users."""
    run("kubectl", "create", "secret", "tls", "certificate", "--cert", home / "tls.crt", "--key", home / "tls.key")
    api.create(f"{CORE}/persistentvolumeclaims", {"metadata": {"name": "archive"}, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
        "metadata": {"name": "podmonitors.monitoring.coreos.com"},
        "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced",
                 "names": {"plural": "podmonitors", "kind": "PodMonitor"},
                 "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {
                     "type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}})
    old, password = [kubelet.latest(f"kvd-{ordinal}") for ordinal in range(3)], secret("password-app")
    values["config"]["tls.allow_plain"] = True
    values.update(tls={"secretName": "certificate"}, metrics={"podMonitor": True}, users={"report": {"*": "read"}},
                  archiver={"destination": "/var/lib/kvd-archive/kvd", "claimName": "archive"})
    helm("upgrade")
    settle(3)
    client_tls.update(ssl=True, ssl_ca_certs=str(home / "tls.crt"))
    assert [pod.hook_code for pod in old] == [0, 0, 0] and secret("password-app") == password
    assert connect(host(1), "report").get(load.keys[0]) == load.keys[0].encode()
    login = base64.b64encode(f"monitor:{secret('password-monitor')}".encode()).decode()
    request = urllib.request.Request(f"https://{host(2)}:7403/metrics", headers={"Authorization": f"Basic {login}"})
    assert b"kvd_raft" in urllib.request.urlopen(request, context=ssl.create_default_context(
        cafile=home / "tls.crt")).read()
    load.check("a rolling update")


def disrupt():
    evicted = kubelet.latest("kvd-1")
    until("an eviction", lambda: evict("kvd-1") == 201)
    assert evict("kvd-2") == 429, "the budget allows a second eviction"
    until("the evicted pod is replaced", lambda: kubelet.latest("kvd-1") is not evicted)
    settle(3)
    load.check("an eviction")
    before = members()[host(0)]["id"]
    delete_pods(0, with_volumes=True)
    settle(3)
    assert members()[host(0)]["id"] == before and "replaces=1" in kubelet.latest("kvd-0").log.read_text()
    kvctl("node", "may-stop", members()[host(1)]["id"], "--timeout", "1m")
    load.check("a pod with an empty volume is rebuilt")


def scale():
    values["replicas"] = 5
    helm("upgrade")
    settle(5)
    if os.environ["FIRST_PARTITIONS"] != "1":
        until("replicas on the new nodes", lambda: members()[host(4)]["replicas"] > 0)
    load.check("scaling up")
    first = members()[host(3)]["id"]
    values["replicas"] = 3
    kvctl("keyspace", "create", "wide", "--replicas", 5, "--timeout", "30s")
    assert helm("upgrade", runner=attempt).returncode != 0 and is_settled(5) and len(members()) == 5
    passed("scaling down is refused while a replica has nowhere to go")
    kvctl("keyspace", "drop", "wide", "--yes", "wide", "--timeout", "1m")
    helm("upgrade")
    settle(3)
    load.check("scaling down")
    values["replicas"] = 4
    helm("upgrade")
    settle(4)
    assert members()[host(3)]["id"] > first
    assert (kubelet.claim_directory("data-kvd-3") / f"data.removed-{first}").is_dir()
    run("helm", "rollback", "kvd")
    values["replicas"] = 3
    settle(3)
    load.check("scaling up on the volume of a removed node, and a rollback")


def uninstall():
    run("helm", "uninstall", "kvd", "--wait")
    until("the pods go", lambda: not any(
        pod["metadata"]["name"][4:].isdigit() for pod in api.get(f"{CORE}/pods")["items"]))


def lose_everything():
    load.is_over = True
    load.join()
    archive, later = kubelet.claim_directory("archive") / "kvd", time.time() + 5
    until("a chunk after the last write", lambda: attempt("find", archive, "-newermt", f"@{later}").stdout)
    delete_pods(0, 1, 2)
    settle(3)
    load.check_keys()
    passed("all pods return at new addresses")
    logs = [home / f"kvd-{ordinal}.log" for ordinal in range(3)]
    for lost in ((0, 1), (0, 1, 2)):
        delete_pods(*lost, with_volumes=True)
        for ordinal in lost:
            logs[ordinal].write_text("")
        until("the pods say why they wait", lambda: all("pod-waiting" in logs[i].read_text() for i in lost))
    assert attempt("helm", "rollback", "kvd", "1", "--timeout", "15s").returncode != 0
    assert not kubelet.ready_hosts and not any(" serving " in log.read_text() for log in logs)
    passed("a cluster without its volumes stays down")
    del values["archiver"]
    run("kubectl", "delete", "deployment", "kvd-archiver")  # Helm now knows only the objects of revision 1.
    uninstall()
    rendered = helm("install", "--dry-run=server")
    assert "data-kvd-3 data-kvd-4" in rendered and "name: kvd-bootstrap" not in rendered, rendered
    passed("no cluster is founded beside the volumes of later pods")
    run("kubectl", "delete", "pvc", "data-kvd-3", "data-kvd-4")
    helm("install")
    settle(3)
    kvctl("backup", "restore", archive, "--timeout", "1m")
    load.check_keys()
    passed("a new installation is restored from the archive")


threading.excepthook = fail_with_thread
api.create("/api/v1/namespaces",
           {"metadata": {"name": "shop", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
kubelet = Kubelet(api, home, programs)
kubelet.start()
run("helm", "lint", "--strict", "--kube-version", api.get("/version")["gitVersion"], "tools/chart")
try:
    install()
    load = Load()
    load.start()
    update()
    disrupt()
    scale()
    lose_everything()
except BaseException:
    print(attempt("kubectl", "get", "pods,pvc,jobs").stdout[-4000:])
    raise
assert not kubelet.killed, f"these pods ignored SIGTERM: {kubelet.killed}"
