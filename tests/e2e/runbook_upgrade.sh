#!/bin/sh
# Follows "A rolling upgrade" of docs/guide/runbook.md from the last release, while a client of that release counts:
# upgrade, roll back, upgrade again and finalize. No row or increment is lost, and no replica has to be rebuilt.
# test: soak no-sanitizer long seconds=900
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_runbook.sh
. tests/e2e/lib_release.sh
runbook_after() {
    case $2 in
    'kvctl node restart 1 '*) runbook_doctor_finds mixed_versions 'kvctl node restart' ;;
    esac
    case $2 in
    'kvctl node restart '*)
        told "the version" "runs $("$machines_bin/kvd" --version)," "$(cat "$T/out")"
        ! grep -h 'replica-not-intact\|replica-rolled-back' "$T"/db?.log || die "a replica is rebuilt"
        ;;
    esac
}
# These machines have neither ssh nor systemd. The page's `ssh MACHINE ..` asks this loop to restart that node.
supervise() {
    while read -r machine <"$T/restarts"; do
        kill -TERM "$(cat "$T/$machine.pid")"
        until_ok 30 ended "$(cat "$T/$machine.pid")" || die "the node on $machine does not stop"
        node_start "$machine" kvd --advertise "$machine"
    done
}
restart_with() { # DIRECTORY: of the kvd that is installed
    ln -sf "$1/kvd" "$machines_bin/kvd"
    runbook_follow 'Restart one node at a time'
    runbook_has_rows "with $1/kvd"
}
machines_bin=$old
runbook_form
runbook_load
become admin "$old/counts" db1:7401,db2:7401,db3:7401 alice.key 2 >"$T/counts" 2>"$T/counts.log" &
counter=$!
started="$started $counter"

runbook_install
mkdir "$T/new" && mv "$machines_bin/kvd" "$T/new/" || die "mv"
mkfifo "$T/restarts" && printf '#!/bin/sh\necho "$1" >"%s/restarts"\n' "$T" >"$machines_bin/ssh" &&
    chmod +x "$machines_bin/ssh" || die "no ssh"
supervise &
started="$started $!"
runbook_follow 'A rolling upgrade'
restart_with "$T/new"
told "upgrade status" 'rollback is still possible' "$(admin upgrade status)"
restart_with "$old"
restart_with "$T/new"
runbook_doctor_finds upgrade_unfinished 'kvctl upgrade finalize'
runbook_follow 'Finalize'
expect "the level" 7 "$(admin upgrade status -o json | jq .level)"
runbook_is_healthy
runbook_has_rows "after finalizing"

kill -TERM $counter
wait $counter || die "a client of the release failed meanwhile"
[ "$(cat "$T/counts")" -gt 0 ] || die "the client did not count"
expect "each increment took effect once" "$(cat "$T/counts")" \
    "$(admin scan --prefix count -o json | jq -s 'map(.value | tonumber) | add')"
admin backup restore before-upgrade --keyspace orders --force >/dev/null || die "the backup from before the upgrade"
runbook_has_rows "after restoring the backup from before the upgrade"
