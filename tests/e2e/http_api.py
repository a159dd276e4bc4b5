"""The HTTP API of three nodes, as docs/reference/http.md describes it."""
import base64
import concurrent.futures
import json
import re

import redis
from http_lib import PORT, QUICK, Client, connect, kvctl, read_all, run, until, url

one, two = Client(1), Client(2)
resp = redis.Redis("127.0.0.3", PORT)


def keys_and_values_are_bytes():
    keys = [b"plain", b"https://a//b/../c", b"a+b c", b"a;b&c=d?e#f", b"line\r\nbreak\0", b"\xff\xfe", "ü%".encode()]
    for key in keys:
        value = bytes(range(256)) + key
        put = one("PUT", url(key), value)
        got = two("GET", url(key))
        assert got.body == value == resp.get(key), key
        assert got.headers["ETag"] == put.headers["ETag"] == f'"{put.json["version"]}"'
        assert got.headers["Kv-Level"] == "linearizable" and int(got.headers["Kv-Partition"]) > 0
        assert len(put.headers["Kv-Replicas"].split(",")) >= 2, put.headers
    one("PUT", "/v1/kv/default/dir/a+b", "slashes")
    assert resp.get("dir/a+b") == b"slashes"
    one("PUT", "/v1/kv/default/?key=..", "")
    assert resp.get("..") == b"" and two("GET", "/v1/kv/default/?key=..").body == b""
    assert base64.b64decode(two("GET", url("plain") + "?format=json").json["value_base64"]).endswith(b"plain")
    head = two("HEAD", url("dir/a+b"))
    assert head.body == b"" and head.headers["Content-Length"] == "7"
    two("DELETE", url("plain"))
    assert one.error("GET", url("plain"), want=404)["code"] == "NOT_FOUND"
    one("DELETE", url("plain"), want=404)
    big = b"x" * (1 << 20)
    one("PUT", url("big"), iter([big[:1000], big[1000:]]))  # chunked
    assert two("GET", url("big")).body == big
    one("DELETE", url("big"))


def preconditions():
    first = one("PUT", url("c"), "1", If_None_Match="*").headers["ETag"]
    one("PUT", url("c"), "2", want=412, If_None_Match="*")
    second = two("PUT", url("c"), "2", If_Match=first).headers["ETag"]
    one("PUT", url("c"), "3", want=412, If_Match=first)
    one("PUT", url("c"), "3", want=412, If_Match='"nonsense"')
    one("PUT", url("absent"), "3", want=412, If_Match="*")
    assert one("GET", url("c"), want=304, If_None_Match=f'"0:1", W/{second}').headers["ETag"] == second
    assert one("GET", url("c"), If_None_Match=first).body == b"2"
    one("GET", url("c"), want=412, If_Match=first)
    one("DELETE", url("c"), want=412, If_Match=first)
    one("DELETE", url("c"), If_Match=second)

    def add(node):
        client, done = Client(node), 0
        for _ in range(2000):
            got = client("GET", url("cas"))
            put = client("PUT", url("cas"), str(int(got.body) + 1), want=None, If_Match=got.headers["ETag"])
            assert put.status in (200, 412), put.body
            done += put.status == 200
            if done == 5:
                return
    one("PUT", url("cas"), "0")
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        list(pool.map(add, (1, 2, 3)))
    assert resp.get("cas") == b"15"


def parameters():
    one("PUT", url("t") + "?ttl=100", "v")
    assert 50 < resp.ttl("t") <= 100 and int(two("GET", url("t")).headers["Kv-Expires-Ms"]) == resp.pexpiretime("t")
    one("PUT", url("t") + "?ttl=20ms", "v", If_Match="*")
    until("expiry", lambda: two("GET", url("t"), want=None).status == 404)
    assert two("GET", url("cas") + "?level=any").headers["Kv-Level"] == "any"
    assert "Kv-Stale-Ms" in two("GET", url("cas") + "?level=bounded:500").headers
    for query, says in [("ttl=0", "ttl must"), ("ttl=soon", "ttl must"), ("ttl=99999999999999999999", "ttl must"),
                        ("tll=1", "takes: key, ttl"), ("ttl=1&ttl=2", "twice"), ("w=most", "w must")]:
        one.error("PUT", f"{url('t')}?{query}", "v", says=says)
    one.error("GET", url("t") + "?level=eventual", says="level must")
    one.error("GET", url("k", "nowhere"), want=404, says="no keyspace 'nowhere'")
    one.error("GET", "/v1/kv/default/", says="key is missing")
    one.error("GET", "/v2", want=404)
    assert one("PATCH", url("t"), want=405).headers["Allow"] == "GET, PUT, DELETE, POST"
    one.error("POST", url("dir/a+b") + "?incr=1", says="not an integer")


def idempotency_keys():
    first = one("POST", url("n") + "?incr=5", Idempotency_Key="a")
    again = two("POST", url("n") + "?incr=5", Idempotency_Key='"a"')
    assert first.json["value"] == again.json["value"] == 5 and first.headers["ETag"] == again.headers["ETag"]
    partition = one("GET", url("n")).headers["Kv-Partition"]
    for number in range(16):  # the records of most lie in other partitions
        done = one("POST", url("n") + "?incr=0", Idempotency_Key=f"zero{number}")
        assert str(done.json["partition"]) == done.headers.get("Kv-Partition") == partition, done.json
    assert two.error("POST", url("n") + "?incr=6", want=422, Idempotency_Key="a")["code"] == "KEY_REUSED"
    two("PUT", url("other"), "v", want=422, Idempotency_Key="a")
    one.error("POST", url("n") + "?incr=1", says="1 to 255", Idempotency_Key="k" * 256)
    for client in (one, two):  # the repeat must not fail on the key that the first one made
        client("PUT", url("once") + "?ttl=1h", "v", If_None_Match="*", Idempotency_Key="b")
    for attempt in range(1, 200):  # until a duplicate arrives while the first is running
        sockets = [connect(), connect()]
        for sock in sockets:
            sock.sendall(b"POST /v1/kv/default/n?incr=1&timeout=30s HTTP/1.0\r\nIdempotency-Key: %d\r\n\r\n" % attempt)
        statuses = sorted(read_all(sock)[9:12] for sock in sockets)
        if statuses != [b"200", b"200"]:
            break
    assert statuses == [b"200", b"409"] and int(resp.get("n")) == 5 + attempt, statuses


def scan(query, keyspace):
    keys, cursor = [], ""
    for page in range(1000):
        body = (one, two)[page % 2]("GET", f"/v1/kv/{keyspace}?{query}&cursor={cursor}").json
        keys += [item["key"] for item in body["items"]]
        if (cursor := body["cursor"]) is None:
            return keys
    raise AssertionError("the scan does not end")


def scans():
    count = 300 if QUICK else 30000
    names = [f"s{i:05}" for i in range(count)]
    kvctl("keyspace", "create", "sorted", "--partition", "range:s00100,s00200")
    assert one("PUT", "/v1/keyspaces/hashed", {"partitions": 4}, want=201).json["mode"] == "cp"
    for keyspace in ("sorted", "hashed"):
        for at in range(0, count, 5000):
            commands = [["SET", key, key] for key in names[at:at + 5000] + ["{tag}1", "{tag}2"]]
            two("POST", "/v1/txn?timeout=30s", {"keyspace": keyspace, "commands": commands})
    assert scan(f"prefix=s&limit={count // 7}", "sorted") == names
    assert sorted(scan(f"prefix=s&limit={count // 7}&values=false", "hashed")) == names
    assert scan("from=s00095&to=s00105&limit=3", "sorted") == names[95:105]
    assert sorted(scan("prefix=s0001&limit=3", "hashed")) == names[10:20]
    assert scan("prefix=%7Btag%7D", "hashed") == ["{tag}1", "{tag}2"]
    long = [f"{'t' * 600}{i}" for i in range(8)]  # stored under a digest, so not in their order
    one("POST", "/v1/txn", {"keyspace": "sorted", "commands": [["SET", key, "v"] for key in long]})
    assert sorted(scan(f"prefix={'t' * 599}&limit=3", "sorted")) == long
    assert sorted(scan(f"from={long[2]}&to={long[6]}&limit=3", "sorted")) == long[2:6]
    page = one("GET", "/v1/kv/sorted?limit=1").json
    assert page["items"][0]["value"] == "s00000" and re.fullmatch(r"\d+:\d+", page["items"][0]["version"])
    for cursor in (page["cursor"], "zz", "0", "00000000", "00" * 2000):
        one.error("GET", f"/v1/kv/hashed?cursor={cursor}", says="cursor")
    one.error("GET", "/v1/kv/hashed?limit=10001", says="1 to 10000")


def transactions():
    one("POST", "/v1/txn", {"commands": [["MSET", "alice", 100, "bob", 0]]})
    transfer = {"if": [{"key": "alice", "at_least": 60}], "commands": [["DECRBY", "alice", 60], ["incrby", "bob", 60]]}
    done = one("POST", "/v1/txn", transfer, Idempotency_Key="transfer").json
    assert done["results"] == [40, 60] and two("GET", url("bob")).headers["ETag"] == f'"{done["versions"][1]}"'
    assert two("POST", "/v1/txn", transfer, Idempotency_Key="transfer").json["results"] == [40, 60]
    assert two.error("POST", "/v1/txn", transfer, want=412)["condition"] == 0
    broken = {"commands": [["SET", "alice", "x"], ["INCR", "alice"]]}
    assert two.error("POST", "/v1/txn", broken, want=409, says="not an integer")["command"] == 1
    checked = {"if": [{"key": "alice", "equals": "40"}, {"key": "carol", "exists": False},
                      {"key": "bob", "version": done["versions"][1]}],
               "commands": [["SET", "carol", {"base64": "/w=="}], ["MGET", "alice", "carol", "nobody"]]}
    assert one("POST", "/v1/txn", checked).json["results"] == ["OK", ["40", {"base64": "/w=="}, None]]
    nest = ["EVAL", "local t = 1 for i = 1, 64 do t = {t} end return t", 0]
    deep = json.loads("[" * 64 + "1" + "]" * 64)
    assert one("POST", "/v1/txn", {"commands": [["INCR", "deep"], nest]}).json["results"] == [1, deep]
    assert json.loads(kvctl("-o", "json", *nest))["result"] == deep
    for body, says in [({}, "at least one"), ({"comands": []}, "unknown member"), ({"commands": [[]]}, "commands[0]"),
                       ({"commands": [["SCRIPT", "KILL"]]}, "not allowed"),
                       ({"commands": [["KSDROP", "x"]]}, "not a data"),
                       ({"commands": [["GET"]]}, "wrong number"), ({"commands": [["GET", None]]}, "commands[0][1]"),
                       ({"if": [{"key": "a"}], "commands": [["GET", "a"]]}, "if[0]"), ("[1]", "object"),
                       ('{"commands":', "line 1"), ("", "bad JSON"), (b'{"\xff":1}', "bad JSON")]:
        one.error("POST", "/v1/txn", body, says=says)


def ap_keyspaces():
    one("PUT", "/v1/keyspaces/carts", {"mode": "ap", "conflict": "siblings", "partitions": 1}, want=201)
    cart = url("cart", "carts")
    until("all owners", lambda: two("GET", cart + "?r=all", want=None).status == 404)
    put = two("PUT", cart + "?w=all", "milk")
    assert put.headers["Kv-Quorum"] == "n=3, required=3, answered=3, hints=0", put.body
    one("PUT", cart + "?w=3", "eggs")
    both = two("GET", cart + "?r=1", want=300)
    assert set(both.json["siblings"]) == {"milk", "eggs"}
    assert {item["value"] for item in one("GET", "/v1/kv/carts?limit=1").json["items"]} == {"milk", "eggs"}
    two("PUT", cart, "milk, eggs", Kv_Context=both.headers["Kv-Context"])
    resolved = one("GET", cart)
    assert resolved.body == b"milk, eggs" and "ETag" not in resolved.headers
    one("DELETE", cart, Kv_Context=resolved.headers["Kv-Context"])
    two("GET", cart, want=404)
    one("PUT", cart, "v", want=400, Kv_Context="forged")
    one.error("PUT", cart, "v", says="CP keyspace", If_None_Match="*")
    assert one("PUT", "/v1/keyspaces/tags", {"mode": "ap", "conflict": "set", "partitions": 1}, want=201).json["strict"]
    assert not one("PUT", "/v1/keyspaces/any", {"mode": "ap", "sloppy": True, "partitions": 1}, want=201).json["strict"]
    one("PUT", "/v1/keyspaces/bad", {"sloppy": True}, want=400)
    members = url("post", "tags") + "?format=json"
    assert until("the keyspace", lambda: (r := one("GET", members, want=None)).status != 503 and r).status == 404
    redis.Redis("127.0.0.1", PORT, db="tags").sadd("post", "a", "b")
    assert sorted(one("GET", members).json["members"]) == ["a", "b"]
    one("PUT", url("k") + "?w=1", "v", want=400)
    one("PUT", "/v1/keyspaces/carts", {}, want=409)


def status_and_jobs():
    assert one("GET", "/v1/status").json["node"] == 1 and one("GET", "/v1/status?node=3").json["node"] == 3
    assert one("GET", "/v1/hot?node=2&limit=1").json["node"] == 2
    one("GET", "/v1/status?node=9", want=404)
    assert [node["http"] for node in two("GET", "/v1/cluster").json["nodes"]] == [PORT + 3] * 3
    kvctl("keyspace", "drop", "hashed", "--yes", "hashed")
    job = one("GET", "/v1/jobs").json["jobs"][-1]
    assert job["kind"] == "drop" and two("GET", f"/v1/jobs/{job['id']}").json["name"] == "hashed"
    one("GET", "/v1/jobs/999", want=404)


def pipelining_and_old_clients():
    sock = connect()
    head = b" /v1/kv/default/p HTTP/1.1\r\nHost: localhost\r\n"
    sock.sendall(b"PUT" + head + b"Expect: 100-continue\r\nContent-Length: 3\r\n\r\n")
    assert sock.recv(100) == b"HTTP/1.1 100 Continue\r\n\r\n"
    sock.sendall(b"one" + b"GET" + head + b"\r\n" +
                 b"PUT" + head + b"Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 3\r\n\r\ntwo" +
                 b"GET" + head + b"\r\nPUT" + head + b"Transfer-Encoding: chunked\r\n\r\n"
                 b"5\r\nthree\r\n0\r\nA: b\r\n\r\n"
                 b"GET http://localhost/v1/kv/default/p HTTP/1.0\r\n\r\n")
    text = read_all(sock)
    assert text.count(b"HTTP/1.1 200") == 6, text
    assert re.findall(rb"\r\n\r\n([a-z]+)", text) == [b"one", b"two", b"three"], text


def hosts_and_origins():
    one.error("GET", url("p"), want=403, says="http.names", Host="rebound.example")
    one("GET", url("p"), Host="kv.example:8443")
    one.error("PUT", url("p"), "x", want=403, says="http.origins", Origin="http://other.example")
    one("POST", "/v1/txn", {"commands": [["DEL", "p"]]}, want=403, Origin="null")
    one("GET", url("p"), want=403, Origin=f"http://127.0.0.1:{PORT + 9}")
    assert one("GET", url("p"), Origin=f"http://127.0.0.1:{PORT + 3}").body == b"three"
    allowed = one("OPTIONS", url("p"), want=204, Origin="https://app.example").headers
    assert allowed["Access-Control-Allow-Origin"] == "https://app.example" and "PUT" in str(allowed)
    assert one("GET", url("p") + "?bad", want=400, Origin="https://app.example").headers["Access-Control-Allow-Origin"]


def openapi_lists_every_route():
    document = one("GET", "/v1/openapi.json").json
    described = {(method.upper(), re.sub(r"\{\w+\}", "*", path))
                 for path, item in document["paths"].items() for method in item if method != "parameters"}
    with open("server/protocol/http/routes.c") as file:
        routes = re.findall(r'\{"([A-Z]+)", "(/[^"]*)"', file.read())
    assert described == {(method, re.sub("[@#]", "*", path)) for method, path in routes if "dashboard" not in path}
    for group, name in re.findall(r'"#/components/(\w+)/([\w-]+)"', json.dumps(document)):
        assert name in document["components"][group], name


run(keys_and_values_are_bytes, preconditions, parameters, scans, transactions, ap_keyspaces, status_and_jobs,
    pipelining_and_old_clients, hosts_and_origins, openapi_lists_every_route, idempotency_keys)
