"""Lua scripts, against three nodes on 127.0.0.1 to 127.0.0.3. usage: scripts.py PORT REDIS_PORT ROUNDS
The first two give a script 2 s, the third 200 ms. Valkey listens on 127.0.0.4, on the port of Redis."""
import json
import os
import random
import socket
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

import redis

PORT, REDIS_PORT, ROUNDS = map(int, sys.argv[1:4])
# ThreadSanitizer holds the watchdog's signal until the next call of libc, which an endless loop never makes.
IS_TSAN = os.environ.get("SANITIZED") == "thread"
if IS_TSAN:
    print("skipped: endless scripts and those that need full speed, under ThreadSanitizer")
needs_watchdog = unittest.skipIf(IS_TSAN, "nothing ends an endless script")
needs_full_speed = unittest.skipIf(IS_TSAN, "it runs for longer than a script may")

# Each runs with KEYS = a, b and ARGV = 1, x. The replies must be the same byte for byte.
SAME_AS_REDIS = r"""
return {KEYS, ARGV, 3.9, -3.9, true, false, 'x', nil, 5}
return
return {ok = 'fine'}
return {err = 'MY fault'}
return {redis.status_reply('a\nb'), redis.error_reply('oops'), redis.error_reply('-MY fault')}
return {{double = 1.5}, {map = {a = 1}}, {set = {b = true}}, {big_number = '123'}}
return {{big_number = 'abc'}, {big_number = ''}, {big_number = '1.5'}}
return {{big_number = ('1'):rep(2^16)}, {big_number = ('1'):rep(2^16 + 1)}}
return {redis.call('set', KEYS[1], 10), redis.call('incrby', 'a', ARGV[1]), redis.call('get', 'none') == false}
redis.call('set', 'n', 0.5) redis.call('set', 'm', 2^53) return redis.call('mget', 'n', 'm', 'none')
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
return {type(rawget(_G, 'cjson')), type(rawget(redis, 'setresp')), type(rawget(_G, 'none')), type(next(math))}
local n = 0 for _ in pairs(bit) do n = n + 1 end table.foreach(struct, function() n = n + 1 end) return n
local n = 0 for _ in next, coroutine do n = n + 1 end return {n, select(2, pairs(math)) == math}
return {(pcall(rawset, _G, 'left', 1)), (pcall(table.insert, math, 1)), #math, getmetatable('').__index == string}
local parts = {'return ', 1, ' + 2'} return load(function() return table.remove(parts, 1) end)()
return {load(function() return {} end) == nil, type(string.dump(function() end))}
return {{verbatim_string = {format = 'txt', string = 'a\nb'}}, {verbatim_string = {format = 1}, 2}}
redis.setresp(3) local v = redis.call('info', 'cluster').verbatim_string return {v.format, v.string:match('%w+:0')}
#!lua flags="no-writes"<newline>return redis.pcall('set', 'a', 1).err ~= nil
#!lua 'flags=no-writes,allow-oom'<newline>return 7
redis.call = nil
return {redis.sha1hex(''), redis.call('ping'), redis.call('echo', 'e')}
redis.log(redis.LOG_DEBUG, 'text') redis.set_repl(redis.REPL_ALL) return redis.replicate_commands()
math.randomseed(7) local first = math.random() math.randomseed(7) return first == math.random()
return redis.pcall('xread', 'noack', 'streams', 's', '0').err
return {redis.call('select', 0), redis.call('pubsub', 'numsub', 'c'), redis.call('info', 'cluster'):match('%w+:0')}
return {redis.acl_check_cmd('get', 'a'), redis.acl_check_cmd('config', 'set', 'save', '')}
return redis.acl_check_cmd('nosuch')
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
return {cjson.encode({id = 1, name = 'n', data = {}, opts = {delay = 0}}), cjson.encode({[1] = 1, [4] = true})}
return cjson.encode({0, -0.1, 1e14, 1e14 - 1, -2^53, 1 / 3, 1e300, cjson.null, '\0\1\8\9\10\12\13\31"\\/\127\255'})
return {cjson.encode({[1.5] = 1, [-1] = 2, x = 3}), cjson.encode({[1.7e12] = 1}), cjson.encode(nil)}
return cjson.encode({[11] = 1})
local j = cjson.new() j.encode_sparse_array(true) return {j.encode({[99] = 1}), (pcall(cjson.encode, {[99] = 1}))}
local j = cjson.new() j.encode_sparse_array('off', 0) return {j.encode({[12] = 1}), j.encode_sparse_array()}
local j = cjson.new() return {j.encode_max_depth(2), j.encode({{1}}), select(2, pcall(j.encode, {{{1}}}))}
local j = cjson.new() return {j.decode_max_depth(1), j.decode('[1]'), select(2, pcall(j.decode, '[[1]]'))}
local j = cjson.new() return {j.encode_number_precision(3), j.encode({1234, 1 / 3}), j.encode_keep_buffer('off')}
local j = cjson.new() return {j.encode_invalid_numbers('null'), j.encode({1 / 0, 0 / 0})}
local j = cjson.new() return {j.encode_invalid_numbers(true), j.encode({1 / 0, -1 / 0, 0 / 0})}
local j = cjson.new() j.decode_invalid_numbers(false) return {j.decode('-0.5'), select(2, pcall(j.decode, '0x1'))}
local j = cjson.new() j.decode_invalid_numbers(false) return select(2, pcall(j.decode, 'nan'))
return {select(2, pcall(cjson.encode_number_precision, 15)), select(2, pcall(cjson.encode_max_depth, 1, 2))}
return {redis.call('memory', 'usage', 'none'), redis.pcall('memory', 'usage', 'a', 'samples').err}
return cjson.encode({[true] = 1})
return cjson.encode({type})
return cjson.encode(1, 2)
return {(pcall(cjson.encode, 1 / 0)), (pcall(cjson.encode, 0 / 0)), (pcall(cjson.decode)), cjson.decode(12)}
local t = {} for i = 1, 40 do t[('k'):rep(40) .. i] = i end return cjson.encode(t)
local t = {} for i = 1, 999 do t = {t} end return cjson.encode(cjson.decode(cjson.encode(t)))
local t = {} for i = 1, 1000 do t = {t} end return cjson.encode(t)
return cjson.decode(('['):rep(1001))
local t = {} for i = 1, 3e5 do t[i] = 1 end return redis.sha1hex(cjson.encode(t))
local s = cjson.encode({(('x'):rep(1e3) .. '"'):rep(6e3)}) return {#s, #cjson.decode(s)[1]}
local s = cmsgpack.pack({(('x'):rep(1e3)):rep(6e3)}) return {#s, #cmsgpack.unpack(s)[1]}
local t = {1} for i = 1, 40 do t = {t, {k = i}} end return cmsgpack.pack(t)
local t, n = cmsgpack.unpack(('\145'):rep(3900) .. '\1'), 0 while t ~= 1 do t, n = t[1], n + 1 end return n
return cjson.encode(cmsgpack.unpack(('\129\161k'):rep(900) .. '\1'))
local t = {} for e = 0, 63 do for d = -1, 1 do t[#t + 1] = 2^e + d t[#t + 1] = d - 2^e end end return cmsgpack.pack(t)
local t = {} for e = 0, 52 do t[#t + 1] = cmsgpack.pack(2^e, -2^e - 1) end return {cmsgpack.unpack(table.concat(t))}
return {cjson.encode({cmsgpack.unpack(cmsgpack.pack(0.5, 0.1, false, nil, ''))}), cmsgpack.pack(1 / 0)}
return {(pcall(cmsgpack.unpack, '\193')), (pcall(cmsgpack.unpack, '\129\192\1')), (pcall(cmsgpack.unpack, '\219\1'))}
return {{unpack({1, 2, 3}, -1, 1)}, {unpack({1}, 2)}, select('#', unpack({}, 2^31 - 1, 2^31 - 1))}
return unpack({}, 0, 2^31 - 1)
local function f(...) return arg.n end return {f(1, 2), 'a\-b', math.mod(5, 3), tostring(2^53), 1e15 .. ''}
local function f() return (('a'):gsub('.', f)) end return {pcall(f)}
"""

# Each is the code of a library, after which its function f is called.
LIBRARIES = r"""
redis.register_function('f', function(keys, args) return {keys, args, redis.call('set', keys[1], 1)} end)
redis.register_function('f', function() error('broken') end)
redis.register_function('f', function() return KEYS end)
redis.register_function{function_name = 'f', flags = {'no-writes'}, callback = function() redis.call('del', 'a') end}
redis.register_function{function_name = 'f', flags = {'none'}, callback = function() end}
redis.register_function{function_name = 'f', callback = function() end, name = 1}
redis.register_function{function_name = 'f'}
redis.register_function{callback = 1}
redis.register_function('f')
redis.register_function('f', 1)
redis.register_function('f', function() end, 1)
return (
"""

# Pieces of JSON, good and bad, to be joined at random.
JSON_PIECES = r"""{ } [ ] [ ] : , , "k": "k": "a" "" 1 -0.5e3 0x1F +1 - 1e 01 true false null nul Inf nan x " \ "\q"
"\n\/\"" "\u00e9\u20AC\u0000" "\ud83d\ude00" "\ud83d" "\ude00" "\u12" "é" {"a":[1,{"b":null}],"c":2}""".split()
JSON_PIECES += [" ", "\n", "\0"]
SIZED_VALUES = """local n, list, map = tonumber(ARGV[1]), {}, {}
    for i = 1, n do list[i], map[-i] = i, true end
    local packed = cmsgpack.pack(('x'):rep(n), list, map)
    local text, list, map = cmsgpack.unpack(packed)
    return {redis.sha1hex(packed), #text, #list, map[-n]}"""

ENDLESS = [
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "coroutine.wrap(function() while true do end end)()",
    "string.find(string.rep('a', 5000), '.-.-.-.-b')",
    "while true do redis.call('ping') end",
    "table.insert({}, -2^31 + 1, 1)",
    "local s = '[' .. ('1.5,'):rep(1e5) .. '1]' while true do cjson.decode(s) end",
]
TOO_LARGE = [
    "local s = 'x' while true do pcall(function() s = s .. s end) end",
    "local t = {string.rep('x', 1e5)} for i = 1, 30 do t = {t, t} end return t",
    "local t = {} t[1] = t return t",
    "local t = {string.rep('x', 1e4)} for i = 1, 40 do t = {t, t} end pcall(cjson.encode, t)",
    "local t = {string.rep('x', 1e4)} for i = 1, 14 do t = {t, t} end pcall(cmsgpack.pack, t)",
    r"pcall(cmsgpack.unpack, '\221\0\32\0\0' .. ('\145\144'):rep(2^21))",
    "local t, s = {}, ('x'):rep(1e5) for i = 1, 1e3 do t[i] = s end pcall(struct.pack, ('s'):rep(1e3), unpack(t))",
    "local s = ('x'):rep(1e5) coroutine.resume(coroutine.create(function() s:gsub('.', function() return s end) end))",
    "for i = 1, 16 do redis.call('set', 'large' .. i, string.rep('x', 2^20)) end",
]
REFUSED = [
    "os.exit()", "return io", "return debug", "return require", "return dofile", "return loadfile",
    "return getfenv", "return setfenv", "return newproxy", "return print",
    "assert(loadstring(string.dump(function() end)))", "rawset(string, 'rep', 1)", "table.insert(redis, 1)",
    "local code = {string.dump(function() end)} assert(load(function() return table.remove(code) end))",
    "rawset(_G, 'left', 1)", "rawset(getmetatable(''), '__index', {})", "select(2, pairs(string)).rep = nil",
    "for _, library in pairs(_G) do if library == string then library.rep = nil end end",
    "setmetatable(_G, nil)", "getmetatable('').__index.rep = nil",
    "collectgarbage('stop')", "return unpack({}, -2^31, 2^31 - 1)",
    "return string.find('a', string.rep('a?', 2e5))", "return string.gfind('a', string.rep('a?', 2e5))",
    "return unpack({}, 0 / 0)", "return unpack({}, -2^31)", "return unpack({}, 1, 2^53)", "return unpack()",
    "local t = {} t[1] = t return cjson.encode(t)", r"return cmsgpack.unpack(('\145'):rep(1e5))",
    r"return cmsgpack.unpack(('\129\1'):rep(1e5))", r"return cmsgpack.unpack(('\1'):rep(1e4))",
    r"return cmsgpack.unpack_limit('\1', 1, 2^53)", "return struct.unpack('b', 'a', 2^53)",
    "return struct.pack('c99999999999', '')", "return ('x'):rep(1e4):byte(1, -1)", "return ('%999d'):format(1)",
    "return assert(loadstring(('('):rep(1e5)))", "local function f() coroutine.wrap(f)() end f()",
    "return jit", "return ffi", "return 1LL",
    r"return cmsgpack.unpack('\221\255\255\255\255')", "local function f() return 1 + f() end f()",
    "return redis.call('config', 'get', 'save')", "return redis.call('script', 'flush')",
    "return redis.call('select', 1)", "redis.register_function('f', function() end)",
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
        self.client, self.other, self.hasty = connect(0), connect(1), connect(2)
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
        if IS_TSAN:  # the deepest recursion runs for longer than a script may
            commands = [command for command in commands if "rep(3900)" not in command[1]]
        for command in commands:
            with self.subTest(command):
                self.assertEqual(raw_reply(PORT, *command), raw_reply(REDIS_PORT, *command))

    def test_functions_answer_as_in_redis(self):
        for code in LIBRARIES.strip().split("\n"):
            for command in (("FUNCTION", "FLUSH"), ("FUNCTION", "LOAD", f"#!lua name=lib\n{code}"),
                            ("FCALL", "f", 1, "a", "x"), ("FCALL_RO", "f", 0)):
                with self.subTest((code, command)):
                    self.assertEqual(raw_reply(PORT, *command), raw_reply(REDIS_PORT, *command))

    def test_the_environment_is_that_of_valkey(self):
        listing = """local all = {}
            for name, value in pairs(_G) do
                all[#all + 1] = name .. ' ' .. type(value)
                for field, inner in pairs(type(value) == 'table' and name ~= '_G' and value or {}) do
                    all[#all + 1] = name .. '.' .. field .. ' ' .. type(inner)
                end
            end
            return all"""
        ours, theirs = ({line.decode() for line in server.eval(listing, 0)}
                        for server in (self.client, redis.Redis("127.0.0.4", REDIS_PORT)))
        internal = {"__redis__err__handler", "__server__err__handler", "cmsgpack._COPYRIGHT", "cmsgpack._DESCRIPTION"}
        of_valkey = {f"{library}.{name}" for library in ("redis", "server")
                     for name in ("SERVER_NAME", "VALKEY_VERSION", "VALKEY_VERSION_NUM")}  # kvd reports Redis 7.4.0
        self.assertEqual({line.split()[0] for line in theirs - ours}, internal | of_valkey)
        self.assertEqual(self.client.eval("return type(os.clock())", 0), b"number")
        self.assertEqual(ours - theirs, {"redis.register_function function", "server.register_function function"})

    def test_a_library_name_may_be_quoted(self):
        for option in 'name="lib"', "name='lib'", '"name=lib"':
            code = f"#!lua {option}\nredis.register_function('f', function() end)"
            for command in ("FUNCTION", "FLUSH"), ("FUNCTION", "LOAD", code), ("FCALL", "f", 0):
                self.assertEqual(raw_reply(PORT, *command), raw_reply(REDIS_PORT, *command))

    def test_the_settings_of_cjson_end_with_the_script(self):
        self.assertEqual(self.client.eval("cjson.encode_number_precision(2) return cjson.encode(1 / 3)", 0), b"0.33")
        self.assertEqual(self.client.eval("return cjson.encode_number_precision()", 0), 14)

    def test_memory_usage_is_the_same_in_scripts_and_transactions(self):
        self.client.set("string", "x" * 100)
        self.client.rpush("list", *range(500))
        sizes = [self.client.memory_usage(key) for key in ("string", "list", "none")]
        together = self.client.pipeline().set("other", 1)
        for key in "string", "list", "none":
            together.memory_usage(key, samples=5)
        self.assertEqual(together.execute()[1:], sizes)
        script = "return {redis.call('memory', 'usage', 'string'), redis.call('MEMORY', 'USAGE', 'list')}"
        self.assertEqual(self.client.eval(script, 0), sizes[:2])

    def test_libraries_travel_between_kvd_and_redis(self):
        real = redis.Redis(port=REDIS_PORT)
        code = "#!lua name=%s\nredis.register_function('%s', function() return '" + "compressible " * 20 + "' end)"
        for server, name in (self.client, "ours"), (real, "theirs"):
            server.function_flush()
            server.function_load(code % (name, name))
        ours, theirs = self.client.function_dump(), real.function_dump()
        self.assertTrue(real.function_restore(ours) and self.other.function_restore(theirs))
        self.assertEqual(self.client.fcall("theirs", 0), real.fcall("ours", 0))
        self.assertRaisesRegex(redis.ResponseError, "already exists", self.client.function_restore, theirs)
        self.assertRaisesRegex(redis.ResponseError, "checksum", self.client.function_restore, theirs[:-1], "FLUSH")
        self.assertEqual(len(self.client.function_list()), 2)
        self.assertTrue(self.client.function_restore(theirs, "FLUSH"))
        self.assertRaisesRegex(redis.ResponseError, "not found", self.other.fcall, "ours", 0)

    def test_a_function_sees_nothing_of_an_earlier_call(self):
        self.client.function_load("#!lua name=state\nlocal n, seen = 0, pcall(function() return ARGV end) "
                                  "redis.register_function('count', function() n = n + 1 return {n, seen} end)", True)
        for _ in range(2):
            self.client.eval("return 1", 0, "secret")
            self.assertEqual(self.client.fcall("count", 0), [1, None])

    def test_a_library_is_held_to_the_limits_of_a_script(self):
        for code, error in [("redis.call('set', 'a', 1)", "cannot call commands"),
                            ("for i = 1, 2e4 do redis.register_function('f' .. i, type) end", "10,000 functions"),
                            ("redis.register_function('a-b', type)", "can only contain"),
                            ("redis.register_function('f', type) redis.register_function('F', type)", "exists")]:
            self.assertRaisesRegex(redis.ResponseError, error, self.client.function_load, "#!lua name=bad\n" + code)
        if not IS_TSAN:
            self.assertRaisesRegex(redis.ResponseError, "ran for more", self.hasty.function_load,
                                   "#!lua name=bad\nwhile true do end")
        self.assertEqual(self.client.function_list("bad"), [])

    def test_a_script_counts_the_subscribers_of_all_nodes(self):
        with self.other.pubsub() as first, self.hasty.pubsub() as second:
            for listener in first, second:
                listener.subscribe("room")
                listener.get_message(timeout=30)
            script = """return {redis.call('incr', KEYS[1]), redis.call('pubsub', 'numsub', 'room', 'empty'),
                                redis.call('pubsub', 'channels', 'ro*')}"""
            for number in range(3):
                self.assertEqual(connect(number).eval(script, 1, "n"),
                                 [number + 1, [b"room", 2, b"empty", 0], [b"room"]])

    def test_nan_has_no_sign(self):
        reply = raw_reply(PORT, "EVAL", "return {{double = 0 / 0}, {double = -(0 / 0)}}", 0)
        self.assertEqual(reply, b"*2\r\n$3\r\nnan\r\n$3\r\nnan\r\n$3\r\nend\r\n")

    def test_codecs_agree_with_redis(self):
        draw, real = random.Random(1), redis.Redis(port=REDIS_PORT)
        texts = ["".join(draw.choices(JSON_PIECES, k=draw.randint(0, 5))) for _ in range(3000)]
        recode = """local out = {}
            for i, text in ipairs(ARGV) do
                local ok, value = pcall(cjson.decode, text)
                local is_finite, again = pcall(cjson.encode, value)
                out[i] = not ok and value or is_finite and again or 'not finite'
            end
            return out"""
        for text, ours, theirs in zip(texts, self.client.eval(recode, 0, *texts), real.eval(recode, 0, *texts)):
            self.assertEqual(ours, theirs, text)
        for size in (0, 15, 16, 31, 32, 255, 256, 65535, 65536):
            self.assertEqual(self.client.eval(SIZED_VALUES, 0, size), real.eval(SIZED_VALUES, 0, size))

    def test_unpack_of_a_sparse_table_with_a_huge_length(self):
        keys = [3 << e for e in range(29)] + [(3 << 29) - (3 << e) for e in range(28)]  # where Lua looks for the end
        table = "local t = {1, 1, " + ", ".join(f"[{key}] = 1" for key in keys) + "} "
        self.assertGreater(self.client.eval(table + "return #t", 0), 2**30)
        with self.assertRaisesRegex(redis.ResponseError, "too many results to unpack"):
            self.client.eval(table + "return unpack(t, 1 - 2^30)", 0)

    @needs_full_speed
    def test_similar_strings(self):
        jobs = [json.dumps({"id": 100000 + i, "type": "mail", "body": "x" * 286}) for i in range(15000)]
        for at in range(0, len(jobs), 1000):
            self.client.rpush("jobs", *jobs[at:at + 1000])
        # With a declared key it would run at that key's leader, which may be the hasty node.
        self.assertEqual(self.client.eval("return #redis.call('lrange', 'jobs', 0, -1)", 0), len(jobs))
        script = "local t, s = {}, ('x'):rep(300) for i = 1e5, 15e4 do t[#t + 1] = i .. s end return #t"
        self.assertEqual(self.client.eval(script, 0), 50001)

    def test_equal_long_strings_stay_equal_while_garbage_is_collected(self):
        script = """local kept, wrong = {}, 0
            for i = 1, 5e4 do
                local n = i * 7 % 501
                local text = ('x'):rep(20 + n % 150) .. n
                if kept[n] and (kept[n] ~= text or tonumber(kept[n]:match('%d+')) ~= n) then wrong = wrong + 1 end
                kept[n] = i % 3 == 0 and text or nil
            end
            return wrong"""
        self.assertEqual(self.client.eval(script, 0), 0)

    @needs_full_speed
    def test_garbage_does_not_count_as_memory(self):
        script = """local kept, piece = {}, ('x'):rep(1e5)
            for i = 1, 450 do kept[i] = piece .. i end
            for i = 1, 600 do local dropped = i .. piece end
            return #kept"""
        self.assertEqual(self.client.eval(script, 0), 450)

    def test_the_time_limit_covers_all_runs(self):
        self.client.mset({f"n{i}": f"n{i + 1}" for i in range(300)})
        follow = "for i = 1, ARGV[1] do end local k = 'n0' while k do k = redis.call('get', k) end"
        with self.assertRaisesRegex(redis.ResponseError, r"200 ms \(limit.script_time\) in \d+ runs \(applied: no"):
            self.hasty.eval("redis.call('set', 'a', 1) " + follow, 0, 10**6)
        self.assertEqual(self.other.exists("a"), 0)

    @needs_watchdog
    def test_a_run_that_a_miss_makes_endless_leaves_time_for_the_next(self):
        self.client.set("step", 2)
        script = "local step, n = redis.call('get', 'step') or 0, 0 while n < 10 do n = n + step end return n"
        self.assertEqual(self.hasty.eval(script, 0), 10)

    def test_a_loaded_script_reaches_every_node(self):
        sha = self.client.script_load("return redis.call('incr', KEYS[1])")
        self.assertEqual([connect(i).evalsha(sha, 1, "n") for i in range(3)], [1, 2, 3])
        self.other.script_flush()
        self.assertEqual([connect(i).script_exists(sha) for i in range(3)], [[False]] * 3)

    def test_many_keys_are_scanned_and_flushed(self):
        long_key, n = "k" * 600, 500 if IS_TSAN else 5000
        self.client.mset({long_key: 1, **{f"k{i}": i for i in range(n)}, **{f"other{i}": i for i in range(n)}})
        sweep = """local cursor, count = '0', 0
                   repeat
                     local page = redis.call('scan', cursor, 'match', 'k*')
                     cursor = page[1]
                     for _, key in ipairs(page[2]) do count = count + redis.call('del', key) end
                   until cursor == '0'
                   return {count, redis.call('dbsize')}"""
        self.assertEqual(self.client.eval(sweep, 0), [n + 1, n])
        replies = self.other.pipeline().set(long_key, 1).keys("k*").flushdb().set("a", 1).keys().execute()
        self.assertEqual(replies, [True, [long_key.encode()], True, True, [b"a"]])
        self.assertEqual(self.client.dbsize(), 1)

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
            for ending in ["local t = {} t[1] = t return t"] + ([] if IS_TSAN else ["while true do end"]):
                with self.assertRaisesRegex(redis.ResponseError, "applied: no"):
                    self.hasty.eval("redis.call('publish', 'news', 'never') " + ending, 0)
            self.client.eval("redis.call('publish', 'news', redis.call('incr', redis.call('incr', 'a')))", 0)
            self.client.publish("news", "end")
            self.assertEqual([listener.get_message(timeout=30)["data"] for _ in range(2)], [b"1", b"end"])

    def assert_nothing_is_applied(self, scripts, client, *keys):
        for script in scripts:
            with self.subTest(script), self.assertRaisesRegex(redis.ResponseError, r"more than.*applied: no"):
                client.eval("redis.call('set', KEYS[1], 1) " + script, len(keys), *keys)
        self.assertEqual(self.other.dbsize(), 0)

    def test_a_script_over_a_limit_of_size_applies_nothing(self):
        self.assert_nothing_is_applied(TOO_LARGE, self.client, "a")

    @needs_watchdog
    def test_a_script_over_the_time_limit_applies_nothing(self):
        # With keys in two partitions, the limit of the client's node applies, and not that of a leader.
        with self.assertRaisesRegex(redis.ResponseError, "applied: no"):
            self.hasty.pipeline().set("b", 1).eval(ENDLESS[0], 1, "a").execute()
        self.assert_nothing_is_applied(ENDLESS, self.hasty, "a", "b")

    def test_the_sandbox(self):
        for script in REFUSED:
            with self.subTest(script), self.assertRaises(redis.ResponseError):
                self.client.eval(script, 0)
        self.assertRaisesRegex(redis.ResponseError, "bytecode is not accepted", self.client.eval, "\x1bLuaQ", 0)
        self.assertEqual(self.client.eval(r"return select(2, loadstring('\27LuaQ'))", 0), b"bytecode is not accepted")
        self.assertEqual(self.client.eval("return bit.tohex(255, -2^31)", 0), b"000000FF")
        self.assertEqual(self.client.eval("return {#redis, string.rep('a', 2), rawget(_G, 'left')}", 0), [0, b"aa"])


unittest.main(argv=sys.argv[:1])
