"""restores.py BUILD DIRECTORY PORT: run by restores.sh."""
import json
import shlex
import signal
import socket
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import redis

BUILD, ROOT, PORT = Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3])
KVCTL = [BUILD / "kvctl", "--cluster", ROOT / "c/cluster.json"]
LONG = "x" * 200000


def kvctl(*words, code=0, says="", text=None):
    done = subprocess.run([*KVCTL, *map(str, words)], capture_output=True, text=True, timeout=120, input=text)
    assert done.returncode == code and says in done.stdout + done.stderr, (words, done)
    return done


def records(*words):
    return [json.loads(line) for line in kvctl(*words, "-o", "json").stdout.splitlines()]


def keys(keyspace):
    return dict(line.split("\t") for line in kvctl("export", "-", "-q", "--keyspace", keyspace).stdout.splitlines())


def until(what, condition):
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end, what
        time.sleep(0.01)


def http(path):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{PORT + 3}{path}") as reply:
        return reply.read().decode()


def has_hidden_keyspaces():
    """Only a node's own list of replicas tells of them."""
    assert "kvd-restore." not in kvctl("status").stdout + http("/v1/cluster") + http("/metrics")
    named = {each["id"] for each in json.loads(http("/v1/cluster"))["keyspaces"]} | {0}
    return any(group["keyspace"] not in named for group in json.loads(http("/v1/status"))["groups"])


class Connection:
    def __init__(self, keyspace):
        self.stream = socket.create_connection(("127.0.0.1", PORT), timeout=30).makefile("rw", newline="\r\n")
        assert self(f"SELECT {keyspace}") == "+OK"

    def __call__(self, command):
        self.send(command)
        return self.line()

    def send(self, command):
        self.stream.write(command + "\n")
        self.stream.flush()

    def line(self):
        line = self.stream.readline().strip()
        return self.stream.readline().strip() if line[0] == "$" and line != "$-1" else line


def paused_restore():
    """Starts a restore of many keys, and stops its process while it loads."""
    known = len(records("backup", "restores"))
    process = subprocess.Popen([*KVCTL, "backup", "restore", ROOT / "large", "--keyspace", "large", "--as", "default",
                                "--force"], stderr=subprocess.PIPE, text=True)
    while True:
        time.sleep(0.005)
        process.send_signal(signal.SIGSTOP)
        if len(records("backup", "restores")) > known:
            assert records("backup", "restores")[-1]["state"] == "loading"
            return process
        assert process.poll() is None
        process.send_signal(signal.SIGCONT)


def ended(process):
    process.send_signal(signal.SIGCONT)
    said = process.communicate(timeout=60)[1]
    return process.returncode, said


def a_restore_is_undone_and_redone():
    spaces = {"default": "", "ranged": "", "listed": "de/", "carts": ""}
    kvctl("keyspace", "create", "ranged", "--partition", "range:l")
    kvctl("keyspace", "create", "listed", "--partition", "list:eu=de,us=us")
    kvctl("keyspace", "alter", "listed", "--group", "eu=fr")
    kvctl("keyspace", "create", "carts", "--mode", "ap", "--partition", "hash:2", "--database", 20)
    kvctl("keyspace", "alter", "default", "--feed", "1h")
    spaces["listed"] = "fr/"
    for name, prefix in spaces.items():
        kvctl("import", "-", "-q", "--keyspace", name, text=f"{prefix}kept\t1\n{prefix}long\t{LONG}\n")
    saved = {name: keys(name) for name in spaces}
    kvctl("backup", "create", ROOT / "b")
    connections = {name: Connection(name) for name in spaces}
    for name, prefix in spaces.items():
        assert connections[name](f"SET {prefix}kept 2") == connections[name](f"SET {prefix}later 2") == "+OK"
    kvctl("keyspace", "alter", "ranged", "--max-bytes", "1GiB")
    later = {name: keys(name) for name in spaces}
    cursor = records("watch", "--no-wait")[-1]["cursor"]

    kvctl("backup", "restore", ROOT / "b", code=4, says="is not empty")
    kvctl("backup", "restore", ROOT / "b", "--force", says="kvctl backup undo 1")
    assert {name: keys(name) for name in spaces} == saved
    assert [connections[name](f"GET {prefix}kept") for name, prefix in spaces.items()] == ["1"] * 4
    assert Connection(20)("GET kept") == "1"
    puts = [each for each in records("watch", "--no-wait", "--cursor", cursor) if each.get("type") == "put"]
    assert sorted((each["key"], each["value"]) for each in puts) == sorted(saved["default"].items())
    assert sorted(each["name"] for each in records("keyspace", "list")) == sorted(spaces)

    kvctl("backup", "undo", says="restore 1 is undone")
    assert {name: keys(name) for name in spaces} == later and connections["carts"]("GET later") == "2"
    assert records("keyspace", "show", "ranged")[0]["max_bytes"] == 1 << 30
    kvctl("backup", "undo", code=4, says="undone already")
    kvctl("backup", "undo", 99, code=3)
    kvctl("backup", "undo", 2)
    assert {name: keys(name) for name in spaces} == saved and has_hidden_keyspaces()
    kvctl("backup", "forget", 3)
    until("the replaced keys are deleted", lambda: not has_hidden_keyspaces())


def an_unfinished_restore_changes_nothing():
    kvctl("keyspace", "create", "large")
    kvctl("import", "-", "-q", "--keyspace", "large", text="".join(f"wrong:{i}\t1\n" for i in range(50000)))
    kvctl("backup", "create", ROOT / "large", "--keyspace", "large")
    process = paused_restore()
    kvctl("put", "during", 1)
    before = keys("default")
    process.send_signal(signal.SIGINT)
    code, said = ended(process)
    assert code in (130, -signal.SIGINT) and keys("default") == before, (code, said)
    until("the hidden keyspace is dropped", lambda: not has_hidden_keyspaces())

    process = paused_restore()
    kvctl("backup", "restore", ROOT / "b", "--keyspace", "default", "--discard", "default")
    code, said = ended(process)
    assert code == 4 and "has taken over" in said and sorted(keys("default")) == ["kept", "long"], (code, said)
    kvctl("backup", "undo", code=4, says="kept none")


def hidden_keyspaces_stay_hidden():
    writer, subscriber = Connection("default"), Connection("default")
    assert writer("CONFIG SET notify-keyspace-events KA") == writer("SET hot 1") == "+OK"
    kvctl("backup", "create", ROOT / "hidden", "--keyspace", "default")
    until("the key is hot", lambda: [writer("INCR hot") for _ in range(200)] and "hot" in kvctl("hot").stdout)
    subscriber.send("PSUBSCRIBE __keyspace@*")
    assert [subscriber.line() for _ in range(4)] == ["*3", "psubscribe", "__keyspace@*", ":1"]
    kvctl("backup", "restore", ROOT / "hidden", "--force")
    assert "kvd-restore." not in kvctl("hot").stdout
    assert writer("SET after 1") == "+OK"
    assert (first := [subscriber.line() for _ in range(5)])[3] == "__keyspace@0__:after", first
    assert kvctl("saga", "run", "-", text="step only\nput saga 1\n").stdout.split()[-3:] == ["only", "default", "done"]
    replaced = f"kvd-restore.{records('backup', 'restores')[-1]['restore']}.1"
    kvctl("put", "after", 2, "--keyspace", replaced, code=2, says="kvctl keyspace list")
    assert writer("GET after") == "1" and writer('CONFIG SET notify-keyspace-events ""') == "+OK"


def users_come_back_by_the_advised_command():
    large = Connection("large")  # Its many keys were only needed to pause a restore.
    assert large("FLUSHDB") == large("SET one 1") == "+OK"
    kvctl("user", "add", "shop", "write", "default", text="shop-password\n")
    kvctl("backup", "create", ROOT / "users", "--timeout", "20s")
    kvctl("user", "remove", "shop")
    kvctl("keyspace", "drop", "large", "--yes", "large")
    said = kvctl("backup", "restore", ROOT / "users", "--force", says="'shop' is not restored").stderr
    kvctl("put", "after", 1)
    kvctl(*shlex.split(next(line for line in said.splitlines() if "--only-users" in line).split("next: kvctl")[1]))
    assert "shop" in kvctl("user", "list").stdout and "after" in keys("default")
    kvctl("backup", "undo")
    assert "shop" not in kvctl("user", "list").stdout and "after" in keys("default")


def library(name, result):
    return f"#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"


def an_undo_takes_back_only_what_the_restore_changed():
    client = redis.Redis(port=PORT, username="app", password="app-password")
    for name in "app", "gone":
        kvctl("user", "add", name, "admin", "*", text=f"{name}-password\n")
    for name in "changed", "removed":
        client.function_load(library(name, 1))
    kvctl("backup", "create", ROOT / "state", "--timeout", "20s")
    client.function_load(library("changed", 2), replace=True)
    client.function_delete("removed")
    kvctl("user", "remove", "gone")
    kvctl("user", "add", "leaver", "read", "default", text="leaver-password\n")

    def state():
        names = sorted(each["name"] for each in records("user", "list")[0]["users"]
                       if each["name"] in ("gone", "leaver", "new"))
        return names, client.fcall("changed", 0), sorted(each[1].decode() for each in client.function_list())

    kvctl("backup", "restore", ROOT / "state", "--force", "--users")
    assert state() == (["gone", "leaver"], 1, ["changed", "removed"]), state()
    kvctl("user", "remove", "leaver")
    kvctl("user", "add", "new", "read", "default", text="new-password\n")
    client.function_load(library("later", 3))
    kvctl("backup", "undo")
    until("the state before", lambda: state() == (["new"], 2, ["changed", "later"]))
    kvctl("backup", "undo", records("backup", "restores")[-1]["restore"])
    until("the restored state", lambda: state() == (["gone", "new"], 1, ["changed", "later", "removed"]))


def clients_follow_the_name():
    """The replaced storage is deleted twice while they are idle, so only the first id of the name still leads on."""
    for name in "default", "ranged":
        writer, idle, watcher, blocked, tracker = (Connection(name) for _ in range(5))
        assert writer("FLUSHDB") == writer("SET k saved") == "+OK" and writer("RPUSH queue job") == ":1"
        kvctl("backup", "create", ROOT / name, "--keyspace", name)
        assert writer("DEL queue") == ":1" and watcher("WATCH k missing") == writer("SET cached unsaved") == "+OK"
        blocked.send("BLPOP queue 0")
        tracker.send("HELLO 3")
        tracker.send("CLIENT TRACKING ON")
        tracker.send("GET cached")
        while tracker.line() != "unsaved":
            pass
        kvctl("backup", "restore", ROOT / name, "--force")
        assert [blocked.line() for _ in range(3)] == ["*2", "queue", "job"]
        assert (pushed := [tracker.line() for _ in range(3)]) == [">2", "invalidate", "_"], pushed
        assert [watcher(each) for each in ("MULTI", "SET k lost", "EXEC")] == ["+OK", "+QUEUED", "*-1"]
        assert writer("SET k later") == "+OK"
        kvctl("backup", "restore", ROOT / name, "--force")
        for each in records("backup", "restores"):
            kvctl("backup", "forget", each["restore"])
        until("the replaced keys are deleted", lambda: not has_hidden_keyspaces())
        assert idle("GET k") == writer("GET k") == "saved" and writer("DEL queue") == ":1"
        assert kvctl("get", "k", "--keyspace", name).stdout.strip() == "saved"
    kvctl("ready")


def an_idle_handle_scans_the_restored_keys():
    shell = subprocess.Popen([*KVCTL, "--keyspace", "ranged"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    print("scan\nput k connected", file=shell.stdin, flush=True)
    until("the handle is open", lambda: Connection("ranged")("GET k") == "connected")
    kvctl("backup", "restore", ROOT / "ranged", "--force")
    assert Connection("ranged")("SET after 1") == "+OK"
    assert "after" in shell.communicate("scan\n", timeout=60)[0] and shell.returncode == 0


for check in (a_restore_is_undone_and_redone, an_unfinished_restore_changes_nothing, clients_follow_the_name,
              an_idle_handle_scans_the_restored_keys, hidden_keyspaces_stay_hidden,
              users_come_back_by_the_advised_command, an_undo_takes_back_only_what_the_restore_changed):
    check()
    print("ok:", check.__name__.replace("_", " "))
