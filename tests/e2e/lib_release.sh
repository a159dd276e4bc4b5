# Sourced behind lib.sh by the tests of `make compat`: the programs of the release $RELEASE.
old=${RELEASE_BUILDS:-$B/release}/${RELEASE:?the commit of a release; run make compat}
[ -x "$old/kvd" ] || die "no release in $old; run make compat"
old_cluster() { BUILD=$(realpath "$old") "$old/src/tools/cluster" "$@" --dir "$T/c"; }
old_kvctl() { "$old/kvctl" --cluster "$T/c/cluster.json" "$@"; }
stop() { # NODE
    pid=$(cat "$T/c/node-$1/pid")
    kill -TERM "$pid" && until_ok 20 ended "$pid" || die "node $1 does not stop"
}
replace() { # cluster|old_cluster NODE
    stop "$2"
    "$1" start "$2" >/dev/null || die "node $2 does not start by $1"
}
checkpoints() { redis-cli -h 127.0.0."$1" -p "$P" INFO persistence | tr -d '\r' | sed -n 's/^kvd_checkpoints://p'; }
checkpoints_beyond() { redis-cli -h 127.0.0."$1" -p "$P" BGSAVE && [ "$(checkpoints "$1")" -gt "$2" ]; }
checkpoint() { # NODE
    until_ok 30 checkpoints_beyond "$1" "$(checkpoints "$1")" || die "node $1 writes no checkpoint"
}
