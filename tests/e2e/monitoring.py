"""Metrics, probes, alert rules, INFO and SLOWLOG of three nodes, read by Prometheus' and Redis' own tools."""
import json
import os
import subprocess
import urllib.request

import redis
import yaml
from http_lib import PARTITIONS, PORT, QUICK, Client, cluster, kvctl, run, tool, until, url

RULES = os.path.abspath("tools/monitoring/alerts.yml")
STEPS = 20  # of a scenario; each evaluates all rules, and is a minute unless an alert waits longer
LONG_WAITS = {"KvdMixedVersions": 60, "KvdUpgradeUnfinished": 24 * 60}  # minutes
one = Client(1)
resp = redis.Redis("127.0.0.1", PORT)
fired = set()


def parse(text):
    return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in text.splitlines() if line[0] != "#")}


def metrics(node=1):
    return parse(Client(node)("GET", "/metrics").body.decode())


def scenario(before, after, alerts):
    """A time in which gauges stay as `after` has them, and counters rise each minute as between the two."""
    with open(RULES) as file:
        rules = file.read()
    minutes = max([STEPS] + [LONG_WAITS.get(alert, 0) for alert in alerts])
    series = []
    for name, value in after.items():
        family = name.split("{")[0]
        step = value - before.get(name, 0) if family.endswith(("_total", "_count", "_bucket")) else 0
        if family in rules:
            series.append({"series": name, "values": f"{value:f}+{step:f}x{minutes}"})
    checks = [{"expr": f'max(ALERTS{{alertname="{alert}",alertstate="firing"}})', "eval_time": f"{minutes}m",
               "exp_samples": [{"labels": "{}", "value": 1}]} for alert in alerts]
    fired.update(alerts)
    none = [{"expr": "ALERTS", "eval_time": f"{minutes}m", "exp_samples": []}]
    return minutes, {"interval": "1m", "input_series": series, "promql_expr_test": checks or none}


def check_alerts(*scenarios):
    path = os.environ["T"] + "/rules-test.yml"
    for length in sorted({minutes for minutes, _ in scenarios}):
        with open(path, "w") as file:
            json.dump({"rule_files": [RULES], "evaluation_interval": f"{length // STEPS}m",
                       "tests": [test for minutes, test in scenarios if minutes == length]}, file)
        tool("promtool", "test", "rules", path)


def counts_are_true():
    until("readiness", lambda: one("GET", "/readyz", want=None).status == 200)
    before, info = metrics(), resp.info()
    for i in range(20):
        resp.set(f"k{i}", "v" * 1000, ex=1000 if i < 5 else None)
    assert resp.mget("k0", "k1", "none") == [b"v" * 1000] * 2 + [None] and resp.get("none") is None
    one("GET", url("k2"))
    one("POST", "/v1/txn", {"if": [{"key": "none", "exists": True}], "commands": [["DEL", "k0"]]}, want=412)
    resp.ping()
    after, now = metrics(), resp.info("all")
    rise = {name: value - before.get(name, 0) for name, value in after.items()}
    assert rise['kvd_request_duration_seconds_count{protocol="resp",kind="write"}'] == 20
    assert rise['kvd_request_duration_seconds_bucket{protocol="http",kind="read",le="+Inf"}'] == 1
    assert rise['kvd_transactions_total{outcome="aborted"}'] == rise['kvd_request_errors_total{code="CONDITION"}'] == 1
    assert {name.split('"')[1] for name in after if name.startswith("kvd_transaction_batches_total{")} == {
        "one_phase", "votes", "locks", "reads", "withdrawal", "recovery", "failed"}
    assert (now["keyspace_hits"] - info["keyspace_hits"], now["keyspace_misses"] - info["keyspace_misses"]) == (3, 2)
    assert now["cmdstat_set"]["calls"] == 20 and now["cmdstat_set"]["usec"] > 0 and now["cmdstat_ping"]["calls"] == 1
    assert now["maxmemory_policy"] == "noeviction" and "cmdstat_set" not in resp.info()
    assert after['kvd_jobs{state="running"}'] == 0 and after['kvd_partitions{keyspace="default"}'] == PARTITIONS
    until("INFO keyspace", lambda: resp.info("keyspace") == {"db0": {"keys": 20, "expires": 5, "avg_ttl": 0}})
    until("led keys", lambda: sum(metrics(n)['kvd_led_keys{keyspace="default"}'] for n in (1, 2, 3)) == 20)
    assert 1000 < resp.memory_usage("k0") < 1100 and resp.memory_usage("none", samples=5) is None
    assert resp.eval("return redis.call('exists', KEYS[1])", 1, "k0") == 1
    assert sum(metrics(n)['kvd_transaction_batches_total{ending="one_phase"}'] for n in (1, 2, 3)) > 0
    tool("promtool", "check", "metrics", stdin=one("GET", "/metrics").body.decode())
    resp.hset("k19h", mapping={i: "v" * 100 for i in range(100)})
    assert 10000 < resp.memory_usage("k19h") < 20000
    assert one("GET", "/v1/kv/default?prefix=k19h").json["items"][0]["type"] == "hash"
    assert one.error("GET", url("k19h"), want=409)["code"] == "WRONG_TYPE" and resp.delete("k19h")


def redis_tools_read_them():
    stat = subprocess.Popen(["stdbuf", "-oL", "redis-cli", "-p", str(PORT), "--stat"],
                            stdout=subprocess.PIPE, text=True)
    exporter = subprocess.Popen(["prometheus-redis-exporter", f"-redis.addr=127.0.0.1:{PORT}",
                                 f"-web.listen-address=127.0.0.1:{PORT + 8}"], stderr=subprocess.DEVNULL)

    def scrape():
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{PORT + 8}/metrics", timeout=20) as response:
                return parse(response.read().decode())
        except OSError:
            return None
    try:
        # A count lags on a follower.
        until("redis-cli --stat", lambda: stat.stdout.readline().split()[:1] == ["20"])
        seen = until("the exporter", lambda: (page := scrape()) and page.get('redis_db_keys{db="db0"}') == 20 and page)
        assert seen["redis_up"] == 1
        assert seen['redis_commands_total{cmd="set"}'] == 20
        assert seen["redis_keyspace_hits_total"] == resp.info()["keyspace_hits"] and "redis_slowlog_length" in seen
    finally:
        for process in (stat, exporter):
            process.kill()
            process.wait()


def databases_have_their_numbers():
    redis.Redis("127.0.0.1", PORT, db=7).set("k", "v")
    until("db7", lambda: {name: db["keys"] for name, db in resp.info("keyspace").items()} == {"db0": 20, "db7": 1})
    kvctl("keyspace", "drop", "db7", "--yes", "db7")


def a_cut_off_node_says_so():
    three, slow = Client(3), redis.Redis("127.0.0.3", PORT)
    slow.slowlog_reset()
    kvctl("fault", "partition", "3")
    until("no leader", lambda: metrics(3)['kvd_partitions_leaderless{keyspace="default"}'] == PARTITIONS)
    assert three("GET", "/readyz", want=503).json["reasons"] == [
        {"check": "partitions",
         "reason": f"{PARTITIONS} of {PARTITIONS} partitions have no leader that this node can reach"}]
    assert three("GET", "/livez").json["ok"] and three("GET", "/readyz?exclude=partitions").json["ok"]
    until("the majority", lambda: sum(metrics(n)["kvd_raft_leaders"] for n in (1, 2)) == PARTITIONS + 1)
    until("its readiness", lambda: one("GET", "/readyz", want=None).status == 200)
    assert resp.set("k0", "new")  # the majority leads its partition
    before = metrics(3)
    refused = three("GET", url("k0"), want=503)
    assert refused.json["error"]["applied"] == "no" and refused.headers["Retry-After"] == "1"
    try:
        assert not slow.set("k" * 40, "secret")
    except redis.RedisError:
        pass
    entry = slow.slowlog_get(1)[0]
    assert entry["command"] == b"SET " + b"k" * 38 + b"... (2 more bytes) ... (1 more arguments)", entry
    assert entry["duration"] >= 100000 and slow.slowlog_len() >= 1 and slow.slowlog_reset() and slow.slowlog_len() == 0
    leader = until("a leader's view", lambda: max((metrics(n) for n in (1, 2)), key=lambda m: m["kvd_raft_leaders"]))
    check_alerts(scenario(before, metrics(3), ["KvdMajorityLost", "KvdRequestsFailing", "KvdHighLatency"]),
                 scenario(leader, leader, ["KvdLinkDown", "KvdUnderReplicated"]))
    cluster("heal")
    until("readiness", lambda: all(metrics(n)["kvd_ready"] for n in (1, 2, 3)))


def every_alert_fires_and_none_when_healthy():
    tool("promtool", "check", "rules", RULES)
    healthy = until("health", lambda: (m := metrics())["kvd_raft_under_replicated"] == 0 and m['kvd_peer_up{peer="3"}']
                    and not m['kvd_partitions_leaderless{keyspace="_system"}'] and m['kvd_ready']
                    and not any(value for name, value in m.items() if name.startswith("kvd_findings")) and m)
    healthy['up{job="kvd"}'] = 1
    faults = [("KvdNodeDown", {'up{job="kvd"}': 0}), ("KvdFrequentElections", {"kvd_raft_elections_total": 1000}),
              ("KvdOverloaded", {"kvd_open_requests": 16384}),
              ("KvdConnectionsNearLimit", {"kvd_connections": healthy["kvd_connections_limit"]})]
    found = []
    details = {"leaderless": {'kvd_partitions_leaderless{keyspace="default"}': 8},
               "node_unreachable": {'kvd_peer_up{peer="3"}': 0}}
    with open(RULES) as file:
        rules = yaml.safe_load(file)["groups"][0]["rules"]
    for series in (name for name in healthy if name.startswith("kvd_findings")):
        _, check, _, severity, _ = series.split('"')
        [rule] = [rule for rule in rules if f'check="{check}"' in rule["expr"]]
        assert rule["labels"]["severity"] == severity, check
        found.append(scenario({}, {series: 1, **details.get(check, {})}, [rule["alert"]]))
    assert all(name in healthy for _, changes in faults for name in changes)
    check_alerts(scenario(healthy, healthy, []), *found,
                 *(scenario(healthy, {**healthy, **changes}, [alert]) for alert, changes in faults))
    assert fired == {rule["alert"] for rule in rules}


def series_do_not_grow_with_partitions():
    before = len(metrics())
    kvctl("keyspace", "create", "wide", "--partition", f"hash:{16 if QUICK else 1000}", "--timeout", "100s")
    assert before < len(metrics()) < min(before + 12, 5000)


run(counts_are_true, redis_tools_read_them, databases_have_their_numbers, a_cut_off_node_says_so,
    every_alert_fires_and_none_when_healthy, series_do_not_grow_with_partitions)
