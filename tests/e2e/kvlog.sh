#!/bin/sh
# kvlog on the directory of a stopped node: intact, with a torn tail, with damage, in use, and behind its splits.
# test: memory
. "$(dirname "$0")/lib.sh"
"$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>"$T/kvd.log" &
pid=$!
started="$started $pid"
ctl() { "$B/kvctl" --addr 127.0.0.1:"$N" --key "$T/d/client.key" "$@"; }
until_ok 10 ctl put key-zero 0 || die "no write within 10 s"
n=1
while [ $n -le 30 ]; do
    ctl put "key-$n" "$n" >/dev/null || die "put $n"
    n=$((n + 1))
done
"$B/kvlog" verify "$T/d" >"$T/out" 2>&1
expect "refuses a directory in use" 1 $?
kill -9 "$pid"
wait "$pid" 2>/dev/null
"$B/kvlog" verify "$T/d" >"$T/out" || die "an intact directory: $(cat "$T/out")"
"$B/kvlog" dump "$T/d" >"$T/dump" || die "dump failed"
# kvctl resends a write whose reply is late, so the log may hold it more than once.
expect "every write is in the log" 31 "$(grep -o ' key-[^ ]*' "$T/dump" | sort -u | wc -l)"
"$B/kvlog" salvage "$T/d" >"$T/out" 2>"$T/err"
expect "salvage of an intact directory" 0 $?
expect "what it exports" 31 "$(grep -c 'key-' "$T/out")"
grep -q 'whether they were committed is not known' "$T/err" || die "nothing is in doubt: $(cat "$T/err")"
# An entry records the commit index at its time, so exactly the entries after the last such index are in doubt.
# The node pipelines its own entries of partition 0, but each write here waits for the one before it.
awk '$8 == "entry" { last[$5] = $9 } /^log-.* commit [0-9]+$/ && $NF > commit[$5] { commit[$5] = $NF }
    END { for (g in last) if (commit[g] > 0 && commit[g] < last[g]) print g, commit[g] + 1, last[g] }' "$T/dump" | sort >"$T/doubted"
expect "the entries in doubt" "$(cat "$T/doubted")" \
    "$(sed -n 's/^group \([0-9]*\): entries \([0-9]*\) to \([0-9]*\) are exported.*/\1 \2 \3/p' "$T/err" | sort)"
expect "partitions with more than one key in doubt" '' "$(awk 'NR == FNR { first[$1] = $2; next }
    $8 == "entry" && $13 ~ /^key-/ && $9 >= first[$5] { print $5, $13 }' "$T/doubted" "$T/dump" |
    sort -u | cut -d ' ' -f 1 | uniq -d)"
# Where the record of the 15th write and the last record stand: FILE:OFFSET.
middle=$(grep -m 1 ' key-15 ' "$T/dump" | cut -d' ' -f1)
last=$(grep '^log-' "$T/dump" | tail -n 1 | cut -d' ' -f1)
flip() { # DIRECTORY FILE:OFFSET
    rot_byte "$1/${2%:*}" $((${2#*:} + 33))
}
if [ -z "${SANITIZED:-}" ]; then # a sanitizer's shadow memory needs more
    # shellcheck disable=SC3045 # dash knows it
    (ulimit -v $((256 << 20)) && "$B/kvlog" verify "$T/d" >"$T/out" 2>&1)
    expect "256 GiB of address space are enough" 0 $?
fi
cp -r "$T/d" "$T/tail"
flip "$T/tail" "$last"
"$B/kvlog" verify "$T/tail" >"$T/out"
expect "a torn tail is no damage" 0 $?
grep -q "tail" "$T/out" || die "the tail is not told: $(cat "$T/out")"
cp -r "$T/d" "$T/rot"
flip "$T/rot" "$middle"
"$B/kvlog" verify "$T/rot" >"$T/out"
expect "rot is damage" 4 $?
grep -q "^${middle%:*}: offset [0-9]*: batch [0-9]* is damaged" "$T/out" || die "the place is not told: $(cat "$T/out")"
"$B/kvlog" verify "$T/none" >/dev/null 2>&1
expect "no such directory" 1 $?
[ -e "$T/none" ] && die "it was created"
"$B/kvlog" frobnicate "$T/d" >/dev/null 2>&1
expect "usage" 2 $?

# A checkpoint from before a new keyspace and three splits, with the log from after them: as after a crash in between.
restart() {
    "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>>"$T/kvd.log" &
    pid=$!
    started="$started $pid"
    until_ok 10 ctl get key-zero || die "no read within 10 s"
}
must() { ctl "$@" >"$T/out" 2>&1 || die "$*: $(cat "$T/out")"; }
restart
must keyspace create old --partition range
for key in a n z; do must --keyspace old incr $key; done
kill "$pid" && wait "$pid"
mkdir "$T/before" && cp -r "$T/d/state" "$T"/d/log-* "$T/before"
restart
must keyspace create new --partition range
for step in old:g old:t new:g; do
    must keyspace split "${step%:*}" --at "${step#*:}"
    for key in a n z; do must --keyspace "${step%:*}" incr $key; done
done
kill -9 "$pid"
wait "$pid" 2>/dev/null
rm -r "$T/d/state"
for file in "$T"/before/*; do [ -e "$T/d/${file##*/}" ] || mv "$file" "$T/d"; done # with the recycled segments
for rows in 'old a=3 n=3 z=3' 'new a=1 n=1 z=1'; do
    keyspace=${rows%% *}
    "$B/kvlog" salvage "$T/d" "$keyspace" >"$T/out" 2>"$T/err" || die "salvage of $keyspace: $(cat "$T/err")"
    expect "writes to all sides of $keyspace" "${rows#* }" "$(jq -r '"\(.key)=\(.value)"' "$T/out" | xargs)"
done
