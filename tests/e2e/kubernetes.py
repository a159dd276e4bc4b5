"""Installs and changes releases of the chart. kubernetes.sh starts the control plane.

usage: kubernetes.py DIRECTORY PROGRAMS API_PORT PART..

guide     runs the commands of the guide as they are written
life      takes a release through updates, mistakes and losses while a client writes
rendered  applies what helm template prints, loses all volumes, and takes over with a standby
release   upgrades from the chart and programs of the last release, and rolls back
"""
import base64
import json
import os
import random
import re
import shlex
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
import yaml

from kubelet import CORE, DOMAIN, Api, Kubelet

home, programs = Path(sys.argv[1]), sys.argv[2]
api = Api(int(sys.argv[3]), home / "tls.crt")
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
    return subprocess.run([str(word) for word in command], text=True, capture_output=True, timeout=900)


def run(*command):
    result = attempt(*command)
    assert result.returncode == 0, (command, result.stdout, result.stderr)
    assert "PodSecurity" not in result.stderr, result.stderr
    return result.stdout


def helm(action, *options, runner=run):
    (home / "values.json").write_text(json.dumps(values))
    return runner("helm", action, "kvd", "tools/chart", "-f", home / "values.json", "--timeout", "8m", *options)


def host(ordinal):
    return f"kvd-{ordinal}.kvd-nodes.{DOMAIN}"


def secret(key, name="kvd"):
    return base64.b64decode(api.get(f"{CORE}/secrets/{name}")["data"][key]).decode()


def save_admin_key(name="kvd-admin"):
    (home / "admin.key").touch(0o600)
    (home / "admin.key").write_text(secret("admin.key", name))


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
    is_current = status.get("observedGeneration") == group["metadata"]["generation"]
    if not is_current or counts != {count} or len(kubelet.ready_hosts) != count:
        return False
    # The controllers' counts lag behind a pod that has just been replaced, and so does its name's address.
    pods = [kubelet.latest(f"kvd-{ordinal}") for ordinal in range(count)]
    return all(pod.reported == ("Running", True) and f"{pod.address} " in kubelet.hosts for pod in pods)


def settle(count):
    until(f"{count} ready pods", lambda: is_settled(count))
    assert sorted(members()) == [host(ordinal) for ordinal in range(count)], members()
    kvctl("ready", "--timeout", "1m")


def connect(name, user="app", seconds=60):
    password = secret(f"password-{user}")
    return redis.Redis(name, 7400, username=user, password=password, socket_timeout=seconds, **client_tls)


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
                    client = connect(name, seconds=3)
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


def create_claim(name):
    api.create(f"{CORE}/persistentvolumeclaims", {"metadata": {"name": name}, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})


def await_log(component, text):
    """Waits until the newest pod of a Deployment or Job has logged the text."""
    def has_logged():
        logs = [pod.log for pod in list(kubelet.pods.values())
                if pod.pod_name.startswith(f"kvd-{component}-") and not pod.deleted.is_set()]
        return logs and logs[-1].exists() and text in logs[-1].read_text()
    until(f"the {component} says: {text}", has_logged)


def await_archived():
    """Waits for a chunk that is newer than all writes so far, and returns the archive's directory."""
    archive, later = kubelet.claim_directory("archive") / "kvd", time.time() + 5
    until("a chunk after the last write", lambda: attempt("find", archive, "-newermt", f"@{later}").stdout)
    return archive


def assert_stays_down():
    """The controller has started anew, and may take its run for the first one."""
    await_log("controller", "waiting for kvd-")
    for pod in nodes():
        pod.log.write_text("")
    until("the pods still wait", lambda: all("may not found" in pod.log.read_text() for pod in nodes()))
    assert not kubelet.ready_hosts and not any(" serving " in pod.log.read_text() for pod in nodes())


def install():
    helm("install", "--wait")
    save_admin_key()
    settle(3)
    assert "admin.key" not in api.get(f"{CORE}/secrets/kvd")["data"]
    assert {node["zone"] for node in members().values()} == {"east", "west", "zone-3"}, members()
    machines = {host(ordinal): kubelet.latest(f"kvd-{ordinal}").pod["spec"]["nodeName"] for ordinal in range(3)}
    until("the machines", lambda: {name: node["machine"] for name, node in members().items()} == machines)
    assert "NOAUTH" in attempt("redis-cli", "-h", host(0), "-p", 7400, "get", "a").stdout
    passed("helm install gives three nodes in three zones")


def update():
    """The update also turns on TLS, the archiver and the PodMonitor, and changes the users."""
    run("kubectl", "create", "secret", "tls", "certificate", "--cert", home / "tls.crt", "--key", home / "tls.key")
    create_claim("archive")
    api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
        "metadata": {"name": "podmonitors.monitoring.coreos.com"},
        "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced",
                 "names": {"plural": "podmonitors", "kind": "PodMonitor"},
                 "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {
                     "type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}})
    old, password = [kubelet.latest(f"kvd-{ordinal}") for ordinal in range(3)], secret("password-app")
    values["config"]["tls.allow_plain"] = True
    values.update(tls={"secretName": "certificate"}, metrics={"podMonitor": True}, networkPolicy={"enabled": True},
                  users={"app": {"default": "write"}, "report": {"*": "read"}},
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


def nodes():
    return [kubelet.latest(f"kvd-{ordinal}") for ordinal in range(3)]


def fail_to_update(*options):
    """Returns the pods that an upgrade has replaced by the time that it waits for one, or has failed."""
    before, log = nodes(), home / "upgrade.log"
    earlier = set(kubelet.pods)
    with log.open("w") as output:
        upgrade = helm("upgrade", *options, runner=lambda *words: subprocess.Popen(words, stderr=output))

    def waits():
        jobs = [pod for uid, pod in list(kubelet.pods.items()) if uid not in earlier and "-wait-" in pod.pod_name]
        return any(pod.log.exists() and "waiting for kvd-" in pod.log.read_text() for pod in jobs)
    until("the update waits or fails", lambda: upgrade.poll() is not None or waits(), 300)
    time.sleep(15)  # A second eviction would come within this time.
    upgrade.send_signal(signal.SIGINT)
    assert upgrade.wait() != 0, log.read_text()
    return [pod.pod_name for pod in before if pod.deleted.is_set()]


def mistakes():
    assert fail_to_update("--set", "config.log.format=xml") == []
    restarted = kubelet.latest("kvd-1")
    restarted.send(signal.SIGKILL)
    until("a pod restarts with its own settings", lambda: restarted.restarts and restarted.reported[1])
    passed("a setting that kvd refuses costs no pod")
    until("all pods are ready", lambda: len(kubelet.ready_hosts) == 3)
    down = kubelet.latest("kvd-0")
    down.is_held = True
    down.send(signal.SIGKILL)
    until("the pod is down", lambda: len(kubelet.ready_hosts) == 2)
    # Another name passes the check of the settings, but no node of this cluster becomes ready with it.
    assert fail_to_update("--set", "config.cluster.name=other") == ["kvd-0"]
    passed("while a pod is down, an update that does not start costs no other")
    before = nodes()
    helm("upgrade")
    settle(3)
    assert [old is new for old, new in zip(before, nodes())] == [False, True, True]
    load.check("the update is taken back")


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
    archive = await_archived()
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
    run("helm", "rollback", "kvd", "1", "--no-hooks")
    run("kubectl", "rollout", "status", "deployment", "kvd-controller")
    assert_stays_down()
    passed("a cluster without its volumes stays down, also after a rollback to its first revision")
    del values["archiver"]
    uninstall()
    helm("install", "--no-hooks")
    await_log("controller", "while these claims exist: data-kvd-3, data-kvd-4")
    assert_stays_down()
    passed("no cluster is founded beside the volumes of later pods")
    run("kubectl", "delete", "pvc", "data-kvd-3", "data-kvd-4")
    until("a new cluster", lambda: is_settled(3))
    helm("upgrade")
    settle(3)
    kvctl("backup", "restore", archive, "--timeout", "1m")
    load.check_keys()
    passed("a new installation is restored from the archive")


def clear():
    uninstall()
    run("kubectl", "delete", "pvc,secret,job", "--all")


def life():
    global load
    install()
    load = Load()
    load.start()
    update()
    mistakes()
    disrupt()
    scale()
    lose_everything()
    client_tls.clear()


def reaches_redis(app):
    """Runs a client in a pod with that label."""
    spec = json.loads(run("kubectl", "get", "job", "kvd-users", "-o", "json"))["spec"]["template"]["spec"]
    spec["containers"][0].update(command=["timeout", "15", "redis-cli"], args=["-h", host(0), "-p", "7400", "ping"])
    api.create(f"{CORE}/pods", {"metadata": {"name": app, "labels": {"app": app}}, "spec": spec})
    until("the client ends", lambda: api.get(f"{CORE}/pods/{app}")["status"]["phase"] in ("Succeeded", "Failed"))
    api("DELETE", f"{CORE}/pods/{app}")
    return "NOAUTH" in kubelet.latest(app).log.read_text()


def rendered():
    """Stands in for a tool such as Argo CD, which takes every run for a first install."""
    (home / "admin.key").unlink(missing_ok=True)
    run(f"{programs}/kvd", "--make-key", home / "admin.key")
    run("kubectl", "create", "secret", "generic", "kvd-admin", "--from-file", home / "admin.key")
    run("kubectl", "create", "secret", "generic", "kvd", "--from-literal", "password-app=first-secret",
        "--from-literal", "password-monitor=second-secret")
    create_claim("archive")
    values.update(existingSecret="kvd", existingAdminSecret="kvd-admin",
                  networkPolicy={"enabled": True, "clients": [{"podSelector": {"matchLabels": {"app": "shop"}}}]},
                  archiver={"destination": "/var/lib/kvd-archive/kvd", "claimName": "archive"})
    objects, hook = home / "objects.yaml", home / "hook.yaml"
    objects.write_text(helm("template", "--no-hooks", "--kube-version", "1.34.0"))
    run("kubectl", "apply", "-f", objects)
    settle(3)
    hook.write_text(helm("template", "--show-only", "templates/users.yaml", "--kube-version", "1.34.0"))
    run("kubectl", "apply", "-f", hook)
    run("kubectl", "wait", "--for=condition=complete", "job/kvd-users", "--timeout", "2m")
    assert connect(host(0)).set("greeting", "hello")
    await_log("controller", "the cluster serves")
    await_log("archiver", "archiving to")
    await_archived()
    assert reaches_redis("shop") and not reaches_redis("stranger")
    passed("the NetworkPolicy admits the release's pods and the listed clients, and no others")

    delete_pods(0, 1, 2, with_volumes=True)
    run("kubectl", "replace", "-f", objects)
    run("kubectl", "delete", "pod", "-l", "app.kubernetes.io/component=controller")
    assert_stays_down()
    passed("under a tool that only renders the chart, a cluster without its volumes stays down")

    # The standby has the primary's Secrets and the names of its pods, as it may in another Kubernetes cluster.
    run("kubectl", "delete", "-f", objects, "-f", hook, "--cascade=foreground")
    run("kubectl", "delete", "pvc", "-l", "app.kubernetes.io/instance=kvd")
    values["archiver"]["standby"] = True
    helm("install")
    await_log("archiver", "the standby holds")
    assert connect(host(1)).get("greeting") == b"hello"
    assert "READONLY" in attempt("redis-cli", "-h", host(0), "-p", 7400, "--user", "app", "--pass", "first-secret",
                                 "set", "greeting", "bye").stdout
    (promotion,) = blocks("docs/reference/helm-chart.md", "sh")["A standby"]
    for command in promotion.replace("s3://backups/kvd", values["archiver"]["destination"]).splitlines():
        type_in(command)
    await_log("archiver", "archiving to")
    client = connect(host(2))
    assert client.set("farewell", "bye") and client.get("greeting") == b"hello"
    passed("a standby follows the archive, is promoted, and continues the archive")


def blocks(page, language):
    """Returns the page's blocks of code by the heading above them."""
    sections = re.split(r"^#+ (.*)\n", Path(page).read_text(), flags=re.M)
    return {heading: found for heading, text in zip(sections[1::2], sections[2::2])
            if (found := re.findall(rf"^ *```{language}\n(.*?)^ *```", text, flags=re.M | re.S))}


def type_in(command):
    """Runs a command of the manual in a shell. kubectl exec needs a real kubelet, so the stand-in runs that."""
    if match := re.fullmatch(r"kubectl exec (\S+) -- (.*)", command):
        prefix = match[1].removeprefix("deployment/")
        pod = [pod for pod in list(kubelet.pods.values()) if pod.pod_name.startswith(prefix)][-1]
        process = pod.execute(shlex.split(match[2]), subprocess.PIPE)
        output = process.communicate()[0].decode()
        assert process.returncode == 0, (command, output)
        return output
    return run("bash", "-e", "-o", "pipefail", "-c", f"cd {shlex.quote(str(home))}; {command}")


def guide():
    page = "docs/guide/kubernetes.md"
    commands = {heading: "".join(found).splitlines() for heading, found in blocks(page, "sh").items()}
    installation, status, password = commands.pop("Install")
    type_in(installation)
    assert len(re.findall(r" up\b", type_in(status))) >= 3
    assert redis.Redis(host(0), 7400, username="app", password=type_in(password)).set("greeting", "hello")
    passed("the guide's installation")
    clear()

    (example,) = blocks(page, "yaml")["Configure"]
    (home / "values.yaml").write_text(example)
    type_in(f"{installation} --values values.yaml")
    save_admin_key()
    settle(3)
    assert connect(host(0), "shop").set("greeting", "hello")
    for command in commands.pop("Scale"):
        type_in(command)
        settle(int(re.search(r"replicas=(\d+)", command)[1]))
    users = kvctl("user", "list").split()
    assert "shop" in users and "app" not in users, users
    passed("the guide's values and scaling")

    upgrade, restart = commands.pop("Update")
    before = nodes()
    type_in(upgrade)
    assert all(pod.hook_code == 0 for pod in before)
    settle(3)
    before = nodes()
    type_in(restart)
    until("three new pods", lambda: not set(before) & set(nodes()), 300)
    settle(3)
    passed("the guide's update and restart")

    before = nodes()
    for command in commands.pop("Grow the volumes"):
        type_in(command)
    settle(3)
    template = api.get("/apis/apps/v1/namespaces/shop/statefulsets/kvd")["spec"]["volumeClaimTemplates"][0]
    for claim in (template, *(api.get(f"{CORE}/persistentvolumeclaims/data-kvd-{i}") for i in range(3))):
        assert claim["spec"]["resources"]["requests"]["storage"] == "100Gi", claim
    assert nodes() == before
    passed("the guide's larger volumes")

    for command in commands.pop("Lost volumes"):
        type_in(command)
    until("a new pod", lambda: nodes() != before)
    settle(3)
    assert connect(host(1), "reports").get("greeting") == b"hello"
    passed("the guide's lost volume")
    assert not commands, f"these commands were not run: {commands}"


def release():
    commit = re.search(r"^LAST_RELEASE *= (\w+)", Path("tests/targets.mk").read_text(), flags=re.M)[1]
    run("sh", "-c", f"mkdir {home}/old && git archive {commit} tools/chart | tar -x -C {home}/old")
    old_chart = home / "old/tools/chart"
    version = yaml.safe_load((old_chart / "Chart.yaml").read_text())["appVersion"]
    kubelet.images[f"kvd:{version}"] = run("sh", "tests/release.sh", commit).strip()
    run("helm", "install", "kvd", old_chart, "--wait")
    save_admin_key("kvd")
    settle(3)
    password = secret("password-app")
    assert connect(host(0)).set("greeting", "hello")
    (steps,) = blocks("docs/reference/helm-chart.md", "sh")[f"From the chart of {version}"]

    assert "only allowed for updateStrategy" in attempt("helm", "upgrade", "kvd", "tools/chart").stderr

    def upgrade():
        for command in steps.splitlines():
            type_in(command)
        settle(3)
        assert {pod.container["image"] for pod in nodes()} == {f"kvd:{new_version}"}
        assert secret("admin.key", "kvd-admin") == (home / "admin.key").read_text()
        assert secret("password-app") == password and connect(host(0)).get("greeting") == b"hello"
    upgrade()
    run("helm", "rollback", "kvd", "1", "--server-side=false", "--wait", "--timeout", "8m")
    settle(3)
    assert {pod.container["image"] for pod in nodes()} == {f"kvd:{version}"}
    passed("an upgrade from the last release, and its rollback")
    upgrade()
    kvctl("upgrade", "finalize", "--timeout", "1m")
    run("helm", "upgrade", "kvd", "tools/chart", "--reuse-values")
    assert "admin.key" not in api.get(f"{CORE}/secrets/kvd")["data"]
    until("the machines", lambda: all(node["machine"] for node in members().values()))
    passed("the upgrade is finalized, and the administrator's key has moved")


threading.excepthook = fail_with_thread
api.create("/api/v1/namespaces",
           {"metadata": {"name": "shop", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
api.create(f"{CORE}/configmaps",
           {"metadata": {"name": "kube-root-ca.crt"}, "data": {"ca.crt": (home / "tls.crt").read_text()}})
api.create("/apis/storage.k8s.io/v1/storageclasses", {
    "metadata": {"name": "disks", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "test/disks", "allowVolumeExpansion": True})
(home / "tools").symlink_to(Path("tools").resolve())
new_version = yaml.safe_load(Path("tools/chart/Chart.yaml").read_text())["appVersion"]
kubelet = Kubelet(api, home, {f"{registry}kvd:{new_version}": programs for registry in ("", "REGISTRY/")})
kubelet.start()
try:
    for part in sys.argv[4:]:
        values = {"config": {"cluster.partitions": int(os.environ["FIRST_PARTITIONS"]), "coordinator.settle": "500ms"}}
        if part == "release":  # Its Jobs request no resources.
            run("kubectl", "delete", "quota", "--all")
        else:
            api.create(f"{CORE}/resourcequotas", {"metadata": {"name": "shop"}, "spec": {
                "hard": {"requests.cpu": "20", "requests.memory": "40Gi", "limits.memory": "40Gi"}}})
        {"guide": guide, "life": life, "rendered": rendered, "release": release}[part]()
        clear()
except BaseException:
    print(attempt("kubectl", "get", "pods,pvc,jobs").stdout[-4000:])
    raise
assert not kubelet.killed, f"these pods ignored SIGTERM: {kubelet.killed}"
