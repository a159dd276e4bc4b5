# shellcheck shell=sh disable=SC2154 # B, T, P and N come from lib.sh
# One node with its data in $T/d. Source it after lib.sh.
cli() { redis-cli -p "$P" "$@"; }
ctl() { "$B/kvctl" --addr 127.0.0.1:"$N" --key "$T/d/client.key" "$@"; }
info() { cli info | tr -d '\r' | sed -n "s/^$1://p"; } # FIELD
node_serves() { cli dbsize | grep -q '^[0-9]'; }
node_start() { # OPTION..; sets pid
    # Linux shares the cores among sessions first. Without its own, the node would share one with every test's clients.
    setsid "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" "$@" 2>>"$T/kvd.log" &
    pid=$!
    started="$started $pid"
    until_ok 30 node_serves || die "the node does not start"
}
node_stop() {
    kill "$pid"
    wait "$pid" || die "the node does not stop cleanly"
}
# Writes the keys PREFIX0.. through redis-cli --pipe, which retries nothing.
pipe_sets() { # PREFIX COUNT VALUE_BYTES [SET_OPTIONS]
    awk -v prefix="$1" -v count="$2" -v bytes="$3" -v options="${4:-}" 'BEGIN {
        for (i = 0; i < bytes && i < 65536; i++) value = value sprintf("%c", 97 + int(rand() * 26)) # incompressible
        while (length(value) < bytes) value = value value
        value = substr(value, 1, bytes)
        n = split(options, option)
        for (i = 1; i <= n; i++) tail = tail "$" length(option[i]) "\r\n" option[i] "\r\n"
        for (i = 0; i < count; i++)
            printf "*%d\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n%s", 3 + n, length(prefix i), prefix i, bytes, value, tail
    }' | cli --pipe >"$T/pipe.log" 2>&1
    expect "$2 values of $3 bytes" "errors: 0, replies: $2" "$(tail -n 1 "$T/pipe.log")"
}
