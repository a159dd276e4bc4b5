"""A Redis client on a plain socket, for tests that control when bytes are sent and read."""
import os
import socket

PORT = int(os.environ["P"])


class Error(bytes):
    """An error reply, with its '-'."""


def command(*words):
    words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def parse(file):
    """The next reply; an error keeps its '-'. EOFError at the end of the stream."""
    line = file.readline()
    if not line:
        raise EOFError
    kind, text = line[:1], line[1:-2]
    if kind == b"+":
        return text
    if kind == b"-":
        return Error(kind + text)
    number = int(text)
    if kind == b":":
        return number
    if number < 0:
        return None
    return file.read(number + 2)[:-2] if kind == b"$" else [parse(file) for _ in range(number)]


class Redis:
    def __init__(self, node=1, tls=None, port=PORT):
        self.socket = socket.create_connection((f"127.0.0.{node}", port), timeout=60)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.file = self.socket.makefile("rb")

    def send(self, *words):
        self.socket.sendall(command(*words))

    def read(self):
        return parse(self.file)

    def __call__(self, *words):
        self.send(*words)
        return self.read()

    def must(self, *words):
        """The reply, which must not be an error."""
        return self.must_all([words])[0]

    def must_all(self, commands):
        """The replies to a pipeline. None of them may be an error."""
        self.socket.sendall(b"".join(command(*words) for words in commands))
        replies = [self.read() for _ in commands]
        for words, reply in zip(commands, replies):
            assert not isinstance(reply, Error), (str(words)[:200], reply)
        return replies

    def info(self, field):
        return int(self("INFO").split(b"\n%s:" % field.encode())[1].split()[0])

    def close(self):
        self.file.close()
        self.socket.close()
