"""archive.py BUILD DIRECTORY PORT NODES: run by archive.sh. The second site is at PORT + 5."""
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from datetime import datetime, timedelta, timezone
from pathlib import Path

import redis
import s3_mock
from redis.backoff import NoBackoff
from redis.retry import Retry

BUILD, ROOT, PORT, NODES = Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4])
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
STORE = s3_mock.Store()
ENVIRONMENT |= STORE.variables()
DEST = str(ROOT / "archive")
RESTART_POINTS = "--keep", "1h", "--base-every", "32s"  # one every 4 s
LIBRARY = "#!lua name=l\nredis.register_function('f', function() return 8 end)"
running = []


def command(site, words):
    return [BUILD / "kvctl", "--cluster", ROOT / site / "cluster.json", *map(str, words)]


def kvctl(*words, site="c", code=0, says=""):
    done = subprocess.run(command(site, words), env=ENVIRONMENT, capture_output=True, text=True, timeout=120)
    assert done.returncode == code and says in done.stdout + done.stderr, (words, done)
    return done.stdout


def start(*words, site="c"):
    with open(ROOT / f"{words[1]}.log", "a") as log:
        running.append(subprocess.Popen(command(site, words), env=ENVIRONMENT, stderr=log))
    return running[-1]


def kill(process):
    process.kill()
    process.wait()


def until(what, condition):
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end, what
        time.sleep(0.2)


def connect(keyspace="default", site="c"):
    return redis.Redis(port=PORT if site == "c" else PORT + 5, db=0 if keyspace == "default" else keyspace,
                       retry=Retry(NoBackoff(), 0))


def now():
    """A moment between two writes."""
    time.sleep(0.005)
    moment = datetime.now(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    time.sleep(0.005)
    return moment


def listing(dest=DEST, *options):
    done = subprocess.run([BUILD / "kvctl", "backup", "list", dest, "-o", "json", *options], env=ENVIRONMENT,
                          capture_output=True)
    return json.loads(done.stdout) if done.returncode == 0 else {"ranges": [], "error": done.stderr}


def archived(*where):
    moment = now()
    until("the archive reaches the present", lambda: any(r["to"] >= moment for r in listing(*where)["ranges"]))
    return moment


def contents(r):
    readers = {b"string": r.get, b"hash": r.hgetall, b"set": r.smembers, b"stream": r.xrange,
               b"list": lambda key: r.lrange(key, 0, -1), b"zset": lambda key: r.zrange(key, 0, -1, withscores=True)}
    return {key: (readers[r.type(key)](key), r.execute_command("PEXPIRETIME", key)) for key in r.scan_iter(count=999)}


def fill(r, mark, label="eu"):
    """Small and large values of every type."""
    p = r.pipeline(transaction=False)
    for size in (3, 300):
        key, items = f"{label}/{size}", [f"{mark}{i}" for i in range(size)]
        p.hset(key + "hash", mapping=dict(zip(items, items))).sadd(key + "set", *items).rpush(key + "list", *items)
        p.zadd(key + "zset", {item: len(item) for item in items}).append(key + "string", mark * size * 100)
        p.xadd(key + "stream", {"of": mark * size}).lpop(key + "list").set(key + mark + "k" * 600, mark, ex=9999)
    p.execute()
    r.pipeline().incr(f"{label}/debit").decr(f"{label}/credit").execute()


def numbered_incr(site="c"):
    """The same write of libkv each time."""
    address = f"127.0.0.1:{PORT + (1 if site == 'c' else 6)}"
    return int(subprocess.check_output([BUILD / "numbered_incr", address, ROOT / site / "client.key", "numbered"]))


def findings(site="c"):
    done = subprocess.run(command(site, ["doctor", "-o", "json"]), capture_output=True)
    return json.loads(done.stdout)


def mistakes_are_named():
    kvctl("backup", "follow", ROOT / "c", code=2, says="neither empty nor an archive")
    kvctl("backup", "follow", DEST, "--keep", "soon", code=2, says="--keep soon")
    kvctl("backup", "follow", ROOT / "second", code=4, says="being archived to another place")
    for text in ("14:02", "2027-01-05T14:02:00", "2027-02-30T14:02:00Z", "10 ago", ""):
        kvctl("backup", "restore", DEST, "--at", text, code=2, says="not a time")
    kvctl("backup", "restore", DEST, "--at", "1h ago", code=4, says=listing()["ranges"][0]["from"])
    kvctl("backup", "restore", DEST, "--at", "2099-01-01 00:00:00+02:00", code=4, says="cover 2098-12-31T22:00:00.000Z")
    kvctl("backup", "restore", DEST, code=4, says="is not empty")
    kvctl("backup", "restore", DEST, "--keyspace", "nothing", code=3, says="there was no keyspace nothing")
    kvctl("backup", "restore", DEST, "--follow", code=2, says="the archived cluster itself")
    kvctl("backup", "promote", DEST, site="far", code=4, says="no standby")


def a_moment_comes_back():
    """Through a crash of the archiver, a rival, a split, a merge, a new label and a flush."""
    live, regions = connect(), connect("regions")
    fill(live, "b")
    fill(regions, "b", "us")
    while running:
        kill(running.pop())
    (ROOT / "follow.log").write_text("")
    kvctl("keyspace", "split", "default", "--at", "eu/debit")
    kvctl("keyspace", "alter", "regions", "--group", "west=ca", "--timeout", "1m")
    fill(regions, "c", "ca")
    fill(live, "c")
    kvctl("keyspace", "merge", "default", "--at", "eu/debit")
    rivals = [start("backup", "follow", DEST) for _ in range(2)]
    if NODES > 1:
        subprocess.run(["tools/cluster", "kill", "2", "--dir", ROOT / "c"], check=True)
    fill(live, "d")
    wanted, moment = (contents(live), contents(regions)), now()
    live.flushdb()
    regions.delete("us/300zset")
    fill(live, "e")
    if NODES > 1:
        subprocess.run(["tools/cluster", "start", "2", "--dir", ROOT / "c"], env={**os.environ, "BUILD": str(BUILD)},
                       check=True)
    archived()
    until("one rival waits", lambda: "another process is writing" in (ROOT / "follow.log").read_text())
    assert [rival.poll() for rival in rivals] == [None, None]
    assert len(listing()["ranges"]) == 1, listing()
    (flush,) = listing()["events"]
    assert (flush["event"], flush["keyspace"]) == ("flush", "default") and flush["before"] >= moment
    newest = contents(live)
    kvctl("backup", "restore", DEST, "--at", flush["before"], "--keyspace", "default", "--as", "before")
    kvctl("backup", "restore", DEST, "--at", moment, "--keyspace", "regions", "--force", says=moment)
    assert (contents(connect("before")), contents(regions)) == wanted and contents(live) == newest
    assert kvctl("--keyspace", "before", "incr", "paid-early", "--idempotency-key", "order-0") == "1\n"
    fill(connect("before"), "f")
    kvctl("backup", "restore", DEST, "--at", moment, "--keyspace", "carts", "--as", "carts2", says="only saved hourly")
    assert connect("carts2").get("cart") == b"full"


def a_dropped_keyspace_comes_back():
    """With the last write that was acknowledged."""
    doomed, wanted = connect("before"), contents(connect("before"))
    drop = start("keyspace", "drop", "before", "--yes", "before")
    with contextlib.suppress(redis.ResponseError):
        for _ in range(6000):
            wanted[b"last"] = b"%d" % doomed.incr("last"), -1
            time.sleep(0.01)
    assert drop.wait(60) == 0
    archived()
    (drop,) = [event for event in listing()["events"] if event["event"] == "drop"]
    kvctl("backup", "restore", DEST, "--at", drop["before"], "--keyspace", "before")
    assert contents(connect("before")) == wanted


def is_writable(r):
    try:
        return r.set("last", 0)
    except redis.ReadOnlyError:
        return False


def a_drop_needs_the_archive():
    for process in running:
        kill(process)
    kvctl("keyspace", "create", "brief", "--partition", "hash:1")
    connect("brief").set("k", "v")
    moment = now()
    drop = start("keyspace", "drop", "before", "--yes", "before")
    until("the drop stops the writes", lambda: not is_writable(connect("before")))
    kill(drop)
    kvctl("keyspace", "drop", "brief", "--yes", "brief", "--timeout", "1s", code=4, says="archive lacks its last")
    kvctl("keyspace", "drop", "brief", "--yes", "brief", "--timeout", "1s", "--force", says="archive lacks its last")
    start("backup", "follow", DEST)
    archived()
    kvctl("backup", "restore", DEST, "--at", moment, "--keyspace", "brief", code=4, says="was dropped before its")
    until("the abandoned drop lapses", lambda: is_writable(connect("before")))


def a_killed_swap_ends_by_itself():
    """kvctl is killed once the cluster has taken the restore over."""
    archived()
    kvctl("keyspace", "create", "half", "--partition", "hash:2")
    words = "backup", "restore", DEST, "--keyspace", "default", "--as", "half"
    half = connect("half")

    def attempt():
        done = kvctl("backup", "restores").count(" done ")
        process = start(*words, "--force")
        while process.poll() is None and "swapping" not in (said := kvctl("backup", "restores")) and \
                said.count(" done ") == done:
            pass
        is_running = process.poll() is None
        kill(process)
        return is_running
    until("a restore is killed in its swap", attempt)
    until("the swap ends", lambda: "swapping" not in kvctl("backup", "restores"))
    assert contents(half) == contents(connect())
    kvctl(*words, code=4, says="is not empty")


def refuses(command, error):
    try:
        command()
    except error:
        return True
    except redis.ResponseError:
        pass
    return False


def is_mirrored(*keyspaces):
    try:
        return all(contents(connect(name, "far")) == contents(connect(name)) for name in keyspaces)
    except (redis.RedisError, KeyError):
        return False


def a_new_keyspace_takes_no_write():
    far, end = connect(6, "far"), time.monotonic() + 30
    connect(6).set("which", "db6")
    replies = [None]
    while replies[-1] != b"db6":
        assert time.monotonic() < end, "the standby does not get db6"
        replies = far.pipeline(transaction=False).set("k", 1).get("which").execute(raise_on_error=False)
        assert replies[0] is not True, "the standby has acknowledged a write"


def a_standby_follows():
    follower = start("backup", "restore", DEST, "--follow", site="far")
    until("the standby catches up", lambda: is_mirrored("default", "regions", "before"))
    far = connect(site="far")
    writes = (lambda: far.set("k", 1), lambda: far.mset({"a": 1, "b": 2}), far.flushdb, lambda: far.lpop("eu/3list"),
              lambda: far.eval("return redis.call('incr', KEYS[1])", 1, "k"),
              lambda: far.function_load(LIBRARY), lambda: connect(5, "far").set("k", 1))
    taken = [i for i, write in enumerate(writes) if not refuses(write, redis.ReadOnlyError)]
    assert not taken, taken
    (ROOT / "saga").write_text("saga s\nstep one\n    incr k 1\n")
    kvctl("saga", "run", ROOT / "saga", "--no-wait", site="far", code=5, says="standby")
    kvctl("backup", "restore", DEST, "--keyspace", "default", "--force", site="far", code=4,
          says="is a standby; next: name the primary")
    for mode in "cp", "ap":
        kvctl("keyspace", "create", "own", "--mode", mode, site="far", code=5, says="standby")
    kvctl("backup", "create", ROOT / "of-standby", site="far", code=6, says="is incomplete")
    kvctl("keyspace", "alter", "regions", "--database", "none")
    connect(3).set("which", "db3")
    kvctl("keyspace", "alter", "regions", "--database", "4")
    until("the standby follows the numbers", lambda: is_mirrored(3, 4))
    a_new_keyspace_takes_no_write()
    assert findings("far")["standby_age_ms"] < 60000
    kvctl("ready", site="far")
    connect().hset("lasting", mapping={str(i): "x" * 50 for i in range(200)})
    connect().pexpire("lasting", 4000)
    until("the key with a deadline", lambda: far.pttl("lasting") > 0)
    kill(follower)
    assert connect().persist("lasting")
    kvctl("keyspace", "drop", "before", "--yes", "before")
    kvctl("keyspace", "create", "before", "--partition", "range:m")
    fill(connect("before"), "g")
    until("the deadline passes on the standby", lambda: not far.exists("lasting"))
    follower = start("backup", "restore", DEST, "--follow", site="far")
    until("the standby resumes", lambda: is_mirrored("default", "before"))
    moment = archived()
    fill(connect(), "undone")
    replaced = contents(connect())
    kvctl("backup", "restore", DEST, "--at", moment, "--keyspace", "default", "--force")
    until("the standby goes back too", lambda: archived() and is_mirrored("default"))
    (swap,) = [event for event in listing()["events"] if event["before"] > moment]
    assert (swap["event"], swap["keyspace"]) == ("restore", "default"), swap
    kvctl("backup", "restore", DEST, "--at", swap["before"], "--keyspace", "default", "--as", "replaced")
    assert contents(connect("replaced")) == replaced
    kvctl("keyspace", "drop", "replaced", "--yes", "replaced")
    after = datetime.fromisoformat(swap["before"][:-1] + "+00:00") + timedelta(milliseconds=1)
    kvctl("backup", "restore", DEST, "--at", after.isoformat(), "--keyspace", "default", "--as", "swapped")
    assert contents(connect("swapped")) == contents(connect())
    kvctl("keyspace", "drop", "swapped", "--yes", "swapped")
    restores = map(json.loads, kvctl("backup", "restores", "-o", "json").splitlines())
    own = next(each for each in restores if each["keyspaces"] == ["default"] and each["since"] > moment)
    kvctl("backup", "undo", own["restore"])
    assert contents(connect()) == replaced
    until("the standby follows the undo", lambda: archived() and is_mirrored("default"))
    kvctl("backup", "verify", DEST)
    assert "kvd-restore" not in kvctl("backup", "list", DEST)
    return follower


def a_gap_is_named():
    for process in running:
        if "follow" in process.args:
            kill(process)
    for i in range(80):
        connect().set("bulk", os.urandom(100000))
    until("a node gives up", lambda: any("archive-gap" in log.read_text() for log in ROOT.glob("c/node-*/log")))
    lost = now()
    until("doctor", lambda: "archive_behind" in [finding["check"] for finding in findings()["findings"]])
    start("backup", "follow", DEST, *RESTART_POINTS)
    archived()
    assert len(listing()["ranges"]) == 2 and listing()["keep_ms"] == 3600000
    until("doctor names the gap", lambda: any("gap of" in finding["text"] for finding in findings()["findings"]))
    kvctl("backup", "restore", DEST, "--at", lost, code=4, says=", and ")
    until("doctor is content", lambda: findings()["archive_age_ms"] < 4000)
    with urllib.request.urlopen(f"http://127.0.0.1:{PORT + 3}/metrics") as metrics:
        assert b"\nkvd_archive_timestamp_seconds 1" in metrics.read()
    until("the standby loads the new base", lambda: is_mirrored("default"))


def without_old_chunks():
    """A copy of the archive in which no base is left, once the standby has passed a restart point."""
    old = max(Path(DEST).glob("log/*")).name
    passed = time.time() + 6
    until("a restart point", lambda: time.time() - findings("far")["standby_age_ms"] / 1000 > passed)
    copy = ROOT / "recent"
    shutil.copytree(DEST, copy, ignore=lambda folder, names: [
        name for name in names if name.startswith(".") or (folder.endswith("log") and name <= old)])
    return copy


def a_promotion_ends_it(follower):
    kvctl("user", "add", "shop", "write", "regions", "--new-key", ROOT / "shop.key")
    fill(connect(), "h")
    script = connect().script_load("return 7")
    connect().function_load(LIBRARY)
    kvctl("keyspace", "alter", "regions", "--idempotency-retention", "7d")
    kvctl("keyspace", "alter", "default", "--flushall", "refuse")
    kvctl("incr", "paid", "--idempotency-key", "order-1")
    assert numbered_incr() == numbered_incr() == 1
    moment = archived()
    recent = without_old_chunks()
    kvctl("backup", "unfollow")  # This revokes the standby's key, so the promotion does not fence the first site.
    assert running[-1].wait(60) == 4 and findings().get("archive_age_ms") is None
    kvctl("backup", "follow", DEST, code=4, says="unfollow has ended")  # A supervisor restarts the archiver.
    assert findings().get("archive_age_ms") is None
    kvctl("backup", "promote", recent, site="far", code=4, says="have no record of this archive")
    promotion = json.loads(kvctl("backup", "promote", recent, "--force", "-o", "json", site="far"))
    assert not promotion["old_primary_stopped"]
    assert promotion["promoted"] >= moment and promotion["timeline"] == 2
    for name, setting in ("regions", "idempotency_retention_ms"), ("default", "flushall"):
        here, there = (json.loads(kvctl("keyspace", "show", name, "-o", "json", site=site)) for site in ("c", "far"))
        assert here[setting] == there[setting], (here, there)
    assert follower.wait(60) == 4 and is_mirrored("default", "regions", "before")
    assert connect("carts", "far").get("cart") == b"full" and "shop" in kvctl("user", "list", site="far")
    assert kvctl("incr", "paid", "--idempotency-key", "order-1", site="far") == "1\n"
    assert numbered_incr("far") == 1
    assert connect(site="far").evalsha(script, 0) == 7 and connect(site="far").fcall("f", 0) == 8
    fill(connect(site="far"), "i")
    assert findings("far").get("standby_age_ms") is None
    kvctl("backup", "follow", DEST, site="far", code=2, says="another cluster")


def damage_is_found():
    kvctl("backup", "verify", DEST, says="intact")
    root = Path(DEST)
    chunks = sorted(root.glob("log/*"))
    others = root / "head", max(root.glob("events/*flush.default")), next(root.glob("ap/*/*.rows"))
    for path in (chunks[3], chunks[-2], *others):
        saved = path.read_bytes()
        middle = len(saved) // 2
        for damaged in (saved[:-1], saved[:middle] + bytes([saved[middle] ^ 1]) + saved[middle + 1:], None):
            path.unlink() if damaged is None else path.write_bytes(damaged)
            kvctl("backup", "verify", DEST, code=4)
        path.write_bytes(saved)
    whole, saved = listing()["ranges"], chunks[9].read_bytes()
    chunks[9].unlink()
    cut = listing()
    assert cut["damaged"].endswith(chunks[9].name) and cut["ranges"][0]["to"] < whole[0]["to"], cut
    kvctl("backup", "restore", DEST, "--at", cut["ranges"][0]["to"], "--keyspace", "default", "--as", "uncut")
    chunks[9].write_bytes(saved)
    shutil.copy(chunks[2], chunks[3])
    before = contents(connect())
    kvctl("backup", "restore", DEST, "--at", listing()["ranges"][0]["to"], "--force", code=4, says=chunks[3].name)
    assert contents(connect()) == before


def stored_chunks():
    return sorted(int(name[len("site/log/"):]) for name in list(STORE.objects) if name.startswith("site/log/"))


def old_bases_go():
    """In S3, and encrypted. An archiver that has stalled meanwhile finds the name of its next chunk free again."""
    key = ROOT / "archive.key"
    key.touch(0o600)
    key.write_text("5a" * 32)
    where = "s3://bucket/site", "--key-file", key
    follow = "backup", "follow", *where, "--keep", "2s"
    kvctl("backup", "unfollow", site="far")  # The cluster was promoted, and gives that archive up.
    stalled = start(*follow, site="far")
    archived(*where)
    is_stalled, goes_on = threading.Event(), threading.Event()

    def stall_before_chunk(request):
        if request.command == "PUT" and request.name.startswith("site/log/") and not is_stalled.is_set():
            stalled.send_signal(signal.SIGSTOP)
            is_stalled.set()
            goes_on.wait(120)
        return False
    STORE.fault = stall_before_chunk
    until("the archiver writes a chunk", is_stalled.is_set)
    first, last = listing(*where)["ranges"][0]["from"], stored_chunks()[-1]
    start(*follow, site="far")
    until("the first base goes, and the stalled archiver's next chunk", lambda: stored_chunks()[0] > last + 2)
    log = ROOT / "follow.log"
    log.write_text("")
    goes_on.set()
    until("the late chunk is stored", lambda: stored_chunks()[0] == last + 1)
    stalled.send_signal(signal.SIGCONT)
    until("the stalled archiver gives way", lambda: "another process is writing" in log.read_text())
    assert stored_chunks()[0] > last + 2, (last, stored_chunks())
    while running:  # With --keep 2s, the archiver could delete what a slow listing is about to read.
        kill(running.pop())
    listed = listing(*where)
    assert len(listed["ranges"]) == 1 and listed["ranges"][0]["from"] > first, listed
    assert "gap" not in log.read_text(), log.read_text()
    kvctl("backup", "verify", *where, says="intact")
    kvctl("backup", "list", where[0], code=5)
    kvctl("backup", "restore", *where, "--keyspace", "default", "--as", "far")
    assert contents(connect("far")) == contents(connect(site="far"))


def a_survivor_has_what_was_replayed():
    """The rows are in its log, and in no checkpoint yet."""
    wanted = contents(connect("far"))
    words = "backup", "restore", "s3://bucket/site", "--key-file", ROOT / "archive.key", "--keyspace", "default", "--as"
    kvctl(*words, "replayed")
    kvctl(*words, "replayed", "--force")  # the replaced keys are hidden, and no backup holds them
    subprocess.run(["tools/cluster", "kill", "all", "--dir", ROOT / "c"], check=True)
    done = subprocess.run([BUILD / "kvlog", "backup", *sorted(ROOT.glob("c/node-*/data")), ROOT / "salvaged"],
                          capture_output=True, text=True)
    warnings = (ROOT / "salvaged/manifest.json").read_text()
    assert done.returncode == 0 and "kvd-restore" not in warnings and "could not be used" not in warnings, done
    kvctl("backup", "restore", ROOT / "salvaged", "--keyspace", "replayed", site="far")
    assert contents(connect("replayed", "far")) == wanted


def step(function, *arguments):
    result = function(*arguments)
    print("ok:", function.__name__.replace("_", " "), flush=True)
    return result


try:
    kvctl("keyspace", "alter", "default", "--layout", "pinned")
    kvctl("keyspace", "create", "regions", "--partition", "list:west=us,east=eu|asia", "--delimiter", "/",
          "--database", "3")
    kvctl("keyspace", "create", "long", "--partition", f"range:{'k' * 200},{'k' * 201}")
    kvctl("keyspace", "create", "carts", "--partition", "hash:1", "--mode", "ap")
    connect("carts").set("cart", "full")
    fill(connect(), "a")
    kvctl("incr", "paid-early", "--idempotency-key", "order-0")
    fill(connect("regions"), "a")
    twins = [start("backup", "follow", DEST) for _ in range(2)]
    archived()
    assert [twin.poll() for twin in twins] == [None, None]
    until("the AP keyspaces are saved", lambda: list(Path(DEST).glob("ap/*/manifest.json")))
    step(mistakes_are_named)
    step(a_moment_comes_back)
    step(a_dropped_keyspace_comes_back)
    step(a_drop_needs_the_archive)
    step(a_killed_swap_ends_by_itself)
    standby = step(a_standby_follows)
    step(a_gap_is_named)
    step(a_promotion_ends_it, standby)
    step(damage_is_found)
    step(old_bases_go)
    step(a_survivor_has_what_was_replayed)
finally:
    for process in running:
        kill(process)
