#!/bin/sh
# A backup holds the state that its keys depend on: sagas, idempotency keys, scripts and the cluster's settings. Users
# come back only into a cluster that never had any.
. "$(dirname "$0")/lib.sh"
must() { kvctl "$@" >/dev/null 2>"$T/why" || die "$*: $(cat "$T/why")"; }
said() { grep -q "$1" "$T/why" || die "it does not say '$1': $(cat "$T/why")"; }
redis() { redis-cli -p "$P" "$@"; }
renew() {
    [ ! -e "$T/c" ] || { cluster kill all >/dev/null && rm -rf "$T/c"; }
    cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
}
pay() { kvctl incr "${3:-balance}" -30 --keyspace "$1" --idempotency-key "$2" -q -o raw; } # KEYSPACE ORDER [KEY]
numbered() { "$B/numbered_incr" "127.0.0.1:$N" "$T/c/client.key" "$@"; } # KEY KEYSPACE
read_long() { echo 'get long' | kvctl txn --idempotency-key reading -o json | jq -c .results | cksum; }
sagas_rest() { kvctl saga list -o json | jq -se 'all(.state | IN("done", "stuck", "compensated"))' >/dev/null; }
accounts() { echo "$(kvctl get alice -o raw) $(kvctl get bob --keyspace bank -o raw)"; }

for name in $(grep -rhoE 'define EXEC_ROW_[A-Z_]+ +"' server | cut -d ' ' -f 2 | grep -v '_END$' | sort -u); do
    grep -qw "$name" server/backup/state_classes.c || die "$name is missing in server/backup/state_classes.c"
done

renew
must keyspace create unused # so that the others get new ids
must keyspace drop unused --yes unused
must keyspace create bank --partition range:b,p --idempotency-retention 4m
must keyspace create regions --partition 'list:eu=de|fr'
must put long "$(printf '%03000d' 7)"
long=$(read_long)
must put long short
numbered FLUSHDB bank >/dev/null
numbers() { echo "$(numbered "$(printf '%0600d' 1)" default) $(numbered n bank) $(numbered de/count regions)"; }
numbers >/dev/null
for order in a1 order-1 z1; do pay bank $order >/dev/null; done
pay regions order-1 de/balance >/dev/null
sha=$(redis script load 'return "loaded"')
for name in f g; do
    redis function load "#!lua name=$name
redis.register_function('$name', function() return '$name' end)" >/dev/null
done
redis eval 'return 1' 0 >/dev/null
redis config set notify-keyspace-events Ex >/dev/null
must user add robot read default --new-key "$T/robot.key"
printf 'step once\nincr runs 1\n' >"$T/once"
must saga run "$T/once" --idempotency-key early
printf 'step hold\nincr held 1\nundo\nincr held -1\nincr long 1\nstep fail in bank\nincr word 1\n' >"$T/stuck"
must put word text --keyspace bank
kvctl saga run "$T/stuck" >/dev/null 2>"$T/why"
expect "a saga is stuck" "4 stuck" "$? $(kvctl saga list -o json | jq -rs 'last.state')"
for i in $(seq 50); do printf 'step take%s\nincr alice -1\nstep give%s in bank\nincr bob 1\n' "$i" "$i"; done >"$T/transfer"
for _ in 1 2 3 4 5 6; do must saga run "$T/transfer" --no-wait; done
must backup create "$T/all"
expect "nothing is unknown to the backup" '[]' "$(jq -c .warnings "$T/all/manifest.json")"
expect "a script that only EVAL has cached is left out" 1 "$(grep -c '"lua/s/' "$T/all/manifest.json")"
must backup create "$T/no-users" --no-users
jq -r '.catalog["a/access"] | @base64d' "$T/no-users/manifest.json" | grep -q robot && die "--no-users saves a user"

renew
redis function load "#!lua name=f
redis.register_function('f', function() return 'newer' end)" >/dev/null
must backup restore "$T/all"
said 'library f is not restored'
until_ok 60 sagas_rest || die "the sagas do not go on"
expect "each step of the sagas takes effect once" "-300 300" "$(accounts)"
expect "retries get their first replies" "-30 -60 -90 -30" \
    "$(pay bank a1) $(pay bank order-1) $(pay bank z1) $(pay regions order-1 de/balance)"
must incr n 5 --keyspace bank
must incr de/count 5 --keyspace regions
must incr "$(printf '%0600d' 1)" 5
expect "also numbered ones" "0 1 1 1" "$(numbered FLUSHDB bank) $(numbers)"
expect "also a long one" "$long" "$(read_long)"
must saga run "$T/once" --idempotency-key early
expect "and change nothing" "-90 1" "$(kvctl get balance --keyspace bank -o raw) $(kvctl get runs -o raw)"
expect "missing functions are back" "newer g" "$(redis fcall f 0) $(redis fcall g 0)"
expect "scripts and settings are back" "loaded xE" \
    "$(redis evalsha "$sha" 0) $(redis config get notify-keyspace-events | tail -n 1)"
expect "a new cluster gets the users" 1 "$(kvctl user list | grep -c robot)"

kvctl backup restore "$T/all" --force >/dev/null 2>"$T/why"
expect "an open saga stands in the way" "4 -300 300" "$? $(accounts)"
said 'is stuck, and would go on over the restored keys'
unstick() {
    must put long 0
    kvctl saga retry "$(kvctl saga list -o json | jq 'select(.state == "stuck").id')" >/dev/null 2>&1
    expect "the stuck saga can be undone" "4 0" "$? $(kvctl get held -o raw)"
}
unstick

expect "a payment after the backup" -120 "$(pay bank order-2)"
must saga run "$T/once" --idempotency-key late
must user remove robot
redis config set notify-keyspace-events KA >/dev/null
must backup restore "$T/all" --force
said "user 'robot' is not restored"
expect "a removed user stays away" 0 "$(kvctl user list | grep -c robot)"
expect "--force replaces a library" f "$(redis fcall f 0)"
expect "--force replaces a setting" xE "$(redis config get notify-keyspace-events | tail -n 1)"
until_ok 60 sagas_rest || die "the sagas do not go on"
must saga run "$T/once" --idempotency-key late
must saga run "$T/once" --idempotency-key early
expect "what --force has undone can be retried" "-120 -60 -120 2 -300 300" \
    "$(pay bank order-2) $(pay bank order-1) $(kvctl get balance --keyspace bank -o raw) $(kvctl get runs -o raw) $(accounts)"
unstick

must keyspace create spread --partition hash:3
must backup restore "$T/all" --keyspace bank --as spread
said 'saga [0-9]* of the backup stays half done'
expect "idempotency keys fit other partitions" -60 "$(pay spread order-1)"
must keyspace create flat --partition hash:1
must backup restore "$T/all" --keyspace regions --as flat
said '1 idempotency keys are not restored'
must backup restore "$T/all" --force --users
expect "--users brings a user back" 1 "$(kvctl user list | grep -c robot)"
