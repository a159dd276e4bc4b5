"""The clients of mixed.py. Each takes step() after step() in its own thread, and has a check() for the end."""
import collections
import json
import os
import random
import shutil
import subprocess
import time

import redis

PORT, HOME, BUILD = int(os.environ["P"]), os.environ["T"], os.environ["B"]
NODES = (1, 2, 3, 4)
KVCTL = [f"{BUILD}/kvctl", "--cluster", f"{HOME}/c/cluster.json"]


def kvctl(*words, must=True):
    done = subprocess.run([*KVCTL, *map(str, words)], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0 or not must, (words, done.stderr)
    return done


class Keyspace:
    """Connections to all nodes that never resend a command."""

    def __init__(self, name):
        self.name = name
        self.connections = [redis.Connection(f"127.0.0.{node}", PORT, socket_timeout=30) for node in NODES]
        self.requests, self.failures = 0, 0

    def __call__(self, *commands):
        """The reply to the last command, or an exception, after which the commands may have been applied."""
        connection = random.choice(self.connections)
        self.requests += 1
        try:
            connection.send_command("SELECT", self.name)
            connection.read_response()
            connection.send_packed_command(connection.pack_commands(commands))
            reply = [connection.read_response() for _ in commands][-1]
            for part in reply if isinstance(reply, list) else ():
                if has_failed(part):
                    raise part
            return reply
        except redis.RedisError as error:
            connection.disconnect()
            self.failures += 1
            return error

    def check(self):
        text = f"{self.failures} of {self.requests} requests failed"
        assert self.failures < self.requests / 3, f"{self.name}: {text}"  # one node in four is dead at times
        return text


def has_failed(reply):
    return isinstance(reply, Exception)


class Sessions:
    """Sliding sessions. One is there until its deadline, and gone after it. Most are abandoned."""
    pause, LIFE, SLACK = 0.01, 15, 1

    def __init__(self):
        self.ask, self.open, self.count = Keyspace("default"), collections.deque(maxlen=1000), 0
        self.seen = collections.Counter()

    def write(self, name, *command):
        began = time.time()
        reply = self.ask(command)
        if not has_failed(reply) and reply != 0:
            self.open.append((name, began + self.LIFE - self.SLACK, time.time() + self.LIFE + self.SLACK))
        return reply

    def step(self):
        self.count += 1
        if len(self.open) < 500 or random.random() < 0.3:
            name = f"session:{self.count}"
            return self.write(name, "SET", name, name.ljust(1000), "EX", self.LIFE)
        self.open.rotate(random.randrange(len(self.open)))
        self.visit(*self.open.pop())

    def visit(self, name, lives_until, is_gone_from):
        began = time.time()
        value = self.ask(("GET", name))
        if has_failed(value):
            return
        if value is None:
            assert time.time() > lives_until, f"{name} is lost"
            self.seen["expired"] += 1
            return
        assert value.decode() == name.ljust(1000) and began < is_gone_from, f"{name} has outlived its deadline"
        self.seen["alive"] += 1
        assert self.write(name, "EXPIRE", name, self.LIFE) != 0 or time.time() > lives_until, f"{name} is lost"

    def check(self):
        for session in list(self.open):
            self.visit(*session)
        assert self.seen["alive"] > 0 and self.seen["expired"] > 0, self.seen
        return f"sessions: {dict(self.seen)}, {self.ask.check()}"


class Carts:
    """AP sets that are filled, read back a while later, and deleted."""
    pause, OPEN = 0.02, 200

    def __init__(self):
        kvctl("keyspace", "create", "carts", "--mode", "ap", "--sloppy", "--conflict", "set")
        self.ask, self.count, self.checked = Keyspace("carts"), 0, 0
        self.carts, self.deleted = collections.deque(), []

    def step(self):
        self.count += 1
        if self.count % 10 == 1:
            self.carts.append((f"cart:{self.count}", set()))
        name, members = random.choice(self.carts)
        if not has_failed(self.ask(("SADD", name, self.count))):
            members.add(b"%d" % self.count)
        if len(self.carts) > self.OPEN and self.is_whole(*self.carts[0]):
            self.carts[0][1].clear()
            if not has_failed(self.ask(("DEL", self.carts[0][0]))):
                self.deleted.append(self.carts.popleft()[0])

    def is_whole(self, name, members):
        """A sloppy read may lack a write for a while. A cart that never becomes whole stays first, for check()."""
        found = self.ask(("SMEMBERS", name))
        is_whole = not has_failed(found) and members <= set(found)
        self.checked += is_whole and len(members) > 0
        return is_whole

    def check(self):
        kvctl("repair", "carts", "--timeout", "2m")
        for name, members in self.carts:
            assert self.is_whole(name, members), f"{name} has lost members"
        assert self.checked > 0 and self.deleted, "no cart had members, or none was deleted"
        # DEL removes the members that its sloppy read saw, so under faults a few carts keep some.
        kept = sum(self.ask(("SCARD", name)) != 0 for name in self.deleted)
        text = f"{kept} of {len(self.deleted)} deleted ones have members"
        assert kept <= 1 + len(self.deleted) // 50, text
        return f"AP sets: {self.checked} were whole, {text}, {self.ask.check()}"


class Ledger:
    """Transfers across partitions. Each also counts itself, and writes its serial number for the feed to see."""
    pause, ACCOUNTS = 0.02, [f"account:{n}" for n in range(50)]

    def __init__(self):
        kvctl("keyspace", "create", "ledger", "--partition", "hash:4")
        kvctl("keyspace", "alter", "ledger", "--feed", "2m")
        self.ask, self.acknowledged = Keyspace("ledger"), set()

    def step(self):
        payer, payee = random.sample(self.ACCOUNTS, 2)
        amount, serial = random.randrange(1, 100), self.ask.requests
        transfer = ("DECRBY", payer, amount), ("INCRBY", payee, amount), ("INCR", "transfers")
        if not has_failed(self.ask(("MULTI",), *transfer, ("SET", "serial", serial), ("EXEC",))):
            self.acknowledged.add(serial)

    @classmethod
    def read(cls, keyspace):
        """Checks that the accounts add up, and returns all keys."""
        rows = [line.split("\t") for line in kvctl("--keyspace", keyspace, "export", "-").stdout.splitlines()]
        numbers = {key: int(value) for key, value in rows}
        assert sum(numbers.get(account, 0) for account in cls.ACCOUNTS) == 0, f"{keyspace} does not add up"
        return numbers

    def check(self):
        applied, acknowledged = self.read("ledger")["transfers"], len(self.acknowledged)
        assert 0 < acknowledged <= applied <= acknowledged + self.ask.failures, (acknowledged, applied)
        return f"ledger: {applied} transfers, {acknowledged} acknowledged, {self.ask.check()}"


class Feed:
    """A copy of the ledger, by a watcher that is restarted from its cursor."""
    pause = 1

    def __init__(self, ledger):
        self.ledger, self.copy, self.serials = ledger, {}, set()
        self.cursor = self.watch().stderr.split("--cursor ")[1].strip()

    def watch(self, *words):
        return kvctl("--keyspace", "ledger", "watch", "--no-wait", "-o", "json", *words, must=False)

    def step(self):
        done = self.watch("--cursor", self.cursor)
        assert done.returncode != 4, done.stderr  # the cursor has expired
        for event in map(json.loads, done.stdout.splitlines()):
            self.cursor = event["cursor"]
            if event["type"] == "put":
                key, value = event["key"], int(event["value"])
                assert key != "transfers" or value == self.copy.get(key, 0) + 1, f"the feed skips or repeats {event}"
                self.copy[key] = value
                if key == "serial":
                    assert value not in self.serials, f"transfer {value} was applied twice"
                    self.serials.add(value)

    def check(self):
        self.step()
        assert self.copy == Ledger.read("ledger"), "the copy from the feed differs"
        assert not (lost := self.ledger.acknowledged - self.serials), f"transfers are lost: {lost}"
        assert len(self.serials) == self.copy["transfers"], "a transfer was applied in part"
        return f"feed: the copy of {len(self.copy)} keys is equal"


class Backups:
    """A backup may fail under faults. One that does not is restored, and holds all transfers from before it."""
    pause = 20

    def __init__(self, ledger):
        self.ledger, self.tried, self.restored = ledger, 0, 0

    def step(self):
        self.tried += 1
        folder, acknowledged = f"{HOME}/backup", len(self.ledger.acknowledged)
        shutil.rmtree(folder, ignore_errors=True)
        if acknowledged == 0 or kvctl("backup", "create", folder, must=False).returncode != 0:
            return
        kvctl("backup", "verify", folder)
        if kvctl("backup", "restore", folder, "--keyspace", "ledger", "--as", "copy", "--discard", "copy",
                 must=False).returncode:
            return
        assert Ledger.read("copy")["transfers"] >= acknowledged, "the backup lacks transfers"
        self.restored += 1

    def check(self):
        assert self.restored >= self.tried // 2 > 0, (self.restored, self.tried)
        return f"backups: {self.restored} of {self.tried} were made and restored"
