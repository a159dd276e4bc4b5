"""The dashboard through failed reads, faults, a restore, a standby, budgets, full disks and a quarantine."""
import contextlib
import os
import re
import subprocess
from unittest import mock

import redis
from browser import Browser
from http_lib import PORT, Client, cluster, kvctl, until, url

T, B = os.environ["T"], os.environ["B"]
ARCHIVE, PASSWORD = T + "/archive", "a-long-secret-1"
FOLLOW = ("backup", "restore", ARCHIVE, "--follow", "--no-users")  # The archive's user would make the page log in.
WITH_GATEWAY = ("--role", "storage,coordinator,gateway", "--role", "gateway")  # node 2 holds no replica


def new_cluster(nodes, *options, **environment):
    if os.path.exists(T + "/c"):
        cluster("wipe", "all")
    with mock.patch.dict(os.environ, environment):
        cluster("up", "--nodes", nodes, "--base-port", PORT, *options)


@contextlib.contextmanager
def running(*words):
    process = subprocess.Popen([B + "/kvctl", "--cluster", T + "/c/cluster.json", "-q", *words])
    try:
        yield
    finally:
        process.kill()
        process.wait()


def add_user(name, *rights):
    kvctl("user", "add", name, *rights, stdin=PASSWORD + "\n")
    until("its login", lambda: Client(user=f"{name}:{PASSWORD}")("GET", "/v1/cluster", want=None).status == 200)
    return f"{name}:{PASSWORD}@"


def look_up(key):
    browser.type("#prefix", key)
    browser.click("#key-lookup")


def each_key_has_its_own_text():
    new_cluster(3)
    keys = {b"bin\xff": r"bin\xff", rb"bin\xff": r"bin\x5cxff", b"bin\n": r"bin\x0a", b"bin\xc2\x85": r"bin\xc2\x85",
            b"bin\x85": r"bin\x85", "bin\u202e".encode(): r"bin\xe2\x80\xae"}
    redis.Redis("127.0.0.1", PORT).mset({key: key.hex() for key in keys} | {"": "empty"})
    browser.visit("#keys?prefix=bin")
    until("the keys", lambda: browser.texts("#key-list button"))
    assert sorted(browser.texts("#key-list button")) == sorted(keys.values())
    for key, text in keys.items():
        look_up(text)
        until(text, lambda: browser.texts("#key-value") == [key.hex()] and browser.texts(".chosen button") == [text])
    browser.type("#prefix", r"bin\xc2")
    browser.click("#key-search button")
    until("a binary prefix", lambda: browser.texts("#key-list button") == [r"bin\xc2\x85"])
    look_up("")
    browser.shows("#key-value", "empty")


def a_long_key_is_shortened():
    redis.Redis("127.0.0.1", PORT).set("L" * 65000, "long")
    browser.visit("#keys?prefix=L")
    browser.click("#key-list button")
    browser.shows("#key-value", "long")
    assert browser.evaluate("document.documentElement.scrollHeight") < 1000


def large_elements_are_shown():
    client = redis.Redis("127.0.0.1", PORT)
    for _ in range(4):
        client.rpush("large", *["x" * 500000] * 10)
    browser.visit("#keys?key=large")
    browser.shows("#key-facts", "list, 40 elements; the first 10")
    client.delete("large")


def siblings_are_a_table():
    kvctl("keyspace", "create", "both", "--mode", "ap", "--conflict", "siblings", "--partition", "hash:1")
    for value in (b"<b>one", b"two\xff"):
        Client()("PUT", url("key", "both"), value)
    browser.visit("#keys?keyspace=both&key=key")
    until("both values", lambda: sorted(browser.texts("#key-value td")) == ["<b>one", r"two\xff"])


def a_deadline_runs_out():
    client = redis.Redis("127.0.0.1", PORT)
    client.set("far", 1, pxat=9 * 10 ** 15)
    browser.visit("#keys?key=far")
    browser.shows("#key-facts", "expires")
    client.set("brief", 1, ex=6)
    look_up("brief")
    browser.shows("#key-facts", "no such key")
    look_up("far")
    browser.shows("#key-facts", "expires in")


def an_error_ends_with_its_cause():
    cluster("kill", "2", "3")
    browser.visit("#keys?key=far")
    until("errors", lambda: browser.texts("#key-list .error") and browser.texts("#key-facts") != ["Reading…"])
    cluster("start", "2", "3")
    browser.shows("#key-list button", "far")
    browser.shows("#key-facts", "version")


def a_cut_off_node_counts_its_own_side():
    browser.visit(node=3)
    kvctl("fault", "partition", "3")
    until("one of three", lambda: browser.texts(".leaderless em") == ["1 of 3"] * 3)
    kvctl("fault", "clear")


def delayed_nodes_are_examined():
    browser.visit()
    kvctl("fault", "delay", "2s")
    browser.shows("#injected", "a delay")
    browser.shows("#health.bad", "3 of 3 nodes answer")
    kvctl("fault", "clear")
    browser.shows("#findings", "Nothing is wrong")


def a_paused_node_is_noticed_before_the_request_ends():
    browser.visit()
    browser.evaluate("AbortSignal.timeout = () => undefined")
    browser.evaluate("{ const original = fetch; fetch = (...all) => (window.hasAsked = true, original(...all)); }")
    until("a request without a deadline", lambda: browser.evaluate("window.hasAsked"))
    cluster("pause", "1")
    browser.shows("#stale", "s old")
    cluster("resume", "1")
    browser.shows("#health", "3 of 3")


def interrupt(*words):
    """Kills a restore while it copies rows into the keyspace `copy`, as it does below feature level 7."""
    def is_loading():
        return b"being restored" in Client(user=f"tenant:{PASSWORD}")("GET", url("key", "copy"), want=None).body
    with running("backup", "restore", ARCHIVE, *words):
        until("it loads", is_loading)
    assert is_loading()


def the_archive_and_a_restore_show():
    new_cluster(2, *WITH_GATEWAY, KVD_CLUSTER_FEATURE_LEVEL="6")
    for name in ("copy", "cap-cp", "cap-ap"):  # the standby gets them from the archive
        kvctl("keyspace", "create", name)
    client = redis.Redis("127.0.0.1", PORT)
    for batch in range(50):
        client.mset({f"{batch}:{i}": "x" * 500 for i in range(2000)})
    browser.visit()
    with running("backup", "follow", ARCHIVE):
        until("its age", lambda: re.search(r"default\d+ s ago", browser.texts("#archive")[0]))
        browser.visit(node=2, login=add_user("tenant", "read", "copy"))  # beforehand, since the copying is brief
        interrupt("--keyspace", "default", "--as", "copy")
    browser.shows(".leaderless", "restoring")
    kvctl("backup", "restore", ARCHIVE, "--keyspace", "default", "--as", "copy")
    until("the restore ends", lambda: browser.cells("copy", ".leaderless") == 0)


def a_standby_says_so_on_every_page():
    new_cluster(3)
    with running(*FOLLOW):
        until("its note", lambda: Client()("GET", "/v1/status").json["standby_ms"] is not None)
    browser.visit("#keys")
    browser.shows("#standby", "a standby, and holds no moment yet")
    with running(*FOLLOW):
        browser.shows("#standby", "behind")
        browser.click('a[href="#overview"]')
        until("read-only", lambda: browser.cells("default", ".limited") == 1)
        browser.shows("#partitions h3", "1 of 1 refusing writes: read-only")
        browser.screenshot("standby")


def cap_is_not_green_while_writes_are_refused():
    with running(*FOLLOW):
        browser.visit("#cap")
        browser.click("#cap-start")
        browser.shows("#cap-cp .verdict.bad", "writes are refused: this is a standby")


def a_login_in_the_address_works():
    new_cluster(3, KVD_STORAGE_MAP="16MiB", KVD_STORAGE_MEMTABLE="1MiB")
    kvctl("keyspace", "create", "small", "--max-bytes", "8KiB")
    Client()("PUT", url("key", "small"), "its value")
    browser.visit("#keys", login=add_user("small", "admin", "small"))
    browser.click("#key-list button")
    browser.shows("#key-value", "its value")


def counts_of_a_tenant_are_named_so():
    browser.visit(login=f"small:{PASSWORD}@")
    browser.shows("#nodes th", "Your replicas")


def fill(user, keyspace, size):
    client = Client(user=f"{user}:{PASSWORD}")
    until("a refusal", lambda: client("PUT", url(os.urandom(8).hex(), keyspace), os.urandom(size),
                                      want=None).status == 507)


def a_spent_budget_is_not_green():
    browser.visit(login=f"small:{PASSWORD}@")
    fill("small", "small", 2000)
    browser.shows("#health.warn", "writes are refused: over budget")


def a_user_without_keyspaces_is_told():
    browser.visit(login=add_user("nobody"))
    browser.shows("#health.warn", "no keyspace is readable")
    kvctl("user", "remove", "nobody")
    browser.shows("#health.bad", "login")


def full_disks_are_not_green():
    browser.visit(login=add_user("large", "write", "default"))
    fill("large", "default", 500000)
    browser.shows("#health.warn", "writes are refused: disks full")
    until("its cell", lambda: browser.cells("default", ".limited") == 1)
    browser.screenshot("full")


def a_tenant_sees_a_quarantine():
    bug = {"LD_PRELOAD": os.path.realpath(B + "/fatal_key.so"), "FATAL_KEY": "poison", "FATAL_FILE": T + "/bug"}
    new_cluster(2, *WITH_GATEWAY, **bug)
    login = add_user("tenant", "write", "default")
    open(T + "/bug", "w").close()
    with contextlib.suppress(OSError):
        Client(user=login[:-1])("POST", url("poison") + "?incr=1", want=None)

    def is_quarantined():
        subprocess.run(["tools/cluster", "start", "1", "--dir", T + "/c", "--timeout", "1"], capture_output=True,
                       env=os.environ | bug)
        with open(T + "/c/node-1/log") as log:
            return "replica-quarantined" in log.read()
    until("a quarantine", is_quarantined)
    for node in (1, 2):
        browser.visit(node=node, login=login)
        browser.shows(".leaderless", "quarantined")
        browser.shows("#health.bad", "out of service")


browser = Browser()
browser.resize(1280, 800)
browser.run(each_key_has_its_own_text, a_long_key_is_shortened, large_elements_are_shown, siblings_are_a_table,
            a_deadline_runs_out, an_error_ends_with_its_cause, a_cut_off_node_counts_its_own_side,
            delayed_nodes_are_examined, a_paused_node_is_noticed_before_the_request_ends,
            the_archive_and_a_restore_show, a_standby_says_so_on_every_page, cap_is_not_green_while_writes_are_refused,
            a_login_in_the_address_works, counts_of_a_tenant_are_named_so, a_spent_budget_is_not_green,
            a_user_without_keyspaces_is_told, full_disks_are_not_green, a_tenant_sees_a_quarantine)
