#!/bin/sh
# One keyspace is saved and restored under another name. Users, rights and limits come back, and the administrator who
# restores stays one. What a cluster cannot take is refused before a key is deleted. kvlog skips a voided entry.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
long=$(printf 'x%.0s' $(seq 140))
start() { # DIRECTORY [OPTION..]
    [ -z "${pid:-}" ] || { kill -9 "$pid" && wait "$pid"; } 2>/dev/null
    data=$T/$1
    shift
    "$B/kvd" --node-data "$data" --resp-port "$P" --native-port "$N" "$@" 2>>"$T/kvd.log" &
    pid=$!
    started="$started $pid"
    until_ok 30 ctl ready || die "the node does not start"
}
as() { # KEY_FILE WORD..
    key_file=$1
    shift
    "$B/kvctl" --addr "127.0.0.1:$N" --key "$key_file" "$@"
}
ctl() { as "$data/client.key" "$@"; }
must() { ctl "$@" >/dev/null 2>"$T/why" || die "$*: $(cat "$T/why")"; }
refused() { # WHAT CAUSE OPTION..: of a restore
    what=$1 cause=$2
    shift 2
    ctl backup restore "$T/all" --force "$@" 2>"$T/why"
    expect "$what is refused, and deletes nothing" "4 kept" "$? $(ctl get mine -o raw)"
    grep -q "$cause" "$T/why" || die "$what: $(cat "$T/why")"
}

start source
must keyspace create sorted --partition "range:${long}m"
must keyspace merge sorted --at "${long}m"
must keyspace create regions --partition 'list:eu=de|fr'
must put fr/a 1 --keyspace regions
must put large "$(printf 'v%.0s' $(seq 3000))"
printf 'select sorted\nhset %sz f v\n' "$long" | redis-cli -p "$P" | grep -qx 1 || die "hset"
echo secret | must user add shop write sorted
must user add boss read default --new-key "$T/boss.key"
must limit set 100/s --user shop
must backup create "$T/all"
expect "secrets are private" "700 600" "$(stat -c %a "$T/all") $(stat -c %a "$T/all/manifest.json")"
must backup create "$T/one" --keyspace regions
expect "--keyspace saves one, without users" '["regions"] false' \
    "$(jq -c '[.keyspaces[].name], has("access")' "$T/one/manifest.json" | xargs -d '\n')"
must backup restore "$T/one" --as before
expect "--as renames it" 1 "$(ctl get fr/a --keyspace before -o raw)"
ctl backup create "$T/none" --keyspace none 2>/dev/null
expect "an unknown keyspace is not saved" 3 $?
ctl backup restore "$T/all" --keyspace none 2>/dev/null
expect "nor restored" 3 $?
ctl backup restore "$T/all" --as other 2>/dev/null
expect "--as needs one keyspace" 2 $?

must keyspace create carts --mode ap
must put cart full --keyspace carts
must backup create "$T/carts" --keyspace carts
must del cart --keyspace carts
must backup restore "$T/carts"
expect "a newer tombstone does not win" full "$(ctl get cart --keyspace carts -o raw)"

start small --limit-value 2KiB
must put mine kept
refused "a value over the limit" 'value of 3000 bytes'
must backup restore "$T/all" --keyspace regions

start target
must put mine kept
must keyspace create regions --partition 'list:eu=de'
refused "an unlisted label" "label of key 'fr/a'"
must keyspace drop regions --yes regions
must keyspace create sorted --partition "range:${long}m"
refused "a boundary inside a collection" 'would divide a collection'
must keyspace drop sorted --yes sorted
must user add boss admin '*' --public-key "$("$B/kvd" --show-key "$T/boss.key")"
as "$T/boss.key" backup restore "$T/all" --force --users >/dev/null 2>"$T/why" || die "restore: $(cat "$T/why")"
grep -q "user 'shop' is added" "$T/why" || die "an added user is not named: $(cat "$T/why")"
as "$T/boss.key" user list >/dev/null || die "the administrator is locked out"
expect "the user and its collection are back" v \
    "$(redis-cli -p "$P" --no-auth-warning --user shop --pass secret hget "${long}z" f)"
expect "with its limit" 1 "$(ctl limit list | grep -c shop)"
must user revoke shop read sorted
must backup restore "$T/all" --force --users
grep -q "user 'shop' is replaced" "$T/why" || die "a replaced user is not named: $(cat "$T/why")"
expect "--force replaces a changed user" v \
    "$(redis-cli -p "$P" --no-auth-warning --user shop --pass secret hget "${long}z" f)"

# The files `applying` and `voided` are as server/replica/quarantine writes them.
start voiding
must put kept 1
must put poison 1
must put later 1
{ kill -9 "$pid" && wait "$pid"; } 2>/dev/null
poison_file() { # NAME
    "$B/kvlog" dump "$data" | grep ' entry .* poison' | /usr/bin/python3 -c '
import ctypes, re, struct, sys
line = sys.stdin.read()
group, index = (int(re.search(name + r"[ =](\d+)", line)[1]) for name in ("group", "(?:entry|index)"))
empty, record = b"", struct.pack("<IIQ", group, 2, index)
if sys.argv[1] == "applying":
    empty, record = bytes(32), struct.pack("<IIQII", group, 0, index, 2, 1)
checksum = ctypes.CDLL("libxxhash.so.0").XXH3_64bits
checksum.restype = ctypes.c_uint64
seal = struct.pack("<Q", checksum(record, ctypes.c_size_t(len(record))))
sys.stdout.buffer.write(empty + seal + record)' "$1" >"$T/$1"
    mv "$T/$1" "$data/$1"
}
salvaged() { # BACKUP: the exit code and the keys
    "$B/kvlog" backup "$data" "$1" 2>/dev/null
    echo "$? $(cat "$1"/*.rows | grep -aoE 'kept|poison|later' | sort | xargs)"
}
poison_file applying
expect "a quarantined entry is not replayed, and is a loss" "4 kept later" "$(salvaged "$T/quarantined")"
poison_file voided
expect "a voided entry is not replayed" "0 kept later" "$(salvaged "$T/salvaged")"
