"""Renders the Helm chart with many values. The test kubernetes installs it.

usage: chart.py DIRECTORY PROGRAMS HELM
"""
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import yaml

home, programs, helm = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
EVERYTHING = {"archiver": {"destination": "s3://backups/kvd"}, "metrics": {"podMonitor": True},
              "networkPolicy": {"enabled": True}, "tls": {"secretName": "certificate"}}
CONTROLLER_PODS = ("Deployment/kvd-controller", "Job/kvd-wait")


def template(values, release="kvd", namespace="shop", chart="tools/chart"):
    return subprocess.run([helm, "template", release, chart, "--kube-version", "1.34.0", "-n", namespace, "-f", "-"],
                          input=json.dumps(values), text=True, capture_output=True, timeout=120)


def pods(objects):
    return {key: body["spec"]["template"] for key, body in objects.items() if "template" in body.get("spec", {})}


def check_config(pod):
    """Gives kvd the file, options and variables of a node, with the paths of this test."""
    (container,) = pod["spec"]["containers"]
    (home / "kvd.yaml").write_text(pod["metadata"]["annotations"]["kvd/config"].replace("/run/kvd/tls", str(home)))
    variables = {"KVD_RESP_REQUIRE_AUTH": "true"}  # from the image
    variables |= {variable["name"]: variable.get("value", "10.0.0.1") for variable in container["env"]}
    variables["KVD_NODE_DATA"] = str(home / "data")
    name = pod["metadata"]["labels"]["app.kubernetes.io/instance"]
    options = [word.replace("/run/kvd/pod", str(home)).replace("$(POD_NAME)", f"{name}-63")
               for word in container["args"]]
    result = subprocess.run([f"{programs}/kvd", "--check-config", *options], env=variables, text=True,
                            capture_output=True, timeout=60)
    assert result.returncode == 0, result


def render(values, **options):
    """Returns the objects by KIND/NAME, after the checks that hold for any values."""
    result = template(values, **options)
    assert result.returncode == 0, result.stderr
    bodies = [body for body in yaml.safe_load_all(result.stdout) if body]
    objects = {f"{body['kind']}/{body['metadata']['name']}": body for body in bodies}
    assert len(objects) == len(bodies), "two objects share a name"
    assert all(len(body["metadata"]["name"]) <= 63 for body in bodies)
    for key, pod in pods(objects).items():
        if key.startswith("StatefulSet/"):
            check_config(pod)
    return objects


def rights(objects):
    return {user: entry["rights"] for user, entry in json.loads(objects["ConfigMap/kvd"]["data"]["users.json"]).items()}


def config(objects):
    return json.loads(pods(objects)["StatefulSet/kvd"]["metadata"]["annotations"]["kvd/config"])


def test_defaults():
    subprocess.run([helm, "lint", "--strict", "--quiet", "--kube-version", "1.34.0", "tools/chart"], check=True)
    objects = render(EVERYTHING)
    assert set(objects["Secret/kvd"]["data"]) == {"password-app", "password-monitor"}
    assert rights(objects) == {"app": {"default": "write"}, "monitor": {"*": "read"}}
    nodes = objects["StatefulSet/kvd"]["spec"]
    assert nodes["updateStrategy"]["type"] == "OnDelete"
    assert nodes["template"]["spec"]["affinity"]["podAntiAffinity"][
        "requiredDuringSchedulingIgnoredDuringExecution"] == [
        {"topologyKey": "kubernetes.io/hostname", "labelSelector": nodes["selector"]}]
    for key, pod in pods(objects).items():
        resources = pod["spec"]["containers"][0]["resources"]
        assert set(resources["requests"]) == {"cpu", "memory"} and "memory" in resources["limits"], key
        assert pod["spec"]["automountServiceAccountToken"] == (key in CONTROLLER_PODS), key
    assert "kvd-admin" not in json.dumps([objects[key] for key in CONTROLLER_PODS])


def test_fields_that_kubernetes_never_lets_change():
    nodes = render({"commonLabels": {"team": "shop"}})["StatefulSet/kvd"]["spec"]
    assert {field: nodes[field] for field in ("serviceName", "podManagementPolicy", "selector")} == {
        "serviceName": "kvd-nodes", "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app.kubernetes.io/name": "kvd", "app.kubernetes.io/instance": "kvd",
                                     "app.kubernetes.io/component": "node"}}}
    assert nodes["volumeClaimTemplates"] == [{
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}}]


def test_examples_of_the_manual():
    for page in ("docs/guide/kubernetes.md", "docs/reference/helm-chart.md"):
        for example in re.findall(r"^```yaml\n(.*?)^```", Path(page).read_text(), flags=re.M | re.S):
            render(yaml.safe_load(example))


def test_users_get_exactly_their_rights():
    for listed, expected in (({"app": {"orders": "write"}}, {"app": {"orders": "write"}}), ({}, {}),
                             ({"app": None, "shop": {"default": None, "a": "read"}}, {"shop": {"a": "read"}})):
        assert rights(render({"users": listed})) == expected | {"monitor": {"*": "read"}}


def test_settings():
    settings = {"http": {"names": ["a.example", "b.example"]}, "log": {}, "limit.value": 10_000_000, "memory": None,
                "tls": {"allow_plain": True}, "coordinator": {"split.bytes": "1GiB"}, "resp.port": 7400}
    assert config(render({"config": settings, "tls": {"secretName": "certificate"}})) == {
        "http.names": ["a.example", "b.example"], "limit.value": 10_000_000, "tls.allow_plain": True,
        "coordinator.split.bytes": "1GiB", "resp.port": 7400,
        "tls.cert": "/run/kvd/tls/tls.crt", "tls.key": "/run/kvd/tls/tls.key"}
    render(EVERYTHING | {"replicas": 64}, release="r" * 45, namespace="n" * 63)


def test_missing_values():
    """helm upgrade --reuse-values leaves out the values that the installed chart did not have."""
    defaults = yaml.safe_load(Path("tools/chart/values.yaml").read_text())
    required = json.loads(Path("tools/chart/values.schema.json").read_text())["required"]
    objects = render({key: None for key in defaults if key not in required})
    assert "Role/kvd-controller" in objects
    assert all(pod["spec"]["securityContext"]["fsGroup"] == 7400 for pod in pods(objects).values())


def test_usual_values():
    rule = {"topologyKey": "rack", "labelSelector": {}}
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    objects = render(EVERYTHING | {
        "commonLabels": {"team": 7, "app.kubernetes.io/name": "other"}, "commonAnnotations": {"owner": "shop"},
        "podLabels": {"tier": "data"}, "podAnnotations": {"scrape": True}, "priorityClassName": "high",
        "podSecurityContext": {"runAsUser": None, "fsGroup": 5}, "securityContext": {"readOnlyRootFilesystem": False},
        "serviceAccount": {"name": "store", "annotations": {"role": "backups"}},
        "affinity": {"nodeAffinity": {required: {}}, "podAntiAffinity": {required: [rule]}},
        "extraEnv": [{"name": "TZ", "value": "UTC"}], "extraVolumes": [{"name": "keys", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "keys", "mountPath": "/keys"}]})
    for key, body in objects.items():
        assert body["metadata"]["labels"]["team"] == "7" and body["metadata"]["annotations"]["owner"] == "shop", key
    assert objects["ServiceAccount/store"]["metadata"]["annotations"]["role"] == "backups"
    for key, pod in pods(objects).items():
        spec, labels = pod["spec"], pod["metadata"]["labels"]
        assert (labels["tier"], labels["app.kubernetes.io/name"], spec["priorityClassName"]) == ("data", "kvd", "high")
        assert "runAsUser" not in spec["securityContext"] and spec["securityContext"]["fsGroup"] == 5, key
        assert not spec["containers"][0]["securityContext"]["readOnlyRootFilesystem"], key
        assert "nodeAffinity" in spec["affinity"] and ("podAntiAffinity" in spec["affinity"]) == key.startswith("Sta")
    for key in ("StatefulSet/kvd", "Deployment/kvd-archiver", *CONTROLLER_PODS):
        spec = pods(objects)[key]["spec"]
        (container,) = spec["containers"]
        assert [items[-1]["name"] for items in (spec["volumes"], container["volumeMounts"], container["env"])] == [
            "keys", "keys", "TZ"], key
        assert spec["serviceAccountName"] == ("kvd-controller" if key in CONTROLLER_PODS else "store")
    nodes = pods(objects)["StatefulSet/kvd"]
    assert nodes["metadata"]["annotations"]["scrape"] == "true"
    assert [term["topologyKey"] for term in nodes["spec"]["affinity"]["podAntiAffinity"][required]] == [
        "rack", "kubernetes.io/hostname"]


def test_a_standby():
    objects = render({"archiver": {"destination": "s3://backups/kvd", "standby": True},
                      "spread": {"hosts": "ScheduleAnyway"}, "existingSecret": "a", "existingAdminSecret": "b"})
    assert pods(objects)["Deployment/kvd-archiver"]["spec"]["containers"][0]["args"] == [
        "backup", "restore", "s3://backups/kvd", "--follow"]
    assert not pods(objects)["StatefulSet/kvd"]["spec"]["affinity"]
    assert not [key for key in objects if key == "Job/kvd-users" or key.startswith("Secret/")]


def test_as_a_dependency():
    parent = home / "shop"
    shutil.copytree("tools/chart", parent / "charts/kvd")
    (parent / "Chart.yaml").write_text(json.dumps({
        "apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [
            {"name": "kvd", "version": "*", "condition": "kvd.enabled"},
            {"name": "kvd", "version": "*", "alias": "cache"}]}))
    objects = render({"kvd": {"enabled": True}}, release="shop", chart=parent)
    assert "Service/shop" not in objects
    assert objects["Service/shop-kvd"]["spec"]["selector"] != objects["Service/shop-cache"]["spec"]["selector"]


def test_mistakes_are_refused():
    for values, said in (({"replicas": 2}, "replicas"), ({"replica": 5}, "replica"),
                         ({"users": {"app": {"default": "all"}}}, "default"),
                         ({"archiver": {"destination": "/archive"}}, "claimName"),
                         ({"fullnameOverride": "my.store"}, "fullnameOverride"),
                         ({"existingSecret": "mine"}, "existingAdminSecret"),
                         ({"config": {"resp": {"port": 6379}}}, "resp.port"),
                         ({"config": {"cluster.join": "db1:7401"}}, "cluster.join"),
                         ({"config": {"tls.client_ca": "/ca"}}, "tls.client_optional")):
        result = template(values)
        assert result.returncode != 0 and said in result.stderr, (values, result.stderr)


for test_name, test in list(globals().items()):
    if test_name.startswith("test_"):
        test()
        print("ok:", test_name[5:].replace("_", " "))
