"""Transactions through redis-py, against three nodes on 127.0.0.1 to 127.0.0.3. usage: multi.py PORT ROUNDS"""
import random
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Callable

import redis

PORT, ROUNDS = int(sys.argv[1]), int(sys.argv[2])
MEBIBYTE = 1 << 20


def connect(number: int) -> redis.Redis:
    return redis.Redis(f"127.0.0.{1 + number % 3}", PORT, socket_timeout=60)


class Transactions(unittest.TestCase):
    def setUp(self) -> None:
        self.client, self.other = connect(0), connect(1)
        self.client.flushdb()

    def commits_after(self, key: str, meanwhile: Callable[[], object]) -> bool:
        with self.client.pipeline() as pipe:
            pipe.watch(key)
            meanwhile()
            pipe.multi()
            try:
                return bool(pipe.incr("bar").execute())
            except redis.WatchError:
                return False

    def assert_refused(self, pipe: redis.client.Pipeline, why: str) -> None:
        with self.assertRaisesRegex(redis.ResponseError, why):
            pipe.execute()
        self.assertEqual(self.other.dbsize(), 0)

    def test_watch(self) -> None:
        other = self.other
        self.assertTrue(self.commits_after("foo", lambda: (other.delete("foo"), other.set("{foo}2", 1))))
        self.assertTrue(self.commits_after("foo", lambda: other.transaction(lambda pipe: None, "foo")))
        self.assertEqual(other.keys("foo"), [])
        self.assertFalse(self.commits_after("foo", lambda: (other.set("foo", 1), other.delete("foo"))))
        other.set("foo", 1)
        self.assertTrue(self.commits_after("foo", lambda: other.pipeline().get("foo").incr("a").execute()))
        self.assertFalse(self.commits_after("foo", lambda: other.mset({"foo": 1, "a": 1})))
        self.assertEqual(other.get("bar"), b"3")

    def test_a_bitfield_that_changes_nothing_aborts_no_watch(self) -> None:
        def change(*words):
            return lambda: self.other.execute_command("BITFIELD", "foo", *words)
        self.assertFalse(self.commits_after("foo", change("SET", "u8", 0, 200)))
        self.assertTrue(self.commits_after("foo", change("SET", "u8", 0, 200, "INCRBY", "u8", 0, 0)))
        self.assertTrue(self.commits_after("foo", change("OVERFLOW", "FAIL", "INCRBY", "u8", 0, 100)))
        self.assertFalse(self.commits_after("foo", change("SET", "u8", 8, 0)), "it grows")

    def test_thousands_of_probes_of_a_hyperloglog(self) -> None:
        self.client.pfadd("{t}seen", *range(5000))
        pipe = self.client.pipeline()
        for i in range(5000):
            pipe.copy("{t}seen", "{t}probe").pfadd("{t}probe", f"new-{i}").unlink("{t}probe")
        self.assertEqual(pipe.execute()[-3::2], [True, 1])

    def test_a_trim_releases_very_many_pending_entries(self) -> None:
        for _ in range(60):
            self.client.eval("for i = 1, 2000 do redis.call('xadd', KEYS[1], '*', 'f', 'v') end", 1, "events")
        self.client.xgroup_create("events", "stuck", 0)
        read = "return #redis.call('xreadgroup', 'group', 'stuck', ARGV[1], 'count', 5000, 'streams', KEYS[1], '>')"
        for i in range(24):
            self.client.eval(read, 1, "events", f"worker{i % 3}")
        self.assertEqual(self.client.execute_command("XTRIM", "events", "MAXLEN", 6000, "DELREF"), 114000)
        self.assertEqual(self.client.xpending("events", "stuck")["consumers"],
                         [{"name": b"worker1", "pending": 1000}, {"name": b"worker2", "pending": 5000}])
        self.assertEqual(self.client.xpending_range("events", "stuck", "-", "+", 10, "worker0"), [])

    def test_watch_notices_the_deadline_of_a_field(self) -> None:
        def lease(key: str, ms: int) -> None:
            self.other.hset(key, "state", "open")
            self.other.execute_command("HSETEX", key, "PX", ms, "FIELDS", 1, "lease", "me")

        def await_expiry(key: str) -> None:
            for _ in range(5000):
                if self.other.hget(key, "lease") is None:
                    return
                time.sleep(0.002)

        for key in "{bar}job", "job":  # in the partition of the write, and perhaps in another
            lease(key, 60000)
            self.assertTrue(self.commits_after(key, lambda: None))
            with self.client.pipeline() as pipe:
                lease(key, 200)
                pipe.watch(key)
                was_held = pipe.hexists(key, "lease")
                await_expiry(key)
                pipe.multi()
                if was_held:
                    self.assertRaises(redis.WatchError, pipe.incr("bar").execute)
            lease(key, 1)
            await_expiry(key)
            self.assertTrue(self.commits_after(key, lambda: None), "it had expired before the WATCH")

    def test_a_refused_watch_aborts_only_what_was_pipelined_behind_it(self) -> None:
        for keys in (["k" * 100000], [f"key{i}" for i in range(20001)]):
            with self.assertRaises(redis.ResponseError), self.client.pipeline() as pipe:
                pipe.watch(*keys)
            self.assertEqual(self.client.pipeline().set("foo", 1).execute(), [True])
        connection = redis.Connection("127.0.0.1", PORT)
        connection.send_packed_command([b"WATCH a\r\nSELECT other\r\nWATCH b\r\nMULTI\r\nEXEC\r\n"
                                        b"WATCH " + b" a" * 20001 + b"\r\nMULTI\r\nEXEC\r\n"])
        for error in (None, None, "one keyspace", None, "discarded", "more keys", None, "discarded"):
            if error is None:
                connection.read_response()
            else:
                self.assertRaisesRegex(redis.ResponseError, error, connection.read_response)

    def test_hot_keys_make_progress_and_keep_their_total(self) -> None:
        accounts = [f"account{i}" for i in range(10)]

        def transfer(number: int) -> None:
            client, draw = connect(number), random.Random(number)
            for _ in range(ROUNDS):
                source, target = draw.sample(accounts, 2)
                client.pipeline().decrby(source, number).incrby(target, number).execute()
            self.assertEqual(sum(int(balance or 0) for balance in client.mget(accounts)), 0)

        clients = min(100, 10 * ROUNDS)
        with ThreadPoolExecutor(clients) as pool:
            list(pool.map(transfer, range(clients)))

    def test_a_pipeline_keeps_its_order(self) -> None:
        pipe = self.client.pipeline(transaction=False)
        for i in range(20):
            pipe.set("foo", "old").mset({"foo": i, "bar": i}).append("foo", "+").rename("foo", "a").get("a")
        self.assertEqual(pipe.execute()[4::5], [b"%d+" % i for i in range(20)])

    def test_the_most_keys(self) -> None:
        keys = [f"key{i}" for i in range(20000)]
        self.assert_refused(self.client.pipeline().mset(dict.fromkeys(keys, 1)).incr("more"), "20001 keys")
        self.assertTrue(self.client.mset(dict.fromkeys(keys, 1)))
        self.assertEqual(self.other.delete("more", *keys), 20000)

    def test_the_most_bytes(self) -> None:
        for prefix in ("", "{tag}"):
            pipe = self.client.pipeline().setrange(f"{prefix}zeros", MEBIBYTE - 1, "x")
            for i in range(16):
                pipe.bitop("NOT", f"{prefix}{i}", f"{prefix}zeros")
            self.assert_refused(pipe, "writes more than 15 MiB")
        keys = [str(i) for i in range(16)]
        for key in keys:
            pipe.set(key, bytes(MEBIBYTE))
        self.assert_refused(pipe, "15 MiB")
        self.assert_refused(pipe.set("foo", 1).set("bar", bytes(8 * MEBIBYTE + 1)), "limit.value")
        for key in keys:
            self.client.setrange(key, MEBIBYTE - 1, "x")
        self.assertEqual([len(value) for value in self.other.mget(keys)], [MEBIBYTE] * 16)
        self.assertEqual(self.other.pipeline().delete(*keys).execute(), [16])

    def test_large_collections_across_partitions(self) -> None:
        client, size = self.client, 2000 * min(ROUNDS, 25)
        members = [b"%06d" % i for i in range(size)]
        client.pipeline().sadd("set", *members).rpush("list", *members).execute()
        client.zadd("ranks", {member: i for i, member in enumerate(members)})
        client.sadd("few", members[7], members[-1], "none")
        self.assertEqual(client.sinter("few", "set"), {members[7], members[-1]})
        self.assertEqual(client.sunionstore("all", "few", "set"), size + 1)
        self.assertEqual(client.lmove("list", "other", "RIGHT", "LEFT"), members[-1])
        self.assertTrue(client.rename("list", "renamed") and client.copy("ranks", "copied"))
        pipe = client.pipeline()
        for member in members[::7]:
            pipe.srem("all", member).zincrby("copied", size, member)
        replies = pipe.zpopmin("copied", 2).zrevrange("copied", 0, 0).lrange("renamed", 0, -1).scard("all").execute()
        self.assertEqual(replies[-4:], [[(members[1], 1), (members[2], 2)], members[::7][-1:], members[:-1],
                                        size + 1 - len(members[::7])])
        reads = self.other.pipeline().zrange("ranks", 0, -1).smembers("set").execute()
        self.assertEqual(reads, [members, set(members)])

    def test_concurrent_moves_lose_no_element(self) -> None:
        lists, elements = [f"list{i}" for i in range(4)], [b"%d" % i for i in range(400)]
        self.client.rpush(lists[0], *elements)

        def move(number: int) -> None:
            client, draw = connect(number), random.Random(number)
            for _ in range(5 * ROUNDS):
                client.lmove(draw.choice(lists), draw.choice(lists))
                pipe = client.pipeline()
                for key in lists:
                    pipe.lrange(key, 0, -1)
                self.assertCountEqual(sum(pipe.execute(), []), elements)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(move, range(4)))

    def test_refused_commands(self) -> None:
        pipe = self.client.pipeline()
        self.assert_refused(pipe.set("foo", 1).execute_command("SELECT", "other").set("bar", 1), "one keyspace")
        self.assert_refused(pipe.set("foo", 1).script_kill(), "SCRIPT is not allowed")
        self.assert_refused(pipe.set("foo", 1).execute_command("NOSUCH"), "unknown command")

    def test_a_vanished_client_blocks_nobody(self) -> None:
        for end in (b"", b"EXEC\r\n"):
            connection = redis.Connection("127.0.0.3", PORT)
            connection.send_packed_command([b"MULTI\r\nINCR foo\r\nINCR bar\r\n" + end])
            connection.disconnect()
            foo, bar = self.client.pipeline().incr("foo").incr("bar").execute()
            self.assertEqual(foo, bar)


unittest.main(argv=sys.argv[:1])
