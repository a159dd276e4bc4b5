"""Causes what kvctl doctor looks for. `make test` runs the first few cases, `make soak` all."""
import contextlib
import glob
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time

import redis
from http_lib import HTTP, PARTITIONS, PORT, QUICK, Client, cluster, kvctl, node_pid, run, tool, until, url

T, B = os.environ["T"], os.path.abspath(os.environ["B"])

RISKY = re.compile(r"--force|--bootstrap|^rm |"
                   r"\b(drop|remove|replace|rebuild|give-up|void|cancel|adopt|demote|finalize)\b")


def attempt(*words):
    return subprocess.run([B + "/kvctl", "--cluster", T + "/c/cluster.json", *map(str, words)],
                          capture_output=True, text=True, timeout=60)


def doctor():
    done = attempt("doctor", "-o", "json")
    report = json.loads(done.stdout)
    assert report["ok"] == (done.returncode == 0) == (not report["findings"]), done
    assert not any(RISKY.search(finding["command"]) for finding in report["findings"]), report
    return {**report, "exit": done.returncode}


def checks():
    return {finding["check"] for finding in doctor()["findings"]}


def found(check, command, over_http=True):
    """Waits for the finding, and sees that the node which reports it has it in its metrics and for the dashboard."""
    def look():
        member = "risky_command" if RISKY.search(command) else "command"
        return next((f for f in doctor()["findings"] if f["check"] == check and f.get(member) == command), None)

    def in_metrics(node):
        return re.search(f'kvd_findings{{check="{check}".*}} [1-9]', node("GET", "/metrics").body.decode())

    def on_route(node):
        return check in {f["check"] for f in node("GET", "/v1/doctor").json["findings"]}

    def is_shown(shows):
        """A job's finding moves with the leader of partition 0, and lapses when the job records why it waits."""
        nonlocal finding
        if shows(Client(finding["seen_by"][0])):
            return True
        finding = look() or finding
        return False
    try:
        finding = until(check, look)
    except AssertionError:
        print(doctor())
        raise
    if over_http:
        until("the metric", lambda: is_shown(in_metrics))
        until("the route", lambda: is_shown(on_route))
    print(attempt("doctor").stdout if "VERBOSE" in os.environ else "", end="")
    return finding


def healthy():
    try:
        until("health", lambda: doctor()["ok"])
    except AssertionError:
        print(doctor())
        raise


def restart(node, *options, **environment):
    cluster("kill", node)
    subprocess.run(["tools/cluster", "start", "--dir", T + "/c", str(node), *options], capture_output=True,
                   env={**os.environ, **environment}, timeout=60, check=not options)


def backup_age(node):
    return Client(node)("GET", "/v1/doctor").json["backup_age_ms"]


def events():
    return Client()("GET", "/v1/doctor").json["events"]


def a_healthy_cluster_has_no_finding():
    redis.Redis("127.0.0.1", PORT).set("k", "v")
    healthy()
    assert kvctl("doctor") == "nothing is wrong; 3 of 3 nodes examined; last backup: none recorded\n"
    kvctl("node", "may-stop", 2)
    until("the route", lambda: Client()("GET", "/v1/may-stop?node=2", want=None).json == {"node": 2, "ok": True})


def only_a_whole_backup_counts():
    kvctl("backup", "create", T + "/part", "--keyspace", "default")
    assert attempt("backup", "create", T + "/part").returncode != 0
    assert doctor()["backup_age_ms"] is None


def an_unfinished_migration():
    kvctl("put", "kvd:migrate", "position")
    found("migration_unfinished", "kvctl migrate finish --from redis://HOST")
    kvctl("del", "kvd:migrate")
    healthy()


def a_dead_node():
    cluster("kill", 3)
    assert found("node_unreachable", "kvctl node replace 3")["command"] == "systemctl start kvd"
    until("new leaders",
          lambda: len(found("under_replicated", "kvctl node replace 3")["partitions"]) == PARTITIONS + 1)
    assert doctor()["exit"] == 4 and checks() == {"node_unreachable", "under_replicated"}
    assert attempt("node", "may-stop", 2, "--timeout", "300ms").returncode == 4
    assert "on node 3 is away" in Client(2)("GET", "/v1/may-stop", want=503).json["reason"]
    assert Client()("GET", "/readyz").json["ok"]
    kvctl("backup", "create", T + "/whole")
    assert doctor()["backup_age_ms"] is not None


def a_lost_majority():
    cluster("kill", 2)
    assert len(found("majority_lost", "kvctl backup rebuild DATA_DIR.. NEW_BACKUP_DIR")["partitions"]) == PARTITIONS + 1
    text = attempt("doctor")
    assert text.returncode == 6 and text.stdout.startswith("CRITICAL") and "node replace" not in text.stdout, text
    assert text.stdout.index("systemctl start kvd") < text.stdout.index("kvctl backup rebuild"), text
    assert "node 2 at 127.0.0.2" in text.stdout and "node 3 at 127.0.0.3" in text.stdout
    until("the event", lambda: "majority_lost cluster" in {event["topic"] for event in events()})
    assert not any(event["text"].startswith("resolved") and "too few" in event["text"] for event in events()[:4])
    cluster("kill", 1)
    assert attempt("doctor", "--timeout", "200ms").returncode in (6, 7)


def the_backup_is_remembered_and_passed_on():
    cluster("start", "all")
    assert backup_age(1) is not None
    until("the node that was away", lambda: backup_age(3) is not None)
    healthy()


def admitted_client():
    connection = socket.create_connection(("127.0.0.1", PORT), timeout=30)
    with contextlib.suppress(ConnectionError):
        connection.sendall(b"PING\r\n")
        if connection.recv(64) == b"+PONG\r\n":
            return connection
    connection.close()
    return None


def a_crowded_node_and_its_damaged_state():
    aside = T + "/c/node-1/data/state.damaged.2"
    os.mkdir(aside)
    restart(1, KVD_LIMIT_CONNECTIONS="20")
    subprocess.run(found("state_damaged", "rm -r " + aside)["risky_command"].split(), check=True)
    healthy()
    idle = [until("a place", admitted_client) for _ in range(20)]  # an earlier client may be slow to free its own
    idle += [socket.create_connection(("127.0.0.1", port)) for port in [PORT] * 5 + [HTTP] * 25]
    until("the limit", lambda: "connections_full" in checks())
    assert Client()("GET", "/livez").json["ok"]
    assert Client()("GET", "/readyz", want=503).json["reasons"][-1]["check"] == "connections"
    assert Client()("GET", url("k"), want=503).json["error"]["message"] == "over limit.connections"
    for connection in idle:
        connection.close()
    healthy()


def one_node_that_refuses_the_key_fails_no_call():
    cluster("kill", 1)
    stranger = subprocess.Popen([B + "/kvd", "--node-data", T + "/stranger", "--resp-port", str(PORT), "--native-port",
                                 str(PORT + 1)], stderr=subprocess.DEVNULL)

    def get(*nodes, key="/c/client.key"):
        addresses = ",".join(f"127.0.0.{node}:{PORT + 1}" for node in nodes)
        return subprocess.run([B + "/kvctl", "--addr", addresses, "--key", T + key, "get", "k"], capture_output=True)
    try:
        until("the refusal", lambda: get(1).returncode == 5)
        assert [get(1, 2, 3).stdout for _ in range(15)] == [b"v\n"] * 15
        assert get(2, 3, 9, key="/stranger/client.key").returncode == 5
    finally:
        stranger.kill()
        stranger.wait()
    cluster("start", 1)


def libfaketime():
    """The faketime program fails if a killed process with the same pid has left its semaphore. The library does not."""
    return glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")[0]


def two_wrong_clocks():
    shim = os.path.realpath(os.environ["B"] + "/wall_clock.so")
    for node in (2, 3):
        restart(node, "--timeout", "1", LD_PRELOAD=shim, WALL_CLOCK_OFFSET="-3600")
    until("the two", lambda: {f["subject"] for f in doctor()["findings"] if f["check"] == "clock_wrong"}
          == {"node 2", "node 3"})
    for node in (2, 3):
        restart(node)
    healthy()


def a_cut_is_no_death():
    kvctl("fault", "partition", "3")
    assert found("leaderless", "kvctl status", over_http=False)["seen_by"] == [3]
    found("node_unreachable", "kvctl fault clear")
    assert "majority_lost" not in checks()
    kvctl("fault", "clear")
    healthy()
    until("events", lambda: {"node 3 at 127.0.0.3 is unreachable", "resolved: node 3 at 127.0.0.3 is unreachable"}
          <= {event["text"] for event in events()})


def an_old_backup():
    restart(1, KVD_DOCTOR_BACKUP_AGE="4s")
    found("backup_old", "kvctl backup create DIR")
    kvctl("backup", "create", T + "/again")
    assert "backup_old" not in checks()
    cluster("kill", "all")
    for node in (1, 2, 3):
        with open(f"{T}/c/node-{node}/data/last-backup", "r+b") as file:
            file.write(b"damaged")
    cluster("start", 2, 3)
    restart(1, KVD_DOCTOR_BACKUP_AGE="1s")
    assert "no backup" in found("backup_old", "kvctl backup create DIR")["text"]


def a_filling_disk():
    restart(1, KVD_DOCTOR_DISK_FREE="1000TiB")
    found("disk_filling", "kvctl node compact 1")


def certify(*clock):
    tool(*clock, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
         "-days", 30, "-subj", "/CN=kvd", "-keyout", T + "/key.pem", "-out", T + "/cert.pem")


def a_certificate_runs_out():
    certify("env", f"LD_PRELOAD={libfaketime()}", f"FAKETIME=-{30 * 86400 - 8}")
    restart(1, KVD_TLS_CERT=T + "/cert.pem", KVD_TLS_KEY=T + "/key.pem")
    os.remove(T + "/c/node-1/data/tls-required")  # later starts go without TLS
    found("certificate_expiring", "systemctl reload kvd", over_http=False)
    found("certificate_expired", "systemctl reload kvd", over_http=False)
    certify()
    os.kill(node_pid(1), signal.SIGHUP)
    until("the new certificate", lambda: checks() <= {"plain_text"})  # the other nodes have no TLS


def mixed_versions():
    version = tool(B + "/kvd", "--version").split()[1]
    os.mkdir(T + "/other")
    shutil.copy(B + "/kvctl", T + "/other")
    with open(B + "/kvd", "rb") as own, open(shutil.copy(B + "/kvd", T + "/other"), "wb") as other:
        other.write(own.read().replace(version.encode() + b"\0", b"9" + version[1:].encode() + b"\0"))
    restart(1, BUILD=T + "/other")
    finding = found("mixed_versions", "kvctl node restart ID -- ssh HOST sudo systemctl restart kvd")
    assert "9" + version[1:] in finding["text"]
    restart(1)
    healthy()


def a_stuck_job():
    kvctl("node", "drain", 3, "--force")
    job = until("the drain", lambda: next((job["id"] for job in Client()("GET", "/v1/jobs").json["jobs"]
                                           if job["kind"] == "drain"), None))
    until("the cause", lambda: "no other node" in found("job_stuck", f"kvctl job cancel {job}")["text"])
    kvctl("job", "pause", job)
    found("job_stuck", f"kvctl job resume {job}")
    kvctl("job", "cancel", job)
    healthy()


def a_stuck_saga():
    with open(T + "/saga", "w") as file:
        file.write("step a\nincr s 1\nundo\nif mended exists\nincr s -1\nstep b\nif never exists\n")
    assert attempt("saga", "run", T + "/saga").returncode == 4
    saga = json.loads(kvctl("saga", "list", "-o", "json"))["id"]
    mend = found("saga_stuck", f"kvctl saga retry {saga}")["command"]
    kvctl("put", "mended", 1)
    attempt(*mend.split()[1:])
    healthy()


def hints_and_purges_wait():
    kvctl("keyspace", "create", "carts", "--mode", "ap", "--sloppy", "--replicas", 2, "--partition", "hash:6")
    cluster("kill", 3)
    for i in range(40):
        until("a sloppy write", lambda: Client()("PUT", url(f"k{i}", "carts"), "v", want=None).status < 300)
    found("hints_old", "kvctl repair carts")
    found("purge_stuck", "kvctl node replace 3")
    cluster("start", 3)
    healthy()


def a_replica_falls_behind():
    restart(2, LD_PRELOAD=B + "/disk_fault.so", DISK_FAULT_DIR=T + "/c/node-2/data", DISK_FAULT_FILE=T + "/fault")
    with open(T + "/fault", "w") as file:
        file.write("hang all\n")
    try:
        until("the stall", lambda: attempt("put", "k", "v").returncode == 0 and "disk_stalled" in checks())
        wait = found("replica_behind", f"kvctl ready --addr 127.0.0.2:{PORT + 1} --timeout 10m")["command"]
    finally:
        os.remove(T + "/fault")
    kvctl(*wait.split()[1:])
    healthy()


def an_empty_node():
    cluster("wipe", 1)
    cluster("kill", 2, 3)
    restart(1, "--timeout", "1")
    found("no_cluster", "kvd --config FILE --bootstrap", over_http=False)
    until("the metric", lambda: re.search(b'kvd_findings{check="no_cluster".*} 1', Client()("GET", "/metrics").body))
    # The node cannot know yet whether its cluster asks for a login, which this route would need.
    assert "--bootstrap" in Client()("GET", "/v1/doctor", want=503).json["error"]["message"]


def an_unfinished_upgrade():
    cluster("wipe", "all")
    os.environ["KVD_CLUSTER_FEATURE_LEVEL"] = "6"
    cluster("up", "--nodes", 3, "--base-port", PORT)
    kvctl(*found("upgrade_unfinished", "kvctl upgrade finalize")["risky_command"].split()[1:])
    healthy()


def transactions_span_partitions():
    cluster("wipe", "all")
    tool("env", "KVD_COORDINATOR_SETTLE=1s", "KVD_CLUSTER_PARTITIONS=8", "tools/cluster", "up", "--dir", T + "/c",
         "--nodes", 3, "--base-port", PORT)
    kvctl("keyspace", "alter", "default", "--layout", "pinned")
    cluster("add")
    load = subprocess.Popen(["redis-benchmark", "-p", str(PORT), "-l", "-c", "4", "-r", "100000", "-t", "mset"],
                            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        assert "{hashtag}" in found("transactions_cross", "kvctl hot")["advice"]
    finally:
        load.kill()
        load.wait()
    until("the finding has ended", lambda: "transactions_cross" not in checks())


def load_raises_no_alarm():
    load = subprocess.Popen(["redis-benchmark", "-p", str(PORT), "-l", "-c", "4", "-r", "1000", "-t", "set,get"],
                            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        kvctl("keyspace", "create", "wide", "--partition", "hash:64")
        for _ in range(30):
            assert doctor()["findings"] == []
            time.sleep(0.1)
    finally:
        load.kill()
        load.wait()


run(a_healthy_cluster_has_no_finding, only_a_whole_backup_counts, an_unfinished_migration, a_dead_node,
    a_lost_majority, the_backup_is_remembered_and_passed_on, a_crowded_node_and_its_damaged_state,
    one_node_that_refuses_the_key_fails_no_call)
if not QUICK:
    run(a_cut_is_no_death, an_old_backup, a_filling_disk, a_certificate_runs_out, mixed_versions, a_stuck_job,
        a_stuck_saga, hints_and_purges_wait, a_replica_falls_behind, an_empty_node, an_unfinished_upgrade,
        load_raises_no_alarm, two_wrong_clocks, transactions_span_partitions)
