"""Sends reads that need more memory than any node has, alone and beside a write, and then such writes."""
import os
import re
import resource

from resp_lib import Redis, command

NODES = 1, 2, 3
SPARE_BYTES = 40 << 20
READS = ("SRANDMEMBER", "{k}set", -4000000), ("LCS", "{k}text", "{k}text")
WRITE = "INCR", "{k}count"
SCRIPT = "redis.call('INCR', KEYS[1]) return redis.call(unpack(ARGV))"


def limit_memory(node):
    if os.environ.get("SANITIZED") == "address":
        return
    with open(f"{os.environ['T']}/c/node-{node}/pid") as file:
        pid = int(file.read())
    with open(f"/proc/{pid}/status") as file:
        limit = (int(re.search(r"VmData:\s*(\d+)", file.read())[1]) << 10) + SPARE_BYTES
    resource.prlimit(pid, resource.RLIMIT_DATA, (limit, resource.RLIM_INFINITY))


def paths(read):
    """Yields each path's name, its requests, and how many writes remain after the refusal."""
    yield "alone", [read], 0
    yield "pipelined", [WRITE, read], 1
    yield "MULTI", [("MULTI",), WRITE, read, ("EXEC",)], 0
    yield "MULTI across partitions", [("MULTI",), WRITE, ("MSET", *"a1b2c3d4"), read, ("EXEC",)], 0
    yield "script", [("EVAL", SCRIPT, 1, WRITE[1], *read)], 0


def is_refused(reply):
    return isinstance(reply, bytes) and re.match(rb"-.*BUSY.*out of memory", reply)


def writes_are_refused():
    """Sorting the list takes over 40 MiB. Only the node that executes the write may try that, and no replica."""
    sort = "SORT", "{k}list"
    writes = [[sort], [("MULTI",), WRITE, sort, ("EXEC",)], [("MULTI",), (*sort, "STORE", "{k}to"), ("EXEC",)]]
    if os.environ.get("SANITIZED") != "address":
        writes.append([("RPUSH", "{k}to", *[1] * 200000)])  # A short command, but each replica would make many rows.
    for i, requests in enumerate(writes):
        for node in NODES:
            limit_memory(node)
        r = Redis(NODES[i % len(NODES)])
        count = r.must(*WRITE)
        reply = [r(*words) for words in requests][-1]
        assert is_refused(reply) and r(*WRITE) == count + 1 and r("EXISTS", "{k}to") == 0, (i, str(reply)[:200])


def main():
    for _ in range(54):
        Redis().must("RPUSH", "{k}list", *[1] * 10000)
    assert Redis()("SADD", "{k}set", "a", "b", "c") == 3 and Redis()("SETRANGE", "{k}text", 3999, "x") == 4000
    count = 0
    for node in NODES:
        limit_memory(node)
    for node in NODES:
        for read in READS:
            for name, requests, writes in paths(read):
                r = Redis(node)
                r.socket.sendall(b"".join(command(*words) for words in requests))
                reply = [r.read() for _ in requests][-1]
                assert is_refused(reply), (node, name, reply)
                count += writes + 1
                assert r(*WRITE) == count, (node, name, read)
    writes_are_refused()


main()
