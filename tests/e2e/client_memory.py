"""Node 1 of three, with a limit.client_memory of 16 MiB."""
import json
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor

from http_lib import Client, connect, kvctl, run, until
from resp_lib import Redis, command

LIMIT, MB = 16 << 20, b"v" * 1000000
admin = Redis()  # small, so it is never closed


def used():
    bytes_used = admin.info("kvd_client_memory")
    assert bytes_used <= LIMIT, bytes_used
    return bytes_used


def send(sock, data):
    try:
        sock.sendall(data)
    except ConnectionError:
        pass


def is_bounded(opened, load):
    """Connections that together want more than the limit lose some of their number, and leave nothing behind."""
    before = admin.info("evicted_clients")
    load()
    until("an eviction", lambda: used() and admin.info("evicted_clients") > before)
    assert admin.info("evicted_clients") - before < len(opened)
    for each in opened:
        each.close()
    # A connection outlives its client until its commands have replied, and may yet be evicted for such a reply.
    until("only the admin is left", lambda: admin("CLIENT", "LIST").count(b"\n") == 1)
    until("the memory is back", lambda: used() < LIMIT // 16)


def each_sends(count, data):
    clients = [Redis() for _ in range(count)]
    is_bounded(clients, lambda: [send(c.socket, data) for c in clients])


def ordinary_load_is_spared():
    admin("SET", "small", b"s" * 2000)
    clients = [Redis() for _ in range(100)]
    for c in clients:
        c.socket.sendall(command("GET", "small") * 300)
    for c in clients:
        reply = b"$2000\r\n" + b"s" * 2000 + b"\r\n"
        assert c.file.read(len(reply) * 300) == reply * 300
    for c in clients[:40]:  # an idle connection keeps no buffer of that size
        assert c("ECHO", MB) == MB
    for i in range(4):
        admin("SET", f"large{i}", MB)
    assert Redis()("MGET", *(f"large{i}" for i in range(4))) == [MB] * 4
    assert admin.info("evicted_clients") == admin.info("kvd_evicted_transactions") == 0


def waiting_writes_count_and_take_turns():
    """The writers together send three times the limit, faster than the cluster commits."""
    clients, peak = [Redis() for _ in range(24)], 0
    kvctl("fault", "delay", "50ms")
    with ThreadPoolExecutor(len(clients)) as pool:
        replies = [pool.submit(c, "SET", "file", MB * 2) for c in clients]
        while not all(reply.done() for reply in replies):
            peak = max(peak, used())
            time.sleep(0.02)
    kvctl("fault", "clear")
    assert [reply.result() for reply in replies] == [b"OK"] * len(clients)
    assert peak > LIMIT // 4 and admin.info("evicted_clients") == 0, peak
    for c in clients:
        c.close()
    until("the memory is back", lambda: used() < LIMIT // 16)


def blocking_commands_outlast_waiting_writes():
    """The writes take more than the third of the limit from which on other commands wait."""
    key, waiting, arriving, writers = "queue" * 60, Redis(), Redis(), [Redis() for _ in range(120)]
    waiting.send("BLPOP", key, 0)
    until("the consumer waits", lambda: admin.info("blocked_clients") == 1)
    kvctl("fault", "delay", "50ms")
    admin.send("RPUSH", key, "first", "second")
    for c in writers:
        c.send("SET", "file", MB[:60000])
    arriving.send("BLPOP", key, 0)
    replies = [waiting.read(), arriving.read()]
    kvctl("fault", "clear")
    assert admin.read() == 2 and all(c.read() == b"OK" for c in writers)
    assert sorted(reply[1] for reply in replies if type(reply) is list) == [b"first", b"second"], replies
    for c in (waiting, arriving, *writers):
        c.close()
    until("the memory is back", lambda: used() < LIMIT // 16)


def a_message_counts_once():
    clients = [Redis() for _ in range(60)]
    for c in clients:
        c("SUBSCRIBE", "all")
    messages = [random.Random(size).randbytes(size) for size in (1000000, 0, 1023, 1024, 5000, 1, 300000)]
    for message in messages:
        assert admin("PUBLISH", "all", message) == len(clients)
    clients.pop(0).close()  # the others still need what it was charged for
    for c in clients:
        c.send("PING")
        assert [c.read()[-1] for _ in range(len(messages) + 1)] == messages + [b""]
        c.close()
    assert admin.info("evicted_clients") == 0
    until("the memory is back", lambda: used() < LIMIT // 16)


def stalled_subscribers():
    stalled, reader = [Redis() for _ in range(8)], Redis()
    for i, c in enumerate(stalled):
        c("SUBSCRIBE", f"news{i}")
    reader("PSUBSCRIBE", "news*")

    def publish():
        for i in range(8 * 50):
            admin("PUBLISH", f"news{i % 8}", MB[:200000])
            assert reader.read()[3] == MB[:200000]
            used()
        reader.close()
    is_bounded(stalled, publish)


def unread_replies():
    for _ in range(8):
        admin("RPUSH", "long", MB)
    assert Redis()("LRANGE", "long", 0, -1) == [MB] * 8
    each_sends(6, command("LRANGE", "long", 0, -1))


def unfinished_commands():
    each_sends(6, command("RPUSH", "list", *[MB] * 5)[:-10])


def queued_commands():
    each_sends(6, command("MULTI") + command("SET", "queued", MB) * 4)
    assert admin("EXISTS", "queued") == 0


def subscriptions():
    each_sends(12, b"".join(command("SUBSCRIBE", *range(i, i + 1000)) for i in range(0, 10000, 1000)))


def unfinished_uploads():
    clients = [connect() for _ in range(24)]
    head = b"PUT /v1/kv/default/upload HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 1000001\r\n\r\n"
    is_bounded(clients, lambda: [send(c, head + MB) for c in clients])


def transactions_are_refused_whole():
    script = "for _, key in ipairs(KEYS) do redis.call('SET', key, string.rep('x', 1000000)) end return 1"
    closed, refused = admin.info("evicted_clients"), admin.info("kvd_evicted_transactions")
    clients = [Redis() for _ in range(12)]
    keys = [[f"t{i}-{k}" for k in range(10 if i == 0 else 2)] for i in range(len(clients))]
    for c, its in zip(clients, keys):
        c.send("EVAL", script, len(its), *its)
    replies = [c.read() for c in clients]
    assert replies[0] != 1 and 1 in replies, replies
    for c, its, reply in zip(clients, keys, replies):
        assert reply == 1 or reply.startswith(b"-BUSY") and b"limit.client_memory" in reply, reply
        assert reply == 1 or b"applied: no" in reply, reply
        assert c("EXISTS", *its) == (len(its) if reply == 1 else 0)
        assert c("DEL", *its) in (0, len(its))  # no lock is left
    assert admin.info("kvd_evicted_transactions") == refused + len(replies) - replies.count(1)
    assert admin.info("evicted_clients") == closed
    until("the memory is back", lambda: used() < LIMIT // 16)


def it_is_reported():
    status, closed = json.loads(kvctl("node", "show", 1)), admin.info("evicted_clients")
    assert (status["client_memory_limit_bytes"], status["clients_evicted"], status["peers"]) == (LIMIT, closed, 2)
    assert f"\nkvd_clients_evicted_total {closed}\n" in Client()("GET", "/metrics").body.decode()
    with open(os.environ["T"] + "/c/node-1/log") as file:
        log = file.read()
    assert "client-evicted" in log and "transaction-evicted" in log and "protocol=native" not in log


run(ordinary_load_is_spared, waiting_writes_count_and_take_turns, blocking_commands_outlast_waiting_writes,
    a_message_counts_once, stalled_subscribers, unread_replies, unfinished_commands, queued_commands, subscriptions,
    unfinished_uploads, transactions_are_refused_whole, it_is_reported)
