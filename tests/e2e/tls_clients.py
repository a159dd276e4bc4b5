"""Follows the sections on TLS of docs/guide/security.md. `make test` runs the cases that need one node."""
import json
import os
import signal
import socket
import ssl
import subprocess
import threading
import time

import redis
from http_lib import PORT, QUICK, Client, cluster, kvctl, node_pid, run, tool, until
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel

T, B = os.environ["T"], os.environ["B"]
TLS = {"KVD_TLS_CERT": T + "/live/node.pem", "KVD_TLS_KEY": T + "/live/node.key"}
BOTH = {**TLS, "KVD_TLS_ALLOW_PLAIN": "true"}
MUTUAL = {**TLS, "KVD_TLS_CLIENT_CA": T + "/live/ca.pem", "KVD_TLS_CLIENT_USER": "true"}


def issue(folder, name):
    """Makes a certificate, signed by the folder's authority unless it is that authority."""
    os.makedirs(f"{T}/{folder}", exist_ok=True)
    signed = ["-CA", f"{T}/{folder}/ca.pem", "-CAkey", f"{T}/{folder}/ca.key", "-addext", "basicConstraints=CA:FALSE",
              "-addext", "subjectAltName=IP:127.0.0.1,IP:127.0.0.2,IP:127.0.0.3"]
    tool("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days=99",
         "-subj", f"/CN={name}", "-keyout", f"{T}/{folder}/{name}.key", "-out", f"{T}/{folder}/{name}.pem",
         *(signed if name != "ca" else ["-addext", "keyUsage=keyCertSign"]))


def swap(folder):
    os.symlink(folder, T + "/live.new")
    os.rename(T + "/live.new", T + "/live")


def secure(name=None, folder="first", trusted="first"):
    shown = {"ssl_certfile": f"{T}/{folder}/{name}.pem", "ssl_keyfile": f"{T}/{folder}/{name}.key"} if name else {}
    return {"ssl": True, "ssl_ca_certs": f"{T}/{trusted}/ca.pem", **shown}


def connect(node=1, port=PORT, **options):
    return redis.Redis(f"127.0.0.{node}", port, socket_timeout=10, decode_responses=True, **options)


def fails(action):
    try:
        action()
    except (redis.RedisError, OSError):
        return True
    return False


def restart(node, settings):
    pid = node_pid(node)
    os.kill(pid, signal.SIGTERM)
    until("the stop", lambda: not os.path.exists(f"/proc/{pid}/fd/2"))
    subprocess.run(["tools/cluster", "start", "--dir", T + "/c", str(node)], capture_output=True, check=True,
                   env={**os.environ, "BUILD": B, **settings}, timeout=60)


def findings():
    done = subprocess.run([B + "/kvctl", "--cluster", T + "/c/cluster.json", "doctor", "-o", "json"],
                          capture_output=True, timeout=60)
    return " | ".join(f["text"] for f in json.loads(done.stdout)["findings"] if f["check"] == "plain_text")


def mistakes_are_named():
    for settings, cause in (({"KVD_TLS_ALLOW_PLAIN": "true"}, "needs tls.cert"),
                            ({**TLS, "KVD_TLS_CLIENT_USER": "true"}, "needs tls.client_ca"),
                            ({**TLS, "KVD_TLS_CLIENT_CA": T + "/live/ca.key"}, "tls.client_ca: ")):
        done = subprocess.run([B + "/kvd", "--check-config"], env=settings, capture_output=True, text=True, timeout=60)
        assert done.returncode == 2 and cause in done.stderr, done


def one_port_serves_both():
    cluster("up", "--nodes", 1, "--base-port", PORT)
    restart(1, {**BOTH, "KVD_LIMIT_HANDSHAKE": "300ms", "KVD_WORKERS": "2"})
    idle = socket.create_connection(("127.0.0.1", PORT), timeout=10)
    value = os.urandom(500000).hex()
    assert connect(**secure()).set("k", value)
    assert "no client has used it" in findings()
    assert connect().get("k") == value
    Client()("GET", "/readyz")
    Client(tls=ssl.create_default_context(cafile=T + "/first/ca.pem"))("GET", "/readyz")
    assert "127.0.0.1 (resp" in findings() and "127.0.0.1 (http" in findings(), findings()
    time.sleep(0.4)
    idle.sendall(b"PING\r\n")
    idle.shutdown(socket.SHUT_WR)
    assert idle.recv(100) == b"+PONG\r\n"
    assert not os.path.exists(T + "/c/node-1/data/tls-required")


def certificates_name_users():
    restart(1, MUTUAL)
    kvctl("user", "add", "shop", "read", "default", "--no-password")
    assert fails(connect().ping) and fails(connect(**secure()).ping)
    assert fails(connect(**secure("shop", "second")).ping), "a certificate of another authority"
    assert fails(lambda: connect(**secure("nobody")).get("k")), "an unknown user"
    shop = connect(**secure("shop"), single_connection_client=True)
    assert shop.acl_whoami() == "shop" and shop.get("k") and fails(lambda: shop.set("k", "v"))
    context = ssl.create_default_context(cafile=T + "/first/ca.pem")
    context.load_cert_chain(T + "/first/shop.pem", T + "/first/shop.key")
    Client(tls=context)("GET", "/v1/kv/default/k")
    Client(tls=context)("PUT", "/v1/kv/default/k", "v", want=403)
    Client(tls=context, user="shop:guess")("GET", "/v1/kv/default/k", want=401)

    swap("second")
    renewed = secure("shop", "second", "second")
    until("the renewal", lambda: not fails(connect(**renewed).ping))
    assert fails(connect(**secure("shop", "first", "second")).ping) and shop.get("k")
    kvctl("user", "remove", "shop")
    assert fails(lambda: shop.get("k")) and fails(lambda: connect(**renewed).get("k"))
    swap("first")


def an_expired_certificate_resumes_no_session():
    kvctl("user", "add", "shop", "read", "default", "--no-password")
    restart(1, MUTUAL)
    with open(T + "/ca.cnf", "w") as settings, open(T + "/index", "w"):
        settings.write(f"[ca]\ndefault_ca=own\n[own]\ndatabase={T}/index\nnew_certs_dir={T}\nrand_serial=yes\n"
                       "default_md=sha256\npolicy=names\n[names]\ncommonName=supplied\n")
    tool("openssl", "req", "-new", "-key", T + "/first/shop.key", "-subj", "/CN=shop", "-out", T + "/brief.csr")
    end = int(time.time()) + 5
    tool("openssl", "ca", "-batch", "-config", T + "/ca.cnf", "-cert", T + "/first/ca.pem", "-keyfile",
         T + "/first/ca.key", "-in", T + "/brief.csr", "-out", T + "/brief.pem", "-enddate",
         time.strftime("%y%m%d%H%M%SZ", time.gmtime(end)))

    def ping(context, session=None):
        with context.wrap_socket(socket.create_connection(("127.0.0.1", PORT), timeout=10),
                                 server_hostname="127.0.0.1", session=session) as client:
            client.sendall(b"PING\r\n")
            assert client.recv(100) == b"+PONG\r\n" and client.session_reused == (session is not None)
            return client.session

    sessions = {}
    for version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
        context = ssl.create_default_context(cafile=T + "/first/ca.pem")
        context.maximum_version = version
        context.load_cert_chain(T + "/brief.pem", T + "/first/shop.key")
        sessions[context] = ping(context, ping(context))
    time.sleep(max(0, end + 1 - time.time()))
    for context, session in sessions.items():
        assert fails(lambda: ping(context, session)), context.maximum_version


class Load(threading.Thread):
    """Writes through Sentinel, and reconnects as applications do. Any error that reaches it ends it."""

    def __init__(self, **options):
        super().__init__(daemon=True)
        options["socket_timeout"] = 10
        sentinels = Sentinel([(f"127.0.0.{n}", PORT + 4) for n in (1, 2, 3)], sentinel_kwargs=options, **options)
        self.client = sentinels.master_for("mymaster", retry=Retry(ConstantBackoff(0.05), 3),
                                           retry_on_error=[redis.ConnectionError])
        self.count, self.is_wanted = 0, True
        self.start()
        until("the first write", lambda: self.count > 0)

    def run(self):
        while self.is_wanted:
            self.client.set(f"key{self.count % 50}", self.count)
            self.count += 1
            time.sleep(0.005)

    def end(self):
        count = self.count
        until("a further write", lambda: self.count > count or not self.is_alive())
        assert self.is_alive(), "a request has failed"
        self.is_wanted = False
        self.join()


def the_guide_fails_no_request():
    cluster("wipe", "all")
    cluster("up", "--nodes", 3, "--base-port", PORT)
    plain = Load()
    restart(1, BOTH)
    until("the finding", lambda: "node 2 serves only plain text" in findings())
    restart(2, BOTH)
    restart(3, BOTH)
    until("the plain client", lambda: "127.0.0.1 (resp" in findings())
    encrypted = Load(**secure())
    plain.end()
    for node in 1, 2, 3:
        restart(node, TLS)
    encrypted.end()
    assert findings() == ""


def sentinel_names_what_its_client_can_use():
    for node, settings in (2, BOTH), (3, {}):
        os.remove(f"{T}/c/node-{node}/data/tls-required")
        restart(node, settings)
    for _ in range(3):
        for node, options, usable in (1, secure(), "12"), (2, secure(), "12"), (2, {}, "23"), (3, {}, "23"):
            sentinel = connect(node, PORT + 4, **options)
            host, _ = sentinel.sentinel_get_master_addr_by_name("mymaster")
            others = sentinel.sentinel_slaves("mymaster") + sentinel.sentinel_sentinels("mymaster")
            assert {host[-1], *(other["ip"][-1] for other in others)} <= set(usable), (node, options, host, others)
            assert connect(host[-1], **options).get("key0")
        connect(2, PORT + 4).execute_command("SENTINEL", "FAILOVER", "mymaster")
        time.sleep(0.3)


for authority, names in ("first", "ca node shop nobody"), ("second", "ca node shop"):
    for subject in names.split():
        issue(authority, subject)
swap("first")
run(mistakes_are_named, one_port_serves_both, certificates_name_users)
if not QUICK:
    run(an_expired_certificate_resumes_no_session, the_guide_fails_no_request, sentinel_names_what_its_client_can_use)
