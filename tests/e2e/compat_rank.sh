#!/bin/sh
# Sorted sets that a release stored gain their rank trees when they are only read. Backups of them load into either
# version, and the release can change what it has loaded.
# test: compat
. "$(dirname "$0")/lib.sh"
RELEASE=cbd3178
. "$(dirname "$0")/lib_release.sh"
members=40000
long=$(printf '%0600d' 7)
redis() { redis-cli -h 127.0.0.1 -p "$P" "$@"; }
# A node sorts its newest rows at its first read in order. The release is built without optimization: on a shared core
# that can outlast `resp.deadline`, and the answer is NOQUORUM.
is_sorted() { redis ZRANGE "$1" 1 1 | grep -x m1; } # KEY
is_right() { # WHEN
    for key in board "$long"; do
        until_ok 20 is_sorted "$key" || die "$1: no read in order"
        expect "$1: ranks" "20000 19999 m30000 10000 m25001" "$(printf '%s\n' "ZRANK $key m20000" \
            "ZREVRANK $key m20000" "ZRANGE $key 30000 30000" "ZCOUNT $key (5000 15000" \
            "ZRANGEBYSCORE $key 1 +inf LIMIT 25000 1" | redis | xargs)"
    done
}
# A transaction may not read this often among members without a tree: it would pass its limit of work.
has_trees() {
    for key in board "$long"; do
        [ "$(redis EVAL "local sum = 0 for i = 1, 500 do sum = sum + redis.call('zrank', KEYS[1], 'm20000') end
            return sum" 1 "$key")" = 10000000 ] || return 1
    done
}
fresh() { # cluster|old_cluster
    cluster down >/dev/null && rm -rf "$T/c" && "$1" up --nodes 1 --base-port "$P" >/dev/null || die "a new cluster"
}

old_cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
for key in board "$long"; do
    expect "members added" $members "$(seq 0 $((members - 1)) | sed 's/.*/& m&/' | xargs -n 2000 echo ZADD "$key" |
        redis | awk '{ added += $1 } END { print added }')"
done
is_right "the release"
old_kvctl backup create "$T/old" >/dev/null || die "the release's backup"
for node in 1 2 3; do
    replace cluster $node
    until_ok 20 redis ZADD board 1 m1 >/dev/null
    is_right "$node nodes upgraded"
done
has_trees && die "trees at feature level 2, or the probe proves nothing"
until_ok 20 kvctl upgrade finalize || die "finalize"
is_right "finalized"
until_ok 30 has_trees || die "the sets gain no trees"
is_right "with trees"
kvctl backup create "$T/new" >/dev/null || die "backup"
cluster kill all >/dev/null && cluster start all >/dev/null || die "restart"
until_ok 30 has_trees || die "no trees after a crash"

fresh cluster
kvctl backup restore "$T/old" >/dev/null || die "the release's backup is not restored"
is_right "restored"
until_ok 30 has_trees || die "restored sets gain no trees"
is_right "restored, with trees"

fresh old_cluster
old_kvctl backup restore "$T/new" >/dev/null || die "the release does not restore this build's backup"
is_right "restored by the release"
expect "the release changes a set" "1 1" "$(printf 'ZREM board m0\nZADD board 0.5 half\n' | redis | xargs)"
replace cluster 1
until_ok 20 kvctl upgrade finalize || die "finalize again"
is_right "upgraded again"
until_ok 30 has_trees || die "no trees after the second upgrade"
is_right "upgraded again, with trees"
cluster down >/dev/null || die "down"
