#!/bin/sh
# Follows "A full disk" of docs/guide/runbook.md twice, with the default reserve: another file fills the disk of one
# node, then a keyspace fills all three. Writes resume, and the other keyspaces are whole, also after a restart.
# test: soak no-sanitizer
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_runbook.sh
runbook_may_fail() { [ "$2 $3" = 'kvctl doctor 4' ]; }
trap 'code=$?; umount -l "$T/db1" "$T/db2" "$T/db3" 2>/dev/null; (exit $code); cleanup' EXIT
only_filling() { admin doctor -o json | jq -e '.examined == 3 and all(.findings[]; .check == "disk_filling")'; }
writes_resume() {
    runbook_follow 'See that writes resume'
    ! grep -q 'is full' "$T/out" || die "doctor says: $(cat "$T/out")"
    admin put resumed $batch >/dev/null || die "no write $1"
    until_ok 30 only_filling || die "doctor says: $(admin doctor)"
    runbook_has_rows "$1"
}
runbook_cluster
runbook_load
for machine in db1 db2 db3; do
    node_stop $machine
    mv "$T/$machine" "$T/moved" && mkdir "$T/$machine" && mount -t tmpfs -o size=400m none "$T/$machine" &&
        cp -a "$T/moved/kvd-data" "$T/$machine/" && rm -r "$T/moved" || die "a small disk for $machine"
    node_start $machine kvd
done
admin ready >/dev/null || die "the cluster does not start on small disks"
runbook_doctor_finds disk_filling 'kvctl node compact'
admin keyspace create logs --partition hash:2 --replicas 3 >/dev/null || die "logs"
value=$(base64 -w 0 /dev/urandom | head -c 100000) batch=0
write_logs() { # 10 MB
    batch=$((batch + 1))
    [ $batch -le 80 ] || die "the disks do not fill"
    for row in $(seq 100); do printf '%s.%s\t%s\n' $batch "$row" "$value"; done |
        admin --keyspace logs import -q - >"$T/import" 2>&1
}

cat /dev/zero >"$T/db1/other.file" 2>/dev/null
until doctor_finds admin disk_full du; do write_logs || die "one full disk stops writes: $(cat "$T/import")"; done
runbook_doctor_finds disk_full 'du -xh --max-depth=1'
runbook_follow 'A full disk'
rm "$T/db1/other.file"
writes_resume "after another file is removed"

refusals=0
while [ $refusals -lt 3 ]; do
    if write_logs; then refusals=0; else refusals=$((refusals + 1)) && sleep 1; fi
done
told "a write" 'the device is full' "$(cat "$T/import")"
runbook_has_rows "on full disks"
runbook_follow 'A full disk'
runbook_follow 'Delete data'
writes_resume "after the drop"

for machine in db1 db2 db3; do node_kill $machine; done
for machine in db1 db2 db3; do node_start $machine kvd; done
runbook_has_rows "after a restart"
expect "the last write" $batch "$(admin get resumed)"
