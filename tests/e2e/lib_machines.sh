# Machines for a test: network namespaces on one bridge, each with a name, a home directory $T/NAME, and the addresses
# 10.77.0.I and fd00::I. Source it after lib_namespace.sh and lib.sh, and set machines_bin to the programs' directory.
told() { # WHAT PATTERN ANSWER
    printf '%s\n' "$3" | grep -q -- "$2" || die "$1: says '$3'"
    echo "ok: $1"
}
machines_make() { # NAME..
    echo '127.0.0.1 localhost' >"$T/hosts"
    printf 'passwd: files\ngroup: files\nhosts: files\n' >"$T/nsswitch.conf"
    mount --bind "$T/hosts" /etc/hosts && mount --bind "$T/nsswitch.conf" /etc/nsswitch.conf || die "mount"
    ip link add switch type bridge mcast_snooping 0 2>/dev/null || { echo "skipped: no bridges here" && exit 0; }
    ip link set switch up
    machine_count=0
    for machine in "$@"; do
        machine_count=$((machine_count + 1))
        machine_make "$machine" $machine_count
    done
}
has_own_network() { [ "$(readlink "/proc/$1/ns/net")" != "$(readlink /proc/$$/ns/net)" ]; }
machine_make() { # NAME NUMBER
    mkdir "$T/$1" || die "mkdir"
    unshare -n sleep 900 &
    echo $! >"$T/$1.machine"
    started="$started $!"
    until_ok 10 has_own_network $! || die "no namespace"
    ip link add "$1" type veth peer name eth0 netns $! && ip link set "$1" master switch up || die "veth"
    printf 'link set lo up\naddr add 10.77.0.%s/24 dev eth0\naddr add fd00::%s/64 dev eth0 nodad\nlink set eth0 up\n' \
        "$2" "$2" | nsenter -t $! -n ip -batch - || die "addresses of $1"
    echo "10.77.0.$2 $1" >>"$T/hosts"
}
machine_move() { # NAME NUMBER: other addresses; its name now stands for the IPv6 one
    printf 'addr flush dev eth0 scope global\naddr add 10.77.0.%s/24 dev eth0\naddr add fd00::%s/64 dev eth0 nodad\n' \
        "$2" "$2" | nsenter -t "$(cat "$T/$1.machine")" -n ip -batch - || die "addresses of $1"
    sed "s/.* $1\$/fd00::$2 $1/" "$T/hosts" >"$T/hosts.new" && cat "$T/hosts.new" >"$T/hosts"
}
become() { # NAME COMMAND..: replaces the shell by the command line, run there as user 1000 without capabilities
    cd "$T/$1" || exit 1
    machine_pid=$(cat "$T/$1.machine")
    shift
    bare_env HOME="$PWD" PATH="${machines_bin:?}:/usr/bin:/bin" KVD_COORDINATOR_SETTLE=200ms \
        nsenter -t "$machine_pid" -n unshare --user --map-user=1000 --map-group=1000 sh -c "exec $*"
}
on() { (become "$@"); }
node_start() { # NAME COMMAND..
    : >"$T/$1.log"
    become "$@" 2>"$T/$1.log" &
    echo $! >"$T/$1.pid"
    started="$started $!"
    until_ok 30 grep -q ' serving ' "$T/$1.log" || die "the node on $1 does not start"
}
node_signal() { # NAME SIGNAL
    [ -e "$T/$1.pid" ] || return 0
    kill -"$2" "$(cat "$T/$1.pid")"
    wait "$(cat "$T/$1.pid")" 2>/dev/null
    rm "$T/$1.pid"
}
node_stop() { node_signal "$1" TERM; }
node_kill() { node_signal "$1" KILL; }
