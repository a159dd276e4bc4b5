"""Long commands on one list, through three nodes on 127.0.0.1 to 127.0.0.3. usage: long_commands.py PORT"""
import os
import sys
import time
import unittest

import redis

PORT = int(sys.argv[1])
ELEMENTS, BATCH = 4500000, 20000
SEARCHED = (4 << 20) - 1  # just under the most that a command may read
PIPELINED = 2 if os.environ.get("SANITIZED") else 5  # a sanitized node takes seconds over each search
CLIENTS = [redis.Redis(f"127.0.0.{node}", PORT, socket_timeout=120) for node in (1, 2, 3)]


class LongCommands(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        for _ in range(ELEMENTS // BATCH):
            CLIENTS[0].rpush("list", *[b"x" * 20] * BATCH)
        CLIENTS[0].rpush("large", *[b"x" * 1000000] * 10)

    def setUp(self):
        self.began = time.monotonic()

    def tearDown(self):
        self.assertEqual(CLIENTS[1].llen("list"), ELEMENTS)
        print(f"{self._testMethodName}: {time.monotonic() - self.began:.1f} s")

    def test_a_long_reply(self):
        self.assertEqual(len(CLIENTS[1].lrange("list", 0, 999999)), 1000000)

    def test_pipelines_of_searches(self):
        for client in CLIENTS:
            pipe = client.pipeline(transaction=False)
            for _ in range(PIPELINED):
                pipe.lpos("list", "y", maxlen=SEARCHED)
            self.assertEqual(pipe.execute(), [None] * PIPELINED)

    def test_a_pipeline_of_writes_that_search(self):
        pipe = CLIENTS[2].pipeline(transaction=False)
        for _ in range(PIPELINED):
            pipe.lrem("list", 0, "y")
        self.assertEqual(pipe.execute(), [0] * PIPELINED)

    def test_a_transaction_over_its_limit(self):
        pipe = CLIENTS[0].pipeline().lpop("list")
        for _ in range(1000):
            pipe.lpos("list", "y", maxlen=1000000)
        with self.assertRaisesRegex(redis.ResponseError, "processes more than.*applied: no"):
            pipe.execute()

    def test_transactions_that_compute_much_and_store_little(self):
        client = CLIENTS[0]
        client.rpush("{t}list", *[1] * 50000)
        client.geoadd("{t}places", [word for i in range(5000) for word in (0, 80, i)])
        client.pfadd("{t}sketch", "a")
        cases = [(60, ("RESTORE", "{t}expired", 1, client.dump("{t}list"), "ABSTTL")),
                 (250, ("GEORADIUS_RO", "{t}places", 0, 79, 110, "km")),
                 (35000, ("PFCOUNT", "{t}sketch")), (35000, ("PFMERGE", "{t}sketch")),
                 (300, ("DEL", "{t}new"), ("PFADD", "{t}new", *range(1600)))]
        for count, *commands in cases:
            pipe = client.pipeline().set("{t}written", 1)
            for command in commands * count:
                pipe.execute_command(*command)
            with self.subTest(commands[-1][0]), self.assertRaisesRegex(redis.ResponseError, "processes more than"):
                pipe.execute()
        self.assertEqual(client.exists("{t}written"), 0)

    def test_effects_over_the_limit(self):
        for command in (("COPY", "list", "{list}copy"), ("RENAME", "list", "a"), ("LPOP", "list", ELEMENTS),
                        ("SORT", "list", "ALPHA", "STORE", "{list}copy")):
            with self.subTest(command), self.assertRaisesRegex(redis.ResponseError, "more than.*applied: no"):
                CLIENTS[2].pipeline().execute_command(*command).execute()  # outside of MULTI most run in chunks
        self.assertEqual(CLIENTS[0].exists("{list}copy", "a"), 0)

    def test_a_reply_over_the_limit(self):
        with self.assertRaisesRegex(redis.ResponseError, "limit.output"):
            CLIENTS[1].execute_command("SORT_RO", "large", "BY", "none", *["GET", "#"] * 10)

    def test_endless_scripts(self):
        pipe = CLIENTS[0].pipeline(transaction=False)
        for _ in range(6):
            pipe.eval("redis.call('lpop', KEYS[1]) while true do end", 1, "list")
        for reply in pipe.execute(raise_on_error=False):
            self.assertRegex(str(reply), "more than.*applied: no")


unittest.main(argv=sys.argv[:1])
