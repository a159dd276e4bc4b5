#!/bin/sh
# What the Helm chart renders, without a cluster: kvd accepts every configuration, and the values have their effect.
. "$(dirname "$0")/lib.sh"
helm=$(sh tools/deps helm) || { echo "skipped: no Helm 4; run sh tools/deps test" && exit 0; }
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout "$T/tls.key" \
    -out "$T/tls.crt" 2>/dev/null || die "openssl"
HOME=$T /usr/bin/python3 -B -u tests/e2e/chart.py "$T" "$(realpath "$B")" "$helm" || die "the chart"
