"""Migrates from real servers into one node, and compares the sides both through kvctl and by reading them here."""
import contextlib
import fcntl
import json
import os
import pty
import random
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time

import redis

KVCTL, TMP, PORT = sys.argv[1], sys.argv[2], int(sys.argv[3])
CTL = [KVCTL, "--addr", f"127.0.0.1:{PORT + 1}", "--key", f"{TMP}/d/client.key"]
FAR = 4102444800123
stack = contextlib.ExitStack()
program = shutil.which("redis-server")


def caller(port, db=0, **options):
    client = redis.Redis(host="127.0.0.1", port=port, db=db, socket_timeout=60, **options)
    client.response_callbacks = {}
    return client.execute_command


kvd = caller(PORT)


def until(what, condition):
    deadline = time.time() + 60
    while time.time() < deadline:
        try:
            if condition():
                return
        except (redis.ConnectionError, redis.ResponseError) as error:  # a large transaction may hold the key
            assert isinstance(error, redis.ConnectionError) or str(error).startswith("BUSY"), error
        time.sleep(0.02)
    raise AssertionError(f"not in time: {what}")


def spawn(words, **options):
    process = subprocess.Popen(words, **options)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def ctl(*words, code=0, says=""):
    return kvctl("migrate", *words, code=code, says=says)


def kvctl(*words, code=0, says=""):
    done = subprocess.run(CTL + list(words), capture_output=True, text=True, timeout=120)
    text = done.stdout + done.stderr
    assert done.returncode == code and says in text and "s3cr" not in text, (words, done.returncode, text)
    return done.stdout


class Server:
    def __init__(self, *options, number=0, password=None):
        self.port = PORT + 4 + number
        self.url = f"redis://127.0.0.1:{self.port}"
        self.folder = folder = f"{TMP}/redis-{time.time_ns()}"
        os.mkdir(folder)
        self.process = spawn([program, "--bind", "127.0.0.1", "--port", str(self.port), "--save", "", "--dir", folder,
                              "--logfile", f"{TMP}/redis.log", "--repl-diskless-sync-delay", "0",
                              "--repl-backlog-size", "64mb", *options])
        self.call = caller(self.port, password=password)
        until("the server starts", lambda: self.call("PING"))

    def run(self, script, db=0):
        call = caller(self.port, db)
        for line in script.strip().replace("\n", ";").split(";"):
            call(*line.split())

    def knows(self, command):
        return self.call("COMMAND", "INFO", command) != [None]

    def info(self, name):
        return self.call("INFO", "ALL").decode().split(f"\n{name}:")[1].split()[0]


def sentinel(master, *settings, number=1, name="orders"):
    path = f"{TMP}/sentinel-{time.time_ns()}.conf"
    with open(path, "w") as file:
        file.write("\n".join(["bind 127.0.0.1", f"port {PORT + 4 + number}",
                              f"sentinel monitor {name} 127.0.0.1 {master.port} 1", *settings, ""]))
    process = spawn([program, path, "--sentinel", "--dir", TMP, "--logfile", f"{TMP}/redis.log"])
    until("the Sentinel listens", lambda: master.call("PUBSUB", "NUMSUB", "__sentinel__:hello")[1] >= 1)
    return process


class Migrator:
    direction = "--from"

    def __init__(self, url, *options):
        self.path = f"{TMP}/migrate-{time.time_ns()}.out"
        with open(self.path, "w") as out:
            words = ["migrate", self.direction, url, "-o", "json", *options]
            self.process = spawn(CTL + words, stdout=out, stderr=out)

    def text(self):
        with open(self.path) as out:
            return out.read()

    def await_(self, what, condition):
        def check():
            assert self.process.poll() is None, self.text()
            return condition()
        until(what, check)
        return self

    def follows(self):
        return self.await_("it follows", lambda: '"following"' in self.text())

    def has(self, call, key="mark"):
        self.follows()
        mark = str(time.time_ns()).encode()
        call("SET", key, mark)
        return self.await_("it catches up", lambda: kvd("GET", key) == mark)

    def ends(self, code, says):
        assert self.process.wait(60) == code and says in self.text() and "s3cr" not in self.text(), self.text()

    def stop(self):
        self.process.terminate()
        self.ends(0, "resumes")


def contents(call):
    reads = {b"string": lambda k: call("GET", k), b"list": lambda k: call("LRANGE", k, 0, -1),
             b"set": lambda k: sorted(call("SMEMBERS", k)),
             b"hash": lambda k: sorted(zip(call("HKEYS", k), call("HVALS", k))),
             b"zset": lambda k: [(m, float(call("ZSCORE", k, m))) for m in call("ZRANGE", k, 0, -1)],
             b"stream": lambda k: (call("XRANGE", k, "-", "+"),
                                   [call("XPENDING", k, group[1])[:3] for group in call("XINFO", "GROUPS", k)])}
    return {k: (reads[call("TYPE", k)](k), call("PEXPIRETIME", k)) for k in call("KEYS", "*")}


def same(want, got):
    different = {k: (want.get(k), got.get(k)) for k in want.keys() | got.keys() if want.get(k) != got.get(k)}
    assert not different, str(different)[:2000]


def commands():
    """Every form in which writes arrive, and deadlines that pass while the migrator is behind."""
    s = Server()
    s.run(f"SET old 1 PXAT {FAR}; RPUSH l a b c; HSET h f 1; SADD set 1 2 3 4; ZADD z 0.1 a 2 b; XADD x 1-1 f v")
    s.run("SET flushed 1", db=2)
    m = Migrator(s.url).follows()
    s.run(f"""
        SETEX a 1000 v; SET a w KEEPTTL; SET b 1 NX EX 1000; INCRBYFLOAT b 0.1; GETEX old PERSIST; GETSET c 1
        EXPIRE l 1000 NX; RENAME l l2; COPY l2 l3; BLMOVE l2 l4 LEFT RIGHT 0; SPOP set 2; HINCRBYFLOAT h f 0.5
        SET distant 1 PXAT 9000000000000000000; ZPOPMIN z; SORT set STORE sorted; PUBLISH channel message
        XGROUP CREATE x g 0; XADD x MAXLEN ~ 1 LIMIT 100 * f v; XREADGROUP GROUP g c STREAMS x >; XACK x g 1-1
        XTRIM x MINID ~ 0 LIMIT 5; XAUTOCLAIM x g d 0 0; PEXPIREAT h {FAR}; MSET m1 1 m2 2; UNLINK m1""")
    s.run("PFADD visitors a b c; PFCOUNT visitors")
    s.call("EVAL", "redis.call('incr', 'n') redis.call('select', 3) redis.call('set', 'n', 'three')", 0)
    s.call("RESTORE", "restored", 1000000, s.call("DUMP", "z"))
    s.run("FLUSHDB; SET kept 1 EX 1000", db=2)
    if s.knows("MSETEX"):
        s.run("MSETEX 2 e1 1 e2 2 EX 1000; SET e1 3 IFEQ 1; HSETEX h FIELDS 1 g 2")
    s.run("SET saved 1 PX 600; SET counter 5 PX 600; SET moved 1 PX 600; SET gone 1 PX 600")
    m.has(s.call).stop()
    s.run("PERSIST saved; INCR counter; PEXPIRE counter 1000000; APPEND moved 2; SET gone 2 KEEPTTL XX")
    time.sleep(0.7)
    s.run("GET moved; GET gone")
    m = Migrator(s.url).has(s.call)
    assert s.info("sync_full") == "1"
    assert json.loads(ctl("verify", "--from", s.url, "-o", "json"))["different"] == 0
    ctl("finish", "--from", s.url, says="finished")
    m.ends(0, "finish")
    assert kvd("PFCOUNT", "visitors") == 3
    for call in (s.call, kvd):
        call("DEL", "visitors")  # only Redis has cached its count
    for db in (0, 2, 3):
        same(contents(caller(s.port, db)), contents(caller(PORT, db)))

    for words in ("DEL a", "SET stray 1", "SET c 2", "PERSIST h", "LSET l3 0 q", "XACK x g 0-1", "ZADD z 3 b"):
        kvd(*words.split())
    found = {tuple(line.split("\t")) for line in ctl("verify", "--from", s.url, code=4).splitlines()[:-1]}
    assert found == {("missing", "0", "a"), ("extra", "0", "stray"), ("value", "0", "c"), ("deadline", "0", "h"),
                     ("value", "0", "l3"), ("value", "0", "z")}, found


FIXTURES = {"$s": "SET $s 12 EX 1000", "$b": "SET $b abc", "$l": "RPUSH $l 3 1 2 1 5", "$t": "SADD $t a b c d",
            "$h": "HSET $h a 1 b 2", "$z": "ZADD $z 1 a 2 b 3 c 4 d", "$g": "GEOADD $g 1 1 a 1 2 b", "$p": "PFADD $p a",
            "$x": "XADD $x 1 f v, XADD $x 2 f v, XADD $x 3 f v, XADD $x 4 f v, XADD $x 5 f v, XADD $x 6 f v, "
                  "XGROUP CREATE $x g 0, XGROUP CREATE $x k 0, XREADGROUP GROUP g c COUNT 5 STREAMS $x >, "
                  "XREADGROUP GROUP k c COUNT 4 STREAMS $x >, XACK $x g 1 3, XACK $x k 1 2 3"}
# Each sample has its own keys: those of FIXTURES, and the new key $n. One that begins with ? has an option that not
# every server with that command knows.
APPLIED = f"""
    APPEND $s x; BITFIELD $b INCRBY u8 0 1; BITOP XOR $n $s $b; DECR $s; DECRBY $s 2; GETDEL $s; GETEX $s PERSIST
    GETSET $s 1; INCR $s; INCRBY $s 2; INCRBYFLOAT $s 0.5; MSET $s 1 $n 2; MSETNX $n 1; PSETEX $n 900000 1; SET $s 1 GET
    SETBIT $b 50 1; SETEX $n 900 1; SETNX $n 1; SETRANGE $b 1 x; DELEX $s IFEQ 12; DELIFEQ $s 12; INCREX $s PERSIST
    MSETEX 2 $s 1 $n 2 KEEPTTL; MSETEX 1 $s 1 PXAT 1, INCR $s; ?BITOP DIFF $n $b $s $n; ?BITOP DIFF1 $b $s $b $n
    ?BITOP ANDOR $n $b $s; ?SET $n 7, BITOP ONE $n $b $s $n
    COPY $h $n; COPY $z $n DB 1; DEL $s $l; UNLINK $t; EXPIRE $l 900; EXPIREAT $l {FAR // 1000}; PEXPIRE $l 900000
    PEXPIREAT $l {FAR}; PERSIST $s; RENAME $s $l; RENAMENX $x $n; SORT $l DESC STORE $n; MOVE $s 1; MOVE $l 1; MOVE $t 2
    MOVE $h 1; EXPIRE $z 900, MOVE $z 1; MOVE $x 1; XTRIM $x MAXLEN 0, XGROUP DESTROY $x g, XACK $x k 4, MOVE $x 1
    BLMOVE $l $n LEFT LEFT 0; BLMPOP 0 1 $l RIGHT COUNT 2; BLPOP $l 0; BRPOP $l 0; BRPOPLPUSH $l $n 0; LPOP $l 2
    LINSERT $l AFTER 1 x; LMOVE $l $l LEFT RIGHT; LMPOP 1 $l LEFT; LPUSH $l a b; LPUSHX $l a; LREM $l -1 1; LSET $l 1 x
    LTRIM $l 1 2; RPOP $l 9223372036854775807; RPOPLPUSH $l $n; RPUSH $l a b; RPUSHX $l a
    SADD $t e; SDIFFSTORE $n $t $n; SINTERSTORE $n $t $t; SMOVE $t $n a; SPOP $t 2; SREM $t a; SUNIONSTORE $n $t
    HDEL $h a; HINCRBY $h a 2; HINCRBYFLOAT $h a 0.5; HMSET $h c 3; HSET $h a 3; HSETNX $h c 3; HGETDEL $h FIELDS 2 a z
    HSETEX $h FNX FIELDS 1 c 3; HGETEX $h PXAT 1 FIELDS 1 a; HEXPIREAT $h 1 FIELDS 1 a
    HEXPIRE $h 900 FIELDS 1 a; HPEXPIRE $h 900000 NX FIELDS 2 a z; HPEXPIREAT $h {FAR} FIELDS 1 a, HINCRBY $h a 1
    HSETEX $h EX 900 FIELDS 2 c 3 d 4, HPERSIST $h FIELDS 1 c, HSETEX $h KEEPTTL FIELDS 1 d 5, MOVE $h 1
    BZMPOP 0 1 $z MAX COUNT 2; BZPOPMAX $z 0; BZPOPMIN $z 0; ZADD $z GT 0 a 9 b; ZDIFFSTORE $n 1 $z; ZINCRBY $z 2 a
    ZINTERSTORE $n 2 $z $t; ZMPOP 1 $z MIN COUNT 3; ZPOPMAX $z 9; ZPOPMIN $z; ZRANGESTORE $n $z 1 2; ZREM $z a
    ZREMRANGEBYLEX $z - +; ZREMRANGEBYRANK $z 0 1; ZREMRANGEBYSCORE $z 2 3; ZUNIONSTORE $n 2 $z $t
    GEOADD $g 2 2 c; GEORADIUS $g 1 1 9 km STORE $n; GEORADIUSBYMEMBER $g a 9 km STORE $n
    GEOSEARCHSTORE $n $g FROMMEMBER a BYRADIUS 9 km; PFADD $p b; PFMERGE $n $p; PFDEBUG TODENSE $p, DEL $p
    XACK $x g 2; XADD $x NOMKSTREAM MINID 2 * f v; XAUTOCLAIM $x g d 0 0; XCLAIM $x g d 0 5 JUSTID; XDEL $x 3
    XGROUP CREATECONSUMER $x g d; XGROUP DELCONSUMER $x g c; XGROUP SETID $x g 2; XSETID $x 9; XTRIM $x MAXLEN 5
    XREADGROUP GROUP k d STREAMS $x >; XDEL $x 6, XADD $x 7 f v, XREADGROUP GROUP k d STREAMS $x >
    XACK $x g 5, XCLAIM $x g d 0 5 FORCE JUSTID; XGROUP SETID $x g 4 ENTRIESREAD 4, XREADGROUP GROUP g d STREAMS $x >
    XACKDEL $x g IDS 3 1 2 6; XACKDEL $x g DELREF IDS 2 4-0 3; XACKDEL $x g IDS 3 2 4 5 ACKED; XDELEX $x IDS 2 1 4
    XDELEX $x DELREF IDS 2 4 9; XDELEX $x ACKED IDS 4 1 2 3 6; XCFGSET $x IDMP-DURATION 9; XIDMPRECORD $x p i 1-0
    XNACK $x g SILENT IDS 2 2 6; XNACK $x g FAIL IDS 2 2 6 FORCE; XNACK $x g FATAL IDS 1 4
    XNACK $x g FAIL IDS 1 4 RETRYCOUNT 7; ?XTRIM $x MAXLEN 2 DELREF; ?XTRIM $x MAXLEN 2 ACKED; ?XTRIM $x MINID 3 ACKED
    ?XADD $x DELREF MINID 5 7 f v; ?XADD $x ACKED MAXLEN 5 7 f v; ?XADD $x IDMP p i * f v
    FUNCTION FLUSH"""
UNSUPPORTED = """
    SWAPDB 4 5
    ARSET $n 0 a, ARMSET $n 1 b 2 c, ARDEL $n 0, ARDELRANGE $n 1 1, ARSEEK $n 5, ARINSERT $n d
    ARRING $n 3 a, RENAME $n $s; VADD $n VALUES 1 1 e, VSETATTR $n e {}, VREM $n e
    ?ZUNIONSTORE $n 1 $z AGGREGATE COUNT; ?GEOSEARCHSTORE $n $g BYPOLYGON 3 0 0 3 0 1 3"""
# Other scenarios have these, or the test has them outside the samples.
ELSEWHERE = {"flushall", "flushdb", "restore", "restore-asking", "migrate", "cluster|flushslot", "trimslots",
             "function|load", "function|delete", "function|restore"}


def samples_run(s, samples, prefix, used):
    """Yields the prefix of the keys of each sample that the server knows."""
    for number, sample in enumerate(samples.strip().replace("\n", ";").split(";")):
        script = [text for key, text in FIXTURES.items() if key in sample] + [sample.strip(" ?")]
        lines = [line.split() for line in ",".join(script).replace("$", f"{prefix}{number}:").split(",")]
        try:
            for words in lines:
                s.call(*words)
                used |= {words[0].lower(), "|".join(words[:2]).lower()}
            yield f"{prefix}{number}:" if "$" in sample else words[0]
        except redis.ResponseError:
            assert "?" in sample or not s.knows(words[0]), sample


def groups(call):
    return {(k, g[1]): (g[9], [(p[0], p[1], p[3]) for p in call("XPENDING", k, g[1], "-", "+", 999)])
            for k in call("KEYS", "*:x") for g in call("XINFO", "GROUPS", k)}


def every_write():
    """Each command that the server lists as a write is applied, or else skipped with the name of its key."""
    s, used = Server(), set(ELSEWHERE)
    m = Migrator(s.url).follows()
    assert len(list(samples_run(s, APPLIED, "a", used))) > 100
    m.has(s.call)
    ctl("verify", "--from", s.url)
    for db in (0, 1):
        same(groups(caller(s.port, db)), groups(caller(PORT, db)))
    s.run("XGROUP CREATE lag g 0 MKSTREAM; XADD lag 1 f v; XADD lag 2 f v; XREADGROUP GROUP g c COUNT 1 STREAMS lag >")
    s.run("XGROUP CREATE cut g 0 MKSTREAM; XADD cut 1 f v; XREADGROUP GROUP g c STREAMS cut >; XADD cut 2 f v")
    s.run("XADD cut 3 f v; XADD cut MAXLEN 2 4 f v; XREADGROUP GROUP g c STREAMS cut >")  # a trim overtakes the group
    m.has(s.call).stop()
    assert kvd("XINFO", "GROUPS", "lag")[0][-1] == 1
    kvd("XGROUP", "SETID", "lag", "g", 1, "ENTRIESREAD", 0)
    ctl("verify", "--from", s.url, code=4, says="value\t0\tlag\ncompared")

    m = Migrator(s.url, "--skip-unsupported")
    names = list(samples_run(s, UNSUPPORTED, "u", used))
    said = [line for line in m.has(s.call).text().splitlines() if "skipping" in line]
    assert all(any(name in line for line in said) for name in names), (names, said)
    listed = [row for command in s.call("COMMAND") for row in [command, *command[9]]]
    assert not {row[0].decode().lower() for row in listed if b"write" in row[2]} - used


def transactions():
    return int(kvd("GET", "kvd:migrate").split()[3][1:])


def sessions():
    """Small writes to large values overflow a transaction. The rounds then shrink, but not to single writes."""
    s = Server()
    s.call("EVAL", "for i = 1, 6000 do redis.call('set', i, string.rep('x', 5000)) end", 0)
    Migrator(s.url).has(s.call).stop()
    pipe = redis.Redis(host="127.0.0.1", port=s.port).pipeline(transaction=False)
    for i in range(12000):
        pipe.expire(1 + i % 6000, 7200)
    pipe.execute()
    before = transactions()
    Migrator(s.url).has(s.call)
    assert transactions() - before < 200
    ctl("verify", "--from", s.url)


def skips():
    """The search for a write that kvd refuses does not send thousands of others again each time."""
    s = Server()
    Migrator(s.url).has(s.call).stop()
    kvd("SET", "list", "of another type")
    before = int(s.info("master_repl_offset"))
    pipe = redis.Redis(host="127.0.0.1", port=s.port).pipeline(transaction=False)
    for i in range(6000):
        pipe.execute_command(*(("INCR", "n") if i % 100 else ("RPUSH", "list", i)))
    pipe.execute()
    m = Migrator(s.url, "--skip-unsupported").has(s.call)
    with open(f"/proc/{m.process.pid}/io") as io:
        written = int(io.read().split("wchar:")[1].split()[0])
    assert kvd("GET", "n") == b"5940" and written < 10 * (int(s.info("master_repl_offset")) - before), written


def steps(call=kvd):
    """The progress and witness of a write, in a checkpoint of one shard. Released versions read only one without."""
    return call("GET", "kvd:migrate").split()[13:]


def large():
    """Writes that no transaction holds are applied once, though their migrator stalls or dies in the middle."""
    s = Server()
    s.call("EVAL", """local x = string.rep('x', 10000) for i = 1, 2000 do
        redis.call('hset', 'h', i, x) redis.call('rpush', 'l', x, i % 2) redis.call('zadd', 'z', i, x .. i) end""", 0)
    m = Migrator(s.url).has(s.call)
    many = [b"%d" % i * 5000 for i in range(1000, 3000)]
    for words, fault in ((("LREM", "l", 900, 1), signal.SIGSTOP), (("LREM", "l", 900, 0), signal.SIGKILL),
                         (("RENAME", "h", "h2"), signal.SIGKILL), (("RPUSH", "l2", *many), signal.SIGKILL),
                         (("MOVE", "h2", 1), signal.SIGKILL)):
        s.call(*words)
        moved = caller(PORT, 1) if words[0] == "MOVE" else None
        m.await_("the write begins", lambda: moved("EXISTS", "h2") if moved else steps())
        m.process.send_signal(fault)
        old, m = m, Migrator(s.url).has(s.call)
        old.process.kill()
    s.run("MULTI; INCR n; ZUNIONSTORE z 2 z z; INCR n; ZREMRANGEBYSCORE z 9 7900; EXEC; LPOP l2 1900; COPY l l3")
    s.call("RESTORE", "l4", FAR, s.call("DUMP", "l"), "ABSTTL")
    m.has(s.call)
    assert not steps() and not steps(caller(PORT, 1))
    ctl("verify", "--from", s.url)


def late():
    """A migrator stalls just before it sends a large command, and wakes when its successor has gone past it."""
    s = Server()
    s.call("EVAL", "local x = string.rep('x', 10000) for i = 1, 2000 do redis.call('zadd', 'z', i, x .. i) end", 0)
    m = Migrator(s.url).has(s.call)
    for options, says in (([], "another process"), (["--restart"], "the next run repeats that")):
        s.call("ZUNIONSTORE", "z", 1002, "z", "z", *range(1000))
        m.await_("it has a witness", lambda: steps()[1:] not in ([], [b":0"]))
        m.process.send_signal(signal.SIGSTOP)
        old, m = m, Migrator(s.url, *options).has(s.call)
        old.process.send_signal(signal.SIGCONT)
        old.ends(4, says)
        if options:
            m.ends(4, "another process")
            m = Migrator(s.url)
        m.has(s.call)
        ctl("verify", "--from", s.url)


def moves():
    """Keys go back and forth between databases, also within transactions, while the migrator is killed."""
    s = Server()
    Migrator(s.url).follows().stop()
    for _ in range(40):
        s.run("INCR n; RPUSH l a; MULTI; MOVE n 1; MOVE l 2; SELECT 1; INCR n; MOVE n 2; EXEC; SELECT 0")
        s.run("INCR n; RPUSH l b; COPY l c DB 1 REPLACE; MOVE n 0; MOVE l 0", db=2)
    for step in (17, 23, 29):
        goal = transactions() + step
        m = Migrator(s.url).await_("it goes on", lambda: transactions() >= goal)
        m.process.kill()
    Migrator(s.url).has(s.call).stop()
    ctl("verify", "--from", s.url, says="4 keys")
    ctl("finish", "--force")

    kvd("FLUSHDB")
    m = Migrator(s.url, "--db", "0").has(s.call)
    s.run("MOVE n 3; COPY l c DB 3; SWAPDB 1 2")
    m.has(s.call)
    ctl("verify", "--from", s.url, "--db", "0", says="2 keys")
    s.run("MOVE n 0", db=3)
    m.ends(4, "MOVE n")


def spares_keys(words, says):
    """A supervisor restarts a migrator after its finish, so no option may let it replace keys that are not its own."""
    ctl(*words, code=4, says=says)
    ctl(*words, "--restart", code=4, says=says)
    ctl(*words, "--force", code=2, says="--force")


def refusals():
    """Bad addresses and passwords, a keyspace in use, writes that kvd cannot hold, a lost backlog."""
    s = Server("--requirepass", "s3cr@t", "--repl-diskless-sync", "no", password="s3cr@t")
    url = s.url.replace("//", "//default:s3cr%40t@")
    for bad in ("127.0.0.1", "redis://:s3cr@127.0.0.1:0", "redis://:s3cr%@127.0.0.1:1", url + "/3", "redis://"):
        ctl("--from", bad, code=2, says="--from")
    ctl(f"--form={url}", code=2, says="unknown option --form")
    terminal, prompt = pty.openpty()
    os.write(terminal, f"version\nmigrate finish --from {url}\nexit\n".encode())
    subprocess.run(CTL, stdin=prompt, stdout=prompt, stderr=prompt, env={**os.environ, "XDG_STATE_HOME": TMP},
                   timeout=60, check=True)
    with open(f"{TMP}/kvctl_history") as history:
        lines = history.read()
    assert "version" in lines and "exit" in lines and "s3cr" not in lines, lines
    ctl("--from", s.url, code=5, says="NOAUTH")
    ctl("--from", s.url.replace("//", "//:s3cr@"), code=5, says="password")
    ctl("finish", "--from", url, code=4, says="no migration")
    kvd("SET", "mine", 1)
    spares_keys(("--from", url), "has keys")
    assert kvd("GETDEL", "mine") == b"1"
    s.call("SET", "large", b"x" * ((8 << 20) + 1))
    ctl("--from", url, code=4, says="key large")
    assert kvd("KEYS", "*") == []
    s.call("DEL", "large")

    m = Migrator(url).has(s.call)
    with open(f"/proc/{m.process.pid}/cmdline") as arguments:
        assert "s3cr" not in arguments.read()
    m.stop()
    for words in ("SET before 1", "SWAPDB 1 2", "SET after 1"):
        s.call(*words.split())
    ctl("--from", url, code=4, says="SWAPDB 1")
    assert kvd("MGET", "before", "after") == [b"1", None]
    Migrator(url, "--skip-unsupported").has(s.call).stop()
    s.call("SET", "large", b"x" * ((8 << 20) + 1))
    ctl("--from", url, code=4, says="cannot apply database 0, SET large")
    m = Migrator(url, "--skip-unsupported").has(s.call)
    m.stop()
    assert "skipping database 0, SET large" in m.text()
    long = "k" * 70000
    for words in (("SET", long, 1), ("MOVE", long, 1), ("COPY", "after", long, "DB", 2), ("DEL", long, "before"),
                  ("MSET", "first", 1, "huge", b"x" * ((8 << 20) + 1), "last", 2), ("DEL", "huge")):
        s.call(*words)
    ctl("--from", url, code=4, says="cannot apply database 0, SET kkk")
    m = Migrator(url, "--skip-unsupported").has(s.call)
    m.stop()
    assert all(f"skipping database 0, {name}" in m.text() for name in ("MOVE kkk", "COPY after", "MSET huge")), m.text()
    assert kvd("MGET", "before", "first", "last") == [None, b"1", b"2"]
    for db in (1, 2):
        caller(s.port, db, password="s3cr@t")("FLUSHDB")

    s.call("CONFIG", "SET", "repl-backlog-size", 16384)
    for _ in range(20):
        s.call("SET", "large", b"x" * 50000)
    ctl("--from", url, code=4, says="--restart")
    Migrator(url, "--restart").has(s.call).stop()
    ctl("finish", "--force")
    same(contents(s.call), contents(kvd))


def selection():
    """Other options must neither reach keyspaces that the migration does not own, nor leave some unfinished."""
    s = Server()
    s.run(f"SET a 1 PXAT {FAR}")
    s.run("CONFIG SET repl-diskless-sync-delay 1000")
    m = Migrator(s.url)
    m.await_("it asks for a snapshot", lambda: "asking" in m.text())
    caller(PORT, 2)("SET", "mine", 1)
    kvd("SET", "mine", 1)
    s.run("CONFIG SET repl-diskless-sync-delay 0")
    m.ends(4, "has keys")
    assert kvd("DEL", "mine") == 1
    ctl("verify", "--from", s.url, "--db", "16", "--keyspace", "default", code=4, says="out of range")
    Migrator(s.url, "--keyspace", "default").follows().stop()
    Migrator(s.url, "--restart").ends(2, "with --keyspace")
    assert caller(PORT, 2)("GET", "mine") == b"1"
    ctl("finish", "--force", "--keyspace", "default")
    kvd("FLUSHALL")
    Migrator(s.url).follows().stop()
    ctl("finish", "--force", "--keyspace", "default", code=2, says="without --db and --keyspace")

    kvd("DEL", "kvd:migrate")
    kvd("MSET", "ones", b"\xff" * 8, "zeros", b"\0" * 8)
    found = set(ctl("verify", "--from", s.url, code=4).splitlines()[:-1])
    assert found == {"deadline\t0\ta", "extra\t0\tones", "extra\t0\tzeros"}, found


def oversized():
    """Scripts with more keys or bytes than a transaction holds; their part in another database is applied once."""
    s = Server()
    m = Migrator(s.url).follows()
    other = "redis.call('select', 1) redis.call('incr', 'n') redis.call('select', 0) "
    for loop in ("25000 do redis.call('incr', 'k' .. i)", "170 do redis.call('set', 'v', string.rep('x', 100000))",
                 "400 do redis.call('set', 'v', string.rep('y', 100000))"):
        s.call("EVAL", f"{other} for i = 1, {loop} end {other}", 0)
        m.has(s.call)
    assert m.text().count("in parts") == 3 and caller(PORT, 1)("GET", "n") == b"6", m.text()
    ctl("verify", "--from", s.url, says="25003 keys")
    for call, count in ((s.call, 20000), (caller(s.port, 1), 24576)):
        call("INCR", "before")
        call("MSET", *[word for i in range(count) for word in (f"m{i}", i)])
        call("INCR", "m0")
    s.call("DEL", *[f"k{i}" for i in range(1, 25000)])
    s.call("INCR", "k1")
    m.has(s.call)
    ctl("verify", "--from", s.url, says="44583 keys")


def long_strings():
    """Strings that no request holds arrive in the copy, and then by every kind of write."""
    kvctl("keyspace", "alter", "default", "--max-value", "512MiB")  # for good, so this scenario is the last
    s = Server()
    s.run("SETBIT filter 400000000 1; SETBIT filter 7 1")
    s.call("SET", "blob", random.randbytes(20 << 20), "PXAT", FAR)
    m = Migrator(s.url).follows()
    s.run("SETBIT filter 300000000 1; APPEND blob tail; BITOP XOR mixed filter blob; COPY blob copy; RENAME copy moved")
    s.call("SET", "later", random.randbytes(30 << 20), "PXAT", FAR)
    s.call("SETRANGE", "filter", 5, random.randbytes(9 << 20))
    s.call("RESTORE", "restored", 0, s.call("DUMP", "blob"))
    m.has(s.call)
    ctl("verify", "--from", s.url, says="0 differ")
    for key in "filter", "blob", "mixed", "moved", "later", "restored":
        assert kvd("GET", key) == s.call("GET", key), key


def replica():
    """A cut-over from a replica includes the writes that only its primary has."""
    primary = Server()
    s = Server("--replicaof", "127.0.0.1", str(primary.port), number=1)
    until("the replica is in step", lambda: s.info("master_link_status") == "up")
    m = Migrator(s.url).has(primary.call)
    s.run("CONFIG SET masterauth wrong")
    primary.run("CLIENT KILL TYPE replica; SET late 1")
    ctl("finish", "--from", s.url, code=4, says="lost its primary")
    s.call("CONFIG", "SET", "masterauth", "")
    m.has(primary.call)
    s.run("CLIENT PAUSE 6000 WRITE")
    primary.run("INCR late")
    ctl("finish", "--from", s.url)
    assert kvd("GET", "late") == b"2"


@contextlib.contextmanager
def writing(port):
    """Transactions that must be seen whole, and writes that must be applied once, in two databases."""
    done = threading.Event()

    def write():
        client = redis.Redis(host="127.0.0.1", port=port)
        for i in range(100000):
            pipe = client.pipeline().incr("left").rpush("log", i).execute_command("SELECT", 1).incr("n")
            pipe.execute_command("SELECT", 0).incr("right").execute()
            if done.wait(0.001):
                break
    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def kills():
    s = Server("--repl-timeout", "3", "--repl-ping-replica-period", "1")
    s.call("EVAL", "for i = 1, 50000 do redis.call('set', 'k' .. i, i) end", 0)
    with writing(s.port):
        m = Migrator(s.url).await_("the copy begins", lambda: kvd("DBSIZE") > 1)
        for _ in range(3):
            m.process.kill()
            m = Migrator(s.url).has(s.call)
            for _ in range(100):
                left, right = kvd("MGET", "left", "right")
                assert left == right
        copies = s.info("sync_full")
        s.call("CLIENT", "KILL", "TYPE", "replica")
        m.has(s.call)
        ctl("finish", "--from", s.url, code=4, says="still being written")
    m.process.kill()
    ctl("finish", "--from", s.url)
    assert s.info("sync_full") == copies and int(copies) <= 2
    for words in (("MGET", "left", "right"), ("LRANGE", "log", 0, -1), ("DBSIZE",)):
        assert kvd(*words) == s.call(*words), words
    assert caller(PORT, 1)("GET", "n") == s.call("GET", "left")
    ctl("verify", "--from", s.url)


def last_deletes():
    """Clients that only delete hold up the cut-over. Keys that expire do not."""
    s = Server()
    s.call("EVAL", "for i = 1, 3000 do redis.call('set', 'token' .. i, i) end", 0)
    Migrator(s.url).has(s.call)
    assert finish_beside(s, lambda: s.call("GETDEL", s.call("RANDOMKEY"))) == 4
    assert finish_beside(s, lambda: s.call("GETDEL", s.call("RANDOMKEY")) and s.call("SAVE")) == 4
    s.call("EVAL", "for i = 1, 1000 do redis.call('set', 'brief' .. i, i, 'px', 10 * i) end", 0)
    ctl("finish", "--from", s.url)
    assert int(s.info("expired_keys")) > 0


def finish_beside(s, action, *options):
    finish = spawn(CTL + ["migrate", "finish", "--from", s.url, *options], stderr=subprocess.PIPE, text=True)
    until("finish ends", lambda: action() and finish.poll() is not None)
    assert finish.returncode == 0 or "still being written" in finish.stderr.read()
    return finish.returncode


def last_expires():
    """Valkey counts these deletes as expiries."""
    s = Server()
    s.call("EVAL", "for i = 1, 3000 do redis.call('set', 'token' .. i, i) end", 0)
    Migrator(s.url).has(s.call)
    assert finish_beside(s, lambda: s.call("EXPIRE", s.call("RANDOMKEY"), 0)) == 4


def last_of_databases():
    """A skipped write to the chosen database holds up the cut-over. Flushing another does not."""
    s = Server()
    other, options = caller(s.port, 1), ("--db", "0", "--skip-unsupported")
    Migrator(s.url, *options).has(s.call)
    assert finish_beside(s, lambda: s.call("SWAPDB", 0, 1), *options) == 4
    assert finish_beside(s, lambda: other("SET", "k", 1) and other("COPY", "k", "k", "DB", 0, "REPLACE"), *options) == 4
    assert finish_beside(s, lambda: other("SET", "k", 1) and other("FLUSHDB"), *options) == 0


def own_deletes():
    """With --db, only deletes before a key's deadline hold up the cut-over, whatever expires beside them."""
    s, options = Server("--hz", "100"), ("--db", "0")
    s.call("EVAL", "for i = 1, 3000 do redis.call('set', 'token' .. i, i, 'ex', 1000) end", 0)
    Migrator(s.url, *options).has(s.call)
    other, tokens = caller(s.port, 1), iter(range(1, 3001))

    def busy():
        return other("EVAL", "for i = 1, 50 do redis.call('set', 'brief' .. i, i, 'px', 1) end return 1", 0)

    assert finish_beside(s, lambda: busy() and s.call("DEL", f"token{next(tokens)}"), *options) == 4
    s.call("EVAL", "for i = 1, 1000 do redis.call('set', 'brief' .. i, i, 'px', 10 * i) end", 0)
    assert finish_beside(s, lambda: busy() and s.call("KEYS", "brief*"), *options) == 0


def library(name, result):
    return f"#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"


def libraries(call):
    return sorted((row[1], row[-1]) for row in call("FUNCTION", "LIST", "WITHCODE"))


def functions():
    """Libraries arrive with the snapshot and with the stream, and go back with an export."""
    s = Server()
    for name in ("kept", "replaced", "deleted"):
        s.call("FUNCTION", "LOAD", library(name, 1))
    m, dump = Migrator(s.url).follows(), s.call("FUNCTION", "DUMP")
    assert kvd("FCALL", "kept", 0) == 1
    s.run("FUNCTION FLUSH")
    m.has(s.call)
    assert libraries(kvd) == []
    s.call("FUNCTION", "RESTORE", dump)
    s.call("FUNCTION", "LOAD", "REPLACE", library("replaced", 2))
    s.run("FUNCTION DELETE deleted")
    m.has(s.call).stop()
    want = libraries(s.call)
    assert libraries(kvd) == want and len(want) == 2
    huge = library("huge", 3) + "--" + "x" * (8 << 20)
    s.call("FUNCTION", "LOAD", huge)
    ctl("--from", s.url, code=4, says="cannot apply database 0, FUNCTION LOAD")
    ctl("finish", "--from", s.url, "--skip-unsupported", says="skipping")

    kvctl("export", f"{TMP}/back.rdb")
    assert libraries(Server("--dir", TMP, "--dbfilename", "back.rdb", number=1).call) == want
    kvd("FUNCTION", "FLUSH")
    kvd("FLUSHDB")
    s.call("SAVE")
    kvctl("import", f"{s.folder}/dump.rdb", code=4, says="huge: all libraries")
    assert kvd("DBSIZE") == 0
    summary = json.loads(kvctl("import", f"{s.folder}/dump.rdb", "--skip-unsupported", "-o", "json"))
    assert (summary["libraries"], summary["unsupported"], libraries(kvd)) == (2, {"functions": 1}, want), summary

    s.run("FUNCTION FLUSH")
    kvd("FLUSHDB")
    m = Migrator(s.url, "--db", "0").follows()
    s.run("FUNCTION FLUSH")
    m.ends(4, "other keyspaces")
    assert libraries(kvd) == want
    kvd("FUNCTION", "FLUSH")


def shared_libraries():
    """A second server changes only the libraries that it has brought."""
    s, db = Server(), ("--db", "0")
    for call, name, result in ((kvd, "clash", 1), (kvd, "common", 1), (s.call, "common", 1), (s.call, "own", 1)):
        call("FUNCTION", "LOAD", library(name, result))
    s.call("FUNCTION", "LOAD", library("clash", 2).replace("name=clash", 'NAME="clash"'))
    s.run("SET k v; SAVE")
    before = libraries(kvd)
    for options in (db, ("--keyspace", "default")):
        kvctl("import", f"{s.folder}/dump.rdb", *options, code=4, says="clash: kvd has other code")
    ctl("check", "--from", s.url, *db, code=4, says="clash: kvd has other code")
    ctl("--from", s.url, *db, code=4, says="clash: kvd has other code")
    assert (libraries(kvd), kvd("DBSIZE")) == (before, 0)
    s.run("FUNCTION DELETE clash")
    m = Migrator(s.url, *db).follows()
    s.call("FUNCTION", "LOAD", library("later", 1))
    m.has(s.call).stop()
    for name in ("own", "later"):
        s.call("FUNCTION", "LOAD", "REPLACE", library(name, 2))
    s.run("FUNCTION DELETE common")
    m = Migrator(s.url, *db).has(s.call)
    ctl("verify", "--from", s.url, *db)
    s.call("FUNCTION", "LOAD", library("clash", 2))
    m.ends(4, "clash: kvd has other code")
    s.call("FUNCTION", "RESTORE", s.call("FUNCTION", "DUMP"), "REPLACE")
    ctl("finish", "--from", s.url, *db, "--skip-unsupported", says="FUNCTION RESTORE")
    assert [kvd("FCALL", name, 0) for name in ("clash", "common", "own", "later")] == [1, 1, 2, 2]
    kvd("FUNCTION", "FLUSH")


def compared_libraries():
    """A restart deletes what the source has deleted, and verify and finish name any other difference."""
    s = Server()
    for name in ("a", "b", "gone"):
        s.call("FUNCTION", "LOAD", library(name, 1))
    Migrator(s.url).follows().stop()
    s.run("FUNCTION DELETE gone")
    m = Migrator(s.url, "--restart").follows()
    assert libraries(kvd) == libraries(s.call)
    kvd("FUNCTION", "DELETE", "a")
    for name in ("b", "c"):
        kvd("FUNCTION", "LOAD", "REPLACE", library(name, 2))
    found = sorted(ctl("verify", "--from", s.url, code=4).splitlines()[:-1])
    assert found == ["extra\tlibrary\tc", "missing\tlibrary\ta", "value\tlibrary\tb"], found
    ctl("finish", "--from", s.url, code=4, says="library c")
    ctl("finish", "--from", s.url, "--skip-unsupported", says="finished")
    m.ends(0, "finish")
    kvd("FUNCTION", "FLUSH")


def refused_libraries():
    """The check finds libraries that do not fit, and import then stores none."""
    s = Server()
    kvd("FUNCTION", "LOAD", library("first", 1))
    s.call("FUNCTION", "LOAD", library("first", 1).replace("name=first", "name=second"))
    ctl("check", "--from", s.url, code=4, says="the function first")
    s.run("FUNCTION FLUSH")
    for name in "abc":
        s.call("FUNCTION", "LOAD", library(name, 1) + "--" + "x" * 3000000)
    ctl("check", "--from", s.url, code=4, says="8 MiB")
    until("the snapshot ends", lambda: s.info("rdb_bgsave_in_progress") == "0")
    s.run("SAVE")
    kvctl("import", f"{s.folder}/dump.rdb", code=4, says="nothing was stored")
    assert len(libraries(kvd)) == 1
    kvd("FUNCTION", "FLUSH")


def exchanged_libraries():
    """Libraries that are valid together replace their older versions, whichever functions or bytes have moved."""
    s = Server()

    def define(call, **functions):
        call("FUNCTION", "FLUSH")
        for name, function in functions.items():
            call("FUNCTION", "LOAD", library(function, f"'{name}'").replace(f"name={function}", f"name={name}"))

    def imported(*options, **expected):
        until("the snapshot ends", lambda: s.info("rdb_bgsave_in_progress") == "0")
        s.run("SAVE")
        return kvctl("import", f"{s.folder}/dump.rdb", "--restart", "-o", "json", *options, **expected)

    define(kvd, a="f", b="g")
    define(s.call, a="g", b="f")
    assert json.loads(imported())["libraries"] == 2 and libraries(kvd) == libraries(s.call)

    define(kvd, a="f", b="g", foreign="h")
    define(s.call, a="g", b="f", refused="h")
    s.run("SET k v")
    imported(code=4, says="library refused: ERR Function h already exists")
    assert kvd("DBSIZE") == 0
    summary = json.loads(imported("--skip-unsupported"))
    assert (summary["libraries"], summary["unsupported"]) == (2, {"functions": 1}), summary
    assert [kvd("FCALL", name, 0) for name in "fgh"] == [b"b", b"a", b"foreign"]

    for large, small in ("ab", "ba"):  # Redis chooses the order of the file, so the bytes move in both directions.
        for call, name, other in ((kvd, small, large), (s.call, large, small)):
            call("FUNCTION", "FLUSH")
            call("FUNCTION", "LOAD", library(name, 1) + "--" + "x" * (5 << 20))
            call("FUNCTION", "LOAD", library(other, 1))
        imported()
        assert libraries(kvd) == libraries(s.call)

    define(kvd, a="f", b="g")
    define(s.call, a="g", b="f")
    kvd("FLUSHDB")
    Migrator(s.url).follows().stop()
    assert libraries(kvd) == libraries(s.call)
    kvd("FUNCTION", "FLUSH")


def eviction():
    """A keyspace cannot begin to evict during a migration. If it does anyway, the copy is not trusted."""
    s, evict = Server(), ("--max-bytes", "64MiB", "--eviction", "lru")
    s.run("SET k v")
    s.run("SET k v", db=1)
    m = Migrator(s.url).follows()
    for name in ("default", "db1"):  # Only `default` has a checkpoint so far.
        kvctl("keyspace", "alter", name, *evict, code=4, says="migrate finish")
    kvctl("keyspace", "alter", "default", "--max-bytes", "64MiB")
    m.stop()

    for command in (["finish"], []):
        kvd("RENAME", "kvd:migrate", "aside")  # This stands for an older kvctl, which does not look for the key.
        kvctl("keyspace", "alter", "default", *evict)
        kvd("RENAME", "aside", "kvd:migrate")
        ctl(*command, "--from", s.url, code=4, says="evicts")
        kvctl("keyspace", "alter", "default", "--max-bytes", "none")
        ctl("finish", "--from", s.url, code=4, says="not complete")
        m = Migrator(s.url).follows()
        m.stop()
        assert "copied 2 keys" in m.text()
    ctl("finish", "--force")

    s.run("CONFIG SET repl-diskless-sync-delay 1000")
    kvd("FLUSHALL")
    m = Migrator(s.url)
    m.await_("it asks for a snapshot", lambda: "asking" in m.text())
    kvctl("keyspace", "alter", "default", *evict)
    s.run("CONFIG SET repl-diskless-sync-delay 0")
    m.ends(4, "evicts")
    kvctl("keyspace", "alter", "default", "--max-bytes", "none")


def lazy_expiry():
    """Keys and fields that have expired in the source are no difference, though it has not deleted them yet."""
    primary = Server("--enable-debug-command", "yes")
    s = Server("--replicaof", "127.0.0.1", str(primary.port), number=1)
    until("the replica is in step", lambda: s.info("master_link_status") == "up")
    m = Migrator(s.url).follows()
    primary.run("DEBUG SET-ACTIVE-EXPIRE 0; HSET h kept 1 brief 2; HSET emptied brief 1; RPUSH l a")
    if s.knows("HPEXPIRE"):
        primary.run("HPEXPIRE h 100 FIELDS 1 brief; HPEXPIRE emptied 100 FIELDS 1 brief")
    primary.run("PEXPIRE l 100; SET string 1 PX 100")
    m.has(primary.call)
    until("the keys expire", lambda: s.call("EXISTS", "string", "l") == 0)
    assert kvd("EXISTS", "string", "l") == 2
    ctl("verify", "--from", s.url)
    kvd("SET", "stray", 1, "PXAT", 10**18 + FAR)
    kvd("HSET", "h", "kept", 2)
    found = set(ctl("verify", "--from", s.url, code=4).splitlines()[:-1])
    assert found == {"extra\t0\tstray", "value\t0\th"}, found


def append_only():
    """No part of an appendonlydir is imported as if it were the whole."""
    s = Server("--appendonly", "yes", "--appendfsync", "always")
    s.run("SET k old; SAVE; SET k new")
    folder = f"{s.folder}/appendonlydir"
    names = os.listdir(folder)
    shutil.copy(f"{folder}/appendonly.aof.1.base.rdb", f"{TMP}/renamed.rdb")
    assert len(names) == 3, names
    for path in [s.folder, folder, f"{TMP}/renamed.rdb"] + [f"{folder}/{name}" for name in names]:
        kvctl("import", path, code=2, says="append-only")
    assert kvd("DBSIZE") == 0
    os.utime(f"{s.folder}/dump.rdb", (1, 1))
    kvctl("import", f"{s.folder}/dump.rdb", says="may lack writes")


def idempotent():
    """A repeated XADD adds and trims nothing."""
    s = Server()
    m = Migrator(s.url).follows()
    s.run("XADD x IDMP p 1 * f v; XADD x IDMPAUTO p * f w; XADD x IDMP p 1 * f v; XADD x IDMPAUTO p MAXLEN 0 * f w")
    m.has(s.call)
    assert kvd("XRANGE", "x", "-", "+") == s.call("XRANGE", "x", "-", "+") and kvd("XLEN", "x") == 2


def acked_trims():
    """Redis stops a trim at the end of a node. Where that matters, the cut-over names the stream."""
    s = Server("--stream-node-max-entries", "4")
    m = Migrator(s.url).follows()
    for key, trim in (("exact", "MAXLEN 10"), ("rough", "MAXLEN ~ 6"), ("by-id", "MINID ~ 7"), ("equal", "MINID 7")):
        s.run(";".join(f"XADD {key} {i} f v" for i in range(1, 13)))
        s.run(f"XGROUP CREATE {key} g 0; XREADGROUP GROUP g c STREAMS {key} >; XACK {key} g 4 5 6 7 8 9 10 11 12")
        s.run(f"XTRIM {key} {trim} ACKED")
    m.has(s.call)
    keys = ("exact", "rough", "by-id", "equal")
    different = {key for key in keys if kvd("XRANGE", key, "-", "+") != s.call("XRANGE", key, "-", "+")}
    assert different == {"exact", "by-id"}, different
    for key in different:
        ctl("finish", "--from", s.url, code=4, says=f"stream {key} has other entries")
    s.run("DEL exact by-id")
    ctl("finish", "--from", s.url)


def disputed_sizes():
    """An export holds a stream's strings in the form that the named server reads."""
    kvd("XADD", "x", "1-1", "f", "v" * 16378, "n" * 16378, "w" * 2097146, "last", 1)
    kvd("XADD", "x", "2-1", "f", "v" * 16378)
    want, is_valkey = kvd("XRANGE", "x", "-", "+"), "valkey" in os.path.basename(program)
    for options in ((), ("--rdb-for", "redis")):
        kvctl("export", f"{TMP}/sizes.rdb", *options, code=4, says="--rdb-for redis-8.8")
    kvctl("export", f"{TMP}/sizes.rdb", "--rdb-for", "valkey" if is_valkey else "redis-8.8")
    assert Server("--dir", TMP, "--dbfilename", "sizes.rdb").call("XRANGE", "x", "-", "+") == want


def disputed_dumps():
    """DUMP refuses exactly the sizes that have no form which all servers read."""
    s = Server()
    for size in (16377, 16378, 16379, 2097145, 2097146, 2097147):
        for pair in (("f", "v" * size), ("f" * size, "v")):
            kvd("DEL", "x")
            kvd("XADD", "x", "1-1", *pair)
            for words in (("DUMP", "x"), ("EVAL", "redis.call('set', 'k', 1) return redis.call('dump', 'x')", 0)):
                try:
                    payload = kvd(*words)
                except redis.ResponseError as error:
                    assert size in (16378, 2097146) and "--rdb-for" in str(error), error
                    continue
                assert size not in (16378, 2097146)
                s.call("RESTORE", "x", 0, payload, "REPLACE")
                assert s.call("XRANGE", "x", "-", "+") == kvd("XRANGE", "x", "-", "+")


def check():
    """The check changes nothing, and kvd takes the commands that it prints."""
    s = Server()
    assert "problem" not in ctl("check", "--from", s.url)
    until("the snapshot ends", lambda: s.info("rdb_bgsave_in_progress") == "0")
    s.run("""
        CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lfu notify-keyspace-events Ex$m; SET k v; MOVE k 1; SAVE
        ACL SETUSER shop on >s3cr ~shop:* +@all; ACL SETUSER viewer on >s3cr ~* +@read; ACL SETUSER gone off +@all
        ACL SETUSER app on >s3cr ~* +@all -@dangerous; ACL SETUSER 1st on +get; ACL SETUSER min on >s3cr ~* +info""")
    s.call("RPUSH", "large", b"x" * ((8 << 20) + 1))
    sentinel(s)
    before = s.info("rdb_changes_since_last_save"), kvctl("keyspace", "list", "-o", "json").count('"name"')
    rows = [json.loads(line) for line in ctl("check", "--from", s.url, "-o", "json", code=4).splitlines()]
    assert before == (s.info("rdb_changes_since_last_save"), kvctl("keyspace", "list", "-o", "json").count('"name"'))
    assert kvd("DBSIZE") == 0
    problems = sorted((row["topic"], row["text"].split()[0]) for row in rows if row["level"] == "problem")
    assert problems == [("commands", "MOVE"), ("keys", "kvd"), ("notifications", "kvd"), ("users", "1st")], rows
    setup = {row["text"] for row in rows if row["level"] == "run"}
    users = {text for text in setup if " is copied" in text}
    budget = "kvctl keyspace alter default --max-bytes 104857600 --eviction lfu"
    assert setup - users - {"kvctl keyspace create db1"} == {
        budget, budget.replace("default", "db1"), "kvctl CONFIG SET notify-keyspace-events '$xE'",
        "kvctl sentinel set orders"}, setup
    assert {text.split()[0] for text in users} == {"default", "shop", "viewer", "gone", "app", "min"}, users
    assert "#" not in str(users), users
    kvctl(*shlex.split(budget)[1:])
    assert kvd("CONFIG", "GET", "maxmemory-policy")[1] == b"allkeys-lfu"
    kvctl("keyspace", "alter", "default", "--max-bytes", "none")

    ctl("check", "--from", f"redis://127.0.0.1:{PORT + 5}/orders", code=4, says="kvctl sentinel set orders")
    limited = ctl("check", "--from", s.url.replace("//", "//min:s3cr@"), code=4, says="MOVE")
    assert {line.split()[1] for line in limited.splitlines() if line.startswith("unchecked")} == {
        "eviction", "notifications", "users", "master-names", "keys"}, limited
    s.run("ACL SETUSER default -pubsub")  # so that the test does not wait for the Sentinel again
    ctl("--from", s.url, code=4, says="problem: commands: MOVE")


def cache():
    """The plan gives a cache its budget, which rests during the migration. A second check finds nothing to do."""
    s = Server("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-random", "--notify-keyspace-events", "Ex")
    s.run("RPUSH pages a", db=5)

    def policy():
        return caller(PORT, 5)("CONFIG", "GET", "maxmemory-policy")[1]

    def steps(*options):
        rows = map(json.loads, ctl("check", "--from", s.url, "-o", "json", *options).splitlines())
        return [row["text"] for row in rows if row["level"] == "run"]

    idle = caller(s.port, 3)
    idle("PING")
    s.run("SET shared 1")
    kvd("MSET", "shared", 1, "order", 1)
    assert "run        eviction       kvctl keyspace alter default" not in ctl(
        "check", "--from", s.url, code=4, says="keyspace default has keys that this server lacks")
    kvd("DEL", "order")
    plan = steps()
    kvd("DEL", "shared")
    for name in ("default", "db3", "db5"):
        assert f"kvctl keyspace alter {name} --max-bytes 104857600 --eviction lru" in plan, plan
    assert policy() == b"noeviction"
    assert steps("--apply") == plan and steps() == []
    assert policy() == b"allkeys-lru" and kvd("CONFIG", "GET", "notify-keyspace-events")[1] == b"xE"
    Migrator(s.url).follows().stop()
    Migrator(s.url, "--restart").has(s.call)
    assert policy() == b"noeviction" and steps("--apply") == []
    ctl("finish", "--from", s.url, says="db5 has its budget again")
    assert policy() == b"allkeys-lru" and steps() == [] and caller(PORT, 5)("LLEN", "pages") == 1
    for name in ("default", "db3", "db5"):
        kvctl("keyspace", "alter", name, "--max-bytes", "none")
    kvd("CONFIG", "SET", "notify-keyspace-events", "")


def unreadable_string():
    s = Server()
    s.run("SETBIT filter 500000000 1")
    ctl("check", "--from", s.url, says="problems: 0")
    s.run("SETBIT filter 540000000 1")
    ctl("check", "--from", s.url, code=4, says="key filter, the longest string, has 67500001 bytes")


def users():
    """After the plan, each user gets from kvd what it got from Redis. This scenario leaves users behind."""
    s = Server("--rename-command", "FLUSHALL", "", "--rename-command", "KEYS", "hidden-keys")
    rules = {"chat": "~* &chat:* +@all -@admin", "writer": "%W~* +@all -@admin", "shop": "~shop:* +@all",
             "reader": "~* +@read +@connection", "root": "~* &* +@all", "away": "~* +@all off",
             "mixed": "~a* +get (~shop:* +@all)", "three": ">second >third ~* +@all"}
    for name, rule in rules.items():
        s.run(f"ACL SETUSER {name} on >s3cr {rule}")

    def outcome(port, user, words):
        login = {"username": user, "password": "s3cr"} if user != "default" else {}
        if (port, user) not in callers:
            callers[port, user] = caller(port, **login)
        try:
            callers[port, user](*words.split())
            return "allowed"
        except (redis.ResponseError, redis.AuthenticationError):
            return "refused"

    callers = {}
    text = ctl("check", "--from", s.url, "--apply", code=4,
               says="problems: 1; not checked: 0; steps applied: 8; steps left: 0")
    assert "three cannot be copied" in text and "OK" not in text, text
    for user in ("default", *rules.keys() - {"three"}):
        for words in ("SET a 1", "GET a", "SET shop:1 1", "GET shop:1", "PUBLISH chat:1 x", "PUBLISH billing x",
                      "FLUSHALL", "KEYS *", "FLUSHDB", "ACL LIST"):
            if words != "ACL LIST" or user not in ("shop", "mixed"):  # Only a user with all keys administers kvd.
                assert outcome(PORT, user, words) == outcome(s.port, user, words), (user, words)
    assert outcome(PORT, "three", "GET a") == "refused"
    s.run("ACL DELUSER three")
    ctl("check", "--from", s.url, says="problems: 0; not checked: 0; steps applied: 0; steps left: 0")
    s.run("ACL SETUSER shop -del")
    ctl("check", "--from", s.url, "--apply", code=4, says="shop is already a user")


def second_server():
    """The check's commands keep what the cluster has. This scenario leaves a user behind, so it runs last."""
    s = Server()
    sentinel(s)
    kvctl("sentinel", "set", "first")
    ctl("check", "--from", f"redis://127.0.0.1:{PORT + 5}/orders", says="kvctl sentinel set first orders")
    s.run("SET k v; ACL SETUSER default -pubsub")  # so that the test does not wait for the Sentinel again
    s.call("FUNCTION", "LOAD", library("own", 1))
    s.run("CONFIG SET notify-keyspace-events Ex maxmemory 100mb")
    kvd("CONFIG", "SET", "notify-keyspace-events", "Kl")
    second = ("check", "--from", s.url, "--keyspace", "second")
    text = ctl(*second, says="problems: 0")
    assert text.index("kvctl keyspace create second") < text.index("second is copied:"), text
    assert "default is copied" not in text and "notify-keyspace-events lxKE" in text, text
    assert "backlog counts towards maxmemory" in text and "second has no password, and needs one" in text, text
    subprocess.run(CTL + ["user", "add", "default", "admin", "*", "--password"], input=b"s3cret-s3cret\n", check=True)
    text = ctl("check", "--from", s.url, code=4, says="default is already a user")
    assert "default is copied" not in text, text
    s.run("ACL SETUSER default +@all; ACL SETUSER second on >s3cr ~* +@read")
    text = ctl(*second, "--apply", says="steps left: 0")
    assert text.count("second is copied") == 1 and "default is copied" not in text, text
    assert "keyspace create" not in ctl(*second, says="problems: 0")
    assert caller(PORT, username="second", password="s3cr")("DBSIZE") == 0
    s.run("SET k v", db=1)
    assert "--skip-unsupported" not in ctl(*second, code=4, says="--db N --keyspace NAME")


def rivals():
    s = Server()
    first = Migrator(s.url).follows()
    ctl("--from", s.url, code=4, says="another kvctl migrate")
    first.process.send_signal(signal.SIGSTOP)
    s.run("INCR n; INCR n")
    second = Migrator(s.url).has(s.call)
    first.process.send_signal(signal.SIGCONT)
    first.ends(4, "another process")
    assert kvd("GET", "n") == b"2"
    s.run("MULTI; SET a 1; FLUSHALL; SET b 1; EXEC")
    second.has(s.call).stop()
    assert sorted(kvd("KEYS", "*")) == [b"b", b"kvd:migrate", b"mark"]


def slow_owner():
    """A migrator that changes no checkpoint for a while, here because nobody reads its output, is not taken over."""
    s = Server()
    output, into = os.pipe()
    size = os.write(into, bytes(fcntl.fcntl(into, fcntl.F_GETPIPE_SZ)))
    owner = spawn(CTL + ["migrate", "--from", s.url], stdout=into)
    s.run("SET first 1")
    until("it follows", lambda: kvd("GET", "first"))

    def is_silent_for(seconds):
        before = kvd("GET", "kvd:migrate")
        time.sleep(seconds)
        return kvd("GET", "kvd:migrate") == before
    until("its output blocks it", lambda: is_silent_for(1.5))
    with writing(s.port):
        finish = spawn(CTL + ["migrate", "finish", "--from", s.url], stderr=subprocess.PIPE, text=True)
        assert is_silent_for(3) and finish.poll() is None, "finish has taken over"
        os.read(output, size)
        assert "still being written" in finish.communicate(timeout=120)[1]
    s.run("SET mark 1")
    until("it goes on", lambda: owner.poll() is not None or kvd("GET", "mark"))
    assert owner.poll() is None
    ctl("finish", "--from", s.url)
    assert owner.wait(60) == 0


def dead_owner():
    """The migrator of another database is no sign of life."""
    s = Server()
    dead, other = Migrator(s.url, "--db", "0").has(s.call), Migrator(s.url, "--db", "1").follows()
    dead.process.kill()
    dead.process.wait()
    s.run("SET later 1", db=1)
    other.await_("the other is ahead", lambda: caller(PORT, 1)("GET", "later"))
    assert "still connected" not in Migrator(s.url, "--db", "0").has(s.call).text()


def outage():
    """One database into a named keyspace, as a user with few rights, while kvd stalls beyond the source's patience."""
    s = Server("--repl-timeout", "2", "--repl-ping-replica-period", "1")
    s.run("ACL SETUSER mover on >s3cr +psync +replconf +info +@read +select ~*; SET other 1")
    s.run("SET n 1 EX 1000", db=7)
    name = f"named{time.time_ns()}"
    subprocess.run(CTL + ["keyspace", "create", name], check=True, capture_output=True)
    url, options = s.url.replace("//", "//mover:s3cr@"), ["--db", "7", "--keyspace", name]
    m = Migrator(url, *options).follows()
    os.kill(int(os.environ["KVD_PID"]), signal.SIGSTOP)
    try:
        s.run("INCR n", db=7)
        s.call("FLUSHDB")
        assert s.call("WAIT", 1, 5000) == 0
    finally:
        os.kill(int(os.environ["KVD_PID"]), signal.SIGCONT)
    assert s.call("WAIT", 1, 30000) == 1 and s.info("sync_partial_ok") == "0"
    ctl("verify", "--from", url, "--keyspace", name, code=2, says="--db 7")
    ctl("verify", "--from", url, *options, says="compared 1 keys")
    ctl("finish", "--from", url, *options)
    m.ends(0, "finish")
    same(contents(caller(s.port, 7)), contents(caller(PORT, name)))
    assert kvd("DBSIZE") == 0


def mixture():
    """Random writes to few keys, whose types change and whose deadlines pass before kvd sees the next write."""
    forms = """
        SET K N; SET K N PX N; SET K N XX KEEPTTL; SETNX K N; INCR K; APPEND K N; GETDEL K; GETEX K PX N; DEL K
        PEXPIRE K N; PEXPIRE K N GT; PERSIST K; PERSIST K; RENAME K K; RENAMENX K K; COPY K K; MSETNX K N K N
        SETBIT K N 1; LPUSH K N N; RPOP K 2; LMOVE K K LEFT RIGHT; LMPOP 2 K K LEFT; LTRIM K 1 5; SADD K N N N
        SPOP K; SPOP K 2; SMOVE K K N; SUNIONSTORE K K K; HSET K N N; HINCRBYFLOAT K N 0.5; HDEL K N; ZADD K N N
        ZINCRBY K 0.1 N; ZPOPMAX K; ZUNIONSTORE K 2 K K; ZRANGESTORE K K 0 2; BITOP OR K K K; XADD S * f N
        XADD S * f N; XADD S MAXLEN ~ N * f N; XTRIM S MAXLEN N; XGROUP CREATE S g 0 MKSTREAM
        XREADGROUP GROUP g N COUNT 2 STREAMS S >; XGROUP DELCONSUMER S g N
        XREADGROUP GROUP g N NOACK COUNT 1 STREAMS S >; XREADGROUP GROUP g N STREAMS S 0
        XAUTOCLAIM S g N 0 0 COUNT 2"""
    forms = [form.split() for form in forms.strip().replace("\n", ";").split(";")]
    rng = random.Random(1)
    draw = {"K": lambda: f"k{rng.randrange(40)}", "S": lambda: f"s{rng.randrange(4)}",
            "N": lambda: rng.randrange(1, 30)}
    s = Server()
    m = Migrator(s.url).follows()
    client = redis.Redis(host="127.0.0.1", port=s.port)
    client.response_callbacks = {}
    for _ in range(10):
        for _ in range(100):
            pipe = client.pipeline(transaction=rng.random() < 0.5)
            for form in rng.choices(forms, k=20):
                pipe.execute_command(*[draw[word]() if word in draw else word for word in form])
            pipe.execute(raise_on_error=False)
        s.run(";".join(f"PERSIST k{i}" for i in range(40)))
        m.has(s.call)
        ctl("verify", "--from", s.url)
    ctl("finish", "--from", s.url)
    same(contents(s.call), contents(kvd))


def failover():
    old, new = replicated_pair()
    old.run("SET n 1", db=5)
    m = Migrator(new.url).follows()
    old.run("INCR n", db=5)  # a replica's stream does not begin with SELECT
    m.has(old.call).stop()
    m = Migrator(old.url).has(old.call)
    until("the replica has all", lambda: new.info("master_repl_offset") == old.info("master_repl_offset"))
    old.process.kill()
    m.await_("it notices", lambda: "disconnected" in m.text()).stop()
    new.run("REPLICAOF NO ONE; INCR n", db=5)
    Migrator(new.url).has(new.call).stop()
    assert caller(PORT, 5)("GET", "n") == b"3" and new.info("sync_full") == "1"
    empty = Server(number=2)
    ctl("--from", empty.url, code=4, says="another history")
    assert caller(PORT, 5)("GET", "n") == b"3"


def replicated_pair():
    old = Server()
    new = Server("--replicaof", "127.0.0.1", str(old.port), number=1)
    until("the replica is in step", lambda: new.info("master_link_status") == "up")
    return old, new


def fail_over(ask, new):
    def begins():
        try:
            return ask("SENTINEL", "FAILOVER", "orders")
        except redis.ResponseError as error:
            assert "NOGOODSLAVE" in str(error), error
    until("the failover begins", begins)
    until("the master changes", lambda: int(ask("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "orders")[1]) == new.port)


def replaced_master():
    """The cut-over does not trust a master that Sentinel has replaced, and goes on at the new one without a copy."""
    old, new = replicated_pair()
    sentinel(old, number=2)
    url = f"redis://127.0.0.1:{PORT + 6}"
    ctl("--from", url, code=2, says="add /NAME")
    ctl("--from", url + "/other", code=4, says="No such master")
    m = Migrator(old.url).has(old.call)
    old.run("ACL SETUSER default -replicaof -slaveof")  # The old master never learns of the failover.
    until("the replica has all", lambda: new.call("GET", "mark"))
    fail_over(caller(PORT + 6), new)
    new.run("SET late 1")
    for force in ((), ("--force",)):
        ctl("finish", "--from", old.url, *force, code=4, says=f"--from {url}/orders")
    m.stop()
    ctl("finish", "--from", url + "/orders", says="finished")
    assert kvd("GET", "late") == b"1" and new.info("sync_full") == "0"


def followed_master():
    """With a Sentinel's address the migrator follows a failover, even one that discards writes."""
    old, new = replicated_pair()
    sentinel(old, "requirepass s3cr", number=2)
    url = f"redis://127.0.0.1:{PORT + 6}/orders"
    ctl("--from", url, code=5, says="NOAUTH")
    os.environ["SENTINEL_AUTH"] = "s3cr"
    stack.callback(os.environ.pop, "SENTINEL_AUTH")
    ask = caller(PORT + 6, password="s3cr")
    until("the Sentinel knows the replica", lambda: ask("SENTINEL", "REPLICAS", "orders"))
    m = Migrator(url).has(old.call)
    new.run("CONFIG SET masterauth wrong; CLIENT KILL TYPE master")
    m.has(old.call, "discarded")
    fail_over(ask, new)
    m.has(new.call)
    ctl("finish", "--from", url)
    m.ends(0, "copying all keys again")
    same(contents(new.call), contents(kvd))


def silent_sentinels():
    """Sentinels that no longer reach the source may have replaced it."""
    s = Server()
    watcher = sentinel(s)
    Migrator(s.url).await_("it hears the Sentinel", lambda: b"orders" in (kvd("GET", "kvd:migrate") or b""))
    watcher.kill()
    ctl("finish", "--from", s.url, code=4, says="are silent")
    ctl("finish", "--from", s.url, "--force", says="warning: the Sentinels")


def forced():
    """--force takes what a source still has, and otherwise says what may be missing."""
    s = Server()
    m = Migrator(s.url).has(s.call)
    m.stop()
    s.run("SET late 1")
    ctl("finish", "--from", s.url, "--force", says="finished")
    assert kvd("GET", "late") == b"1"
    kvd("FLUSHDB")
    Migrator(s.url).has(s.call).stop()
    s.process.kill()
    s.process.wait()
    ctl("finish", "--from", Server(number=1).url, "--force", code=4, says="--force without --from")
    ctl("finish", "--from", s.url, code=6, says="refused")
    ctl("finish", "--from", s.url, "--force", says="kvd lacks any write")


def deliveries():
    """Redis does not tell its replicas when a consumer reads its pending entries again."""
    s = Server()
    s.run("XGROUP CREATE a:x g 0 MKSTREAM;" + ";".join(f"XADD a:x {i} f v" for i in range(1, 300)))
    s.run("XREADGROUP GROUP g c COUNT 9 STREAMS a:x >; XREADGROUP GROUP g c COUNT 2 STREAMS a:x 0")
    m = Migrator(s.url).follows()
    s.run("XREADGROUP GROUP g d STREAMS a:x >; XREADGROUP GROUP g d STREAMS a:x 11; XCLAIM a:x g e 0 3 4 JUSTID")
    s.run("XREADGROUP GROUP g c STREAMS a:x 0; XAUTOCLAIM a:x g e 0 20 COUNT 5; XDEL a:x 10")
    m.has(s.call)
    ctl("verify", "--from", s.url)
    ctl("finish", "--from", s.url)
    assert groups(kvd) == groups(s.call)
    ctl("verify", "--from", s.url)
    kvd("XCLAIM", "a:x", "g", "d", 0, 290)
    ctl("verify", "--from", s.url, code=4, says="value\t0\ta:x")


def tls():
    cert, key = f"{TMP}/cert.pem", f"{TMP}/key.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", cert],
                   check=True, capture_output=True)
    if b"SSL_new" not in open(program, "rb").read():
        print(f"skipped: {program} has no TLS")
        return
    s = Server("--tls-port", str(PORT + 5), "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert)
    url, options = f"rediss://127.0.0.1:{PORT + 5}", ["--tls-ca", cert, "--tls-cert", cert, "--tls-key", key]
    ctl("--from", url, code=5, says="certificate")
    ctl("--from", url.replace("127.0.0.1", "localhost"), *options, code=5, says="mismatch")
    s.call("SET", "large", os.urandom(1 << 20))
    Migrator(url, *options).has(s.call).stop()
    ctl("finish", "--from", url, *options)
    same(contents(s.call), contents(kvd))


def cluster():
    a, b, spare = [Server("--cluster-enabled", "yes", "--cluster-port", str(PORT + 7 + i), number=i) for i in range(3)]
    a.run("CLUSTER ADDSLOTSRANGE 0 8191; CLUSTER SET-CONFIG-EPOCH 1")
    b.run("CLUSTER ADDSLOTSRANGE 8192 16383; CLUSTER SET-CONFIG-EPOCH 2")
    for s in (b, spare):
        a.call("CLUSTER", "MEET", "127.0.0.1", s.port, s.port + 3)
    for s in (a, b, spare):
        until("the cluster forms", lambda: b"cluster_state:ok" in s.call("CLUSTER", "INFO"))
    spare.call("CLUSTER", "REPLICATE", b.call("CLUSTER", "MYID"))
    until("the replica is in step", lambda: spare.info("master_link_status") == "up")
    a.run("SET {b}flushed 1")  # slot 3300
    b.run("SET {a}n 1 EX 1000")  # slot 15495
    m = Migrator(a.url).follows()
    a.run("FLUSHALL; RPUSH {b}list 1")
    b.run("INCR {a}n")
    m.has(a.call, "{b}").has(b.call, "{a}")
    until("the replica has all", lambda: spare.info("master_repl_offset") == b.info("master_repl_offset"))
    b.process.kill()
    spare.run("CLUSTER FAILOVER TAKEOVER; INCR {a}n")
    m.has(spare.call, "{a}")
    assert kvd("MGET", "{a}n", "{b}flushed") == [b"3", None]
    if a.knows("CLUSTER|FLUSHSLOT"):
        a.run("SET c 1; CLUSTER FLUSHSLOT 7365")
        m.has(a.call, "{b}")
    ctl("verify", "--from", a.url, says="compared 4 keys")
    if a.knows("TRIMSLOTS"):
        spare.run("CLUSTER MIGRATION IMPORT 3300 3300")
    elif a.knows("CLUSTER|MIGRATESLOTS"):
        a.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 3300, 3300, "NODE", spare.call("CLUSTER", "MYID"))
    else:
        spare.call("CLUSTER", "SETSLOT", 3300, "IMPORTING", a.call("CLUSTER", "MYID"))
        a.call("MIGRATE", "127.0.0.1", spare.port, "{b}list", 0, 5000)
    m.ends(4, "slots have moved")
    ctl("finish", "--from", a.url, code=4, says="moved slots")


def main(scenarios):
    global program
    listed = [path for path in os.environ.get("REDIS_SERVERS", "").split(":") if path]
    for program in [os.environ["ONLY_SERVER"]] if "ONLY_SERVER" in os.environ else [program] + listed:
        for name in sys.argv[4:]:
            with stack:
                scenarios[name]()
            if name not in ("second_server", "users"):
                keyspaces = subprocess.check_output(CTL + ["keyspace", "list"], text=True)
                for db in 0, *(db for db in (1, 2, 3, 5) if f"db{db}" in keyspaces):
                    caller(PORT, db)("FLUSHDB")
            print(f"ok: {name}, from {program}", flush=True)


if __name__ == "__main__":
    main(globals())
