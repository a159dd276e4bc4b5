"""Opens fixtures with this build, and compares with what their releases returned: stored_data.py SCRATCH [NAME..]."""
import collections
import contextlib
import json
import shutil
import signal
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

import fixture
from fixture import FORMAT_OLDEST, FORMAT_TOP, LEVEL_OLDEST, LEVEL_TOP, UPGRADE_DATA, Cluster, restored, same, until

JOINED = "cbd3178-cluster", "4981f411-unadopted", "4981f411-unfinalized"  # a node joins these fixtures and leaves again


def opening_options(cluster, facts):
    """Returns the options of the first start, after it has checked that an old directory is refused without them."""
    if facts["level"] >= LEVEL_OLDEST:
        return ()
    for node in cluster.nodes:
        fixture.check_refused(cluster, node)
    return UPGRADE_DATA


def open_once(cluster, facts):
    """The first start. Nodes 1 and 2 have their hints as long as node 3 is down."""
    options = opening_options(cluster, facts)
    if "hints" in facts:
        cluster.start([1, 2], *options)
        until(f"{facts['hints']} hints", lambda: cluster.hints() == facts["hints"])
    cluster.start([node for node in cluster.nodes if node not in cluster.running], *options)
    cluster.stop()
    for node in cluster.nodes:
        same("the state format", FORMAT_OLDEST, fixture.state_format(cluster.data(node)))
        same("stores of workers that are left", [], list(cluster.data(node).glob("worker*")))


def check_feed(cluster, facts):
    """A single node was killed before it had removed the expired fields of its last hashes. It does so some time after
    its restart, so the versions of those two events are not stored data."""
    def comparable(events):
        events = [json.loads(event) for event in events]
        for key in ("tail/packed/fields", "tail/spilled/fields") if len(cluster.nodes) == 1 else ():
            own = [event for event in events if event[1] == key]
            if own:
                max(own, key=lambda event: [int(part) for part in event[2].split(":")])[2] = "the removal"
        return collections.Counter(map(json.dumps, events))

    def read_all():
        events = fixture.read_events(cluster, facts["cursor"])
        return len(events) >= len(facts["events"]) and events

    same("the feed", comparable(facts["events"]), comparable(until("the feed has all events", read_all)))


def check_data(cluster, facts):
    for node in cluster.nodes:
        keys = until("all keys", lambda: fixture.read_keys(cluster, facts["keyspaces"], facts["level"], node))
        same(f"the keys through node {node}", facts["keys"], keys)
        if "access" in facts:
            same(f"users and limits on node {node}", facts["access"], fixture.read_access(cluster, node))
    same("versions", facts["versions"], fixture.read_versions(cluster))
    if "catalog" in facts:
        same("settings, functions and logins", facts["catalog"], fixture.read_catalog(cluster))
    if "numbers" in facts:
        same("the database numbers", facts["numbers"], fixture.read_numbers(cluster))
    if "events" in facts:
        check_feed(cluster, facts)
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
    until("the dead node loses its replicas", lambda: replicas_left() == [0], pause=0.5)


def check_ownership(cluster, facts):
    """Partition 0 adopts its ownership rows, without which no replica moves and no node is removed."""
    def holders():
        return sorted(cluster.ask("keyspace", "show", "quiet")[0]["ranges"][0]["nodes"])

    def has_moved():
        if 4 not in holders():
            cluster.kvctl("partition", "move", facts["groups"]["quiet"][0], 3, 4)
        return 4 in holders()

    until("the ownership rows are adopted", lambda: fixture.is_adopted(cluster.data(1)))
    if facts["name"] not in JOINED:
        return
    token = cluster.kvctl("node", "token", "-q", "-o", "raw").strip()
    cluster.home(4).mkdir()
    (cluster.home(4) / "kvd.yaml").write_text(
        f"node: {{data: data}}\nnative: {{host: 127.0.0.4, port: {cluster.port + 1}}}\n"
        f"resp: {{host: 127.0.0.4, port: {cluster.port}}}\n{fixture.SMALL_STORAGE}")
    cluster.start([4], "--join", f"127.0.0.1:{cluster.port + 1}", "--token", token)
    until("a replica moves to node 4", has_moved)
    cluster.kvctl("node", "drain", 4)
    until("node 4 is removed", lambda: cluster.kvctl("node", "remove", 4) is not None)
    same("the replicas after the removal", [1, 2, 3], holders())
    cluster.stop(4)
    shutil.rmtree(cluster.home(4))
    same("the keys after the moves", facts["keys"], fixture.read_keys(cluster, facts["keyspaces"], facts["level"]))


def write_and_finalize(cluster, facts):
    keyspaces = facts["keyspaces"]
    fixture.fill(cluster, "upgraded", keyspaces, LEVEL_OLDEST)
    same("the level", LEVEL_OLDEST, cluster.ask("upgrade", "status")[0]["level"])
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
    if "restores" in facts:
        check_undo(cluster, facts)
    cluster.stop(how=signal.SIGTERM)


def keys_of(keyspaces, keys):
    return {key: value for key, value in keys.items() if key.split()[0] in keyspaces}


def check_undo(cluster, facts):
    """The keys that the release's restores have replaced come back."""
    for restore in facts["restores"]:
        cluster.kvctl("backup", "undo", restore)
    keyspaces = {key.split()[0] for key in facts["replaced"]}
    same("the keys after the undo", facts["replaced"], fixture.read_keys(cluster, keyspaces, facts["level"]))


def check_strays(cluster):
    """No command shows a stray key. Backups save it under another name, and the scrub gives it that name."""
    def contents(holder):
        return holder.connect("strayed").pipeline([("MGET", "de/anna", "de~stray/anna"), ("LLEN", "us/list"),
                                                   ("LLEN", "us~stray/list")])

    def is_reported():
        try:
            report = cluster.kvctl("doctor")
        except subprocess.CalledProcessError as error:
            report = error.stdout
        return "wrong group" in report

    set_aside = [[b"100", b"5"], 1, 500]
    cluster.serve([1])
    same("the keys beside strays", [b"de/anna", b"us/list"], sorted(cluster.connect("strayed")("KEYS", "*")))
    cluster.kvctl("backup", "create", "by-kvctl")
    for backup in "by-kvctl", "by-kvlog":
        with restored(cluster, backup) as other:
            same(f"the strays from {backup}", set_aside, contents(other))
    cluster.connect("strayed")("SET", "de~stray/anna", "taken")
    cluster.stop()
    cluster.serve([1], "--storage-scrub", "2s")
    until("a stray whose name is taken stays", lambda: contents(cluster) == [[b"100", b"taken"], 1, 500])
    until("doctor reports that stray", is_reported)
    cluster.connect("strayed")("DEL", "de~stray/anna")
    until("the scrub sets it aside too", lambda: contents(cluster) == set_aside)
    cluster.stop()


def check_encrypted(origin, facts):
    with restored(origin, "encrypted", "--key-file", origin.root / "backup.key") as cluster:
        same("the decrypted keys", keys_of(["cache"], facts["backup"]), fixture.read_keys(cluster, ["cache"], 5))


def check_earlier_moment(primary, facts, keys):
    """The restore renews its lease once a minute, although its wall clock is far from the kernel's."""
    def has_ended():
        for lease in primary.root.glob("archive/leases/*"):
            with contextlib.suppress(FileNotFoundError):
                leases.add(lease.read_bytes())
        return restore.poll() is not None

    leases, began = set(), time.monotonic()
    with primary.beside("earlier") as cluster:
        cluster.create(1)
        cluster.serve([1])
        with cluster.kvctl_running("backup", "restore", "../archive", "--at", facts["moment"]) as restore:
            until("the restore ends", has_ended)
        assert restore.returncode == 0, (cluster.root / "kvctl.log").read_text()
        same("the keys of an earlier moment", facts["replayed"], keys(cluster))
    renewals = len(leases - {b""}) - 1
    assert renewals <= 1 + (time.monotonic() - began) // 60, f"the lease was renewed {renewals} times"


def check_archive(primary, facts):
    """The archive restores and promotes as it is. Then the archiver and the standby go on where they were killed."""
    def keys(cluster):
        return fixture.read_keys(cluster, logged, facts["level"])

    def check_whole(what, cluster, wanted):
        same(f"the keys of {what}", wanted, keys(cluster))
        same(f"the catalog of {what}", facts["catalog"], fixture.read_catalog(cluster))
        same(f"the user of {what}", facts["access"][:2], fixture.read_access(cluster)[:2])
        same(f"the AP keys of {what}", saved_ap, fixture.read_keys(cluster, unlogged, facts["level"]))

    def promote(standby, archive, wanted, *options):
        standby.kvctl("backup", "promote", archive, *options)
        check_whole("the promoted standby", standby, wanted)
        same("a write after the promotion", b"OK", standby.connect()("SET", "promoted", "yes"))

    def follows(standby):
        """The standby may show one key before another. Waiting for the last write first saves most comparisons."""
        mark = str(time.monotonic_ns()).encode()
        primary.connect()("SET", "mark", mark)
        wanted = keys(primary)
        until("the standby has the last write", lambda: standby.connect()("GET", "mark") == mark, pause=0.1)
        until("the standby catches up", lambda: keys(standby) == wanted)
        return wanted

    unlogged = [keyspace for keyspace in facts["keyspaces"] if keyspace in fixture.AP_KEYSPACES]
    logged = [keyspace for keyspace in facts["keyspaces"] if keyspace not in unlogged]
    first_ap = {key: value for key, value in keys_of(unlogged, facts["keys"]).items() if "first" in key}
    saved_ap = facts.get("saved_ap", first_ap)  # The archiver of 0.4.0 has saved the AP keyspaces only as it began.
    root = primary.root
    with restored(primary, "archive") as cluster:
        check_whole("the newest moment", cluster, facts["archived"])
    check_earlier_moment(primary, facts, keys)
    with primary.beside("standby") as standby:
        options = opening_options(standby, facts)
    for name in "archive", "standby":
        shutil.copytree(root / name, root / f"{name}-copy")
    with primary.beside("standby-copy") as standby:
        standby.start([1], *options)
        promote(standby, "../archive-copy", facts["archived"], "--force")

    with primary.beside("standby") as standby:
        standby.start([1], *options)
        until("the standby serves what it had replayed", lambda: keys(standby) == facts["replayed"])
        try:
            raise AssertionError(f"the standby takes a write: {standby.connect()('SET', 'refused', 1)}")
        except redis.ReadOnlyError:
            pass
        primary.serve([1])
        check_data(primary, facts)
        before = primary.ask("backup", "list", "archive")[0]
        first = before["ranges"][0]["from"]
        with standby.kvctl_running("backup", "restore", "../archive", "--follow"):
            with primary.kvctl_running("backup", "follow", "archive"):
                follows(standby)
                until("the AP keyspaces are saved again, since an hour has passed",
                      lambda: primary.ask("backup", "list", "archive")[0]["ap_saved"] > before["ap_saved"], pause=0.3)
                saved_ap = fixture.read_keys(primary, unlogged, facts["level"])
                for name, cluster in ("primary", primary), ("standby", standby):
                    until(f"finalizing the {name}", lambda: cluster.kvctl("upgrade", "finalize") is not None)
                    fixture.fill(primary, f"finalized-{name}", logged, LEVEL_TOP)
                    wanted = follows(standby)
                same("the beginnings of the archive's ranges, of which a gap adds one", [first],
                     [each["from"] for each in primary.ask("backup", "list", "archive")[0]["ranges"]])
            primary.stop()
            promote(standby, "../archive", wanted)
        same("rebuilt replicas", [], primary.logged(fixture.REBUILT) + standby.logged(fixture.REBUILT))
    with restored(primary, "archive") as cluster:
        check_whole("the continued archive", cluster, wanted)


def check_backup(origin, name, facts, keys):
    with restored(origin, name) as cluster:
        same(f"the keys from {name}", keys, fixture.read_keys(cluster, facts["keyspaces"], facts["level"]))
        if not facts["name"].startswith("cbd3178"):  # its backups have no users
            same("the restored user", facts["access"][:2], fixture.read_access(cluster)[:2])
        if "board" in facts["states"]:
            until("the restored set gains a rank tree", lambda: fixture.has_rank_tree(cluster))
        if "catalog" in facts:
            same("the restored catalog", facts["catalog"], fixture.read_catalog(cluster))


def check(cluster, facts):
    if "strays" in facts["states"]:
        cluster.run("kvlog", "backup", cluster.data(1), "by-kvlog")
    open_once(cluster, facts)
    if "strays" in facts["states"]:
        check_strays(cluster)
    if "archive" in facts["states"]:
        check_archive(cluster, facts)
        return
    is_stuck = "stuck" in facts["states"]
    if is_stuck:
        heal(cluster)
    elif "hashes" in facts:  # before any read, which may give a sorted set its rank tree
        fixture.scrub_hashes(cluster, list(facts["hashes"]), lambda group, seen: seen[-1] == facts["hashes"][group])
        cluster.stop()  # Further scrubs would take more of the processor than all that follows.
    if not is_stuck:
        cluster.serve(cluster.nodes)
    if "hints" in facts:
        until("the hints are delivered", lambda: cluster.hints() == 0)
    check_data(cluster, facts)
    if "wide" in facts["states"]:
        cluster.kvctl("backup", "create", "by-kvctl")
        cluster.stop()
        cluster.run("kvlog", "backup", cluster.data(1), "by-kvlog")
        for backup in "by-kvctl", "by-kvlog":
            check_backup(cluster, backup, facts, facts["keys"])
        cluster.serve([1])
    same("replicas that got a snapshot, which would hide unreadable data", [],
         [] if is_stuck else cluster.logged("snapshot-installed"))
    check_ownership(cluster, facts)
    check_keyspaces(cluster, facts)
    write_and_finalize(cluster, facts)
    has_moved = is_stuck or facts["name"] in JOINED
    same("replicas that differed or were rebuilt, which would hide unreadable data", [],
         cluster.logged(fixture.REBUILT if has_moved else fixture.REBUILT + "|snapshot-installed"))
    if "backup" in facts:
        check_backup(cluster, "backup", facts, facts["backup"])
    if "encrypted" in facts["states"]:
        check_encrypted(cluster, facts)


def passes(name):
    began = time.monotonic()
    cluster, facts = Cluster.unpack(name, Path(sys.argv[1]) / name)
    facts["name"] = name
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
with ThreadPoolExecutor(3) as pool:
    results = list(pool.map(passes, sys.argv[2:] or [path.name.removesuffix(".tar.xz") for path in archives]))
sys.exit(not all(results))
