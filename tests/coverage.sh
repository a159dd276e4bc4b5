#!/bin/sh
# `make coverage`: runs tests on instrumented programs, and reports what they reach of raft/, storage/ and server/.
# usage: coverage.sh BUILD [ARGUMENTS OF run.sh]   Fails if a test does; the figures are no gate.
set -u
cd "$(dirname "$0")/.." || exit 1
BUILD=${1:?usage: coverage.sh BUILD [ARGUMENTS OF run.sh]}
shift
counts=$(realpath "$BUILD")/counters report=$BUILD/report
rm -rf "$counts" "$report"
mkdir -p "$counts" "$report" || exit 1

# A file for each process: programs that link the same objects in another order would overwrite a shared one.
# The skipped tests compile programs of their own.
BUILD=$BUILD LLVM_PROFILE_FILE="$counts/%p-%m%c.profraw" E2E_SKIP="${E2E_SKIP:-} make_install make_deb arm64" \
    bash tests/run.sh "$@"
status=$?

# A process that is killed as it starts leaves an incomplete file.
llvm-profdata-22 merge -sparse -failure-mode=all -o "$report/all.profdata" "$counts" && rm -r "$counts" || exit 1
llvm_cov() {
    llvm-cov-22 "$@" -instr-profile "$report/all.profdata" "$BUILD/kvd" -object "$BUILD/kvctl" -object "$BUILD/kvlog" \
        raft storage server
}
llvm_cov show -format=text -show-branches=count -output-dir="$report" || exit 1
llvm_cov export -format=lcov >"$report/all.lcov" || exit 1
awk -F '[:,]' -v root="$PWD/" -v unreached="$report/unreached.txt" '
    function percent(hit, all) { return sprintf("%.1f %%", all == 0 ? 100 : 100 * hit / all) }
    BEGIN { printf "" >unreached }
    $1 == "SF" { file = substr($0, 4 + length(root)); folder = file; sub("/.*", "", folder) }
    $1 == "FN" { line[$NF] = $2 }
    $1 == "FNDA" && $2 == 0 && file ~ /\.c$/ { print file ":" line[$NF] ": " $NF >unreached }
    $1 ~ /^(FN|L|BR)[FH]$/ { sum[folder, $1] += $2 }
    END {
        printf "%-10s %10s %10s %10s\n", "", "functions", "lines", "branches"
        for (i = split("server storage raft", folders, " "); i > 0; i--) {
            f = folders[i]
            printf "%-10s %10s %10s %10s\n", f, percent(sum[f, "FNH"], sum[f, "FNF"]),
                percent(sum[f, "LH"], sum[f, "LF"]), percent(sum[f, "BRH"], sum[f, "BRF"])
        }
    }' "$report/all.lcov"
echo "$(wc -l <"$report/unreached.txt") functions were not reached: $report/unreached.txt"
echo "counts for each line and branch: $report/coverage"
exit $status
