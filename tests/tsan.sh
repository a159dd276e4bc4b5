#!/bin/sh
# Runs tests on programs built with ThreadSanitizer. Fails if one fails or any program reported a race: most of them
# are killed, so what counts is what they wrote. usage: tsan.sh BUILD NAME..
set -u
cd "$(dirname "$0")/.." || exit 1
BUILD=$1
shift
reports=$(realpath "$BUILD")/reports
rm -rf "$reports" && mkdir "$reports" || exit 1
export BUILD SANITIZED=1 RSS_SLACK_MB=1000 TEST_SECONDS=600
export KVD_STORAGE_MAP=4GiB # a map of 1 TiB does not fit between the shadows of every address layout
# rot.sh makes LMDB crash on purpose, and kvd wants to see that itself.
export TSAN_OPTIONS="log_path=$reports/report suppressions=$PWD/tests/tsan.supp history_size=4 handle_segv=0"
LD_PRELOAD=$(realpath "$BUILD")/tsan_openat.so bash tests/run.sh --mode soak "$@" # opens files so that it sees it
status=$?
if cat "$reports"/report.* 2>/dev/null; then
    echo "FAILED: ThreadSanitizer wrote the reports in $reports"
    exit 1
fi
exit $status
