"""usage: one_failure.py DIRECTORY, of a cluster of three nodes with the AP keyspace `carts`."""
import http.client
import os
import subprocess
import sys
import time

from resp_lib import PORT, Redis, command

NODES = (1, 2, 3)
SENTINEL = PORT + 4


def cluster(*words):
    subprocess.run(["tools/cluster", *map(str, words), "--dir", sys.argv[1]], check=True, stdout=subprocess.DEVNULL)


def kvctl(*words, **options):
    subprocess.run([f"{os.environ['BUILD']}/kvctl", "--cluster", f"{sys.argv[1]}/cluster.json", *map(str, words)],
                   check=True, stdout=subprocess.DEVNULL, **options)


def until(what, condition):
    for _ in range(600):
        if result := condition():
            return result
        time.sleep(0.05)
    raise AssertionError(f"never: {what}")


def is_closed(connection):
    try:
        while True:
            connection.read()
    except (EOFError, ConnectionResetError):
        return True


def fields(reply):
    return dict(zip(reply[::2], reply[1::2]))


def node_of(host):
    return int(host.split(b".")[3])


def master_by(node):
    try:
        reply = Redis(node, port=SENTINEL)("SENTINEL", "get-master-addr-by-name", "orders")
    except (EOFError, ConnectionResetError):  # it knows none
        return None
    assert int(reply[1]) == PORT, reply
    return node_of(reply[0])


def agreed_master(nodes):
    def agreed():
        masters = {master_by(node) for node in nodes}
        return len(masters) == 1 and masters <= set(nodes) and masters.pop()
    return until("the nodes name one master", agreed)


def leader_of(key):
    reply = Redis(1, port=PORT + 2)("EXISTS", key)
    return node_of(reply.split()[2].split(b":")[0]) if isinstance(reply, bytes) else 1


def probe(node, method, path):
    connection = http.client.HTTPConnection(f"127.0.0.{node}", PORT + 3, timeout=30)
    connection.request(method, path)
    return connection.getresponse().status


def test_discovery():
    master = agreed_master(NODES)
    s = Redis(1, port=SENTINEL)
    masters = [fields(m) for m in s("SENTINEL", "MASTERS")]
    assert [m[b"name"] for m in masters] == [b"mymaster", b"orders"], masters
    for m in masters:
        assert (node_of(m[b"ip"]), m[b"flags"], m[b"num-other-sentinels"]) == (master, b"master", b"2"), m
    assert fields(s("SENTINEL", "MASTER", "orders"))[b"name"] == b"orders"
    others = [fields(other) for other in s("SENTINEL", "SENTINELS", "orders")]
    assert [(node_of(o[b"ip"]), int(o[b"port"])) for o in others] == [(2, SENTINEL), (3, SENTINEL)], others
    assert s("ROLE") == [b"sentinel", [b"mymaster", b"orders"]] and Redis(master)("ROLE")[0] == b"master"
    assert b"redis_mode:sentinel" in s("INFO") and b"sentinel_masters:2" in s("INFO", "sentinel")
    assert fields(s("HELLO", 2))[b"mode"] == b"sentinel"
    for words in ("GET k", "SET k v", "PUBLISH +switch-master x", "CONFIG GET *", "MULTI", "SELECT 1"):
        assert s(*words.split()).startswith(b"-ERR unknown command"), words
    for words in ("SENTINEL FAILOVER x", "SENTINEL MASTER", "SENTINEL what", "CLIENT KILL TYPE normal", "CLIENT LIST"):
        assert s(*words.split()).startswith(b"-ERR"), words
    for number in range(300):  # more names than a node remembers
        assert s("SENTINEL", "get-master-addr-by-name", f"name{number}") is None
    assert s("SUBSCRIBE", "x" * 129).startswith(b"-ERR a connection")
    assert s("PSUBSCRIBE", "*") == [b"psubscribe", b"*", 1]
    assert Redis(1)("PUBLISH", "secret", "x") == 0 and s("PING") == [b"pong", b""]
    assert s("PUNSUBSCRIBE") == [b"punsubscribe", b"*", 0] and s("PING") == b"PONG"


def test_clients_of_all_nodes():
    workers = [Redis(node) for node in NODES]
    ids = [worker("CLIENT", "ID") for worker in workers if worker("CLIENT", "SETNAME", "worker") == b"OK"]
    assert len(set(ids)) == 3 and Redis(1)("CLIENT", "LIST").count(b"name=worker") == 3
    assert Redis(1, port=PORT + 2)("CLIENT", "LIST").count(b"name=worker") == 1
    assert [Redis(1)("CLIENT", "KILL", word, "") for word in ("USER", "ADDR", "LADDR")] == [0] * 3
    assert Redis(1)("CLIENT", "KILL", "ID", ids[2]) == 1 and is_closed(workers[2]) and workers[0]("PING") == b"PONG"
    assert Redis(1)("CLUSTER", "SLOTS").endswith(b"cluster clients use port %d" % (PORT + 2))


def test_shares_of_the_cluster_port():
    writer, listeners = Redis(1), [Redis(node, port=PORT + 2) for node in NODES]
    assert writer("CONFIG", "SET", "notify-keyspace-events", "E$") == b"OK"
    for node in NODES:
        until("the setting spreads", lambda: Redis(node)("CONFIG", "GET", "notify-keyspace-events")[1])
    plain = Redis(2)
    for listener in (*listeners, plain):
        listener("SUBSCRIBE", "__keyevent@0__:set")
    assert [Redis(node, port=PORT + 2)("PUBSUB", "NUMSUB", "__keyevent@0__:set")[1] for node in NODES] == [1, 2, 1]
    assert writer("PUBSUB", "NUMSUB", "__keyevent@0__:set")[1] == 4
    keys = sorted(b"event%d" % number for number in range(20))
    for key in keys:
        writer("SET", key, 1)
    assert sorted(plain.read()[2] for _ in keys) == keys
    heard = []

    def all_are_heard():
        for listener in listeners:
            listener.send("PING")
            while (message := listener.read())[0] == b"message":
                heard.append(message[2])
        return len(heard) >= len(keys)
    until("the events arrive", all_are_heard)
    assert all_are_heard() and sorted(heard) == keys, heard
    assert writer("CONFIG", "SET", "notify-keyspace-events", "") == b"OK"


def test_flush_with_an_outdated_list_of_masters():
    def masters():
        return {node_of(slots[2][0]) for slots in Redis(2, port=PORT + 2)("CLUSTER", "SLOTS")}

    def flush(nodes):
        return {Redis(node, port=PORT + 2)("FLUSHALL") for node in nodes}
    for partition in range(1, 9):
        kvctl("partition", "lead", partition, partition % 2 + 1)
    until("node 3 is no master", lambda: masters() == {1, 2})
    kvctl("partition", "lead", 2, 3)
    until("node 3 leads", lambda: 3 in {leader_of(f"k{number}") for number in range(40)})
    for _ in range(2):
        replies = flush((1, 2))
        assert any(b"changed their master" in reply for reply in replies), replies
    assert Redis(1)("MSET", *(f"k{number // 2}" for number in range(80))) == b"OK"
    until("a flush with the current list", lambda: masters() == set(NODES) and flush(NODES) == {b"OK"} or time.sleep(1))
    assert Redis(1)("DBSIZE") == 0


def test_wait_after_a_drop():
    kvctl("keyspace", "create", "brief")
    c = Redis(1)
    assert [c("SELECT", "brief"), c("SET", "k", 1), c("SELECT", 0)] == [b"OK"] * 3
    kvctl("keyspace", "drop", "brief", "--yes", "brief")
    until("the node hears of the drop", lambda: Redis(1)("SELECT", "brief") != b"OK")
    assert c("SET", "k", 1) == b"OK" and c("WAIT", 2, 20000) == 2


def test_cut():
    lost = agreed_master(NODES)
    rest = [node for node in NODES if node != lost]
    watchers = {node: Redis(node, port=SENTINEL) for node in NODES}
    for watcher in watchers.values():
        watcher("SUBSCRIBE", "+switch-master")
    idle, blocked, subscriber, writer, cart = (Redis(lost) for _ in range(5))
    blocked.send("BLPOP", "jobs", 0)
    subscriber("SUBSCRIBE", "news")
    assert cart("SELECT", "carts") == cart("KV.QUORUM", 1, 1) == b"OK"
    replica_reads = [Redis(lost, port=PORT + 2) for _ in range(4)]  # some libraries send READONLY on every connection
    assert all(c("READONLY") == b"OK" for c in replica_reads)
    reader, poller, waiter, listener = replica_reads
    queue = next(key for key in map(str, range(200)) if leader_of(key) == lost)
    waiter.send("BLPOP", queue, 0)
    listener("SUBSCRIBE", "news")
    cluster("partition", lost, ",".join(map(str, rest)))
    writer.send("SET", "k", 2)
    master = agreed_master(rest)
    for node in rest:
        names = []
        while b"orders" not in names:
            name, *addresses = watchers[node].read()[2].split()
            assert node_of(addresses[0]) == lost and node_of(addresses[2]) in rest, addresses
            names.append(name)
        assert names[:2] == [b"mymaster", b"orders"], names
    try:
        assert writer.read().startswith(b"-LOADING")
    except (EOFError, ConnectionResetError):  # its outcome is unknown
        pass
    assert all(map(is_closed, (idle, blocked, subscriber, writer, watchers[lost])))
    assert reader("GET", queue) is None and reader("PING") == b"PONG"
    assert (poller("BRPOP", queue, 1) or b"").startswith(b"-CLUSTERDOWN"), "no job, says a node that cannot know"
    assert all(map(is_closed, (poller, waiter, listener)))
    for words in ("PING", "ROLE", "GET k", "BRPOP jobs 1", "SUBSCRIBE news", "PUBLISH news x"):
        c = Redis(lost)
        assert c(*words.split()).startswith(b"-LOADING") and is_closed(c), words
    assert master_by(lost) is None
    for method in ("GET", "OPTIONS"):
        assert [probe(node, method, "/readyz?exclude=partitions,catchup") for node in (lost, master)] == [503, 200]
    new = Redis(lost)
    assert b"redis_version" in new("INFO") and new("SELECT", "carts") == new("KV.QUORUM", 1, 1) == b"OK"
    assert cart("SET", "cart", 1) == b"OK" and new("GET", "cart") == b"1" and new("PING") == b"PONG"
    cluster("heal")
    until("the node serves again", lambda: Redis(lost)("PING") == b"PONG")
    assert agreed_master(NODES) == master, "a node that returns takes the role back"


def test_paused_leader():
    """Its clients' writes were sent before, during and after the pause. All take effect, once and in order."""
    assert Redis(1)("DEL", "list") == 0
    leader = leader_of("list")
    other = Redis(leader % 3 + 1)
    clients = [Redis(leader) for _ in range(4)]
    assert all(c("PING") == b"PONG" for c in clients)
    cluster("pause", leader)
    for number, c in enumerate(clients):
        c.socket.sendall(b"".join(command("RPUSH", "list", f"{number}:{i:02}") for i in range(20)))
    assert other("RPUSH", "list", "other") == 1
    cluster("resume", leader)
    for number, c in enumerate(clients):
        c.send("RPUSH", "list", f"{number}:20")
    replies = [c.read() for c in clients for _ in range(21)]
    assert all(isinstance(reply, int) for reply in replies), set(map(str, replies))
    stored = other("LRANGE", "list", 1, -1)
    for number in range(len(clients)):
        assert [item for item in stored if item.startswith(b"%d:" % number)] == [
            b"%d:%02d" % (number, i) for i in range(21)], stored


def test_login():
    kvctl("user", "add", "shop", "write", "default", input=b"a long secret\n")
    until("a login is needed", lambda: Redis(1, port=SENTINEL)("PING").startswith(b"-NOAUTH"))
    s = Redis(1, port=SENTINEL)
    for words in ("SENTINEL MASTERS", "SUBSCRIBE x", "INFO", "ROLE"):
        assert s(*words.split()).startswith(b"-NOAUTH"), words
    assert s("AUTH", "shop", "wrong").startswith(b"-WRONGPASS") and s("AUTH", "shop", "a long secret") == b"OK"
    assert len(s("SENTINEL", "MASTERS")) == 2
    cluster("kill", 3)
    os.environ["KVD_RESP_SENTINEL_OPEN"] = "true"
    cluster("start", 3)
    assert master_by(3) in NODES and Redis(3)("GET", "k").startswith(b"-NOAUTH")


for test in (test_discovery, test_clients_of_all_nodes, test_shares_of_the_cluster_port, test_wait_after_a_drop,
             test_flush_with_an_outdated_list_of_masters, test_cut, test_paused_leader, test_login):
    test()
    print("ok:", test.__name__, flush=True)
