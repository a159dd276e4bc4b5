"""The rows of a database, and those who are told of their changes: a tracking cache, a feed, and notifications."""
import base64
import collections
import contextlib
import re
import socket
import threading

import http_lib
from cross_path_clients import Connection, Outage, Wrong, counts, keyspace_of, parse
from resp_lib import command as encode

PATIENCE_SECONDS = 20  # for what is sent a moment after a write
LARGE = b"large"  # begins the names of sets that are only counted
STREAM_DUMPS = (b"\x0f", b"\x13", b"\x15")
TIMED_HASH_DUMP = b"\x16"


def eventually(oracle, difference):
    """Waits until difference() finds none."""
    try:
        http_lib.until(oracle, lambda: not difference(), PATIENCE_SECONDS)
    except AssertionError:
        raise Wrong(oracle, difference()) from None


def values(connection, keys):
    """Each key's serialized value and deadline."""
    replies = connection.pipeline([[name, key] for key in keys
                                   for name in ("SCARD" if key.startswith(LARGE) else "DUMP", "PEXPIRETIME")])
    return dict(zip(keys, zip(replies[::2], replies[1::2])))


def timed_fields(connection, key):
    """A generated deadline is either in the year 2100, or a multiple of 10^8 s from when it was set."""
    names = sorted(connection.ask("HKEYS", key))
    fields = ["FIELDS", len(names), *names]
    found, deadlines, left = connection.pipeline([["HMGET", key, *names], ["HEXPIRETIME", key, *fields],
                                                  ["HTTL", key, *fields]])
    return names, found, [at if at < 0 or at >= 4102444800 else round(ttl, -7) for at, ttl in zip(deadlines, left)]


def rows(connection):
    """All values, in a form that does not depend on when they were written."""
    found = {}
    for key, (dump, deadline_ms) in values(connection, connection.ask("KEYS", "*")).items():
        if isinstance(dump, bytes) and dump.startswith(STREAM_DUMPS):
            dump = connection.pipeline([["XRANGE", key, "-", "+"], ["XINFO", "GROUPS", key]])
        if isinstance(dump, bytes) and dump.startswith(TIMED_HASH_DUMP):
            dump = timed_fields(connection, key)
        found[key] = dump, deadline_ms
    return found


def rows_difference(got, want):
    for key in sorted(got.keys() | want.keys()):
        ours, theirs = got.get(key, (None, -2)), want.get(key, (None, -2))
        if ours[0] != theirs[0] or abs(ours[1] - theirs[1]) > 600000:
            return f"{key!r} is {ours!r:.200}, not {theirs!r:.200}"
    return None


class Cache:
    """Keeps what it has read until it is invalidated. Its connection also writes."""

    def __init__(self, node, database):
        self.connection, self.entries = Connection(node, database), {}
        self.connection.on_push = self.invalidate
        self.connection.ask("CLIENT", "TRACKING", "ON")

    def invalidate(self, push):
        counts["invalidations"] += push[1] is not None
        for key in list(self.entries) if push[1] is None else push[1]:
            self.entries.pop(key, None)

    def fill(self, keys):
        """An entry that is invalidated while it is being read is not kept."""
        missing = [key for key in keys if key not in self.entries]
        self.entries.update(dict.fromkeys(missing))
        self.entries.update({key: value for key, value in values(self.connection, missing).items()
                             if key in self.entries})

    def check(self, reader):
        def difference():
            self.connection.ask("PING")
            stale = [key for key, value in self.entries.items() if value != current[key]]
            return stale and f"no invalidation comes for {stale}"

        current = values(reader, list(self.entries))
        eventually("tracking", difference)


class Feed:
    """A copy of a keyspace, which is empty at the start, built from its feed."""

    def __init__(self, node, database):
        self.node, self.keyspace, self.copy = node, keyspace_of(database), {}
        self.socket = http_lib.WebSocket(node)
        if (first := self.socket.ask(op="watch", keyspace=self.keyspace))["status"] != 200:
            raise Outage(first)
        self.lock = threading.Lock()
        self.reader = threading.Thread(target=self.follow)
        self.reader.start()

    @staticmethod
    def row(item):
        key = item["key"].encode() if "key" in item else base64.b64decode(item["key_base64"])
        return key, [item.get(name) for name in ("version", "expire_ms", "value", "value_base64")]

    def follow(self):
        try:
            while "type" in (event := self.socket.receive()):
                key, row = self.row(event)
                with self.lock:
                    counts["feed events"] += 1
                    self.copy[key] = row
                    if event["type"] != "put":
                        del self.copy[key]
        except (OSError, ValueError):
            pass  # closed; check() finds what is missing

    def check(self):
        def agrees(copy, row):
            """The event of a string over 16,320 bytes may lack the value."""
            size = row and len(row[2].encode() if row[2] else base64.b64decode(row[3] or ""))
            return copy == row or (size and size > 16320 and copy == row[:2] + [None, None])

        def difference():
            with self.lock:
                return next((f"the copy has {key!r} as {self.copy.get(key)!r:.200}, not {want.get(key)!r:.200}"
                             for key in self.copy.keys() | want.keys()
                             if not agrees(self.copy.get(key), want.get(key))), None)

        want, cursor, client = {}, "", http_lib.Client(self.node)
        while cursor is not None:
            page = client("GET", f"/v1/kv/{self.keyspace}?limit=10000" + (cursor and f"&cursor={cursor}"), want=None)
            if page.status != 200:
                raise Outage(page.body)
            want.update(map(self.row, page.json["items"]))
            cursor = page.json["cursor"]
        client.connection.close()
        eventually("feed", difference)

    def close(self):
        with contextlib.suppress(OSError):
            self.socket.sock.shutdown(socket.SHUT_RDWR)
        self.reader.join()
        self.socket.file.close()
        self.socket.sock.close()


class Listener:
    def __init__(self, node, database):
        self.connection, self.events = Connection(node, database), collections.defaultdict(list)
        self.connection.socket.sendall(encode("PSUBSCRIBE", f"__keyspace@{database}__:*"))
        parse(self.connection.file)
        self.connection.on_push = lambda push: self.events[push[2].split(b":", 1)[1]].append(push[3].decode())

    def poll(self):
        self.connection.ask("PING")
        return self.events


class Notifications:
    """Compares the events of each key with those of Valkey, which is sent the commands that succeed."""
    REDIS = 9
    LAST = ["set", "setrange", "append", "setbit", "del"]

    def __init__(self, node, database):
        self.redis = Connection(self.REDIS, database)
        self.redis.ask("FLUSHALL")
        self.ours, self.theirs = Listener(node, database), Listener(self.REDIS, database)
        self.wanted = collections.defaultdict(list)  # of a key: event, whether it may be missing, what caused it

    def expect(self, command, path):
        before = values(self.redis, command.keys)
        self.redis.ask(*command.words)
        after = values(self.redis, command.keys)
        for key, events in self.theirs.poll().items():
            is_unchanged = key in before and before[key] == after[key]  # kvd need not report such a write
            self.wanted[key] += [(event, is_unchanged, f"{command} ({path})") for event in events]
        self.theirs.events.clear()
        if re.search(rb"EXPIRE \S+ (-1|0)\b|EXPIREAT \S+ 1\b|XAT 1\b", b" ".join(command.words)):
            for key in command.keys:  # to Valkey a deadline in the past is `expired`
                self.wanted[key] += [(event, True, f"{command} ({path})") for event in ("set", "expire", "del")]

    def check(self, writer, keys):
        """Deletes the keys. Those of one key are in order, so LAST ends them."""
        keys = {*keys, *self.wanted, *self.ours.poll()}
        writer.pipeline([words for key in keys for words in (
            ["SET", key, 1], ["SETRANGE", key, 0, 2], ["APPEND", key, 3], ["SETBIT", key, 0, 1], ["DEL", key])])
        eventually("notifications", lambda: [key for key in keys if self.ours.poll()[key][-5:] != self.LAST])
        for key in keys:
            self.compare(key, self.ours.events[key][:-5], self.wanted[key])

    def compare(self, key, got, wanted):
        places = {0}  # how many of `got` the wanted events so far can account for
        for event, may_be_missing, cause in wanted:
            further = {at + 1 for at in places if got[at:at + 1] == [event]} | (places if may_be_missing else set())
            if not further:
                at = max(places)
                raise Wrong("notifications", f"{key!r} gets {got[at:at + 3]} after {got[max(0, at - 3):at]}, "
                                             f"where Redis sends '{event}' for {cause}")
            places = further
        if len(got) not in places:
            raise Wrong("notifications", f"{key!r} ends with {got[max(places):]}, which Redis does not send")
        counts["notifications"] += len(got)

    def close(self):
        for connection in self.redis, self.ours.connection, self.theirs.connection:
            connection.close()
