#!/bin/sh
# Deadlines of hash fields beside Valkey: notifications, and every way in which data enters or leaves a cluster
# (field_deadlines.py). Then a restart, and kvlog's rebuild.
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
start_valkey 127.0.0.1 $((P + 7)) --enable-debug-command yes --repl-diskless-sync-delay 0
node_start
check() { /usr/bin/python3 tests/e2e/field_deadlines.py "$B/kvctl" "$T" "$P" "$N" "$@" || die "field_deadlines.py $*"; }
check notifications migration payloads rdb_files exports backup
node_stop
node_start
check same
node_stop
mv "$T/d" "$T/survivor"
node_start
ctl backup rebuild "$T/survivor" "$T/rebuilt" --force >"$T/rebuild.log" 2>&1 || die "rebuild: $(cat "$T/rebuild.log")"
check same
