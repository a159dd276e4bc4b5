# Sourced behind lib.sh: the programs of a release are in $old. They are built from git history if need be.
# The release is the last one, unless the test has set $release to a commit.
release=${release:-$(sed -n 's/^LAST_RELEASE *= *//p' tests/targets.mk)}
old=$(realpath -m "${RELEASE_BUILDS:-$B/release}/$release")
[ -x "$old/kvd" ] || git cat-file -e "$release" 2>/dev/null || { echo "skipped: the git history is missing"; exit 0; }
sh tests/release.sh "$release" "$old" || die "cannot build the release"
old_cluster() { BUILD=$old "$old/src/tools/cluster" "$@" --dir "$T/c"; }
old_kvctl() { "$old/kvctl" --cluster "$T/c/cluster.json" "$@"; }
stop_node() { # NODE
    pid=$(cat "$T/c/node-$1/pid")
    kill -TERM "$pid" && until_ok 20 ended "$pid" || die "node $1 does not stop"
}
replace_node() { # cluster|old_cluster NODE
    stop_node "$2"
    "$1" start "$2" >/dev/null || die "node $2 does not start by $1"
}
