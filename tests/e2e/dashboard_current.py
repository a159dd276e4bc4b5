"""The dashboard of three nodes with caches, feeds, large collections, AP keyspaces, an archive and a dead node."""
import contextlib
import glob
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time

import redis
from browser import Browser
from http_lib import PORT, Client, cluster, kvctl, until, url

T, B = os.environ["T"], os.environ["B"]
ARCHIVE = T + "/archive"


def connect(database=0, node=1):
    return redis.Redis(f"127.0.0.{node}", PORT, db=database)


def is_visible(selector):
    return browser.evaluate(f"document.querySelector({selector!r}).checkVisibility()")


def row(section, name):
    """Returns the other cells of the table's row that begins with that name."""
    return browser.evaluate(f"""[...document.querySelectorAll('{section} tr')]
        .map((row) => [...row.cells].map((cell) => cell.textContent)).find(([first]) => first === {name!r})?.slice(1)
        """) or []


def heading(keyspace):
    return next((text for text in browser.texts("#partitions h3") if text.startswith(keyspace)), "")


@contextlib.contextmanager
def repeating(action, per_second):
    """Calls action(i) at that rate. After a delay it catches up, so the average holds on a busy machine too."""
    stop, start = threading.Event(), time.monotonic()

    def repeat():
        for i in range(300 * per_second):
            if stop.wait(max(0, start + i / per_second - time.monotonic())):
                return
            action(i)
    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def a_cache_shows_its_budget():
    browser.visit()
    assert not is_visible("#caches-section") and not is_visible("#archive-section")
    kvctl("keyspace", "create", "cache", "--max-bytes", "64KiB", "--eviction", "lru", "--database", "1")
    kvctl("keyspace", "create", "full", "--max-bytes", "8KiB", "--database", "2")
    until("an unused cache", lambda: row("#caches", "cache")[:2] + row("#caches", "cache")[3:] == [
        "lru", "64.0 KiB", "no lookups", "0"])
    cache = connect(1)
    cache.set("hit", 1)
    for node, key, count in [(1, "hit", 10), (2, "hit", 20), (3, "miss", 10)]:
        client = connect(1, node)
        for _ in range(count):
            client.get(key)
    for i in range(200):
        cache.set(f"k{i}", os.urandom(1000))
    until("its figures", lambda: row("#caches", "cache")[3:] == ["75.0% of 40", str(201 - cache.dbsize())])
    until("its use", lambda: 80 <= int(re.search(r"(\d+)%", row("#caches", "cache")[2])[1]) <= 106)
    assert cache.dbsize() < 100 and "budget 64.0 KiB" in heading("cache")


def refused_writes_are_failures():
    full = connect(2)

    def write(i):
        with contextlib.suppress(redis.ResponseError):
            full.set(f"k{i}", os.urandom(1000))
    with repeating(write, 20):
        until("failures", lambda: re.fullmatch(r"● failed [1-4]\d(\.\d)?", browser.texts("#rate .legend > span")[2]))
        assert row("#caches", "full")[0] == "none: refuses growth"
        browser.screenshot("caches")
    kvctl("keyspace", "drop", "full", "--yes", "full")


def value_is(text):
    until(f"the value {text}", lambda: browser.texts("#key-value") == [text])


def a_key_without_a_feed_says_when_it_was_read():
    client = connect()
    client.mset({"user:1": "first", "other": "first"})
    browser.visit("#keys?prefix=user:&key=user:1")
    value_is("first")
    client.mset({"user:1": "second", "user:2": "new"})
    until("its age", lambda: re.fullmatch(r"Read at .*, [2-9] s ago", browser.texts("#key-read")[0]))
    value_is("first")
    browser.screenshot("refresh")
    browser.click("#key-refresh")
    value_is("second")
    browser.shows("#key-list", "user:2")


def following_reads_the_key_again():
    client = connect()
    client.set("user:1", "before the tick")
    kvctl("keyspace", "alter", "default", "--feed", "1h")
    browser.click("#live")
    browser.shows("#changes-state.good", "following")
    value_is("before the tick")


def a_key_outside_the_prefix_is_followed():
    client = connect()
    browser.type("#prefix", "other")
    browser.click("#key-lookup")
    value_is("first")
    for text in ("changed", "changed again"):
        client.mset({"other": text, "otherwise": "not followed"})
        value_is(text)
    client.set("user:3", "still followed")
    browser.shows("#changes", "still followed")
    assert "otherwise" not in browser.texts("#changes")[0] and browser.texts("#changes-state.good") == ["following"]
    browser.screenshot("followed")


def back_reads_the_key_again():
    client = connect()
    for i, fragment in enumerate(["#keys?prefix=user:&key=user:1&live=1", "#keys?key=user:1"]):
        browser.visit(fragment)
        value_is(client.get("user:1").decode())
        browser.click('a[href="#overview"]')
        until("the overview", lambda: is_visible("#page-overview"))
        client.set("user:1", f"meanwhile {i}")
        browser.evaluate("history.back()")
        value_is(f"meanwhile {i}")


def a_key_that_changes_faster_than_it_is_read_is_shown():
    client = connect()
    browser.visit("#keys?key=busy&live=1")
    browser.shows("#changes-state.good", "following")
    delay("v1/txn", 600)
    with repeating(lambda i: client.set("busy", "moving"), 20):
        value_is("moving")
    client.set("busy", "last")
    value_is("last")


def pages(keyspace, key):
    """Returns the first cells of all pages, after it has seen that Previous page leads back."""
    def cells():
        return browser.texts("#key-value td:first-child")

    def is_read():
        return is_visible("#key-controls")
    browser.visit(f"#keys?keyspace={keyspace}&key={key}")
    until("the first page", is_read)
    assert not is_visible("#value-back")
    seen = [cells()]
    while is_visible("#value-more"):
        assert len(seen) < 10
        browser.click("#value-more")
        until("the next page", is_read)
        seen.append(cells())
    browser.screenshot(f"page-of-{key}")
    browser.click("#value-back")
    until("the page before", lambda: cells() == seen[-2])
    return [cell for page in seen for cell in page]


def collections_have_pages():
    client, names = connect(), [f"e{i:03}" for i in range(550)]  # HSCAN returns a smaller hash whole.
    kvctl("keyspace", "create", "tags", "--mode", "ap", "--conflict", "set", "--partition", "hash:1", "--database", 3)
    client.hset("hash", mapping=dict.fromkeys(names, "v"))
    client.sadd("set", *names)
    client.rpush("list", *names)
    client.zadd("zset", {name: i for i, name in enumerate(names)})
    connect(3).sadd("tagged", *names)
    for i in range(1, 551):
        client.xadd("stream", {"n": i}, id=f"{i}-0")
    for keyspace, key in [("default", "hash"), ("default", "set"), ("tags", "tagged")]:
        assert sorted(pages(keyspace, key)) == names, key
    assert pages("default", "list") == [str(i) for i in range(550)]
    assert pages("default", "zset") == names
    assert pages("default", "stream") == [f"{i}-0" for i in range(550, 0, -1)]
    client.delete("stream")
    client.rpush("stream", "now a list")
    browser.click("#key-refresh")
    browser.shows("#key-value", "now a list")


def cell_rates(keyspace):
    texts = browser.evaluate(f"""[...[...document.querySelectorAll('#partitions h3')]
        .find((e) => e.firstChild.data === {keyspace!r}).nextSibling.children].map((cell) => cell.title)""")
    return sum(float(rate) * (1000 if unit else 1) for rate, unit in re.findall(r"([\d.]+)(K?)/s", " ".join(texts)))


def an_ap_keyspace_has_figures():
    kvctl("keyspace", "create", "carts", "--mode", "ap", "--partition", "hash:2", "--database", 4)
    clients = [connect(4, node) for node in (1, 2, 3)]
    for i in range(60):
        clients[0].set(f"cart{i}", "x" * 1000)
    clients[0].delete(*[f"cart{i}" for i in range(10)])
    browser.visit()
    until("its count and size", lambda: re.search(r" 50 keys · 5\d\.\d KiB", heading("carts")))

    def is_about(key, rate):
        return abs(float((row("#hot", key) or [0])[-1]) - rate) < rate / 6
    with repeating(lambda i: clients[i % 3].set("cart10", i), 20):
        reader = Client(2)
        with repeating(lambda i: reader("GET", url("cart11", "carts")), 30):
            time.sleep(10)  # A doubled rate would pass through the right one while it rises.
            until("the rates", lambda: is_about("cart10", 20) and is_about("cart11", 30) and
                  42 < cell_rates("carts") < 58)
            browser.screenshot("ap")
            hot = [json.loads(line) for line in kvctl("hot", "--keyspace", "carts", "-o", "json").splitlines()]
    assert {each["key"] for each in hot if each["reads"] > 0} == {"cart11"}, hot


def keys_that_were_written_once_are_not_hot():
    client = connect()

    def write(i):
        pipeline = client.pipeline(transaction=False)
        for k in range(100):
            pipeline.set(f"once:{i}:{k}", 1)
        pipeline.set("often", 1).set("often", 2).set("often", 3).set("often", 4).set("often", 5).execute()
    with repeating(write, 10):
        browser.shows("#hot", "often")
        until("the rate of the pipelines", lambda: 700 < cell_rates("default") < 1400)
        for _ in range(8):
            assert "once" not in browser.texts("#hot")[0] + kvctl("hot")
            time.sleep(0.5)


def line_start(selector):
    path = browser.evaluate(f"document.querySelector({selector!r}).getAttribute('d')")
    return float(path[1:].split(",")[0]) if path else None


def a_new_node_keeps_the_history():
    until("a history", lambda: len(Client()("GET", "/v1/history").json["samples"]) >= 5, 60)
    cluster("add")
    browser.visit()
    browser.shows("#health", "4 of 4 nodes")
    until("the past", lambda: (line_start("#cpu .series") or 999) < 150)
    assert line_start("#rate .series") < 150, "the solid line of the cluster reaches as far back"
    browser.screenshot("new-node", 3)


def delay(path, ms):
    """Makes the page's requests for that path slow."""
    browser.evaluate(f"""{{ const original = fetch; fetch = async (url, options) => {{
        if (url.pathname.includes({path!r})) await new Promise((resolve) => setTimeout(resolve, {ms}));
        return original(url, options); }}; }}""")


def a_slow_poll_is_no_silence():
    browser.evaluate("""window.said = new Set(); const badge = document.querySelector('#health');
        new MutationObserver(() => said.add(badge.textContent)).observe(badge, {childList: true})""")
    delay("v1/doctor", 5000)
    browser.shows("#stale.warn", "slow to come")
    browser.screenshot("slow")
    browser.shows("#health", "nodes answer")
    assert "does not answer" not in browser.evaluate("[...said].join()")


@contextlib.contextmanager
def archiving():
    process = subprocess.Popen([B + "/kvctl", "--cluster", T + "/c/cluster.json", "-q", "backup", "follow", ARCHIVE])
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def is_archived(keyspace, state):
    cells = row("#archive", keyspace)
    return cells[1:] == [state] and re.fullmatch(r"\d+ s ago", cells[0])


def lost_files_of_the_archive_show():
    connect().flushdb()
    browser.visit()
    browser.shows("#backup", "role: primary")
    client = connect()
    with archiving() as archiver, repeating(lambda i: client.set("clock", i), 2):
        until("ages", lambda: is_archived("default", "archived continuously") and
              is_archived("carts", "saved whole at intervals"))
        browser.shows("#archive", "No gap")
        browser.screenshot("archive")
        archiver.send_signal(signal.SIGSTOP)
        until("the report's age", lambda: re.fullmatch(r"timeline 1, as the archiver reported ([3-9]|\d\d) s ago",
                                                       browser.texts("#archive-source")[0]))
        for folder in glob.glob(ARCHIVE + "/*/"):
            shutil.rmtree(folder)
        archiver.send_signal(signal.SIGCONT)
        browser.shows("#archive", "is missing or damaged")
        until("a new base", lambda: "Some older moments" in browser.texts("#archive")[0] and
              is_archived("default", "archived continuously"))
        assert "may be damaged" in row("#archive", "carts")[1]
        browser.screenshot("archive-damaged")


def patch_reports(script):
    """Runs that script on each `report` of doctor before the page gets it, to show states that pass too quickly."""
    browser.visit()
    browser.evaluate(f"""{{ const original = fetch; fetch = async (url, options) => {{
        const response = await original(url, options);
        if (!url.pathname.includes('v1/doctor') || !response.ok) return response;
        const report = await response.json(); {script}; return Response.json(report); }}; }}""")


def brief_states_of_the_archive_show():
    patch_reports("report.archive.newest_damaged = true")
    until("no restorable moment", lambda: row("#archive", "default")[1:] == ["cannot be restored"])
    patch_reports("report.role = 'fenced'; delete report.archive")
    browser.shows("#standby", "Another cluster was promoted")
    browser.shows("#backup", "role: fenced")


def a_dead_node_offers_the_safest_command_first():
    global lone_node
    kvctl("keyspace", "create", "lone", "--replicas", 1, "--partition", "hash:1")
    lone_node = json.loads(kvctl("keyspace", "show", "lone", "-o", "json"))["ranges"][0]["nodes"][0]
    kvctl("put", "k", "v", "--keyspace", "lone")
    browser.visit(node=2 if lone_node == 1 else 1)
    with archiving():
        until("its age", lambda: is_archived("lone", "archived continuously"))
        cluster("kill", lone_node)
        browser.shows("#findings .risky", "kvctl keyspace drop lone --yes lone --force")
        assert browser.texts("#findings code")[0] == "systemctl start kvd"
        copied = browser.texts("#findings code:has(+ .copy)")
        assert copied and not re.search("drop|replace|remove|force", " ".join(copied)), copied
        until("its lag", lambda: is_archived("lone", "lags, because it is unavailable") and
              is_archived("default", "archived continuously"))
        browser.screenshot("safest-first")


def a_feed_that_is_held_up_is_not_green():
    cluster("start", lone_node)
    until("its return", lambda: Client()("GET", url("k", "lone"), want=None).status == 200)
    kvctl("keyspace", "alter", "lone", "--feed", "1h")
    browser.visit("#keys?keyspace=lone&key=k&live=1", node=2 if lone_node == 1 else 1)
    browser.shows("#changes-state.good", "following")
    cluster("kill", lone_node)
    until("a warning", lambda: browser.texts("#changes-state.warn, #changes-state.bad"))
    cluster("start", lone_node)


def a_gap_shows():
    for node in range(1, 5):
        cluster("kill", node)
    os.environ["KVD_ARCHIVE_BACKLOG"] = "1MiB"
    cluster("start", "all")
    browser.visit()
    client = connect()
    with repeating(lambda i: client.set(f"backlog{i % 10}", os.urandom(200000)), 10):
        browser.shows("#archive", "has not ended")
    assert row("#archive", "default")[1:] == ["in a gap"]
    browser.screenshot("gap")
    with archiving():
        browser.shows("#archive", "The newest gap lasted from")


def a_tenant_sees_only_its_own_figures():
    kvctl("user", "add", "tenant", "admin", "carts", stdin="tenant-secret-1\n")
    tenant = Client(user="tenant:tenant-secret-1")
    until("its login", lambda: tenant("GET", "/v1/status", want=None).json.get("partial"))
    browser.visit(login="tenant:tenant-secret-1@")
    until("its keys", lambda: " 50 keys" in heading("carts"))
    assert not is_visible("#caches-section") and not is_visible("#archive-section")
    own = tenant("GET", "/v1/cluster").json["keyspaces"][0]["id"]
    for node in range(1, 5):
        status = tenant("GET", f"/v1/status?node={node}").json
        assert {each["keyspace"] for each in status["ap_partitions"] + status["coordinated"]} <= {own}, status


lone_node = 0
browser = Browser()
browser.resize(1280, 800)
browser.run(a_cache_shows_its_budget, refused_writes_are_failures, a_key_without_a_feed_says_when_it_was_read,
            following_reads_the_key_again, a_key_outside_the_prefix_is_followed, back_reads_the_key_again,
            a_key_that_changes_faster_than_it_is_read_is_shown, collections_have_pages, an_ap_keyspace_has_figures,
            keys_that_were_written_once_are_not_hot, a_new_node_keeps_the_history, a_slow_poll_is_no_silence,
            lost_files_of_the_archive_show, brief_states_of_the_archive_show,
            a_dead_node_offers_the_safest_command_first, a_feed_that_is_held_up_is_not_green, a_gap_shows,
            a_tenant_sees_only_its_own_figures)
