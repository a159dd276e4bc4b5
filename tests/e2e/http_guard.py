"""One node's HTTP port with bad input, users, rate limits and TLS."""
import os
import random
import select
import signal
import socket
import ssl
import struct
import time

from http_lib import HTTP, QUICK, Client, Events, cluster, connect, kvctl, node_pid, own_memory_mb, read_all, run
from http_lib import tool, until, url

T = os.environ["T"]
PUT = b"PUT /v1/kv/default/k HTTP/1.1\r\nHost: localhost\r\n"
UPLOAD = b"POST /v1/txn HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 30000000\r\n\r\n"
UPGRADE = (b"GET /v1/ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
           b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")


def status_of(request):
    with connect() as sock:
        sock.sendall(request)
        return int(sock.recv(4096)[9:12])


def malformed_requests_change_nothing():
    Client()("PUT", url("k"), "kept")
    chunked = PUT + b"Transfer-Encoding: chunked\r\n"
    for want, request in [
            (400, b"\x16\x03\x01\x02\x00\x01"), (400, b"SET k v\r\n"), (400, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
            (400, b"GET / HTTP/1.1\r\n\r\n"), (400, PUT + b"Host: localhost\r\n\r\n"), (400, PUT + b"No colon\r\n\r\n"),
            (400, PUT + b"Content-Length: -1\r\n\r\n"), (400, PUT + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n"),
            (400, chunked + b"Content-Length: 3\r\n\r\n0\r\n\r\n"), (400, chunked + b"\r\nzz\r\n"),
            (400, PUT + b"Transfer-Encoding: gzip\r\n\r\nabc"), (426, UPGRADE.replace(b": 13", b": 8")),
            (400, PUT + b"Transfer-Encoding: gzip, chunked\r\n\r\n1\r\na\r\n0\r\n\r\n"),
            (415, PUT + b"Content-Encoding: gzip\r\nContent-Length: 1\r\n\r\na"),
            (413, PUT + b"Content-Length: 99999999999\r\n\r\n"), (431, PUT + b"A: b\r\n" * 20000 + b"\r\n"),
            (413, chunked + b"\r\n900000\r\n" + b"x" * 0x900000 + b"\r\n0\r\n\r\n"),
            (414, b"GET /" + b"a" * 100000 + b" HTTP/1.1\r\n\r\n"),
            (400, PUT.replace(b"/k ", b"/k%2 ") + b"\r\n"), (400, PUT.replace(b"/k ", b"/k?ttl=%zz ") + b"\r\n"),
            (404, b"GET /dashboard/..%2f..%2froutes.c HTTP/1.0\r\n\r\n")]:
        assert status_of(request) == want, request[:120]
    Client().error("PUT", url("k"), b"x" * (9 << 20), want=413, says="limit.value")
    Client().error("POST", "/v1/txn", b"[" * 100000, says="bad JSON")
    Client().error("POST", "/v1/txn", b'{"commands":[' + b"[]," * 500000 + b"[]]}", want=413)
    with connect() as sock:  # it leaves in mid-body
        sock.sendall(PUT + b"Content-Length: 10\r\n\r\nhalf")
    assert Client()("GET", url("k")).body == b"kept"


def slow_requests_end():
    silent, head, body = connect(), connect(), connect()
    head.sendall(PUT)
    body.sendall(PUT + b"Content-Length: 10\r\n\r\nhalf")
    assert head.recv(99)[9:12] == body.recv(99)[9:12] == b"408" and read_all(silent) == b""


def frame(first_byte, payload, size=None):
    return bytes([first_byte, 0x80 | 127]) + struct.pack(">Q", size) + bytes(4) if size else (
        bytes([first_byte, 0x80 | len(payload)]) + bytes(4) + payload)


def malformed_frames_close():
    for code, data in [(1002, b"\x81\x02hi"), (1002, frame(0xC1, b"{}")), (1007, frame(0x81, b"\xff")),
                       (1003, frame(0x82, b"{}")), (1009, frame(0x81, b"", 1 << 40) + b"x"),
                       (1002, frame(0x80, b"{}"))]:
        with connect() as sock:
            sock.sendall(UPGRADE)
            assert b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" in sock.recv(4096)
            sock.sendall(data)
            assert sock.recv(4096)[:4] == b"\x88\x02" + struct.pack(">H", code), data


def declared_bodies_count_at_once():
    uploads = [connect() for _ in range(3)]
    for sock in uploads:
        sock.sendall(UPLOAD)
    assert sorted(int(sock.recv(4096)[9:12]) for sock in uploads) == [100, 100, 503]
    close_uploads(uploads)


def silent_uploads_make_room():
    def upload():
        sock = connect()
        sock.sendall(UPLOAD)
        assert sock.recv(4096)[9:12] == b"100"
        return sock

    def message():
        sock = connect()
        sock.sendall(UPGRADE + frame(0x81, b"", 30000000) + b" ")
        assert sock.recv(4096)[9:12] == b"101"
        return sock

    for begin, refusal in [(upload, b"HTTP/1.1 408"), (message, b"\x88")]:
        slow, silent = message(), begin()
        for _ in range(12):
            time.sleep(0.1)
            slow.sendall(b" ")
            Client()("GET", "/livez")  # silence counts only while the node runs
        newcomer = upload()
        assert silent.recv(4096).startswith(refusal)
        assert not select.select([slow], [], [], 0)[0]
        close_uploads([slow, silent, newcomer])


def a_stall_of_the_node_is_not_silence():
    newcomer, *uploads = [connect() for _ in range(3)]
    for sock in uploads:
        sock.sendall(UPLOAD)
        assert sock.recv(4096)[9:12] == b"100"
    os.kill(node_pid(1), signal.SIGSTOP)
    try:
        newcomer.sendall(UPLOAD)
        time.sleep(1.1)
        for sock in uploads:
            sock.sendall(b" ")
    finally:
        os.kill(node_pid(1), signal.SIGCONT)
    assert newcomer.recv(4096)[9:12] == b"503"
    assert not select.select(uploads, [], [], 0)[0]
    close_uploads([newcomer, *uploads])


def close_uploads(uploads):
    for sock in uploads:
        sock.close()
    until("the uploads are gone", lambda: b"\nkvd_http_buffered_bytes 0\n" in Client()("GET", "/metrics").body)


def memory_stays_flat():
    dice, before = random.Random(1), own_memory_mb(1)
    samples = [PUT.replace(b"/k ", b"/fuzz?ttl=5 ") + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
               b'POST /v1/txn HTTP/1.0\r\nContent-Length: 26\r\n\r\n{"commands":[["GET","k"]]}',
               UPGRADE + frame(0x81, b'{"id":1,"op":"scan","prefix":"k","limit":5}') + frame(0x89, b"")]
    for i in range(300 if QUICK else 10000):
        if i % 100 == 0:  # else the node accepts thousands at once, and malloc keeps what they took
            Client()("GET", url("k"))
        data = bytearray(dice.choice(samples))
        for _ in range(dice.randint(1, 3)):
            data[dice.randrange(len(data))] = dice.randrange(256)
        with connect() as sock:
            sock.sendall(data)
    uploads = [connect() for _ in range(100 if QUICK else 500)]
    for sock in uploads:
        try:
            sock.sendall(PUT + b"Content-Length: 1048576\r\n\r\n" + bytes(1000000))
        except ConnectionError:
            pass
    assert Client()("GET", url("k")).body == b"kept"
    assert own_memory_mb(1) < before + 90 + int(os.environ.get("RSS_SLACK_MB", 0)), (before, own_memory_mb(1))
    close_uploads(uploads)


def users_and_rights():
    kvctl("keyspace", "create", "shop", "--partition", "hash:1", "--feed", "1h")
    kvctl("user", "add", "app", "write", "shop", "--password", stdin="p:w\n")
    kvctl("user", "add", "viewer", "read", "*", "--password", stdin="look\n")
    nobody, app, viewer = Client(), Client(user="app:p:w"), Client(user="viewer:look")
    assert nobody("GET", url("k"), want=401).headers["WWW-Authenticate"].startswith("Basic")
    nobody("GET", "/metrics", want=401)
    nobody("GET", "/readyz")
    assert status_of(UPGRADE) == status_of(PUT + b"Content-Length: 1000000\r\n\r\n") == 401
    app("PUT", url("k", "shop"), "v")
    for path in (url("k"), "/v1/kv/default", "/v1/watch/default", "/v1/status", "/v1/hot", "/metrics", "/v1/jobs",
                 "/v1/doctor", "/v1/history"):
        app("GET", path, want=403)
    app("POST", "/v1/txn", {"commands": [["DEL", "k"]]}, want=403)
    app.headers = {}  # a connection keeps no login
    app("GET", url("k", "shop"), want=401)
    for path in ("/metrics", "/v1/doctor", "/v1/history"):
        viewer("GET", path)
    viewer("PUT", url("k"), "v", want=403)
    viewer("PUT", "/v1/faults/partition", {"groups": "1"}, want=403)
    viewer("PUT", "/v1/keyspaces/mine", {}, want=403)
    events = Events(Client(user="viewer:look"), "/v1/watch/shop")
    events.next()
    kvctl("user", "revoke", "viewer", "read", "*")
    Client(user="app:p:w")("PUT", url("secret", "shop"), "v")
    assert events.change()["error"]["code"] == "DENIED" and events.next() is None


def rate_limits():
    app = Client(user="app:p:w")
    assert "RateLimit-Limit" not in app("GET", url("k", "shop")).headers
    kvctl("limit", "set", "2/m", "--user", "app", "--burst", "2")
    assert [app("GET", url("k", "shop")).headers["RateLimit-Remaining"] for _ in range(2)] == ["1", "0"]
    refused = app("GET", url("k", "shop"), want=429)
    assert refused.json["error"]["code"] == "THROTTLED" and 1 <= int(refused.headers["Retry-After"]) <= 30
    assert refused.headers["RateLimit-Limit"] == "2" and int(refused.headers["RateLimit-Reset"]) <= 60
    kvctl("limit", "remove", "--user", "app")
    Client(user="app:wrong")("GET", url("k", "shop"), want=401)


def certificate():
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
         "-subj", "/CN=kvd", "-addext", "subjectAltName=IP:127.0.0.1",
         "-keyout", f"{T}/key.pem", "-out", f"{T}/cert.pem")
    return ssl.create_default_context(cafile=f"{T}/cert.pem")


def is_trusted(context):
    try:
        return Client(tls=context)("GET", "/livez").json["ok"]
    except ssl.SSLCertVerificationError:
        return False


def tls_with_reload():
    old = certificate()
    cluster("down")
    os.environ.update(KVD_TLS_CERT=f"{T}/cert.pem", KVD_TLS_KEY=f"{T}/key.pem")
    cluster("start", "1")
    app, value = Client(user="app:p:w", tls=old), os.urandom(1 << 20)
    app("PUT", url("big", "shop"), value)
    events = Events(Client(user="app:p:w", tls=old), "/v1/watch/shop")
    new = certificate()
    os.kill(node_pid(1), signal.SIGHUP)
    until("the new certificate", lambda: is_trusted(new))
    assert not is_trusted(old) and app("GET", url("big", "shop")).body == value  # open connections go on
    tool("curl", "-sf", "--cacert", f"{T}/cert.pem", "-u", "app:p:w", "-XPUT", "-dv",
         f"https://127.0.0.1:{HTTP}/v1/kv/shop/c")
    assert events.change()["key"] == "c"


def a_taken_port_stops_nothing():
    cluster("down")
    with socket.create_server(("127.0.0.1", HTTP)):
        cluster("start", "1")
        assert kvctl("get", "k").strip() == "kept"
    with open(f"{T}/c/node-1/log") as log:
        assert "http-off" in log.read()


run(malformed_requests_change_nothing, slow_requests_end, malformed_frames_close, declared_bodies_count_at_once,
    silent_uploads_make_room, a_stall_of_the_node_is_not_silence, memory_stays_flat, users_and_rights,
    rate_limits, tls_with_reload, a_taken_port_stops_nothing)
