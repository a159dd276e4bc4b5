"""The row `failover`. tests/apps/failover/bench.py has the method; it cuts links, so it gets namespaces of its own."""
import os
import subprocess
import tempfile

from rates import install_apps
from systems import BUILD, FREE_PORTS, ROOT, VALKEY, Failure, setting

# Clients dial from 127.0.1.1, so that a cut between nodes is no cut of clients.
NETWORK = ("ip link set lo up && "
           "ip route replace table local local 127.0.0.0/8 dev lo proto kernel scope host src 127.0.1.1")


def failover() -> None:
    install_apps()
    environment = os.environ | {"BUILD": str(BUILD), "NODE_PATH": str(BUILD / "apps/node_modules"),
                                "PATH": os.environ["PATH"] + ":/usr/sbin:/sbin"}
    with tempfile.TemporaryDirectory(dir=BUILD, prefix="bench.") as directory:
        if subprocess.call(["unshare", "-rnm", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c",
                            NETWORK + ' && /usr/bin/python3 -B tests/apps/failover/bench.py "$@"', "sh", directory,
                            str(FREE_PORTS[-1]), VALKEY, f"{setting('ROUNDS', 5):.0f}"], cwd=ROOT, env=environment):
            raise Failure("the row failover failed")
