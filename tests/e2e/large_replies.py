"""Run by large_replies.sh, on one node."""
import os
import random
from pathlib import Path

from http_lib import node_pid, own_memory_mb, run, until
from resp_lib import Redis, command

VALUES = [random.Random(size).randbytes(size) for size in (256 << 10, 100000, 700000, 20000)]
HAS_GLIBC_MALLOC = not os.environ.get("SANITIZED")  # A sanitizer's allocator delays the reuse of freed memory.


def page_faults():
    return int(Path(f"/proc/{node_pid(1)}/stat").read_text().rsplit(")", 1)[1].split()[7])


def read_rounds(clients, depth, rounds):
    for turn in range(rounds):
        keys = [(turn + i) % len(VALUES) for i in range(len(clients))]
        for client, key in zip(clients, keys):
            client.socket.sendall(command("GET", f"k{key}") * depth)
        for client, key in zip(clients, keys):
            assert all(client.read() == VALUES[key] for _ in range(depth))


def faults_for_each_get(clients, depth):
    before = page_faults()
    read_rounds(clients, depth, len(VALUES))
    return (page_faults() - before) // (len(VALUES) * len(clients) * depth)


def replies_take_few_page_faults():
    for key, value in enumerate(VALUES):
        Redis()("SET", f"k{key}", value)
    for count, depth in (1, 16), (12, 1):
        clients = [Redis() for _ in range(count)]
        # Timing decides in which round a buffer is first needed, and so faulted in.
        each = sorted(faults_for_each_get(clients, depth) for _ in range(9))
        print(count, "clients at depth", depth, "take page faults for each GET:", each)
        assert each[2] < 10 or not HAS_GLIBC_MALLOC


def an_idle_node_frees_the_buffers():
    read_rounds([Redis()], 16, 4)
    before = own_memory_mb(1)
    until("the memory is back", lambda: own_memory_mb(1) <= before - 4, 10)


run(replies_take_few_page_faults)
if HAS_GLIBC_MALLOC:
    run(an_idle_node_frees_the_buffers)
