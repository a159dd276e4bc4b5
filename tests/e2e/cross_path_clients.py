"""Every path from a client to the data: an entrance, a wrapper of that entrance, and perhaps a script inside it.

A path takes a list of commands and returns their replies. It raises Failed if it says that nothing was applied, and
Outage if the cluster could not serve it in time.
"""
import base64
import collections
import functools
import io
import json
import os
import random
import re
import socket
import subprocess

import http_lib
from http_lib import PORT
from resp_lib import command as encode

B, T = os.environ["B"], os.environ["T"]
HELPER = os.environ.get("CROSS_PATH_HELPER", f"{B}/cross_path_helper")
NODES = (1, 2, 3)
OUTAGES = (b"UNCERTAIN", b"NOLEADER", b"NOQUORUM", b"TRYAGAIN", b"BUSY", b"CLUSTERDOWN", b"LOADING", b"MOVED")
UNSEEN = object()  # in place of a reply that the path does not show
counts = collections.Counter()  # of what was exercised


class Failed(Exception):
    pass


class Outage(Exception):
    def __init__(self, text, may_have_applied=True):
        super().__init__(text)
        self.may_have_applied = may_have_applied


class Wrong(Exception):
    """An oracle does not hold. The arguments are its name and the details."""


class Error(bytes):
    """An error reply; empty if the path does not show its text."""


class Push(list):
    pass


class Command(collections.namedtuple("Command", "words keys traits")):
    @classmethod
    def on_key(cls, *words, traits=("writes", "lua")):
        words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        return cls(words, words[1:2], frozenset(traits))

    def __str__(self):
        shown = (repr(word if len(word) < 40 else word[:20] + b"..")[2:-1] or "''" for word in self.words[:14])
        return " ".join(shown) + " .." * (len(self.words) > 14)


def parse(file):
    """The next RESP2 or RESP3 value. Maps are flat lists, and doubles stay text."""
    line = file.readline()
    if not line.endswith(b"\r\n"):
        raise EOFError("the stream ends before a reply does")
    kind, text = chr(line[0]), line[1:-2]
    if kind in "+,(":
        return text
    if kind == "-":
        return Error(text)
    if kind in ":#":
        return int(text) if kind == ":" else int(text == b"t")
    if kind == "_" or (size := int(text)) < 0:
        return None
    if kind in "$=":
        return file.read(size + 2)[4 * (kind == "="):-2]
    return (Push if kind == ">" else list)(parse(file) for _ in range(size * (2 if kind == "%" else 1)))


def from_json(value):
    if isinstance(value, dict) and list(value) == ["error"]:
        return Error(value["error"].encode())
    if isinstance(value, dict) and list(value) == ["base64"]:
        return base64.b64decode(value["base64"])
    if isinstance(value, dict):
        return [from_json(item) for pair in value.items() for item in pair]
    if isinstance(value, list):
        return [from_json(item) for item in value]
    return value.encode() if isinstance(value, str) else value


def json_object(pairs):
    """As in Redis, a stream that XREAD or XREADGROUP names twice is twice in the map. A dict would drop one."""
    members = dict(pairs)
    return members if len(members) == len(pairs) else [item for pair in pairs for item in pair]


def to_json(word):
    try:
        return word.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(word).decode()}


def keyspace_of(database):
    return f"db{database}" if database else "default"


def generated(seed, family, keys):
    """Commands from tests/sim/commands/grammar_table.c."""
    with subprocess.Popen([HELPER, "generate", str(seed), str(family), *keys], stdout=subprocess.PIPE) as helper:
        while True:
            traits, named, words = parse(helper.stdout)
            yield Command(words, named, frozenset(traits.decode().split()))


class Connection:
    def __init__(self, node, database=0, port=PORT, protocol=3):
        self.socket = socket.create_connection((f"127.0.0.{node}", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        self.on_push = None
        self.ask("HELLO", protocol)
        self.ask("SELECT", database)

    def read(self):
        while isinstance(value := parse(self.file), Push):
            self.on_push(value)
        return value

    def pipeline(self, requests):
        """The PING behind them shows whether each got exactly one reply."""
        self.socket.sendall(b"".join(encode(*words) for words in requests) + encode("PING", "end"))
        replies = []
        while len(replies) <= len(requests) and (not replies or replies[-1] != b"end"):
            replies.append(self.read())
            if isinstance(replies[-1], list) and replies[-1][-1:] == [b"end"]:
                break
        if replies[len(requests):] != [b"end"]:
            raise Wrong("replies", f"{len(requests)} requests got {replies!r:.300}")
        for reply in replies:
            if isinstance(reply, Error) and reply.split()[0] in OUTAGES:
                raise Outage(reply)
        return replies[:-1]

    def ask(self, *words):
        return self.pipeline([words])[0]

    def close(self):
        self.file.close()
        self.socket.close()


# ---- entrances: each wrapper is a method, and `wrappers` tells what it can take ----

def anything(_):
    return True


def names_keys(command):
    return bool(command.keys)


def is_single_write(command):
    return bool(command.keys) and "writes" in command.traits and "blocks" not in command.traits


def repeated(send):
    """Sends a request twice under one idempotency key."""
    def outcome():
        try:
            return send(key)
        except Failed:
            return Failed

    key = os.urandom(8).hex()
    first = outcome()
    try:
        second = outcome()
    except Outage:
        second = first
    if first != second:
        raise Wrong("replies", f"a repeat under an idempotency key gets {second!r:.200}, not {first!r:.200}")
    if first is Failed:
        raise Failed
    return first


Wrapper = collections.namedtuple("Wrapper", "is_atomic takes")


class RedisPort:
    wrappers = {"plain": Wrapper(False, anything), "pipelined": Wrapper(False, anything),
                "multi": Wrapper(True, anything), "watch": Wrapper(True, names_keys)}

    def __init__(self, connection):
        self.connection = connection

    def plain(self, commands):
        return [self.connection.ask(*command.words) for command in commands]

    def pipelined(self, commands):
        return self.connection.pipeline([command.words for command in commands])

    def multi(self, commands, before=()):
        replies = self.connection.pipeline([*before, ["MULTI"], *(command.words for command in commands), ["EXEC"]])[-1]
        if replies is None:
            raise Outage("a watched key has changed", may_have_applied=False)
        if isinstance(replies, Error):
            raise Failed(replies)
        return replies

    def watch(self, commands):
        return self.multi(commands, [["WATCH", *commands[0].keys]])

    def close(self):
        self.connection.close()


class ClusterPort(RedisPort):
    """For the keys of one slot."""

    def __init__(self, key):
        self.key, self.latest = key, Connection(1, port=PORT + 2)

    @property
    def connection(self):
        """To the slot's leader."""
        try:
            self.latest.ask("TYPE", self.key)
        except Outage as outage:
            if not (moved := re.match(rb"MOVED \d+ 127.0.0.(\d+):", outage.args[0])):
                raise
            self.latest.close()
            self.latest = Connection(int(moved[1]), port=PORT + 2)
        return self.latest

    def close(self):
        self.latest.close()


class Libkv:
    wrappers = {"command": Wrapper(False, names_keys), "command_keyed": Wrapper(False, is_single_write),
                "txn": Wrapper(True, names_keys), "txn_keyed": Wrapper(True, names_keys)}

    def __init__(self, node, database):
        self.node = node
        words = [HELPER, "libkv", f"127.0.0.1:{PORT + 1}", f"{T}/c/client.key", keyspace_of(database)]
        self.helper = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def call(self, kind, requests, key=""):
        self.helper.stdin.write(encode(kind, self.node, key, len(requests)))
        self.helper.stdin.writelines(encode(*words) for words in requests)
        self.helper.stdin.flush()
        error, applied, text, value = parse(self.helper.stdout)
        if applied == b"maybe" or error in (b"BUSY", b"TIMEOUT", b"UNAVAILABLE", b"NO_LEADER"):
            raise Outage(text, applied == b"maybe")
        if error != b"OK":
            raise Failed(text)
        return parse(io.BytesIO(value))

    def one(self, command, key=""):
        try:
            return self.call("command", [command.words], key)
        except Failed:
            return Error()

    def command(self, commands):
        return [self.one(command) for command in commands]

    def command_keyed(self, commands):
        return [repeated(functools.partial(self.one, command)) for command in commands]

    def txn(self, commands, key=""):
        return self.call("txn", [command.words for command in commands], key)

    def txn_keyed(self, commands):
        return repeated(functools.partial(self.txn, commands))

    def close(self):
        self.helper.stdin.close()
        self.helper.stdout.close()
        self.helper.wait()


def fits_kvctl(command):
    """Five of them, escaped, stay below the 64 KiB of a line and of a saga."""
    is_short = sum(4 * len(word) + 3 for word in command.words) <= 12000
    return bool(command.keys) and is_short and not any(b"\0" in word for word in command.words)


class Kvctl:
    wrappers = {name: Wrapper(name != "command", fits_kvctl)
                for name in ("command", "multi", "txn", "txn_keyed", "saga")}

    def __init__(self, database):
        self.words = [f"{B}/kvctl", "--cluster", f"{T}/c/cluster.json", "--keyspace", keyspace_of(database),
                      "-o", "json", "--timeout", "15s"]

    def run(self, words, lines):
        """Returns the finished process and its last record."""
        def text(line):
            if isinstance(line, str):
                return line
            return " ".join([line.words[0].decode(), *('"' + "".join(f"\\x{byte:02x}" for byte in word) + '"'
                                                       for word in line.words[1:])])

        done = subprocess.run(self.words + words, input="".join(text(line) + "\n" for line in lines), text=True,
                              capture_output=True, timeout=120)
        records = [json.loads(line, object_pairs_hook=json_object, parse_float=str,
                              parse_int=lambda digits: digits if digits == "-0" else int(digits))
                   for line in done.stdout.splitlines()]
        if done.returncode in (6, 7, 8):
            raise Outage(done.stderr, done.returncode == 7)
        if done.returncode not in (0, 2, 3, 4):
            raise Wrong("replies", f"kvctl exits with {done.returncode}: {done.stderr[-300:]}")
        return done, records[-1] if records else {}

    def command(self, commands):
        records = [self.run([], [command])[1] for command in commands]
        return [from_json(record["result"]) if "result" in record else Error() for record in records]

    def multi(self, commands):
        done, record = self.run([], ["MULTI", *commands, "EXEC"])
        if not isinstance(record.get("result"), list):
            raise Failed(done.stderr)
        return from_json(record["result"])

    def txn(self, commands, key=None):
        done, record = self.run(["txn", "--receipt", *(["--idempotency-key", key] if key else [])], commands)
        if done.returncode != 0:
            raise Failed(done.stderr)
        return from_json(record["results"])

    def txn_keyed(self, commands):
        return repeated(functools.partial(self.txn, commands))

    def saga(self, commands):
        done, _ = self.run(["saga", "run", "-"], ["step only", *commands])
        if done.returncode != 0:
            raise Failed(done.stderr)
        return [UNSEEN] * len(commands)

    def close(self):
        pass


def has_key_route(command):
    return (command.words[0], len(command.words)) in ((b"GET", 2), (b"SET", 3), (b"DEL", 2), (b"INCRBY", 3))


class Http:
    wrappers = {"key": Wrapper(False, has_key_route), "txn": Wrapper(True, names_keys),
                "txn_keyed": Wrapper(True, names_keys),
                "key_keyed": Wrapper(False, lambda command: has_key_route(command) and "writes" in command.traits)}

    def __init__(self, node, database):
        self.client, self.keyspace = http_lib.Client(node), keyspace_of(database)

    def send(self, op, idempotency_key, commands=None, key=b"", value=None, incr=None):
        headers = {"Idempotency_Key": idempotency_key} if idempotency_key else {}
        path = f"/v1/kv/{self.keyspace}/?key={http_lib.quote(key, safe='')}"
        method, path, body = {"txn": ("POST", "/v1/txn", {"keyspace": self.keyspace, "commands": commands}),
                              "get": ("GET", path + "&format=json", None), "put": ("PUT", path, value),
                              "delete": ("DELETE", path, None),
                              "incr": ("POST", f"{path}&incr={http_lib.quote(incr or b'', safe='')}", None)}[op]
        response = self.client(method, path, body, want=None, **headers)
        return response.status, response.json

    def request(self, op, idempotency_key, **members):
        status, body = self.send(op, idempotency_key, **members)
        if status in (503, 504):
            raise Outage(body, status == 504)
        if status == 404 and body["error"]["code"] == "NOT_FOUND":
            return None
        if status != 200 or "error" in body:
            raise Failed(body)
        return body

    def one(self, command, idempotency_key=None):
        name, key, *rest = command.words
        try:
            if name == b"SET":
                return self.request("put", idempotency_key, key=key, value=rest[0]) and b"OK"
            if name == b"DEL":
                return int(self.request("delete", idempotency_key, key=key) is not None)
            if name == b"INCRBY":
                return self.request("incr", idempotency_key, key=key, incr=rest[0])["value"]
            body = self.request("get", None, key=key)
            return body and (body["value"].encode() if "value" in body else base64.b64decode(body["value_base64"]))
        except Failed:
            return Error()

    def key(self, commands):
        return [self.one(command) for command in commands]

    def key_keyed(self, commands):
        return [repeated(functools.partial(self.one, command)) for command in commands]

    def txn(self, commands, idempotency_key=None):
        listed = [[to_json(word) for word in command.words] for command in commands]
        body = self.request("txn", idempotency_key, commands=listed)
        counts["restarts"] += body.get("receipt", {}).get("attempts", 0) > 1
        return from_json(body["results"])

    def txn_keyed(self, commands):
        return repeated(functools.partial(self.txn, commands))

    def close(self):
        self.client.connection.close()


class WebSocket(Http):
    def __init__(self, node, database):
        self.client, self.keyspace = http_lib.WebSocket(node), keyspace_of(database)

    def send(self, op, idempotency_key, commands=None, **members):
        message = {f"{name}_base64": base64.b64encode(value).decode() for name, value in members.items()}
        message.update({"commands": commands} if commands else {})
        message.update({"idempotency_key": idempotency_key} if idempotency_key else {})
        body = self.client.ask(op=op, keyspace=self.keyspace, **message)
        return body["status"], body

    def close(self):
        self.client.file.close()
        self.client.sock.close()


# ---- scripts, which any wrapper can carry ----

CALL_ONE = b"return redis.pcall(unpack(ARGV))"
CALL_ALL = b"""local replies, at = {}, 1
while at <= #ARGV do
  replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
  at = at + ARGV[at] + 1
end
return replies"""
LIBRARY = b"#!lua name=paths\nredis.register_function('call', function(_, ARGV) %s end)" % CALL_ONE
SCRIPTS = (None, None, "a function each", "a script each", "one script", "one script with undeclared keys")


def script(source, keys, arguments, name=b"EVAL"):
    return Command([name, source, b"%d" % len(keys), *keys, *arguments], keys, frozenset(["writes"]))


class Path:
    def __init__(self, entrance_name, entrance, wrapper, scripts, anchor):
        """A script declares the key `anchor` if it declares no other."""
        self.name = ", ".join(filter(None, (entrance_name, wrapper, scripts)))
        self.parts = [entrance_name, f"{type(entrance).__name__}.{wrapper}", scripts or "no script"]
        self.send, self.wrapper, self.scripts = getattr(entrance, wrapper), entrance.wrappers[wrapper], scripts
        self.anchor = anchor
        self.is_atomic = self.wrapper.is_atomic or scripts in SCRIPTS[-2:]

    def takes(self, command):
        if self.scripts is None:
            return self.wrapper.takes(command)
        return "lua" in command.traits and self.wrapper.takes(script(CALL_ONE, [self.anchor], command.words))

    def run(self, commands):
        if self.scripts is None:
            return self.send(commands)
        if self.scripts == "a script each":
            return self.send([script(CALL_ONE, command.keys or [self.anchor], command.words) for command in commands])
        if self.scripts == "a function each":
            return self.send([script(b"call", command.keys or [self.anchor], command.words, b"FCALL")
                              for command in commands])
        keys = [key for command in commands for key in command.keys] if self.scripts == "one script" else []
        words = [word for command in commands for word in (b"%d" % len(command.words), *command.words)]
        replies, = self.send([script(CALL_ALL, keys or [self.anchor], words)])
        if isinstance(replies, Error):
            raise Failed(replies)
        return [UNSEEN] * len(commands) if replies is UNSEEN else replies


class Client:
    """One of each entrance. Its RESP3 connection is that of a tracking cache."""

    def __init__(self, seed, database, anchor, tracking):
        self.random, self.anchor = random.Random(seed), anchor
        node = functools.partial(self.random.choice, NODES)
        self.entrances = {"RESP3": RedisPort(tracking), "RESP2": RedisPort(Connection(node(), database, protocol=2)),
                          "libkv": Libkv(self.random.choice((0, *NODES)), database), "kvctl": Kvctl(database),
                          "HTTP": Http(node(), database), "WebSocket": WebSocket(node(), database)}
        if database == 0 and anchor.startswith(b"{"):
            self.entrances["cluster port"] = ClusterPort(anchor)

    def path(self, names, scripts=SCRIPTS, wrappers=None):
        """A random path through one of these entrances."""
        name = self.random.choice([name for name in names if name in self.entrances])
        entrance = self.entrances[name]
        wrapper = self.random.choice([name for name in entrance.wrappers if name in (wrappers or [name])])
        inside = None if wrapper.startswith("key") else self.random.choice(scripts)
        return Path(name, entrance, wrapper, inside, self.anchor)

    def close(self):
        for entrance in self.entrances.values():
            entrance.close()
