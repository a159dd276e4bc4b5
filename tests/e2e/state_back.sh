#!/bin/sh
# All nodes have set a sound state aside and run without it. The steps of docs/guide/recovery.md bring every write back.
# BEFORE=DIRECTORY names the programs that run until then, such as those of an earlier release.
# test: quick
. "$(dirname "$0")/lib.sh"
now=$B
B=${BEFORE:-$B}
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
for name in early late; do
    awk -v name=$name 'BEGIN { for (i = 0; i < 500; i++) printf "row-%s%03d\tvalue %d\n", name, i, i }' >"$T/$name.tsv"
done
kvctl import "$T/early.tsv" 2>/dev/null || die "import"
cluster down >/dev/null || die "down"
cluster up >/dev/null || die "up again"
for i in 1 2 3; do redis-cli -h 127.0.0.$i -p "$P" bgsave >/dev/null; done
until_ok 20 grep -q row-early "$T/c/node-1/data/state/data.mdb" || die "no checkpoint"
kvctl import "$T/late.tsv" 2>/dev/null || die "import" # these are in the log only
cluster kill all >/dev/null || die "kill"

for store in "$T"/c/node-?/data; do mv "$store/state" "$store/state.damaged"; done
cluster start all --timeout 3 >/dev/null 2>&1 && die "a cluster without any state serves"
cluster kill all >/dev/null || die "kill"

B=$now
for store in "$T"/c/node-?/data; do
    mv "$store/state" "$store/state.empty"
    mv "$store/state.damaged" "$store/state"
done
for i in 1 2 3; do "$B/kvlog" verify "$T/c/node-$i/data" >"$T/verify" || die "verify: $(cat "$T/verify")"; done
cluster start all >/dev/null || die "no start with the states taken back"
kvctl export "$T/out.tsv" --prefix row 2>/dev/null || die "export"
sort "$T/early.tsv" "$T/late.tsv" >"$T/rows.tsv"
sort "$T/out.tsv" | cmp - "$T/rows.tsv" || die "rows are missing or changed"
echo "ok: states that were set aside are taken back whole"
