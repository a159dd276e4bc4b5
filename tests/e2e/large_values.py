"""A WebSocket under the default limit.value: it runs many requests at once, and survives many large values."""
import time

from http_lib import Client, WebSocket, run, url

VALUE = "v" * (8 << 20)


def requests_run_at_once():
    """The node reads all messages together. The writes wait for the log, and the refusal behind them does not."""
    ws = WebSocket()
    ws.send(*({"id": i, "op": "put", "key": "socket", "value": "v"} for i in range(24)), {"id": "last", "op": "fly"})
    order = [ws.receive()["id"] for _ in range(25)]
    assert order[0] == "last", order


def large_values_wait_for_the_reader():
    leader = Client()("PUT", url("socket"), VALUE).json["node"]
    ws = WebSocket(leader)
    for i in range(12):  # more than limit.output in all
        ws.send({"id": i, "op": "get", "key": "socket", "timeout": "60s"})
    time.sleep(0.5)  # reads nothing while the node looks for slow readers
    responses = [ws.receive() for _ in range(12)]
    assert sorted(r["id"] for r in responses if r.get("value") == VALUE) == list(range(12))
    Client()("DELETE", url("socket"))


run(requests_run_at_once, large_values_wait_for_the_reader)
