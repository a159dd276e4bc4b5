#!/bin/sh
# Fails if a file includes one of a folder above its layer (server/README.md shows the picture).
set -u
cd "$(dirname "$0")/.." || exit 1
# Folders from the top down: each may include itself and those after it. Folders joined by commas include each other.
# A folder that is not listed belongs to its parent.
server="node/migrate node protocol/http protocol/admin protocol/gateway,protocol/resp,protocol/native,protocol/sentinel"
server="$server backup backup/archive control keys/feed keys/eviction keys/expiry txn txn/script pubsub ap"
server="$server replica/reshape replica/snapshot replica/group replica/quarantine fanout request/access request"
server="$server cluster cluster/net commands core commands/rdb"
storage="store checkpoint memtable log disk format"
check_order() { # TOP ORDER: prints the includes within TOP that go upward
    grep -rHo --include='*.[ch]' "^#include \"$1/[^\"]*" "$1"/*/ | awk -F ':#include "' -v order="$2" '
        function rank_of(path) {
            sub("^[^/]*/", "", path)
            while (sub("/[^/]*$", "", path)) if (path in rank) return rank[path]
            return 0
        }
        BEGIN {
            for (i = split(order, tiers, " "); i > 0; i--)
                for (j = split(tiers[i], folders, ","); j > 0; j--) rank[folders[j]] = i
        }
        # checkpoint.h defines the row and mark types that all of storage/ uses, and no function.
        $2 == "storage/checkpoint/checkpoint.h" { next }
        rank_of($1) == 0 || rank_of($2) < rank_of($1) { print $1 " includes " $2; found = 1 }
        END { exit found }'
}
# The headers of server/ that the tools may use. None of them needs a running node.
shared='backup/(archive/(lags|protocol|report|role)|ap_catalog|ap_merge|restore_plan|state_classes)'
shared="$shared|node/migrate/worker_record|protocol/admin/survey|replica/quarantine/(suspects|voids)"
shared="$shared|core/(acl/[a-z]+|archive_hold|passwd|users|config|access_table|keys)|pubsub/notify_letters"
shared="$shared|commands/(rdb/[a-z_]+|entry|dedup|keyed_records|clock_step|entry_rules|transitions|flush|exec|exec_setup)"
shared="$shared|commands/(strays|bulk/archive_load|types/pieces|collection/(backup_form|element_key|element_shape))"
shared="$shared|commands/(txn/txn_(batch|outcome|plan|step|vote)|catalog/exec_(access|directory|nodes|scripts))|txn/script/library"
shared="$shared|commands/catalog/restore_record"
allow() {
    case "$1" in
    raft/*)        echo 'raft/' ;;
    client/base/*) echo 'client/base/' ;;
    client/env/*)  echo 'client/base/|client/env/' ;;
    client/wire/*) echo 'client/base/|client/wire/|kv\.pb-c\.h' ;;
    client/*)      echo 'client/' ;;
    storage/*)     echo 'client/base/|storage/|command\.pb-c\.h' ;;
    server/commands/rdb/*) echo 'client/base/|server/commands/rdb/' ;;
    server/*)      echo 'client/|server/|raft/raft\.h|storage/|peer\.pb-c\.h' ;;
    tools/check/*) echo 'client/base/|tools/check/' ;;
    tools/docs/*)  echo 'client/base/|server/protocol/resp/gate_resp(_unsupported)?\.h' ;;
    tools/kvctl/resp/*) echo 'client/|tools/kvctl/|server/(protocol/resp/gate_resp(_unsupported)?|pubsub/notify_letters)\.h' ;;
    # The simulator runs these three folders, so they use nothing of kvctl.
    tools/recovery/archive/*|tools/recovery/standby/*|tools/recovery/restore/*)
                   echo "client/|storage/|tools/recovery/(archive|standby|restore)/|server/($shared)\\.h" ;;
    tools/*)       echo "client/|storage/|tools/|server/($shared)\\.h" ;;
    *)             echo '.*' ;;
    esac
}
bad=0
for d in $(find raft client storage server tools tests jepsen -name '*.[ch]' -printf '%h/\n' | sort -u); do
    if grep -HnE '^#include "' "$d"*.[ch] | grep -vE "\"($(allow "$d"))"; then
        echo "  ^ $d reaches above its layer"
        bad=1
    fi
done
if ! { check_order server "$server" && check_order storage "$storage"; }; then
    echo '  ^ reaches above its layer, or its folder is missing in tools/layers.sh'
    bad=1
fi
# A header named *_impl.h is private to its folder.
if grep -rHo --include='*.[ch]' '^#include "[^"]*_impl\.h' raft client storage server tools jepsen |
    grep -vE '^(.*)/[^/]*:#include "\1/[^/]*$'; then
    echo "  ^ includes the private header of another folder"
    bad=1
fi
# The folders of transactions call one way: those in txn/ itself, then schedule/, commit/ and locks/.
may=script
for room in locks commit schedule; do
    may="$may${may:+|}$room"
    if grep -Hn '^#include "server/txn/' "server/txn/$room/"*.[ch] | grep -vE "\"server/txn/($may)/"; then
        echo "  ^ server/txn/$room reaches above its layer"
        bad=1
    fi
done
# Time, randomness, threads and the loop come only through the seams (R24). The simulator does not run LMDB.
# The scripts' watchdog times a run, during which the simulator's clock stands still.
# server/node/pod.c is a part of main() that ends before the event loop exists.
if grep -rnwE --include='*.[ch]' 'clock_gettime|gettimeofday|getrandom|randombytes_[a-z]+|rand|random\(\)|pthread_[a-z_]+|uv_[a-z_]+|time\(NULL\)' \
    raft client/base client/wire client/*.[ch] storage server tools/recovery/archive tools/recovery/standby \
    tools/recovery/restore |
    grep -vE '^storage/checkpoint/[a-z_]*lmdb[a-z_]*\.[ch]:.*pthread_mutex_' |
    grep -vE '^server/node/pod\.c:.*randombytes_buf' |
    grep -vE '^server/txn/script/watchdog\.c:.*clock_gettime' |
    grep -vE '^(client/env/env_uv|storage/disk/disk_uv|server/main|server/core/passwd|client/kv_sync)[a-z_]*\.[ch]:' | grep -vE ':[0-9]+: *(/\*|\*)'; then
    echo '  ^ goes around the env or disk seam'
    bad=1
fi
# Code asks the table of operations for a property (client/base/ops/op_row.h). Only a dispatch compares codes.
comparing=$(grep -rlP '(==|!=|<=|>=|case) *KV_OP_(?!KIND|NONE|CODE_MAX)' server | sort)
if [ "$(echo "$comparing" | wc -l)" -gt 20 ]; then
    echo "$comparing"
    echo '  ^ more than 20 files compare operation codes'
    bad=1
fi
exit $bad
