"""The dashboard of three nodes through cuts, restarts, a new node, a removal and passwords."""
import contextlib
import json
import os
import re
import subprocess
import threading

import redis
from browser import Browser
from http_lib import PORT, Client, cluster, kvctl, until, url

LONG_NAME = "k" * 63
# The least contrast of any visible text, or line of a chart, as a share of what WCAG AA asks.
CONTRAST = """(() => {
  const light = (colour) => colour.match(/[\\d.]+/g).slice(0, 3).map((part) => part / 255)
    .map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4))
    .reduce((sum, part, i) => sum + part * [0.2126, 0.7152, 0.0722][i], 0.05);
  const behind = (e) => (/, 0\\)$/.test(getComputedStyle(e).backgroundColor) ? behind(e.parentElement)
    : getComputedStyle(e).backgroundColor);
  const ratio = (a, b) => Math.max(light(a) / light(b), light(b) / light(a));
  const texts = [...document.querySelectorAll('body :not(svg *, :disabled)')].filter((e) => e.checkVisibility() &&
    [...e.childNodes].some((node) => node.nodeType === Node.TEXT_NODE && node.data.trim()));
  const lines = [...document.querySelectorAll('.series')].filter((e) => e.checkVisibility());
  return [...texts.map((e) => [ratio(getComputedStyle(e).color, behind(e)) / 4.5, e.outerHTML]),
    ...lines.map((e) => [ratio(getComputedStyle(e).stroke, behind(e)) / 3, e.outerHTML])]
    .sort((a, b) => a[0] - b[0])[0];
})()"""


def is_visible(selector):
    return browser.evaluate(f"document.querySelector({selector!r}).checkVisibility()")


def listed():
    return browser.texts("#key-list button")


@contextlib.contextmanager
def reading(key, keyspace, node):
    stop = threading.Event()

    def read():
        client = Client(node)
        while not stop.wait(0.003):
            client("GET", url(key, keyspace), want=None)
    thread = threading.Thread(target=read, daemon=True)
    thread.start()
    yield
    stop.set()
    thread.join()


def counts_agree_and_names_fit():
    kvctl("keyspace", "create", LONG_NAME, "--partition", "hash:2")
    kvctl("keyspace", "create", "carts", "--mode", "ap", "--partition", "hash:1")
    kvctl("keyspace", "create", "loose", "--mode", "ap", "--sloppy", "--partition", "hash:1")
    browser.resize(1280, 800)
    visit()
    browser.shows("#user", "not signed in")
    until("the catalog", lambda: cells("The catalog") == 1 and cells(LONG_NAME) == 2)

    def agree():
        titles = browser.evaluate("[...document.querySelectorAll('.cell')].map(e => e.title)")
        return all(browser.texts(f"#nodes tr:nth-child({node + 1}) td")[8:10] == [
            str(sum(str(node) in title.split("replicas on")[1].split(";")[0] for title in titles)),
            str(sum(f": node {node}" in title for title in titles))] for node in (1, 2, 3))
    until("replicas and leaderships are those of the cells", agree)
    browser.resize(420, 900)
    assert browser.evaluate("(e => e.scrollWidth <= e.clientWidth)(document.querySelector('#partitions').parentNode)")
    browser.screenshot("long-name")
    browser.resize(1280, 800)


def a_busy_ap_key_is_hot():
    Client()("PUT", url("basket", "carts"), "1")
    with reading("basket", "carts", 2):
        browser.shows("#hot", "basketcarts")
        until("two samples", lambda: len(Client(2)("GET", "/v1/history").json["samples"]) >= 3, 60)
    assert len([row for row in browser.texts("#hot tr") if "basket" in row]) == 1


def traffic_before_a_restart_is_dashed():
    cluster("kill", "2")
    cluster("start", "2")
    visit()
    until("the other nodes have a past", lambda: any(re.fullmatch(r"([2-9]\d|1\d\d) s ago|\d+ min ago", text)
                                                     for text in browser.texts("#cpu svg text")))
    until("a line", lambda: browser.evaluate("document.querySelector('#rate .series').getAttribute('d')"))
    starts = [float(browser.evaluate(f"document.querySelector('#{chart} .series').getAttribute('d')")[1:].split(",")[0])
              for chart in ("cpu", "rate")]
    assert starts[1] > starts[0] + 50, starts
    assert browser.evaluate("document.querySelector('#rate .partial').getAttribute('d')")
    browser.shows("#load-scope", "dashed")


def pages_follow_their_prefix():
    client = redis.Redis("127.0.0.1", PORT)
    client.mset({f"filler{i}": i for i in range(120)} | {f"few{i}": i for i in range(11)} | {"few": "exact"})
    visit("#keys")
    first = until("a page", lambda: len(listed()) == 50 and listed())
    assert not is_visible("#key-back")
    browser.click("#key-more")
    second = until("the second", lambda: len(listed()) == 50 and not set(listed()) & set(first) and listed())
    browser.click("#key-more")
    until("the third", lambda: len(listed()) == 32)
    browser.click("#key-back")
    until("the second again", lambda: listed() == second)
    browser.resize(1280, 500)
    browser.evaluate("scrollTo(0, 1e4)")
    browser.click("#key-list tr:last-child button")
    browser.shows("#key-facts", "version")
    assert browser.evaluate("scrollY > 300 && (r => r.top >= 0 && r.bottom <= innerHeight)("
                            "document.querySelector('#key-value').getBoundingClientRect())")
    browser.resize(1280, 800)
    browser.call("Page.reload")
    until("all after a reload", lambda: listed() == second == second[:-1] + browser.texts(".chosen button"))
    browser.shows("#key-name", second[-1])
    browser.click("#key-back")
    until("the first again", lambda: listed() == first)
    browser.type("#prefix", "few")
    assert browser.evaluate("""document.querySelector('#key-more').click();
        ['#key-list', '#key-name'].map((id) => document.querySelector(id).innerText)""") == [
        "Searching…", "Choose a key"]
    until("every match", lambda: len(listed()) == 12)


def a_key_is_looked_up_and_followed():
    client = redis.Redis("127.0.0.1", PORT)
    browser.click("#key-lookup")
    browser.shows("#key-value", "exact")
    browser.type("#prefix", "fe")
    browser.click("#key-lookup")
    browser.shows("#key-facts", "no such key")
    client.hset("few:hash", "a", 1)
    client.expire("few:hash", 36000)
    browser.type("#prefix", "few:hash")
    browser.click("#key-lookup")
    until("its deadline", lambda: re.fullmatch(r"hash, 1 element, expires .*, in 9 h", browser.texts("#key-facts")[0]))
    browser.shows("#changes", "--feed 1h")
    kvctl("keyspace", "alter", "default", "--feed", "1h")
    browser.click("#live")
    browser.shows("#changes-state", "following")
    client.set("other", 1)
    client.set("few<b>", "<i>new")
    client.hset("few:hash", "later", 2)
    browser.shows("#changes", "few<b><i>new")
    browser.shows("#key-value", "later")
    assert "other" not in browser.texts("#changes")[0]
    until("the new key is listed", lambda: "few<b>" in listed())
    client.delete("few<b>")
    until("it is listed no more", lambda: "few<b>" not in listed())
    assert browser.texts(".chosen button") == ["few:hash"]
    browser.screenshot("live")
    has_enough_contrast()
    assert browser.evaluate("""const select = document.querySelector('#keyspace');
        select.value = 'carts'; select.onchange();
        document.querySelectorAll('#key-list button, #key-value *, #changes td').length""") == 0


def has_enough_contrast(name=""):
    for scheme in ("dark", "light"):
        browser.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        share, element = browser.evaluate(CONTRAST)
        assert share >= 1, (scheme, share, element[:300])
        if name:
            browser.screenshot(f"{name}-{scheme}")


def doctor_commands():
    words = [os.environ["B"] + "/kvctl", "--cluster", os.environ["T"] + "/c/cluster.json", "doctor", "-o", "json"]
    report = json.loads(subprocess.run(words, capture_output=True, timeout=60).stdout)
    return sorted((finding["text"], finding["command"]) for finding in report["findings"])


def a_cut_has_the_findings_of_doctor():
    visit("#cap")
    browser.click("#cap-start")
    browser.shows("#cap-cp .verdict", "agree")
    cluster("add")
    browser.click('a[href="#overview"]')
    browser.shows("#rebalancing", "Rebalancing is under way")
    browser.shows("#rebalancing", "No rebalancing")
    browser.click('a[href="#cap"]')
    browser.click("#cap-cut")
    browser.shows("#cap-cp .verdict", "the minority is refused")
    for page in ("cap", "keys", "overview"):
        browser.click(f'a[href="#{page}"]')
        until("the notice", lambda: is_visible("#injected") and "a cut between nodes 3 and 1,2,4" in browser.texts(
            "#injected")[0])
    browser.shows("#findings", "no leader in reach")
    until("the same findings", lambda: doctor_commands() == sorted(
        zip(browser.texts("#findings b"), browser.texts("#findings code:not(.risky)"))))
    assert "fault clear" in browser.texts("#findings")[0] and "replace" not in browser.texts("#findings")[0]
    has_enough_contrast("cut")
    kvctl("fault", "clear")
    until("no notice", lambda: not is_visible("#injected"))


def cap_says_what_is_in_its_way():
    browser.click('a[href="#cap"]')
    cluster("kill", "3")
    browser.shows("#cap-cp .verdict", "cannot reach node 3")
    browser.click('a[href="#overview"]')
    browser.shows("#findings code", "kvctl node replace 3")
    browser.click("#findings button")
    selected, advice = browser.evaluate("getSelection().toString()"), browser.texts("#findings .muted")
    until("the advice changes", lambda: browser.texts("#findings .muted") != advice)
    assert selected == "systemctl start kvd" and browser.evaluate("getSelection().toString()") == selected
    browser.click('a[href="#cap"]')
    cluster("start", "3")
    browser.shows("#cap-cp .verdict.good", "both sides")
    until("no error", lambda: "cannot reach" not in browser.texts("#page-cap")[0])
    kvctl("keyspace", "drop", "cap-cp", "--yes", "cap-cp")
    browser.shows("#cap-cp .verdict.warn", "its keyspace is gone")
    browser.shows("#cap-start", "Start the clients")
    browser.click("#cap-start")
    browser.shows("#cap-cp .verdict.good", "both sides")


def a_removed_node_says_so():
    visit(node=4)
    kvctl("keyspace", "drop", "cap-cp", "--yes", "cap-cp")  # it has a replica on every node
    kvctl("node", "drain", "4")
    browser.shows("#rebalancing", "Rebalancing is under way")
    browser.shows("#rebalancing", "No rebalancing is under way. Replicas on each node: 0 to")
    kvctl("node", "remove", "4")
    browser.shows("#stale", "removed")
    assert browser.texts("#stale a") == ["node 1", "node 2", "node 3"]
    cluster("kill", "4")


def an_ap_keyspace_without_a_quorum_is_red():
    visit()
    cluster("kill", "2", "3")
    for keyspace in ("carts", "loose"):
        Client()("GET", url("basket", keyspace), want=503)
        until(keyspace, lambda: cells(keyspace, ".leaderless") == 1)
    browser.screenshot("ap-without-quorum")
    cluster("kill", "1")
    until("links to the others", lambda: browser.texts("#stale a") == ["node 2", "node 3"])
    cluster("start", "1", "2", "3")


def refusals():
    with open(os.environ["T"] + "/c/node-1/log") as log:
        return [line for line in log if " denied " in line]


def a_user_with_one_keyspace():
    kvctl("user", "add", "boss", "admin", "*", stdin="boss-secret-1\n")
    kvctl("user", "add", "tenant", "read", LONG_NAME, stdin="tenant-secret-1\n")
    visit("#cap", login="boss:boss-secret-1@")
    until("no controls", lambda: is_visible("#cap-locked") and not is_visible("#cap-start"))
    kvctl("fault", "partition", "3")
    browser.click('a[href="#overview"]')
    browser.shows("#findings", "node 3 was not examined")
    kvctl("fault", "clear")
    visit("#keys", login="tenant:tenant-secret-1@")
    browser.shows("#user", "signed in as tenant")
    browser.shows("#key-list", "No keys")
    assert browser.evaluate("document.querySelector('#keyspace').value") == LONG_NAME
    browser.click('a[href="#overview"]')
    browser.shows("#health.good", "in reach")
    browser.screenshot("tenant")
    cluster("kill", "2", "3")
    until("red cells", lambda: cells(LONG_NAME, ".leaderless") == 2)
    browser.shows("#health.bad", "out of service")
    assert refusals() == []
    Client(user="tenant:tenant-secret-1")("GET", "/v1/doctor", want=403)
    until("a refusal is audited", refusals)


browser = Browser()
visit, cells = browser.visit, browser.cells
browser.run(counts_agree_and_names_fit, a_busy_ap_key_is_hot, traffic_before_a_restart_is_dashed,
            pages_follow_their_prefix, a_key_is_looked_up_and_followed, a_cut_has_the_findings_of_doctor,
            cap_says_what_is_in_its_way, a_removed_node_says_so, an_ap_keyspace_without_a_quorum_is_red,
            a_user_with_one_keyspace)
