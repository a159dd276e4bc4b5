#!/bin/sh
# The short form of `make demo-cap` shows the difference between CP and AP, and leaves no node behind.
# test: soak
. "$(dirname "$0")/lib.sh"
TMPDIR=$T BUILD=$B tools/demo-cap/main.py --seconds 4 --port "$P" --svg "$T/timeline.svg" >"$T/demo.log" 2>&1 ||
    die "the demo fails"
cat "$T/demo.log"
# Rows: CP, R=W=1, sloppy, default and counter, each with the minority first.
sed -n 's/.*nodes [0-9]*,[0-9,]* *//p' "$T/demo.log" >"$T/rows"
holds() { # WHAT ROW CONDITION
    awk -v row="$2" "NR == row { sent = \$1; served = \$2; refused = \$3; held = \$4; unknown = \$5; stale = \$6
        conflicts = \$7; lost = \$8; ok = $3 } END { exit !ok }" "$T/rows" || die "not shown in row $2: $1"
}
for row in $(seq 10); do
    holds "every request counts" "$row" 'sent > 0 && sent == served + refused + held + unknown'
done
holds "the CP minority serves little" 1 '2 * served < sent && stale + conflicts + lost == 0'
holds "the CP minority refuses" 1 'refused > unknown'
holds "the CP majority serves" 2 'served > 0 && stale + conflicts + lost == 0'
for row in 3 4 5 6; do holds "both sloppy sides serve" $row 'served > 0 && stale > 0 && conflicts > 0'; done
for row in 7 8; do
    holds "a strict side serves the keys it owns" $row 'served > 0 && refused > 0 && stale + conflicts + lost == 0'
done
for row in 9 10; do holds "a counter loses nothing" $row 'conflicts > 0 && lost == 0'; done
for row in 3 5; do
    awk -v row=$row 'NR == row || NR == row + 1 { conflicts = $7; lost += $8 } END { exit 2 * lost < conflicts }' \
        "$T/rows" || die "not shown in row $row: last-write-wins loses writes in conflicts"
done
grep -q '^The CP minority served' "$T/demo.log" || die "what the CP minority serves is not explained"
/usr/bin/python3 -c 'import sys, xml.dom.minidom; xml.dom.minidom.parse(sys.argv[1])' "$T/timeline.svg" || die "the SVG"
redis-cli -p "$P" ping 2>/dev/null && die "a node still runs"
expect "its directory is gone" '' "$(find "$T" -name 'kvd-demo-cap.*')"
