"""The dashboard of five nodes in headless Chromium."""
import json
import os
import random
import re
import threading

import redis
from browser import Browser
from http_lib import HTTP, PORT, Client, cluster, kvctl, until, url

MARKUP = '<img src=x onerror="document.title=1">'


def load(stop):
    dice, client = random.Random(1), redis.Redis("127.0.0.2", PORT)
    while not stop.wait(0.005):
        pipeline = client.pipeline(transaction=False)
        for _ in range(20):
            key = f"user:{int(dice.paretovariate(0.4))}"
            pipeline.set(key, "x" * 100) if dice.random() < 0.25 else pipeline.get(key)
        pipeline.execute()


def partition_names(keyspace):
    ranges = json.loads(kvctl("keyspace", "show", keyspace, "-o", "json"))["ranges"]
    return [f"p{partition['id']}" for partition in ranges]


def shows_every_partition_led():
    """The load can split a partition of `default` at any time; `orders` has no load."""
    default, orders = partition_names("default"), partition_names("orders")
    shown = browser.texts(".cell:not(.leaderless) b")
    return len(default) >= 8 and len(orders) == 4 and sorted(shown) == sorted(default + orders + ["p0"])


def overview():
    stop = threading.Event()
    threading.Thread(target=load, args=(stop,), daemon=True).start()
    kvctl("keyspace", "create", "orders", "--partition", "range:g,p")
    kvctl("keyspace", "split", "orders", "--at", "t")
    kvctl("backup", "create", os.environ["T"] + "/backup")
    until("history", lambda: len(Client(2)("GET", "/v1/history").json["samples"]) >= 4, 60)
    browser.resize(1280, 800)
    browser.call("Page.navigate", url=f"http://127.0.0.1:{HTTP}/")
    browser.shows("#health", "5 of 5 nodes")
    assert until("charts", lambda: browser.texts("#cpu .legend > span"))
    assert int(browser.texts("#rate svg text")[-2].split()[0]) >= 20, "the time before the page was opened"
    browser.shows("#findings", "Nothing is wrong")
    browser.shows("#backup", "s ago")
    browser.shows("#events", "a backup is complete")
    until("version, CPU and free disk", lambda: re.fullmatch(
        r"\d+\.\d+\.\d+ \d+% \S+ \w*B \S+ \wiB", " ".join(browser.texts("#nodes tr:last-child td")[4:8])))
    browser.shows("#hot", "user:1")
    until("a job with its partition", lambda: re.search(r"splitp\d+", browser.texts("#jobs")[0]))
    assert browser.evaluate("document.querySelector('#rate .legend > :last-child > span').style.color") == "var(--bad)"
    until("every partition is led", shows_every_partition_led)
    until("ten links", lambda: len(browser.texts("#topology .link.up")) == 10)
    until("rates", lambda: all(text.split()[-1] not in "0–" for text in browser.texts("#rate .legend > span")[:2]))
    assert not browser.texts("#latency .legend")[0].endswith("–")
    browser.screenshot("overview", 10)
    stop.set()


def keys_stay_text():
    redis.Redis("127.0.0.1", PORT).mset({f"filler{i}": i for i in range(100)})
    Client()("PUT", url(MARKUP), MARKUP + "<script>document.title=2</script>\x1b")
    Client()("PUT", url(b"bin\xff"), b"\0\xfe")
    redis.Redis("127.0.0.1", PORT).hset("profile", "name", MARKUP)
    browser.click('a[href="#keys"]')
    until("a full page", lambda: len(browser.texts("#key-list button")) == 50)
    first = browser.texts("#key-list button")
    browser.click("#key-more")
    until("the next page", lambda: (page := browser.texts("#key-list button")) and not set(first) & set(page))
    for prefix, key, value in [("bin", r"bin\xff", r"\x00\xfe"), ("prof", "profile", "name"),
                               ("<", MARKUP, r"</script>\x1b")]:
        browser.evaluate(f"document.querySelector('#prefix').value = {prefix!r}")
        browser.click("#key-search button")
        until(key, lambda: browser.texts("#key-list button") == [key])
        browser.click("#key-list button")
        browser.shows("#key-value", value)
    assert browser.evaluate("document.title") == "kvd" and not browser.texts("main img, main script")
    browser.screenshot("keys")


def collections_are_tables():
    client = redis.Redis("127.0.0.1", PORT)
    client.hset("c:hash", mapping={MARKUP: b"\xff"})
    client.sadd("c:set", MARKUP)
    client.rpush("c:list", "a", MARKUP, *range(1000))
    client.zadd("c:zset", {MARKUP: 1.5, "top": float("inf")})
    client.xadd("c:stream", {"a": MARKUP, "b": 2}, id="1-1")
    for key, facts, cells in [("hash", "hash, 1 element", [MARKUP, r"\xff"]), ("set", "set, 1 element", [MARKUP]),
                              ("list", "list, 1002 elements; the first 100", ["0", "a", "1", MARKUP]),
                              ("zset", "zset, 2 elements", [MARKUP, "1.5", "top", "inf"]),
                              ("stream", "stream, 1 element", ["1-1", "a", MARKUP, "", "b", "2"])]:
        browser.evaluate(f"document.querySelector('#prefix').value = 'c:{key}'")
        browser.click("#key-search button")
        until(key, lambda: browser.texts("#key-list td")[:2] == [f"c:{key}", key])
        browser.click("#key-list button")
        until(facts, lambda: browser.texts("#key-facts") == [facts])
        assert browser.texts("#key-value td")[:len(cells)] == cells, browser.texts("#key-value td")
    assert browser.evaluate("document.title") == "kvd" and not browser.texts("main img, main script")
    browser.screenshot("collection")
    kvctl("keyspace", "create", "db3", "--mode", "ap", "--conflict", "set", "--partition", "hash:1")
    redis.Redis("127.0.0.1", PORT, db=3).sadd("c:stream", MARKUP, b"\xff")
    Client()("GET", url("none", "db3") + "?format=json", want=404)
    browser.shows("#keyspace option", "db3")
    browser.evaluate("document.querySelector('#keyspace').value = 'db3'")
    browser.click("#key-search button")
    until("the AP set", lambda: browser.texts("#key-list td")[:2] == ["c:stream", "set"])
    browser.click("#key-list button")
    until("its members", lambda: sorted(browser.texts("#key-value td")) == [MARKUP, r"\xff"])


def counts(mode):
    return browser.texts(f"#cap-{mode} .count")


def cp_refuses_and_ap_converges():
    browser.resize(1280, 682)
    browser.click('a[href="#cap"]')
    browser.click("#cap-start")
    for mode in ("cp", "ap"):
        browser.shows(f"#cap-{mode} .verdict", "agree")
    browser.screenshot("cap-before", 5)
    browser.click("#cap-cut")
    browser.shows("#cap-cp .verdict", "the minority is refused")
    browser.shows("#cap-ap .verdict", "diverged")
    until("six links are cut", lambda: len(browser.texts("#cap-topology .link.down")) == 6)
    cp, ap = until("a CP majority", lambda: counts("cp")[0].isdigit() and (counts("cp"), counts("ap")))
    until("progress", lambda: counts("cp")[0] not in (cp[0], "refused") and all(
        int(now) > int(then) for now, then in zip(counts("ap"), ap)))
    until("different counts", lambda: len(set(counts("ap"))) == 2)
    browser.screenshot("cap-cut", 6)
    browser.click("#cap-start")  # stops the writes
    browser.click("#cap-heal")
    for mode in ("cp", "ap"):
        browser.shows(f"#cap-{mode} .verdict", "agree")
    until("every accepted increment counts", lambda: f"= {counts('ap')[1]}" in browser.texts("#cap-ap .ledger")[0])
    browser.screenshot("cap-healed", 2)
    assert browser.texts("#cap-error") == [""]


def a_dead_node_shows():
    cluster("kill", "5")
    browser.click('a[href="#overview"]')
    browser.shows("#nodes", "out of reach")
    browser.shows("#findings", "kvctl node replace 5")
    browser.shows("#partitions h3", "under-replicated")
    browser.shows(".cell.short", "4 of 5")
    browser.shows("#events", "node 5 at 127.0.0.5 is unreachable")
    browser.screenshot("dead-node", 3)
    browser.resize(420, 900)
    assert browser.evaluate("document.documentElement.scrollWidth") <= 420
    browser.screenshot("narrow")
    browser.resize(1280, 800)


def unknown_is_not_zero():
    cluster("kill", "2", "3", "4")
    browser.shows("#findings", "no majority")
    until("no figures", lambda: "keys unknown · size unknown" in browser.texts("#partitions h3")[0])
    browser.shows("#jobs", "Unknown")
    assert not re.search(r"\b0 (keys|B)|\b0/s", " ".join(browser.texts("#partitions h3, .cell div")))
    assert set(browser.texts("#nodes tr:last-child td")[4:]) == {"–"}
    browser.screenshot("majority-lost", 3)
    cluster("kill", "1")
    browser.shows("#health", "does not answer")
    browser.shows("#stale", "s old")
    browser.screenshot("no-answer")


def troubles_of_a_node_show():
    cluster("start", "all")
    cluster("kill", "2")
    os.environ["KVD_DOCTOR_DISK_FREE"] = "1000TiB"
    cluster("start", "2")
    kvctl("fault", "partition", "3")
    browser.shows("#nodes", "disk filling")
    browser.shows("#findings", "node 3 at 127.0.0.3 runs, but")
    assert browser.evaluate("document.querySelector('#stale').hidden")
    browser.screenshot("cut-and-disk", 4)


browser = Browser()
browser.run(overview, keys_stay_text, collections_are_tables, cp_refuses_and_ap_converges, a_dead_node_shows,
            unknown_is_not_zero, troubles_of_a_node_show)
