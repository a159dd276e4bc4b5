"""standby.py BUILD DIRECTORY STORY: run by standby.sh. The site `c` is the first primary, `far` the first standby."""
import base64
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from datetime import datetime, timezone
from pathlib import Path

import redis

BUILD, ROOT = Path(sys.argv[1]), Path(sys.argv[2])
DEST = ROOT / "archive"
LIBRARY = "#!lua name=lib\nredis.register_function{function_name='f', callback=function() return %d end, " \
          "flags={'no-writes'}}"
services = {}


def command(site, words):
    return [BUILD / "kvctl", "--cluster", ROOT / site / "cluster.json", *map(str, words)]


def run(site, *words, given=""):
    return subprocess.run(command(site, words), input=given, capture_output=True, text=True, timeout=150)


def logs():
    return "".join(f"\n{path.name}:\n{path.read_text()[-2000:]}" for path in ROOT.glob("service-*.log"))


def kvctl(site, *words, code=0, says="", given=""):
    done = run(site, *words, given=given)
    assert done.returncode == code and says in done.stdout + done.stderr, f"{words} {done} {logs()}"
    return done.stdout


def serve(site, *words):
    stop(site)
    with open(ROOT / f"service-{site}.log", "a") as log:
        services[site] = subprocess.Popen(command(site, words), stderr=log)


def stop(site):
    if site in services:
        services[site].kill()
        services.pop(site).wait()


def cluster(site, *words):
    subprocess.run(["tools/cluster", *map(str, words), "--dir", ROOT / site], env={**os.environ, "BUILD": str(BUILD)},
                   check=True, stdout=subprocess.DEVNULL)


def until(what, condition, seconds=90):
    end = time.monotonic() + seconds
    while True:
        try:
            if condition():
                return
        except redis.RedisError:
            pass
        assert time.monotonic() < end, f"{what} {logs()}"
        time.sleep(0.1)


def nodes(site):
    return json.loads((ROOT / site / "cluster.json").read_text())["nodes"]


def has_hidden_replicas(site):
    def http(path):
        where = nodes(site)[0]
        request = urllib.request.Request(f"http://{where['host']}:{where['http']}{path}")
        request.add_header("Authorization", "Basic " + base64.b64encode(b"shop:shop-password").decode())
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as reply:
            return json.load(reply)

    named = {each["id"] for each in http("/v1/cluster")["keyspaces"]} | {0}
    return any(group["keyspace"] not in named for group in http("/v1/status")["groups"])


def connect(site, keyspace="default", user="shop", node=0):
    where = nodes(site)[node]
    client = redis.Redis(where["host"], where["resp"], username=user, password=f"{user}-password", socket_timeout=20,
                         single_connection_client=True)
    client.execute_command("SELECT", keyspace)
    return client


def refuses(call, error=redis.ReadOnlyError):
    try:
        call()
    except error:
        return True
    return False


def is_unknown(site, user):
    try:
        connect(site, user=user)
    except redis.RedisError as error:
        return "invalid username" in str(error)
    return False


def keyspaces(site):
    return {json.loads(line)["name"] for line in kvctl(site, "keyspace", "list", "-o", "json").splitlines()}


def show(site, name):
    return json.loads(kvctl(site, "keyspace", "show", name, "-o", "json"))


def follows(standby, primary):
    mark = str(time.time_ns())
    until("the primary takes a write", lambda: run(primary, "put", "mark", mark).returncode == 0)
    until(f"{standby} follows {primary}", lambda: run(standby, "get", "mark").stdout.strip() == mark)


def sentinel_master():
    ports = [(each["host"], each["resp"] + 4) for site in ("far", "c") for each in nodes(site)]
    login = {"username": "shop", "password": "shop-password", "socket_timeout": 5}
    address = redis.Sentinel(ports, sentinel_kwargs=login).discover_master("mymaster")
    return next(site for site in ("c", "far") if address in [(each["host"], each["resp"]) for each in nodes(site)])


class Application(threading.Thread):
    """Writes numbered keys to whichever site takes them, and notes the longest time between two writes."""

    def __init__(self, keyspace):
        super().__init__()
        self.keyspace, self.written, self.wait, self.goes_on = keyspace, [], 0.0, True
        self.start()

    def run(self):
        sites, client, last, prefix = itertools.cycle(("c", "far")), None, time.monotonic(), time.time_ns()
        for number in itertools.takewhile(lambda _: self.goes_on, range(10 ** 6)):
            keys = [f"{prefix}:{number}:{part}" for part in ("abc" if self.keyspace == "bank" else "a")]
            try:
                client = client or connect(next(sites), self.keyspace)
                client.mset(dict.fromkeys(keys, number)) if len(keys) > 1 else client.set(keys[0], number)
                self.written += keys
                self.wait, last = max(self.wait, time.monotonic() - last), time.monotonic()
            except redis.RedisError:
                client = None
                time.sleep(0.02)
            time.sleep(0.002)

    def finish(self, site):
        count = len(self.written)
        try:
            until("the application goes on", lambda: len(self.written) > count + 3)
        finally:
            self.goes_on = False
            self.join()
        client = connect(site, self.keyspace).pipeline(transaction=False)
        for key in self.written:
            client.get(key)
        lost = [key for key, value in zip(self.written, client.execute()) if value is None]
        assert not lost, (self.keyspace, len(lost), lost[:5])


def a_standby_mirrors():
    kvctl("far", "put", "junk", 1)
    kvctl("far", "backup", "restore", DEST, "--follow", code=4, says="is not empty")
    serve("far", "backup", "restore", DEST, "--follow", "--force")
    follows("far", "c")
    assert connect("far", user="monitor").get("junk") is None and connect("far", user="intern").get("mark")
    near = connect("c")
    near.function_load(LIBRARY % 1)
    script = near.script_load("return 7")
    kvctl("c", "node", "restart", 1, "--force", "--", "false", code=1)  # leaves a claim on the restart lock
    near.execute_command("ACL", "SETUSER", "ruled", "on", ">ruled-password", "~large", "+get", "+ping", "+select")
    kvctl("c", "user", "remove", "intern")
    kvctl("c", "keyspace", "alter", "bank", "--protect")
    kvctl("c", "keyspace", "alter", "bank", "--max-bytes", "64MiB")
    kvctl("c", "keyspace", "alter", "bank", "--max-value", "64MiB")
    kvctl("c", "keyspace", "drop", "brief", "--yes", "brief")
    near.set("large", os.urandom(700000))
    follows("far", "c")
    far = connect("far")
    until("the function", lambda: far.fcall_ro("f", 0) == 1)
    until("the removal", lambda: is_unknown("far", "intern"))
    table = ROOT / "far/node-1/data/access"
    until("the removal is saved", lambda: b"intern" not in table.read_bytes())
    assert b"restart:" not in table.read_bytes()
    refused = connect("far", user="ruled").pipeline(transaction=False).get("mark").execute(raise_on_error=False)[0]
    assert "permissions to access a key" in str(refused), refused
    until("the AP keys", lambda: connect("far", "carts").get("cart") == b"full")
    assert far.evalsha(script, 0) == 7 and far.get("large") == near.get("large") and keyspaces("far") == keyspaces("c")
    assert all(show("far", "bank")[name] == show("c", "bank")[name] for name in ("protected", "max_bytes"))
    until("the raised limit", lambda: show("far", "bank")["max_value_bytes"] == 64 << 20)
    kvctl("c", "user", "add", "intern", "read", "*", given="intern-password")


def a_standby_says_so():
    for node in range(3):
        assert refuses(lambda: connect("far", node=node).set("k", 1))
        assert refuses(lambda: connect("far", "carts", node=node).set("k", 1))
        far = connect("far", node=node)
        assert far.info("replication")["role"] == "slave" and far.execute_command("ROLE")[0] == b"slave"
    kvctl("far", "keyspace", "drop", "carts", "--yes", "carts", code=5, says="standby")
    kvctl("far", "backup", "follow", ROOT / "other", code=4, says="is a standby; next: name the primary")
    kvctl("far", "backup", "promote", DEST, code=4, says="the primary still runs")
    kvctl("c", "backup", "switchover", DEST, code=4, says="no standby")
    assert sentinel_master() == "c"


def transactions_show_whole():
    accounts, end, totals = "abcdefgh", time.monotonic() + 6, []
    connect("c", "bank").mset(dict.fromkeys(accounts, 0))
    follows("far", "c")

    def transfer(pair):
        client = connect("c", "bank")
        while time.monotonic() < end:
            client.eval("redis.call('decr', KEYS[1]) redis.call('incr', KEYS[2])", 2, *pair)

    writers = [threading.Thread(target=transfer, args=(pair,)) for pair in ("ab", "cd", "ef", "gh")]
    far = connect("far", "bank")
    for writer in writers:
        writer.start()
    while time.monotonic() < end:
        totals.append(sum(map(int, far.mget(*accounts))))
    for writer in writers:
        writer.join()
    assert set(totals) == {0} and int(far.get("b")) > 0, set(totals)


def a_switchover_loses_nothing(old, new):
    applications = [Application("bank"), Application("carts")]
    try:
        kvctl(new, "backup", "switchover", DEST, says="switched over")
        for each in applications:
            each.finish(new)
    finally:
        for each in applications:
            each.goes_on = False
    print("applications waited", ", ".join(f"{each.wait:.2f} s in {each.keyspace}" for each in applications))
    kvctl(new, "backup", "switchover", DEST, says="nothing is changed")
    follows(old, new)
    assert sentinel_master() == new and refuses(lambda: connect(old).set("k", 1))
    assert connect(new, "bank").setrange("filter", 50 << 20, "x") == (50 << 20) + 1
    assert connect(new, user="monitor").ping() and show(new, "bank")["protected"] and show(new, "carts")["protected"]
    serve("far", "backup", "restore", DEST, "--follow", "--force")
    serve("c", "backup", "follow", DEST)
    follows(old, new)


def open_sagas(site):
    return [saga for saga in map(json.loads, kvctl(site, "saga", "list", "-o", "json").splitlines())
            if saga["state"] == "stuck"]


def switching_back_ends_a_saga_once():
    """The saga is stuck when the first site hands over, and ends at the second. Its keyspace has been restored."""
    kvctl("c", "backup", "create", ROOT / "bank", "--keyspace", "bank")
    kvctl("c", "keyspace", "alter", "bank", "--unprotect")
    kvctl("c", "backup", "restore", ROOT / "bank", "--force")
    saga = "step one in bank\n incr paid 1\nundo\n if mended >= 1\n incr paid -1\nstep two\n if never >= 1\n incr x 1\n"
    (ROOT / "saga").write_text(saga)
    kvctl("c", "saga", "run", ROOT / "saga", code=4, says="stuck")
    step(a_switchover_loses_nothing, "c", "far")
    connect("far", "bank").set("mended", 1)
    (stuck,) = open_sagas("far")
    kvctl("far", "saga", "retry", stuck["id"], code=4, says="compensated")
    step(a_switchover_loses_nothing, "far", "c")
    assert not open_sagas("c") and connect("c", "bank").get("paid") == b"0"
    kvctl("c", "backup", "restore", DEST, "--keyspace", "erased", "--as", "copy")


def a_drill_leaves_the_primary_alone():
    kvctl("far", "backup", "promote", DEST, "--drill", says="for a drill")
    assert connect("far").set("trial", 1) and connect("c").set("real", 1) and sentinel_master() == "c"
    assert services["far"].wait(60) == 4 and services["c"].poll() is None
    assert "promoted for a drill" in run("far", "doctor").stdout
    kvctl("far", "backup", "restore", DEST, "--follow", "--force", code=4, says="was promoted")
    kvctl("far", "backup", "demote", DEST, code=4, says="--force")
    kvctl("c", "backup", "demote", DEST, "--force", code=4, says="is the archive's primary")
    kvctl("far", "backup", "demote", DEST, "--force")
    serve("far", "backup", "restore", DEST, "--follow")
    follows("far", "c")
    assert connect("far").mget("trial", "real") == [None, b"1"]


def a_forced_promotion_fences_the_primary():
    kvctl("far", "backup", "promote", DEST, "--force", says="takes writes")
    assert services["c"].wait(60) == 4
    for keyspace in "default", "carts":
        until("the old primary refuses writes", lambda: refuses(lambda: connect("c", keyspace, node=2).set("k", 1)))
    assert "another cluster was promoted" in run("c", "doctor").stdout and sentinel_master() == "far"
    kvctl("c", "backup", "promote", DEST, code=4, says="former primary")
    assert "backup promote" not in run("c", "backup", "switchover", DEST).stderr
    kvctl("c", "backup", "create", ROOT / "last-writes")
    kvctl("c", "backup", "restore", ROOT / "last-writes", "--keyspace", "default", "--force", code=4, says="standby")


def failing_back_revives_nothing():
    kvctl("far", "user", "remove", "intern")
    kvctl("far", "keyspace", "drop", "erased", "--yes", "erased")
    connect("far").function_load(LIBRARY % 2, replace=True)
    kvctl("c", "backup", "demote", DEST, "--force")
    serve("c", "backup", "restore", DEST, "--follow")
    follows("c", "far")
    kvctl("c", "backup", "switchover", DEST)
    assert is_unknown("c", "intern") and "erased" not in keyspaces("c")
    until("the function", lambda: connect("c").fcall("f", 0) == 2)
    follows("far", "c")


def a_promotion_needs_neither_archive_nor_every_node():
    """The standby has the only replica of `lone` on the node that is down."""
    kvctl("c", "keyspace", "create", "lone", "--replicas", 1, "--partition", "hash:1")
    follows("far", "c")
    until("the AP keys", lambda: connect("far", "carts").get("cart") == b"full")
    down = show("far", "lone")["ranges"][0]["nodes"][0]
    cluster("far", "kill", down)
    connect("c", "lone").set("late", 1)
    follows("far", "c")
    follows("far", "c")
    stop("c")
    stop("far")
    DEST.rename(ROOT / "lost")
    kvctl("far", "backup", "promote", DEST, code=4, says="--force")
    kvctl("far", "backup", "promote", DEST, "--force", says="take no writes yet: 1")
    assert connect("far", "bank", node=down % 3).set("k", 1) and connect("far", "carts", node=down % 3).get("cart")
    cluster("far", "start", down)
    until("doctor", lambda: "promotion is not finished" in run("far", "doctor").stdout)
    again = "backup", "promote", DEST, "-o", "json"
    until("the second promotion", lambda: '"held_keyspaces":0' in run("far", *again).stdout)
    assert connect("far", "lone").incr("late") == 2 and connect("far", "bank").get("k") == b"1"


def an_undo_of_ap_keys_reaches_the_standby():
    """The undo brings back an id below that of `cache`."""
    kvctl("c", "backup", "create", ROOT / "backup")
    connect("c", "carts").set("cart", "fuller")
    kvctl("c", "backup", "restore", ROOT / "backup", "--force")
    kvctl("c", "keyspace", "create", "cache", "--mode", "ap", "--partition", "hash:3", "--replicas", 1)
    connect("c", "cache").set("warm", 1)
    until("the new AP keyspace", lambda: "cache" in keyspaces("far") and connect("far", "carts").get("cart") == b"full")
    kvctl("c", "backup", "undo")
    until("the keys of the undo", lambda: connect("far", "carts").get("cart") == b"fuller")
    until("the cache", lambda: connect("far", "cache").get("warm"))


def ap_keys_serve_while_a_backup_loads():
    kvctl("c", "import", "-", "-q", "--keyspace", "carts", given="".join(f"{i}\t1\n" for i in range(2000)))
    kvctl("c", "keyspace", "create", "trigger", "--mode", "ap", "--partition", "hash:1")
    far, end = connect("far", "carts"), time.monotonic() + 90
    while far.get("1999") is None:
        assert far.get("cart") == b"fuller" and time.monotonic() < end, logs()
    assert far.get("cart") == b"fuller"


def a_lost_ap_keyspace_stops_no_other():
    cluster("c", "kill", 3)
    until("a write", lambda: connect("c", "carts").set("cart", "fullest"))
    kvctl("c", "keyspace", "drop", "trigger", "--yes", "trigger", "--force", "--timeout", "30s")
    until("the next AP backup", lambda: connect("far", "carts").get("cart") == b"fullest", 200)
    assert connect("far", "cache").get("warm")
    until("the warning", lambda: "cache was unavailable, and has its keys of" in logs())
    cluster("c", "start", 3)


def a_switchover_follows_a_restore():
    until("the nodes", lambda: run("c", "backup", "create", ROOT / str(time.time_ns())).returncode == 0)
    kvctl("c", "backup", "restore", ROOT / "backup", "--force")
    follows("far", "c")
    kvctl("far", "backup", "switchover", DEST, says="switched over")
    assert connect("far", "carts").get("cart") == b"full" and connect("far", "carts").set("cart", "far")
    follows("c", "far")
    kvctl("c", "backup", "undo", code=4, says="is a standby")
    kvctl("c", "backup", "switchover", DEST, says="switched over")
    assert connect("c", "carts").get("cart") == b"far"


def the_follower_refills_a_lost_partition():
    kvctl("c", "keyspace", "create", "lone", "--replicas", 1, "--partition", "hash:1")
    connect("c", "lone").mset({"{a}1": 1, "{a}2": 2})
    until("the keys", lambda: connect("far", "lone").get("{a}1"))
    (lost,) = show("far", "lone")["ranges"]
    down, up = lost["nodes"][0], lost["nodes"][0] % 3
    stop("far")
    cluster("far", "kill", down)
    until("it is given up", lambda: "the follower loads" in run("far", "partition", "give-up", lost["id"]).stdout)
    (node,) = [nodes("far")[each - 1] for each in show("far", "lone")["ranges"][0]["nodes"]]
    kvctl("far", "ready", "--addr", f"{node['host']}:{node['resp'] + 1}", "--timeout", "3s", code=6, says="its restore")
    serve("far", "backup", "restore", DEST, "--follow")
    connect("c", "lone").set("{a}2", 3)
    until("the refill", lambda: connect("far", "lone", node=up).mget("{a}1", "{a}2") == [b"1", b"3"])
    cluster("far", "start", down)


def a_site_that_is_set_back_takes_no_key_from_the_standby():
    def restart(change):
        stop("c")
        cluster("c", "kill", "all")
        for place in DEST, *ROOT.glob("c/node-*/data"):
            change(place, place.with_suffix(".snapshot"))
        cluster("c", "start", "all")
        serve("c", "backup", "follow", DEST)

    def newest_chunk():
        return max(path.name for path in DEST.glob("log/*"))

    restart(shutil.copytree)
    connect("c").set("after", 1)
    follows("far", "c")
    stop("far")
    replayed = newest_chunk()
    restart(lambda place, snapshot: (shutil.rmtree(place), snapshot.rename(place)))
    until("the chunks have the old numbers", lambda: connect("c").incr("other") and newest_chunk() > replayed)
    kvctl("far", "backup", "restore", DEST, "--follow", "--force", code=4, says="was set back")
    assert connect("far").mget("after", "other") == [b"1", None]
    kvctl("far", "backup", "demote", DEST, "--force")
    serve("far", "backup", "restore", DEST, "--follow")
    follows("far", "c")
    assert connect("far").get("after") is None
    until("the AP keys", lambda: connect("far", "carts").get("cart") == b"far")


def a_new_archive_in_the_same_place_empties_no_standby():
    """The primary loses its disks and its archive, and its supervisor starts it again."""
    follows("far", "c")
    stop("c")
    port = nodes("c")[0]["resp"]
    cluster("c", "wipe", "all")
    services["far"].send_signal(signal.SIGSTOP)
    for entry in list(DEST.iterdir()):  # The follower has DEST itself open.
        entry.rename(ROOT / f"lost-{entry.name}")
    cluster("c", "up", "--nodes", 3, "--base-port", port)
    serve("c", "backup", "follow", DEST)
    until("a base", lambda: "restorable" in run("c", "backup", "list", DEST).stdout)
    services["far"].send_signal(signal.SIGCONT)
    assert services["far"].wait(60) == 2 and "promote --force" in logs(), logs()
    kvctl("far", "backup", "promote", DEST, code=4, says="another archive")
    kvctl("far", "backup", "promote", DEST, "--force", says="is not marked")
    assert connect("far", "lone").incr("{a}1") == 2 and connect("far", "carts").get("cart") == b"far"


class Reader(threading.Thread):
    """Reads the key `cart` of `carts` at one site, and collects the different answers."""

    def __init__(self, site):
        super().__init__(daemon=True)
        self.site, self.answers, self.goes_on = site, set(), True
        self.start()

    def run(self):
        client = None
        while self.goes_on:
            try:
                client = client or connect(self.site, "carts", user="intern")
                self.answers.add(client.get("cart"))
            except redis.ConnectionError:  # A primary closes its connections when it hands over.
                client = None
            except redis.RedisError as error:
                self.answers.add(str(error))
            time.sleep(0.005)

    def finish(self):
        self.goes_on = False
        self.join()
        return self.answers


def ap_keys_serve_through_a_restore_and_its_undo():
    """The archiver stands still during both undos, after which the keyspace has the id that it last saved."""
    reader, saved = Reader("far"), set(DEST.glob("ap/*/manifest.json"))
    kvctl("c", "backup", "restore", ROOT / "backup", "--keyspace", "carts", "--force")
    until("the AP backup", lambda: set(DEST.glob("ap/*/manifest.json")) - saved)
    services["c"].send_signal(signal.SIGSTOP)
    connect("c", "carts").set("undone", 1)
    kvctl("c", "backup", "undo", 1)
    kvctl("c", "backup", "undo", 2)
    services["c"].send_signal(signal.SIGCONT)
    until("the keys of the last undo", lambda: connect("far", "carts").get("undone"))
    assert reader.finish() == {b"full"}, reader.answers


def ap_keys_serve_through_a_switchover(old, new):
    reader, before = Reader(old), show(old, "carts")["id"]
    kvctl(new, "backup", "switchover", DEST, says="switched over")
    follows(old, new)
    until("the new primary's AP backup", lambda: show(old, "carts")["id"] != before)
    until("the AP keys", lambda: connect(old, "carts").get("cart") == b"full")
    assert reader.finish() == {b"full"}, reader.answers


def listing():
    return json.loads(kvctl("c", "backup", "list", DEST, "-o", "json"))


def newest_moment():
    return listing()["ranges"][-1]["to"]


def ap_keys_are_loading_until_a_backup_is(*preparation):
    """The follower does not find the AP backups at first."""
    until("an AP backup", lambda: len(list(DEST.glob("ap/*/manifest.json"))) > 0)
    stop("c")
    (DEST / "ap").rename(ROOT / "ap")
    for words in preparation:
        kvctl("far", "backup", *words)
    serve("far", "backup", "restore", DEST, "--follow")
    for node in range(3):
        until("LOADING",
              lambda: refuses(lambda: connect("far", "carts", node=node).get("cart"), redis.BusyLoadingError), 30)
    assert refuses(connect("far", "carts").dbsize, redis.BusyLoadingError)
    (ROOT / "ap").rename(DEST / "ap")
    serve("c", "backup", "follow", DEST)
    until("the AP keys", lambda: connect("far", "carts").get("cart") == b"full")


def backups_wait_for_each_other():
    backups = [subprocess.Popen(command("c", ["backup", "create", ROOT / f"turn-{i}"])) for i in range(4)]
    assert [each.wait(150) for each in backups] == [0] * 4

    def outlasts_its_timeout():
        """The first backup is stopped once it writes its keys, unless it has ended by then."""
        folder = ROOT / str(time.time_ns())
        first = subprocess.Popen(command("c", ["backup", "create", folder]))
        while first.poll() is None and not any(folder.glob("*.rows*")):
            time.sleep(0.002)
        first.send_signal(signal.SIGSTOP)
        second = run("c", "backup", "create", f"{folder}-late", "--timeout", "1s")
        first.send_signal(signal.SIGCONT)
        assert first.wait(150) == 0
        return second.returncode == 4 and "is still running" in second.stderr

    until("a backup gives up waiting", outlasts_its_timeout)


def a_site_is_lost_in_a_swap(count):
    kvctl("c", "backup", "create", ROOT / "backup")
    connect("c", "bank").set("late", 1)
    restore = subprocess.Popen(command("c", ["backup", "restore", ROOT / "backup", "--keyspace", "bank", "--force"]))
    until("the swap", lambda: any(event["before"] < newest_moment() for event in listing()["events"]))
    stop("c")
    assert restore.wait(150) == 0
    kvctl("far", "backup", "promote", DEST, "--force")
    bank = connect("far", "bank")
    assert bank.dbsize() == count and not bank.exists("late") and bank.set("k", 1)


def doctor_asks_for_an_archiver():
    def warns():
        return "has taken over, and no archiver" in run("far", "doctor").stdout

    until("the warning", warns, 30)
    kvctl("far", "backup", "unfollow")
    until("the end of the warning", lambda: not warns(), 30)


def a_site_is_lost_before_its_restored_ap_keys_are_saved():
    """The replaced keys of `carts` are deleted. `fresh` is dropped and created again, so its old keys must be gone."""
    stop("far")
    saved = set(DEST.glob("ap/*"))
    for name in "carts", "fresh":
        kvctl("c", "backup", "restore", ROOT / "backup", "--keyspace", name, "--force")
    for restore in map(json.loads, kvctl("c", "backup", "restores", "-o", "json").splitlines()):
        kvctl("c", "backup", "forget", restore["restore"])
    kvctl("c", "backup", "restore", ROOT / "backup", "--keyspace", "carts", "--force", "--discard", "carts")
    until("the replaced keys are deleted", lambda: not has_hidden_replicas("c"))
    kvctl("c", "keyspace", "drop", "fresh", "--yes", "fresh")
    kvctl("c", "keyspace", "create", "fresh", "--mode", "ap", "--partition", "hash:1")
    now = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f")
    until("the archive", lambda: connect("c").incr("tick") and newest_moment() > now)
    stop("c")
    for unfinished in set(DEST.glob("ap/*")) - saved:
        shutil.rmtree(unfinished)
    for name, says in ("carts", "has its keys of"), ("fresh", "has none of its keys"):
        kvctl("c", "backup", "restore", DEST, "--keyspace", name, "--as", f"{name}-copy", says=says)
    kvctl("far", "backup", "promote", DEST, "--force", says="takes writes")
    assert connect("c", "carts-copy").get("cart") == b"full" and connect("c", "fresh-copy").get("old") is None
    assert connect("far", "carts").get("cart") == b"full" and connect("far", "fresh").get("old") is None


def a_follower_spares_a_protected_keyspace():
    kvctl("far", "keyspace", "create", "ledger", "--protect", "--partition", "hash:1")
    kvctl("far", "backup", "restore", DEST, "--follow", "--force", code=4, says="ledger is protected")
    kvctl("far", "backup", "demote", DEST, "--force")
    serve("far", "backup", "restore", DEST, "--follow")
    follows("far", "c")


def a_drill_keeps_no_limit_and_a_follower_keeps_its_zones():
    serve("far", "backup", "restore", DEST, "--follow", "--zones", "us")
    kvctl("c", "keyspace", "create", "first", "--partition", "hash:1")
    until("the first keyspace", lambda: "first" in keyspaces("far"))
    follows("far", "c")
    stop("far")
    kvctl("far", "backup", "promote", DEST, "--drill")
    kvctl("far", "keyspace", "alter", "bank", "--max-value", "8MiB")
    kvctl("far", "keyspace", "alter", "default", "--idempotency-retention", "5s")
    assert connect("far", "bank").set("large", bytes(2 << 20))
    kvctl("far", "backup", "demote", DEST, "--force")
    kvctl("c", "keyspace", "create", "second", "--partition", "hash:1")
    serve("far", "backup", "restore", DEST, "--follow")
    follows("far", "c")
    assert show("far", "bank")["max_value_bytes"] == 1 << 20 and connect("far", "bank").dbsize() == 0
    retention_ms = show("c", "default")["idempotency_retention_ms"]
    until("the retention", lambda: show("far", "default")["idempotency_retention_ms"] == retention_ms)
    assert show("far", "first")["zones"] == show("far", "second")["zones"] == ["us"]


def findings(site):
    return {each["check"]: each for each in json.loads(run(site, "doctor", "-o", "json").stdout)["findings"]}


def a_deleted_ap_backup_is_replaced():
    until("an AP backup", lambda: list(DEST.glob("ap/*/manifest.json")))
    stop("c")
    next(DEST.glob("ap/*/*.rows")).unlink()
    serve("c", "backup", "follow", DEST)
    until("doctor", lambda: "found deleted" in str(findings("c").get("archive_damaged")))


def a_switchover_keeps_a_spare_and_closes_subscribers():
    subscriber = connect("c").connection
    subscriber.send_command("SUBSCRIBE", "news")
    assert subscriber.read_response()[0] == b"subscribe"
    with open(ROOT / "service-spare.log", "w") as log:
        services["spare"] = subprocess.Popen(command("c", ["backup", "follow", DEST]), stderr=log)
    until("a spare", lambda: connect("c").incr("tick") and "takes over if it stops" in logs())
    kvctl("far", "backup", "switchover", DEST, says="switched over")
    assert refuses(subscriber.read_response, redis.ConnectionError)
    assert refuses(lambda: connect("c").execute_command("SUBSCRIBE", "news"))
    until("a spare follower", lambda: (ROOT / "service-c.log").read_text().count("has taken the standby over") +
          (ROOT / "service-spare.log").read_text().count("has taken the standby over"))
    follows("c", "far")
    assert services["c"].poll() is None and services["spare"].poll() is None
    stop("spare")
    serve("c", "backup", "follow", DEST)
    follows("c", "far")


def a_deleted_archive_is_critical():
    stop("far")
    DEST.rename(ROOT / "unmounted")
    kvctl("far", "backup", "follow", DEST, code=3, says="deleted or is not mounted")
    assert findings("far")["archive_lost"]["severity"] == "critical" and not DEST.exists()
    (ROOT / "unmounted").rename(DEST)
    serve("far", "backup", "follow", DEST)
    until("the archive is back", lambda: "archive_lost" not in findings("far"))
    follows("c", "far")
    stop("c")
    for chunk in DEST.glob("log/*"):
        chunk.unlink()
    until("doctor", lambda: connect("far").incr("tick") and "were deleted" in str(findings("far").get("archive_lost")))


def a_promotion_fences_without_the_archiver():
    stop("far")
    kvctl("c", "backup", "promote", DEST, code=4, says="kvctl backup switchover")
    kvctl("c", "backup", "promote", DEST, "--force", says="the old primary is fenced")
    assert all(refuses(lambda: connect("far", name).set("k", 1)) for name in ("default", "bank", "carts"))
    assert connect("c").set("k", 1)


def pairing():
    step(a_follower_spares_a_protected_keyspace)
    step(a_drill_keeps_no_limit_and_a_follower_keeps_its_zones)
    step(a_deleted_ap_backup_is_replaced)
    step(a_switchover_keeps_a_spare_and_closes_subscribers)
    step(a_deleted_archive_is_critical)
    step(a_promotion_fences_without_the_archiver)


def ap_keys():
    kvctl("c", "keyspace", "alter", "carts", "--unprotect")
    kvctl("c", "keyspace", "create", "fresh", "--mode", "ap", "--partition", "hash:1")
    connect("c", "fresh").set("old", 1)
    step(ap_keys_are_loading_until_a_backup_is)
    step(ap_keys_are_loading_until_a_backup_is, ("promote", DEST, "--drill"), ("demote", DEST, "--force"))
    kvctl("c", "backup", "create", ROOT / "backup")
    step(ap_keys_serve_through_a_restore_and_its_undo)
    step(ap_keys_serve_through_a_switchover, "c", "far")
    step(ap_keys_serve_through_a_switchover, "far", "c")
    step(a_site_is_lost_before_its_restored_ap_keys_are_saved)


def swap():
    count = 5000
    kvctl("c", "import", "-", "-q", "--keyspace", "bank", given="".join(f"{i}\t{i:0100}\n" for i in range(count)))
    serve("far", "backup", "restore", DEST, "--follow")
    step(backups_wait_for_each_other)
    follows("far", "c")
    step(a_site_is_lost_in_a_swap, count)
    step(doctor_asks_for_an_archiver)


def mishaps():
    kvctl("c", "keyspace", "alter", "carts", "--unprotect")
    serve("far", "backup", "restore", DEST, "--follow")
    follows("far", "c")
    step(an_undo_of_ap_keys_reaches_the_standby)
    step(ap_keys_serve_while_a_backup_loads)
    step(a_lost_ap_keyspace_stops_no_other)
    step(a_switchover_follows_a_restore)
    step(the_follower_refills_a_lost_partition)
    step(a_site_that_is_set_back_takes_no_key_from_the_standby)
    step(a_new_archive_in_the_same_place_empties_no_standby)


def roles():
    step(a_standby_mirrors)
    step(a_standby_says_so)
    step(transactions_show_whole)
    step(switching_back_ends_a_saga_once)
    step(a_drill_leaves_the_primary_alone)
    step(a_forced_promotion_fences_the_primary)
    step(failing_back_revives_nothing)
    step(a_promotion_needs_neither_archive_nor_every_node)
    kvctl("c", "backup", "verify", ROOT / "lost", says="intact")


def step(function, *arguments):
    function(*arguments)
    print("ok:", function.__name__.replace("_", " "), flush=True)


try:
    kvctl("c", "keyspace", "create", "bank", "--partition", "hash:4", "--max-value", "1MiB")
    kvctl("c", "keyspace", "create", "carts", "--mode", "ap", "--partition", "hash:1", "--protect")
    for name in "brief", "erased":
        kvctl("c", "keyspace", "create", name, "--partition", "hash:1")
    kvctl("c", "put", "cart", "full", "--keyspace", "carts")
    kvctl("c", "user", "add", "shop", "admin", "*", given="shop-password")
    kvctl("c", "user", "add", "intern", "read", "*", given="intern-password")
    kvctl("far", "user", "add", "monitor", "read", "*", given="monitor-password")
    serve("c", "backup", "follow", DEST)
    until("a base", lambda: "restorable" in run("c", "backup", "list", DEST).stdout)
    {"roles": roles, "mishaps": mishaps, "ap_keys": ap_keys, "swap": swap, "pairing": pairing}[sys.argv[3]]()
finally:
    for each_site in list(services):
        stop(each_site)
