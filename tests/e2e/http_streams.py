"""Change feeds of three nodes as server-sent events and over a WebSocket."""
import asyncio
import json
import os
import socket
import threading
import time

import redis
import websockets
from websockets.frames import Frame, Opcode
from http_lib import HTTP, PORT, QUICK, Client, Events, cluster, kvctl, own_memory_mb, run, until, url

# A node copies up to 32 replies in one turn. At 500 KB each, a sanitizer can hold it for longer than their deadline.
LARGE_BYTES, LARGE_COUNT = {"thread": (20000, 250), "address": (50000, 2500)}.get(os.getenv("SANITIZED"), (500000, 250))
one = Client(1)
resp = redis.Redis("127.0.0.1", PORT)


def gauge(name):
    return next(int(line.split()[1]) for line in one("GET", "/metrics").body.decode().splitlines()
                if line.startswith(name + " "))


def events_of_every_kind():
    one.error("GET", "/v1/watch/default", want=409)
    kvctl("keyspace", "alter", "default", "--feed", "1h")
    until("the feed", lambda: Client(2).send("GET", "/v1/watch/default").status == 200)
    events = Events(Client(2), "/v1/watch/default?prefix=a")
    assert events.next()[0] == "cursor"
    one("PUT", url("hidden"), "v")
    version = one("PUT", url("a\n\ndata: x"), b"\xff").json["version"]
    put = events.change()
    assert (put["type"], put["key"], put["value_base64"], put["version"]) == ("put", "a\n\ndata: x", "/w==", version)
    one("DELETE", url("a\n\ndata: x"))
    assert events.change()["type"] == "delete"
    one("PUT", url("a") + "?ttl=10ms", "v")
    assert [events.change()["type"] for _ in range(2)] == ["put", "expire"]
    for forged in ("x", events.last_id[:-3], events.last_id[::-1], "A" * 30000):
        one.error("GET", "/v1/watch/default", says="cursor", Last_Event_ID=forged)
    one("GET", "/v1/watch/nowhere", want=404)
    events.response.close()


def resumes_on_other_nodes_without_gap_or_repeat():
    keys, rounds = 10, 12 if QUICK else 300
    first = Events(Client(1), "/v1/watch/default?prefix=n")
    first.next()
    first.response.close()

    def write():
        client = Client(1)
        for i in range(keys * rounds):
            until("a write", lambda: client("POST", url(f"n{i % keys}") + "?incr=1", want=None,
                                            Idempotency_Key=f"i{i}").status == 200)
            if i == keys * rounds // 3:
                kvctl("keyspace", "split", "default", "--at", "n5")
            if i == keys * rounds // 2:
                cluster("kill", "3")
    writer = threading.Thread(target=write)
    writer.start()
    seen, last_id = {}, first.last_id
    for turn in range(keys * rounds // 3):
        events = Events(Client(1 + turn % 2), "/v1/watch/default?prefix=n&cursor=ignored", Last_Event_ID=last_id)
        for _ in range(3):
            event = events.change()
            assert int(event["value"]) == seen.get(event["key"], 0) + 1, (event, seen)
            seen[event["key"]] = int(event["value"])
        last_id = events.last_id
        events.response.close()
    writer.join()
    assert list(seen.values()) == [rounds] * keys
    cluster("start", "3")


async def talk():
    async with websockets.connect(f"ws://127.0.0.2:{HTTP}/v1/ws") as ws:
        async def receive(count=1):
            messages, end = [], time.monotonic() + 60
            while len(messages) < count:
                message = json.loads(await asyncio.wait_for(ws.recv(), end - time.monotonic()))
                if set(message) != {"id", "cursor"}:  # an open watch sends a heartbeat every 10 s
                    messages.append(message)
            return messages

        async def ask(count=1, **message):
            await ws.send(json.dumps(message))
            return await receive(count)
        started, = await ask(id="w", op="watch", prefix="ws")
        assert started["status"] == 200 and started["cursor"]
        assert (await ask(id="w", op="watch"))[0]["status"] == 400
        for i in range(50):
            await ws.send(json.dumps({"id": i, "op": "put", "key": f"ws{i}", "value": "v" * i, "ttl": 1000}))
        messages = await receive(100)
        assert sorted(m["id"] for m in messages if m.get("status") == 200) == list(range(50))
        changes = [m for m in messages if m["id"] == "w"]
        assert sorted(len(m["value"]) for m in changes) == list(range(50))
        assert (await ask(id="w", op="unwatch"))[0]["status"] == 204
        resumed = await ask(11, id=7, op="watch", prefix="ws", cursor=changes[39]["cursor"])
        assert {m["key"] for m in resumed[1:]} == {m["key"] for m in changes[40:]}
        got, = await ask(id=1, op="get", key_base64="d3Mz", level="lease")
        assert got["value"] == "vvv" and got["expire_ms"] > 0
        assert (await ask(id=1, op="delete", key="ws3", if_match="1:1"))[0]["status"] == 412
        assert (await ask(id=1, op="txn", keyspace="default", commands=[["INCR", "x"]]))[0]["results"] == [1]
        assert len((await ask(id=1, op="scan", prefix="ws4", values=False))[0]["items"]) == 11
        for bad in ({"op": "get"}, {"id": 1, "op": "fly"}, {"id": 1, "op": "put", "key": "k"},
                    {"id": 1, "op": "get", "key": []}, {"id": 1, "op": "get", "kee": "k"}):
            assert (await ask(**bad))[0]["status"] == 400, bad
        leader = Client(1)("PUT", url("large"), "v" * LARGE_BYTES).json["node"]
        for node in leader, leader % 3 + 1:  # more than limit.output in all; the second node's replies come later
            async with websockets.connect(f"ws://127.0.0.{node}:{HTTP}/v1/ws") as bulk:
                requests = (json.dumps({"id": i, "op": "get", "key": "large"}).encode() for i in range(LARGE_COUNT))
                bulk.transport.write(b"".join(Frame(Opcode.TEXT, r).serialize(mask=True) for r in requests))  # at once
                time.sleep(2)  # reads nothing while the node looks for slow readers
                for _ in range(LARGE_COUNT):
                    reply = await bulk.recv()
                    assert len(reply) > LARGE_BYTES, (node, leader, reply)
        await ws.send(['{"id":', ' nonsense'])
        assert "bad JSON" in (await receive())[0]["error"]["message"]
        await (await ws.ping())
    assert ws.close_code == 1000
    try:
        await websockets.connect(f"ws://127.0.0.2:{HTTP}/v1/ws", origin="http://other.example")
        raise AssertionError("a page of another site got a WebSocket")
    except websockets.InvalidHandshake as refusal:
        assert getattr(refusal, "response", refusal).status_code == 403


def a_websocket_multiplexes():
    asyncio.run(talk())


def narrow_socket():
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    sock.settimeout(30)
    sock.connect(("127.0.0.1", HTTP))
    return sock


async def fall_behind():
    count, client = 60 if QUICK else 600, Client(1)
    client.connection.sock = narrow_socket()
    events = Events(client, "/v1/watch/default?prefix=big")
    ws = await websockets.connect(f"ws://127.0.0.1:{HTTP}/v1/ws", sock=narrow_socket(), max_queue=1)
    await ws.send(json.dumps({"id": 1, "op": "watch", "prefix": "big"}))
    await ws.recv()
    writer = threading.Thread(target=lambda: [resp.set("big", f"{i:06}" * 20000) for i in range(count)])
    writer.start()
    until("both are closed", lambda: gauge("kvd_http_slow_consumers_total") == 2)  # blocks, so nobody reads
    by_events, by_websocket = [], []
    reader = threading.Thread(target=lambda: by_events.extend(data for _, data in iter(events.next, None)))
    reader.start()
    try:
        while True:
            by_websocket.append(json.loads(await ws.recv()))
    except websockets.ConnectionClosed:
        assert ws.close_code == 1008
    reader.join()
    writer.join()
    for messages in (by_events, by_websocket):
        assert "too slow" in messages[-1]["error"]["message"], messages[-1]
        numbers = [int(m["value"][:6]) for m in messages if "value" in m]
        rest = Events(Client(2), "/v1/watch/default?prefix=big", Last_Event_ID=messages[-1]["cursor"])
        numbers += [int(rest.change()["value"][:6]) for _ in range(count - len(numbers))]
        assert numbers == list(range(count))
        rest.response.close()


def slow_consumers_are_closed_with_their_cursor():
    asyncio.run(fall_behind())
    until("no watch is left", lambda: gauge("kvd_http_watches") == gauge("kvd_http_websockets") == 0)


def many_watchers():
    before = own_memory_mb(1)
    streams = [Events(Client(1), "/v1/watch/default?prefix=all") for _ in range(50 if QUICK else 900)]
    one("PUT", url("all"), "v")
    assert all(events.change()["key"] == "all" for events in streams) and own_memory_mb(1) < before + 100
    cluster("down")  # with streams open


run(events_of_every_kind, a_websocket_multiplexes, resumes_on_other_nodes_without_gap_or_repeat,
    slow_consumers_are_closed_with_their_cursor, many_watchers)
