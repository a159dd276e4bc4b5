#!/bin/sh
# Libraries with the settings of docs/guide/applications.md go on through a kill, a pause, a cut and a rolling restart.
# `make test` runs redis-py, and `make apps` all of them. LIBRARIES names others (tests/apps/failover/apps.py).
# test: quick seconds=900
. "$(dirname "$0")/lib.sh"
export TMPDIR="$T" # a Celery worker that is killed leaves a directory there
libraries=redis-py
if ! is_quick; then
    libraries="$libraries celery ioredis bullmq node-redis ioredis-cluster"
    if command -v sidekiq >/dev/null; then libraries="$libraries sidekiq"; else echo "skipped: no Sidekiq here"; fi
    if [ -d /usr/share/gocode/src/gopkg.in/redis.v5 ]; then libraries="$libraries go-redis"; else
        echo "skipped: no go-redis here"
    fi
    cp tests/apps/package*.json "$T"
    (cd "$T" && timeout 200 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts >npm.log 2>&1) || die "npm ci"
fi
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
# shellcheck disable=SC2086 # a list
BUILD=$B /usr/bin/python3 -B tests/apps/failover/run.py "$T" "$P" ${LIBRARIES:-$libraries} || die "an application fails"
