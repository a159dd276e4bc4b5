# shellcheck shell=sh disable=SC2154 # T and the helpers come from lib.sh
# Follows docs/guide/runbook.md with installed programs, on machines that are network namespaces. Source it after
# lib_namespace.sh and lib.sh. A test calls runbook_cluster, causes its failure, calls runbook_follow for each section,
# and checks the outcome.
#
# A command of the page is a line `MACHINE$ COMMAND`. It must exit 0, and its output is in $T/out and $T/err.
#   export ..   sets variables for the later commands of that machine
#   kvd ..      starts that machine's node in the background; one that runs there is stopped first
#   .. &        runs in the background, until the test ends
#   TOKEN       stands for the token that kvctl printed last
# A test may define these again:
runbook_fill() { printf '%s\n' "$1"; } # COMMAND: prints it with the test's own placeholders filled in
runbook_may_fail() { false; }          # MACHINE COMMAND EXIT_CODE: the page says that it exits so
runbook_after() { :; }                 # MACHINE COMMAND: checks its output, or lets something happen
. tests/e2e/lib_installed.sh
. tests/e2e/lib_machines.sh
runbook_token=''

runbook_on() { # MACHINE COMMAND..: with the variables that the page has exported there
    runbook_machine=$1
    shift
    on "$runbook_machine" env "$(cat "$T/$runbook_machine.exports" 2>/dev/null)" "$@"
}
admin() { runbook_on admin kvctl --timeout 20s "$@"; }

runbook_run() { # MACHINE COMMAND
    runbook_line=$(runbook_fill "$2" | sed "s/TOKEN/$runbook_token/")
    echo "$1\$ $runbook_line"
    case $runbook_line in
    'export '*) printf '%s ' "${runbook_line#export }" >>"$T/$1.exports" ;;
    'kvd --check'* | 'kvd --make'* | 'kvd --show'*) runbook_wait "$1" "$runbook_line" ;;
    kvd | 'kvd '*) node_stop "$1" && node_start "$1" "$runbook_line" ;;
    *' &')
        become "$1" env "$(cat "$T/$1.exports" 2>/dev/null)" "${runbook_line% &}" \
            >>"$T/background.log" 2>&1 </dev/null &
        started="$started $!"
        ;;
    *) runbook_wait "$1" "$runbook_line" ;;
    esac
    runbook_after "$1" "$2"
}
runbook_wait() { # MACHINE COMMAND
    runbook_on "$1" "$2" >"$T/out" 2>"$T/err" </dev/null || runbook_may_fail "$1" "$2" $? ||
        die "$2: $(cat "$T/out" "$T/err")"
    runbook_printed=$(sed -n 's/^kvd --join [^ ]* --token //p' "$T/out")
    runbook_token=${runbook_printed:-$runbook_token}
}
runbook_follow() { # HEADING: the commands from there to the next heading of any level
    awk -v heading="$1" '/^```/ { is_code = !is_code }
        !is_code && /^#+ / { sub(/^#+ /, ""); is_in = $0 == heading }
        is_in && is_code && sub(/\$ /, " ") { print }' docs/guide/runbook.md >"$T/section"
    [ -s "$T/section" ] || die "the runbook has no commands under '$1'"
    while read -r runbook_at runbook_command <&4; do runbook_run "$runbook_at" "$runbook_command"; done 4<"$T/section"
}

# Three nodes are up, and each has three voters, and nothing else, in partition 0, in those that `default` has at first,
# and in so many MORE.
runbook_is_whole() { # MORE
    for runbook_node in 1 2 3; do
        admin node show $runbook_node |
            jq -e "[.groups[].replicas[].role] | length == 3 * (1 + $runbook_first + $1) and all(. == \"voter\")" ||
            return 1
    done
}
# The machines db1, db2, db3, admin and OTHERs. The first three form the cluster of docs/guide/deployment.md.
runbook_cluster() { # OTHER..
    runbook_install
    runbook_form "$@"
}
runbook_install() {
    in_tree install PREFIX="$T/prefix" >/dev/null || die "install"
    # shellcheck disable=SC2034 # lib_machines.sh reads it
    machines_bin=$T/prefix/bin
}
runbook_form() { # OTHER..: with the programs in $machines_bin
    machines_make db1 db2 db3 admin "$@"
    node_start db1 kvd --advertise db1 --bootstrap
    node_stop db1
    node_start db1 kvd --advertise db1
    on db1 kvctl ready --timeout 30s >/dev/null || die "db1 is not ready"
    on db1 "kvctl user add alice admin '*' --public-key $(on admin kvd --make-key alice.key)" >/dev/null || die "alice"
    join_db2=$(on db1 kvctl node add -q) && join_db3=$(on db1 kvctl node add -q) || die "no tokens"
    node_start db2 "$join_db2 --advertise db2"
    node_start db3 "$join_db3 --advertise db3"
    runbook_follow 'Before you need it'
    runbook_first=$(on db1 kvctl keyspace show default -o json | jq .partitions)
    until_ok 90 runbook_is_whole 0 || die "replicas do not reach the new nodes: $(admin status)"
}

# Known data: the rows of $T/rows.tsv in the keyspaces default, orders (CP) and carts (AP), which makes 4 more
# partitions.
runbook_load() {
    admin keyspace create orders --partition hash:2 --replicas 3 >/dev/null &&
        admin keyspace create carts --partition hash:2 --replicas 3 --mode ap >/dev/null || die "the keyspaces"
    seq 300 | sed 's/.*/order:&\tvalue &/' | sort >"$T/rows.tsv"
    for keyspace in default orders carts; do
        admin --keyspace $keyspace import -q - <"$T/rows.tsv" >/dev/null || die "import into $keyspace"
    done
    until_ok 60 runbook_is_whole 4 || die "the keyspaces do not get their replicas: $(admin status)"
}
runbook_has_rows() { # WHEN
    for keyspace in default orders carts; do
        admin --keyspace $keyspace export - -q --prefix order: | sort | cmp - "$T/rows.tsv" ||
            die "$keyspace differs $1"
    done
    echo "ok: all rows are there $1"
}
# Doctor finds CHECK, and its command begins with COMMAND, which the page has too.
runbook_doctor_finds() { # CHECK COMMAND
    until_ok 30 doctor_finds admin "$1" "$2" || die "doctor does not find $1: $(admin doctor)"
    grep -qF -- "$2" docs/guide/runbook.md || die "the runbook lacks doctor's command '$2'"
}
runbook_is_healthy() { until_ok 60 admin doctor || die "doctor says: $(admin doctor)"; }
