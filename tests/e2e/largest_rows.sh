#!/bin/sh
# The largest elements and AP rows that kvd accepts come back from a backup and from every export format. A load halves
# what the cluster refuses, and names the key that it cannot store.
# test: soak tsan=never
. "$(dirname "$0")/lib.sh"
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s
MIB=1048576
filled() { head -c "$1" /dev/zero | tr '\0' "$2"; } # BYTES LETTER
must() { kvctl "$@" >"$T/out" 2>&1 || die "$*: $(cut -c 1-400 "$T/out")"; }
fails() { # CODE TEXT WORD..
    code=$1 text=$2
    shift 2
    kvctl "$@" >"$T/out" 2>&1
    expect "$1 $2 fails" "$code" $?
    grep -qF -- "$text" "$T/out" || die "no '$text' in: $(cut -c 1-400 "$T/out")"
}
digest() { kvctl export - -q --format tsv --keyspace "$@" | cut -f 1,2,4 | LC_ALL=C sort | cksum; }

field_row() { # KEY SLACK: a field and its value that take 16 MiB less SLACK
    printf '{"key":"%s","type":"hash","value":["%s","%s"]}\n' "$1" "$(filled $((8 * MIB)) f)" \
        "$(filled $((8 * MIB - $2)) v)" >"$T/field.jsonl"
}

cluster up --nodes 1 --base-port "$P" >/dev/null || die "the node does not start"
field_row widest 400
fails 2 'key widest: ' import "$T/field.jsonl" --restart
long=$(filled 60000 k)
field_row "$long" 63100
must import "$T/field.jsonl" --restart
redis-cli -p "$P" rename "$long" "$long$(filled 5000 k)" | grep -q 'an element and its key' || die "a longer key is taken"

expect "a member near 8 MiB" 1 "$(filled $((8 * MIB - 1024)) m | redis-cli -p "$P" -x zadd ranks 1)"
/usr/bin/python3 - "$T/rows.jsonl" <<'END' || die "no rows"
import json, sys
MIB = 1 << 20
rows = [("ranks", "zset+", ["2", "small", "3", "n" * (8 * MIB - 1024), "4", "last"]),
        ("wide", "hash", ["a", "1" * 60000, "f" * 8 * MIB, "v" * (8 * MIB - 4096), "z", "2"]),
        ("log", "stream", ["1-1", "1", "a", "b", "2-1", "2", "a", "x" * 8 * MIB, "b", "y" * (8 * MIB - 4096)]),
        ("zeros", "list", ["\0" * 8 * MIB, "\\" * 8 * MIB]),
        ("many" * 40, "list", ["a"] * 110000)]
with open(sys.argv[1], "w") as out:
    for key, kind, value in rows:
        print(json.dumps({"key": key, "type": kind, "value": value}), file=out)
END
must import "$T/rows.jsonl"
expect "all members" 4 "$(redis-cli -p "$P" zcard ranks)"
all=$(digest default)
must backup create "$T/backup"
must backup restore "$T/backup" --keyspace default --as restored
expect "a backup holds them" "$all" "$(digest restored)"
for format in jsonl tsv rdb; do
    must export "$T/all.$format"
    must keyspace create "$format" --partition range # its rows have longer keys
    must import "$T/all.$format" --keyspace "$format"
    expect "$format holds them" "$all" "$(digest "$format")"
    must keyspace drop "$format" --yes "$format"
done

printf '{"key":"ranks","type":"zset","value":["1","a","2","%s"]}\n' "$(filled $((8 * MIB + 1)) m)" >"$T/over.jsonl"
fails 2 'over.jsonl:1: key ranks: ' import "$T/over.jsonl"
expect "a refused row leaves its key alone" 4 "$(redis-cli -p "$P" zcard ranks)"

# A scan repeats the key for each member of an AP set.
must keyspace create tags --mode ap --conflict set --partition range
tag=$(filled 480 t)
printf '%s\n' 'select tags' 'sadd a 1' 'sadd z 1' "sadd $tag $(seq -s ' ' 40000)" | redis-cli -p "$P" >/dev/null
expect "a large AP set and its neighbours" 40002 "$(kvctl export - -q --keyspace tags | sort -u | wc -l)"
expect "or without it" 1 "$(kvctl export - -q --keyspace tags --to b | wc -l)"

cluster down >/dev/null
"$B/kvlog" backup "$T/c/node-1/data" "$T/salvaged" >"$T/out" 2>&1 || die "kvlog: $(cut -c 1-400 "$T/out")"
rm -rf "$T/c"

# Four nodes that are apart each take a sibling, which is more than one row can hold.
cluster up --nodes 4 --base-port "$P" >/dev/null || die "the cluster does not start"
must backup restore "$T/salvaged" --keyspace restored
expect "kvlog saves the largest elements" "$all" "$(digest restored)"
siblings() { # KEYSPACE REPLICAS
    must keyspace create "$1" --mode ap --conflict siblings --partition hash:1 --replicas "$2" \
        --read-quorum 1 --write-quorum 1
}
siblings files 4
must put other 1 --keyspace files --write-quorum all
must fault partition 1 2 3 4
for node in 1 2 3 4; do
    filled $((4 * MIB)) "$node" | must put report - --keyspace files --via "$node" --timeout 20s \
        --ttl "${node}h" || exit 1
done
must fault clear
must ready --timeout 30s
all=$(digest files --read-quorum all)
expect "an export has all siblings" 5 "$(kvctl export - -q --keyspace files --read-quorum all | wc -l)"
expect "each with its own deadline" 4 "$(kvctl export - -q --keyspace files --read-quorum all --relative-expiry |
    awk '$1 == "report" && int($3 / 3600000) + 1 == substr($2, 1, 1)' | wc -l)"
expect "get has them" 4 "$(kvctl get report --keyspace files --read-quorum all -o json | jq '.siblings | length')"
expect "the key counts once" 2 "$(kvctl backup create "$T/ap" --keyspace files -o json | jq .keys)"
must backup restore "$T/ap" --keyspace files --as again
expect "a restore has all siblings" "$all" "$(digest again --read-quorum all)"
siblings imported 4
must export "$T/files.tsv" --keyspace files --read-quorum all
must import "$T/files.tsv" --keyspace imported
expect "an import has all siblings" "$all" "$(digest imported --read-quorum all)"
must keyspace create members --mode ap --conflict set --partition hash:1 --replicas 4
awk 'BEGIN { for (i = 0; i < 17000; i++) printf "large\t%01000d\n", i; for (i = 0; i < 30000; i++) print "many\t" i
    print "few\t1" }' >"$T/members.tsv"
must import "$T/members.tsv" --keyspace members
expect "an import has all members" "$(LC_ALL=C sort "$T/members.tsv" | cksum)" "$(digest members --read-quorum all)"
printf '%s\n' 'select members' 'kv.quorum all all' 'expire large 1000' | redis-cli -p "$P" |
    grep -q 'more than 14 MiB in the key; next: ' || die "a write that leaves the key too large is not explained"
context=$(kvctl get report --keyspace again --read-quorum all -o json | jq -r .context)
must put report small --keyspace again --context "$context" --write-quorum all
expect "a put replaces them" small "$(kvctl get report --keyspace again --read-quorum all -q)"
must del report --keyspace imported --read-quorum all --write-quorum all
fails 3 'no such key' get report --keyspace imported --read-quorum all
for member in 1 2 1 2 1 2; do printf 'repeated\t%s\n' "$(filled 900000 "$member")"; done >"$T/repeated.tsv"
must import "$T/repeated.tsv" --keyspace members
must put repeated 3 --keyspace members # a member that a file repeats takes room once
siblings single 1
fails 4 'key report: its concurrent values need 2 replicas' backup restore "$T/ap" --keyspace files --as single
fails 2 'key report: its concurrent values need 2 replicas' import "$T/files.tsv" --keyspace single --restart
expect "the other keys are restored" 1 "$(kvctl get other --keyspace single)"
