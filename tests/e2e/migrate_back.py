"""The way back: kvctl migrate --to, from one node into real servers. It shares the harness of migrate.py."""
import contextlib
import itertools
import json
import os
import random
import signal
import subprocess
import threading
import time

import redis
from migrate import (CTL, FAR, PORT, TMP, Migrator, Server, caller, ctl, fail_over, kvctl, kvd, libraries, library,
                     main, replicated_pair, same, sentinel, spares_keys, spawn, stack, until)
from resp_lib import parse

SEED = int(os.environ.get("TEST_SEED", 1))
FAMILIES = 10  # of tests/sim/commands/grammar.h


class Back(Migrator):
    direction = "--to"

    def has(self, call, key="mark", db=0):
        self.follows()
        mark = str(time.time_ns()).encode()
        caller(PORT, db)("SET", key, mark)
        return self.await_("it catches up", lambda: call("GET", key) == mark)


def feed(*names, retention="1h"):
    for name in names or ["default"]:
        kvctl("keyspace", "alter", name, "--feed", retention)


def stream(call, key, has_idle_consumers):
    info = dict(zip(*[iter(call("XINFO", "STREAM", key))] * 2))
    groups = [(g[1], g[7], sorted(c[1] for c in call("XINFO", "CONSUMERS", key, g[1]) if c[3] or has_idle_consumers),
               [(p[0], p[1], p[3]) for p in call("XPENDING", key, g[1], "-", "+", 99999)])
              for g in call("XINFO", "GROUPS", key)]
    return call("XRANGE", key, "-", "+"), info[b"last-generated-id"], info[b"entries-added"], groups


def contents(call, has_field_deadlines=False, has_idle_consumers=True):
    """Reads all keys without kvctl. A HyperLogLog loses the count that only Redis caches."""
    def fields(key):
        pairs = sorted(zip(*[iter(call("HGETALL", key))] * 2))
        names = [name for name, _ in pairs]
        return pairs, has_field_deadlines and call("HPEXPIRETIME", key, "FIELDS", len(names), *names)

    def string(key):
        value = call("GET", key)
        return value[:8] + value[16:] if value.startswith(b"HYLL") else value

    reads = {b"string": string, b"list": lambda k: call("LRANGE", k, 0, -1), b"hash": fields,
             b"set": lambda k: sorted(call("SMEMBERS", k)), b"stream": lambda k: stream(call, k, has_idle_consumers),
             b"zset": lambda k: [(m, float(s)) for m, s in zip(*[iter(call("ZRANGE", k, 0, -1, "WITHSCORES"))] * 2)]}
    return {k: (reads[call("TYPE", k)](k), call("PEXPIRETIME", k)) for k in call("KEYS", "*")}


def generated(family, numbers):
    """Yields the grammar's writes of one family, on keys of their own."""
    words = ["generate", str(SEED * 1000 + numbers[0] * FAMILIES + family), str(family)]
    helper = spawn([os.environ["B"] + "/cross_path_helper", *words, *(f"{family}:{i}" for i in numbers)],
                   stdout=subprocess.PIPE)
    while True:
        traits, _, words = parse(helper.stdout)
        reaches_others = words[0].startswith((b"FLUSH", b"SWAPDB")) or b"DB" in map(bytes.upper, words)
        if b"writes" in traits and b"blocks" not in traits and not reaches_others:
            yield words


def round_trip():
    """Random commands go to a Valkey, and after the cut-over to kvd, which leaves half of the old keys alone. A second
    Valkey must end equal to kvd, and have that half as the first had it."""
    count, rng = int(os.environ["COMMANDS"]), random.Random(SEED)
    first, second = Server("--proto-max-bulk-len", "1mb"), Server(number=1)
    families = [generated(family, range(12)) for family in range(FAMILIES)]

    def write(call):
        for words in (words for family in families for words in itertools.islice(family, count)):
            with contextlib.suppress(redis.ResponseError):
                call(*words)

    def arrived(call, keys=None):
        """Valkey does not tell its replicas of a consumer that a claim has created without giving it an entry."""
        return {k: v for k, v in contents(call, True, False).items() if keys is None or k in keys}

    write(first.call)
    inward = Migrator(first.url).follows()
    write(first.call)
    ctl("finish", "--from", first.url)
    inward.ends(0, "finish")
    same(arrived(first.call), arrived(kvd))
    families = [generated(family, range(6, 18)) for family in range(FAMILIES)]
    feed()
    write(kvd)
    for fault in rng.sample(["kill", "split", "disconnect"], 3):
        back = Back(second.url).follows()
        if fault == "split":
            kvctl("keyspace", "split", "default", "--at", f"key{rng.randrange(1000)}")
        if fault == "disconnect":
            second.call("CLIENT", "KILL", "TYPE", "normal")
        write(kvd)
        if fault == "kill":
            back.process.kill()
            continue
        ctl("verify", "--to", second.url, says=": 0 differ")
        back.stop()
    write(kvd)
    ctl("finish", "--to", second.url, says="finished")
    same(contents(kvd, True), contents(second.call, True))
    old = {f"{family}:{i}".encode() for family in range(FAMILIES) for i in range(6)}
    same(arrived(first.call, old), arrived(second.call, old))
    assert len(arrived(second.call, old)) > FAMILIES


def refusals():
    s = Server()
    feed(retention="off")
    ctl("--to", s.url, "--from", s.url, code=2, says="either")
    ctl("--to", "127.0.0.1", code=2, says="--to takes")
    ctl("--to", s.url, code=4, says="kvctl keyspace alter default --feed 1h")
    feed()
    ctl("finish", "--to", s.url, code=4, says="no migration")
    kvctl("keyspace", "create", "eventual", "--mode", "ap")
    ctl("--to", s.url, "--keyspace", "eventual", code=2, says="CP keyspace")
    s.run("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru")
    ctl("--to", s.url, code=4, says="noeviction")
    s.run("CONFIG SET maxmemory 0")
    s.call("FUNCTION", "LOAD", library("theirs", 1))
    ctl("--to", s.url, code=4, says="library theirs")
    for db in (9, 0):
        s.run("SET theirs 1", db=db)
        ctl("--to", s.url, code=4, says=f"database {db} of Redis has other keys")
    assert s.call("KEYS", "*") == [b"theirs"]
    Migrator(s.url, "--db", "0").follows().stop()
    ctl("--to", s.url, "--db", "0", code=4, says="into kvd is not finished")
    ctl("finish", "--force", "--db", "0")
    kvd("FUNCTION", "FLUSH")
    kvd("DEL", "theirs")

    s.run("FLUSHALL; FUNCTION FLUSH")
    first = Back(s.url).has(s.call)
    second = Back(s.url).has(s.call)
    first.ends(4, "another process")
    finish = spawn(CTL + ["migrate", "finish", "--to", s.url], stderr=subprocess.PIPE, text=True)
    until("finish ends", lambda: kvd("INCR", "n") and finish.poll() is not None)
    assert finish.returncode == 4 and "still being written" in finish.stderr.read()
    second.has(s.call).process.send_signal(signal.SIGSTOP)
    ctl("finish", "--to", s.url)
    s.run("SET n theirs")
    kvd("SET", "n", "late")
    second.process.send_signal(signal.SIGCONT)
    second.ends(4, "another process")
    spares_keys(("--to", s.url), "other keys")
    assert s.call("GET", "n") == b"theirs"


def changes():
    """Deletions, flushes, functions and new databases arrive, and verify and finish find what does not."""
    s = Server()
    feed()
    kvd("MSET", "", "empty", "flushed", 1)
    kvd("FUNCTION", "LOAD", library("old", 1))
    m = Back(s.url).has(s.call)
    assert s.call("GET", "") == b"empty" and s.call("FCALL", "old", 0) == 1
    kvd("FLUSHDB")
    kvd("FUNCTION", "FLUSH")
    kvd("FUNCTION", "LOAD", library("new", 2))
    kvd("MSET", "a", 1, "b", 2, "c", 3, "gone", 4)
    kvd("PEXPIREAT", "b", FAR)
    m.has(s.call)
    kvd("DEL", "gone")
    ctl("verify", "--to", s.url, says=": 0 differ")
    caller(PORT, 3)("RPUSH", "list", "a")
    m.ends(4, "kvctl keyspace alter db3 --feed 1h")
    feed("db3")
    s.run("SET c stale")
    m = Back(s.url).has(caller(s.port, 3), db=3)
    assert s.call("GETSET", "c", 3) == b"stale", "database 0 was copied again"

    s.run("DEL a; PERSIST b; SET stray 1")
    found = set(ctl("verify", "--to", s.url, code=4).splitlines()[:-1])
    assert found == {"missing\t0\ta", "deadline\t0\tb", "extra\t0\tstray"}, found
    m.stop()
    m = Back(s.url, "--restart").follows()
    ctl("verify", "--to", s.url)
    m.has(s.call, "c")
    s.run("SET c other")
    assert ctl("finish", "--to", s.url, code=4, says="Redis differs") == "value\t0\tc\n"
    m.process.wait(60)
    kvd("SET", "c", 3)
    ctl("finish", "--to", s.url)
    for db in (0, 3):
        same(contents(caller(PORT, db)), contents(caller(s.port, db)))
    assert libraries(s.call) == libraries(kvd)
    kvd("FUNCTION", "FLUSH")
    feed("db3", retention="off")


def busy_queues():
    """In either direction, verify takes no key that comes and goes for a difference, and then exits with 0."""
    def toggle(call, is_over):
        while not is_over.wait(0.002):
            keys = rng.sample(range(100), 100)
            call("MSET", *(word for key in keys[:50] for word in (key, "same")))
            call("DEL", *keys[50:])

    s, rng = Server(), random.Random(SEED)
    for migrator, port in ((Migrator, s.port), (Back, PORT)):
        m, is_over = migrator(s.url).follows(), threading.Event()
        thread = threading.Thread(target=toggle, args=[caller(port), is_over])
        stack.callback(is_over.set)
        thread.start()
        for _ in range(3):
            ctl("verify", m.direction, s.url, says=": 0 differ")
        is_over.set()
        thread.join()
        ctl("finish", m.direction, s.url)
        s.run("FLUSHALL")
        feed()


def large_keys():
    """A key that DUMP or RESTORE refuses goes in pieces. A busy large key is copied rarely, but is never forgotten."""
    s = Server()
    feed()
    kvd("SETBIT", "bitmap", 140_000_000, 1)
    kvd("PEXPIREAT", "bitmap", FAR)
    kvd("XADD", "x", "1-1", "f", "v" * 16378)
    kvd("XGROUP", "CREATE", "x", "g", 0)
    kvd("XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", ">")
    kvd("HSET", "fields", "kept", 1, "brief", 2)
    kvd("HPEXPIREAT", "fields", FAR, "FIELDS", 1, "brief")
    kvd("SET", "busy", bytes(6 << 20))
    has_field_deadlines = s.knows("HPEXPIREAT")
    if not has_field_deadlines:
        ctl("--to", s.url, code=4, says="Redis cannot hold database 0, key fields: ERR unknown command")
    m = Back(s.url, "--skip-unsupported").follows()
    assert s.call("EXISTS", "fields") == has_field_deadlines
    if not has_field_deadlines:
        kvd("HPERSIST", "fields", "FIELDS", 1, "brief")

    def is_postponed():
        kvd("APPEND", "busy", "x")
        m.has(s.call)
        return b"busy" in s.call("HGET", "kvd:migrate", "postponed")
    until("the large key waits", is_postponed)
    m.process.kill()
    m = Back(s.url).await_("the large key arrives", lambda: s.call("STRLEN", "busy") == kvd("STRLEN", "busy"))
    kvd("APPEND", "busy", "y")
    ctl("finish", "--to", s.url)
    same(contents(kvd, has_field_deadlines), contents(s.call, has_field_deadlines))


def lost_positions():
    """The migrator copies again if its cursor has expired, or if Redis has come back empty."""
    s = Server()
    feed()
    kvd("MSET", "gone", 1, "kept", 2)
    Back(s.url).follows().stop()
    kvctl("keyspace", "create", "inward")
    ctl("--from", s.url, "--keyspace", "inward", code=4, says="checkpoints of an unfinished migration")
    feed(retention="off")
    until("the feed is off", lambda: subprocess.run(CTL + ["watch", "--no-wait"], capture_output=True).returncode)
    kvd("DEL", "gone")
    feed()
    m = Back(s.url).has(s.call)
    assert "copying all keys again" in m.text() and s.call("MGET", "gone", "kept") == [None, b"2"]
    s.process.kill()
    s.process.wait()
    s = Server()
    m.has(s.call)
    assert s.call("GET", "kept") == b"2"
    ctl("finish", "--to", s.url)


def first_copy_break(s):
    """Redis refuses the key that the scan of the hash slots reaches last, which ends the migrator after one page."""
    s.run("FLUSHALL; ACL SETUSER default resetkeys ~kvd:migrate ~{b}*")
    kvd("MSET", "{a}last", 1, *(word for i in range(4200) for word in (f"{{b}}{i}", i)))
    ctl("--to", s.url, code=5, says="NOPERM")
    s.run("ACL SETUSER default allkeys; CONFIG RESETSTAT")


def first_copy():
    """An interrupted first copy resumes, and takes the changes of the keys that it has passed."""
    s = Server()
    feed()
    first_copy_break(s)
    ctl("finish", "--to", s.url, code=4, says="not complete")
    kvd("DEL", "{b}0")
    kvd("SET", "{b}1", "changed")
    Back(s.url).follows()
    assert int(s.info("cmdstat_restore").removeprefix("calls=").split(",")[0]) < 200
    ctl("finish", "--to", s.url)
    ctl("verify", "--to", s.url, says="4200 keys: 0 differ")


def restores():
    """A restore or an undo replaces the keyspace while the migrator follows, is away, or is in its first copy."""
    s, backup = Server(), f"{TMP}/backup-{time.time_ns()}"
    kvd("MSET", "kept", 1, "deleted", 2)
    kvd("HSET", "hash", "field", "old")
    for command in ("INCR", "DEL"):  # The migrator keeps asking whether this database, which has no feed, has keys.
        caller(PORT, 2)(command, "n")
    kvctl("backup", "create", backup)
    feed()
    kvd("DEL", "deleted")
    kvd("HSET", "hash", "field", "new")
    kvd("SET", "added", 3)

    def arrives(m, field):
        m.has(s.call)
        assert s.call("HGET", "hash", "field") == field
        ctl("verify", "--to", s.url)
        return m

    def restore():
        kvctl("backup", "restore", backup, "--force", "--no-users")

    m = arrives(Back(s.url), b"new")
    restore()
    arrives(m, b"old")
    kvctl("backup", "undo")
    arrives(m, b"new")
    s.call("CLIENT", "KILL", "TYPE", "normal")  # It then looks at all databases again.
    arrives(m, b"new").stop()
    first_copy_break(s)
    restore()
    arrives(Back(s.url), b"old").stop()
    kvd("SET", "kept", "until the undo")
    kvctl("backup", "undo")
    ctl("finish", "--to", s.url)
    assert s.call("MGET", "kept", "deleted", "added") == [b"1", None, b"3"]
    ctl("verify", "--to", s.url, says=": 0 differ")


def lost_kvd():
    """Without kvd, --force hands Redis over, and the migrator writes no more when kvd returns."""
    s, pid = Server(), int(os.environ["KVD_PID"])
    feed()
    m = Back(s.url).has(s.call)
    os.kill(pid, signal.SIGSTOP)
    stack.callback(os.kill, pid, signal.SIGCONT)
    ctl("finish", "--to", s.url, "--force", "--timeout", "500ms", says="warning: kvd does not answer")
    os.kill(pid, signal.SIGCONT)
    kvd("SET", "late", 1)
    m.ends(4, "another process")
    assert s.call("KEYS", "*") == [b"mark"]


def supervised():
    """A migrator that is restarted during the cut-over leaves the copy to it, but resumes after one that has failed."""
    s = Server()
    feed()
    Back(s.url).has(s.call).stop()
    s.run("HSET kvd:migrate owner 2")  # This stands for the claim of a finish.
    Back(s.url).ends(4, "the cut-over has begun")
    kvd("SET", "late", 1)
    s.run("ACL SETUSER default resetkeys ~kvd:migrate ~mark")
    ctl("finish", "--to", s.url, code=5, says="NOPERM")
    s.run("ACL SETUSER default allkeys")
    Back(s.url).has(s.call)
    ctl("finish", "--to", s.url)


def behind_sentinel():
    old, new = replicated_pair()
    sentinel(old, number=2)
    feed()
    url = f"redis://127.0.0.1:{PORT + 6}/orders"
    m = Back(url).has(new.call)
    fail_over(caller(PORT + 6), new)
    m.has(new.call, "later")
    assert json.loads(ctl("verify", "--to", url, "-o", "json"))["keys"] == 2
    ctl("finish", "--to", url)
    same(contents(kvd), contents(new.call))


main(globals())
