"""usage: haproxy_app.py DIRECTORY PORT

HAProxy stands before the three nodes in DIRECTORY/c. Both of its checks take a node out while it is cut off, and only
that one."""
import csv
import socket
import subprocess
import sys
import time
from pathlib import Path

import redis

DIRECTORY, PORT = Path(sys.argv[1]), int(sys.argv[2])
CHECKS = {"redis": ("redis-check", PORT), "http": ("httpchk /readyz?exclude=partitions", PORT + 3)}


def cluster(*words: str) -> None:
    subprocess.run(["tools/cluster", *words, "--dir", DIRECTORY / "c"], check=True, stdout=subprocess.DEVNULL)


def states() -> dict[str, str]:
    with socket.socket(socket.AF_UNIX) as stats:
        if stats.connect_ex(str(DIRECTORY / "stats")) != 0:
            return {}
        stats.sendall(b"show stat\n")
        return {row["svname"]: row["status"] for row in csv.DictReader(stats.makefile()) if row["check_status"]}


def await_nodes(*nodes: int) -> None:
    wanted = {f"{name}{node}": "UP" if node in nodes else "DOWN" for name in CHECKS for node in (1, 2, 3)}
    for _ in range(600):
        if states() == wanted:
            return
        time.sleep(0.05)
    raise AssertionError(f"not nodes {nodes}, but {states()}")


lines = ["global", f"stats socket {DIRECTORY}/stats", "defaults", "mode tcp", "timeout connect 5s",
         "timeout client 30s", "timeout server 30s"]
for name, (option, port) in CHECKS.items():
    lines += [f"listen {name}", f"bind {DIRECTORY}/{name}", f"option {option}"]
    lines += [f"server {name}{n} 127.0.0.{n}:{PORT} check port {port} inter 200ms" for n in (1, 2, 3)]
(DIRECTORY / "haproxy.cfg").write_text("\n".join(lines) + "\n")
haproxy = subprocess.Popen(["haproxy", "-q", "-db", "-f", DIRECTORY / "haproxy.cfg"])
try:
    await_nodes(1, 2, 3)
    cluster("partition", "1", "2,3")
    await_nodes(2, 3)
    for name in CHECKS:
        counts = [redis.Redis(unix_socket_path=str(DIRECTORY / name)).incr(name) for _ in range(6)]
        assert counts == [1, 2, 3, 4, 5, 6], counts
    cluster("heal")
    await_nodes(1, 2, 3)
finally:
    haproxy.terminate()
    haproxy.wait()
