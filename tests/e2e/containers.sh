#!/bin/sh
# The container file and the compose file without a container engine: their commands run in namespaces.
# test: soak no-sanitizer
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_installed.sh
. tests/e2e/lib_machines.sh
in_tree install PREFIX="$T/image" >/dev/null || die "install"
cp tools/package/compose-setup "$T/image/bin/kvd-compose-setup" || die "cp"
export IMAGE_PATH="$T/image/bin:/usr/bin:/bin"
machines_bin=$T/image/bin
machines_make setup kvd1 kvd2 kvd3 single app

enter() { # SERVICE [COMMAND..]: replaces the shell
    script=$(/usr/bin/python3 tests/e2e/containers.py "$T/volumes" "$@") || exit 1
    exec nsenter -t "$(cat "$T/$1.machine")" -n unshare -m sh -c "$script"
}
inside() { (enter "$@"); }
up() { # SERVICE..
    for service in "$@"; do
        : >"$T/$service.log"
        enter "$service" 2>"$T/$service.log" &
        echo $! >"$T/$service.pid"
        started="$started $!"
    done
    for service in "$@"; do until_ok 60 inside "$service" health || die "$service does not become healthy"; done
}
signal() { # SERVICE SIGNAL: to its process 1; returns the exit code
    parent=$(cat "$T/$1.pid")
    kill -"$2" "$(tr -d ' ' <"/proc/$parent/task/$parent/children")" || die "$1 does not run"
    until_ok 30 ended "$parent" || die "$1 ignores SIG$2"
    wait "$parent"
}
shop() { # HOST COMMAND..
    on app redis-cli -p 7400 --user shop --pass secret --no-auth-warning -h "$@"
}
reads() { [ "$(shop "$1" get greeting)" = hello ]; }
admits_only_shop() { # SERVICE
    told "$1 wants a password" NOAUTH "$(on app redis-cli -p 7400 -h "$1" get greeting)"
    echo secret | inside "$1" kvctl user add shop write default >/dev/null || die "user add"
    expect "a write at $1" OK "$(shop "$1" set greeting hello)"
}

inside setup || die "setup"
before=$(cat "$T"/volumes/setup/* | cksum)
inside setup || die "setup, again"
expect "a second setup changes nothing" "$before" "$(cat "$T"/volumes/setup/* | cksum)"
up kvd1 kvd2 kvd3
admits_only_shop kvd1
expect "cluster clients are sent to names" 'kvd1 kvd2 kvd3' \
    "$(shop kvd2 -p 7402 cluster slots | grep -E '^(kvd|[0-9]+\.)' | sort -u | xargs)"
signal kvd1 KILL
until_ok 20 reads kvd3 || die "no read without kvd1"

rm -rf "$T/volumes/data1"
up kvd1
is_rebuilt() {
    inside kvd1 kvctl node show 1 | jq -e '[.groups[].replicas[].role] | length == 6 and all(. == "voter")'
}
until_ok 90 is_rebuilt || die "kvd1 is not rebuilt on an empty volume"
signal kvd2 KILL
until_ok 20 reads kvd1 || die "the rebuilt node does not make a majority"

for service in kvd1 kvd3; do signal $service TERM || die "$service does not stop cleanly"; done
up kvd1 kvd2 kvd3
until_ok 20 reads kvd2 || die "the data is gone after a restart of all nodes"

up single
admits_only_shop single
expect "a single node sends cluster clients to the address that they reached" 10.77.0.5 \
    "$(shop single -p 7402 cluster slots | grep -E '^[0-9]+\.' | sort -u)"
signal single TERM || die "the single node does not stop cleanly"
up single
reads single || die "the single node has lost its data"

for compose in 'docker compose' docker-compose; do
    version=$($compose version --short 2>/dev/null)
    case ${version#v} in '' | 1.* | 2.[0-3].*) continue ;; esac # early versions refuse a project's name
    $compose -f tools/package/compose.yaml config --quiet || die "$compose config"
    echo "ok: $compose config" && exit 0
done
echo "skipped: the check of the compose file, no Docker Compose 2.4 or later here"
