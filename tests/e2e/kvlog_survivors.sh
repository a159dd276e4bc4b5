#!/bin/sh
# kvlog takes each key from the survivor that has it intact, keeps the state that keys depend on, and writes nothing.
. "$(dirname "$0")/lib.sh"
must() { kvctl "$@" >/dev/null 2>"$T/why" || die "$*: $(cat "$T/why")"; }
redis() { { echo 'select one' && cat && echo "wait ${1:-1} 20000"; } | redis-cli -p "$P" >"$T/replies"; } # REPLICAS
page() { "$B/kvlog" pages "$1" | grep "$2" | sed -n "$3p"; } # DIRECTORY PATTERN NUMBER
page_rot() { rot_byte "$1/state/data.mdb" $(($(page "$@" | sed 's/^[^:]*:\([0-9]*\).*/\1/') + 3)); }
text_rot() { # DIRECTORY TEXT
    for at in $(grep -aob "$2" "$1/state/data.mdb" | cut -d : -f 1); do rot_byte "$1/state/data.mdb" $((at + 2)); done
}
damage() { # DIRECTORY
    page_rot "$1" ' data leaf, .*filler' 3
    page_rot "$1" ' elements leaf' 2
    text_rot "$1" rotten-value
    text_rot "$1" rotten-key
}
pay() { kvctl incr balance -30 --keyspace one --idempotency-key "$1" -q -o raw; }
get() { kvctl get "$1" --keyspace one -o raw; }
is_whole() { # WHAT KEYS
    expect "$1" "$2 500 rotten-value whole" "$({ echo 'select one' && echo dbsize && echo 'hlen hash' &&
        echo 'get a' && echo 'get rotten-key'; } | redis-cli -p "$P" | sed 1d | xargs)"
}

cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
must keyspace create one --partition range
pay early >/dev/null
{
    seq 1000 | sed 's/.*/set filler& 100/'
    seq 500 | sed 's/.*/hset hash field& a-value-that-takes-some-room/'
    printf 'set a rotten-value\nset rotten-key whole\n'
} | redis 2
for node in 1 2; do checkpoint_on $node; done
for node in 1 2; do
    cluster pause $node >/dev/null && cp -a "$T/c/node-$node/data" "$T/tied$node" && cluster resume $node >/dev/null
done
cluster kill 2 >/dev/null
lost=$(page "$T/tied1" ' data leaf, .*filler' 3 | grep -o 'filler[0-9]*$')
kept=$(page "$T/tied1" ' data leaf, .*filler' 2 | grep -o 'filler[0-9]*$')
pay late >/dev/null
sha=$(redis-cli -p "$P" script load 'return 7')
printf 'incr %s\nincr %s\nincr %s-new\nset %s-set 1\n' "$kept" "$lost" "$lost" "$lost" | redis
until_ok 30 sh -c "grep -qr -e '$lost-set' '$T/c/node-1/data' && grep -qr 'return 7' '$T/c/node-1/data'" ||
    die "node 1 lacks the last writes"
cluster kill all >/dev/null
mv "$T/c/node-1/data" "$T/ahead" && mv "$T/c/node-2/data" "$T/behind" && rm -rf "$T/c"
damage "$T/tied1"
damage "$T/ahead"

files() { find "$T/behind" -printf '%p %s %T@\n' | sort | cksum; }
rm "$T/behind/state/lock.mdb" && before=$(files)
for verb in verify dump salvage; do "$B/kvlog" $verb "$T/behind" >/dev/null 2>&1 || die "kvlog $verb"; done
expect "kvlog writes nothing" "$before" "$(files)"
mkdir "$T/snapshot"
read_only() {
    # shellcheck disable=SC2016 # the inner shell's
    unshare -rm sh -c 'mount --bind -o ro "$1" "$2" && shift 2 && exec "$@"' - "$T/behind" "$T/snapshot" "$@"
}
if read_only true 2>/dev/null; then
    read_only "$B/kvlog" verify "$T/snapshot" >/dev/null && read_only "$B/kvlog" dump "$T/snapshot" >/dev/null &&
        read_only "$B/kvlog" backup "$T/snapshot" "$T/of-snapshot" 2>/dev/null || die "kvlog cannot read a read-only mount"
else
    echo "skipped: no mount namespace"
fi

cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
rebuild() { # DIRECTORY..
    rm -rf "$T/backup"
    kvctl backup rebuild "$@" "$T/backup" --force >/dev/null 2>"$T/why"
    expect "the damage is reported" 4 $?
}
rebuild "$T/tied1" "$T/tied2"
is_whole "an intact survivor that is tied has all keys" 1004
rebuild "$T/ahead" "$T/behind"
grep -q 'from a survivor that is behind' "$T/why" || die "older keys are not reported: $(cat "$T/why")"
is_whole "one that is behind has the damaged keys" 1006
expect "later writes count unless they depend on a lost row" "101 100 1 1" \
    "$(get "$kept") $(get "$lost") $(get "$lost-new") $(get "$lost-set")"
expect "idempotency keys of checkpoint and log are kept, and scripts" "-30 -60 -60 7" \
    "$(pay early) $(pay late) $(get balance) $(redis-cli -p "$P" evalsha "$sha" 0)"
