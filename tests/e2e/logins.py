"""Driven by logins.sh. Each check uses loopback addresses of its own."""
import base64
import ctypes
import ctypes.util
import http.client
import os
import resource
import signal
import socket
import subprocess
import sys
import time

B, T, P = sys.argv[1], sys.argv[2], int(sys.argv[3])
QUICK = os.environ.get("TEST_MODE", "quick") == "quick"
FREE = 128  # failures of an address that earn no penalty


def until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)


def logged(*words):
    with open(f"{T}/kvd.log") as log:
        return sum(all(word in line for word in words) for line in log)


def send(address, user, password):
    s = socket.create_connection(("127.0.0.1", P), 60, (address, 0))
    s.sendall(f"AUTH {user} {password}\r\n".encode())
    return s


def answer(s):
    return s.recv(300).decode().strip()


def login(address, user, password):
    with send(address, user, password) as s:
        return answer(s)


def web(address):
    return http.client.HTTPConnection("127.0.0.1", P + 3, timeout=60, source_address=(address, 0))


def get(connection, user, password):
    credentials = base64.b64encode(f"{user}:{password}".encode()).decode()
    connection.request("GET", "/v1/status", headers={"Authorization": "Basic " + credentials})
    response = connection.getresponse()
    response.read()
    return response


def cheap_line(password):
    """An Argon2id line with the lowest costs, for a user who is guessed at many times."""
    sodium, line = ctypes.CDLL(ctypes.util.find_library("sodium")), ctypes.create_string_buffer(128)
    sizes = (ctypes.c_ulonglong(number) for number in (len(password), 1, 8192))
    assert sodium.sodium_init() >= 0 and sodium.crypto_pwhash_str(line, password, *sizes) == 0
    return line.value.decode()


def use_free_failures(address):
    assert all(login(address, "cheap", f"old{i}").startswith("-WRONGPASS") for i in range(FREE))
    time.sleep(1)  # the log takes only 20 such lines a second


def lack_of_memory():
    with open(f"/proc/{node.pid}/status") as status:
        used = next(int(line.split()[1]) << 10 for line in status if line.startswith("VmData"))
    before = resource.prlimit(node.pid, resource.RLIMIT_DATA)
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (used + (16 << 20), before[1]))
    for _ in range(1 if QUICK else 6):
        assert login("127.0.1.1", "shop", "right").startswith("-OOM")
    assert get(web("127.0.1.2"), "shop", "right").status == 503
    assert logged("login-failed", "out of memory")
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (used + (100 << 20), before[1]))  # for one check, not two
    both = [send(f"127.0.1.{i}", "shop", f"wrong{i}") for i in (3, 4)]
    assert all(answer(s).startswith("-WRONGPASS") for s in both)
    resource.prlimit(node.pid, resource.RLIMIT_DATA, before)


def pools():
    pool = [send(f"127.0.2.{1 + i % 250 if i % 2 else 1}", "shop", "right") for i in range(700)]
    assert {answer(s) for s in pool} == {"+OK"}
    stale = [send("127.0.3.1", "shop", "old") for _ in range(20)]
    assert all(answer(s).startswith("-WRONGPASS") for s in stale)
    assert login("127.0.3.1", "shop", "right") == "+OK"


def stale_password():
    address = "127.0.3.2"
    for _ in range(4):
        assert login(address, "shop", "old").startswith("-WRONGPASS")
        assert get(web(address), "gone", "old").status == 401
        assert login(address, "shop", "right") == "+OK", "a client that retries locks out its neighbours"
    assert not logged("login-throttled", address)
    assert logged("login-failed", address) == 8
    send(address, "shop", "old").close()
    assert login(address, "shop", "old").startswith("-WRONGPASS")


def guessing_in_parallel():
    address = "127.0.4.1"
    redis, kept, other = send(address, "shop", "right"), web(address), web(address)
    assert answer(redis) == "+OK" and get(kept, "shop", "right").status == get(other, "shop", "right").status == 200
    use_free_failures(address)
    guesses = [send(address, "shop", f"wrong{i}") for i in range(100)]
    until(lambda: logged("login-failed", address, "user=shop"))
    last = send(address, "shop", "right")
    assert login("127.0.4.2", "shop", "right") == "+OK"
    assert answer(last).startswith("-BUSY too many attempts"), "the cache confirms a guess"
    assert sorted(answer(s).split()[0] for s in guesses) == ["-BUSY"] * 95 + ["-WRONGPASS"] * 5
    refused = get(web(address), "shop", "right")
    assert refused.status == 429 and 1 <= int(refused.headers["Retry-After"]) <= 2
    assert get(other, "shop", "wrong").status == get(other, "shop", "right").status == 429
    assert get(kept, "shop", "right").status == 200
    redis.sendall(b"PING\r\n")
    assert answer(redis) == "+PONG"
    assert logged("login-throttled", address) == 1
    if not QUICK:
        until(lambda: login(address, "shop", "right") == "+OK")
    address = "127.0.4.3"
    use_free_failures(address)
    assert get(web(address), "hunter2", "wrong").status == 401 and login(address, "shop", "right") == "+OK"
    assert login(address, "shop", "wrong").startswith("-WRONGPASS")
    assert logged("login-failed", address, "wait_ms=200"), "a success forgives the failures"
    assert logged("protocol=http", "unknown user") and not logged("hunter2")


def stop_during_checks():
    guesses = [send(f"127.0.5.{1 + i % 200}", "shop", f"wrong{i}") for i in range(400)]
    assert login("127.0.6.1", "shop", "right") == "+OK"
    guesses.append(send("127.0.3.2", "shop", "old"))
    node.terminate()
    until(lambda: logged(" stopped "))
    node.send_signal(signal.SIGHUP)
    assert node.wait(30) in (0, -signal.SIGHUP), f"exit status {node.returncode}"
    del guesses


with open(os.open(f"{T}/users", os.O_WRONLY | os.O_CREAT, 0o600), "w") as users:
    subprocess.run([f"{B}/kvctl", "passwd", "--user", "shop"], input=b"right\n", stdout=users, check=True)
    print("cheap *", cheap_line(b"right"), file=users)
with open(f"{T}/kvd.log", "w") as log_file:
    node = subprocess.Popen([f"{B}/kvd", "--node-data", f"{T}/d", "--resp-port", str(P), "--native-port", str(P + 1),
                             "--resp-users", f"{T}/users"], stderr=log_file,
                            env={**os.environ, "MALLOC_PERTURB_": "165"})  # so that a use after free crashes
try:
    until(lambda: logged(" serving "))
    checks = [pools, stale_password, guessing_in_parallel, stop_during_checks]
    for check in checks if os.environ.get("SANITIZED") else [lack_of_memory, *checks]:
        check()
        print("ok:", check.__name__)
finally:
    node.kill()
    node.wait()
