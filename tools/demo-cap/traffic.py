"""The clients of the demo: the same requests go to every keyspace, through every node, at a fixed rate."""
import asyncio
import math
import random
import time
from dataclasses import dataclass

NODES = (1, 2, 3, 4, 5)
SIDES = ((1, 2), (3, 4, 5))
KEYS = 100
RATE = 200  # requests a second to each keyspace, half of them writes
DEADLINE = 5.0  # seconds that a client waits for an answer; kvd refuses only after resp.deadline, which is 2 s
FIRST_VALUE = "0"
MILLION = 1_000_000  # the majority adds this to a counter and the minority 1, so that a sum shows each side's share


@dataclass
class Request:
    keyspace: str
    node: int
    key: str
    is_write: bool
    value: str | None  # written, or read
    began: float
    ended: float = math.inf
    served: bool = False
    refused: bool = False  # by an error that says nothing was done; with neither, the outcome is unknown


class Refused(Exception):
    """An error reply."""


class Connection:
    """A Redis connection to one keyspace through one node."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def ask(self, *commands: str) -> list[str | None]:
        self.writer.write("".join(command + "\r\n" for command in commands).encode())
        lines, values = [], list[str | None]()
        for _ in commands:
            line = (await self.reader.readuntil(b"\r\n")).decode().rstrip()
            is_bulk = line[0] == "$" and line != "$-1"
            values.append((await self.reader.readexactly(int(line[1:]) + 2))[:-2].decode() if is_bulk else None)
            lines.append(line)
        for line in lines:
            if line[0] == "-":
                raise Refused(line[1:])
        return values


class Pool:
    """Opens another connection whenever all are busy, so that slow requests do not hold back later ones."""

    def __init__(self, port: int, keyspace: str, node: int, *setup: str) -> None:
        self.port, self.keyspace, self.node, self.setup = port, keyspace, node, setup
        self.idle: list[Connection] = []

    async def ask(self, *commands: str, deadline: float = DEADLINE) -> list[str | None] | None:
        """The replies' values, or None if a command was refused or not answered in time."""
        try:
            return await self.ask_or_raise(*commands, deadline=deadline)
        except Refused:
            return None

    async def ask_or_raise(self, *commands: str, deadline: float = DEADLINE) -> list[str | None] | None:
        """The same, but an error reply is raised."""
        try:
            return await asyncio.wait_for(self._ask(commands), deadline)
        except (asyncio.TimeoutError, OSError, EOFError):
            return None

    async def _ask(self, commands: tuple[str, ...]) -> list[str | None]:
        is_new = not self.idle
        c = Connection(*await asyncio.open_connection(f"127.0.0.{self.node}", self.port)) if is_new else self.idle.pop()
        is_reusable = False
        try:
            if is_new:
                await c.ask(f"SELECT {self.keyspace}", *self.setup)
            try:
                values = await c.ask(*commands)
            except Refused:
                is_reusable = True
                raise
            is_reusable = True
            return values
        finally:
            if is_reusable:
                self.idle.append(c)
            else:
                c.writer.close()


class Traffic:
    def __init__(self, port: int, keyspaces: list[str], counters: list[str]) -> None:
        self.counters = counters  # the keyspaces whose writes are increments
        self.pools = {node: [Pool(port, keyspace, node) for keyspace in keyspaces] for node in NODES}
        self.requests: list[Request] = []
        self.write_prefix = "key"  # changed at the healing, so that only the cluster can make `key...` converge
        self.is_over = False

    async def run(self) -> None:
        dice, start, count = random.Random(1), time.monotonic(), 0
        tasks = []
        while not self.is_over:
            count += 1
            await asyncio.sleep(start + count / RATE - time.monotonic())
            node, is_write = dice.choice(NODES), dice.random() < 0.5
            key = f"{self.write_prefix if is_write else 'key'}{dice.randrange(KEYS)}"
            for pool in self.pools[node]:
                request = Request(pool.keyspace, node, key, is_write, str(count), time.monotonic())
                tasks.append(asyncio.create_task(self._send(pool, request)))
        await asyncio.gather(*tasks)

    async def _send(self, pool: Pool, r: Request) -> None:
        self.requests.append(r)
        command = f"SET {r.key} {r.value}" if r.is_write else f"GET {r.key}"
        if r.is_write and r.keyspace in self.counters:
            command = f"INCRBY {r.key} {1 if r.node in SIDES[0] else MILLION}"
        try:
            values = await pool.ask_or_raise(command)
        except Refused as error:
            values, r.refused = None, not str(error).startswith("UNCERTAIN")
        r.ended, r.served = time.monotonic(), values is not None
        if not r.is_write:
            r.value = values[0] if values else None
