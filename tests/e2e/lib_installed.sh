# For tests of installed programs. Source it after lib.sh.
in_tree() { make -s BUILD="$B" "$@"; }
# Three nodes from BIN, outside the source tree: import, kill a node, read everything back. The cluster stays up.
installed_cluster_works() { # BIN
    mkdir "$T/home" && ln -s "$T/home/kvd-cluster" "$T/c" || die "mkdir"
    trap 'code=$?; installed kvd-cluster down; (exit $code); cleanup' EXIT
    installed_bin=$1
    seq -w 1 2000 | sed 's/.*/row&\tvalue &/' >"$T/home/rows.tsv"
    installed kvd-cluster up --base-port "$P" || die "kvd-cluster up"
    # The address is given so that a failure to find ./kvd-cluster, which has the key, cannot reach another server.
    installed kvctl --addr "127.0.0.2:$N" import -q rows.tsv || die "import"
    installed kvd-cluster kill 1 || die "kill"
    installed kvctl --timeout 20s export - -q | sort | cmp - "$T/home/rows.tsv" || die "rows differ after the kill"
    echo "ok: the programs in $1 run a cluster"
}
installed() { (cd "$T/home" && env -i PATH="$installed_bin:/usr/bin:/bin" "$@"); }
