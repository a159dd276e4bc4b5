#!/bin/sh
# WAITAOF, ROLE, LASTSAVE and CONFIG RESETSTAT on three nodes, a blocked XREAD +, and the errors for missing features.
# test: quick
. "$(dirname "$0")/lib.sh"
export KVD_SLOWLOG_THRESHOLD=1ms
command -v redis-cli >/dev/null || { echo "skipped: no redis-cli here"; exit 0; }
cluster up --nodes 3 --base-port "$P" >/dev/null || die "cluster up"
ask() { redis-cli -p "$P" "$@" | tr -d '\r' | xargs -0 printf %s | tr '\n' ' ' | sed 's/ *$//'; }
field() { redis-cli -p "$P" INFO "$1" | tr -d '\r' | sed -n "s/^$2://p"; }
field_is() { [ "$(field "$1" "$2")" = "$3" ]; }
refused() { # TEXT COMMAND..
    text=$1
    shift
    case $(ask "$@") in ERR*"$text"*) echo "ok: $*" ;; *) die "$*: $(ask "$@")" ;; esac
}
until_ok 20 sh -c "redis-cli -p $P set ready yes | grep -q OK" || die "the cluster does not serve"

expect "ROLE, before its list of replicas" "master 0" "$(ask ROLE | cut -d " " -f 1,2)"
expect "WAITAOF" "OK 1 2 1 2 2" "$(printf 'SET a 1\nWAITAOF 1 2 0\nWAITAOF 0 2 0\nWAIT 2 0\n' | ask)"
refused "between 0 and 1" WAITAOF 2 0 0

before=$(ask LASTSAVE)
is_later() { [ "$(date +%s)" -gt "$before" ]; }
has_saved() { [ "$(ask LASTSAVE)" -gt "$before" ]; }
until_ok 3 is_later || die "LASTSAVE $before is in the future"
ask BGSAVE >/dev/null
until_ok 20 has_saved || die "LASTSAVE does not follow BGSAVE"

ask GET a >/dev/null
ask GET missing >/dev/null
expect "RESETSTAT" OK "$(ask CONFIG RESETSTAT)"
expect "no calls of GET" "" "$(field commandstats cmdstat_get)"
ask GET a >/dev/null
expect "hits and misses" "1 0" "$(field stats keyspace_hits) $(field stats keyspace_misses)"
expect "one call of GET" calls=1 "$(field commandstats cmdstat_get | cut -d, -f1)"

expect "Redis's names of settings" "maxclients $(field clients maxclients) port $P slowlog-log-slower-than 1000" \
    "$(ask CONFIG GET maxclients port slowlog-log-slower-than)"
field server run_id | grep -qxE '[0-9a-f]{40}' || die "run_id is '$(field server run_id)'"
redis-cli -h 127.0.0.2 -p "$P" INFO server | grep -q "$(field server run_id)" && die "two nodes have one run_id"
expect "the last save" "$(ask LASTSAVE)" "$(field persistence rdb_last_save_time)"
ask CONFIG RESETSTAT >/dev/null
ask ECHO "$(printf %050000d 0)" >/dev/null
expect "bytes of clients, in units of 10 kB" "5 5" \
    "$(($(field stats total_net_input_bytes) / 10000)) $(($(field stats total_net_output_bytes) / 10000))"
has_rate() { [ "$(field stats instantaneous_ops_per_sec)" -gt 0 ]; }
until_ok 10 has_rate || die "commands have no rate"

ask XREAD BLOCK 20000 STREAMS events + >"$T/read" &
reader=$!
started="$started $reader"
until_ok 10 field_is clients blocked_clients 1 || die "XREAD + does not wait for an entry"
ask XADD events 5-1 f v >/dev/null
wait "$reader"
expect "XREAD +" "events 5-1 f v" "$(cat "$T/read")"

refused "kvctl keyspace alter NAME --max-bytes" CONFIG SET maxmemory-policy allkeys-lru
refused "kvctl keyspace alter NAME --max-bytes" CONFIG SET maxmemory 1gb
refused "does not support Redis replication" REPLICAOF NO ONE
refused "does not support files of users" ACL SAVE
[ "$(ask MEMORY STATS | cut -d ' ' -f 2)" -gt 1000000 ] || die "MEMORY STATS"
ask EVAL 'for i = 1, 3e6 do end' 0 >/dev/null
expect "LATENCY has the slow request" command "$(ask LATENCY LATEST | cut -d ' ' -f 1)"
expect "until it is reset" 1 "$(ask LATENCY RESET)"
refused "does not support modules" MODULE LOAD x

cluster kill 3 >/dev/null || die "cluster kill"
counts_one_follower() { [ "$(printf 'SET a 2\nWAITAOF 1 2 100\n' | ask)" = "OK 1 1" ]; }
until_ok 30 counts_one_follower || die "WAITAOF counts a node that is down"
