"""Usage: half_close.py plain|tls-fin|tls-alert. Input ends with TCP's FIN, or with the closing alert of TLS alone."""
import contextlib
import io
import os
import signal
import socket
import ssl
import struct
import sys
import threading
import time

from http_lib import HTTP, PORT, run, until
from resp_lib import Redis, command, parse

ENDING = sys.argv[1]
TLS = None if ENDING == "plain" else ssl.create_default_context(cafile=os.environ["T"] + "/cert.pem")
admin = Redis(tls=TLS)
admin("FLUSHALL")
PID = admin.info("process_id")


def ask_encrypted(sock, data, before_start, before_end):
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = TLS.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    for _ in range(20):
        with contextlib.suppress(ssl.SSLWantReadError):
            session.do_handshake()
            break
        sock.sendall(outgoing.read())
        incoming.write(sock.recv(1 << 16))
    before_start()
    session.write(data)
    sock.sendall(outgoing.read())
    before_end()
    if ENDING == "tls-fin":
        sock.shutdown(socket.SHUT_WR)
    else:
        with contextlib.suppress(ssl.SSLWantReadError):
            session.unwrap()
        sock.sendall(outgoing.read())
    incoming.write(sock.makefile("rb").read())
    parts = []
    with contextlib.suppress(ssl.SSLZeroReturnError):  # any other error: the server's own alert is missing
        while part := session.read(1 << 16):
            parts.append(part)
    return b"".join(parts)


def ask(port, data, before_start=lambda: None, before_end=lambda: None):
    """All that comes until the server closes."""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as sock:
        if TLS:
            return ask_encrypted(sock, data, before_start, before_end)
        before_start()
        sock.sendall(data)
        before_end()
        sock.shutdown(socket.SHUT_WR)
        return sock.makefile("rb").read()


def replies(data, **options):
    got, values = ask(PORT, data, **options), []
    file = io.BytesIO(got)
    while file.tell() < len(got):
        values.append(parse(file))
    return values


def commands():
    assert replies(b"") == []
    assert replies(b"INCR n\r\n") == [1]
    assert replies(b"INCR n\r\n" + command("INCR", "n")[:-1]) == [2]
    assert replies(b"GET n\r\nINCR n\r\nMSET a 1 b 2\r\nWAIT 0 10\r\nSELECT 1\r\nGET n\r\n") == [
        b"2", 3, b"OK", 0, b"OK", None]


def transactions():
    assert replies(b"WATCH a\r\nMULTI\r\nINCR a\r\nINCR b\r\nEXEC\r\nGET a\r\n")[4:] == [[2, 3], b"2"]
    assert replies(command("EVAL", "return redis.call('INCR', 'a') + redis.call('INCR', 'b')", 0) * 2) == [7, 9]
    assert replies(b"MULTI\r\nINCR a\r\n") == [b"OK", b"QUEUED"] and admin("GET", "a") == b"4"


def long_pipelines():
    assert replies(b"INCR long\r\n" * 20000) == list(range(1, 20001))
    admin("SET", "large", b"v" * 1000000)
    assert replies(b"GET large\r\n" * 24) == [b"v" * 1000000] * 24


WRITES = b"".join(command("INCR", f"late{i % 7}") + command("EVAL", "return redis.call('INCR', KEYS[1])", 1, "late")
                  for i in range(20))


def stall():
    """Stops the node for longer than a client may take to close without having waited."""
    os.kill(PID, signal.SIGSTOP)
    threading.Timer(0.6, os.kill, (PID, signal.SIGCONT)).start()


def a_late_end_of_input_loses_no_write():
    got = replies(b"DBSIZE\r\n" + WRITES, before_start=stall, before_end=lambda: time.sleep(0.4))
    assert got[2::2] == list(range(1, 21)), got
    assert replies(b"CLIENT REPLY OFF\r\n" + WRITES, before_start=stall, before_end=lambda: time.sleep(0.4)) == []
    assert admin("GETDEL", "late") == b"40"


def a_client_without_replies_is_not_slowed_down():
    """It waits for no reply, so it cannot have timed out. Its writes must still share their commits."""
    count, syncs = 2000, admin.info("kvd_log_syncs")
    data = b"CLIENT REPLY OFF\r\n" + b"INCR late\r\n" * count
    assert replies(data, before_start=stall, before_end=lambda: time.sleep(0.4)) == []
    assert admin.info("kvd_log_syncs") - syncs < count // 4
    assert admin("GETDEL", "late") == b"%d" % count


def a_client_that_has_timed_out_writes_no_more():
    for copies, resets in (1, False), (1, True), (20, False):
        client = Redis(tls=TLS)
        client("PING")
        os.kill(PID, signal.SIGSTOP)
        client.socket.sendall(b"DBSIZE\r\n" + WRITES * copies)
        time.sleep(0.4)
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
        client.close()
        os.kill(PID, signal.SIGCONT)
        no_connection_is_left()
        assert admin("GET", "late") is None, (copies, resets)


def a_client_that_closes_at_once_loses_no_write():
    if TLS:  # The tickets of the session would be unread, so the close would be a reset.
        return
    client = Redis()
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # The commands and the FIN come together.
    client.socket.sendall(b"DBSIZE\r\n" + WRITES)
    client.close()
    until("all have run", lambda: admin("GET", "late") == b"20")
    admin("DEL", "late")


def blocking_commands_are_cancelled():
    def waits():
        until("it waits", lambda: admin.info("blocked_clients") > 0)
    for blocking in (b"BLPOP q 0", b"BLMOVE q other{x} LEFT LEFT 0", b"XREAD BLOCK 0 STREAMS s $"):
        for options in ({}, {"before_end": waits}):
            assert replies(b"PING\r\n%s\r\nSET behind 1\r\n" % blocking, **options) == [b"PONG"]
            assert admin("RPUSH", "q", "job") == 1 and admin("LPOP", "q") == b"job"
    assert admin("EXISTS", "behind") == 0


def elements_that_are_there_are_popped():
    admin("RPUSH", "jobs", *"abcde")
    assert replies(b"BLPOP jobs 0\r\nBRPOP none jobs 0\r\nBLMOVE jobs taken LEFT LEFT 0\r\nLLEN jobs\r\n") == [
        [b"jobs", b"a"], [b"jobs", b"e"], b"b", 2]
    assert replies(b"ZADD z 1 m\r\nBZPOPMIN z 0\r\nBZPOPMIN z 0\r\nPING\r\n") == [1, [b"z", b"m", b"1"]]
    admin("XGROUP", "CREATE", "log", "g", 0, "MKSTREAM")
    admin("XADD", "log", "1-1", "f", "v")
    entries = [[b"log", [[b"1-1", [b"f", b"v"]]]]]
    assert replies(b"XREAD BLOCK 0 STREAMS log 0\r\nXREADGROUP GROUP g c BLOCK 0 STREAMS log >\r\n") == [entries] * 2
    answer = ask(PORT, b"HELLO 3\r\nPING\r\nXREADGROUP GROUP g c BLOCK 0 STREAMS log 0\r\n")
    assert b"+PONG\r\n%1\r\n$3\r\nlog\r\n" in answer, answer
    answer = ask(PORT, b"HELLO 3\r\nCLIENT TRACKING on BCAST\r\nBLPOP jobs 0\r\n")
    assert answer.endswith(b"\r\n") and admin("LLEN", "jobs") == 2 - answer.count(b"$1\r\nc\r\n"), answer
    admin("DEL", "jobs", "taken", "log")


def a_closed_client_pops_nothing():
    if TLS:  # it takes seconds, and depends on TCP alone
        return
    admin("RPUSH", "kept", "job")
    client = Redis()
    client("PING")
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # the command and the FIN come together
    client.send("BLPOP", "kept", 0)
    client.close()
    no_connection_is_left()
    assert admin("LPOP", "kept") == b"job"


def subscribers_get_what_was_published():
    message = bytes(range(256)) * 4000

    def publish():
        until("it has subscribed", lambda: admin("PUBSUB", "NUMSUB", "large")[1] == 1)
        for _ in range(8):
            admin("PUBLISH", "large", message)
    assert replies(b"SUBSCRIBE large\r\n", before_end=publish)[1:] == [[b"message", b"large", message]] * 8


def subscriptions_end():
    assert replies(b"SUBSCRIBE news\r\n") == [[b"subscribe", b"news", 1]]
    until("no subscriber", lambda: admin("PUBLISH", "news", "x") == 0)


def http_requests():
    put = b"PUT /v1/kv/default/h HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 5\r\n\r\nwhole"
    get = b"GET /v1/kv/default/h HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
    assert b" 200 " in ask(HTTP, put.replace(b"1.1", b"1.0"))
    answer = ask(HTTP, (put + get) * 50)
    assert (answer.count(b"HTTP/1.1 200"), answer.count(b"\r\n\r\nwhole")) == (100, 50)
    assert b" 200 " not in ask(HTTP, put[:-5] + b"cut") and admin("GET", "h") == b"whole"


def watches_end():
    answer = ask(HTTP, b"GET /v1/watch/default HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
    assert b"text/event-stream" in answer, answer


def websocket_requests_are_answered():
    upgrade = (b"GET /v1/ws HTTP/1.1\r\nHost: 127.0.0.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
               b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
    messages = (b'{"id":1,"op":"watch"}', b'{"id":2,"op":"put","key":"w","value":"x"}')
    frames = b"".join(bytes([0x81, 0x80 | len(text), 0, 0, 0, 0]) + text for text in messages)
    assert b'{"id":2,"status":200' in ask(HTTP, upgrade + frames)


def no_connection_is_left():
    until("only this one", lambda: admin.info("connected_clients") == 1)


run(commands, transactions, long_pipelines, a_late_end_of_input_loses_no_write,
    a_client_without_replies_is_not_slowed_down, a_client_that_has_timed_out_writes_no_more,
    a_client_that_closes_at_once_loses_no_write, blocking_commands_are_cancelled, elements_that_are_there_are_popped,
    a_closed_client_pops_nothing, subscribers_get_what_was_published, subscriptions_end, http_requests, watches_end,
    websocket_requests_are_answered, no_connection_is_left)
