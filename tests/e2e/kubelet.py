"""Stands in for the kubelets, the volume provisioner and the DNS of a Kubernetes cluster.

Each pod gets a network namespace with a new address. Its container runs the pod's own command as process 1, with its
user, environment, volumes and a read-only root. An image is a directory of programs.
Probes and the preStop hook run as the pod describes them. nftables enforces the ingress rules of a NetworkPolicy.
"""
import base64
import http.client
import itertools
import json
import os
import re
import shlex
import signal
import ssl
import subprocess
import threading
import time
from pathlib import Path

CORE = "/api/v1/namespaces/shop"
DOMAIN = "shop.svc.cluster.local"


class Api:
    def __init__(self, port, certificate):
        self.port, self.context = port, ssl.create_default_context(cafile=certificate)
        self.local = threading.local()

    def __call__(self, method, path, body=None):
        """Returns the status code and the object."""
        if not hasattr(self.local, "link"):
            self.local.link = http.client.HTTPSConnection("127.0.0.1", self.port, context=self.context, timeout=60)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        try:
            self.local.link.request(method, path, body and json.dumps(body),
                                    {"Authorization": "Bearer test", "Content-Type": kind})
            reply = self.local.link.getresponse()
        except (ConnectionError, ssl.SSLEOFError):  # The server closes idle connections.
            self.local.link.close()
            self.local.link.request(method, path, body and json.dumps(body),
                                    {"Authorization": "Bearer test", "Content-Type": kind})
            reply = self.local.link.getresponse()
        return reply.status, json.load(reply)

    def get(self, path):
        status, answer = self("GET", path)
        assert status == 200, answer
        return answer

    def create(self, path, body):
        status, answer = self("POST", path, body)
        assert status in (201, 409), answer


def now():
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def image_environment():
    lines = Path("tools/package/Containerfile").read_text().splitlines()
    return dict(pair.split("=", 1) for line in lines if line.startswith("ENV ") for pair in line.split()[1:])


class Pod(threading.Thread):
    def __init__(self, kubelet, pod, number):
        super().__init__(daemon=True)
        self.kubelet, self.api, self.pod, self.number = kubelet, kubelet.api, pod, number
        self.pod_name, self.uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        (self.container,) = pod["spec"]["containers"]
        self.address = f"10.77.{1 + number // 200}.{1 + number % 200}"
        self.log = kubelet.home / f"{self.pod_name}.log"
        self.deleted = threading.Event()
        self.reported = None
        self.restarts = 0
        self.ingress_rules = []
        self.is_held = False  # True: the container stays down once it has ended.

    def field(self, reference):
        part, name, key = re.fullmatch(r"(\w+)\.(\w+)(?:\['(.*)'\])?", reference["fieldPath"]).groups()
        return self.pod[part][name].get(key, "") if key else self.pod[part][name]

    def files_of(self, source):
        if "downwardAPI" in source:
            return {item["path"]: self.field(item["fieldRef"]).encode() for item in source["downwardAPI"]["items"]}
        if "serviceAccountToken" in source:
            path = f"{CORE}/serviceaccounts/{self.pod['spec']['serviceAccountName']}/token"
            return {source["serviceAccountToken"]["path"]: self.api("POST", path, {"spec": {}})[1]["status"][
                "token"].encode()}
        is_secret = "secret" in source
        spec = source["secret" if is_secret else "configMap"]
        name = spec.get("secretName") or spec["name"]
        data = self.api.get(f"{CORE}/{'secrets' if is_secret else 'configmaps'}/{name}")["data"]
        paths = {item["path"]: item["key"] for item in spec.get("items", [])} or {key: key for key in data}
        return {path: base64.b64decode(data[key]) if is_secret else data[key].encode() for path, key in paths.items()}

    def volume(self, volume):
        if "persistentVolumeClaim" in volume:
            directory = self.kubelet.claim_directory(volume["persistentVolumeClaim"]["claimName"])
            subprocess.run(["chmod", "-R", "g+rwX", directory], check=True)  # This is what fsGroup does.
            return directory
        directory = self.kubelet.home / "pods" / self.uid / volume["name"]
        (directory / "..data").mkdir(parents=True)
        if "emptyDir" in volume:
            return directory
        spec = volume.get("projected") or volume.get("secret") or volume["configMap"]
        for source in spec.get("sources", [volume]):
            for path, content in self.files_of(source).items():
                (directory / "..data" / path).write_bytes(content)
                (directory / "..data" / path).chmod(spec["defaultMode"] | 0o440)
                (directory / path).symlink_to(f"..data/{path}")
        return directory

    def prepare(self):
        self.sandbox = subprocess.Popen(["unshare", "-n", "sh", "-c", "echo; exec sleep 3600"], stdout=subprocess.PIPE)
        self.sandbox.stdout.readline()
        self.network = ["nsenter", "-t", str(self.sandbox.pid), "-n"]
        subprocess.run(["ip", "-batch", "-"], check=True, text=True, input=(
            f"link add pod{self.number} type veth peer name eth0 netns {self.sandbox.pid}\n"
            f"link set pod{self.number} master switch up\n"))
        subprocess.run(self.network + ["ip", "-batch", "-"], check=True, text=True,
                       input=f"link set lo up\naddr add {self.address}/16 dev eth0\nlink set eth0 up\n")
        volumes = {volume["name"]: self.volume(volume) for volume in self.pod["spec"]["volumes"]}
        self.mounts = ["set -e", "mount -n -t tmpfs none /var/lib", "mount -n -t tmpfs none /run"]
        for mount in self.container["volumeMounts"]:
            self.mounts += [f"mkdir -p {mount['mountPath']}", shlex.join([
                "mount", "-n", "--bind", "-o", "ro" if mount.get("readOnly") else "rw", str(volumes[mount["name"]]),
                mount["mountPath"]])]
        assert self.container["securityContext"]["readOnlyRootFilesystem"]
        self.mounts += [f"mount -n -o remount,bind,ro {path}" for path in ("/", "/var/lib", "/run")] + ["cd /"]
        self.environment = image_environment() | {
            "PATH": f"{self.kubelet.images[self.container['image']]}:/usr/bin", "KV_ABORT_ON_BUG": "1",
            "KUBERNETES_SERVICE_HOST": "10.77.0.1", "KUBERNETES_SERVICE_PORT": str(self.api.port)}
        for variable in self.container["env"]:
            self.environment[variable["name"]] = variable.get("value") or self.field(variable["valueFrom"]["fieldRef"])

    def filter_ingress(self, policies, pods):
        """Admits what the policies that select this pod allow, and its own machine. Peers must be podSelectors."""
        def selects(selector, pod):
            return selector.get("matchLabels", {}).items() <= pod.pod["metadata"]["labels"].items()
        ports = {port["name"]: port["containerPort"] for port in self.container.get("ports", [])}
        own = [policy["spec"] for policy in policies if selects(policy["spec"]["podSelector"], self)]
        rules = [f"ip saddr {pod.address} tcp dport {ports[port['port']]} accept"
                 for spec in own for rule in spec["ingress"] for port in rule["ports"] for pod in pods
                 if any(selects(peer["podSelector"], pod) for peer in rule["from"])]
        rules += ["iif lo accept", "ip saddr 10.77.0.1 accept", "tcp flags == syn drop"] if own else []
        if rules != self.ingress_rules:
            self.ingress_rules = rules
            subprocess.run(self.network + ["nft", "-f", "-"], text=True, check=False, input=(
                "flush ruleset\ntable ip pod {\nchain input {\ntype filter hook input priority 0\n"
                + "\n".join(rules) + "\n}\n}\n"))

    def execute(self, command, output=None):
        security = self.pod["spec"]["securityContext"]
        line = ["exec", "unshare", "--user", f"--map-user={security['runAsUser']}",
                f"--map-group={security['runAsGroup']}", "--pid", "--fork", "--kill-child", "env", "-i",
                *(f"{key}={value}" for key, value in self.environment.items()), *command]
        with self.log.open("a") as log:
            script = "\n".join([*self.mounts, shlex.join(line)])
            return subprocess.Popen(self.network + ["unshare", "-m", "sh", "-c", script],
                                    stdin=subprocess.DEVNULL, stdout=output or log, stderr=log)

    def send(self, number):
        try:
            for child in Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split():
                os.kill(int(child), number)
        except OSError:  # The container has ended already.
            pass

    def passes(self, name):
        if name not in self.container:
            return True
        probe = self.container[name]
        get = probe["httpGet"]
        port = next(port["containerPort"] for port in self.container["ports"] if port["name"] == get["port"])
        link = http.client.HTTPConnection(self.address, port, timeout=probe["timeoutSeconds"])
        if get["scheme"] == "HTTPS":  # A kubelet does not verify certificates.
            link = http.client.HTTPSConnection(self.address, port, timeout=probe["timeoutSeconds"],
                                               context=ssl._create_unverified_context())
        try:
            link.request("GET", get["path"])
            return link.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            link.close()

    def report(self, phase, is_ready):
        if self.reported != (phase, is_ready):
            self.reported = (phase, is_ready)
            state = {"running": {}} if phase == "Running" else {"terminated": {"exitCode": self.process.returncode}}
            self.api("PATCH", f"{CORE}/pods/{self.pod_name}/status", {"metadata": {"uid": self.uid}, "status": {
                "phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}],
                "containerStatuses": [{"name": self.container["name"], "ready": is_ready, "state": state}],
                "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now()}]}})

    def supervise(self):
        """Probes the container until it ends or the pod is deleted."""
        has_started, unready, dead = False, 0, 0
        self.report("Running", False)
        while self.process.poll() is None and not self.deleted.wait(1):
            has_started = has_started or self.passes("startupProbe")
            if not has_started:
                continue
            unready = 0 if self.passes("readinessProbe") else unready + 1
            if unready == 0 or unready >= self.container["readinessProbe"]["failureThreshold"]:
                self.report("Running", unready == 0)
            dead = 0 if self.passes("livenessProbe") else dead + 1
            if dead > 0 and dead >= self.container["livenessProbe"]["failureThreshold"]:
                self.send(signal.SIGKILL)

    def terminate(self):
        deadline = time.monotonic() + self.pod["spec"]["terminationGracePeriodSeconds"]
        if "lifecycle" in self.container:
            self.hook_code = self.execute(self.container["lifecycle"]["preStop"]["exec"]["command"]).wait()
        self.send(signal.SIGTERM)
        try:
            self.process.wait(max(2, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            self.kubelet.killed.append(self.pod_name)
            self.send(signal.SIGKILL)
            self.process.wait()

    def run_container(self):
        self.prepare()
        command = [re.sub(r"\$\((\w+)\)", lambda match: self.environment[match[1]], word)
                   for word in self.container["command"] + self.container.get("args", [])]
        while True:
            self.process = self.execute(command)
            self.supervise()
            if self.process.poll() is None:
                self.terminate()
            if self.pod["spec"]["restartPolicy"] == "Never":
                break
            self.report("Running", False)
            while not self.deleted.wait(2) and self.is_held:
                pass
            if self.deleted.is_set():
                break
            self.restarts += 1
        self.report("Succeeded" if self.process.returncode == 0 else "Failed", False)
        self.sandbox.kill()
        self.sandbox.wait()

    def run(self):
        if self.container["image"] in self.kubelet.images:  # Otherwise the pod stays pending, as after a failed pull.
            self.run_container()
        self.deleted.wait()
        self.api("DELETE", f"{CORE}/pods/{self.pod_name}",
                 {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})


class Kubelet(threading.Thread):
    def __init__(self, api, home, images):
        super().__init__(daemon=True)
        self.api, self.home, self.images = api, home, images
        self.pods = {}  # by uid, in the order of their starts
        self.killed = []  # the pods that outlasted their grace period
        self.ready_hosts = []  # the endpoints of the clients' Service
        self.hosts = ""
        room = {"cpu": "64", "memory": "256Gi", "pods": "100"}
        for number, zone in enumerate(["east", "east", "west", "west", "3", "3"]):
            name = f"machine-{number}"
            api.create("/api/v1/nodes", {
                "metadata": {"name": name,
                             "labels": {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}},
                "status": {"capacity": room, "conditions": [{"type": "Ready", "status": "True"}]}})

    def latest(self, name):
        return [pod for pod in list(self.pods.values()) if pod.pod_name == name][-1]

    def claim_directory(self, name):
        directory = self.home / "volumes" / self.api.get(f"{CORE}/persistentvolumeclaims/{name}")["metadata"]["uid"]
        (directory / "lost+found").mkdir(parents=True, exist_ok=True)
        return directory

    def provision(self):
        for claim in self.api.get(f"{CORE}/persistentvolumeclaims")["items"]:
            if claim["status"]["phase"] == "Pending":
                reference = {key: claim["metadata"][key] for key in ("name", "namespace", "uid")}
                self.api.create("/api/v1/persistentvolumes", {"metadata": {"name": reference["uid"]}, "spec": {
                    "capacity": claim["spec"]["resources"]["requests"], "accessModes": claim["spec"]["accessModes"],
                    "storageClassName": claim["spec"]["storageClassName"], "claimRef": reference,
                    "hostPath": {"path": str(self.home / "volumes" / reference["uid"])}}})

    def publish_names(self):
        lines, ready_hosts = ["127.0.0.1 localhost"], []
        for group in self.api.get("/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices")["items"]:
            labels = group["metadata"]["labels"]
            service = labels["kubernetes.io/service-name"]
            for endpoint in group.get("endpoints") or []:
                if not endpoint["conditions"]["ready"]:
                    continue
                if "service.kubernetes.io/headless" not in labels:
                    ready_hosts.append(f"{endpoint['targetRef']['name']}.{service}-nodes.{DOMAIN}")
                    continue
                name = ".".join(filter(None, [endpoint.get("hostname"), service, DOMAIN]))
                lines.append(f"{endpoint['addresses'][0]} {name} {name}.")
        self.ready_hosts = ready_hosts
        hosts = "\n".join(sorted(lines)).ljust(4095) + "\n"
        if hosts != self.hosts:
            self.hosts = hosts
            with open(self.home / "hosts", "r+") as file:  # It is mounted, so it is overwritten in place.
                file.write(hosts)

    def run(self):
        numbers = itertools.count()
        for _ in range(14400):
            self.provision()
            for pod in self.api.get(f"{CORE}/pods")["items"]:
                uid = pod["metadata"]["uid"]
                if uid not in self.pods and "nodeName" in pod["spec"]:
                    self.pods[uid] = Pod(self, pod, next(numbers))
                    self.pods[uid].start()
                if uid in self.pods and "deletionTimestamp" in pod["metadata"]:
                    self.pods[uid].deleted.set()
            policies = self.api.get("/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies")["items"]
            present = [pod for pod in self.pods.values() if not pod.deleted.is_set() or pod.is_alive()]
            for pod in present:
                if pod.reported and pod.reported[0] == "Running":
                    pod.filter_ingress(policies, present)
            self.publish_names()
            time.sleep(0.5)
