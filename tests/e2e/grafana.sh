#!/bin/sh
# Every query of the Grafana dashboard, and the alert rules, in a Prometheus that scrapes three nodes.
. "$(dirname "$0")/lib.sh"
command -v prometheus >/dev/null || { echo "skipped: prometheus is not installed"; exit 0; }
export P T B PYTHONDONTWRITEBYTECODE=1 KVD_DOCTOR_DISK_FREE=1MiB
cat >"$T/prometheus.yml" <<TEXT
global: {scrape_interval: 500ms, evaluation_interval: 500ms}
rule_files: ["$PWD/tools/monitoring/alerts.yml"]
scrape_configs:
  - job_name: kvd
    static_configs: [{targets: ["127.0.0.1:$((P + 3))", "127.0.0.2:$((P + 3))", "127.0.0.3:$((P + 3))"]}]
TEXT
prometheus --config.file="$T/prometheus.yml" --storage.tsdb.path="$T/tsdb" \
    --web.listen-address="127.0.0.1:$((P + 8))" 2>"$T/prometheus.log" &
started="$started $!"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
timeout 200 /usr/bin/python3 tests/e2e/grafana.py || die "grafana"
