#!/bin/sh
# Follows "A wrong clock" of docs/guide/runbook.md: one machine's clock jumps a day ahead, which loses nothing; then all
# do, and the keys that expire come back from a backup. libfaketime gives each machine its clock, and a script stands in
# for timedatectl.
# test: soak no-sanitizer
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_runbook.sh
fake=$(find /usr/lib /usr/local/lib -maxdepth 3 -name libfaketimeMT.so.1 2>/dev/null | head -n 1)
[ -n "$fake" ] || { echo "skipped: libfaketime is not installed"; exit 0; }
runbook_may_fail() { [ "$2 $3" = 'kvctl doctor 4' ]; }
runbook_install
mv "$machines_bin/kvd" "$machines_bin/kvd.real"
cat >"$machines_bin/kvd" <<TEXT
#!/bin/sh
[ -e clock ] || echo +0 >clock
export LD_PRELOAD=$fake FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_CACHE_DURATION=1 FAKETIME_TIMESTAMP_FILE=\$HOME/clock
exec kvd.real "\$@"
TEXT
cat >"$machines_bin/timedatectl" <<'TEXT'
#!/bin/sh
[ "$*" = "set-ntp true" ] && echo +0 >clock.new && mv clock.new clock || exit
sleep 2 # until the cache of libfaketime has ended: the real command sets the clock at once
TEXT
chmod +x "$machines_bin/kvd" "$machines_bin/timedatectl"
jump() { for machine in "$@"; do echo +86400 >"$T/clock" && mv "$T/clock" "$T/$machine/clock"; done; }
has_expired() { ! admin --keyspace orders get order:timed; }
runbook_form
runbook_load
admin --keyspace orders put order:timed open --ttl 1h >/dev/null || die "put"
runbook_follow 'Take backups'

runbook_on admin env LD_PRELOAD="$fake" FAKETIME=-1h FAKETIME_DONT_FAKE_MONOTONIC=1 kvctl ready --timeout 10s ||
    die "ready depends on the clock of the machine that asks"

jump db2
runbook_doctor_finds clock_wrong 'timedatectl set-ntp true'
timed=$(admin --keyspace orders explain get order:timed -o json | jq -e '.asked[0].partition') || die "explain"
writes_by_wrong_clock() { # a partition takes its time from its leader
    admin partition lead "$timed" 2 && admin --keyspace orders put '{order:timed}tick' 1 &&
        admin --keyspace orders explain get order:timed -o json | jq -e '.asked[0].leader == 2'
}
until_ok 20 writes_by_wrong_clock || die "db2 does not lead the key's partition"
runbook_follow 'A wrong clock'
runbook_is_healthy
expect "one wrong clock expires nothing" open "$(admin --keyspace orders get order:timed)"

jump db1 db2 db3
until_ok 30 has_expired || die "the cluster does not follow its clocks"
for keyspace in default orders carts; do admin --keyspace $keyspace put meanwhile early >/dev/null || die "put"; done
runbook_follow 'If most clocks were ahead'
runbook_doctor_finds partition_clock_ahead 'kvctl clock reset'
runbook_follow 'Reset the partitions'
expect "the last command" "no partition's clock is ahead" "$(cat "$T/out")"
runbook_is_healthy
runbook_has_rows "after the reset"
for keyspace in default orders carts; do
    admin --keyspace $keyspace put meanwhile right >/dev/null || die "put"
    expect "a new write wins in $keyspace" right "$(admin --keyspace $keyspace get meanwhile)"
    printf 'soon\tthere\t@%s000\n' $(($(date +%s) + 1800)) | admin --keyspace $keyspace import -q - >/dev/null
    expect "a deadline in half an hour holds in $keyspace" there "$(admin --keyspace $keyspace get soon)"
done
has_expired >/dev/null 2>&1 || die "an expired key is back without a restore"
runbook_follow 'Bring some keys back'
expect "the expired key" open "$(admin --keyspace orders get order:timed)"
