"""Each limit of the manual at its value and one above, on each protocol, with bytes that have to be escaped."""
import base64
import json
import os
import socket
import subprocess
from urllib.parse import quote

import redis
from http_lib import PORT, QUICK, Client, Events, WebSocket, connect, kvctl, run, until, url

MIB = 1 << 20
KEY_MAX, TXN_BYTES_MAX, JSON_MAX = 65535, 15 * MIB, 32 * MIB
VALUE_MAX = {"1KiB": 1024, "8MiB": 8 * MIB}[os.environ["KVD_LIMIT_VALUE"]]
B, CLUSTER = os.environ["B"], os.environ["T"] + "/c"
resp = redis.Redis("127.0.0.1", PORT, socket_timeout=120)


class Refused(Exception):
    pass


def binary(size, start=b""):
    return (start + b"\xff\x01" * (size // 2 + 1))[:size]


def b64(data):
    return base64.b64encode(data).decode()


def member(message, name):
    return message[name].encode() if name in message else base64.b64decode(message[name + "_base64"])


def packed(commands):
    return b"".join(b"*%d\r\n" % len(c) + b"".join(b"$%d\r\n%s\r\n" % (len(w), w) for w in c) for c in commands)


class Resp:
    def __init__(self, keyspace="default"):
        self.connection = redis.Connection("127.0.0.1", PORT, socket_timeout=120)
        self.ask([b"SELECT", keyspace.encode()])

    def ask(self, *commands):
        self.connection.send_packed_command([packed(commands)])
        replies = []
        for _ in commands:
            try:
                replies.append(self.connection.read_response())
            except redis.ResponseError as error:
                replies.append(error)
        for reply in replies:
            if isinstance(reply, Exception):
                raise Refused(str(reply))
        return replies[-1]

    def put(self, key, value):
        self.ask([b"SET", key, value])

    def get(self, key):
        return self.ask([b"GET", key])

    def txn(self, commands):
        self.ask([b"MULTI"], *commands, [b"EXEC"])


class Libkv:
    def __init__(self, keyspace="default"):
        self.words = [B + "/limits_client", f"127.0.0.1:{PORT + 1}", CLUSTER + "/client.key", keyspace]

    def call(self, commands, *words):
        done = subprocess.run([*self.words, *words], input=packed(commands), stdout=subprocess.PIPE, check=True)
        result, _, reply = done.stdout.partition(b"\n")
        if result != b"OK":
            raise Refused(done.stdout.decode(errors="replace"))
        return reply

    def put(self, key, value):
        self.call([[b"SET", key, value]], "command")

    def get(self, key):
        return self.call([[b"GET", key]], "command").partition(b"\r\n")[2][:-2]

    def txn(self, commands, *idempotency_key):
        self.call(commands, "txn", *idempotency_key)


class Kvctl:
    def __init__(self, keyspace="default"):
        self.words = [B + "/kvctl", "--cluster", CLUSTER + "/cluster.json", "--timeout", "60s", "--keyspace", keyspace]

    def call(self, *words, stdin=b""):
        done = subprocess.run([*self.words, *words], input=stdin, capture_output=True, timeout=120)
        if done.returncode != 0:
            raise Refused(done.stderr.decode(errors="replace"))
        return done.stdout

    def put(self, key, value):
        self.call("put", key, "-", stdin=value)

    def get(self, key):
        return self.call("get", key, "-")

    def txn(self, commands, *idempotency_key):
        text = b"\n".join(b" ".join(command) for command in commands).replace(b"\xff", b"\\xff")
        self.call("txn", *(f"--idempotency-key={key}" for key in idempotency_key), stdin=text)


def as_json(commands):
    return [[c[0].decode(), *({"base64": b64(word)} for word in c[1:])] for c in commands]


class Http:
    def __init__(self, keyspace="default"):
        self.keyspace = keyspace

    def call(self, method, path, body=None, **headers):
        response = Client()(method, path, body, want=None, **headers)
        if response.status != 200:
            assert response.status in (400, 409, 413), response.body
            raise Refused(response.json["error"]["message"])
        return response

    def put(self, key, value):
        self.call("PUT", url(key, self.keyspace), value)

    def get(self, key):
        return self.call("GET", url(key, self.keyspace)).body

    def txn(self, commands, idempotency_key=None):
        headers = {"Idempotency_Key": idempotency_key} if idempotency_key else {}
        return self.call("POST", "/v1/txn", {"commands": as_json(commands)}, **headers).json

    def scan(self, **fields):
        return self.call("GET", f"/v1/kv/{self.keyspace}?" + "&".join(
            f"{name}={quote(value, safe='')}" for name, value in fields.items())).json


class Ws:
    def __init__(self, keyspace="default"):
        self.keyspace = keyspace

    def call(self, **message):
        reply = WebSocket().ask(keyspace=self.keyspace, **message)
        if reply["status"] != 200:
            assert reply["status"] in (400, 409, 413), reply
            raise Refused(reply["error"]["message"])
        return reply

    def put(self, key, value):
        self.call(op="put", key_base64=b64(key), value_base64=b64(value))

    def get(self, key):
        return member(self.call(op="get", key_base64=b64(key)), "value")

    def txn(self, commands, idempotency_key=None):
        members = {"idempotency_key": idempotency_key} if idempotency_key else {}
        return self.call(op="txn", commands=as_json(commands), **members)

    def scan(self, **fields):
        return self.call(op="scan", **{name + "_base64": b64(value) for name, value in fields.items()})


PROTOCOLS = Resp, Libkv, Kvctl, Http, Ws


def refused(attempt, *says):
    try:
        attempt()
    except Refused as refusal:
        assert any(str(text) in str(refusal) for text in says), (says, str(refusal)[-400:])
    else:
        raise AssertionError(f"not refused: {says}")


def edge(limit, attempt, *says):
    refused(lambda: attempt(limit + 1), limit, *says)
    attempt(limit)


def keys_and_values():
    kvctl("keyspace", "create", "ap", "--mode", "ap", "--partition", "hash:1")
    for keyspace, key_max in ("default", KEY_MAX), ("ap", 480):
        for protocol in PROTOCOLS:
            client, name = protocol(keyspace), protocol.__name__.encode()
            key, value = binary(key_max, name), binary(VALUE_MAX, name)
            client.put(key, value)
            refused(lambda: client.put(key + b"!", b"v"), key_max)
            refused(lambda: client.put(key, value + b"!"), VALUE_MAX, "limit.value")
            assert client.get(key) == value, (keyspace, name)
            Resp(keyspace).ask([b"DEL", key])


def elements_and_messages():
    for protocol in PROTOCOLS:
        edge(VALUE_MAX, lambda size: protocol().txn([[b"RPUSH", binary(KEY_MAX), binary(size)]]), "limit.value")
        assert resp.rpop(binary(KEY_MAX), 2) == [binary(VALUE_MAX)]
    subscriber = redis.Redis("127.0.0.1" if QUICK else "127.0.0.2", PORT).pubsub()
    subscriber.subscribe("channel")
    assert subscriber.get_message(timeout=30)["type"] == "subscribe"
    edge(VALUE_MAX, lambda size: Resp().ask([b"PUBLISH", b"channel", binary(size)]), "limit.value")
    assert subscriber.get_message(timeout=30)["data"] == binary(VALUE_MAX)


def scans_and_watches():
    kvctl("keyspace", "create", "ordered", "--partition", "range", "--feed", "1h")
    key, value = binary(KEY_MAX), binary(VALUE_MAX)
    path = "/v1/watch/ordered?prefix=" + quote(key)
    until("the feed", lambda: Client().send("GET", path).status == 200)
    events, ws = Events(Client(), path), WebSocket()
    assert ws.ask(op="watch", keyspace="ordered", prefix_base64=b64(key))["status"] == 200
    Resp("ordered").put(key, value)
    bounds = {"prefix": key, "from": key, "to": key[:-2] + b"\xff\xff"}
    for row in events.change(), ws.receive(), *(p("ordered").scan(**bounds)["items"][0] for p in (Http, Ws)):
        assert (member(row, "key"), member(row, "value")) == (key, value)
    assert b64(value).encode() in Kvctl("ordered").call("scan", "--prefix", key, "-o", "json")


def scan_pages():
    Resp("ordered").ask([b"MSET", *(word for i in range(10001) for word in (b"row%d" % i, b"v"))])
    for protocol in Http, Ws:
        assert len(protocol("ordered").scan(prefix=b"row", limit=b"10000")["items"]) == 10000
        refused(lambda: protocol("ordered").scan(limit=b"10001"), 10000)


def transaction_counts():
    for protocol in PROTOCOLS:
        client, name = protocol(), protocol.__name__.encode()
        edge(20000, lambda count: client.txn([[b"INCRBY", b"\xff%s%d" % (name, i), b"1"] for i in range(count)]))
        assert resp.get(b"\xff%s19999" % name) == b"1" and not resp.exists(b"\xff%s20000" % name)
        edge(100000, lambda count: client.txn([[b"INCRBY", b"\xff" + name, b"1"]] * count), "100,000", "too large")
        assert resp.get(b"\xff" + name) == b"100000"
        if protocol is not Resp:
            edge(255, lambda size: client.txn([[b"INCR", name]], name.decode().ljust(size, "k")), "too large")
            assert resp.get(name) == b"1"


def transaction_bytes():
    """The limit includes the encoding, for which 1 KiB is left."""
    def writes(size):
        return [[b"SET", b"a", binary(8 * MIB)], [b"SET", b"b", binary(size - 8 * MIB)]]
    for protocol in PROTOCOLS:
        resp.delete("a", "b")
        refused(lambda: protocol().txn(writes(TXN_BYTES_MAX + 1)), "15 MiB", TXN_BYTES_MAX)
        assert not resp.exists("a", "b")
        protocol().txn(writes(TXN_BYTES_MAX - 1024))
        assert resp.strlen("a") + resp.strlen("b") == TXN_BYTES_MAX - 1024
    values = [b"\1" * (8 * MIB), b"\1" * (7 * MIB - 1024)]  # six characters a byte in JSON
    resp.set("a", values[0])
    resp.set("b", values[1])
    for protocol in Http, Ws:
        assert [text.encode() for text in protocol().txn([[b"GET", b"a"], [b"GET", b"b"]])["results"]] == values


def redis_commands():
    def command_of(size):
        head = [b"MSET", b"{t}a", binary(8 * MIB), b"{t}b"]
        return [*head, binary(size - len(packed([[*head, bytes(MIB)]])) + MIB + 2)]  # the last line end is free
    edge(TXN_BYTES_MAX, lambda size: Resp().ask(command_of(size)))
    edge(1 << 20, lambda count: Libkv().call([[b"SREM", b"missing", *[b"m"] * (count - 1)]], "command"))
    assert Resp().ask([b"SREM", b"missing", *[b"m"] * ((1 << 20) - 2)]) == 0
    with socket.create_connection(("127.0.0.1", PORT), 30) as sock:
        sock.sendall(b"*%d\r\n" % ((1 << 20) + 1))
        assert b"invalid multibulk length" in sock.recv(99)
    resp.rpush("list1023", "v")
    edge(1024, lambda count: Resp().ask([b"BLPOP", *(b"list%d" % i for i in range(count)), b"30"]))


def status_of(request):
    with connect() as sock:
        sock.sendall(request)
        return int(sock.recv(4096)[9:12])


def http_requests():
    start, end = b"GET /livez HTTP/1.1\r\nHost: localhost\r\nA: ", b"\r\n\r\n"
    assert [status_of(start.ljust(size - len(end), b"a") + end) for size in (65536, 65537)] == [200, 431]
    assert [status_of(b"GET " + b"/v1/kv/default/missing?".ljust(size, b"&") + b" HTTP/1.0" + end)
            for size in (640 << 10, (640 << 10) + 1)] == [404, 414]
    edge(JSON_MAX, lambda size: Http().call("POST", "/v1/txn", b'{"commands": [["GET", "k"]]}'.ljust(size)))
    ws = WebSocket()
    ws.send(b'{"id": 1, "op": "get", "key": "missing"}'.ljust(JSON_MAX))
    assert ws.receive()["status"] == 404
    ws.sock.sendall(b"\x81\xff" + (JSON_MAX + 1).to_bytes(8, "big") + bytes(5))
    assert ws.receive() == {"closed": 1009}
    edge(1000000, lambda count: Http().call(
        "POST", "/v1/txn", json.dumps({"commands": [["SREM", "missing", *["m"] * (count - 5)]]})))


def websocket_watches():
    ws = WebSocket()
    for i in range(257):
        assert ws.ask(id=i, op="watch", keyspace="ordered")["status"] == (200 if i < 256 else 503)
    assert ws.ask(id=0, op="unwatch")["status"] == 204
    assert [ws.ask(id="i" * size, op="get", key="missing")["status"] for size in (128, 129)] == [404, 400]


def keyspaces_and_sagas():
    def create(name, partition):
        Kvctl().call("keyspace", "create", name, "--partition", partition, "--replicas", "1")
    edge(64, lambda size: create("n" * size, "hash:1"))
    Http("n" * 64).put(b"k", b"v")
    edge(480, lambda size: create("bounded", "range:" + "\\xff" * size))
    edge(1024, lambda count: create("labelled", "list:a=" + "|".join(f"{i:064}" for i in range(count))))
    Resp("labelled").put(b"%064d/k" % 1023, b"v")
    if not QUICK:  # jobs and snapshots hold the labels too
        Kvctl().call("keyspace", "alter", "labelled", "--replicas", "3")
    assert Resp("labelled").get(b"%064d/k" % 1023) == b"v"
    refused(lambda: create("long", "list:a=" + "l" * 65), 64)
    edge(100, lambda count: Kvctl().call("saga", "run", "-", stdin=b"saga s\n" + b"".join(
        b"step s%d\nincr steps 1\nundo\nincr steps -1\n" % i for i in range(count))))
    assert resp.get("steps") == b"100"

    def saga_of(size):  # the limit includes the encoding
        Kvctl().call("saga", "run", "-", stdin=b"saga s\nstep s\nput %s v\n" % (b"k" * size))
    saga_of(65536 - 200)
    refused(lambda: saga_of(65535), "64 KiB", 65536)


def siblings():
    kvctl("keyspace", "create", "siblings", "--mode", "ap", "--conflict", "siblings", "--partition", "hash:1")
    for i in range(64):
        Http("siblings").put(binary(480), binary(VALUE_MAX, b"%d" % i))
    refused(lambda: Http("siblings").put(binary(480), b"v"), 64)
    assert len(Client()("GET", url(binary(480), "siblings"), want=300).json["siblings"]) == 64


def exports():
    for form in "jsonl", "csv":
        kvctl("keyspace", "create", form, "--partition", "hash:1")
        path = f"{os.environ['T']}/rows{VALUE_MAX}.{form}"
        Kvctl("ordered").call("export", path)
        Kvctl(form).call("import", path)
        assert Resp(form).get(binary(KEY_MAX)) == binary(VALUE_MAX), form


def keyspace_counts():
    def create(name, partitions):
        response = Client()("PUT", f"/v1/keyspaces/{name}", {"partitions": partitions, "replicas": 1}, want=None)
        if response.status != 201:
            raise Refused(response.json["error"]["message"])
    for i in range(len(Client()("GET", "/v1/cluster").json["keyspaces"]), 256):
        create(f"n{i:063}", 1)
    edge(2048, lambda count: create("wide", count))
    refused(lambda: create("more", 1), 256)
    until("the partitions", lambda: Client()("PUT", url("k", "wide"), "v", want=None).status == 200)
    assert Libkv("wide").get(b"k") == b"v"


run(keys_and_values, elements_and_messages, scans_and_watches, exports)
if VALUE_MAX < MIB:
    run(scan_pages, websocket_watches, keyspaces_and_sagas, siblings)
    if not QUICK:
        run(transaction_counts, http_requests, keyspace_counts)
else:
    run(transaction_bytes, redis_commands)
