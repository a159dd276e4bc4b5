"""Lua scripts, against three nodes on 127.0.0.1 to 127.0.0.3. usage: scripts.py PORT REDIS_PORT ROUNDS"""
import socket
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import redis

PORT, REDIS_PORT, ROUNDS = map(int, sys.argv[1:4])

# Each runs with KEYS = a, b and ARGV = 1, x. The replies must be the same byte for byte.
SAME_AS_REDIS = r"""
return {KEYS, ARGV, 3.9, -3.9, true, false, 'x', nil, 5}
return
return {ok = 'fine'}
return {err = 'MY fault'}
return {redis.status_reply('a\nb'), redis.error_reply('oops'), redis.error_reply('-MY fault')}
return {{double = 1.5}, {map = {a = 1}}, {set = {b = true}}, {big_number = '123'}}
return {redis.call('set', KEYS[1], 10), redis.call('incrby', 'a', ARGV[1]), redis.call('get', 'none') == false}
redis.call('set', 'n', 0.1) redis.call('set', 'm', 2^53) return redis.call('mget', 'n', 'm', 'none')
redis.call('hset', 'h', 'f', 1, 'g', 2) return redis.call('hgetall', 'h')
redis.call('zadd', 'z', 1.5, 'm') return redis.call('zrange', 'z', 0, -1, 'withscores')
return redis.call('zscore', 'z', 'm')
redis.setresp(3) return {redis.call('hgetall', 'h').map.f, redis.call('zscore', 'z', 'm'), redis.call('get', 'none')}
redis.setresp(3) return {true, false}
redis.call('rpush', 'l', 1, 2, 3) return {redis.call('rpoplpush', 'l', 'l2'), redis.call('lpop', 'none', 2)}
return {redis.call('xadd', 's', '1-1', 'f', 'v'), redis.call('xrange', 's', '-', '+'), redis.call('type', 's')}
redis.call('set', 'kept', 1) return redis.call('lpush', 'kept', 1)
return {redis.call('get', 'kept'), redis.pcall('lpush', 'kept', 1).err, select(2, pcall(redis.call, 'incr', 'h'))}
return redis.call('nosuch')
return redis.call('get')
return redis.call()
return redis.call('get', {})
return redis.call('eval', 'return 1', 0)
error('broken')
error({err = 'MY fault'})
return (
x = 1
return x
redis.call = nil
return {redis.sha1hex(''), redis.call('ping'), redis.call('echo', 'e')}
return {#redis.call('time'), redis.call('publish', 'c', 1)}
return {cjson.encode({1, 'a/b', {k = 1.5}, {}}), cjson.decode('{"a":[1,null]}').a[2] == cjson.null}
return (pcall(cjson.decode, '{'))
return {cmsgpack.pack({1, -200, 2^40, 0.5, 0.1, 'text', true, {k = {}}}, 7)}
return {cmsgpack.unpack(cmsgpack.pack({1, {2}}, 'x'))}
return {{cmsgpack.unpack_one('\1\2', 0)}, {cmsgpack.unpack_limit('\1\2\3', 2, 1)}, (pcall(cmsgpack.unpack, '\146\1'))}
return struct.pack('>bBhHiIlLT', -2, 200, -300, 60000, -7, 4e9, -2^40, 2^63, 5)
return struct.pack('<i3I10 x>f d', -2, 3, 0.1, 0.1)
return {struct.pack('!4bi2bdc2c0s!bh', 1, 2, 3, 4, 'abc', 'de', 'f', 5, 6), struct.size('!bdi3c5x'), struct.size('')}
return {struct.unpack('>bBhHi3I3l', struct.pack('>bBhHi3I3l', -2, 200, -300, 60000, -7, 2^23, -2^40))}
return {struct.unpack('dLc0s!4xf', struct.pack('dLc0s!4xf', 2, 3, 'abc', 'de', 7))}
return {{struct.unpack('<H', 'abc', 2)}, select(2, pcall(struct.unpack, 'c0', 'a'))}
return struct.unpack('Bc0', 'ab')
return {select(2, pcall(struct.unpack, 's', 'a')), select(2, pcall(struct.pack, '!3')), (pcall(struct.size, 's'))}
return {(pcall(struct.pack, 'c2', 'a')), (pcall(struct.pack, 'i')), (pcall(struct.unpack, 'b', 'a', 0))}
return struct.pack('i33', 1)
return struct.pack('q')
return struct.unpack('i', 'abc')
redis.call('mset', 'w2', 9, 'w1', 5) return redis.call('sort', 'l', 'by', 'w*', 'desc', 'get', 'w*', 'get', '#')
return {bit.band(12, 10), bit.tohex(255, -4), ('a,b'):gsub(',', ';'), table.concat({unpack({1, 2, 3}, 2)})}
return {loadstring('return ARGV[2]')(), coroutine.wrap(function() coroutine.yield(redis.call('get', 'a')) end)()}
#!lua flags=no-writes<newline>return redis.call('del', 'a')
#!lua flags=allow-oom,no-writes  flags=<newline>return redis.call('del', 'a')
#!lua flags=no-write<newline>return 1
#!lua name=no-writes<newline>return 1
#!luajit<newline>return 1
#!lua
local many = {} for i = 1, 7997 do many[i] = i end return redis.call('rpush', 'many', unpack(many))
redis.call('sadd', 'set', 'b', 'c', 'a', 'e', 'd') return redis.call('sort', 'set', 'by', 'none')
"""

ENDLESS = [
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "coroutine.wrap(function() while true do end end)()",
    "string.find(string.rep('a', 5000), '.-.-.-.-b')",
    "while true do redis.call('ping') end",
]
TOO_LARGE = [
    "local s = 'x' while true do pcall(function() s = s .. s end) end",
    "local t = {string.rep('x', 1e5)} for i = 1, 30 do t = {t, t} end return t",
    "local t = {} t[1] = t return t",
    "for i = 1, 16 do redis.call('setrange', 'large' .. i, 2^20 - 1, 'x') end",
]
REFUSED = [
    "return os", "return io", "return debug", "return require", "return load", "return dofile", "return loadfile",
    "return getfenv", "return setfenv", "return newproxy", "return print", "return string.dump()", "\x1bLuaQ",
    r"return loadstring('\27LuaQ')()", "setmetatable(_G, nil)", "getmetatable('').__index.rep = nil",
    "collectgarbage('stop')", "return unpack({}, -2^31, 2^31 - 1)", "cjson.encode_keep_buffer(true)",
    "return string.find('a', string.rep('a?', 2e5))", "return string.gfind('a', string.rep('a?', 2e5))",
    "local t = {1} for i = 1, 40 do t = {t, t} end return cjson.encode(t)",
    "local t = {string.rep('x', 1e4)} for i = 1, 14 do t = {t, t} end return cmsgpack.pack(t)",
    r"return cmsgpack.unpack('\221\255\255\255\255')", "local function f() return 1 + f() end f()",
    "return redis.call('keys', '*')", "return redis.call('flushall')", "return redis.call('select', 1)",
]


def connect(number):
    return redis.Redis(f"127.0.0.{1 + number % 3}", PORT, socket_timeout=60)


def raw_reply(port, *words):
    with socket.create_connection(("127.0.0.1", port), 60) as connection:
        connection.sendall(b"".join(redis.Connection().pack_command(*words)) + b"ECHO end\r\n")
        reply = b""
        while not reply.endswith(b"end\r\n"):
            reply += connection.recv(1 << 16) or b"closed, end\r\n"
        return reply


class Scripts(unittest.TestCase):
    def setUp(self):
        self.client, self.other = connect(0), connect(1)
        self.client.flushdb()

    def test_replies_are_those_of_redis(self):
        commands = [("EVAL", line.replace("<newline>", "\n"), 2, "a", "b", 1, "x")
                    for line in SAME_AS_REDIS.strip().split("\n")]
        commands += [("EVAL", "return 1", count) for count in (-1, 1, "x")]
        commands += [("EVALSHA", "0" * 40, 0), ("EVALSHA", "short", 0), ("EVAL_RO", "return redis.call('del', 'a')", 0),
                     ("EVAL_RO", "return redis.call('lrange', 'l', 0, -1)", 0), ("SCRIPT", "LOAD", "return ("),
                     ("SCRIPT", "LOAD", "return 1"), ("SCRIPT", "KILL"), ("SCRIPT", "FLUSH", "X"),
                     ("EVALSHA_RO", "E0E1F9FABFC9D4800C877A703B823AC0578FF8DB", 0), ("SCRIPT", "FLUSH"),
                     ("SCRIPT", "EXISTS", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "x")]
        if not redis.Redis(port=REDIS_PORT).info()["redis_version"].startswith("7.0."):
            commands = [command for command in commands if "'n', 0.1" not in command[1]]  # 7.2 writes fewer digits
        for command in commands:
            with self.subTest(command):
                self.assertEqual(raw_reply(PORT, *command), raw_reply(REDIS_PORT, *command))

    def test_a_loaded_script_reaches_every_node(self):
        sha = self.client.script_load("return redis.call('incr', KEYS[1])")
        self.assertEqual([connect(i).evalsha(sha, 1, "n") for i in range(3)], [1, 2, 3])
        self.other.script_flush()
        self.assertEqual([connect(i).script_exists(sha) for i in range(3)], [[False]] * 3)

    def test_locks_and_pipelines(self):
        with self.client.lock("lock", timeout=60) as lock:
            self.assertFalse(self.other.lock("lock").acquire(blocking=False))
            self.assertTrue(lock.extend(60) and lock.reacquire())
        self.assertEqual(self.other.exists("lock"), 0)
        double = self.client.register_script("return redis.call('incrby', 'n', redis.call('get', 'n'))")
        for transaction in (True, False):
            pipe = self.client.pipeline(transaction=transaction).set("n", 1)
            double(client=pipe)
            pipe.incr("n").execute_command("EVAL_RO", "return redis.call('get', 'n')", 1, "other").incr("n")
            self.assertEqual(pipe.execute(), [True, 2, 3, b"3", 4])

    def test_undeclared_keys_under_contention(self):
        # Each client declares one account and finds the other only by reading, so they lock in opposite orders.
        transfer = """local to = 'account' .. (redis.call('incr', KEYS[1] .. 'turn') + ARGV[1]) % 4
            redis.call('decr', KEYS[1]) redis.call('incr', to)
            redis.call('set', 'job' .. redis.call('incr', 'id'), 1)
            redis.call('set', 'stamp' .. table.concat(redis.call('time')) .. math.random(1e9), 1)"""
        audit = "local sum = 0 for i = 0, 3 do sum = sum + (redis.call('get', 'account' .. i) or 0) end return sum"

        def work(number):
            client = connect(number)
            for _ in range(ROUNDS):
                client.eval(transfer, 1, f"account{number % 4}", number)
                self.assertEqual(client.execute_command("EVAL_RO", audit, 0), 0)

        with ThreadPoolExecutor(6) as pool:
            list(pool.map(work, range(6)))
        self.assertCountEqual(self.client.keys("job*"), [b"job%d" % (i + 1) for i in range(6 * ROUNDS)])
        self.assertEqual(len(self.client.keys("stamp*")), 6 * ROUNDS)

    def test_many_keys_found_in_a_collection(self):
        names = [f"item{i}" for i in range(1000)]
        self.client.pipeline().rpush("index", *names).mset(dict.fromkeys(names, 2)).execute()
        drain = """local sum = 0
            while redis.call('llen', KEYS[1]) > 0 do
                sum = sum + (redis.call('getdel', redis.call('rpop', KEYS[1])) or 0)
            end
            return sum"""
        self.assertEqual(self.client.eval(drain, 1, "index"), 2000)
        self.assertEqual(self.other.dbsize(), 0)

    def test_a_message_is_sent_once_and_only_after_a_commit(self):
        with self.other.pubsub() as listener:
            listener.subscribe("news")
            listener.get_message(timeout=30)
            with self.assertRaises(redis.ResponseError):
                self.client.eval("redis.call('publish', 'news', 'never') while true do end", 0)
            self.client.eval("redis.call('publish', 'news', redis.call('incr', redis.call('incr', 'a')))", 0)
            self.client.publish("news", "end")
            self.assertEqual([listener.get_message(timeout=30)["data"] for _ in range(2)], [b"1", b"end"])

    def test_a_script_over_a_limit_applies_nothing(self):
        for script in ENDLESS + TOO_LARGE:
            with self.subTest(script), self.assertRaisesRegex(redis.ResponseError, r"more than.*applied: no"):
                self.client.eval("redis.call('set', KEYS[1], 1) " + script, 1, "a")
        with self.assertRaisesRegex(redis.ResponseError, "applied: no"):
            self.client.pipeline().set("b", 1).eval(ENDLESS[0], 1, "b").execute()
        self.assertEqual(self.other.dbsize(), 0)

    def test_the_sandbox(self):
        for script in REFUSED:
            with self.subTest(script), self.assertRaises(redis.ResponseError):
                self.client.eval(script, 0)
        self.assertEqual(self.client.eval("return bit.tohex(255, -2^31)", 0), b"000000FF")
        self.client.eval("rawset(_G, 'left', 1) rawset(string, 'rep', 1) table.insert(redis, 1)", 0)
        self.assertEqual(self.client.eval("return {#redis, string.rep('a', 2), rawget(_G, 'left')}", 0), [0, b"aa"])


unittest.main(argv=sys.argv[:1])
