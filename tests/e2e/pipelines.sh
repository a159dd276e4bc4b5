#!/bin/sh
# Pipelines far larger than the memory budget succeed, also when the client sends everything before it reads.
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
export KVD_MEMORY=32MiB KVD_LIMIT_OUTPUT=16MiB
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s KVD_RAFT_ELECTION=1s
cluster up --base-port "$P" >/dev/null || die "the cluster does not start"
# A new cluster hands leaderships to the preferred nodes. A handover that outlasts raft.election may refuse writes.
until_ok 30 led_as_preferred || die "the leaders do not settle"
pipe_sets k "$(sized 600 2500)" 60000
/usr/bin/python3 - "$P" "$(cli get k0)" <<'PYTHON' || die "a pipeline that is sent before any reply is read"
import socket
import sys

client = socket.create_connection(("127.0.0.1", int(sys.argv[1])), timeout=60)
padding = b"p" * 25000
client.sendall(b"".join(b"GET k%d\r\n" % i for i in range(600)) + b"ECHO %s\r\n" % padding * 600)
replies = client.makefile("rb")
assert len(sys.argv[2]) == 60000
for value in [sys.argv[2].encode()] * 600 + [padding] * 600:
    header = replies.readline()
    assert header == b"$%d\r\n" % len(value), header
    assert replies.readline() == value + b"\r\n"
PYTHON
