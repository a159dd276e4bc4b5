#!/bin/sh
# A client that sends and then closes its sending side gets its replies, on the Redis and HTTP ports, also over TLS.
# test: quick
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
export P T B PYTHONDONTWRITEBYTECODE=1
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s
node_start
ctl keyspace alter default --feed 1h >/dev/null || die "no feed"
timeout 200 /usr/bin/python3 tests/e2e/half_close.py plain || die "without TLS"
node_stop
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=node \
    -addext subjectAltName=IP:127.0.0.1 -keyout "$T/key.pem" -out "$T/cert.pem" 2>/dev/null || die "openssl req"
cli() { redis-cli --tls --cacert "$T/cert.pem" -p "$P" "$@"; }
node_start --tls-cert "$T/cert.pem" --tls-key "$T/key.pem"
for ending in tls-fin tls-alert; do
    timeout 200 /usr/bin/python3 tests/e2e/half_close.py $ending || die $ending
done
node_stop
