"""Sends generated commands by every path, and checks that all paths agree.

usage: cross_path.py SEED ROUNDS SECONDS: so many rounds, and further ones until that time is over.
ROUND=n runs only that round. A round that fails is reported, and the others still run.

oracle          holds if
nodes           no node stops
replies, rows   a lone client gets the replies and leaves the rows that it would on the plain Redis port of another node
failures        a request that is said to have failed had a reason, and changed nothing
totals          transfers of several clients keep their sum, and each is applied as often as its reply said
tracking, feed  a tracking cache, and a copy built from the feed, end equal to the data
charges         long strings take as many bytes of a budget as on that other node
recency         a read counts as a use of its keys, and EXISTS does not
notifications   each key's events are those of Valkey
"""
import concurrent.futures
import contextlib
import functools
import http.client
import itertools
import json
import os
import random
import re
import sys
import threading
import time

import http_lib
from cross_path_clients import (LIBRARY, NODES, SCRIPTS, T, UNSEEN, Client, ClusterPort, Command, Connection, Error,
                                Failed, Http, Kvctl, Libkv, Outage, Path, RedisPort, WebSocket, Wrong, counts,
                                generated)
from cross_path_observers import LARGE, Cache, Feed, Notifications, eventually, rows, rows_difference

REFERENCE = 8  # a single node that gets plain commands only
ENTRANCES = {"RESP3": RedisPort, "RESP2": RedisPort, "cluster port": ClusterPort, "libkv": Libkv, "kvctl": Kvctl,
             "HTTP": Http, "WebSocket": WebSocket}
WEIGHTED = [*ENTRANCES, "RESP3", "RESP3", "cluster port"]
EVENTS = "Kg$lshzt"  # all but `expired`, which depends on the clock
FINDINGS_MAX = 20
SETS = 1  # GRAMMAR_SET
FAMILY_NUMBERS = 1 << 30  # the helper takes them modulo the number of families
STEPS, CROWD, CROWD_STEPS, ACCOUNTS, JOBS = 40, 8, 25, 5, 3


def leaves(reply):
    """Entrances differ in nesting and in the types of numbers, so only the values and their order are compared."""
    if isinstance(reply, list):
        return [leaf for item in reply for leaf in leaves(item)]
    return [reply]


def is_same_leaf(got, want, path):
    if isinstance(got, Error) or isinstance(want, Error):
        return type(got) is type(want) and (not got or got.split()[0] == want.split()[0])
    if path.scripts and isinstance(want, int) and abs(want) > 2 ** 53:
        return isinstance(got, int)  # Lua has only doubles
    return got == want or (isinstance(got, int) and b"%d" % got == want)


def is_same_reply(command, got, want, path):
    if got is UNSEEN:
        return True
    if "varies" in command.traits:
        return isinstance(got, Error) == isinstance(want, Error)
    got, want = leaves(got), leaves(want)
    return len(got) == len(want) and all(is_same_leaf(*pair, path) for pair in zip(got, want))


def draw(stream, path, count, wanted=lambda command: True):
    """Up to `count` of the next commands that the path takes."""
    taken = (command for command in itertools.islice(stream, 300) if path.takes(command) and wanted(command))
    return list(itertools.islice(taken, count))


class Round(contextlib.ExitStack):
    """Rounds take turns in their family of commands, their database, and whether their keys share a slot."""
    PREFIXES = (b"%d:", b"{%d}")
    DATABASE, SCRIPTS = None, SCRIPTS

    def __init__(self, seed, number):
        super().__init__()
        self.number, self.random = number, random.Random(f"{seed} {number}")
        self.database = self.DATABASE or number // 2 % 2
        self.prefix = self.PREFIXES[number % 2].replace(b"%d", b"%d" % number)
        self.keys = [self.prefix + name for name in (b"a", b"a", b"b", b"c")]
        self.doing = "setting up"

    def own(self, closable):
        return self.enter_context(contextlib.closing(closable))

    def node(self):
        return self.random.choice(NODES)

    def stream(self, family):
        return self.own(generated(self.random.getrandbits(63), family, self.keys))

    def client(self):
        cache = Cache(self.node(), self.database)
        return self.own(Client(self.random.random(), self.database, self.prefix + b"anchor", cache.connection)), cache

    def begin(self):
        self.reader = self.own(Connection(self.node(), self.database))
        self.reader.pipeline([["DEL", key] for key in self.reader.ask("KEYS", "*")])
        self.feed = self.own(Feed(self.node(), 0)) if self.database == 0 else None

    def end(self):
        self.doing = "at the end"
        if self.feed:
            self.feed.check()


class Alone(Round):
    """One client, whose every step is compared with the reference."""

    def run(self, family):
        self.begin()
        self.reference = self.own(Connection(REFERENCE, self.database))
        self.reference.ask("FLUSHDB")
        self.notifications = self.own(Notifications(self.node(), self.database))
        self.rows = {}
        client, self.cache = self.client()
        self.steps(client, self.stream(family))
        self.end()
        self.notifications.check(self.reader, self.rows)

    def steps(self, client, stream):
        for _ in range(STEPS):
            path = client.path(WEIGHTED, self.SCRIPTS)
            if commands := draw(stream, path, self.random.randint(1, 5), self.is_in_one_slot_if(path)):
                self.step(path, commands)

    def is_in_one_slot_if(self, path):
        on_cluster_port = path.name.startswith("cluster port")
        return lambda command: not on_cluster_port or all(key.startswith(self.prefix) for key in command.keys)

    def step(self, path, commands):
        self.doing = f"{path.name}: {'; '.join(map(str, commands))}"
        self.cache.fill({*self.keys, *self.rows})
        wanted = [self.reference.ask(*command.words) for command in commands]
        try:
            got = path.run(commands)
        except Failed as failure:
            counts["failures"] += 1
            if difference := rows_difference(rows(self.reader), self.rows):
                raise Wrong("failures", f"it says {failure}, but {difference}") from None
            if not any(isinstance(reply, Error) for reply in wanted):
                raise Wrong("failures", f"it says {failure}, but the plain port runs these commands") from None
            got = [self.reader.ask(*command.words) for command in commands]  # to catch up with the reference
        if len(got) != len(wanted):
            raise Wrong("replies", f"{len(wanted)} commands get {got!r:.300}")
        for command, ours, theirs in zip(commands, got, wanted):
            if not is_same_reply(command, ours, theirs, path):
                raise Wrong("replies", f"{command} gets {ours!r:.300}, not {theirs!r:.300}")
        self.rows = rows(self.reader)
        if difference := rows_difference(self.rows, rows(self.reference)):
            raise Wrong("rows", difference)
        self.cache.check(self.reader)
        for command, reply in zip(commands, wanted):
            if "writes" in command.traits and not isinstance(reply, Error):
                self.notifications.expect(command, path.name)
        counts.update(path.parts)
        counts["commands"] += len(commands)


class Listed(Alone):
    """The same in a list keyspace. Each key lies in its own partition, and a script's anchor in the default group."""
    DATABASE, OPTIONS = 2, ("--partition", "list:one=l:a,two=l:b,rest=", "--default", "rest")
    PREFIXES = (b"l:",) * 2
    SCRIPTS = (*SCRIPTS, SCRIPTS[-1], SCRIPTS[-1])


class Ranged(Listed):
    DATABASE, OPTIONS = 3, ("--partition", "range:l:b,l:c")


class Large(Alone):
    """The same with a set of 17 MB, whose commands run in chunks. Atomic wrappers would refuse them."""
    PREFIXES = (LARGE + b"%d:",) * 2

    def steps(self, client, stream):
        source, target = self.keys[1:3]
        for part in range(5):
            members = [b"%d" % i * 20000 for i in range(100 + 57 * part, 157 + 57 * part)]
            self.step(client.path(["RESP3"], [None], ["plain"]), [Command.on_key("SADD", source, *members)])
        commands = [Command([b"COPY", source, target], [source, target], frozenset(["writes"]))]
        for _ in range(3):
            path = client.path(["RESP3", "RESP2", "libkv", "kvctl"], [None], ["plain", "pipelined", "command"])
            self.step(path, commands or draw(stream, path, 1, lambda command: "large" in command.traits))
            commands = None


class Long(Alone):
    """The same with strings of many pieces, in a keyspace that counts its bytes."""
    DATABASE, OPTIONS = 5, ("--partition", "hash:4", "--max-bytes", "1GiB")
    PREFIXES = (b"%d:",) * 2
    FORMS = ("SET K V", "APPEND K V", "SETRANGE K N V", "SETRANGE K N Z", "SETBIT K B 1", "SETBIT K B 0", "GETBIT K B",
             "BITFIELD K SET u8 B 0 INCRBY i13 B N GET u8 B SET u1 B 1", "BITFIELD_RO K GET i32 B GET u5 B", "GET K",
             "GETRANGE K N N", "STRLEN K", "BITCOUNT K", "BITCOUNT K B B BIT", "BITPOS K 1 N", "BITPOS K 0 N",
             "BITOP XOR K K K", "BITOP AND K K K", "BITOP NOT K K", "COPY K K REPLACE", "RENAME K K", "MGET K K",
             "EXPIREAT K 4102444800", "PERSIST K", "GETDEL K")

    def stream(self, _):
        dice = self.random
        makers = {"K": lambda: dice.choice(self.keys[1:]), "N": lambda: b"%d" % dice.randrange(90000),
                  "B": lambda: b"%d" % dice.randrange(8 * 90000), "Z": lambda: bytes(dice.randrange(1, 40000)),
                  "V": lambda: dice.randbytes(dice.choice((2, 9000, 20000))).hex().encode()}
        while True:
            form = dice.choice(self.FORMS).split()
            words = [makers.get(word, word.encode)() for word in form]
            reads = form[0] in ("GET", "MGET", "GETBIT", "GETRANGE", "STRLEN", "BITCOUNT", "BITPOS", "BITFIELD_RO")
            keys = [word for word, kind in zip(words, form) if kind == "K"]
            yield Command(words, keys, frozenset(["lua"] if reads else ["lua", "writes"]))

    def steps(self, client, stream):
        for _ in range(STEPS):
            path = client.path([name for name in WEIGHTED if name != "kvctl"])  # its arguments cannot hold zeros
            self.step(path, draw(stream, path, self.random.randint(1, 5)))
        self.step(client.path(["RESP3"], [None], ["plain"]),  # the WATCH of a missing key leaves a row too
                  [Command.on_key("SET", key, "", "NX") for key in (client.anchor, *self.keys)])
        self.doing = "after its steps"

        def difference():
            ours, theirs = (json.loads(ctl("keyspace", "show", f"db{self.database}", "-o", "json"))["used_bytes"]
                            for ctl in (http_lib.kvctl, reference_kvctl))
            return None if ours == theirs else f"the keyspace uses {ours} bytes, not {theirs}"
        eventually("charges", difference)
        counts["charges"] += 1


def reference_kvctl(*words):
    return http_lib.tool(os.environ["B"] + "/kvctl", "--addr", f"127.0.0.{REFERENCE}:{os.environ['N']}", "--key",
                         f"{T}/reference/client.key", *words)


class Recency(Round):
    """Every path reads keys of its own in a cache of several partitions."""
    DATABASE, OPTIONS = 4, ("--partition", "hash:4", "--max-bytes", "1GiB", "--eviction", "allkeys-lru")

    def run(self, _):
        self.begin()
        client, _ = self.client()
        paths = [Path(name, entrance, wrapper, scripts, client.anchor)
                 for name, entrance in client.entrances.items() if name in ("RESP3", "libkv", "HTTP")
                 for wrapper in entrance.wrappers if not wrapper.startswith(("key", "command_keyed"))
                 for scripts in dict.fromkeys(SCRIPTS)]
        keys = {path: [b"%d:%d" % (i, n) for n in range(5)] for i, path in enumerate(paths)}
        self.reader.pipeline([["SET", key, 1] for own in keys.values() for key in own])
        time.sleep(1.05)
        for path, (alone, first, second, unused, asked) in keys.items():
            self.doing, began = path.name, time.monotonic()
            commands = [Command.on_key("GET", alone, traits=["lua"]), Command.on_key("EXISTS", unused, traits=["lua"]),
                        Command([b"MGET", first, second], [first, second], frozenset(["lua"])),
                        Command([b"OBJECT", b"IDLETIME", asked], [asked], frozenset(["lua"]))]
            if not isinstance(idle := path.run(commands)[-1], int) or idle < 1:
                raise Wrong("recency", f"OBJECT IDLETIME of an idle key is {idle}")

            def difference():
                idle = self.reader.pipeline([["OBJECT", "IDLETIME", key] for key in (alone, first, second, unused)])
                if idle[3] < 1 or max(idle[:3]) > time.monotonic() - began:
                    return f"after GET, MGET of two keys and EXISTS, the idle times are {idle}"
            for _ in range(100):  # a coordinator tells the leader at its next tick
                if not (wrong := difference()):
                    break
                time.sleep(0.005)
            if wrong:
                raise Wrong("recency", wrong)
            counts["recency"] += 1


class Crowd(Round):
    """Several clients on few keys, among them workers that block, while an operator looks at the nodes."""

    def run(self, family):
        self.begin()
        self.accounts = [self.prefix + b"account%d" % i for i in range(ACCOUNTS)]
        self.queues = [self.prefix + b"queue%d" % i for i in range(2)]
        self.reader.pipeline([["MSET", *(word for key in self.accounts for word in (key, 0))],
                              ["RPUSH", self.queues[0], *range(JOBS)]])
        self.doing = "with all clients"
        self.transfers, self.workers, self.is_over = {}, {}, threading.Event()
        clients = [self.client() for _ in range(CROWD)]
        with concurrent.futures.ThreadPoolExecutor(CROWD + 3) as pool:
            workers = [pool.submit(self.work, self.node(), *pair) for pair in (self.queues, self.queues[::-1])]
            try:
                others = [pool.submit(self.send, i, *pair, self.stream(family)) for i, pair in enumerate(clients)]
                others.append(pool.submit(self.operate, random.Random(self.random.random())))
                concurrent.futures.wait(others, return_when=concurrent.futures.FIRST_EXCEPTION)
            finally:
                self.is_over.set()
        for future in others + workers:
            future.result()
        self.end()
        self.check_totals()
        for _, cache in clients:
            cache.check(self.reader)

    def send(self, index, client, cache, stream):
        for step in range(CROWD_STEPS):
            if self.is_over.is_set():
                return
            path = client.path([name for name in WEIGHTED if name != "kvctl" or step % 5 == 0])
            others = draw(stream, path, client.random.randint(0, 2), self.is_harmless)
            with contextlib.suppress(Outage):
                cache.fill({*self.accounts, *self.keys})
                if not path.is_atomic:
                    path.run(others)
                elif step % 4 == 3:
                    self.audit(path)
                else:
                    self.transfer(path, b"%d.%d" % (index, step), client.random, others)

    def is_harmless(self, command):
        return all(key.startswith(self.prefix) for key in command.keys)

    def audit(self, path):
        try:
            balances, = path.run([Command([b"MGET", *self.accounts], self.accounts, frozenset(["lua"]))])
        except Failed as failure:
            raise Wrong("failures", f"{path.name}: an MGET gets {failure}") from None
        if balances is not UNSEEN and sum(map(int, balances)) != 0:
            raise Wrong("totals", f"{path.name}: an MGET of all accounts gets {balances}")

    def transfer(self, path, name, dice, others):
        source, target = dice.sample(self.accounts, 2)
        amount = dice.randint(1, 1000)
        commands = [Command.on_key("DECRBY", source, amount), Command.on_key("HINCRBY", source + b":log", name, 1),
                    *others, Command.on_key("INCRBY", target, amount)]
        try:
            if len(path.run(commands)) != len(commands):
                raise Wrong("replies", f"{path.name}: too few for {'; '.join(map(str, commands))}")
            times = {1}
        except Failed:
            times = {0}
        except Outage as outage:
            times = {0, 1} if outage.may_have_applied else {0}
        self.transfers[name] = source, target, amount, times, f"{path.name}: {'; '.join(map(str, commands))}"

    def check_totals(self):
        balances, waiting, moved, *logs = self.reader.pipeline(
            [["MULTI"], ["MGET", *self.accounts], *(["LLEN", queue] for queue in self.queues),
             *(["HGETALL", account + b":log"] for account in self.accounts), ["EXEC"]])[-1]
        logged = {name: int(times) for log in logs for name, times in zip(log[::2], log[1::2])}
        wanted = dict.fromkeys(self.accounts, 0)
        for name, (source, target, amount, times, text) in self.transfers.items():
            if logged.get(name, 0) not in times:
                raise Wrong("totals", f"applied {logged.get(name, 0)} times, where its reply allows {times}: {text}")
            wanted[source] -= amount * logged.get(name, 0)
            wanted[target] += amount * logged.get(name, 0)
        if list(map(int, balances)) != list(wanted.values()) or waiting + moved != JOBS:
            raise Wrong("totals", f"balances {balances}, not {list(wanted.values())}; {waiting + moved} of {JOBS} jobs")
        counts["transfers"] += len(logged)

    def work(self, node, source, target):
        """The operator may unblock or disconnect it."""
        while not self.is_over.is_set():
            with contextlib.closing(Connection(node, self.database)) as connection:
                with contextlib.suppress(Outage, EOFError, ConnectionError):
                    self.workers[source] = node, connection.ask("CLIENT", "ID")
                    while not self.is_over.is_set():
                        moved = connection.ask("BLMOVE", source, target, "LEFT", "RIGHT", 0.1)
                        counts["blocking moves"] += type(moved) is bytes

    def operate(self, dice):
        """Sends the commands about a node as kvctl does, with a worker's id for each argument."""
        http_lib.until("the workers", lambda: len(self.workers) == 2)
        with contextlib.ExitStack() as stack:
            handles = {node: stack.enter_context(contextlib.closing(Libkv(node, 0))) for node in NODES}
            commands = [command for command in node_commands() for _ in range(4 if command[1] else 1)]
            for words, arity in dice.sample(commands, len(commands)):
                node, worker = dice.choice(list(self.workers.values()))
                handles[node].call("node", [words + [worker] * arity])
                counts["node commands"] += 1
                if self.is_over.is_set():
                    return


@functools.cache
def node_commands():
    """What COMMAND and the HELP subcommands list and kvctl may send, as words and a number of arguments."""
    def is_answered(words, arity):
        with contextlib.suppress(Failed):
            return handle.call("node", [words + [0] * arity]) is not None
        return False

    listed = []
    with contextlib.closing(Connection(REFERENCE)) as node, contextlib.closing(Libkv(1, 0)) as handle:
        for name, arity, *_ in node.ask("COMMAND"):
            listed.append(([name], abs(arity) - 1))
            lines = handle.call("node", [[name, "HELP"]]) if is_answered([name, "HELP"], 0) else None
            for line in lines[1:] if isinstance(lines, list) else []:
                if isinstance(line, bytes) and (usage := re.match(rb"([A-Z-]+)((?: <[^>]*>)*)", line)):
                    listed.append(([name, usage[1]], usage[2].count(b"<")))
        return [command for command in listed if is_answered(*command)]


def logged(pattern):
    found = set()
    for path in [f"{T}/reference.log", *(f"{T}/c/node-{node}/log" for node in NODES)]:
        with open(path, errors="replace") as file:
            found.update(line.strip() for line in file if re.search(pattern, line))
    return found


def is_running(node):
    """A process that has ended, or is ending, has no command line."""
    with contextlib.suppress(OSError), open(f"/proc/{http_lib.node_pid(node)}/cmdline") as file:
        return f"/node-{node}/" in file.read()
    return False


def check_nodes():
    """Starts those that have stopped, so that the other rounds can run."""
    if not all(map(is_running, NODES)):
        http_lib.cluster("up")
        raise Wrong("nodes", f"a node has stopped: {'; '.join(logged('Assertion|Sanitizer|runtime error'))}")


def restart_transaction():
    """Whether the rounds restart a transaction depends on timing. So clients compete for a few keys until one does."""
    def compete(node):
        with contextlib.closing(Http(node, 0)) as client:
            for sent in range(1000):
                if counts["restarts"]:
                    return sent
                mine = keys[node:] + keys[:node]  # The first key chooses the node that coordinates.
                assert len(set(client.txn([Command.on_key("INCR", key) for key in mine]))) == 1
        return sent + 1

    keys = [b"restart%d" % i for i in range(8)]
    with concurrent.futures.ThreadPoolExecutor(2 * len(NODES)) as pool:
        total = sum(pool.map(compete, 2 * [*NODES]))
    with contextlib.closing(Connection(1)) as connection:
        assert [int(value or 0) for value in connection.ask("MGET", *keys)] == [total] * len(keys)


def check_coverage(rounds):
    """A path that is never taken agrees with every other."""
    wrappers = [f"{kind.__name__}.{wrapper}" for kind in ENTRANCES.values() for wrapper in kind.wrappers]
    counts["large commands"] = len(logged("large-command"))
    restarts = ["restarts"] if http_lib.PARTITIONS > 1 else []  # only a transaction across partitions can restart
    missing = [name for name in (*ENTRANCES, *wrappers, *filter(None, SCRIPTS), "failures", "transfers", *restarts,
                                 "blocking moves", "node commands", "large commands", "invalidations", "feed events",
                                 "notifications", "recency", "charges") if not counts[name]]
    print(", ".join(f"{name} {count}" for name, count in sorted(counts.items())))
    assert not missing, f"never exercised: {missing}"
    assert counts["rounds cut short"] <= rounds // 8, "the cluster is unavailable too often"


def prepare():
    http_lib.kvctl("keyspace", "alter", "default", "--feed", "1h")
    for kind in Listed, Ranged, Recency, Long:
        http_lib.kvctl("keyspace", "create", f"db{kind.DATABASE}", *kind.OPTIONS)
    reference_kvctl("keyspace", "create", f"db{Long.DATABASE}", *Long.OPTIONS[2:])
    for node in 1, REFERENCE, Notifications.REDIS:
        with contextlib.closing(Connection(node, 1)) as connection:
            assert connection.ask("CONFIG", "SET", "notify-keyspace-events", EVENTS) == b"OK"
            assert connection.ask("FUNCTION", "LOAD", LIBRARY) == b"paths"
    node_commands()


def kind_of(number):
    kinds = {4: Crowd, 6: Listed, 7: Crowd, 9: Crowd, 10: Ranged, 11: Listed, 12: Large, 14: Crowd, 16: Recency,
             17: Long}
    return kinds.get(number % 18, Alone)


def family_of(seed, number):
    """The rounds of one client take turns, and the seed decides which families the other kinds of keyspace get."""
    if kind_of(number) is Large:
        return SETS
    is_crowd = kind_of(number) is Crowd
    return seed * (not is_crowd) + sum(kind_of(earlier) is not Large and (kind_of(earlier) is Crowd) == is_crowd
                                       for earlier in range(number))


def passes(seed, number):
    kind = kind_of(number)
    family = family_of(seed, number) % FAMILY_NUMBERS
    one = kind(seed, number)
    try:
        try:
            with one:
                one.run(family)
        finally:
            check_nodes()
    except Outage as outage:
        counts["rounds cut short"] += 1
        print(f"round {number} is cut short by {outage}", flush=True)
    except (Wrong, Failed, OSError, EOFError, http.client.HTTPException) as wrong:
        oracle, details = wrong.args if isinstance(wrong, Wrong) else ("replies", repr(wrong))
        print(f"{oracle}: {details}\n    ROUND={number}, database {one.database}, {one.doing}", flush=True)
        return False
    return True


def main(seed, rounds, seconds):
    prepare()
    if "ROUND" in os.environ:
        sys.exit(not passes(seed, int(os.environ["ROUND"])))
    end, results = time.monotonic() + seconds, []
    while (len(results) < rounds or time.monotonic() < end) and results.count(False) < FINDINGS_MAX:
        results.append(passes(seed, len(results)))
    if not all(results):
        sys.exit(f"{results.count(False)} of {len(results)} rounds failed with TEST_SEED={seed}")
    if http_lib.PARTITIONS > 1:
        restart_transaction()
    check_coverage(len(results))


main(*map(int, sys.argv[1:]))
