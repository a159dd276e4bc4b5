#!/bin/sh
# Scripts of 0.4.0 leave keys in the wrong group of a list keyspace. Backups save them under other names at once, and
# the scrub renames them once the upgrade is finalized.
# test: compat
. "$(dirname "$0")/lib.sh"
# shellcheck disable=SC2034 # lib_release.sh reads it
release=4981f411
. "$(dirname "$0")/lib_release.sh"
cli() { timeout 20 redis-cli -p "$P" "$@"; }
contents() { # DATABASE
    { cli -n "$1" MGET de/anna de~stray/anna && cli -n "$1" LLEN us/list && cli -n "$1" LLEN us~stray/list; } |
        paste -sd ' '
}
is_set_aside() { [ "$(contents 1)" = '100 5 1 500' ]; }
is_reported() { kvctl doctor | grep -q 'wrong group'; }

old_cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
old_kvctl keyspace create db1 --partition 'list:eu=de|fr,us=us,rest=' --default rest >/dev/null || die "create"
cli -n 1 SET de/anna 100 >/dev/null
cli -n 1 RPUSH us/list real >/dev/null
expect "the fault" 5 "$(cli -n 1 EVAL "for i = 1, 500 do redis.call('RPUSH', 'us/list', i) end
    return redis.call('INCRBY', 'de/anna', 5)" 1 jobs/1)"

stop_node 1
"$B/kvlog" backup "$T/c/node-1/data" "$T/salvaged" >/dev/null 2>&1 || die "kvlog backup"
KVD_STORAGE_SCRUB=2s cluster start 1 >/dev/null || die "start"
until_ok 30 is_reported || die "doctor does not report the strays"
expect "no scan shows them" 'de/anna us/list' "$(cli -n 1 KEYS '*' | sort | paste -sd ' ')"
kvctl backup create "$T/backup" >/dev/null || die "backup"
kvctl upgrade finalize >/dev/null || die "finalize"
until_ok 30 is_set_aside || die "the scrub leaves $(contents 1)"
for backup in backup salvaged; do
    cli -n 1 FLUSHDB >/dev/null
    kvctl backup restore "$T/$backup" --force >/dev/null 2>&1 || die "restore of $backup"
    expect "restored $backup" '100 5 1 500' "$(contents 1)"
done
cluster down >/dev/null || die "down"
