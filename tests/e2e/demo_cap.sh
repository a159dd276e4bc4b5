#!/bin/sh
# The short form of `make demo-cap` shows the difference between CP and AP, and leaves no node behind.
. "$(dirname "$0")/lib.sh"
TMPDIR=$T BUILD=$B tools/demo-cap/main.py --seconds 2 --port "$P" --svg "$T/timeline.svg" >"$T/demo.log" 2>&1 ||
    die "the demo fails"
cat "$T/demo.log"
# Rows: CP, AP and strict, each with the minority first. Columns: served, refused, stale, conflicts, overwritten.
sed -n 's/.*nodes [0-9]*,[0-9,]* *//p' "$T/demo.log" >"$T/rows"
holds() { # WHAT ROW CONDITION
    awk -v row="$2" "NR == row { ok = $3 } END { exit !ok }" "$T/rows" || die "not shown: $1"
}
holds "the CP minority refuses" 1 '$2 > $1 && $3 + $4 + $5 == 0'
holds "the CP majority serves" 2 '$1 > 0 && $3 + $4 + $5 == 0'
for row in 3 4; do holds "both AP sides serve, with conflicts" $row '$1 > 0 && $3 > 0 && $4 > 0'; done
for row in 5 6; do holds "a strict side serves the keys it owns" $row '$1 > 0 && $2 > 0 && $3 + $4 + $5 == 0'; done
expect "each conflict has one loser" "$(awk 'NR == 3 { print $4 }' "$T/rows")" \
    "$(awk '{ n += $5 } END { print n }' "$T/rows")"
/usr/bin/python3 -c 'import sys, xml.dom.minidom; xml.dom.minidom.parse(sys.argv[1])' "$T/timeline.svg" || die "the SVG"
redis-cli -p "$P" ping 2>/dev/null && die "a node still runs"
expect "its directory is gone" '' "$(find "$T" -name 'kvd-demo-cap.*')"
