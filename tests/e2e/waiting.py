"""Pub/sub and blocking commands across three nodes.

Usage: waiting.py PORT ROUNDS CLUSTER_DIRECTORY KVCTL PART.."""
import os
import signal
import socket
import subprocess
import sys
import threading
import time

import redis

PORT, ROUNDS, DIRECTORY, KVCTL, *PARTS = int(sys.argv[1]), int(sys.argv[2]), *sys.argv[3:]
nodes = {n: redis.Redis(f"127.0.0.{n}", PORT, decode_responses=True, socket_timeout=30) for n in (1, 2, 3)}


class Raw:
    """A connection whose bytes are compared as they are; the expected ones are those of Redis 7.0."""

    def __init__(self, node, *commands):
        self.socket = socket.create_connection((f"127.0.0.{node}", PORT), timeout=30)
        self.file = self.socket.makefile("rb")
        self.send(*commands)

    def send(self, *commands):
        self.socket.sendall("".join(c + "\r\n" for c in commands).encode())
        return self

    def expect(self, *lines):
        """Words stand for bulk strings, anything that begins like a RESP line for itself."""
        want = "".join(w + "\r\n" if w and w[0] in "*:+-_>,$%" else f"${len(w)}\r\n{w}\r\n" for w in lines).encode()
        got = self.file.read(len(want))
        assert got == want, (got, want)
        return self

    def use_resp3(self):
        self.send("HELLO 3", "ECHO greeted")
        while self.file.readline() != b"greeted\r\n":
            pass
        return self

    def close(self):
        self.file.close()
        self.socket.close()


def until(condition):
    end = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < end, "never happened"
        time.sleep(0.005)


def clients_on(node, **filters):
    return [c for c in nodes[node].client_list(**filters) if int(c["id"]) // 10**12 == node - 1]


def blocked(node):
    return sum(c["flags"] == "b" and c["pending"] == "0" for c in clients_on(node))


def block(node, *commands):
    before = blocked(node)
    connection = Raw(node, *commands)
    until(lambda: blocked(node) > before)
    return connection


def pubsub():
    Raw(1, "CLIENT REPLY OFF", "SUBSCRIBE quiet", "PING", "UNSUBSCRIBE", "ECHO no", "CLIENT REPLY ON").expect(
        "*3", "subscribe", "quiet", ":1", "*3", "unsubscribe", "quiet", ":0", "+OK").close()
    a = Raw(1, "SUBSCRIBE news news sport").expect("*3", "subscribe", "news", ":1", "*3", "subscribe", "news", ":1",
                                                   "*3", "subscribe", "sport", ":2")
    b = Raw(2).use_resp3().send("PSUBSCRIBE n*", "SSUBSCRIBE news")
    b.expect(">3", "psubscribe", "n*", ":1", ">3", "ssubscribe", "news", ":1")
    assert nodes[3].publish("news", "one") == 2 and nodes[3].execute_command("SPUBLISH", "news", "two") == 1
    a.expect("*3", "message", "news", "one")
    b.expect(">4", "pmessage", "n*", "news", "one", ">3", "smessage", "news", "two")
    b.send("GET missing").expect("_")
    a.send("PING", "GET k").expect("*2", "pong", "", "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE"
                                   " / PING / QUIT / RESET are allowed in this context")
    c = Raw(3, "SUBSCRIBE sport").expect("*3", "subscribe", "sport", ":1")
    Raw(2, "PUBSUB CHANNELS", "PUBSUB CHANNELS s*", "PUBSUB NUMSUB sport none", "PUBSUB NUMSUB", "PUBSUB NUMPAT",
        "PUBSUB SHARDCHANNELS", "PUBSUB SHARDNUMSUB news").expect(
        "*2", "news", "sport", "*1", "sport", "*4", "sport", ":2", "none", ":0", "*0", ":1", "*1", "news",
        "*2", "news", ":1")
    assert [x["sub"] for x in clients_on(1, _type="pubsub")] == ["2"]
    c.close()
    until(lambda: nodes[1].pubsub_numsub("sport") == [("sport", 1)])

    nodes[3].set("guard", 0)
    aborted = Raw(3, "WATCH guard").expect("+OK")
    nodes[3].set("guard", 1)
    aborted.send("MULTI", "PUBLISH sport never", "EXEC").expect("+OK", "+QUEUED", "*-1")
    pipe = nodes[3].pipeline(transaction=False)
    for i in range(ROUNDS):
        pipe.set("score", i).publish("sport", i).publish("sport", "again")
    thread = threading.Thread(target=pipe.execute)
    thread.start()
    for i in range(ROUNDS):
        a.expect("*3", "message", "sport", str(i))
        assert int(nodes[1].get("score")) >= i, "a message overtook the write before it"
        a.expect("*3", "message", "sport", "again")
    thread.join()
    nodes[3].pipeline().set("score", "final").publish("sport", "committed").execute()
    a.expect("*3", "message", "sport", "committed")
    assert nodes[2].get("score") == "final"

    a.send("UNSUBSCRIBE").expect("*3", "unsubscribe", "news", ":1", "*3", "unsubscribe", "sport", ":0")
    a.send("UNSUBSCRIBE", "PING").expect("*3", "unsubscribe", "$-1", ":0", "+PONG")
    b.send("RESET").expect("+RESET")
    assert nodes[1].publish("news", "nobody") == 0

    slow = Raw(2, "SUBSCRIBE flood").expect("*3", "subscribe", "flood", ":1")
    assert any(nodes[1].publish("flood", "x" * 500000) == 0 for _ in range(1000)), "the slow subscriber stays"
    slow.close()


def blocking():
    Raw(1, "BLPOP a x", "BLPOP a -1", "BLPOP a 0.01", "BRPOPLPUSH a b 0.01", "XREAD BLOCK 10 STREAMS s $").expect(
        "-ERR timeout is not a float or out of range", "-ERR timeout is negative", "*-1", "*-1", "*-1")
    Raw(1, "MULTI", "BLPOP a 0", "BLMOVE a b LEFT LEFT 0", "EXEC").expect(
        "+OK", "+QUEUED", "+QUEUED", "*2", "*-1", "$-1")
    Raw(1, "SET text 1", "BZPOPMIN text 0").expect(
        "+OK", "-WRONGTYPE Operation against a key holding the wrong kind of value")

    for command, write, reply in [
        ("BLPOP a b c 0", "RPUSH c 1", ["*2", "c", "1"]),
        ("BRPOP a b 0", "RPUSH b 1 2", ["*2", "b", "2"]),
        ("BLMOVE a d RIGHT LEFT 0", "LMOVE b a LEFT LEFT", ["1"]),
        ("BRPOPLPUSH a b 30", "RENAME d a", ["1"]),
        ("BLMPOP 0 2 a c RIGHT COUNT 2", "RPUSH c 1 2", ["*2", "c", "*2", "2", "1"]),
        ("BZPOPMIN y z 0", "ZADD z 1.5 m", ["*3", "z", "m", "1.5"]),
        ("BZPOPMAX z 0", "ZADD z 1 m 2 n", ["*3", "z", "n", "2"]),
        ("BZMPOP 0 1 y MIN", "RENAME z y", ["*2", "y", "*1", "*2", "m", "1"]),
        ("XREAD BLOCK 0 STREAMS s t $ $", "XADD t 5-1 f v", ["*1", "*2", "t", "*1", "*2", "5-1", "*2", "f", "v"]),
        ("XREAD BLOCK 0 STREAMS t $", "XADD t 6-1 f w", ["*1", "*2", "t", "*1", "*2", "6-1", "*2", "f", "w"]),
    ]:
        waiter = block(2, command, "PING")
        nodes[1].execute_command(*write.split())
        waiter.expect(*reply, "+PONG")

    nodes[1].xgroup_create("t", "g")
    waiter = block(2, "XREADGROUP GROUP g me BLOCK 0 STREAMS t >")
    nodes[1].xadd("t", {"f": "x"}, id="7-1")
    waiter.expect("*1", "*2", "t", "*1", "*2", "7-1", "*2", "f", "x")
    waiter = block(2, "XREADGROUP GROUP g me BLOCK 0 STREAMS t >")
    nodes[1].delete("t")
    assert waiter.file.readline().startswith(b"-NOGROUP")
    remover = Raw(1)
    for number in range(60):  # the stream goes between the command's first attempt and its first poll
        nodes[1].xgroup_create(f"gone{number}", "g", mkstream=True)
        waiter = Raw(1, "PING").expect("+PONG").send(f"XREADGROUP GROUP g me BLOCK 0 STREAMS gone{number} >")
        remover.send(f"DEL gone{number}").expect(":1")
        assert waiter.file.readline().startswith(b"-NOGROUP")
        waiter.close()

    # The longest waiting is served first; one that has left takes nothing, nor does a key of another type wake any.
    line = [block(2, "BLPOP fair 0", "PING") for _ in range(4)]
    line.pop(1).close()
    until(lambda: blocked(2) == 3)
    nodes[1].set("fair", "text")
    nodes[1].delete("fair")
    nodes[1].rpush("fair", 0, 1, 2, 3)
    for i, waiter in enumerate(line):
        waiter.expect("*2", "fair", str(i))
    assert nodes[1].lrange("fair", 0, -1) == ["3"]

    waiter = block(2, "BLPOP nothing 0")
    until(lambda: [nodes[n].info("clients")["blocked_clients"] for n in nodes] == [0, 1, 0])
    assert nodes[2].client_unblock([c["id"] for c in clients_on(2) if c["flags"] == "b"][0], error=True)
    waiter.expect("-UNBLOCKED client unblocked via CLIENT UNBLOCK")


def closed():
    """Consumers close or are killed while node 2, their gateway or their leader, stands still for a moment."""
    pops = ["BLPOP {} 0", "BRPOP {} other 0", "BLMOVE {} active LEFT LEFT 0", "BLMPOP 0 1 {} LEFT"]
    keys = [f"orphan{i}" for i in range(36)]
    consumers = [Raw(1 + i % 3 // 2, f"CLIENT SETNAME {key}").expect("+OK") for i, key in enumerate(keys)]
    ids = {c["name"]: c["id"] for c in nodes[1].client_list()}
    producers = [Raw(3) for _ in keys]
    with open(DIRECTORY + "/node-2/pid") as file:
        pid = int(file.read())
    os.kill(pid, signal.SIGSTOP)
    try:
        for i, key in enumerate(keys):
            consumers[i].send(pops[i % len(pops)].format(key))
        time.sleep(0.05)
        for i, key in enumerate(keys):
            if i % 3 == 0:
                nodes[1].client_kill_filter(_id=ids[key])
            else:
                consumers[i].close()
        for producer, key in zip(producers, keys):
            producer.send(f"LPUSH {key} job")
        time.sleep(0.05)
    finally:
        os.kill(pid, signal.SIGCONT)
    for producer in producers:
        producer.expect(":1")
    until(lambda: not any(c["name"] in keys for n in (1, 2) for c in nodes[n].client_list()))
    time.sleep(0.2)
    assert [key for key in keys if nodes[3].llen(key) != 1] == []


def failover():
    """Consumers on two nodes wait on keys of many partitions while these split and the third node dies."""
    keys, popped, pushed = [f"queue{i}" for i in range(12)], [], []

    def consume(node):
        while (item := nodes[node].blpop(keys)[1]) != "stop":
            popped.append(item)

    def push(count):
        for i in range(len(pushed), len(pushed) + count):
            nodes[1].rpush(keys[i % len(keys)], i)
            pushed.append(str(i))
        until(lambda: len(popped) >= len(pushed) and blocked(1) + blocked(2) == len(consumers))

    consumers = [threading.Thread(target=consume, args=(1 + i % 2,), daemon=True) for i in range(4)]
    for consumer in consumers:
        consumer.start()
    push(ROUNDS)
    subprocess.run([KVCTL, "--cluster", DIRECTORY + "/cluster.json", "keyspace", "split", "default", "--at", keys[0]],
                   check=True, stdout=subprocess.DEVNULL)
    push(ROUNDS)
    subprocess.run(["tools/cluster", "kill", "--dir", DIRECTORY, "3"], check=True, stdout=subprocess.DEVNULL)
    push(ROUNDS)
    assert sorted(popped) == sorted(pushed)
    assert nodes[1].publish("anybody", "there") == 0
    nodes[1].rpush(keys[0], *["stop"] * len(consumers))
    for consumer in consumers:
        consumer.join(30)
        assert not consumer.is_alive()


for part in PARTS:
    {"pubsub": pubsub, "blocking": blocking, "closed": closed, "failover": failover}[part]()
    print("ok:", part, flush=True)
