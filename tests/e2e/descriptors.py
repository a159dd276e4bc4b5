"""Run by descriptors.sh with the Redis port and the directory of a cluster limited to 300 descriptors a node."""
import os
import socket
import subprocess
import sys

port, directory = int(sys.argv[1]), sys.argv[2]


def connect(to: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", to), timeout=30)


def write(key: int, size: int) -> None:
    for _ in range(20):  # an election may be under way
        client.sendall(b"SETRANGE k%d 0 %s\r\n" % (key, b"v" * size))
        reply = client.recv(1000)
        if reply.startswith(b":"):
            return
    raise AssertionError(reply)


def cluster(verb: str, node: int) -> None:
    subprocess.run(["tools/cluster", verb, "--dir", directory, str(node)], check=True)


client = connect(port)
write(0, 1)
idle = [connect(port) for _ in range(330)]
assert idle[-1].recv(100) == b"-ERR max number of clients reached\r\n"
idle += [connect(port + 1) for _ in range(330)]
for key in range(100):  # enough to need another log segment
    write(key, 60000)

kvctl = [os.environ["BUILD"] + "/kvctl", "--cluster", directory + "/cluster.json"]
subprocess.run(kvctl + ["node", "show", "1"], check=True, stdout=subprocess.DEVNULL)

# Without node 3, every quorum needs the connection that node 2 opens to the crowded node.
cluster("kill", 2)
restart = subprocess.Popen(["tools/cluster", "start", "--dir", directory, "2"])  # its probe is a surplus client
cluster("kill", 3)
for key in range(30):
    write(key, 1)
for connection in idle:
    connection.close()
restart.wait()
