#!/bin/sh
# Import and export: files as people save them, repeated and resumed imports, and round trips in every format.
. "$(dirname "$0")/lib.sh"
"$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>"$T/kvd.log" &
started=$!
ctl() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/d/client.key" "$@"; }
until_ok 20 ctl ready || die "the node does not start"
ok_twice=$(printf '+OK\r\n+OK\r')
flush() { # nc starts much faster than redis-cli
    [ "$(printf 'FLUSHALL\r\nQUIT\r\n' | nc 127.0.0.1 "$P")" = "$ok_twice" ] || die FLUSHALL
}
stored() { ctl export - -q | cut -f 1,2 | LC_ALL=C sort | tr '\t' = | paste -sd ' '; }
says() { grep -qF -- "$1" "$T/err" || die "$file: no '$1' in: $(cat "$T/err")"; }
given() { # NAME PRINTF_FORMAT [ENCODING]: a new file and an empty keyspace
    file=$T/$1
    rm -f "$file.kvprogress"
    # shellcheck disable=SC2059 # the escapes are the point
    printf "$2" | if [ $# = 3 ]; then iconv -f UTF-8 -t "$3"; else cat; fi >"$file"
    flush
}
imports() { # ROWS OPTION..
    rows=$1
    shift
    ctl import "$file" "$@" 2>"$T/err" || die "$file: $(cat "$T/err")"
    expect "${file##*/} $*" "$rows" "$(stored)"
}
refuses() { # MESSAGE OPTION..
    message=$1
    shift
    ctl import "$file" "$@" 2>"$T/err"
    expect "${file##*/} $* is refused" 2 $?
    says "$message"
}

# Encodings and line endings.
given head.tsv 'sku\tprice\na\tx\n' && imports 'a=x sku=price' && says ':1: warning (1 row): looks like a header'
given head.tsv 'Planet\tMoons\nmars\t2\n' && imports 'Planet=Moons mars=2' && says ':1: warning (1 row): looks like a'
given head.tsv 'sku\tprice\tstock\na\t1\t2\n' && refuses 'looks like a header'
given data.tsv 'colour\tblue\nshape\tround\n' && imports 'colour=blue shape=round'
grep -q warning "$T/err" && die "data is taken for a header"
given third.tsv 'a\t1\t500000\n' && imports 'a=1' && says 'third column was taken as a TTL'
given bom.tsv '\357\273\277a\t1\r\n\r\n\t\r\n  \r\nb\t2\t\t' && imports 'a=1 b=2' && says ':3: warning'
given mac.tsv 'a\t1\rb\t2\r' && imports 'a=1 b=2'
given cr-as-data.tsv 'a\t1\r2\n' && imports 'a=1\r2' && says 'carriage return'
for encoding in UTF-16 UTF-16LE UTF-16BE UTF-32; do
    given $encoding.tsv 'café\t1\r\nb\t2\r\n' $encoding && imports 'b=2 café=1'
done
given cut.tsv '\377\376a\0\t\0x\0\n\0b' && refuses ':2: not valid UTF-16LE'
given latin1.tsv 'caf\351\t1\n' && imports 'caf\xe9=1' && says 'not UTF-8'
given latin1.tsv 'caf\351\t1\n' && refuses 'unknown --encoding' --encoding none && imports 'café=1' --encoding latin1
given book.xlsx 'PK\3\4\t\n' && refuses 'save the sheet as CSV'
# A surrogate pair, then a CR LF, across the 64 KiB that are read at a time.
given pair.tsv 'a\t%032764d😀\n' UTF-16 && imports "$(printf 'a=%032764d😀' 0)" >/dev/null
given split.csv 'a,1\r\nb,%065528d\r\nc\r\n' && refuses ':3: too few columns'

# TSV.
given path.tsv 'a\tC:\\temp\n' && imports 'a=C:\temp' && says --no-escapes
imports 'a=C:\\temp' --no-escapes --restart
given header.tsv 'key\tvalue\na\t1\n' && imports 'a=1 key=value' && says --header
given header.tsv 'name\tprice\na\t1\n' && imports 'a=1' --header
given quoted.tsv '"a"\t"x ""y"""\n' && imports '"a"="x ""y"""' && says '--format csv'
flush && imports 'a=x "y"' --format csv --restart
given ages.tsv 'a\tAnna\t34\n' && ctl import "$file" 2>"$T/err"
says '1 rows got a TTL' && says 'under 10 seconds'
imports 'a=Anna' --columns 1,2 --restart
given indented.tsv '\ta\tb\n' && refuses 'begins with a tab'
given quoted.tsv 'a\tb\t"60000"\n' && refuses 'TTL is in quotes'
given pasted.tsv 'a\302\240\t1\n' && ctl import "$file" 2>"$T/err" && says 'no-break spaces'
for file in empty.tsv empty.csv empty.jsonl; do given $file '' && imports '' && says 'has no rows'; done
printf 'incr a\302\2402\n' | ctl txn 2>"$T/err" && die "a no-break space joins two words"
says 'stdin:1: a no-break space'
expect "a transaction with CR line ends" 2 "$(printf '# two\rincr n\rincr n\r' | ctl txn >/dev/null && ctl get n)"
given tabs.csv 'a,b\t1,\\n2\n' && imports 'a,b=1,\n2'

# CSV.
given plain.CSV 'a,1\rb,"x,""y""\r\n\nz"\n,\nc, 3' && imports 'a=1 b=x,"y"\r\n\nz c= 3' && says --no-header
given german.csv 'Value;Key;\n1,5;a;\n' && imports 'a=1,5'
given total.csv 'key\tvalue\na\t1\nTotal\t\n' && imports 'Total= a=1' && says 'empty value'
given hint.csv 'sep=;\na;1,5\n' && imports 'a=1,5'
given both.csv 'a;1,5\n' && refuses --delimiter && imports 'a=1,5' --delimiter ';'
given wide.csv 'Prices,,\nsku,name,price\na,Tea,3\n' && refuses --skip && refuses --columns --skip 1
refuses 'no column "cost"' --skip 1 --columns sku,cost && imports 'a=3' --skip 1 --columns sku,price
given ragged.csv 'a,"1\n2"\nb,1,5\n' && refuses ':3: more columns'
given open.csv 'a,1\nb,"2\nc,3\n' && refuses ':2: a quote in this row is never closed'
given stray.csv 'a,5" disk\n' && refuses 'misplaced quote'
given thousands.csv 'key,value,ttl_ms\na,1,60.000\n' && refuses 'whole ms'
given sum.csv 'key,value\na,1\nGrand Total:,1\n,\n' && imports 'Grand Total:=1 a=1' && says 'looks like a total'
given sum.tsv 'a\t1\nSUMME (EUR)\t1\n' && imports 'SUMME (EUR)=1 a=1' && says ':2: warning (1 row): looks like a total'
given word.tsv 'total\t1\na\t1\nb\t1\nc\t1\n' && imports 'a=1 b=1 c=1 total=1'
grep -q warning "$T/err" && die "a key is taken for a total"
given notes.csv 'No.,key,Notes,value\n1,a,check,x\n' && imports 'a=x' && says ':1: warning (1 row): further columns'
given ttl.csv 'key,value,TTL (s)\na,1,60\n' && refuses 'may hold the expiry'
given twice.csv 'key,value,value\na,1,2\n' && refuses 'a column twice'
for ttl in 1E+08 1e8 1,00E+08 1.0000000000E+08 100000000.0; do
    given science.csv "key;value;ttl_ms\\na;1;$ttl\\n" && imports 'a=1'
    left=$(redis-cli -p "$P" PTTL a)
    [ "$left" -gt 99000000 ] && [ "$left" -le 100000000 ] || die "a TTL of $ttl became $left"
done
for ttl in 1.5E+00 1E-05 1E+19 9.3E+18 E5 1E+ 12E+3 1E+5x; do
    given science.csv "key,value,ttl_ms\\na,1,$ttl\\n" && refuses 'whole ms'
done
given rounded.csv 'key,value,expires_at_ms\na,1,4.1E+12\n' && refuses 'is rounded'

# JSON lines.
given float.JSONL '{"key":"a","value":"1","ttl_ms":600000.0,"note":1}\n' && imports 'a=1' && says ignored
given ttl.jsonl '{"key":"a","value":"1","ttl":5}\n' && refuses 'did you mean "ttl_ms"'
given number.jsonl '{"key":"a","value":42}\n' && refuses '"value" is a number'
given quoted.jsonl '{"key":"a","value":"1","ttl_ms":"60000"}\n' && refuses '"ttl_ms" is in quotes'
given pasted.jsonl '{"key":"a",\302\240"value":"1"}\n' && refuses 'no-break space'
given array.json '[\n{"key":"a","value":"1"}]\n' && refuses 'JSON array'

# The same file again.
given again.tsv 'a\t1\n' && imports 'a=1' && imports 'a=1' && says 'imported 0 rows'
flush && imports 'a=1' && says 'importing it again'
ctl put a 2 >/dev/null && imports 'a=1'
jq -c 'del(.digest, .stamp)' "$file.kvprogress" >"$T/older" && mv "$T/older" "$file.kvprogress"
printf 'b\t2\n' >>"$file" && imports 'a=1 b=2' && says 'imported 1 rows'
given edited.tsv 'pad\t%05000d\nprice\t10\n' && ctl import "$file" -q
sed -i 's/\t10$/\t99/' "$file" && refuses --restart
given mended.tsv 'a\t1\nb\t2\nbad\n' && refuses ':3: ' && refuses ':3: '
sed -i 's/bad/c\t3/' "$file" && imports 'a=1 b=2 c=3' && says 'imported 1 rows'
given sent.tsv 'a\t%08388609d\nb\t1\n' && refuses ':1: '
printf 'a\t1\nb\t22\n' >"$file" && imports 'a=1 b=22'
given unwritable.tsv 'a\t1\n' && mkdir "$file.kvprogress.new" && imports 'a=1' && says 'cannot be resumed'

# Export.
given odd.tsv '\t\t0\n\\xef\\xbb\\xbfk\t\\x00\\xff\n a;,"\t\\r\\n"\\r\\\\ \nlater\t1\t@4000000000000\ngone\t1\t@1\n'
expect "an expired row is left out" '[4,1,1]' "$(ctl import "$file" -o json | jq -c '[.rows, .with_ttl, .expired]')"
all=$(stored)
for format in tsv csv jsonl; do
    file=$T/out.$format
    : >"$file" && chmod 640 "$file"
    ctl export "$file" -q || die "export $format"
    expect "the mode is kept" 640 "$(stat -c %a "$file")"
    flush && imports "$all" >/dev/null
    expect "the expiry time is kept" 4000000000000 "$(redis-cli -p "$P" PEXPIRETIME later)"
done
ctl export "$T/left.tsv" --relative-expiry -q && grep -q '^later	1	[0-9]' "$T/left.tsv" || die "--relative-expiry"
expect "a new file is private" 600 "$(stat -c %a "$T/left.tsv")"
expect "chosen columns" '"1";"later"' "$(ctl export - -q --prefix l --delimiter ';' --columns value,key --no-header)"

# Spreadsheets: no cell begins like a formula, and import restores every byte.
given formulas.tsv "=k\t=1+1\nplus\t+1\nminus\t-1\nat\t@A1\t@4000000000000\nblank\t =1\nwide\t＝1\nplain\ta=1\n"
printf '%s\t%s\n' one "'=1" two "''=1" name "'tis" quote '"' tab '\tx' alone "'" >>"$file"
ctl import "$file" -q || die "import of formulas"
all=$(stored)
for format in csv tsv; do
    ctl export - --format $format 2>"$T/err" >/dev/null || die "export as $format: $(cat "$T/err")"
    says '7 cells begin with'
done
for options in 'sheet.csv' 'sheet.csv --delimiter ;' 'sheet.tsv' 'sheet.csv --no-header --columns key,value'; do
    # shellcheck disable=SC2086 # words
    set -- $options
    file=$T/$1
    shift
    ctl export "$file" --spreadsheet "$@" 2>"$T/err" || die "export $options"
    grep -q warning "$T/err" && die "$options: $(cat "$T/err")"
    grep -E '(^|[,;	])"? *([=+@-]|＝)' "$file" && die "$options: a formula is left"
    if [ "${1:-}" = --no-header ]; then set -- --no-header --spreadsheet; else set --; fi
    flush && imports "$all" --restart "$@"
done
given typed.csv "key,value\na,'=1\n" && imports "a='=1" && says 'use --spreadsheet'
given saved.csv "key;value;ttl_ms;formulas_escaped\r\na;'=1;;\r\n" && imports 'a==1'
ctl export "$T/sheet.jsonl" --spreadsheet 2>"$T/err"
expect "JSON has no formulas" 2 $?

# A key of an AP keyspace is replaced by all its rows, adjacent or not, also by a resumed or repeated import.
values() { ctl --keyspace "$rule" get "$1" -o json | jq -r '.members // .siblings | sort | join(",")'; }
import_ap() { ctl --keyspace "$rule" import "$file" -q; }
given keys.tsv 'team\trdb\n' && ctl import "$file" -q && ctl export "$T/team.rdb" -q || die "an RDB file"
for rule in set siblings; do
    ctl keyspace create $rule --mode ap --conflict $rule --partition hash:1 >/dev/null || die "create $rule"
    for key in team kept; do ctl --keyspace $rule put $key old >/dev/null || die "put"; done
    given ap.tsv 'team\tanna\nother\tx\nteam\tbob\nkept\texpired\t@1\n' && import_ap
    expect "$rule: replaced" 'anna,bob old' "$(values team) $(values kept)"
    printf 'team\tcarl\n' >>"$file" && import_ap
    expect "$rule: resumed" 'anna,bob,carl' "$(values team)"
    given ap.tsv 'team\tanna\n' && import_ap && ctl --keyspace $rule put team junk >/dev/null && import_ap
    expect "$rule: repeated" anna "$(values team)"
    given ap.tsv 'team\tbob\nteam\t%08388609d\n' && refuses ':2: the value is over' --keyspace $rule
    expect "$rule: kept if refused" anna "$(values team)"
    ctl --keyspace $rule import "$T/team.rdb" --db 0 --restart -q || die "import of an RDB file"
    expect "$rule: from an RDB file" rdb "$(values team)"
done

# The clock of kvctl's machine changes no lifetime.
shim=$(realpath "$B/wall_clock.so")
skewed() (export LD_PRELOAD="$shim" WALL_CLOCK_OFFSET="$offset" && ctl "$@")
lives() { expect "$offset: $1 lives half an hour" 30 $((($2 + 30000) / 60000)); }
for offset in -3600 +3600; do
    given ttl.tsv "row\t1\t1800000\nlist\t[\"x\"]\t1800000\tlist\nat\t1\t@$(($(date +%s) + 1800))000\n"
    skewed import "$file" -q && skewed put put 1 --ttl 30m >/dev/null || die "with a clock at $offset"
    skewed export "$T/ttl.rdb" -q && flush && skewed import "$T/ttl.rdb" --restart -q || die "RDB at $offset"
    for key in row list at put; do lives $key "$(redis-cli -p "$P" PTTL $key)"; done
    lives "a key that get shows" "$(skewed get put -o json | jq .ttl_ms)"
    skewed --keyspace siblings put "k$offset" 1 --ttl 30m >/dev/null || die "a sibling"
    lives "a sibling" "$(printf 'SELECT siblings\nPTTL k%s\n' "$offset" | redis-cli -p "$P" | tail -n 1)"
done
