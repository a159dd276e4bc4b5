"""Runs the queries of tools/monitoring/grafana.json as Grafana would, with its variables filled in."""
import http.client
import json
import math
import os
import re
from urllib.parse import urlencode

from http_lib import PARTITIONS, PORT, Client, cluster, kvctl, run, until, url

with open("tools/monitoring/grafana.json") as file:
    DASHBOARD = json.load(file)
PANELS = {panel["title"]: panel for panel in DASHBOARD["panels"]}
FINDINGS = "Findings (run kvctl doctor)"


def ask(path, **parameters):
    connection = http.client.HTTPConnection("127.0.0.1", PORT + 8, timeout=30)
    connection.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
    answer = json.load(connection.getresponse())
    assert answer["status"] == "success", (parameters, answer)
    return answer["data"]


def query(target):
    """The values by their legends."""
    expression = target["expr"].replace("$job", "kvd").replace("$__rate_interval", "1m")
    return {re.sub(r"{{(\w+)}}", lambda label: row["metric"][label[1]], target.get("legendFormat", "")):
            float(row["value"][1]) for row in ask("query", query=expression)["result"]}


def panel(title):
    return query(PANELS[title]["targets"][0])


def is_scraping():
    try:
        return panel("Nodes down") == {"": 0} and sum(panel("Nodes by version").values()) == 3
    except (OSError, ValueError):
        return False


def has_numbers(target):
    Client()("PUT", url("k"), "v")
    Client()("GET", url("k"))
    values = query(target).values()
    return values and all(map(math.isfinite, values))


def every_query_has_data():
    kvctl("backup", "create", os.environ["T"] + "/backup")
    until("Prometheus", is_scraping)
    metric, label = re.fullmatch(r"label_values\((\w+), (\w+)\)", DASHBOARD["templating"]["list"][1]["query"]).groups()
    assert ask(f"label/{label}/values", **{"match[]": metric}) == ["kvd"]
    for title in PANELS.keys() - {FINDINGS}:
        for target in PANELS[title]["targets"]:
            until(title, lambda: has_numbers(target))
    until("one key", lambda: panel("Keys") == {"": 1})
    until("no finding", lambda: panel(FINDINGS) == {} and panel("Warnings") == panel("Critical findings") == {"": 0})
    until("no alert", lambda: ask("alerts")["alerts"] == [])
    assert -60 < panel("Age of the last backup")[""] < 300


def failures_show():
    cluster("kill", 3)
    until("findings", lambda: panel(FINDINGS) == {"node_unreachable": 1, "under_replicated": 1})
    until("the counts",
          lambda: panel("Nodes down") == {"": 1} and panel("Under-replicated partitions") == {"": PARTITIONS + 1})
    until("alerts", lambda: {"KvdNodeDown", "KvdLinkDown", "KvdUnderReplicated"}
          <= {alert["labels"]["alertname"] for alert in ask("alerts")["alerts"]})
    cluster("kill", 2)
    until("keys are unknown, not 0", lambda: panel("Critical findings") == {"": 1} and panel("Keys") == {})


run(every_query_has_data, failures_show)
