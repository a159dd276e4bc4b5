"""Opens fixtures with this build, and compares with what their releases returned: stored_data.py SCRATCH [NAME..]."""
import shutil
import signal
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

import fixture
from fixture import UPGRADE_DATA, Cluster, same, until

LEVEL_TOP, FORMAT_TOP = 5, 6


def open_once(cluster, facts):
    """The first start. Nodes 1 and 2 have their hints as long as node 3 is down."""
    is_old = facts["level"] < 4
    for node in cluster.nodes if is_old else ():
        fixture.check_refused(cluster, node)
    options = UPGRADE_DATA if is_old else ()
    if "hints" in facts:
        cluster.start([1, 2], *options)
        until(f"{facts['hints']} hints", lambda: cluster.hints() == facts["hints"])
    cluster.start([node for node in cluster.nodes if node not in cluster.running], *options)
    cluster.stop()
    for node in cluster.nodes:
        same("the state format", 5, fixture.state_format(cluster.data(node)))
        same("stores of workers that are left", [], list(cluster.data(node).glob("worker*")))


def check_data(cluster, facts):
    for node in cluster.nodes:
        keys = until("all keys", lambda: fixture.read_keys(cluster, facts["keyspaces"], facts["level"], node))
        same(f"the keys through node {node}", facts["keys"], keys)
        if "access" in facts:
            same(f"users and limits on node {node}", facts["access"], fixture.read_access(cluster, node))
    same("versions", facts["versions"], fixture.read_versions(cluster))
    if "events" in facts:
        same("the feed", facts["events"], fixture.read_events(cluster, facts["cursor"]))
    if "transfers" in facts:
        fixture.check_transfers(cluster, facts["transfers"])
        until("no transaction holds locks", lambda: not cluster.ask("txn", "list"))
    if "board" in facts["states"]:
        until("the set gains a rank tree", lambda: fixture.has_rank_tree(cluster))


def check_keyspaces(cluster, facts):
    """Keyspaces keep the limit of the level that they were created at, and take settings that it lacked."""
    def takes_large_value(keyspace):
        run = cluster.connect(keyspace)
        try:
            return run("SET", "large", "v" * ((1 << 20) + 1)) == b"OK" and run("DEL", "large") == 1
        except redis.ResponseError as error:
            assert "1048576" in str(error) or "1 MiB" in str(error), error
            return False

    if facts["first_level"] >= 2:
        cluster.kvctl("keyspace", "create", "later", "--partition", "hash:1")
        same("which keyspaces take values over 1 MiB", [facts["first_level"] > 2] * 2 + [True],
             [takes_large_value(keyspace) for keyspace in ("default", "ranged", "later")])
    if "unbegun" in facts["states"]:
        fixture.fill(cluster, "begun", ["unbegun"], 4)
        same("keys in the keyspace that node 3 had missed", 23, len(fixture.read_keys(cluster, ["unbegun"], 4)))
    for layout in "adaptive", "pinned":
        cluster.kvctl("keyspace", "alter", "default", "--layout", layout)
        until(f"the layout {layout}", lambda: cluster.ask("keyspace", "show", "default")[0]["layout"] == layout)


def heal(cluster):
    """Node 4 is dead, and has learners."""
    def replicas_left():
        return [node["replicas"] for node in cluster.ask("node", "list") if node["id"] == 4]

    cluster.serve(cluster.nodes, "--coordinator-dead-after", "2s", "--coordinator-settle", "1s")
    until("the dead node loses its replicas", lambda: replicas_left() == [0], 120)


def write_and_finalize(cluster, facts):
    keyspaces = facts["keyspaces"]
    fixture.fill(cluster, "upgraded", keyspaces, 4)
    same("the level", 4, cluster.ask("upgrade", "status")[0]["level"])
    dead = ["--without", 4] if "stuck" in facts["states"] else []
    until("finalizing", lambda: cluster.kvctl("upgrade", "finalize", *dead) is not None)
    if dead:
        until("the dead node is removed", lambda: cluster.kvctl("node", "remove", 4) is not None)
    same("the level after finalizing", LEVEL_TOP, cluster.ask("upgrade", "status")[0]["level"])
    cluster.connect()("SET", "finalized", "yes")
    keys = fixture.read_keys(cluster, keyspaces, 4)
    same("old keys after new writes", facts["keys"], {key: keys.get(key) for key in facts["keys"]})
    same("keyspaces with new keys", set(keyspaces), {key.split()[0] for key in keys if "upgraded" in key})
    cluster.stop()
    same("the state formats", {FORMAT_TOP}, {fixture.state_format(cluster.data(node)) for node in cluster.nodes})
    if len(cluster.nodes) > 1:
        fixture.scrub_hashes(cluster)
    else:
        cluster.serve(cluster.nodes)
    same("the keys after a crash", keys, fixture.read_keys(cluster, keyspaces, 4))
    cluster.stop(how=signal.SIGTERM)


def check_backup(backup, facts, keys):
    root = backup.with_suffix(".restored")
    with Cluster(root, facts["port"], fixture.BUILD) as cluster:
        cluster.create(1)
        cluster.serve([1])
        cluster.kvctl("backup", "restore", backup)
        same(f"the keys from {backup.name}", keys, fixture.read_keys(cluster, facts["keyspaces"], facts["level"]))
        if facts["writer"] != "cbd3178":  # its backups have no users
            same("the restored user", facts["access"][:2], fixture.read_access(cluster)[:2])
        if "board" in facts["states"]:
            until("the restored set gains a rank tree", lambda: fixture.has_rank_tree(cluster))
    shutil.rmtree(root)


def check(cluster, facts):
    open_once(cluster, facts)
    is_stuck = "stuck" in facts["states"]
    if is_stuck:
        heal(cluster)
    elif "hashes" in facts:  # before any read, which may give a sorted set its rank tree
        fixture.scrub_hashes(cluster, list(facts["hashes"]), lambda group, seen: seen[-1] == facts["hashes"][group])
    else:
        cluster.serve(cluster.nodes)
    if "hints" in facts:
        until("the hints are delivered", lambda: cluster.hints() == 0)
    check_data(cluster, facts)
    if "wide" in facts["states"]:
        cluster.kvctl("backup", "create", "by-kvctl")
        cluster.stop()
        cluster.run("kvlog", "backup", cluster.data(1), "by-kvlog")
        for backup in "by-kvctl", "by-kvlog":
            check_backup(cluster.root / backup, facts, facts["keys"])
        cluster.serve([1])
    check_keyspaces(cluster, facts)
    write_and_finalize(cluster, facts)
    same("replicas that differed or were rebuilt, which would hide unreadable data", [],
         cluster.logged(fixture.REBUILT if is_stuck else fixture.REBUILT + "|snapshot-installed"))
    if "backup" in facts:
        check_backup(cluster.root / "backup", facts, facts["backup"])


def passes(name):
    began = time.monotonic()
    cluster, facts = Cluster.unpack(name, Path(sys.argv[1]) / name)
    facts["writer"] = name.split("-")[0]
    try:
        with cluster:
            check(cluster, facts)
    except Exception as error:
        print(f"FAILED: {name}: {traceback.format_exc()}{getattr(error, 'stderr', '')}", flush=True)
        return False
    shutil.rmtree(cluster.root)
    print(f"ok: {name} in {time.monotonic() - began:.0f} s", flush=True)
    return True


fixture.skip_unless_readable()
archives = sorted(fixture.HERE.glob("*.tar.xz"), key=lambda path: -path.stat().st_size)
assert archives, "there are no fixtures"
with ThreadPoolExecutor(5) as pool:
    results = list(pool.map(passes, sys.argv[2:] or [path.name.removesuffix(".tar.xz") for path in archives]))
sys.exit(not all(results))
