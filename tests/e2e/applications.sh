#!/bin/sh
# The programs of docs/guide/applications.md, as they stand there, lose no order when the node that they use is killed,
# and stop at a wrong password. `make test` runs Python's; the longer runs add Node.js and Go, and also freeze a node.
# test: quick seconds=600
. "$(dirname "$0")/lib.sh"
extract() { # LANGUAGE FILE
    sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/ { /^\`\`\`/!p; }" docs/guide/applications.md >"$T/$2"
    [ -s "$T/$2" ] || die "the page has no program in $1"
}
prepare() { # LANGUAGE: sets `program`
    case $1 in
    python) extract python orders.py && program="/usr/bin/python3 $T/orders.py" ;;
    js)
        extract js orders.js && program="node $T/orders.js"
        cp tests/apps/package*.json "$T"
        (cd "$T" && timeout 200 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts >npm.log 2>&1)
        ;;
    go)
        extract go orders.go && program=$T/orders
        GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$T/go CGO_ENABLED=0 go build -o "$program" "$T/orders.go"
        ;;
    esac || die "cannot prepare the program in $1"
}
orders() { # until there are enough
    n=0
    while [ ! -e "$T/enough" ] && [ $n -lt 5000 ]; do
        n=$((n + 1))
        echo "$language-$n"
        sleep 0.02
    done
    echo $n >"$T/sent"
}
in_use() { tail -n 1 "$T/stored" | sed -n 's/.* via 127\.0\.0\.\([1-3]\):.*/\1/p'; }
has_left() { now=$(in_use) && [ -n "$now" ] && [ "$now" != "$1" ]; }
survives() { # FAULT CURE
    until_ok 30 has_left none || die "$language stores nothing"
    node=$(in_use)
    cluster "$1" "$node" >/dev/null || die "$1 $node"
    until_ok 40 has_left "$node" || die "$language stands still after '$1 $node'"
    cluster "$2" "$node" >/dev/null || die "$2 $node"
}

cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
echo 'a long secret' | kvctl user add shop write default >/dev/null || die "user add"
export STORE_ADDRESSES="127.0.0.9:$P,127.0.0.1:$P,127.0.0.2:$P,127.0.0.3:$P" # nothing listens at the first
for language in $(sized python 'python js go'); do
    [ "$language" != go ] || [ -d /usr/share/gocode/src/github.com/gomodule/redigo ] ||
        { echo "skipped: Go, as Redigo is not installed (tools/deps soak)" && continue; }
    prepare "$language"
    rm -f "$T/enough"
    : >"$T/stored"
    # shellcheck disable=SC2086 # a command
    (orders | STORE_USER=shop STORE_PASSWORD='a long secret' $program) >"$T/stored" 2>"$T/$language.log" &
    running=$!
    started="$started $running"
    survives kill start
    [ "$(sized quick full)" = quick ] || survives pause resume
    : >"$T/enough"
    wait "$running" || die "the program in $language fails"
    expect "$language reads each order back" "$(cat "$T/sent")" "$(grep -c ' paid via ' "$T/stored")"
    expect "the cluster has each order" "$(cat "$T/sent")" "$(kvctl export - -q --prefix "order:$language-" | wc -l)"

    # shellcheck disable=SC2086 # a command
    echo 1 | STORE_USER=shop STORE_PASSWORD=wrong timeout 20 $program 2>"$T/refused.log"
    expect "$language stops at a wrong password" 1 $?
    grep -q 'invalid username-password' "$T/refused.log" || die "$language does not name the cause"
done
