#!/bin/sh
# The manual follows the code: generated pages are current, and links, anchors, cited pages and cited invariants exist.
# The tutorial and the twenty patterns work. The longer runs also follow the README and the applications' guides.
. "$(dirname "$0")/lib.sh"
start_with_partitions 1
sources="client raft server storage tools"

sh tools/docs/generate "$B" "$T/reference" || die "cannot generate the reference"
for page in "$T"/reference/*; do
    diff -u "docs/reference/${page##*/}" "$page" || die "docs/reference is out of date; run make docs"
done
tools/docs/chart.py docs/dev/benchmarks.md | cmp -s - docs/benchmarks.svg ||
    die "the chart is out of date; run make docs"
for command in $(awk -F '`' '/^## / { exit } /^\| `/ { print $2 }' docs/reference/redis-commands.md); do
    grep -qE "^([^#]*[ |])?$command([ |]|\$)" tools/bench/shapes.txt || die "the benchmark has no shape of $command"
done

mkdir "$T/source"
echo 'enum { A_BYTES = 3 << 20, /* B = 1, */ B = A_BYTES / 1024 - 1, C_MS = 90000 };' >"$T/source/a.c"
echo 'enum { C_MS = 2 * 60000 };' >"$T/source/b.c"
limits() { echo "$1" >"$T/template" && tools/docs/limits.py "$T/template" "$T/source" 2>&1; }
expect "limits come from the code" '3 MiB 3,071 2 min' "$(limits '{{A_BYTES}} {{B}} {{b.c:C_MS}}')"
expect "a limit that is gone" "$T/template: D has 0 definitions" "$(limits '{{D}}')"
expect "an ambiguous limit" "$T/template: C_MS has 2 definitions" "$(limits '{{C_MS}}')"

printf '# A `b`, c\n```\n# code\n```\n[1](#a-b-c) [2](#code) [3](gone.md) [4](page.md#a-b-c-1)\n' >"$T/page.md"
expect "dead links are found" '#code gone.md page.md#a-b-c-1' \
    "$(tools/docs/links.py "$T/page.md" 2>&1 | awk -F ': ' '{ print $2 }' | xargs)"
# shellcheck disable=SC2086 # a list
find README.md docs jepsen tests $sources -name '*.md' ! -path '*/node_modules/*' -exec tools/docs/links.py {} + ||
    die "dead links"
ln -s "$PWD/docs" "$T/docs"
sed -n 's/^ *runbook: \(.*\)/[alert](\1)/p' tools/monitoring/alerts.yml >"$T/alerts.md"
[ -s "$T/alerts.md" ] && tools/docs/links.py "$T/alerts.md" || die "an alert names no section of the runbook"
for page in docs/*/*.md; do
    grep -qF "(${page#docs/})" docs/README.md || die "docs/README.md does not link to $page"
done
# shellcheck disable=SC2086 # a list
for page in $(grep -rhoIP '(?<!tools/)\bdocs/[a-z/-]+\.md' $sources | sort -u); do
    [ -e "$page" ] || die "the code cites $page, which does not exist"
done
# shellcheck disable=SC2086 # a list
for rule in $(grep -rhowE --include='*.[ch]' 'R[1-9][0-9]?' $sources | sort -u); do
    grep -q "^## $rule " docs/design/invariants.md || die "the code cites $rule, which invariants.md does not define"
done
grep -qxF "appVersion: \"$("$B/kvd" --version | cut -d ' ' -f 2)\"" tools/chart/Chart.yaml ||
    die "tools/chart/Chart.yaml names another version"
echo "ok: the manual is current"

# The examples run in a folder whose tools/cluster uses this test's directory and ports.
mkdir -p "$T/home/tools" "$T/patterns"
ln -s "$PWD/docs" "$T/home/docs"
bin=$(realpath "$B")
cat >"$T/home/tools/cluster" <<END
#!/bin/sh
[ "\$1" != up ] || set -- "\$@" --base-port $P
BUILD="$bin" exec "$PWD/tools/cluster" "\$@" --dir "$T/c"
END
chmod +x "$T/home/tools/cluster"
at_home() { (cd "$T/home" && PATH=$bin:$PATH KVD_CLUSTER=$T/c/cluster.json no_proxy='*' "$@"); }
with_ports() { sed "s/\b7400\b/$P/g; s/\b7403\b/$((P + 3))/g" "$1"; }

for wrong in 'echo a b\na' 'echo a; echo b\na ...' 'false' 'true # exit code 1' 'cat <<END\na\nEND\nb'; do
    printf '```console\n$ %b\n```\n' "$wrong" | tests/e2e/transcript.py 2>/dev/null && die "a wrong page passes: $wrong"
done
with_ports docs/guide/tutorial.md | at_home "$PWD/tests/e2e/transcript.py" || die "the tutorial"
echo "ok: the tutorial"

# The examples of patterns.md, in order. Every line must succeed, unless its comment gives an exit code.
with_ports docs/guide/patterns.md | awk -v dir="$T/patterns" '
    /^## / { file = dir "/" ($2 + 0) }
    /^```/ { in_example = /sh$/; next }
    !in_example { next }
    { code = match($0, /#.*exit code /) ? substr($0, RSTART + RLENGTH) + 0 : 0
      print $0 "\n[ $? = " code " ] || { echo \"line " NR " did not exit with " code "\"; exit 1; }" >file }'
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pattern() { # NUMBER EXPECTED..: each is a regular expression for a line of the output
    number=$1
    shift
    at_home timeout 100 bash -o pipefail "$T/patterns/$number" </dev/null >"$T/pattern.log" 2>&1 ||
        die "pattern $number"
    for line in "$@"; do grep -qE -- "$line" "$T/pattern.log" || die "pattern $number does not print '$line'"; done
    rm "$T/patterns/$number"
    echo "ok: pattern $number"
}
pattern 1 .
pattern 2 '"anna"'
pattern 3 'order:1.*paid' 'del.*order:1'
pattern 4 THROTTLED
pattern 5 lease
pattern 7 1000
pattern 8 '^200$' '^201$'
expect "the repeated increment counts once" 201 "$(kvctl get visits)"
pattern 9 split
pattern 10 '^kvd_raft' '"ok":true'
pattern 11 '127\.0\.0\.4'
pattern 12 '127\.0\.0\.5.*gateway'
pattern 13 compensated '^0$'
pattern 14 milk eggs
pattern 15 'W=1'
pattern 16 '2 are pruned'
pattern 17 '"id": ?1'
pattern 18 '^data:.*anna'
pattern 19 '^-30$' '^-60$'
pattern 20 '^limit\.queue$'
expect "patterns whose examples were not run" '' "$(ls "$T/patterns")"

# The other guides take several seconds of processor time, so only the longer runs follow them.
! is_quick || exit 0
cluster wipe all >/dev/null || die "the cluster is not removed"

# The guides show redis-cli's replies as a terminal does. They share one cluster, as they do for a reader.
mkdir "$T/terminal"
printf '#!/bin/sh\nexec "%s" --no-raw "$@"\n' "$(command -v redis-cli)" >"$T/terminal/redis-cli"
chmod +x "$T/terminal/redis-cli"
transcript() { # PAGE, whose text is on stdin
    at_home sh -c 'PATH=$1:$PATH exec "$2"' sh "$T/terminal" "$PWD/tests/e2e/transcript.py" || die "$1"
    echo "ok: $1"
}
cluster up --nodes 3 --partitions 8 --base-port "$P" >/dev/null || die "the cluster does not start"
for page in README.md docs/guide/keyspaces.md docs/guide/caches.md docs/guide/consistency.md \
    docs/guide/ap-keyspaces.md docs/guide/applications.md docs/guide/transactions.md docs/guide/scripting.md \
    docs/guide/sagas.md docs/guide/blocking.md docs/guide/feeds.md docs/guide/import-export.md docs/guide/kvctl.md \
    docs/guide/configuration.md docs/guide/fault-injection.md; do
    with_ports "$page" >"$T/page.md"
    transcript "$page" <"$T/page.md"
done

# Merging two servers comes last, because it gives the cluster passwords.
old_server() { # PORT TITLE
    redis-server --bind 127.0.0.1 --port "$1" --save '' --dir "$T" --dbfilename "$1.rdb" --repl-diskless-sync-delay 0 \
        >"$T/redis-$1.log" 2>&1 &
    started="$started $!"
    until_ok 10 redis-cli -p "$1" set title "$2" || die "Redis does not start"
}
if command -v redis-server >/dev/null; then
    old_server $((P + 6)) 'The Shop'
    old_server $((P + 7)) 'The Blog'
    # The page starts a migrator in the background. The timeout ends that process if a later step fails.
    with_ports docs/guide/migration.md | sed "s/shop-redis:6379/127.0.0.1:$((P + 6))/
        s/blog-redis:6379/127.0.0.1:$((P + 7))/; s/^\$ kvctl migrate --from/$ timeout 100 kvctl migrate --from/" \
        >"$T/page.md"
    transcript docs/guide/migration.md <"$T/page.md"
else
    echo "skipped: no redis-server to migrate from"
fi
