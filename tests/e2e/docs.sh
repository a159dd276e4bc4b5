#!/bin/sh
# The manual follows the code: generated pages are current, and links, cited pages and cited invariants exist.
. "$(dirname "$0")/lib.sh"
sources="client raft server storage tools"

sh tools/docs/generate "$B" "$T/reference" || die "cannot generate the reference"
diff -ru docs/reference "$T/reference" || die "docs/reference is out of date; run make docs"

for page in README.md ./*/README.md docs/*.md docs/reference/*.md; do
    for link in $(grep -oE '\]\([^):# ]+[)#]' "$page" | tr -d ']()#'); do
        [ -e "$(dirname "$page")/$link" ] || die "$page links to $link, which does not exist"
    done
done
for page in docs/*.md; do
    grep -qF "($page)" README.md || die "README.md does not link to $page"
done
# shellcheck disable=SC2086 # a list
for page in $(grep -rhoIE '\bdocs/[a-z/-]+\.md' $sources | sort -u); do
    [ -e "$page" ] || die "the code cites $page, which does not exist"
done
# shellcheck disable=SC2086 # a list
for rule in $(grep -rhowE --include='*.[ch]' 'R[1-9][0-9]?' $sources | sort -u); do
    grep -q "^## $rule " docs/invariants.md || die "the code cites $rule, which docs/invariants.md does not define"
done
echo "ok: the manual is current"
