"""Moves data between kvd and real servers, and compares what each of them then holds."""
import contextlib
import json
import os
import random
import re
import select
import shutil
import struct
import subprocess
import sys
import time

import redis

KVCTL, TMP, PORT, NATIVE, MANY = sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4], int(sys.argv[5])
FAR = 4102444800123
DATABASES = (0, 3)
CTL = [KVCTL, "--addr", f"127.0.0.1:{NATIVE}", "--key", f"{TMP}/d/client.key"]


def connect(port, db=0):
    client = redis.Redis(host="127.0.0.1", port=port, db=db, socket_timeout=120)
    client.response_callbacks = {}
    return client


def caller(port, db=0):
    return connect(port, db).execute_command


def ctl(*words, code=0, stdin=None):
    done = subprocess.run(CTL + list(words), capture_output=True, input=stdin, timeout=600)
    assert done.returncode == code, (words, done.returncode, done.stderr)
    return done


def refused(call, text, *words):
    try:
        call(*words)
    except redis.ResponseError as error:
        assert text in str(error), (words[:2], error)
    else:
        raise AssertionError(f"{words[:2]} was accepted")


class Server(contextlib.AbstractContextManager):
    def __init__(self, program, name="dump.rdb"):
        self.port, self.path = PORT + 7, f"{TMP}/{name}"
        words = [program, "--bind", "127.0.0.1", "--port", str(self.port), "--save", "", "--dir", TMP,
                 "--dbfilename", name, "--databases", "32", "--logfile", f"{TMP}/redis.log"]
        text = subprocess.check_output([program, "--version"], text=True)
        self.version = tuple(int(part) for part in text.split("v=")[1].split()[0].split("."))
        if self.version >= (7,):
            words += ["--enable-debug-command", "yes", "--sanitize-dump-payload", "yes"]
        self.process = subprocess.Popen(words)
        self.call = caller(self.port)
        for _ in range(3000):
            assert self.process.poll() is None, open(f"{TMP}/redis.log").read()[-2000:]
            with contextlib.suppress(redis.ConnectionError):
                self.call("DBSIZE")
                return
            time.sleep(0.02)
        raise AssertionError("the server does not start")

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        for path in (self.path, self.path + ".kvprogress"):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)

    def knows(self, command):
        return self.call("COMMAND", "INFO", command) != [None]


def fill(server):
    """Every encoding, at the sizes where one gives way to the next."""
    rng = random.Random(1)
    numbers = [sign * (2 ** bits + step) for bits in (0, 3, 7, 12, 15, 23, 31, 62) for step in (-1, 0)
               for sign in (1, -1)] + [-2 ** 63, 2 ** 63 - 1]
    short = [str(n).encode() for n in numbers] + [b"", b"007", b"-0", b"\0\xff\r\n", b"x" * 63, b"y" * 64]
    long = [rng.randbytes(n) for n in (125, 126, 127, 4095, 4096, 16377, 16378, 16379, 16384, 70000)] + [b"ab" * 40000]
    pipe = connect(server.port).pipeline(transaction=False)
    x = pipe.execute_command
    for i, value in enumerate(short + long):
        x("SET", f"string:{i}", value)
    for key in (b"", b"12", b"k" * 3000):
        x("SET", key, "v")
    x("SET", "largest", b"z" * (1 << 20))
    for name, values in (("small", short), ("long", short + long), ("many", list(range(9000)))):
        x("RPUSH", f"list:{name}", *values)
        x("SADD", f"set:{name}", *values)
        x("HMSET", f"hash:{name}", *[word for pair in zip(values, reversed(values)) for word in pair])
        scores = ["inf", "-inf", "0.1", "-3", "1e300", "4.9e-320", "9007199254740993"]
        x("ZADD", f"zset:{name}", *[word for i, v in enumerate(values) for word in (scores[i % 7], v)])
        for i, value in enumerate(values[:700]):
            if value == long[6] and server.version >= (8,):
                continue  # these servers cannot read the way Redis 7.0 writes 16,378 bytes into a listpack
            fields = [value, 1, "g", 2] if i % 5 == 4 else ["f", value]
            x("XADD", f"stream:{name}", f"{1 + i // 3 * 70000}-{i % 3 * 200}", *fields)
        x("XDEL", f"stream:{name}", "1-200")
        x("XGROUP", "CREATE", f"stream:{name}", "idle", "$")
        x("XGROUP", "CREATE", f"stream:{name}", "busy", "0")
        for consumer, count in (("bob", 3), ("ada", 600), ("eve", 1)):
            x("XREADGROUP", "GROUP", "busy", consumer, "COUNT", count, "STREAMS", f"stream:{name}", ">")
        x("XCLAIM", f"stream:{name}", "busy", "ada", 0, "1-0", "RETRYCOUNT", 7)
    for bits in (15, 31, 63):
        x("SADD", f"intset:{bits}", 1, -2 ** bits, 2 ** bits - 1)
    x("XADD", "stream:far", "1-18446744073709551615", "a", "b")
    x("XADD", "stream:far", "18446744073709551615-1", "a", "b")
    x("XADD", "stream:emptied", "MAXLEN", 0, "5-5", "a", "b")
    x("XGROUP", "CREATE", "stream:new", "g", "$", "MKSTREAM")
    for key in ("string:1", "list:many", "stream:small", "hash:small"):
        x("PEXPIREAT", key, FAR)
    pipe.execute()
    other = caller(server.port, 3)
    other("SET", "string:1", "of 3")
    other("SADD", "only in 3", "a")


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


def stream_of(x, key, has_counters):
    info = pairs(x("XINFO", "STREAM", key))
    counters = (b"entries-added", b"max-deleted-entry-id", b"entries-read") if has_counters else ()
    groups = []
    for group in map(pairs, x("XINFO", "GROUPS", key)):
        name = group[b"name"]
        consumers = [(c[b"name"], c[b"pending"]) for c in map(pairs, x("XINFO", "CONSUMERS", key, name))]
        pending = [(p[0], p[1], p[3]) for p in x("XPENDING", key, name, "-", "+", 10000)]
        groups.append((name, group[b"last-delivered-id"], [group.get(c) for c in counters], consumers, pending))
    return x("XRANGE", key, "-", "+"), info[b"last-generated-id"], [info.get(c) for c in counters], groups


def contents(port, has_counters=True):
    found = {}
    for db in DATABASES:
        x = caller(port, db)
        readers = {b"string": lambda k: x("GET", k), b"list": lambda k: x("LRANGE", k, 0, -1),
                   b"set": lambda k: set(x("SMEMBERS", k)), b"hash": lambda k: pairs(x("HGETALL", k)),
                   b"zset": lambda k: [(m, float(s)) for m, s in pairs(x("ZRANGE", k, 0, -1, "WITHSCORES")).items()],
                   b"stream": lambda k: stream_of(x, k, has_counters)}
        for key in x("KEYS", "*"):
            ttl = x("PTTL", key)
            assert ttl == -1 or abs(time.time() * 1000 + ttl - FAR) < 60000, (key, ttl)
            found[db, key] = ttl > 0, readers[x("TYPE", key)](key)
    return found


def same(want, got):
    assert want.keys() == got.keys(), want.keys() ^ got.keys()
    for key in want:
        assert want[key] == got[key], (key, str(want[key])[-600:], str(got[key])[-600:])


def flush():
    for db in DATABASES:
        caller(PORT, db)("FLUSHDB")


def round_trip(program):
    with Server(program) as server:
        is_new = server.version >= (7,)
        fill(server)
        want, digest = contents(server.port, is_new), server.call("DEBUG", "DIGEST")
        server.call("SAVE")
        kvd("RPUSH", "set:small", "is replaced")
        summary = json.loads(ctl("import", server.path, "-o", "json").stdout)
        assert summary["rows"] == len(want) and summary["with_ttl"] == 4 and summary["complete"], summary
        same(want, contents(PORT, is_new))
        assert kvd("PEXPIRETIME", "list:many") == FAR
        name = "valkey" if "valkey" in os.path.basename(program) else "redis"
        target = f"{name}-{server.version[0]}.{server.version[1]}" if is_new else "redis-7.0"
        ctl("export", f"{TMP}/back.rdb", "--rdb-for", target)
        flush()
        if is_new:
            payloads(server, want)
    with Server(program if is_new else "redis-server", "back.rdb") as server:
        same(want, contents(server.port, is_new))
        assert not is_new or server.call("DEBUG", "DIGEST") == digest
    flush()


def payloads(server, want):
    def pending(call):
        return pairs(pairs(call("XINFO", "STREAM", "stream:small", "FULL"))[b"groups"][0])[b"pending"]

    original = pending(server.call)
    for db in DATABASES:
        source, target = caller(server.port, db), caller(PORT, db)
        keys = source("KEYS", "*")
        disputed = source("DUMP", "stream:long") if server.version < (8,) else None
        source("MIGRATE", "127.0.0.1", PORT, "", db, 60000, "KEYS", *keys)
        assert source("DBSIZE") == 0
        if disputed:
            refused(target, "16378 bytes", "DUMP", "stream:long")
            source("RESTORE", "stream:long", 0, disputed)
            keys.remove(b"stream:long")
        for key in keys:
            source("RESTORE", key, max(target("PEXPIRETIME", key), 0), target("DUMP", key), "ABSTTL")
    same(want, contents(PORT))
    same(want, contents(server.port))
    assert original and pending(kvd) == pending(server.call) == original, "delivery times"
    flush()


def obstacles(program):
    with Server(program) as server:
        x, want = server.call, {"oversized": 3, "databases": 1}
        x("SET", "kept", "v")
        x("SET", "large", b"x" * ((8 << 20) + 1))
        x("SET", b"\x1b" * 70000, "v")
        x("RPUSH", "late", *range(10000), b"x" * (9 << 20))
        caller(server.port, 20)("SET", "in 20", "v")
        x("HSET", "fields", "f", "v")
        x("HMSET", "more fields", "f", "v" * 100, "g", "w")
        x("XADD", "jobs", "1-1", "a", "b")
        x("XADD", "jobs", "1-2", "a", "b")
        x("XGROUP", "CREATE", "jobs", "g", "0")
        x("XREADGROUP", "GROUP", "g", "c", "STREAMS", "jobs", ">")
        x("XDEL", "jobs", "1-1")
        if server.knows("FUNCTION"):
            x("FUNCTION", "LOAD", "#!lua name=mine\nredis.register_function('f', function() return 1 end)")
        if server.knows("HPEXPIREAT"):
            for key in ("fields", "more fields"):
                x("HPEXPIREAT", key, FAR, "FIELDS", 1, "f")
        if server.knows("VADD"):
            x("VADD", "vectors", "VALUES", 2, 1, 1, "e")
            refused(kvd, "module", "RESTORE", "k", 0, x("DUMP", "vectors"))
            want["module_values"] = 1
        if server.knows("ARSET"):
            x("ARSET", "array", 5, "text", 12, 1.5, "a" * 30)
            x("ARINSERT", "array", "x")
            want["arrays"] = 1
        if server.knows("XNACK"):
            x("XADD", "jobs", "IDMP", "producer", "id", "*", "a", "b")
            x("XNACK", "jobs", "g", "FAIL", "IDS", 1, "1-2")
        x("SAVE")
        said = ctl("import", server.path, code=4).stderr
        assert b"key large" in said and b"key late" in said and b"\x1b" not in said and kvd("DBSIZE") == 0, said
        summary = json.loads(ctl("import", server.path, "--skip-unsupported", "-o", "json").stdout)
        assert summary["unsupported"] == want and summary["warnings"] == {"deleted_pending": 1}, summary
        assert not server.knows("FUNCTION") or kvd("FCALL", "f", 0) == 1
        assert sorted(kvd("KEYS", "*")) == [b"fields", b"jobs", b"kept", b"more fields"]
        assert kvd("HLEN", "more fields") == 2 and kvd("XPENDING", "jobs", "g")[0] == 1
        for key in ("fields", "more fields"):
            assert kvd("HPEXPIRETIME", key, "FIELDS", 1, "f") == [FAR if server.knows("HPEXPIREAT") else -1]
        kvd("MSET", "late", "stays", "large", "stays")
        ctl("import", server.path, "--skip-unsupported")
        assert kvd("MGET", "late", "large") == [b"stays", b"stays"]
        flush()
        ctl("import", server.path, "--db", "20", "--keyspace", "default", "--skip-unsupported")
        assert kvd("KEYS", "*") == [b"in 20"]
    flush()


def write(name, data):
    with open(f"{TMP}/{name}", "wb") as file:
        file.write(data)
    return file.name


def bad_files():
    with Server("redis-server") as server:
        server.call("MSET", "a", "first", "b", "second")
        server.call("SAVE")
        with open(server.path, "rb") as file:
            good = file.read()
    for data, text in ((good.replace(b"second", b"sEcond"), b"checksum"), (good[:-12], b"ends early"),
                       (good + b"*1\r\n$4\r\nPING\r\n", b"append-only"), (b"REDIS0099" + good[9:], b"version 99"),
                       (b"key\tvalue\nkey\tvalue\n", b"does not begin"), (b"", b"ends early")):
        said = ctl("import", write("bad.rdb", data), code=2).stderr
        assert text in said and kvd("DBSIZE") == 0, said
    ctl("import", write("good.rdb", good), "--columns", "1,2", code=2)
    ctl("import", write("good.rdb", good), "--keyspace", "missing", code=3)
    for path, stdin in ((write("no extension", good), None), ("-", good + b"0123456789" * 4)):
        ctl("import", path, stdin=stdin)
        assert kvd("DEL", "a", "b") == 2
    ctl("import", "-", stdin=b"REDIS0010\ttext\n")
    assert kvd("GET", "REDIS0010") == b"text"
    exported = ctl("export", "-", "--format", "rdb", "--prefix", "RED").stdout
    flush()
    ctl("import", "-", stdin=exported)
    assert kvd("DEL", "REDIS0010") == 1
    expired = b"REDIS0009\xfc" + struct.pack("<Q", 5) + b"\0\1k\1v\xff" + bytes(8)
    assert b"1 keys had expired" in ctl("import", write("old.rdb", expired)).stderr and kvd("DBSIZE") == 0


def miscounted_streams():
    """Redis loads a stream whose counters contradict its entries, so import does too. RESTORE stays strict."""
    with Server("redis-server") as server:
        for i in (1, 2, 3):
            server.call("XADD", "miscounted", f"{i}-0", "f", i)
        payload = server.call("DUMP", "miscounted")
    value = payload[:-10]
    at = value.rindex(bytes([3, 3, 0, 1, 0, 0, 0, 3]))  # length, last id, first id, deleted id, entries added
    for offset, number in ((0, 2), (0, 9), (1, 2), (7, 1)):
        wrong = value[:at + offset] + bytes([number]) + value[at + offset + 1:]
        data = b"REDIS" + b"%04d" % payload[-10] + wrong[:1] + b"\x0amiscounted" + wrong[1:] + b"\xff" + bytes(8)
        said = ctl("import", write("miscounted.rdb", data)).stderr
        assert said.count(b"key miscounted: the counters") == 1, said
        state = pairs(kvd("XINFO", "STREAM", "miscounted"))
        assert [state[name] for name in (b"length", b"entries-added", b"last-generated-id")] == [3, 3, b"3-0"], state
    flush()


def resume():
    with Server("redis-server") as server:
        server.call("DEBUG", "POPULATE", MANY)
        for first in range(0, MANY, 10000):
            server.call("RPUSH", "long", *(b"%0250d" % i for i in range(first, first + 10000)))
        for i in range(0, 3000, 2):
            server.call("PEXPIREAT", f"key:{i}", FAR)
        server.call("SAVE")
        digest = server.call("DEBUG", "DIGEST")
        slow = subprocess.Popen(CTL + ["import", server.path, "--in-flight", "1"])
        progress, done = server.path + ".kvprogress", 0
        for _ in range(6000):
            with contextlib.suppress(FileNotFoundError), open(progress) as file:
                done = json.load(file)["sequence"]
            if done > 0 or slow.poll() is not None:
                break
            time.sleep(0.01)
        slow.kill()
        was_cut = slow.wait() != 0 and os.path.exists(progress)
        if was_cut:
            assert b"--restart" in ctl("import", server.path, "--db", "0", code=2).stderr
        summary = json.loads(ctl("import", server.path, "-o", "json").stdout)
        assert summary["resumed"] + summary["rows"] == MANY + 1 and (summary["resumed"] > 0) == was_cut, summary
        assert not os.path.exists(progress)
    ctl("export", f"{TMP}/back.rdb")
    with Server("redis-server", "back.rdb") as server:
        assert server.call("DEBUG", "DIGEST") == digest
    flush()


def interrupted_collection():
    """A run that resumes after the deadline leaves the key out, so its first pieces must not stay for ever."""
    count = 1000000
    value = b"\1\4half\x80" + struct.pack(">I", count) + b"\1x" * count
    path = write("half.rdb", b"REDIS0009\xfc" + struct.pack("<Q", FAR) + value + b"\xff" + bytes(8))
    with subprocess.Popen(CTL + ["import", path]) as process:
        while kvd("EXISTS", "half") == 0 and process.poll() is None:
            time.sleep(0.005)
        process.kill()
    assert kvd("PEXPIRETIME", "half") == FAR, kvd("LLEN", "half")
    flush()


def large_payloads():
    """A payload may be over limit.value, but none of its elements."""
    rng = random.Random(2)
    kvd("RPUSH", "list", *(rng.randbytes(1 << 20) for _ in range(8)))
    payload = kvd("DUMP", "list")
    kvd("RESTORE", "copy", 0, payload)
    pipe = connect(PORT).pipeline()
    pipe.execute_command("RESTORE", "in multi", 0, payload).execute_command("SET", "elsewhere", "v").execute()
    assert kvd("DUMP", "copy") == payload == kvd("DUMP", "in multi")
    script = "return redis.call('restore', KEYS[2], 0, redis.call('dump', KEYS[1]))"
    assert kvd("EVAL", script, 2, "elsewhere", "by script") == b"OK" and kvd("GET", "by script") == b"v"
    kvd("RPUSH", "list", *(rng.randbytes(1 << 20) for _ in range(8)))
    refused(kvd, "more than 15 MiB", "DUMP", "list")
    with Server("redis-server") as server:
        server.call("SET", "large", rng.randbytes((8 << 20) + 1))
        refused(server.call, "exceeds", "MIGRATE", "127.0.0.1", PORT, "large", 0, 60000)
        assert server.call("EXISTS", "large") == 1 and kvd("EXISTS", "large") == 0
    flush()


def popped_while_exported(form, count, size):
    """The export waits for its pipe, which is drained only after a pop."""
    elements = [b"<%07d>" % i + b"x" * size for i in range(count)]
    for first in range(0, count, 1000):
        kvd("RPUSH", "queue", *elements[first:first + 1000])
    with subprocess.Popen(CTL + ["export", "-", "--format", form], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                          bufsize=0) as process:
        for _ in range(count // 2 if form == "rdb" else 0):  # RDB is written only after the whole key is read
            kvd("LPOP", "queue")
            if select.select([process.stdout], [], [], 0)[0]:
                break
        assert select.select([process.stdout], [], [], 120)[0]
        kvd("LPOP", "queue")
        data, said = process.communicate(timeout=600)
    return process.returncode, [int(n) for n in re.findall(rb"<(\d{7})>", data)], said


def busy_lists():
    for form in "rdb", "jsonl":
        code, numbers, said = popped_while_exported(form, 20000, 200)
        assert code == 0 and numbers == list(range(numbers[0], 20000)), (form, code, len(numbers), numbers[:1], said)
        flush()
    size = 3200 if "KVD_LIMIT_OUTPUT" in os.environ else 10000
    code, _, said = popped_while_exported("jsonl", 7000, size)  # over limit.output
    assert code == 4 and b"key queue " in said, (code, said)
    assert ctl("export", "-", "--format", "rdb").stdout.count(b">x") == kvd("LLEN", "queue") == 6999
    flush()


def programs():
    found = [shutil.which(name, path=folder) for folder in os.get_exec_path()
             for name in ("redis-server", "valkey-server")]
    found += os.environ.get("REDIS_SERVERS", "").split(":")
    return sorted({os.path.realpath(path): path for path in found if path}.values())


kvd = caller(PORT)
for each in programs():
    print(each, flush=True)
    round_trip(each)
    obstacles(each)
bad_files()
miscounted_streams()
large_payloads()
busy_lists()
resume()
interrupted_collection()
