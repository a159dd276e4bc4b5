# For tests of installed programs. Source it after lib.sh.
in_tree() { make -s --old-file=all BUILD="$B" PGO= "$@"; } # other tests run these programs, so nothing is rebuilt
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
installed() { (cd "$T/home" && bare_env PATH="$installed_bin:/usr/bin:/bin" "$@"); }
# Under PREFIX: one version everywhere, the whole manual, a man page for each program, and the notices.
installed_release_is_whole() { # PREFIX
    version=$(sed -n 's/^#define KVD_VERSION "\(.*\)"/\1/p' client/base/version.h)
    for program in "$1"/bin/*; do
        name=${program##*/}
        expect "$name --version" "$name $version" "$("$program" --version | cut -d ' ' -f 1,2)"
        zcat -f "$1/share/man/man1/$name".1* | mandoc -T ascii -O width=300 | sed 's/.\x08//g' >"$T/page"
        grep -qF "kvd $version" "$T/page" || die "$name has no man page of this version"
        for option in $("$program" --help | grep -oE -- '--[a-z][a-z-]+' | sort -u); do
            grep -qF -- "$option" "$T/page" || die "the man page of $name lacks $option"
        done
    done
    for page in "$1"/share/man/man*/*; do zcat -f "$page" | mandoc -T lint -W warning || die "$page is malformed"; done
    zgrep -q 'coordinator.settle' "$1"/share/man/man5/kvd.yaml.5* || die "the man page of the configuration"
    diff -r -x __pycache__ -x node_modules docs "$1/share/doc/kvd/docs" || die "the manual is incomplete"
    find "$1/share/doc/kvd" -name '*.md' -exec tools/docs/links.py {} + || die "the installed manual has dead links"
    nm --defined-only "$1/bin/kvd" >"$T/defined" || die "nm"
    for code in lua_newstate:PUC-Rio 'luaopen_bit:Mike Pall' 'llhttp_init:Fedor Indutny'; do
        ! grep -qw "${code%:*}" "$T/defined" || grep -q "${code#*:}" "$1/share/doc/kvd/NOTICES" ||
            die "kvd contains ${code%:*}, but not its notice"
    done
    echo "ok: the manual, the man pages and the notices"
}
