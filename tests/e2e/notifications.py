"""Keyspace notifications, client tracking and MONITOR. Usage: notifications.py PART..; Redis listens on 127.0.0.9."""
import collections
import gc
import os
import re
import shlex
import subprocess
import sys
import time

from http_lib import PARTITIONS, QUICK
from resp_lib import Redis, command

T, B = os.environ["T"], os.environ["B"]
REFERENCE = 9
SETTING = "notify-keyspace-events"


class Push(list):
    pass


class Flushed(Exception):
    pass


class Client(Redis):
    """Speaks RESP3, and keeps the pushes that come before a reply."""

    def __init__(self, node, *commands, hello="HELLO 3"):
        super().__init__(node)
        self.pushes = []
        for line in (hello, *commands):
            reply = self(*line.split())
            assert not str(reply).startswith("b'-"), (line, reply)

    def value(self):
        kind = self.file.peek(1)[:1]
        if kind and kind in b">*%~":
            count = int(self.file.readline()[1:]) * (2 if kind == b"%" else 1)
            return (Push if kind == b">" else list)(self.value() for _ in range(count))
        if kind and kind in b"_,":
            return self.file.readline()[1:-2] or None
        return super().read()

    def read(self):
        while isinstance(value := self.value(), Push):
            self.pushes.append(value)
        return value

    def push(self):
        return self.pushes.pop(0) if self.pushes else self.value()

    def listen(self, *words):
        self.send(*words)
        assert self.push()[0] == words[0].lower().encode()
        return self

    def invalidated(self, may_flush=False):
        kind, keys = self.push()
        assert kind == b"invalidate"
        if keys is None and not may_flush:
            raise Flushed
        return keys and keys[0].decode()

    def until_invalidated(self, key, may_flush=False):
        """What else was invalidated first."""
        return list(iter(lambda: self.invalidated(may_flush), key))


def kvctl(*words, text=None):
    return subprocess.run([f"{B}/kvctl", "--cluster", f"{T}/c/cluster.json", *words], input=text, check=True,
                          text=True, capture_output=True).stdout


def cluster(*words):
    subprocess.run(["tools/cluster", words[0], "--dir", f"{T}/c", *words[1:]], check=True, capture_output=True,
                   env={**os.environ, "BUILD": B})


LONG = "k" * 700
WRITES = f"""
SET a 1; SET a 2 EX 100; SET a 3 KEEPTTL; SET a 4 NX; SET b 1 XX; SETNX b 1; SETNX b 2; SETEX c 100 1
PSETEX c 99000 1; GETSET c 2; GETEX c EX 100; GETEX c PERSIST; GETEX c; GETEX c EXAT 1; GETDEL b; GETDEL b
MSET a 1 b 2 c 3; MSETNX d 1 e 2; APPEND a 1; SETRANGE a 0 2; SETRANGE a 0 ''; INCR a; DECR a; INCRBY a 2; DECRBY a 2
INCRBYFLOAT a 1.5; INCR a; EXPIRE a 100; PEXPIRE a 99000; EXPIREAT a 9999999999; PEXPIREAT a 9999999999000
EXPIRE a 5 NX; PERSIST a; PERSIST a; EXPIRE a -1; EXPIRE a 5; RENAME b f; RENAME f c; RENAME c c; RENAMENX c d
RENAMENX c g; COPY g h; COPY g d REPLACE; SETBIT bits 1 1; BITFIELD bits SET u8 0 7; BITFIELD bits GET u8 0
BITOP OR to bits; BITOP OR to none; BITOP OR to none; DEL d e none; UNLINK g h; SET {LONG} 1; RENAME {LONG} {LONG}2
DEL {LONG}2; LPUSH bits 1; SADD s 1 2 3; SADD s 1; SREM s 1; SREM s 9; SMOVE s t 2; SADD t 3; SUNIONSTORE u s t
SINTERSTORE u s t; SDIFFSTORE u s t; SDIFFSTORE u s t; SMOVE s t 3; SREM t 2; SPOP t; SPOP t; HSET h a 1; HSET h a 1
HMSET h b 1; HSETNX h b 1; HSETNX h c 1; HINCRBY h a 1; HINCRBYFLOAT h a 1.5; HDEL h z; HDEL h a b c; LPUSH l 1 2
RPUSH l 3 4 5 6 7 8 9 10 11 12; LPUSHX l 0; RPUSHX l 9; LPUSHX none 1; LPOP l; RPOP l; LSET l 0 7; LTRIM l 0 10
LINSERT l BEFORE 7 6; LINSERT l BEFORE none 6; LREM l 1 6; LREM l 1 none; SORT l STORE m; SORT none STORE m
LMOVE l m LEFT RIGHT; RPOPLPUSH l m; LMOVE l l LEFT RIGHT; BLMOVE m l RIGHT LEFT 1; BRPOPLPUSH m l 1; BLPOP none l 1
BRPOP l 1; LMPOP 2 none l LEFT; BLMPOP 1 1 l RIGHT COUNT 2; LTRIM l 1 0
ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h 9 i 10 j 11 k; ZADD z 1 a; ZADD z XX INCR 1 a; ZINCRBY z 1 a; ZREM z a
ZREM z a; ZRANGESTORE y z 0 1; ZUNIONSTORE y 1 z; ZINTERSTORE y 1 z; ZDIFFSTORE y 2 z z; ZREMRANGEBYRANK z 0 0
ZREMRANGEBYSCORE z 3 3; ZPOPMIN z; ZPOPMAX z; BZPOPMIN z 1; BZPOPMAX z 1; ZMPOP 1 z MIN; BZMPOP 1 1 z MAX COUNT 1
ZREMRANGEBYLEX z - +; XADD x 1 f v; XADD x 2 f v; XADD x MAXLEN 2 3 f v; XADD x MAXLEN 9 4 f v; XDEL x 2; XDEL x 2
XADD watched MINID 3 1 f v
XTRIM x MAXLEN 1; XTRIM x MAXLEN 1; XSETID x 9; XGROUP CREATE x g 0; XGROUP CREATECONSUMER x g c
XGROUP CREATECONSUMER x g c; XREADGROUP GROUP g d STREAMS x >; XCLAIM x g e 0 4; XACK x g 4; XGROUP SETID x g 0
XGROUP DELCONSUMER x g c; XGROUP DESTROY x g; XGROUP CREATE w g 0 MKSTREAM
PFADD i a b; PFADD i a; PFMERGE j i; GEOADD o 13 38 a 14 38 b; GEOADD o 13 38 a; GEORADIUS o 13 38 500 km STORE r
GEORADIUSBYMEMBER o a 1 km STOREDIST r; GEOSEARCHSTORE r o FROMMEMBER a BYRADIUS 1 km; GEORADIUS o 0 0 1 km STORE r
EVAL "redis.call('set', 'p', 1) redis.call('lpush', KEYS[1], 1) redis.call('del', 'p')" 1 q
"""


def run_writes(writer_node, listener_node, in_multi):
    writer = Client(writer_node, "FLUSHALL", f"CONFIG SET {SETTING} KAn", "WATCH watched", "UNWATCH")
    listener = Client(listener_node).listen("PSUBSCRIBE", "__keyspace@0__:*")
    for line in WRITES.strip().split("\n"):
        commands = [shlex.split(text) for text in line.split(";")]
        for words in [["MULTI"], *commands, ["EXEC"]] if in_multi else commands:
            writer(*words)
    keys = {*"abcdefghijlmopqrstuwxyz", "bits", "to", "none", "watched", LONG, LONG + "2"}
    for key in keys:  # the events of a key are in order, so this pair is its last
        writer("SET", key, 1)
        writer("SETRANGE", key, 0, 2)
    events = collections.defaultdict(list)
    while any(events[key][-2:] != ["set", "setrange"] for key in keys):
        _, _, channel, name = listener.push()
        events[channel.decode().split(":", 1)[1]].append(name.decode())
    # Redis also sends `new` where RENAME or COPY replaces a key (c, d), and for one that a transaction deletes (p).
    return {key: ([name for name in names if name != "new"], in_multi or key in "cdp" or names.count("new"))
            for key, names in events.items()}


LARGE = """COPY l m; COPY l m REPLACE; RENAME m n; LINSERT n BEFORE middle x; LREM n 1 middle; SUNIONSTORE t s
SINTERSTORE t s t; SDIFFSTORE u s none; ZUNIONSTORE z 1 s; ZRANGESTORE y z 0 -1; ZREMRANGEBYRANK y 0 -2
ZREMRANGEBYSCORE z -inf +inf"""


def run_large(node):
    """The events of commands that exceed one log entry."""
    writer = Client(node, "FLUSHALL", f"CONFIG SET {SETTING} KA")
    writer.socket.settimeout(60)
    for i in range(40):
        writer("RPUSH", "{t}l", "x" * 900000, *["middle"] * (i == 20))
    for i in range(20):
        writer("SADD", "{t}s", f"{i}" + "x" * 900000)
    listener = Client(node).listen("PSUBSCRIBE", "__keyspace@0__:*")
    events = []
    for line in re.split("[;\n]", LARGE):
        writer(*(re.sub("^[l-z]$|^none$", r"{t}\g<0>", word) for word in line.split()))
        writer("SET", "{t}end", 1)
        events.append((line, list(iter(lambda: listener.push()[2:], [b"__keyspace@0__:{t}end", b"set"]))))
    writer("FLUSHALL")
    return events


def compare():
    if not QUICK:
        for want, got in zip(run_large(REFERENCE), run_large(1)):
            assert got == want, (got, want)
    for in_multi in False, True:
        want, got = run_writes(REFERENCE, REFERENCE, in_multi), run_writes(1, 2, in_multi)
        assert got == want, [(key[:9], got.get(key), want.get(key)) for key in got | want
                             if got.get(key) != want.get(key)]
    ours, theirs = Client(3), Client(REFERENCE)
    for letters in "Egx", "KEA", "xE$lK", "g$lshzxetdE", "Knt", "":
        for server in ours, theirs:
            assert server("CONFIG", "SET", SETTING, letters) == b"OK"
        assert ours("CONFIG", "GET", SETTING) == theirs("CONFIG", "GET", SETTING), letters
    for line in ("TRACKINGINFO; GETREDIR; CACHING yes; TRACKING maybe; TRACKING on PREFIX a; TRACKING on OPTIN OPTOUT; "
                 "TRACKING on BCAST OPTIN; TRACKING on PREFIX; TRACKING on OPTIN NOLOOP; CACHING no; CACHING x; "
                 "CACHING yes; TRACKINGINFO; GETREDIR; TRACKING on OPTOUT; TRACKING on BCAST; TRACKING off; "
                 "TRACKING on BCAST PREFIX a PREFIX b; TRACKING on BCAST PREFIX c PREFIX ab; TRACKINGINFO").split(";"):
        got, want = ours("CLIENT", *line.split()), theirs("CLIENT", *line.split())
        assert got == want, (line, got, want)


def check_pops_of_count():
    writer = Client(1, f"CONFIG SET {SETTING} Klz")
    listener = Client(2).listen("SUBSCRIBE", "__keyspace@0__:COUNT")
    for line, name in (("RPUSH COUNT 1 2 3 4", "rpush"), ("LMPOP 1 COUNT LEFT", "lpop"),
                       ("BLMPOP 1 2 LEFT COUNT RIGHT", "rpop"), ("LMPOP 1 COUNT LEFT COUNT 2", "lpop"),
                       ("ZADD COUNT 1 a 2 b", "zadd"), ("ZMPOP 1 COUNT MIN", "zpopmin"),
                       ("BZMPOP 1 2 MIN COUNT MAX", "zpopmax")):
        writer(*line.split())
        assert listener.push()[2] == name.encode(), line


def burst():
    """With their `new` events, which are off, these would overflow the log of the node that has the hashtag."""
    writer = Client(1, f"CONFIG SET {SETTING} E$", "FLUSHALL")
    tracker = Client(3, "CLIENT TRACKING ON BCAST PREFIX other")
    listener = Client(2).listen("SUBSCRIBE", "__keyevent@0__:set")
    count = 3000 if os.environ.get("SANITIZED") == "thread" else 15000  # a node that stalls for 4 s drops its readers
    keys = [b"{burst}%0393d" % i for i in range(count)]
    assert writer("MSET", *(word for key in keys for word in (key, 1))) == b"OK"
    for key in keys:
        assert listener.push()[2] == key
    assert tracker("PING") == b"PONG" and writer("FLUSHALL") == b"OK"


def events():
    check_pops_of_count()
    writer = Client(1, f"CONFIG SET {SETTING} Egx$", "FLUSHALL")
    assert b"Invalid event class" in writer("CONFIG", "SET", SETTING, "E?")
    assert b"key-miss" in writer("CONFIG", "SET", SETTING, "Em")
    assert writer("CONFIG", "GET", SETTING) == [SETTING.encode(), b"g$xE"]
    listeners = [Client(node).listen("PSUBSCRIBE", "__keyevent@*") for node in (1, 2, 3)]
    count = 2000 if QUICK else 20000  # the most keys of a transaction
    assert writer("MSET", *(word for i in range(count) for word in (f"m{i}", 1))) == b"OK"
    writer("LPUSH", "unheard", 1)
    writer("SET", "session", 1, "PX", 50)
    writer("RESTORE", "copy", 0, writer("DUMP", "m0"))
    kvctl("put", "native", "1")
    writer("SELECT", 5)
    writer("SET", "five", 1)
    want = [(b"0__:set", b"m%d" % i) for i in range(count)] + [(b"0__:set", b"native"), (b"5__:set", b"five")]
    want += [(b"0__:restore", b"copy")]
    want += [(b"0__:" + name, b"session") for name in (b"set", b"expire", b"expired")]
    for listener in listeners:
        missing = set(want)
        try:
            while missing:
                _, _, channel, key = listener.push()
                missing.remove((channel.split(b"@")[1], key))
        except TimeoutError:
            raise AssertionError(sorted(missing)[:9]) from None

    writer("SELECT", 0)
    partitions = range(1, PARTITIONS + 1)
    for node in "1", "2", "3":  # a handover of leadership is no failure
        for partition in partitions:
            kvctl("partition", "lead", str(partition), node)
            assert writer("INCR", f"n{node}{partition}") == 1
    for listener in listeners:
        keys = sorted(listener.push()[3] for _ in range(3 * PARTITIONS))
        assert keys == [b"n%d%d" % (node, partition) for node in (1, 2, 3) for partition in partitions]
        assert listener("PING") == b"PONG" and not listener.pushes

    ap = Client(1, "SELECT carts")
    kvctl("keyspace", "alter", "carts", "--database", "20")
    assert b"AP keyspace" in ap("CONFIG", "SET", SETTING, "KA")
    assert b"AP keyspace" in ap("SUBSCRIBE", "__keyevent@20__:set")
    assert b"AP keyspace" in ap("CLIENT", "TRACKING", "ON")
    assert b"AP keyspace" in Client(1, "CLIENT TRACKING ON", "SELECT carts")("GET", "a")


def tracking():
    for _ in range(10):
        try:
            return track_keys()
        except Flushed:  # a leader has moved
            time.sleep(0.5)
    raise AssertionError("clients of a healthy cluster are told to flush")


def redirect(writer):
    def heard(listener):
        *head, keys = listener.push()
        if keys is None:
            raise Flushed
        return head + keys

    for hello, head in ("HELLO 2", [b"message", b"__redis__:invalidate"]), ("HELLO 3", [b"invalidate"]):
        listener = Client(2, hello=hello)
        target = listener("CLIENT", "ID")
        listener.listen("SUBSCRIBE", "__redis__:invalidate")
        reader = Client(2, f"CLIENT TRACKING ON REDIRECT {target}", "GET {r}a", "GET {r}b", hello=hello)
        assert reader("CLIENT", "GETREDIR") == target
        writer("SET", "{r}a", 1)
        assert heard(listener) == head + [b"{r}a"]
        assert reader("PING") == b"PONG" and not reader.pushes
    assert b"does not exist" in reader("CLIENT", "TRACKING", "ON", "REDIRECT", target + 10**6)
    assert reader("CLIENT", "KILL", "ID", target) == 1
    writer("SET", "{r}b", 1)
    assert reader.push() == [b"tracking-redir-broken", target]

    own = Client(2).listen("SUBSCRIBE", "own")
    for data in [], ["GET a"]:
        for line in "MULTI", "PUBLISH own hello", *data:
            own(*line.split())
        assert own("EXEC")[0] == 1 and not own.pushes, "a message to itself follows the reply"
        assert own.push() == [b"message", b"own", b"hello"]


def invalidations_come_before_the_reply():
    writes = [("SET", "{w}a", 1), ("MSET", "{w}a", 1, *(word for i in range(8) for word in (f"other{i}", 1))),
              ("EVAL", "redis.call('SET', '{w}a', 1)", 1, "{w}b"), ("EVAL", "redis.call('SET', '{w}a', 1)", 1, "x"),
              ("FLUSHDB",)]
    for node in 1, 2, 3:
        writer, reader = Client(node), Client(node, "CLIENT TRACKING ON")
        for write in writes * 5:
            writer("SET", "{w}a", 0)
            while True:  # A late report of the write before would end the tracking.
                reader.pushes.clear()
                reader("GET", "{w}a")
                reader("PING")
                if not reader.pushes:
                    break
            writer(*write)
            reader.socket.setblocking(False)
            assert reader.file.peek(1), f"no invalidation has come before the reply to {write[:2]} on node {node}"
            reader.socket.settimeout(60)


def track_keys():
    invalidations_come_before_the_reply()
    writer = Client(1, "FLUSHALL")
    assert b"RESP3" in Redis(2)("CLIENT", "TRACKING", "ON")
    redirect(writer)

    reader = Client(2, "CLIENT TRACKING ON", "GET {t}a", "MGET {t}b {t}end", "MULTI", "HGETALL {t}h", "EXEC")
    for line in "SET {t}a 1", "SET {t}a 2", "SET {t}unread 1", "MSET {t}b 1 other 1", "HSET {t}h f 1", "SET {t}end 1":
        writer(*line.split())
    assert reader.until_invalidated("{t}end") == ["{t}a", "{t}b", "{t}h"]
    writer("SET", "brief", 1, "PX", 300)
    if reader("GET", "brief"):
        assert reader.invalidated() == "brief"
    delays = []
    while len(delays) < 20 and min(delays, default=1) > 0.15:  # a busy machine delays some
        key = f"leased{len(delays)}"
        writer("HSET", key, "state", 1)
        writer("HSETEX", key, "PX", 100, "FIELDS", 1, "lease", 1)
        deadline = time.monotonic() + 0.1
        is_cached = reader("HGET", key, "lease")
        if is_cached:
            reader.until_invalidated(key)
        delays.append(time.monotonic() - deadline if is_cached else 1)
    assert min(delays) <= 0.15, f"the expiry of a field invalidates after {delays} s"
    reader("GET", "own")
    reader("SET", "own", 1)
    reader("PING")
    assert [b"invalidate", [b"own"]] in reader.pushes, "its own write invalidates at once"
    reader.pushes.clear()
    reader("GET", "{t}a")
    writer("FLUSHALL")
    reader.until_invalidated(None, may_flush=True)

    for mode, before, want in ("OPTIN", "yes", ["{t}a"]), ("OPTOUT", "no", ["{t}b"]):
        last = ("CLIENT CACHING yes", "MULTI", "PING", "GET {t}end", "EXEC") if mode == "OPTIN" else ("GET {t}end",)
        reader = Client(3, f"CLIENT TRACKING ON {mode}", f"CLIENT CACHING {before}", "GET {t}a", "GET {t}b", *last)
        for key in "{t}a", "{t}b", "{t}end":
            writer("SET", key, 1)
        assert reader.until_invalidated("{t}end") == want
    for option, want in ("", ["{t}p1", "{t}p2"]), ("NOLOOP", ["{t}p2"]):
        reader = Client(3, f"CLIENT TRACKING ON BCAST PREFIX {{t}}p PREFIX {{t}}end {option}", "SET {t}p1 1")
        for key in "{t}p2", "{t}q", "{t}end":
            writer("SET", key, 1)
        assert reader.until_invalidated("{t}end") == want

    reader = Client(2, "CLIENT TRACKING ON", "GET a")
    for batch in range(6):  # more than a connection may track
        reader("EXISTS", *(f"{{{batch}}}{i:0400}" for i in range(10000)))
    assert reader.invalidated(may_flush=True) is None
    reader = Client(2, "CLIENT TRACKING ON", "GET a", "RESET", "HELLO 3")
    assert reader("CLIENT", "GETREDIR") == -1


def waits():
    """Each connection reads a key, which then changes. A flush tells it as well."""
    writer = Client(1, "FLUSHALL", "XADD stream 1 f v", "SET size 1")

    def is_told(reader, key):
        reader.socket.settimeout(20)  # WAIT 0 ends after a minute
        return reader.invalidated(may_flush=True) in (key, None)

    for read, write in (("XREAD STREAMS stream 0", "XADD stream 2 f v"), ("MEMORY USAGE size", "APPEND size 1"),
                        ("XREAD BLOCK 0 STREAMS stream 0", "XADD stream 3 f v")):
        reader = Client(2, "CLIENT TRACKING ON", read)
        writer(*write.split())
        assert is_told(reader, write.split()[1]), read
    reader = Client(2, "CLIENT TRACKING ON")
    reader.send("XREAD", "BLOCK", 0, "STREAMS", "stream", 3)
    writer("XADD", "stream", 4, "f", "v")
    assert reader.read()[0] == b"stream"
    reader.pushes.clear()  # those before the reply do not outdate it
    writer("XADD", "stream", 5, "f", "v")
    assert is_told(reader, "stream")

    for wait in "WAIT 9 0", "WAITAOF 1 9 0":
        reader = Client(2, "CLIENT TRACKING ON", "SET own 1", "GET a")
        reader.socket.sendall(command(*wait.split()) + command("GET", "b"))
        time.sleep(0.1)
        writer("SET", "a", 1)
        assert is_told(reader, "a"), wait
    reader = Client(2, "CLIENT TRACKING ON", "SET own 1")
    reader.socket.sendall(command("WAIT", 9, 50) + command("GET", "own"))
    assert isinstance(reader.read(), int) and reader.read() == b"1"


def numbers():
    kvctl("keyspace", "create", "orders", "--partition", "hash:1")
    kvctl("keyspace", "create", "stock", "--partition", "hash:1", "--database", "9")
    writer = Client(1, f"CONFIG SET {SETTING} E$")
    listener = Client(1).listen("PSUBSCRIBE", "__keyevent@*")
    for keyspace, shown in ("stock", 9), ("orders", "orders"):
        assert writer("SELECT", keyspace) == writer("SET", "a", 1) == b"OK"
        assert listener.push()[2] == f"__keyevent@{shown}__:set".encode()


def monitor():
    watcher, client = Redis(1), Redis(3)
    assert watcher("MONITOR") == b"OK"
    sent = [("SET", "a b", b'"\r\n\xff'), ("AUTH", "user", "secret"), ("HELLO", 2, "AUTH", "user", "secret"),
            ("CONFIG", "SET", "resp.password", "secret"), ("AUHT", "secret"), ("SET", "big", "x" * 5000)]
    client.socket.sendall(b"".join(command(*words) for words in sent))
    want = [r'"SET" "a b" "\"\r\n\xff"', '"AUTH"' + ' "(redacted)"' * 2, '"HELLO" "2"' + ' "(redacted)"' * 3,
            '"CONFIG" "SET"' + ' "(redacted)"' * 2, '"SET" "big" "' + "x" * 1024 + '... (3976 more bytes)"']
    got = [re.fullmatch(r"\d+\.\d{6} \[0 127[.\d]+:\d+\] (.*)", watcher.read().decode())[1] for _ in want]
    assert got == want, got


def failures():
    for change in (lambda: kvctl("keyspace", "split", "default", "--at", "a"), lambda: cluster("kill", "3"),
                   lambda: cluster("start", "3")):
        reader = Client(2, "CLIENT TRACKING ON", "GET a")
        change()
        assert reader.invalidated(may_flush=True) is None
    Client(1, f"CONFIG SET {SETTING} KEA")
    cluster("kill", "1")
    cluster("start", "1")
    for _ in range(100):
        if Redis(1)("CONFIG", "GET", SETTING)[1] == b"AKE":
            return
        time.sleep(0.1)
    raise AssertionError("the setting does not survive a restart")


def rights():
    kvctl("keyspace", "create", "wages", "--partition", "hash:2")
    kvctl("user", "add", "shop", "write", "default", text="secret\n")
    kvctl("--keyspace", "wages", "put", "boss", "0")
    listener, reader = (Client(2, hello="HELLO 3 AUTH shop secret") for _ in range(2))
    listener.listen("PSUBSCRIBE", "__keyspace@*")
    assert reader("CLIENT", "TRACKING", "ON", "BCAST") == b"OK"
    assert reader("MONITOR").startswith(b"-NOPERM") and reader("CONFIG", "SET", SETTING, "").startswith(b"-NOPERM")
    for i in range(8):
        kvctl("--keyspace", "wages", "put", f"boss{i}", "1")
    kvctl("put", "open", "1")
    assert listener.push()[2] == b"__keyspace@0__:open"
    assert not any(reader.until_invalidated("open", may_flush=True))

    kvctl("user", "add", "boss", "write", "*", text="secret\n")
    reader = Client(2, "CLIENT TRACKING ON", "SELECT wages", "GET boss", "SELECT 0", "GET open", "AUTH shop secret",
                    hello="HELLO 3 AUTH boss secret")
    kvctl("--keyspace", "wages", "put", "boss", "2")
    reader.socket.settimeout(20)
    assert reader.invalidated(may_flush=True) is None, "another user cannot hear of what it has cached"

    boss, shop = (Client(2, hello=f"HELLO 3 AUTH {name} secret") for name in ("boss", "shop"))
    assert b"another user's" in shop("CLIENT", "TRACKING", "ON", "REDIRECT", boss("CLIENT", "ID"))
    library = """#!lua name=rights
        redis.register_function('write', function(keys) return redis.call('set', keys[1], 1) end)
        redis.register_function{function_name = 'may', flags = {'no-writes'}, callback = function(_, words)
            return redis.acl_check_cmd(unpack(words)) and 1 or 0 end}"""
    for words in ("LOAD", library), ("FLUSH",), ("DELETE", "rights"), ("RESTORE", "x"):
        assert shop("FUNCTION", *words).startswith(b"-NOPERM"), "others would run its code with their rights"
    assert boss("FUNCTION", "LOAD", library) == b"rights" and shop("FCALL", "write", 1, "a") == b"OK"
    kvctl("user", "add", "guest", "read", "default", text="secret\n")
    for node in 1, 2, 3:
        users = [Client(node, hello=f"HELLO 3 AUTH {name} secret") for name in ("guest", "shop", "boss")]
        assert users[0]("FCALL", "write", 1, "a").startswith(b"-NOPERM")
        for words, allowed in ("GET a", [1, 1, 1]), ("SET a 1", [0, 1, 1]), ("FUNCTION FLUSH", [0, 0, 1]), \
                ("CONFIG SET save x", [0, 0, 0]):
            assert [user("FCALL_RO", "may", 1, "a", *words.split()) for user in users] == allowed, words

    refused = Client(2, "SELECT wages", "CLIENT TRACKING ON", hello="HELLO 3 AUTH shop secret")
    assert refused("GET", "boss").startswith(b"-NOPERM")
    kvctl("user", "add", "clerk", "read", "wages", "read", "default", text="secret\n")
    clerk = Client(2, "SELECT wages", "CLIENT TRACKING ON BCAST", hello="HELLO 3 AUTH clerk secret")
    kvctl("--keyspace", "wages", "put", "boss", "2")
    clerk.until_invalidated("boss", may_flush=True)
    assert refused("PING") == b"PONG" and not refused.pushes, "a refused read tells when its key changes"
    assert refused("CLIENT", "TRACKING", "OFF") == b"OK"
    assert refused("CLIENT", "TRACKING", "ON", "BCAST").startswith(b"-NOPERM")

    both = Client(1, hello="HELLO 3 AUTH clerk secret").listen("SUBSCRIBE", "news")
    assert both("SELECT", "wages") == b"OK"
    both.listen("SUBSCRIBE", "raises")
    assert reader("PUBSUB", "CHANNELS") == [b"news"] and clerk("PUBSUB", "CHANNELS") == [b"raises"]

    kvctl("limit", "set", "1/h", "--user", "clerk")
    limited = Client(2, "CLIENT TRACKING ON BCAST PREFIX a", hello="HELLO 3 AUTH clerk secret")
    assert limited("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "b").startswith(b"-THROTTLED")


PARTS = {"compare": compare, "events": events, "tracking": tracking, "monitor": monitor, "failures": failures,
         "rights": rights, "waits": waits, "numbers": numbers, "burst": burst}
for part in sys.argv[1:]:
    PARTS[part]()
    gc.collect()  # closes the part's connections
    print("ok:", part, flush=True)
