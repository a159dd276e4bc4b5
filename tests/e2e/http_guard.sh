#!/bin/sh
# The HTTP port with malformed, oversized and slow input; users and rights; 429; TLS; a port that is taken.
# test: quick memory
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
export P T B PYTHONDONTWRITEBYTECODE=1 KVD_LIMIT_HANDSHAKE=2s
cluster up --nodes 1 --base-port "$P" >/dev/null || die "the node does not start"
timeout 300 /usr/bin/python3 tests/e2e/http_guard.py || die "the guards"

refused() { # WHAT TEXT OPTIONS..
    what=$1 text=$2
    shift 2
    said=$(timeout 20 "$B/kvd" --node-data "$T/d" --resp-port $((P + 5)) --native-port $((P + 6)) "$@" 2>&1) && die "$what: starts"
    case $said in *"$text"*) echo "ok: $what" ;; *) die "$what: $said" ;; esac
}
refused "a configured port that is taken" "address in use" --http-port "$P"
refused "beyond loopback without a password" "beyond loopback" --http-host ::ffff:127.0.0.1 # not recognized as loopback
