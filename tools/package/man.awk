# Turns the help of the program `name` into the body of a man page.
#   usage: NAME ..    and the lines aligned with it: the synopsis
#   "  TERM  text"    an entry of a list; deeper lines continue it
#   "## TITLE"        a section of kvctl's reference
#   anything else     running text

function roff(text,    i, c, out) {
    sub(/^ +/, "", text)
    for (i = 1; i <= length(text); i++) {
        c = substr(text, i, 1)
        out = out (c == "\\" ? "\\e" : c == "-" ? "\\-" : c == "'" ? "\\(aq" : c == "`" ? "\\(ga" : c)
    }
    return out ~ /^\./ ? "\\&" out : out
}
function heading(macro, title) {
    print macro " " roff(title)
    section = title
    state = "heading"
}
function paragraph() {
    if (state != "heading") print ".PP"
    state = "text"
}
function entry(term, text) {
    print ".TP\n\\fB" roff(term) "\\fR"
    if (text != "") print roff(text)
    state = "entry"
}
# Two spaces end a term, and so does a single one after an option's upper-case value.
function entries(line,    part, count, i) {
    sub(/^ +/, "", line)
    if (line !~ /  / && match(line, /^--[a-z-]+ [A-Z,]+ /))
        line = substr(line, 1, RLENGTH) " " substr(line, RLENGTH + 1)
    count = split(line, part, /  +/)
    for (i = 1; i <= count; i += 2) entry(part[i], part[i + 1])
}

NR == 1 && sub(/^usage: /, "       ") { heading(".SH", "SYNOPSIS") }
section == "SYNOPSIS" && /^       / {
    if ($1 != name) print roff($0)
    else if ($0 ~ /[^ ]  /) entries($0)
    else { paragraph(); print "\\fB" roff($0) "\\fR" }
    next
}
section == "SYNOPSIS" || section == "" { heading(".SH", "DESCRIPTION") }
/^ *$/ { if (state != "heading") state = "blank"; next }
/^## / {
    if (!commands++) heading(".SH", "COMMANDS")
    heading(".SS", substr($0, 4))
    in_example = 0
    next
}
commands && /^[^ ]/ {
    if ($0 == "options") next
    in_example = $0 ~ /^examples?$/
    paragraph()
    print in_example ? "Example:" : $1 == name ? "\\fB" roff($0) "\\fR" : roff($0)
    next
}
commands && (in_example || $1 !~ /^-/) { print ".br\n" roff($0); next }
name == "kvd.yaml" && /^[a-z0-9_.]+$/ { entry($0, ""); first = 1; next }
name == "kvd.yaml" && /^ / { print (first ? "" : ".br\n") roff($0); first = 0; next }
/^ +-/ || /^  [^ ]/ { entries($0); next }
/^ / { print roff($0); next }
/^[a-z ]+:$/ { heading(".SS", toupper(substr($0, 1, 1)) substr($0, 2, length($0) - 2)); next }
{
    if (state != "text" || /^(example|exit)[a-z ]*:/ || (/^--/ && sentence_ended)) paragraph()
    print roff($0)
    sentence_ended = /\.$/
}
