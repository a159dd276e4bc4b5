"""A cluster of eight pinned partitions whose leaders stay on given nodes, for the rows `spread-*` and `far-*`."""
from collections import Counter
from typing import Any

from systems import Kvd, until


class Pinned(Kvd):
    """Spreads the leaders evenly over the first `leader_nodes` nodes, or over all. The balancer is off.

    kvbench connects to the first `client_nodes` nodes, and any other client to the first node.
    Each message between two nodes takes `delay_ms` longer.
    """

    def __init__(self, nodes: int, leader_nodes: int = 0, client_nodes: int = 1, delay_ms: int = 0,
                 **settings: Any) -> None:
        super().__init__(nodes, cluster_partitions=8, coordinator_enabled="false", **settings)
        self.leader_nodes, self.client_nodes, self.delay_ms = leader_nodes or nodes, client_nodes, delay_ms
        self.idle_cores = 0.05 * nodes

    def start(self) -> None:
        super().start()
        self.kvctl("keyspace", "alter", "default", "--layout", "pinned")
        self.place_leaders()
        if self.delay_ms:
            self.kvctl("fault", "delay", f"{self.delay_ms}ms", "--ttl", "24h")

    def place_leaders(self) -> None:
        """Moves each leader to its node. An election on a busy machine may have moved it away."""
        def are_placed() -> bool:
            led, is_placed = Counter[int](), True
            for partition in self.show("keyspace", "show", "default")["ranges"]:
                node = min((n for n in sorted(partition["nodes"]) if n <= self.leader_nodes), key=led.__getitem__)
                led[node] += 1
                if partition.get("leader") != node:
                    self.kvctl("partition", "lead", partition["id"], node)
                    is_placed = False
            return is_placed
        until("each partition's leader is on its node", are_placed, 30, 0.1)

    def address(self) -> str:
        return f"{self.hosts[0]}:{self.port}"

    def target(self) -> list[object]:
        return ["--addr", ",".join(f"{host}:{self.port}" for host in self.hosts[:self.client_nodes])]
