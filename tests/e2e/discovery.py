"""usage: discovery.py DIRECTORY, of a cluster of three nodes.

Where a check names a library, that library depends on it: Lettuce, Jedis and Redisson are not packaged, so these checks
stand in for them."""
import hashlib
import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

from resp_lib import PORT, Redis

NODES = (1, 2, 3)
CLUSTER, SENTINEL, REPLICA = PORT + 2, PORT + 4, PORT + 10005
HOME = Path(sys.argv[1])


def cluster(*words, **settings):
    subprocess.run(["tools/cluster", *map(str, words), "--dir", HOME], check=True, stdout=subprocess.DEVNULL,
                   env=os.environ | {f"KVD_{name.upper()}": str(value) for name, value in settings.items()})


def kvctl(*words, check=True, **options):
    done = subprocess.run([f"{os.environ['BUILD']}/kvctl", "--cluster", HOME / "cluster.json", *map(str, words)],
                          capture_output=True, text=True, **options)
    assert done.returncode == 0 or not check, done
    return done


def until(what, condition):
    for _ in range(600):
        try:
            if result := condition():
                return result
        except (EOFError, ConnectionError):
            pass
        time.sleep(0.05)
    raise AssertionError(f"never: {what}")


def is_closed(connection, *words):
    try:
        connection(*words) if words else connection.read()
    except (EOFError, ConnectionError):
        return True
    return False


def fields(reply):
    return {name.decode(): value.decode() for name, value in zip(reply[::2], reply[1::2])}


def sentinel(node, *words):
    return Redis(node, port=SENTINEL)("SENTINEL", *words)


def node_of(host):
    return int(host.split(b".")[3])


def settled_master(name="mymaster", nodes=NODES):
    def agreed():
        masters = {node_of(sentinel(node, "GET-MASTER-ADDR-BY-NAME", name)[0]) for node in nodes}
        is_complete = all(len(sentinel(node, "REPLICAS", name)) == len(nodes) - 1 for node in nodes)
        return is_complete and len(masters) == 1 and masters <= set(nodes) and masters.pop()
    return until("the nodes name one master and its replicas", agreed)


def others(node):
    return [other for other in NODES if other != node]


def listen(node, *channels):
    listener = Redis(node, port=SENTINEL)
    listener.send("SUBSCRIBE", *channels)
    assert [listener.read()[0] for _ in channels] == [b"subscribe"] * len(channels)
    return listener


def hear(listener, pattern):
    for _ in range(2000):
        if found := re.fullmatch(pattern, b" ".join(listener.read()[1:]).decode()):
            return found
    raise AssertionError(f"no event like {pattern}")


def findings(check):
    report = json.loads(kvctl("doctor", "-o", "json", check=False).stdout)
    return " ".join(json.dumps(finding) for finding in report["findings"] if finding["check"] == check)


def names(member):
    return json.loads(kvctl("sentinel", "list", "-o", "json").stdout)[member]


def test_replicas():
    master = settled_master()
    listed = sentinel(1, "REPLICAS", "mymaster")
    assert listed == sentinel(1, "SLAVES", "mymaster")  # Redisson sends the old word
    assert [fields(m)["name"] for m in sentinel(1, "MASTERS")] == ["mymaster"]  # Ray accepts only one
    assert fields(sentinel(1, "MASTER", "mymaster"))["num-slaves"] == "2"
    for node, row in zip(others(master), listed, strict=True):
        assert row[:10:2] == [b"name", b"ip", b"port", b"runid", b"flags"]  # Predis goes by position
        replica = fields(row)
        assert (replica["ip"], replica["port"], replica["flags"]) == (f"127.0.0.{node}", str(REPLICA), "slave")
        # Redisson skips a replica whose link is down or whose master is another.
        assert [replica[f"master-{field}"] for field in ("link-status", "host", "port")] == [
            "ok", f"127.0.0.{master}", str(PORT)]
        reader = Redis(node, port=REPLICA)
        assert reader("ROLE")[:4] == [b"slave", b"127.0.0.%d" % master, PORT, b"connected"]
        assert f"role:slave\r\nmaster_host:127.0.0.{master}\r\nmaster_port:{PORT}\r\n".encode() in reader("INFO")
        assert b"replica" in reader("HELLO", 2) and reader("CLUSTER", "SLOTS").startswith(b"-ERR")
        assert Redis(node)("ROLE")[0] == b"master" and Redis(node)("SET", "k", 0) == b"OK"
        writer = Redis(master)
        for number in range(50):
            key = f"k{number % 9}"
            assert writer("SET", key, number) == b"OK" and reader("GET", key) == b"%d" % number
    assert Redis(master)("ROLE")[2] == [[b"127.0.0.%d" % node, b"%d" % REPLICA, b"0"] for node in others(master)]
    # Without Sentinel, Lettuce finds the replicas in INFO, and allows only these characters in their lines.
    info = Redis(master)("INFO", "replication").decode()
    assert "connected_slaves:2\r" in info
    assert re.findall(r"^slave\d:ip=([\d.]+),port=(\d+),[a-z,=\d]+\r$", info, re.M) == [
        (f"127.0.0.{node}", str(REPLICA)) for node in others(master)]


def test_a_replica_fails():
    master = settled_master()
    lost, left = others(master)
    listener = listen(master, "+sdown", "-sdown")
    cluster("kill", lost)
    event = f"slave 127.0.0.{lost}:{REPLICA} 127.0.0.{lost} {REPLICA} @ mymaster 127.0.0.{master} {PORT}"
    hear(listener, r"\+sdown " + event)  # Lettuce looks for "@ NAME "
    assert [fields(row)["ip"] for row in sentinel(master, "REPLICAS", "mymaster")] == [f"127.0.0.{left}"]
    cluster("start", lost)
    hear(listener, "-sdown " + event)


def test_a_name_reaches_all_nodes_and_survives_restarts():
    """Lettuce asks one Sentinel, and listens to all."""
    assert sentinel(1, "GET-MASTER-ADDR-BY-NAME", "shop-eu") and sentinel(2, "MASTER", "a/b c")
    until("the name is stored", lambda: names("asked_for") == ["shop-eu"])
    cluster("down")
    cluster("up")
    listeners = {node: until("it listens", lambda: listen(node, "+switch-master")) for node in NODES}
    master = settled_master()
    cluster("kill", master)
    for node in others(master):  # Jedis takes the new master from the fourth and fifth word
        hear(listeners[node], rf"\+switch-master shop-eu 127.0.0.{master} {PORT} 127.0.0.[^{master}] {PORT}")
    cluster("start", master)


def test_a_cut_off_node_closes():
    """Lettuce asks the next Sentinel only if its handshake fails. Redisson and Predis give up after a null."""
    settled_master()
    old = Redis(1, port=SENTINEL)
    assert old("PING") == b"PONG"
    cluster("partition", 1, "2,3")
    until("node 1 notices", lambda: sentinel(1, "CKQUORUM", "mymaster").startswith(b"-NOQUORUM"))
    assert is_closed(old, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
    for words in ("HELLO 3", "PING", "AUTH secret", "SENTINEL MASTERS", "SENTINEL REPLICAS x", "SUBSCRIBE +sdown"):
        assert is_closed(Redis(1, port=SENTINEL), *words.split()), words
    settled_master(nodes=(2, 3))
    cluster("heal")


def test_set_names():
    settled_master()
    for bad in ("a b", "a/b", "a,b", "x" * 101, ""):
        assert kvctl("sentinel", "set", "good", bad, check=False).returncode == 2, bad
    assert names("names") == []
    kvctl("sentinel", "set", "old", "orders")
    kvctl("sentinel", "set", "sessions", "orders")
    assert kvctl("sentinel", "list").stdout == "orders\nsessions\n"
    for node in NODES:
        assert [fields(m)["name"] for m in sentinel(node, "MASTERS")] == ["orders", "sessions"]
        assert sentinel(node, "GET-MASTER-ADDR-BY-NAME", "orders")
    assert not findings("master_name_unknown")
    assert sentinel(2, "GET-MASTER-ADDR-BY-NAME", "old") is None and sentinel(2, "MASTER", "\x1b[2J" * 99)[:1] == b"-"
    for word in ("MASTER", "REPLICAS", "SENTINELS", "CKQUORUM", "FAILOVER"):
        assert sentinel(2, word, "old") == b"-ERR No such master with that name", word
    found = findings("master_name_unknown")
    assert "node 2" in found and "'old'" in found and "'?[2J" in found, found
    kvctl("sentinel", "clear")
    assert sentinel(2, "GET-MASTER-ADDR-BY-NAME", "old") and not findings("master_name_unknown")


def test_failover():
    for asked in NODES:
        master = settled_master()
        listener, on_master, on_other = listen(asked, "+switch-master"), Redis(master), Redis(others(master)[0])
        assert on_master("PING") == on_other("PING") == b"PONG"
        assert sentinel(asked, "FAILOVER", "mymaster") == b"OK"
        new = int(hear(listener, rf"\+switch-master mymaster 127.0.0.{master} {PORT} 127.0.0.(\d) {PORT}")[1])
        assert new != master and settled_master() == new
        assert is_closed(on_master) and on_other("PING") == b"PONG" and Redis(master)("SET", "k", 1) == b"OK"


def test_announced_addresses():
    def restart(**settings):
        cluster("kill", 3)
        cluster("start", 3, **settings)

    def told():
        """Node 3's addresses as node 1 gives them: as a master or replica, as a Sentinel, and in CLUSTER NODES."""
        rows = [sentinel(1, "MASTER", "x"), *sentinel(1, "REPLICAS", "x"), *sentinel(1, "SENTINELS", "x")]
        lines = Redis(1, port=CLUSTER)("CLUSTER", "NODES").decode().split("\n")
        in_cluster = next(line for line in lines if line.startswith(its_id)).split()[1].split("@")[0]
        return {(f["ip"], int(f["port"])) for f in map(fields, rows) if f["runid"] == its_id}, in_cluster

    def is_told(host, port, sentinel_port):
        ports, in_cluster = told()
        return in_cluster == f"{host}:{port + 2}" and ports in (
            {(host, port + offset), (host, sentinel_port)} for offset in (0, REPLICA - PORT))

    its_id = sentinel(3, "MYID").decode()
    restart(resp_host="127.0.0.13")
    until("the second network is named", lambda: is_told("127.0.0.13", PORT, SENTINEL))
    kvctl("partition", "lead", 1, 3)
    until("MOVED names it", lambda: any(str(Redis(1, port=CLUSTER)("GET", n)).endswith(f"127.0.0.13:{CLUSTER}'")
                                        for n in range(40)))
    assert not findings("client_address")
    # Nothing listens at the announced address, which lies within this test's ports.
    restart(resp_advertise="127.0.0.23", resp_advertise_port=PORT + 1, resp_advertise_sentinel_port=PORT + 9)
    until("the announced address is named", lambda: is_told("127.0.0.23", PORT + 1, PORT + 9))
    refusal = f"127.0.0.23, port {PORT + 1}: connection refused"
    until("doctor finds it dead", lambda: refusal in findings("client_address"))
    restart(resp_advertise="127.0.0.2")
    until("doctor finds it twice", lambda: "both send Redis clients to 127.0.0.2" in findings("client_address"))
    restart(resp_port=PORT + 6, resp_cluster_port=PORT + 8, resp_sentinel_port=SENTINEL, resp_replica_port=PORT + 9,
            http_port=PORT + 3)
    until("the new ports are named", lambda: told()[1] == f"127.0.0.3:{PORT + 8}")
    until("and recorded", lambda: str(PORT + 6) in kvctl("node", "list", "-o", "json").stdout)
    restart()
    until("doctor is content", lambda: not findings("client_address"))


def login(user, node=1, port=PORT):
    connection = Redis(node, port=port)
    assert connection("AUTH", user, "secret") == b"OK"
    return connection


def make_user_old(backup, user):
    """Removes the setting that a user lacks if it was added below feature level 6."""
    manifest = json.loads((backup / "manifest.json").read_text())
    digest_size = len(manifest.pop("blake2b")) // 2
    manifest["access"], count = re.subn(rf"(?m)^.*own-zero/{user} .*\n", "", manifest["access"])
    assert count == 1, manifest["access"]
    text = json.dumps(manifest, sort_keys=True, separators=(",", ":"))
    manifest["blake2b"] = hashlib.blake2b(text.encode(), digest_size=digest_size).hexdigest()
    (backup / "manifest.json").write_text(json.dumps(manifest))


def test_database_zero():
    def where(user):
        c = login(user)
        assert c("SELECT", 0) == b"OK"
        return c("GET", "where")

    for keyspace in ("default", "orders", "carts"):
        if keyspace != "default":
            kvctl("keyspace", "create", keyspace)
        kvctl("--keyspace", keyspace, "put", "where", keyspace)
    assert Redis(1)("CONFIG", "SET", "notify-keyspace-events", "E$") == b"OK"
    kvctl("user", "add", "old", "write", "orders", "read", "default", "--start-in", "orders", input="secret\n")
    assert where("old") == b"orders"
    for user, *rights in (("shop", "write", "orders"), ("cart", "write", "carts"), ("root", "admin", "*"),
                          ("cache", "write", "db3")):
        kvctl("user", "add", user, *rights, input="secret\n")
    assert [where(user) for user in ("shop", "cart", "root", "cache")] == [b"orders", b"carts", b"default", None]
    shop = login("shop")
    assert [shop("SELECT", 0), shop("COPY", "where", "copy", "DB", 0, "REPLACE")] == [b"OK", 1]
    assert b" db=0 " in shop("CLIENT", "INFO")
    assert [shop("MULTI"), shop("SELECT", 0), shop("GET", "copy"), shop("EXEC")][-1] == [b"OK", b"orders"]
    assert shop("AUTH", "cart", "secret") == b"OK" and shop("GET", "where") == b"carts"

    kvctl("user", "grant", "shop", "read", "default")
    assert where("shop") == b"orders", "a grant has moved database 0"
    by_number, by_pattern = login("shop"), login("shop")
    by_number("SUBSCRIBE", "__keyevent@0__:set")
    by_pattern("PSUBSCRIBE", "__keyevent@*__:set")
    for user in ("root", "cart", "shop", "shop"):
        assert login(user)("SET", f"by-{user}", 1) == b"OK"
    assert [by_number.read()[2] for _ in range(2)] == [b"by-shop"] * 2
    assert [by_pattern.read()[2:] for _ in range(2)] == [[b"__keyevent@orders__:set", b"by-shop"]] * 2
    of_carts = login("cart")
    of_carts("SUBSCRIBE", "__keyevent@0__:set")
    kvctl("user", "grant", "cart", "write", "*")
    kvctl("keyspace", "drop", "carts", "--yes", "carts")
    kvctl("keyspace", "create", "carts")
    assert login("cart")("SET", "where", "carts") == b"OK"
    assert of_carts.read()[2] == b"where", "a subscriber does not hear the successor of its keyspace"

    kvctl("backup", "create", HOME / "backup")
    make_user_old(HOME / "backup", "old")
    for user in ("shop", "old"):
        kvctl("user", "remove", user)
    kvctl("backup", "restore", HOME / "backup", "--force", "--users")
    assert [where("shop"), where("old")] == [b"orders", b"default"], "a restore has moved database 0"


def test_failover_needs_admin():
    assert sentinel(1, "FAILOVER", "mymaster").startswith(b"-NOAUTH")
    assert login("shop", port=SENTINEL)("SENTINEL", "FAILOVER", "mymaster").startswith(b"-NOPERM")
    assert login("root", port=SENTINEL)("SENTINEL", "FAILOVER", "mymaster") == b"OK"
    assert Redis(2, port=REPLICA)("GET", "where").startswith(b"-NOAUTH")


for test in (test_replicas, test_a_replica_fails, test_a_name_reaches_all_nodes_and_survives_restarts,
             test_a_cut_off_node_closes, test_set_names, test_failover, test_announced_addresses, test_database_zero,
             test_failover_needs_admin):
    test()
    print("ok:", test.__name__, flush=True)
