#!/bin/sh
# Libraries with the settings of docs/guide/applications.md go on through a kill, a pause, a cut and a rolling restart.
# `make test` runs redis-py, and `make apps` all of them, with Valkey and three Sentinels as the control.
# LIBRARIES names others (tests/apps/failover/apps.py).
# test: quick seconds=1500
. "$(dirname "$0")/lib.sh"
export TMPDIR="$T" # a Celery worker that is killed leaves a directory there
libraries=redis-py
if ! is_quick; then
    libraries="$libraries celery ioredis bullmq node-redis redis-py-replica ioredis-replica node-redis-replica"
    if php -r "require 'Predis/autoload.php'; new Redis;" >/dev/null 2>&1; then
        libraries="$libraries predis predis-replica phpredis"
    else
        echo "skipped: no Predis and phpredis here"
    fi
    if command -v sidekiq >/dev/null; then libraries="$libraries sidekiq"; else echo "skipped: no Sidekiq here"; fi
    if [ -d /usr/share/gocode/src/gopkg.in/redis.v5 ]; then libraries="$libraries go-redis"; else
        echo "skipped: no go-redis here"
    fi
    cp tests/apps/package*.json "$T"
    (cd "$T" && timeout 200 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts >npm.log 2>&1) || die "npm ci"
fi
libraries=${LIBRARIES:-$libraries}
on_kvd() {
    BUILD=$B /usr/bin/python3 -B tests/apps/failover/run.py "$T" "$P" kvd "$@" || die "an application fails"
    cluster wipe all >/dev/null
}
on_valkey() {
    VALKEY=$valkey sh tests/apps/failover/control.sh "$T" "$P" valkey "$@" || die "an application fails with Valkey"
}
# shellcheck disable=SC2086 # a list
if is_quick; then
    on_kvd $libraries
else
    on_kvd $libraries ioredis-cluster
    on_kvd complete
    if has_valkey; then on_valkey $libraries && on_valkey complete; fi
fi
