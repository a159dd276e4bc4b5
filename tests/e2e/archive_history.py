"""archive_history.py BUILD DIRECTORY: run by archive_history.sh. `far` is the standby, and `spare` takes restores."""
import json
import os
import signal
import subprocess
import sys
import time
from datetime import datetime, timezone
from pathlib import Path

BUILD, ROOT = Path(sys.argv[1]), Path(sys.argv[2])
DEST = ROOT / "archive"
running = []


def command(site, words):
    return [BUILD / "kvctl", "--cluster", ROOT / site / "cluster.json", *map(str, words)]


def run(*words, site="c"):
    return subprocess.run(command(site, words), capture_output=True, text=True, timeout=120)


def kvctl(*words, site="c", code=0, says=""):
    done = run(*words, site=site)
    assert done.returncode == code and says in done.stdout + done.stderr, (words, done)
    return done.stdout


def start(*words, site="c"):
    with open(ROOT / f"{site}.log", "a") as log:
        running.append(subprocess.Popen(command(site, words), stderr=log))
    return running[-1]


def kill(process):
    process.kill()
    process.wait()


def cluster(*words, site="c"):
    subprocess.run(["tools/cluster", *map(str, words), "--dir", ROOT / site], env={**os.environ, "BUILD": str(BUILD)},
                   check=True, stdout=subprocess.DEVNULL)


def until(what, condition):
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end, (what, (ROOT / "c.log").read_text(), (ROOT / "far.log").read_text())
        time.sleep(0.2)


def listing():
    done = run("backup", "list", DEST, "-o", "json")
    return json.loads(done.stdout) if done.returncode == 0 else {"ranges": []}


def archived():
    moment = datetime.now(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    until("the archive reaches the present", lambda: any(each["to"] >= moment for each in listing()["ranges"]))
    return moment


def findings(check):
    return [each for each in json.loads(run("doctor", "-o", "json").stdout)["findings"] if each["check"] == check]


def has(key, keyspace="default", site="far"):
    return run("get", key, "--keyspace", keyspace, "--timeout", "2s", site=site).returncode == 0


def objects():
    return {path: path.read_bytes() for path in DEST.rglob("*") if path.is_file()}


def a_lost_keyspace_stops_no_other():
    node = json.loads(kvctl("keyspace", "show", "cache", "-o", "json"))["ranges"][0]["nodes"][0]
    cluster("kill", node)
    until("a write without that node", lambda: run("put", "during", 1).returncode == 0)
    until("the standby gets the write", lambda: has("during"))
    moment = archived()
    (behind,) = listing()["behind"]
    assert behind["keyspace"] == "cache" and behind["to"] < moment
    until("doctor", lambda: any("keyspace cache" in each["text"] for each in findings("archive_behind")))
    kvctl("backup", "restore", DEST, "--keyspace", "cache", "--as", "behind", site="spare", says=behind["to"])
    assert has("cached", "behind", site="spare")
    cluster("start", node)
    until("the keyspace is back", lambda: run("put", "later", 1, "--keyspace", "cache").returncode == 0)
    until("the standby catches up", lambda: has("later", "cache"))
    until("the archive catches up", lambda: listing()["behind"] == [])
    assert len(listing()["ranges"]) == 1


def damage_is_reported_and_outlived():
    chunk = sorted(DEST.glob("log/*"))[-3]
    saved = chunk.read_bytes()
    chunk.write_bytes(saved[:-1])
    until("doctor", lambda: findings("archive_damaged"))
    archived()
    assert listing()["damaged"].endswith(chunk.name) and len(listing()["ranges"]) == 2
    kvctl("backup", "restore", DEST, "--keyspace", "default", "--as", "outlived", site="spare")
    chunk.write_bytes(saved)
    until("doctor sees the chunk again", lambda: not findings("archive_damaged"))
    assert len(listing()["ranges"]) == 1


def an_emptied_primary_is_refused(archiver):
    """Its archiver runs on meanwhile, and is then restarted."""
    kvctl("backup", "adopt", DEST, site="spare", code=4, says="still grows")
    moment = archived()
    for node in 1, 2, 3:
        cluster("wipe", node)
    before = {name: content for name, content in objects().items() if name.parent.name == "log"}
    for node in 1, 2, 3:
        with open(ROOT / "emptied.log", "a") as log:
            words = BUILD / "kvd", "--config", ROOT / f"c/node-{node}/kvd.yaml", "--bootstrap"
            running.append(subprocess.Popen(words, stdout=log, stderr=log))
    until("the emptied cluster serves", lambda: run("put", "emptied", 1).returncode == 0)
    assert archiver.wait(90) == 4 and len(list(DEST.glob("log/*"))) <= len(before) + 1
    before = objects()
    kvctl("backup", "follow", DEST, "--keep", "1s", code=4, says="no record of the archive")
    assert objects() == before and has("during") and not has("emptied")
    assert findings("archive_refused")[0]["risky_command"] == "kvctl backup adopt DEST"
    return moment


def an_adoption_spares_the_standby(moment, standby):
    kvctl("backup", "adopt", DEST, site="far", code=4, says="is a standby")
    kvctl("backup", "adopt", DEST, says="timeline 2 begins")
    kvctl("backup", "adopt", DEST, says="nothing is changed")
    archiver = start("backup", "follow", DEST)
    archived()
    assert [each["timeline"] for each in listing()["ranges"]] == [1, 2] and not findings("archive_refused")
    assert listing()["keep_ms"] == 30 * 86400000 and "ap_saved" not in listing()
    until("the standby says why it waits", lambda: "--timeline 2" in (ROOT / "far.log").read_text())
    kill(standby)
    kvctl("backup", "restore", DEST, "--follow", "--timeline", 3, site="far", code=2, says="no timeline 3")
    (ROOT / "far.log").write_text("")
    standby = start("backup", "restore", DEST, "--follow", "--force", site="far")
    until("the restarted standby says so too", lambda: "--timeline 2" in (ROOT / "far.log").read_text())
    assert has("during") and not has("emptied")
    kvctl("backup", "restore", DEST, "--at", moment, "--keyspace", "default", "--as", "earlier")
    assert has("during", "earlier", site="c")
    kill(standby)
    start("backup", "restore", DEST, "--follow", "--timeline", 2, site="far")
    until("the standby changes its timeline", lambda: has("emptied") and has("during", "earlier"))
    assert not has("during") and not has("cached", "cache")
    return archiver


def a_restore_keeps_its_chunks(archiver):
    """The restore waits for its cluster, while the retention is cut short."""
    first = min(DEST.glob("log/*"))
    cluster("pause", "all", site="spare")
    restore = start("backup", "restore", DEST, "--at", listing()["ranges"][0]["to"], "--keyspace", "default", "--as",
                    "slow", "--timeout", "1m", site="spare")
    until("the lease", lambda: list(DEST.glob("leases/*")))
    restore.send_signal(signal.SIGSTOP)
    cluster("resume", "all", site="spare")
    kill(archiver)
    start("backup", "follow", DEST, "--keep", "2s")
    until("the archiver waits", lambda: "kept for a restore" in (ROOT / "c.log").read_text())
    assert first.exists() and "reaches back 2s instead of 30d" in (ROOT / "c.log").read_text()
    restore.send_signal(signal.SIGCONT)
    assert restore.wait(60) == 0 and has("during", "slow", site="spare"), (ROOT / "spare.log").read_text()
    until("the chunks go", lambda: not first.exists())


def step(function, *arguments):
    result = function(*arguments)
    print("ok:", function.__name__.replace("_", " "), flush=True)
    return result


try:
    kvctl("keyspace", "create", "cache", "--replicas", 1, "--partition", "hash:1")
    kvctl("keyspace", "create", "carts", "--mode", "ap", "--partition", "hash:1")
    kvctl("put", "cached", 1, "--keyspace", "cache")
    first_archiver = start("backup", "follow", DEST, "--keep", "30d")
    (ROOT / "far.log").touch()
    archived()
    first_standby = start("backup", "restore", DEST, "--follow", site="far")
    until("the standby", lambda: has("cached", "cache"))
    until("doctor shows the age of the AP keyspaces", lambda: "AP keyspaces up to 0 min" in run("doctor").stdout)
    assert "ap_saved" in listing()
    step(a_lost_keyspace_stops_no_other)
    step(damage_is_reported_and_outlived)
    last_moment = step(an_emptied_primary_is_refused, first_archiver)
    step(a_restore_keeps_its_chunks, step(an_adoption_spares_the_standby, last_moment, first_standby))
finally:
    for process in running:
        kill(process)
