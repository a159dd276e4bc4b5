# Sourced behind lib.sh: the programs of the last release are in $old. They are built from git history if need be.
release=$(sed -n 's/^LAST_RELEASE *= *//p' tests/targets.mk)
old=$(sh tests/release.sh "$release") || {
    git cat-file -e "$release" 2>/dev/null || { echo "skipped: the git history is missing"; exit 0; }
    die "cannot build the release"
}
old_cluster() { BUILD=$old "$old/cluster" "$@" --dir "$T/c"; }
old_kvctl() { "$old/kvctl" --cluster "$T/c/cluster.json" "$@"; }
stop_node() { # NODE
    pid=$(cat "$T/c/node-$1/pid")
    kill -TERM "$pid" && until_ok 60 ended "$pid" || die "node $1 does not stop"
}
