#!/bin/sh
# The test runner and the parts of CI count passed, failed and skipped tests apart. They run on a tree of three tests.
. "$(dirname "$0")/lib.sh"
mkdir -p "$T/tree/tests/e2e" "$T/tree/tests/unit" "$T/tree/tests/sim" "$T/tree/tools"
cp tests/run.sh tests/parts.sh "$T/tree/tests"
BUILD=$(realpath "$B") && export BUILD
cd "$T/tree" || die "cd"
: >tools/layers.sh
: >tests/sim/seeds.sh
: >tests/sim/searches.sh
echo 'echo fine' >tests/e2e/passes.sh
echo 'echo "skipped: nothing to run it with"' >tests/e2e/skips.sh
echo 'echo "skipped: a part"; exit 1' >tests/e2e/fails.sh
run() { env -u E2E_SKIP bash tests/run.sh "$@" >"$T/out"; }

run passes skips || die "a skipped test fails the run"
expect "a skip is no pass" '1 passed, 0 failed, 1 skipped' "$(tail -n 1 "$T/out")"
run e2e && die "a failure goes unnoticed"
expect "a failure is no skip" '1 passed, 1 failed, 1 skipped' "$(tail -n 1 "$T/out")"

TEST_SEED=1 bash -c '. tests/parts.sh; part tests 60 bash tests/run.sh e2e; part other 60 true; report_parts' >"$T/out"
expect "parts add up" '2 passed, 1 failed, 1 skipped' "$(tail -n 1 "$T/out")"
TEST_SEED=1 bash -c '. tests/parts.sh; part script 60 sh tests/e2e/skips.sh; report_parts' >"$T/out"
expect "a part that skips is no pass" '0 passed, 0 failed, 1 skipped' "$(tail -n 1 "$T/out")"
expect "nor is it called ok" 1 "$(grep -c '^== script: skipped' "$T/out")"
echo 'kill -9 "$(cut -d " " -f 4 /proc/$PPID/stat)"' >kills_subshell.sh # the parent of timeout
TEST_SEED=1 bash -c '. tests/parts.sh; part a 60 true; part b 60 sh kills_subshell.sh; report_parts' >"$T/out"
expect "a part that is killed is no pass" '1 passed, 1 failed, 0 skipped' "$(tail -n 1 "$T/out")"

cat >tests/e2e/daemon.sh <<'TEXT'
daemon=$(setsid /usr/bin/python3 -c 'import os, time
print(os.getpid(), flush=True)
os.close(1)
while time.process_time() < 0.2: pass' &)
while [ -e "/proc/$daemon" ]; do sleep 0.1; done
TEXT
run daemon || die "$(cat "$T/out")"
[ "$(awk '/CPU/ { print $4 }' "$T/out")" -ge 200 ] || die "the CPU time of a daemon is not counted: $(cat "$T/out")"

printf '%s\n' "trap ': >cleaned' TERM" 'sleep 60' >tests/e2e/hangs.sh
(export TEST_SECONDS=2 && run hangs) && die "a hang goes unnoticed"
[ -e cleaned ] || die "a test that hangs in a command cannot clean up"
echo 'mkfifo up; setsid sh -c "echo \$\$ >up; read -r _ <up" & cat up >orphan; kill -9 $$' >tests/e2e/dies.sh
run dies 2>/dev/null
until_ok 10 ended "$(cat orphan)" || { kill "$(cat orphan)"; die "a test that is killed leaves its nodes"; }
echo 'kill 0' >tests/e2e/aborts.sh # as Check does when it is stopped
(export E2E_JOBS=1 && run aborts passes)
expect "a test that signals its process group ends no other" '1 passed, 1 failed, 0 skipped' "$(tail -n 1 "$T/out")"

echo 'int main(int argc, char **argv) { return argv[0][0] + 2147483647 * argc; }' >overflow.c
cc -w -fsanitize=address,undefined overflow.c -o overflow 2>/dev/null || { echo "skipped: no sanitizers"; exit 0; }
echo './overflow 2>/dev/null; true' >tests/e2e/overlooks.sh
unset ASAN_OPTIONS UBSAN_OPTIONS
(export SANITIZED=address && run passes overlooks) && die "a sanitizer's report goes unnoticed"
expect "a report fails its test alone" '1 passed, 1 failed, 0 skipped' "$(tail -n 1 "$T/out")"

TEST_SEED=1 bash -c '. tests/parts.sh; when_idle sh -c "echo said; exit 3"; part a 60 true; idle_part b 60
    report_parts' >"$T/out" && die "a failure in idle time goes unnoticed"
expect "the counts with a part in idle time" "1 passed, 1 failed, 0 skipped" "$(tail -n 1 "$T/out")"
grep -q '^said$' "$T/out" && grep -q 'again: .* exit 3$' "$T/out" || die "$(cat "$T/out")"
