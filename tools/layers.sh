#!/bin/sh
# Fails if a file includes one of a folder above its layer (server/README.md shows the picture).
set -u
cd "$(dirname "$0")/.." || exit 1
# Subfolders from the top down: each may include itself and those after it.
server="migrate worker http backup admin gateway control archive feed eviction expiry txn script pubsub quorum"
server="$server reshape snapshot"
server="$server group quarantine access request cluster net commands core rdb"
storage="offline store checkpoint memtable log disk format"
below() { # FILE ORDER: its subfolder and the later ones, as alternatives; nothing for an unlisted subfolder
    folder=${1#*/} && folder=${folder%%/*} order=" $2 "
    case $order in *" $folder "*) echo "$folder ${order#*" $folder "}" | tr ' ' '|' ;; esac
}
allow() {
    case "$1" in
    raft/*)        echo 'raft/' ;;
    client/base/*) echo 'client/base/' ;;
    client/env/*)  echo 'client/base/|client/env/' ;;
    client/wire/*) echo 'client/base/|client/wire/|kv\.pb-c\.h' ;;
    client/*)      echo 'client/' ;;
    # checkpoint.h defines the row and mark types that all of storage/ uses, and no function.
    storage/*)     echo "client/base/|storage/($(below "$1" "$storage"))/|storage/checkpoint/checkpoint.h|command.pb-c.h" ;;
    server/rdb/*)  echo 'client/base/|server/rdb/' ;;
    server/*/*)    echo "client/|server/($(below "$1" "$server"))/|raft/raft.h|storage/|peer.pb-c.h" ;;
    server/*)      echo 'client/|server/|raft/raft\.h|storage/|peer\.pb-c\.h' ;;
    tools/check/*) echo 'client/base/|tools/check/' ;;
    tools/docs/*)  echo 'client/base/|server/gateway/resp/gate_resp(_unsupported)?.h' ;;
    tools/kvctl/resp/*) echo 'client/|tools/kvctl/|server/gateway/resp/gate_resp(_unsupported)?.h' ;;
    tools/*)       echo 'client/|storage/|server/rdb/|server/archive/(client/|protocol.h)|server/(migrate/worker_record|admin/survey|backup/(ap_catalog|ap_merge|restore_plan|state_classes)|quarantine/(suspects|voids)|core/(archive/hold|passwd|users|config|access_table|keys)|commands/(bulk/archive_load|entry|dedup|keyed_records|catalog/exec_scripts|clock_step|entry_rules|transitions|types/pieces|collection/(backup_form|element_key|element_shape)|flush|txn/txn_batch|txn/txn_plan|txn/txn_step|exec|exec_setup|catalog/exec_(access|directory)))\.h|tools/' ;;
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
# The folders of transactions call one way: those in txn/ itself, then schedule/, commit/ and locks/.
may=''
for room in locks commit schedule; do
    may="$may${may:+|}$room"
    if grep -Hn '^#include "server/txn/' "server/txn/$room/"*.[ch] | grep -vE "\"server/txn/($may)/"; then
        echo "  ^ server/txn/$room reaches above its layer"
        bad=1
    fi
done
# Time, randomness, threads and the loop come only through the seams (R24). The simulator does not run LMDB.
# The scripts' watchdog times a run, during which the simulator's clock stands still.
if grep -nwE 'clock_gettime|gettimeofday|getrandom|randombytes_[a-z]+|rand|random\(\)|pthread_[a-z_]+|uv_[a-z_]+|time\(NULL\)' \
    raft/*.[ch] client/base/*.[ch] client/wire/*.[ch] client/*.[ch] storage/*/*.[ch] storage/*/*/*.[ch] server/*.[ch] server/*/*.[ch] server/*/*/*.[ch] 2>/dev/null |
    grep -vE '^storage/checkpoint/[a-z_]*lmdb[a-z_]*\.[ch]:.*pthread_mutex_' |
    grep -vE '^server/script/watchdog\.c:.*clock_gettime' |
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
if find raft client storage server tools -name node_modules -prune -o -type f -printf '%h\n' | sort | uniq -c |
    awk '$1 > 40 { print; found = 1 } END { exit !found }'; then
    echo '  ^ a folder has more than 40 files: split it by subject'
    bad=1
fi
exit $bad
