"""One node's HTTP port against RFC 9110 and 9112. Whatever is refused must change nothing."""
import concurrent.futures
import http.client
import io
import socket
import time

import redis
from http_lib import PORT, QUICK, Client, WebSocket, connect, kvctl, read_all, run, url

one = Client()
resp = redis.Redis("127.0.0.1", PORT)
LINE = b"PUT /v1/kv/default/k HTTP/1.1\r\n"
PUT = LINE + b"Host: localhost\r\n"
BODY = b"Content-Length: 1\r\n\r\nx"
CHUNKED = PUT + b"Transfer-Encoding: chunked\r\n\r\n"
CHUNKS = b"\r\n1\r\nx\r\n0\r\n\r\n"
DATE = "Sat, 01 Jan 2000 00:00:00 GMT"


def send(request, bytewise=False):
    with connect() as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for piece in [request[i:i + 1] for i in range(len(request))] if bytewise else [request]:
            sock.sendall(piece)
        return int(sock.recv(4096)[9:12])


def check(want, requests):
    """Each gets this status, whole and in pieces, and only 200 changes anything."""
    wrong = []
    for request in requests:
        for bytewise in (False, True):
            resp.set("k", "old")
            got = send(request, bytewise), resp.get("k"), resp.dbsize()
            if got != (want, b"x" if want == 200 else b"old", 1):
                wrong.append((request, got))
    assert not wrong, wrong


def at(target, host=b"localhost"):
    return b"PUT %s HTTP/1.1\r\nHost: %s\r\n" % (target, host) + BODY


def field_syntax():
    check(400, [PUT + line + BODY for line in (
        b"If-None-Match : *\r\n", b"If-None-Match\t: *\r\n", b"Connection : close\r\n", b"Upgrade : a\r\n", b": a\r\n",
        b" If-None-Match: *\r\n", b"A: b\r\n If-None-Match: *\r\n", b"A:\r\n\tb\r\n", b"A b: c\r\n", b"A(: b\r\n",
        b"A:\rx", b"A: b\rB: c\r\n", b"A: b\r\r\n", b"A: b\n", b"A:\n", b"A: b\0\r\n", b"A: \x7f\r\n",
        b"\xc3\xa4: b\r\n", b"Idempotency-Key: a\r\nIdempotency-Key: b\r\n")])
    check(400, [LINE + b" Host: localhost\r\n" + BODY, LINE[:-2] + b"\nHost: localhost\r\n" + BODY,
                PUT + b"Content-Length: 1\r\n\rxx", PUT + b"Content-Length: 1\r\n\nx",
                b"POST /v1/kv/default/n?incr=1 RTSP/1.0\r\n\r\n", b"POST /v1/kv/default/n?incr=1\r\n\r\n"])
    check(200, [PUT + line + BODY for line in (b"A:\r\n", b"A: \t \r\n", b"A: \xff\tb\r\n", b"if-match:\t* \t\r\n")])
    check(200, [b"\r\n" + PUT + BODY])


def framing():
    check(400, [PUT + b"Content-Length" + rest + b"\r\n\r\nx" for rest in (
        b" : 1", b": +1", b": 0x1", b": 1 1", b": 1, 2", b":", b": 18446744073709551617", b":\r\n 1")])
    check(400, [PUT + b"Transfer-Encoding" + rest + b"\r\n" + CHUNKS for rest in (
        b" : chunked", b":", b": identity", b": chunked, chunked", b": chunked, gzip", b": chunkedx",
        b": chunked\r\nTransfer-Encoding: chunked", b": chunked\r\nContent-Length: 0", b":\r\nContent-Length: 1")])
    check(400, [CHUNKED + chunks for chunks in (
        b"5\r\nhello!!0\r\n\r\n", b"1\r\nx0\r\n\r\n", b"1\r\nx\n0\r\n\r\n", b"1\nx\r\n0\r\n\r\n", b"1\rxx\r\n0\r\n\r\n",
        b"1;a\nb\r\nx\r\n0\r\n\r\n", b"-1\r\nx\r\n0\r\n\r\n", b"10000000000000001\r\nx\r\n0\r\n\r\n", b"\r\n\r\n",
        b"1 2\r\nx\r\n0\r\n\r\n", b"1\r\nx\r\n0\r\n\rx", b"1\r\nx\r\n0\r\n\n", b"1\r\nx\r\n0\r\nA : b\r\n\r\n",
        b"1\r\nx\r\n0\r\nIf-None-Match: *\r\n\r\n")])
    check(400, [CHUNKED.replace(b"1.1", b"1.0") + CHUNKS[2:]])
    check(200, [CHUNKED + b'01;f;c="d e";a=b\r\nx\r\n000\r\nDigest: a\r\n\r\n',
                PUT + b"transfer-encoding:  Chunked \r\n" + CHUNKS, PUT + b"Content-Length: 001 \r\n\r\nx"])
    assert send(CHUNKED + b"0\r\nA: " + b"b" * 70000 + b"\r\n\r\n") == 431
    for head in (PUT + b"Transfer-Encoding: identity\r\n\r\n", PUT + b"Expect: a\r\nContent-Length: 99\r\n\r\n",
                 b"GET /livez HTTP/1.0\r\nConnection: keep-alive\r\nTransfer-Encoding: chunked\r\n\r\n",
                 b"GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"):
        resp.set("k", "old")
        with connect() as sock:  # what follows is no request
            sock.sendall(head + PUT + BODY)
            sock.shutdown(socket.SHUT_WR)
            assert read_all(sock).count(b"HTTP/1.1 ") == 1 and resp.get("k") == b"old", head


def hosts_and_targets():
    path = b"/v1/kv/default/k"
    check(400, [at(path, host) for host in (b"localhost:x", b"localhost:1:2", b"a b", b"localhost, a", b"u@localhost",
                                            b"localhost:1/a", b"[::1", b"[::1]x", b"[a]", b":80", b"a%zz")])
    check(400, [at(target) for target in (path + b"#a", path + b"\tb", b"ftp://localhost" + path, b"http://" + path,
                                          b"http://u@localhost" + path, path[1:])])
    check(403, [at(b"http://other.example" + path)])
    check(421, [at(b"https://localhost" + path)])
    check(200, [at(b"HTTP://localhost:1" + path, b"other.example"), at(path, b"[::1]:80"), at(path, b"localhost:")])
    assert send(b"GET /livez HTTP/1.1\r\nHost: a b\r\n\r\n") == 400
    assert send(b"OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n") == 204
    assert send(at("/v1/kv/default/?key=größe".encode())) == 200 and resp.delete("größe") == 1  # as curl sends it


def content_and_expectations():
    check(400, [PUT + b"Content-Range: bytes 2-2/3\r\n" + BODY, PUT + b"Content-Range: bytes */3\r\n\r\n"])
    check(415, [PUT + b"Content-Encoding: gzip\r\n\r\n", PUT + b"Content-Encoding: identity, br\r\n" + BODY,
                PUT + b"Content-Encoding: identity\r\nContent-Encoding: gzip\r\n" + BODY])
    check(417, [PUT + b"Expect: 100-continue, more\r\n" + BODY])
    check(200, [PUT.replace(b"1.1", b"1.0") + b"Expect: 100-continue\r\n" + BODY,
                PUT + b"Content-Encoding: identity\r\n" + BODY])
    with connect() as sock:
        sock.sendall(PUT + b"Expect: 100-Continue\r\n" + BODY[:-1])
        assert sock.recv(99) == b"HTTP/1.1 100 Continue\r\n\r\n"
        sock.sendall(b"x")
        assert sock.recv(999)[9:12] == b"200"
    upgrade = (b"GET /v1/ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: keep-alive, Upgrade\r\n"
               b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
    assert [send(r) for r in (upgrade, upgrade.replace(b"1.1", b"1.0"), upgrade.replace(b", Upgrade", b""))] == [
        101, 426, 426]


def every_write_minds_preconditions():
    writes = {("PUT", "/v1/kv/{keyspace}/{key}"): (url("k"), "5"),
              ("DELETE", "/v1/kv/{keyspace}/{key}"): (url("k"), None),
              ("POST", "/v1/kv/{keyspace}/{key}"): (url("k") + "?incr=1", None),
              ("POST", "/v1/txn"): ("/v1/txn", {"commands": [["SET", "k", "x"]]}),
              ("PUT", "/v1/keyspaces/{name}"): ("/v1/keyspaces/new", {"partitions": 1}),
              ("PUT", "/v1/faults/partition"): ("/v1/faults/partition", {"groups": "1"}),
              ("DELETE", "/v1/faults"): ("/v1/faults", None)}
    paths = one("GET", "/v1/openapi.json").json["paths"]
    assert set(writes) == {(m.upper(), path) for path in paths for m in paths[path] if m not in ("get", "parameters")}
    tag = one("PUT", url("k"), "1").headers["ETag"]
    kvctl("fault", "delay", "1ms")

    def state():
        return (one("GET", url("k")).headers["ETag"], one("GET", "/v1/cluster").json["keyspaces"],
                one("GET", "/v1/faults").body.count(b"delay"))
    before = state()
    assert before[2] > 0
    for (method, _), (path, body) in writes.items():
        for other in ('"9:9"', "W/" + tag, '"0' + tag[1:], ""):
            one.error(method, path, body, want=412, says="If-Match", If_Match=other)
        one.error(method, path, body, says="If-None-Match", If_None_Match=tag)
        one.error(method, path, body, says="If-Unmodified-Since", If_Unmodified_Since=DATE)
        one.error(method, path, body, says="Content-Range", Content_Range="bytes 0-0/9")
        if "keyspaces" not in path:
            one.error(method, path, body, want=412 if "/kv/" in path else 400, If_None_Match="*")
    ws = WebSocket()
    assert ws.ask(op="txn", commands=[["DEL", "k"]], if_match="9:9")["status"] == 412
    assert ws.ask(op="txn", commands=[["DEL", "k"]], if_none_match="*")["status"] == 400
    one("PUT", url("absent"), "v", want=412, If_Match='"0:0"')
    assert state() == before
    one("DELETE", "/v1/faults")
    one("PUT", url("k"), "2", If_Match=tag + ",", If_Unmodified_Since=DATE, If_Modified_Since=DATE)
    one("PUT", "/v1/keyspaces/new", {"partitions": 1}, want=201, If_None_Match="*")
    one.error("PUT", "/v1/keyspaces/new", {"partitions": 1}, want=412, says="is there", If_None_Match="*")
    one("PUT", "/v1/keyspaces/new", {"partitions": 1}, want=409)
    one("PUT", "/v1/keyspaces/wide", {"replicas": 9}, want=409, If_None_Match="*")
    kvctl("keyspace", "create", "small", "--max-value", "1KiB")
    for headers in {}, {"If_None_Match": "*"}:
        one.error("PUT", url("k", "small"), b"x" * 1025, want=413, says="limit.value", **headers)
        one.error("PUT", url("k" * 65536), "v", want=413, says="key", **headers)


def reads_mind_preconditions():
    kvctl("keyspace", "alter", "default", "--feed", "1h")
    tag = one("PUT", url("k"), "1").headers["ETag"]
    get = b"GET /v1/kv/default/k HTTP/1.1\r\n"
    for name, want in (b"If-Match", 200), (b"If-None-Match", 304):
        lines = b'%s: "1:0"\r\nHost: localhost\r\n%s: "a,b",\t%s\r\n' % (name, name, tag.encode())
        assert send(get + lines + b"\r\n") == want
    assert WebSocket().ask(op="get", key="k", if_match=tag.strip('"'))["status"] == 200
    for path in ("/v1/kv/default", "/v1/watch/default", "/v1/status", "/"):
        one("GET", path, want=412, If_Match=tag)
        one("GET", path, want=304, If_None_Match="*")
    one("GET", "/v1/status", If_Match="*", If_None_Match=tag)
    one("GET", "/v1/jobs/999", want=404, If_Match=tag)


class Paced(io.RawIOBase):
    """Reads a socket at `rate` bytes a second for several times limit.output_time, and then at full speed."""

    def __init__(self, sock, rate):
        self.sock, self.rate, self.end = sock, rate, time.monotonic() + (6 if QUICK else 60)

    def readable(self):
        return True

    def readinto(self, buffer):
        if time.monotonic() > self.end:
            return self.sock.recv_into(buffer)
        size = self.sock.recv_into(buffer, min(len(buffer), self.rate // 20))
        time.sleep(size / self.rate)
        return size

    def makefile(self, _):
        return io.BufferedReader(self)


def slow_readers_fall_behind():
    rate, sizes = 100000 if QUICK else 10000, [30000] * 10 + [2 << 20] + [30000] * 200
    resp.set("large", b"v" * (8 << 20))

    def paced_get(path):
        sock = connect()
        sock.sendall(b"GET %s HTTP/1.0\r\n\r\n" % path)
        response = http.client.HTTPResponse(Paced(sock, rate if b"watch" in path else 2 * rate))
        response.begin()
        return response
    events, value = paced_get(b"/v1/watch/default"), paced_get(b"/v1/kv/default/large")
    steady, leaving = (WebSocket(wrap=lambda sock: Paced(sock, rate).makefile("rb")) for _ in range(2))
    assert steady.ask(op="watch")["status"] == leaving.ask(op="watch")["status"] == 200

    def read_events():
        lines = (line for line in events if line.startswith(b"data: ") and b'"put"' in line)
        return sum(1 for _ in zip(sizes, lines))

    def leave():  # a message is not held back until the watch has caught up
        leaving.receive()
        time.sleep(0.5)
        leaving.send({"id": 1, "op": "unwatch"})
        return next(i for i in range(len(sizes)) if leaving.receive().get("status") == 204)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        readers = [pool.submit(f) for f in (read_events, lambda: [len(steady.receive()["value"]) for _ in sizes],
                                            lambda: len(value.read()), leave)]
        for size in sizes:
            resp.set("slow", b"v" * size)
        results = [reader.result() for reader in readers]
    assert results[:3] == [len(sizes), sizes, 8 << 20] and results[3] < 50, results
    assert b"\nkvd_http_slow_consumers_total 0\n" in one("GET", "/metrics").body


run(field_syntax, framing, hosts_and_targets, content_and_expectations, every_write_minds_preconditions,
    reads_mind_preconditions, slow_readers_fall_behind)
