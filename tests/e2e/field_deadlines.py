"""Runs the named steps. From `migration` on, Valkey holds the hashes that kvd must have after each of them."""
import shutil
import subprocess
import sys
import time

import redis

KVCTL, TMP, PORT, NATIVE = sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4]
CTL = [KVCTL, "--addr", f"127.0.0.1:{NATIVE}", "--key", f"{TMP}/d/client.key"]
FAR, URL = 4102444800123, f"redis://127.0.0.1:{PORT + 7}"


def caller(port, db=0):
    client = redis.Redis(host="127.0.0.1", port=port, db=db, socket_timeout=60)
    client.response_callbacks = {}
    return client.execute_command


kvd, valkey = caller(PORT), caller(PORT + 7)


def ctl(*words, code=0, stdin=None):
    done = subprocess.run(CTL + list(words), capture_output=True, input=stdin, timeout=120)
    assert done.returncode == code, (words, done.returncode, done.stdout, done.stderr)
    return done


def until(what, condition):
    deadline = time.time() + 60
    while not condition():
        assert time.time() < deadline, what
        time.sleep(0.02)


def run(call, script):
    return [call(*line.split()) for line in script.split(";")]


def contents(call):
    found = {}
    for key in call("KEYS", "*"):
        flat = call("HGETALL", key)
        deadlines = call("HPEXPIRETIME", key, "FIELDS", len(flat) // 2, *flat[::2])
        found[key] = call("PEXPIRETIME", key), sorted(zip(flat[::2], flat[1::2], deadlines))
    return found


def same():
    want, got = contents(valkey), contents(kvd)
    assert len(want) > 4 and want.keys() == got.keys(), (want.keys(), got.keys())
    for key in want:
        assert want[key] == got[key], (key, str(want[key])[:300], str(got[key])[:300])


def events_of(port, classes):
    call, listener = caller(port), redis.Redis(host="127.0.0.1", port=port).pubsub(ignore_subscribe_messages=True)
    call("CONFIG", "SET", "notify-keyspace-events", classes)
    listener.psubscribe("__keyevent@0__:*")
    heard = []

    def hears(name, key=b"h"):
        message = listener.get_message(timeout=0.05)
        if message is not None and message["data"] == b"h":
            heard.append(message["channel"].split(b":")[1].decode())
        return message is not None and message["channel"].endswith(name) and message["data"] == key

    until("the subscription begins", lambda: call("HSETEX", "probe", "PX", 1, "FIELDS", 1, "f", 1) and
          any(hears(b"", b"probe") for _ in range(10)))
    replies = run(call, """HSET h a 1 b 2 c 3 d 4; HEXPIRE h 99 FIELDS 2 a z; HEXPIRE h 99 NX FIELDS 1 a;
        HPERSIST h FIELDS 1 a; HPERSIST h FIELDS 1 a; HPEXPIREAT h 1 FIELDS 1 a; HGETEX h FIELDS 1 b;
        HGETEX h EX 99 FIELDS 1 b; HGETEX h PERSIST FIELDS 1 b; HGETEX h PX 0 FIELDS 1 b; HGETDEL h FIELDS 2 c z;
        HSETEX h EX 99 FIELDS 1 a 1; HSETEX h KEEPTTL FIELDS 1 a 2; HSETEX h FNX FIELDS 1 a 3;
        HSETEX h EX 0 FIELDS 1 z 1; HEXPIRE h 0 FIELDS 2 a d; HSETEX h EX 0 FIELDS 1 z 1;
        HSET h a 1; HGETDEL h FIELDS 1 a; HSET h a 1 b 2""")
    for field in "ab":
        call("HPEXPIRE", "h", 1, "FIELDS", 1, field)
        if "h" in classes:
            call("HSET", "mark", "f", 1)
            until("the commands' events", lambda: hears(b"hset", b"mark"))
            if heard[-1] in ("hexpired", "del"):
                continue
        until("the field expires", lambda: hears(b"hexpired"))
    if "g" in classes and heard[-1] != "del":
        until("the key goes", lambda: hears(b"del"))
    run(call, "FLUSHDB")
    call("CONFIG", "SET", "notify-keyspace-events", "")
    listener.close()
    return replies, heard


def notifications():
    for classes in ("Eghx", "Ex"):
        want, got = events_of(PORT + 7, classes), events_of(PORT, classes)
        assert want == got, (want, got)


def migration():
    run(valkey, f"""HSET plain a 1; HSET small a 1 b 2 c 3; HPEXPIREAT small {FAR} FIELDS 1 b;
        HSETEX all PXAT {FAR} FIELDS 2 a 1 b 2; HSETEX both PXAT {FAR} FIELDS 1 a 1; PEXPIREAT both {FAR + 5};
        HSET brief a 1 b 2 c 3; HSETEX moved PXAT {FAR} FIELDS 1 a 1; HSET moved b 2""")
    names = [f"f{i}" for i in range(1500)] + ["long" * 100]
    valkey("HSET", "large", *[word for name in names for word in (name, "v")])
    for step in range(3):
        valkey("HPEXPIREAT", "large", FAR + step, "FIELDS", len(names[step::5]), *names[step::5])
    with open(f"{TMP}/migrate.log", "w") as log:
        migrator = subprocess.Popen(CTL + ["migrate", "--from", URL], stdout=log, stderr=log)
    try:
        def catch_up(mark):
            valkey("HSET", "plain", "mark", mark)
            until("the migrator catches up", lambda: kvd("HGET", "plain", "mark") == mark)
        catch_up(b"copied")
        # While kvd follows, only the source lets a field expire.
        valkey("HPEXPIRE", "brief", 600000, "FIELDS", 2, "a", "b")
        valkey("RESTORE", "restored", 0, valkey("DUMP", "brief"))
        run(valkey, "HPEXPIRE brief 1 FIELDS 1 c; HINCRBY small b 1; HPERSIST all FIELDS 1 a; MOVE moved 1")
        caller(PORT + 7, 1)("MOVE", "moved", 0)
        until("the field expires", lambda: valkey("HLEN", "brief") == 2)
        catch_up(b"followed")
        for key in ("brief", "restored", "large", "moved"):
            assert max(kvd("HTTL", key, "FIELDS", 2, "a", "f0")) > 10 ** 14, key
        ctl("migrate", "verify", "--from", URL)
        ctl("migrate", "finish", "--from", URL)
        assert migrator.wait(60) == 0
    finally:
        migrator.kill()
    same()
    kvd("HPERSIST", "large", "FIELDS", 1, "f5")
    assert b"deadline\t0\tlarge" in ctl("migrate", "verify", "--from", URL, code=4).stdout


def payloads():
    want = contents(valkey)
    for source, target in ((valkey, kvd), (kvd, valkey)):
        for key in want:
            target("RESTORE", key, max(source("PEXPIRETIME", key), 0), source("DUMP", key), "REPLACE", "ABSTTL")
        assert contents(target) == want


def replaced_by(*words, stdin=None):
    kvd("FLUSHDB")
    ctl(*words, stdin=stdin)
    same()


def rdb_files():
    want = contents(valkey)
    valkey("SAVE")
    replaced_by("import", f"{TMP}/valkey/dump.rdb")
    assert b"needs Valkey 9" in ctl("export", f"{TMP}/back.rdb").stderr
    shutil.copy(f"{TMP}/back.rdb", f"{TMP}/valkey/dump.rdb")
    valkey("DEBUG", "RELOAD", "NOSAVE")
    assert contents(valkey) == want
    assert b"--rdb-for" in ctl("export", "-", "--format", "rdb", code=2).stderr
    assert b"valkey or redis" in ctl("export", f"{TMP}/back.rdb", "--rdb-for", "other", code=2).stderr
    for server, header in (("valkey", b"VALKEY080"), ("redis", b"REDIS0012")):
        file = ctl("export", "-", "--format", "rdb", "--rdb-for", server).stdout
        assert file.startswith(header)
        replaced_by("import", "-", "--format", "rdb", stdin=file)


def exports():
    for name, *options in (["x.jsonl"], ["x.tsv"], ["x.csv", "--columns", "key,value,expires_at_ms,type"]):
        ctl("export", f"{TMP}/{name}", *options)
        replaced_by("import", f"{TMP}/{name}")
    rows = ctl("export", "-", "--format", "jsonl", "--relative-expiry", "--prefix", "brief").stdout
    assert b"@" not in rows
    ctl("import", "-", "--format", "jsonl", stdin=rows.replace(b"brief", b"anew"))
    assert 400 < kvd("HTTL", "anew", "FIELDS", 1, "a")[0] <= 600
    kvd("DEL", "anew")
    bad = b'{"key":"k","type":"hash-expiring","value":["f","v","soon"]}\n'
    assert b"time of a field" in ctl("import", "-", "--format", "jsonl", stdin=bad, code=2).stderr


def backup():
    sizes = [kvd("MEMORY", "USAGE", key) for key in ("small", "all")]
    ctl("backup", "create", f"{TMP}/backup")
    replaced_by("backup", "restore", f"{TMP}/backup", "--force")
    assert sizes == [kvd("MEMORY", "USAGE", key) for key in ("small", "all")], "they are packs again"
    kvd("BGSAVE")


for step_name in sys.argv[5:]:
    globals()[step_name]()
    print("ok:", step_name, flush=True)
