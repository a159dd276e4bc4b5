"""The dashboard beside long values, reads across partitions, a restore, a dead archiver and a standby."""
import contextlib
import os
import re
import subprocess
import time

import redis
from browser import Browser
from http_lib import PORT, Client, cluster, kvctl, until

T, B = os.environ["T"], os.environ["B"]
ARCHIVE = T + "/archive"
MIB = 1 << 20


def connect(database=0):
    return redis.Redis("127.0.0.1", PORT, db=database)


def texts_with(selector, start):
    return [text for text in browser.texts(selector) if text.startswith(start)]


@contextlib.contextmanager
def running(*words):
    process = subprocess.Popen([B + "/kvctl", "--cluster", T + "/c/cluster.json", "-q", *words])
    try:
        yield
    finally:
        process.kill()
        process.wait()


def a_long_string_shows_its_beginning():
    client = connect()
    client.set("euros", "€" * 30000)  # The first 64 KiB end inside a character.
    client.setbit("bitmap", 800 * MIB - 1, 1)  # The whole string would not fit into a reply.
    for key, size, start in ("euros", "87.9 KiB", "€€€"), ("bitmap", "100.0 MiB", "\\x00\\x00"):
        browser.visit(f"#keys?key={key}")
        browser.shows("#key-facts", size)
        assert browser.texts("#key-value")[0].startswith(start) and browser.texts("#key-value")[0].endswith("…")
    client.flushdb()


def long_elements_are_not_escaped_whole():
    connect().rpush("list", b"\xff" * MIB)
    connect().set("k" * 300, 1)
    browser.visit("#keys")
    browser.evaluate("""{ const original = atob; window.decoded = 0;
        atob = (text) => { decoded = Math.max(decoded, text.length); return original(text); }; }""")
    browser.click('#key-list button[data-key="list"]')
    browser.shows("#key-value", "\\xff\\xff")
    assert 0 < browser.evaluate("decoded") < 10000
    lines = browser.evaluate("""[...document.querySelectorAll('#key-list td:nth-child(2)')].map((cell) => {
        const range = new Range(); range.selectNodeContents(cell); return range.getClientRects().length; })""")
    assert lines == [1, 1], "a long key does not break the name of its type"
    browser.screenshot("long-values")
    connect().flushdb()


def a_read_across_partitions_counts_only_where_it_is_served():
    kvctl("keyspace", "create", "wide", "--partition", "hash:8", "--database", 2)
    client, start = connect(2), time.monotonic()
    browser.visit()
    for i in range(240):
        time.sleep(max(0, start + i / 20 - time.monotonic()))
        client.mget("g1", "g2", "g3")

    def shows_what_the_leader_serves():
        titles = browser.evaluate("[...document.querySelectorAll('#partitions .cell')].map((cell) => cell.title)")
        shown = {int(id): int(rate) for id, rate in re.findall(r"partition (\d+):[^/]* (\d+)/s", " ".join(titles))}
        statuses = [Client(node)("GET", "/v1/status").json for node in (1, 2, 3)]
        (meter,) = [meter for meter in statuses[0]["coordinated"] if meter["reads"] > 3]
        served = sum(group["reads"] for status in statuses for group in status["groups"] if group["id"] == meter["id"])
        return abs(shown.get(meter["id"], 0) - served) < meter["reads"] / 2
    until("the rate of the first key's partition", shows_what_the_leader_serves)
    kvctl("keyspace", "drop", "wide", "--yes", "wide")


def events():
    return [event["text"] for event in Client()("GET", "/v1/doctor").json["events"]]


def a_restore_raises_no_false_alarm():
    until("a start of the events", lambda: Client()("GET", "/v1/status").json["uptime_ms"] > 5000)
    kvctl("keyspace", "create", "carts", "--mode", "ap", "--partition", "hash:1", "--database", 1)
    until("its event", lambda: "keyspace carts was created" in events())
    for database in 0, 1:
        connect(database).set("k", "v")
    kvctl("backup", "create", T + "/saved")
    kvctl("backup", "restore", T + "/saved", "--force")
    browser.visit()
    browser.shows("#events", "keyspace carts was replaced")
    assert "keyspace carts was dropped" not in events() and "keyspace default was dropped" not in events()
    assert not texts_with("#partitions h3", "kvd-restore")
    browser.screenshot("restored")
    browser.visit("#keys")
    until("the names", lambda: texts_with("#keyspace option", "carts"))
    assert not texts_with("#keyspace option", "kvd-restore")
    kvctl("backup", "forget", 1)


def a_first_password_is_not_taken_for_silence():
    browser.visit()
    kvctl("user", "add", "tenant", "write", "carts", stdin="tenant-secret-1\n")
    browser.shows("#health", "asks for a login")


def states():
    return dict(zip(browser.texts("#archive td:first-child"), browser.texts("#archive td:last-child")))


def a_keyspace_that_the_archiver_has_missed_is_not_archived():
    archived = {"default": "archived continuously", "carts": "saved whole at intervals"}
    kvctl("user", "add", "operator", "admin", "*", stdin="operator-secret-1\n")
    until("the login", lambda: Client(user="operator:operator-secret-1")("GET", "/v1/doctor", want=None).status == 200)
    browser.visit(login="operator:operator-secret-1@")
    with running("backup", "follow", ARCHIVE):
        until("the archive", lambda: states() == archived)
    kvctl("keyspace", "create", "late")
    kvctl("keyspace", "create", "late-ap", "--mode", "ap", "--partition", "hash:1")
    until("the new keyspaces", lambda: {"late", "late-ap"} <= set(states()))
    assert states()["late"] == states()["late-ap"] == "not archived yet", states()
    browser.screenshot("not-archived")
    with running("backup", "follow", ARCHIVE):
        until("the whole archive", lambda: states() == {
            **archived, "late": archived["default"], "late-ap": archived["carts"]})


def every_user_is_told_that_the_cluster_is_not_the_primary():
    browser.visit(login="tenant:tenant-secret-1@")
    assert browser.texts("#standby") == [""]
    cluster("wipe", "all")
    cluster("up", "--nodes", 1, "--base-port", PORT)
    with running("backup", "restore", ARCHIVE, "--follow"):
        tenant = Client(user="tenant:tenant-secret-1")
        until("the users", lambda: tenant("GET", "/v1/cluster", want=None).json.get("user", {}).get("name"))
        browser.visit(login="tenant:tenant-secret-1@")
        browser.shows("#standby", "is not the primary")
        browser.visit("#keys?keyspace=default", login="operator:operator-secret-1@")
        browser.shows("#changes", "when this cluster takes writes")


browser = Browser()
browser.resize(1280, 800)
browser.run(a_long_string_shows_its_beginning, long_elements_are_not_escaped_whole,
            a_read_across_partitions_counts_only_where_it_is_served, a_restore_raises_no_false_alarm,
            a_first_password_is_not_taken_for_silence, a_keyspace_that_the_archiver_has_missed_is_not_archived,
            every_user_is_told_that_the_cluster_is_not_the_primary)
