"""What the tests of the HTTP port share: a small client on Python's own, and waiting."""
import base64
import http.client
import json
import os
import socket
import struct
import subprocess
import time
from urllib.parse import quote

PORT = int(os.environ["P"])
HTTP = PORT + 3
PARTITIONS = int(os.environ.get("FIRST_PARTITIONS", "1"))  # that the keyspace `default` starts with
QUICK = os.environ.get("TEST_MODE", "quick") == "quick"
REUSE_SECONDS = 60  # a node closes a connection that is idle for 75


class Client:
    def __init__(self, node=1, user=None, tls=None):
        host = f"127.0.0.{node}"
        self.connection = (http.client.HTTPSConnection(host, HTTP, timeout=30, context=tls) if tls
                           else http.client.HTTPConnection(host, HTTP, timeout=30))
        self.headers = {"Authorization": basic(user)} if user else {}
        self.sent_at = time.monotonic()

    def send(self, method, url, body=None, **headers):
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        if isinstance(body, dict):
            body = json.dumps(body)
        if time.monotonic() - self.sent_at > REUSE_SECONDS:
            self.connection.close()  # the request opens another
        self.sent_at = time.monotonic()
        self.connection.request(method, url, body, {**self.headers, **named})
        return self.connection.getresponse()

    def __call__(self, method, url, body=None, want=200, **headers):
        """Returns the response with .body and, if it is JSON, .json. `want` None accepts any status."""
        response = self.send(method, url, body, **headers)
        response.body = response.read()
        is_json = response.headers["Content-Type"] == "application/json" and response.body
        response.json = json.loads(response.body) if is_json else None
        assert want in (None, response.status), (method, url[:100], response.status, response.body[:300])
        return response

    def error(self, method, url, body=None, want=400, says="", **headers):
        error = self(method, url, body, want, **headers).json["error"]
        assert says in error["message"], error
        return error


def basic(user):
    return "Basic " + base64.b64encode(user.encode()).decode()


def url(key, keyspace="default"):
    return f"/v1/kv/{keyspace}/{quote(key, safe='')}"


def connect(node=1):
    return socket.create_connection((f"127.0.0.{node}", HTTP), timeout=30)


def read_all(sock):
    data = b""
    try:
        while chunk := sock.recv(1 << 16):
            data += chunk
    except ConnectionResetError:
        pass
    return data


def until(what, condition, seconds=40):
    end = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < end, f"timed out: {what}"
        time.sleep(0.05)
    return result


def tool(*words, stdin=None):
    done = subprocess.run([str(word) for word in words], input=stdin, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, (words, done.stdout[-2000:], done.stderr[-2000:])
    return done.stdout


def kvctl(*words, stdin=None):
    return tool(os.environ["B"] + "/kvctl", "--cluster", os.environ["T"] + "/c/cluster.json", *words, stdin=stdin)


def cluster(verb, *words):
    return tool("tools/cluster", verb, "--dir", os.environ["T"] + "/c", *words)


def node_pid(node):
    with open(f"{os.environ['T']}/c/node-{node}/pid") as file:
        return int(file.read())


def own_memory_mb(node):
    with open(f"/proc/{node_pid(node)}/status") as file:
        return next(int(line.split()[1]) for line in file if line.startswith("RssAnon")) // 1024


def run(*tests):
    for test in tests:
        test()
        print("ok:", test.__name__.replace("_", " "), flush=True)


class Events:
    """A stream of server-sent events; `last_id` is what a browser would send when it reconnects."""

    def __init__(self, client, path, **headers):
        self.response = client.send("GET", path, **headers)
        assert self.response.status == 200, self.response.read()
        assert self.response.headers["Content-Type"] == "text/event-stream"
        self.last_id = None

    def next(self):
        """The name and data of the next event, or None at the end of the stream."""
        fields = {}
        while (line := self.response.readline().decode()) != "\n":
            if not line.endswith("\n"):
                return None
            name, value = line[:-1].split(": ", 1)
            fields[name] = value
        self.last_id = fields["id"]
        return fields.get("event", "message"), json.loads(fields["data"])

    def change(self):
        for _ in range(3):
            name, data = self.next()
            if name != "cursor":
                return data
        raise AssertionError(f"no change comes after {self.last_id}")


class WebSocket:
    """A blocking client that reads only when it is asked to."""

    def __init__(self, node=1, wrap=lambda sock: sock.makefile("rb")):
        self.sock = connect(node)
        self.file = wrap(self.sock)
        self.sock.sendall(b"GET /v1/ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                          b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
        assert b" 101 " in self.file.readline()
        while self.file.readline().strip():
            pass

    @staticmethod
    def frame(message):
        text = message if isinstance(message, bytes) else json.dumps(message).encode()
        size = (bytes([0x80 | len(text)]) if len(text) < 126 else
                struct.pack(">BH", 0xFE, len(text)) if len(text) < 65536 else struct.pack(">BQ", 0xFF, len(text)))
        return b"\x81" + size + bytes(4) + text

    def send(self, *messages):
        self.sock.sendall(b"".join(map(self.frame, messages)))

    def receive(self):
        """The next message that is no heartbeat, or {"closed": CODE}."""
        while True:
            kind, size = self.file.read(2)
            if size >= 126:
                size = int.from_bytes(self.file.read(2 if size == 126 else 8), "big")
            payload = self.file.read(size)
            if kind == 0x88:
                return {"closed": int.from_bytes(payload[:2], "big")}
            if kind == 0x81 and set(message := json.loads(payload)) != {"id", "cursor"}:
                return message

    def ask(self, **message):
        self.send({"id": 1, **message})
        return self.receive()
