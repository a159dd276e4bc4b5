#include "tests/sim/commands/grammar.h"

/* The arguments of every data command. A rule lists forms, separated by ';'. In a form:
 *
 *   a|b      one of the words           <k>        one of the keys
 *   [ .. ]   optional                   <base>     the first key
 *   { .. }   one to four times          <counted>  a number, and so many keys
 *   ( .. )   20 to 80 times             <seq>      the number of the repetition
 *   <name>   a word of that class       <rising>   a number that grows while the family stays
 *
 * A form that begins with '?' is not repeatable. One that begins with '!' is, but only without mistakes.
 * In the words of a class, '' is the empty word, %HH a byte, and a final ^N repeats the word N times. */

/* clang-format off */
#define GRAMMAR_LIBRARY "#!lua%20name=generated%0a" \
    "redis.register_function('push',function(k)return(redis.pcall('rpushx',k[1],1))end)" \
    "redis.register_function{function_name='type_of',flags={'no-writes'}," \
    "callback=function(k)return(redis.call('type',k[1]))end}"
const struct grammar_class grammar_classes[] = {
    {"i", "0 0 1 1 2 3 5 -1 -1 -2 -3 70 100 -100", "9223372036854775807 -9223372036854775808"},
    {"n", "0 1 1 2 3 10 100 -1", "5000 9223372036854775807"},
    {"int", "1 2 3 4 5 6 -7 100", NULL},
    {"m", "a b c d e 1 2 3 -5 10 '' %00 a%00 %ff p^256 p^257 p^300 p^700 pq^300", "q^3000"},
    {"name", "a b c 1 2 <m> <m>", NULL}, /* of a field that the hash probably has */
    {"lifetime", "100000000 200000000 0 -1", "1 1 2"},
    {"pad", "m m m m^60 m^300", NULL},
    {"v", "a a b b c 1 2 7 1.5 9223372036854775807 ''", "v^200 v^3000"},
    {"text", "foobar 10 3.25 -1 '' %ff%f0%00 9223372036854775807 ab^40", "v^3000"},
    {"digest", "d78fda63144c5c84 D78FDA63144C5C84 2d06800538d394c2 0^16", NULL}, /* of foobar, and of '' */
    {"step", "1 1 -1 5 -7 100 9223372036854775807 -9223372036854775808", NULL},
    {"policy", "KEEPREF DELREF DELREF ACKED ACKED", NULL},
    {"offset", "0 1 7 8 100", "4095 20000 160000 4294967296"},
    {"bits", "u1 u8 i5 i16 u63 i64", NULL},
    {"field", "0 3 #1 100", "160000"},
    {"seconds", "100000000 200000000 -1", "1 1 2"},
    {"ms", "100000000000 200000000000 0", "1 5 50 300"},
    {"at", "4102444800 4102444900 1", "1767225610 1767225620"},
    {"at_ms", "4102444800000 4102444900000 1", "1767225605000 1767225615000"},
    {"wait", "0.001 0.01", "0.2"},
    {"version", "0:0 1:1 1:2 1:3", NULL},
    {"score", "0 1 1 2 3 -1 1.5 0.1 1e20 -1e-5 inf -inf +inf", "-0 1e308"},
    {"bound", "-inf -inf +inf +inf 0 1 (1 2 (3 -1 (0 1.5 (inf (-inf -0", NULL},
    {"lex", "- - + + [a (a [c (d [ ( [1 [p (pq [%ff [<long> (<long>", NULL},
    {"long", "p^256 p^257 p^300", NULL},
    {"glob", "* a* ? [a-c] p*", "*[<long>]x"},
    {"sample", "1000 0 -3 2", "-300 60"},
    {"id", "<digit>-0 <digit>-0 <digit>-1 <digit>-1 0 3 5 20", "18446744073709551615-18446744073709551615"},
    {"digit", "1 2 3 4 5 6 7 8", NULL},
    {"next", "<rising>-* <rising>-* <rising>", "*"},
    {"from", "- - - 0 2 (2-0 4-1 (5 +", NULL},
    {"to", "+ + + 9 3 (6-1 5-0 -", NULL},
    {"group", "g1 g1 g1 g1 g2", "g^400"},
    {"who", "c1 c2 c3 c^400", NULL},
    {"idle", "0 0 100000000000", "20"},
    {"weights", "<base>w* <base>h*->n <base>v* <base>h* <base>w*->", NULL},
    {"get", "# <base>v* <base>h*->t <base>h*-> <base>w*->n plain", NULL},
    {"script", "return(1) return(redis.call('type',KEYS[1])) return(redis.call('exists',KEYS[1],KEYS[1]))",
     "error('no') return(redis.call('del',KEYS[1])) redis.call('rpush',KEYS[1],1)error('no')"},
    {"function", "type_of type_of TYPE_OF push absent", NULL},
    {"library", GRAMMAR_LIBRARY, "#!lua%20name=generated%0aerror() #!lua%20name=other%0areturn"},
    {"lon", "13.<digits> 13.<digits> 13.<digits> 14.<digits> -<digits2>.<digits> 179.9<digits> -179.9<digits>",
     "180 -180 0 181"},
    {"lat", "38.<digits> 38.<digits> 38.<digits> 37.<digits> -<digits2>.<digits> 84.<digits>", "85.05112878 0 -86"},
    {"digits", "<digit><digit><digit><digit>", NULL},
    {"digits2", "<digit><digit>", NULL},
    {"place", "a b c d 1 2 3 ''", "p^300"},
    {"reach", "0 1 20 50 100 300 300 3000 9000 30000 100000", "1e-320 1e308 inf"},
    {"unit", "km km km KM mi m ft", NULL},
    {"sketch", "HYLL%01%00%00%00%00%00%00%00%00%00%00%80", NULL}, /* the header of a sparse HyperLogLog */
    {"stale", "%00%00%00%00%00%00%00%00%00%00%00%80", NULL},
    {"registers", "%00^12288 %41%10%04^4096", "%ff^12288 %00^12287"},
    {"zeros", "%00^16384 %00^12288", NULL},
    {"runs", "%7f%ff %7f%fb%83 %80%7f%fe %ff%7f%fb", "'' %7f %7f%fe%ff %7f%ff%7f%ff %7f%ff%80 <text>"},
    {"sha", "0^40", NULL},
    /* Payloads of RESTORE. The wild ones are cut short, empty or inconsistent, and have the right checksum. */
    {"dump_string",
     "%00%02ab%0a%00%7d%ba%c3%96c%2c%e7%15 "
     "%00%c0%07%0a%00t%cd%48%a2%83%ab%ce%92 "
     "%00%c3%05%1e%00a%e0%14%00%0a%00%0c%53%a1%98%e3%38x%aa",
     "%00%05a%0a%00q%54%25%1b%a7%db%4a%d1"},
    {"dump_set",
     "%02%02%01a%01b%0a%00%fed%21%25%eb%03%3d%0d "
     "%0b%0c%02%00%00%00%02%00%00%00%01%00%03%00%0a%00i%1a%41%3d%57%83%c1%a2",
     "%02%02%01a%01a%0a%00%57%bev%2f%c2%d6%52%3a "
     "%02%00%0a%00%3a%ce%39%00%9b%89%39%e8"},
    {"dump_hash",
     "%10%12%12%00%00%00%04%00%81b%02%01%01%81a%02%81c%02%ff%0a%00l%81%45%edt%29%ef%36",
     "%04%02%01a%01b%01a%01c%0a%00%fa%e3%15%aa%27%16%a2%2d"},
    {"dump_timed", /* hashes with field deadlines: Valkey's, then one that is soon due and Redis's */
     "%16%02%01%61%01%62%00%d8%c3%2c%bb%03%00%00%01%63%01%64%ff%ff%ff%ff%ff%ff%ff%ff%50%00%98%35%5d%f3%b4%0e%66%52",
     "%16%02%01%61%01%62%2c%a9%da%76%9b%01%00%00%01%63%01%64%01%00%00%00%00%00%00%00%50%00%29%37%13%50%95%0b%ac%c1 "
     "%18%00%d8%c3%2c%bb%03%00%00%02%01%01%61%01%62%00%01%63%01%64%0c%00%48%9a%52%a7%e5%be%9c%2b"},
    {"dump_list",
     "%12%01%02%0f%0f%00%00%00%03%00%81a%02%07%01%81a%02%ff%0a%00%2a%bd%2b%57%0b%a0%58%d3",
     "%01%00%0a%00%5b%f8%25%ccl%17%43%56"},
    {"dump_zset",
     "%11%14%14%00%00%00%04%00%81a%02%01%01%81b%02%83%31%2e%35%04%ff%0a%00%c2%7ci%81%dd%a2%22p",
     "%05%01%01a%00%00%00%00%00%00%f8%7f%0a%00%f0%f9%29%a9%06%54%59%27 "
     "%11%11%11%00%00%00%04%00%81a%02%01%01%81a%02%02%01%ff%0a%00%ac%37%f5%01%82%34t%f2"},
    {"dump_stream",
     "%13%01%10%00%00%00%00%00%00%00%01%00%00%00%00%00%00%00%00%28%28%00%00%00%0f%00%02%01%00%01%01%01%81f%02%00"
     "%01%02%01%00%01%00%01%81a%02%04%01%02%01%01%01%00%01%81b%02%04%01%ff%02%02%00%01%00%00%00%02%01%02g%31%01%00"
     "%01%01%00%00%00%00%00%00%00%01%00%00%00%00%00%00%00%00%00h%e5%cf%8b%01%00%00%01%01%02c%31%00h%e5%cf%8b%01%00"
     "%00%01%00%00%00%00%00%00%00%01%00%00%00%00%00%00%00%00%0a%00%b4%ed%0ey%f1%3c%dct",
     "%13%01%10%00%00%00%00%00%00%00%01%00%00%00%00%00%00%00%00%28%28%00%00%00%0f%00%02%01%00%01%01%01%81f%02%00"
     "%01%02%01%00%01%00%01%81a%02%04%01%02%01%00%01%00%01%81b%02%04%01%ff%02%02%00%01%00%00%00%02%01%02g%31%01%00"
     "%01%01%00%00%00%00%00%00%00%01%00%00%00%00%00%00%00%00%00h%e5%cf%8b%01%00%00%01%01%02c%31%00h%e5%cf%8b%01%00"
     "%00%01%00%00%00%00%00%00%00%01%00%00%00%00%00%00%00%00%0a%00%cft%c9%b2%0a%81%d8%7f "
     "%13%01%10%00%00%00%00%00%00%00%01%00%00%00%00%00%00%00%00%28%28%00%00%00%0f%00%02%01%00%01%01%01%81f%02%00"
     "%01%02%01%00%01%00%01%81a%02%04%01%02%01%01%01%00%01%81b%02%04%01%ff%02%02%00%01%00%00%00%02%01%02g%31%01%00"
     "%01%01%00%00%00%00%00%00%00%01%00%00%00%00%00%00%00%00%00h%e5%cf%8b%01%00%00%01%01%02c%31%00h%e5%cf%8b%01%00"
     "%00%01%00%00%00%00%00%00%00%02%00%00%00%00%00%00%00%00%0a%00%1e%9a%a3%03%12%53f%17"},
    {"bad", "x '' 1.5 -1 0 nan 99999999999999999999 -9223372036854775808 9223372036854775807 ( LIMIT COUNT <base>s",
     "<k> <m>"},
    {NULL, NULL, NULL}};

#define RULE(op, family, weight, forms) {KV_OP_##op, GRAMMAR_##family, weight, forms, false}
#define RULE_8(op, family, weight, forms) {KV_OP_##op, GRAMMAR_##family, weight, forms, true}
#define COMBINE "2 <k> <k> [WEIGHTS <int> <int>] [AGGREGATE SUM|MIN|MAX]"
#define COMBINE_INTO "<k> <counted>; <k> 3 <k> <k> <k> [WEIGHTS 1 2 0.5] [AGGREGATE SUM|MIN|MAX]"
#define SORT_BY "!<k> BY <weights> [LIMIT <i> <n>] [DESC] {GET <get>}; " \
                "!<k> BY <base>v*|<base>h*->t ALPHA [DESC] [GET <base>v*]"
#define RESTORING(payload) "!<k> 0 " payload " [REPLACE] [IDLETIME 5]; !<k> <ms> " payload " REPLACE [FREQ 5]; " \
                           "!<k> <at_ms> " payload " ABSTTL [REPLACE]; ?<k> 0 " payload " REPLACE"
#define GEO_PICK " [ASC|DESC] [COUNT <n> [ANY]]"
#define NAMING(start) start " FIELDS 2 <name> <name>"
#define GEO_WITH GEO_PICK " [WITHDIST] [WITHHASH] [WITHCOORD]"
#define GEO_CIRCLE "FROMLONLAT <lon> <lat> BYRADIUS <reach> <unit>"
#define GEO_BOX "FROMMEMBER <place> BYBOX <reach> <reach> <unit>"

const struct grammar_rule grammar_rules[] = {
    RULE(DEL, ANY, 4, "<k>; {<k>}"),
    RULE(UNLINK, ANY, 1, "{<k>}"),
    RULE(EXISTS, ANY, 1, "{<k>}"),
    RULE(TOUCH, ANY, 1, "{<k>}"),
    RULE(TYPE, ANY, 1, "<k>"),
    RULE(RENAME, ANY, 3, "<k> <k>"),
    RULE(RENAMENX, ANY, 1, "<k> <k>"),
    RULE(COPY, ANY, 4, "<k> <k> [REPLACE]"),
    RULE(DUMP, ANY, 2, "<k>"),
    RULE(RESTORE, STRING, 1, RESTORING("<dump_string>")),
    RULE(RESTORE, SET, 1, RESTORING("<dump_set>")),
    RULE(RESTORE, HASH, 1, RESTORING("<dump_hash>")),
    RULE(RESTORE, LIST, 1, RESTORING("<dump_list>")),
    RULE(RESTORE, ZSET, 1, RESTORING("<dump_zset>")),
    RULE(RESTORE, STREAM, 1, RESTORING("<dump_stream>")),
    RULE(EXPIRE, ANY, 2, "<k> <seconds> [NX|XX]; ?<k> <seconds> GT|LT"),
    RULE(PEXPIRE, ANY, 4, "<k> <ms> [NX|XX]; ?<k> <ms> GT|LT; ?<k> 1|5|50|300"),
    RULE(EXPIREAT, ANY, 1, "<k> <at> [NX|XX|GT|LT]"),
    RULE(PEXPIREAT, ANY, 1, "<k> <at_ms> [NX|XX|GT|LT]"),
    RULE(PERSIST, ANY, 1, "<k>"),
    RULE(TTL, ANY, 1, "<k>"),
    RULE(PTTL, ANY, 1, "<k>"),
    RULE(EXPIRETIME, ANY, 1, "<k>"),
    RULE(PEXPIRETIME, ANY, 1, "<k>"),
    RULE(OBJECT, ANY, 1, "?ENCODING|REFCOUNT|IDLETIME|FREQ <k>"),
    RULE(SET, ANY, 1, "<k> v NX|XX|GET"),
    RULE(GET, ANY, 1, "<k>"),
    RULE(MGET, ANY, 1, "{<k>}"),
    RULE(MSET, ANY, 1, "<k> v"),
    RULE(APPEND, ANY, 1, "<k> v"),
    RULE(BITOP, ANY, 1, "!OR <k> <k>"), /* two sources can make a corrupt HyperLogLog that only kvd refuses */
    RULE(SCAN, ANY, 1, "?0 [MATCH <glob>] [COUNT <n>] [TYPE zset|string]"),
    RULE(KEYS, ANY, 1, "?<glob>"),
    RULE(DBSIZE, ANY, 1, "?"),
    RULE(RANDOMKEY, ANY, 1, "?"),
    RULE(FLUSHDB, ANY, 1, "?[SYNC|ASYNC]"),
    RULE(FLUSHALL, ANY, 1, "?[SYNC|ASYNC]"),
    RULE(EVAL, ANY, 1, "!<script> <counted> [<v>]; ?<script> 0"),
    RULE(EVAL_RO, ANY, 1, "!<script> <counted>"),
    RULE(EVALSHA, ANY, 1, "!<sha> <counted>"),
    RULE(EVALSHA_RO, ANY, 1, "!<sha> <counted>"),
    RULE(SCRIPT, ANY, 1, "?LOAD <script>; ?EXISTS {<sha>}"),
    RULE(FCALL, ANY, 1, "!<function> <counted> [<v>]; ?<function> 0"),
    RULE(FCALL_RO, ANY, 1, "!<function> <counted>"),
    RULE(FUNCTION, ANY, 1, "?LOAD [REPLACE] <library>; ?LIST [WITHCODE]; ?STATS|DUMP; ?DELETE generated"),
    RULE(KVGET, ANY, 1, "?<k>"),
    RULE(KVPUT, ANY, 1, "?<k> <text> 0|<at_ms> [NX]; ?<k> <text> +<ms> [NX]"),
    RULE(KVCAS, ANY, 1, "?<k> <text> VERSION <version>; ?<k> <text> OLD <text>"),
    RULE(KVDEL, ANY, 1, "?<k> [<version>]"),
    RULE(KVINCR, ANY, 1, "?<k> <i>"),
    RULE(KVUSAGE, ANY, 1, "?<k>"),
    RULE(KVEXPIRE, ANY, 1, "?{<k>}"),
    RULE(KVRANKSTEP, ZSET, 1, "?<k>"),

    RULE(GET, STRING, 2, "<k>"),
    RULE(SET, STRING, 5, "<k> <text> [NX|XX] [GET] [KEEPTTL]; <k> <text> [NX|XX] EX <seconds>; <k> <text> PX <ms>; "
                         "<k> <text> EXAT <at>; <k> <text> [GET] PXAT <at_ms>"),
    RULE(SET, STRING, 2, "<k> <text> IFEQ <text> [GET] [KEEPTTL]; <k> <text> EX <seconds> IFEQ <text>"),
    RULE(DELIFEQ, STRING, 1, "<k> <text>"),
    /* With GET and a digest of the wrong length, Redis sends two replies. */
    RULE_8(SET, STRING, 2, "<k> <text> IFNE <text> [GET] [KEEPTTL]; <k> <text> IFDEQ|IFDNE <digest>|abc [PX <ms>]; "
                           "!<k> <text> GET IFDEQ|IFDNE <digest>"),
    RULE_8(DELEX, STRING, 2, "<k>; <k> IFEQ|IFNE <text>; <k> IFDEQ|IFDNE <digest>|abc"),
    RULE_8(DIGEST, STRING, 1, "<k>"),
    RULE_8(INCREX, STRING, 4, "<k> [BYINT <step>] [LBOUND <step>] [UBOUND <step>] [SATURATE] [PERSIST]; "
                              "<k> [LBOUND <score>] [SATURATE] BYFLOAT <score> [UBOUND <score>] [PXAT <at_ms>]; "
                              "<k> [ENX] EX <seconds> [UBOUND <i>]; <k> PX <ms> [ENX]; <k> EXAT <at> [ENX]"),
    RULE(SETNX, STRING, 1, "<k> <text>"),
    RULE(SETEX, STRING, 1, "!<k> <seconds> <text>"),
    RULE(PSETEX, STRING, 1, "!<k> <ms> <text>"),
    RULE(GETSET, STRING, 1, "<k> <text>"),
    RULE(GETDEL, STRING, 1, "<k>"),
    RULE(GETEX, STRING, 1, "<k> [PERSIST]; <k> EX <seconds>; <k> PX <ms>; <k> EXAT <at>; <k> PXAT <at_ms>"),
    RULE(MGET, STRING, 1, "{<k>}; (<k>)"),
    RULE(MSET, STRING, 1, "{<k> <text>}"),
    RULE(MSETNX, STRING, 1, "{<k> <text>}"),
    RULE(MSETEX, STRING, 2, "1 <k> <text> [NX|XX] [KEEPTTL]; 2 <k> <text> <k> <text> [NX|XX] EX <seconds>; "
                            "!3 <k> <text> <k> <text> <k> <text> PXAT <at_ms> [XX]"),
    RULE(APPEND, STRING, 1, "<k> <text>"),
    RULE(STRLEN, STRING, 1, "<k>"),
    RULE(GETRANGE, STRING, 1, "<k> <i> <i>"),
    RULE(SUBSTR, STRING, 1, "<k> <i> <i>"),
    RULE(SETRANGE, STRING, 1, "<k> <offset> <text>"),
    RULE(INCR, STRING, 1, "<k>"),
    RULE(DECR, STRING, 1, "<k>"),
    RULE(INCRBY, STRING, 1, "<k> <i>"),
    RULE(DECRBY, STRING, 1, "<k> <i>"),
    RULE(INCRBYFLOAT, STRING, 1, "<k> <score>"),
    RULE(SETBIT, STRING, 2, "<k> <offset> 0|1"),
    RULE(GETBIT, STRING, 1, "<k> <offset>"),
    RULE(BITCOUNT, STRING, 1, "<k> [<i> [<i> [BIT|BYTE]]]"),
    RULE(BITPOS, STRING, 1, "<k> 0|1 [<i> [<i> [BIT|BYTE]]]"),
    RULE(BITOP, STRING, 1, "AND|OR|XOR <k> {<k>}; NOT <k> <k>"),
    RULE_8(BITOP, STRING, 2, "DIFF|DIFF1|ANDOR|ONE <k> {<k>}"),
    /* A mistake may SET the lowest integer, which Valkey saturates to the highest value of a signed field. */
    RULE(BITFIELD, STRING, 2, "<k> {[OVERFLOW WRAP|FAIL] SET|INCRBY <bits> <field> <i>} [GET <bits> <field>];"
         "!<k> {[OVERFLOW WRAP|SAT|SAT|FAIL] SET|INCRBY <bits> <field> <i>} [GET <bits> <field>]"),
    RULE(BITFIELD_RO, STRING, 1, "<k> {GET <bits> <field>}"),
    RULE(LCS, STRING, 1, "<k> <k> [LEN]; <k> <k> IDX [MINMATCHLEN <n>] [WITHMATCHLEN]"),

    RULE(SADD, SET, 8, "<k> {<m>}; <k> {<m>}; <k> {<int>}; <k> (<seq>); <k> (<seq><pad>)"),
    RULE(SREM, SET, 2, "<k> {<m>}; <k> (<seq>)"),
    RULE(SMEMBERS, SET, 2, "<k>"),
    RULE(SISMEMBER, SET, 1, "<k> <m>"),
    RULE(SMISMEMBER, SET, 1, "<k> {<m>}"),
    RULE(SCARD, SET, 1, "<k>"),
    RULE(SMOVE, SET, 2, "<k> <k> <m>"),
    RULE(SPOP, SET, 2, "!<k> 0|1000|-1|x; ?<k> [<n>]"),
    RULE(SRANDMEMBER, SET, 1, "<k> [<sample>]"),
    RULE(SSCAN, SET, 1, "!<k> 0 [MATCH <glob>] COUNT 1000|1000|0; ?<k> 0|2147483648 [COUNT <n>]"),
    RULE(SINTER, SET, 1, "{<k>}"),
    RULE(SUNION, SET, 1, "{<k>}"),
    RULE(SDIFF, SET, 1, "{<k>}"),
    RULE(SINTERSTORE, SET, 1, "<k> {<k>}"),
    RULE(SUNIONSTORE, SET, 1, "<k> {<k>}"),
    RULE(SDIFFSTORE, SET, 1, "<k> {<k>}"),
    RULE(SINTERCARD, SET, 1, "<counted> [LIMIT <n>]"),
    RULE(SORT, SET, 1, "!<k> ALPHA [DESC] STORE <base>o; !<k> BY none STORE <base>o"),
    RULE(LRANGE, SET, 1, "<base>o 0 -1"),

    RULE(HSET, HASH, 6, "<k> {<m> <v>}; <k> {<m> <v>}; <k> {<int> <v>}; <k> (<seq> <pad>)"),
    RULE(HMSET, HASH, 1, "<k> {<m> <v>}"),
    RULE(HSETNX, HASH, 1, "<k> <m> <v>"),
    RULE(HGET, HASH, 1, "<k> <m>"),
    RULE(HMGET, HASH, 1, "<k> {<m>}"),
    RULE(HDEL, HASH, 2, "<k> {<m>}; <k> (<seq>)"),
    RULE(HLEN, HASH, 1, "<k>"),
    RULE(HSTRLEN, HASH, 1, "<k> <m>"),
    RULE(HEXISTS, HASH, 1, "<k> <m>"),
    RULE(HKEYS, HASH, 1, "<k>"),
    RULE(HVALS, HASH, 1, "<k>"),
    RULE(HGETALL, HASH, 1, "<k>"),
    RULE(HINCRBY, HASH, 1, "<k> <m> <i>"),
    RULE(HINCRBYFLOAT, HASH, 1, "<k> <m> <score>"),
    RULE(HRANDFIELD, HASH, 1, "<k> [<sample> [WITHVALUES]]"),
    RULE(HEXPIRE, HASH, 1, NAMING("<k> <lifetime> [NX|XX]") "; ?<k> <lifetime> GT|LT FIELDS 1 <name>"),
    RULE(HPEXPIRE, HASH, 2, NAMING("<k> <ms> [NX|XX]") "; ?<k> 1|5|50|300 [GT|LT] FIELDS 3 <name> <name> <name>"),
    RULE(HEXPIREAT, HASH, 1, NAMING("<k> <at> [NX|XX|GT|LT]")),
    RULE(HPEXPIREAT, HASH, 2, NAMING("<k> <at_ms> [NX|XX|GT|LT]")),
    RULE(HPERSIST, HASH, 1, NAMING("<k>")),
    RULE(HTTL, HASH, 1, NAMING("<k>")),
    RULE(HPTTL, HASH, 1, NAMING("<k>")),
    RULE(HEXPIRETIME, HASH, 1, NAMING("<k>")),
    RULE(HPEXPIRETIME, HASH, 1, NAMING("<k>")),
    RULE(HGETDEL, HASH, 1, NAMING("<k>")),
    RULE(HGETEX, HASH, 1, NAMING("<k> [PERSIST]") "; " NAMING("<k> PXAT <at_ms>") "; <k> PX <ms> FIELDS 1 <name>"),
    RULE(HSETEX, HASH, 3, "<k> [NX|XX] [FNX|FXX] [KEEPTTL] FIELDS 2 <name> <v> <name> <v>; "
         "<k> PXAT <at_ms> [FNX|FXX] FIELDS 2 <name> <v> <name> <v>; <k> EX <lifetime> FIELDS 1 <name> <v>; "
         "?<k> PX 1|5|50|300 FIELDS 3 <name> <v> <name> <v> <name> <v>"),
    RULE(RESTORE, HASH, 1, "<k> 0 <dump_timed> [REPLACE]"),
    RULE(HSCAN, HASH, 1, "?<k> 0 WITHDEADLINES|DEADLINES [COUNT <n>]"),
    RULE(HSCAN, HASH, 1, "!<k> 0 [MATCH <glob>] COUNT 1000; ?<k> 0|2147483648 [COUNT <n>]"),
    RULE(HSCAN, HASH, 1, "!<k> 0 NOVALUES [MATCH <glob>] COUNT 1000"),

    RULE(LPUSH, LIST, 3, "<k> {<v>}; <k> {<v> <int>}; <k> (<pad>)"),
    RULE(RPUSH, LIST, 5, "<k> {<v>}; <k> {<v> <int>}; <k> {<int>}; <k> (<v>)"),
    RULE(LPUSHX, LIST, 1, "<k> {<m>}"),
    RULE(RPUSHX, LIST, 1, "<k> {<m>}"),
    RULE(LPOP, LIST, 1, "<k> [<n>]"),
    RULE(RPOP, LIST, 1, "<k> [<n>]"),
    RULE(LLEN, LIST, 1, "<k>"),
    RULE(LINDEX, LIST, 1, "<k> <i>"),
    RULE(LSET, LIST, 1, "<k> <i> <v>"),
    RULE(LRANGE, LIST, 3, "<k> <i> <i>; <k> 0 -1"),
    RULE(LTRIM, LIST, 1, "<k> <i> <i>"),
    RULE(LINSERT, LIST, 2, "<k> BEFORE|AFTER <v> <m>"),
    RULE(LREM, LIST, 2, "<k> <i> <v>"),
    RULE(LPOS, LIST, 1, "<k> <v> [RANK <i>] [COUNT <n>] [MAXLEN <n>]"),
    RULE(LMOVE, LIST, 1, "<k> <k> LEFT|RIGHT LEFT|RIGHT"),
    RULE(RPOPLPUSH, LIST, 1, "<k> <k>"),
    RULE(LMPOP, LIST, 1, "<counted> LEFT|RIGHT [COUNT <n>]"),
    RULE(BLPOP, LIST, 1, "!{<k>} <wait>"),
    RULE(BRPOP, LIST, 1, "!{<k>} <wait>"),
    RULE(BLMOVE, LIST, 1, "!<k> <k> LEFT|RIGHT LEFT|RIGHT <wait>"),
    RULE(BRPOPLPUSH, LIST, 1, "!<k> <k> <wait>"),
    RULE(BLMPOP, LIST, 1, "!<wait> <counted> LEFT|RIGHT [COUNT <n>]"),
    /* The empty element sorts as 0, as in Redis. Valkey refuses it. */
    RULE(SORT, LIST, 1, "!<k> BY none [LIMIT <i> <i>] [DESC] [GET #] [STORE <k>]; ?<k> [LIMIT <i> <i>] [STORE <k>]"),
    RULE(SORT_RO, LIST, 1, "!<k> BY none [LIMIT <i> <i>] [DESC] [GET #]; ?<k> [LIMIT <i> <i>] [DESC]"),

    RULE(ZADD, ZSET, 12, "<k> {<score> <m>}; <k> {<score> <int>}; <k> [NX|XX] [GT|LT] [CH] {<score> <m>}; "
                         "<k> [NX|XX|GT|LT] INCR <score> <m>; <k> (<score> <seq>); <k> (<seq> <seq><pad>)"),
    RULE(ZINCRBY, ZSET, 1, "<k> <score> <m>"),
    RULE(ZREM, ZSET, 1, "<k> {<m>}; <k> (<seq>)"),
    RULE(ZCARD, ZSET, 1, "<k>"),
    RULE(ZSCORE, ZSET, 1, "<k> <m>"),
    RULE(ZMSCORE, ZSET, 1, "<k> {<m>}"),
    RULE(ZRANK, ZSET, 1, "<k> <m>; <k> <m> WITHSCORE"),
    RULE(ZREVRANK, ZSET, 1, "<k> <m>; <k> <m> WITHSCORE"),
    RULE(ZCOUNT, ZSET, 1, "<k> <bound> <bound>"),
    RULE(ZRANGE, ZSET, 3, "<k> 0 -1 WITHSCORES; <k> <i> <i> [REV] [WITHSCORES]; "
                          "<k> <bound> <bound> BYSCORE [REV] [LIMIT <n> <n>] [WITHSCORES]"),
    RULE(ZREVRANGE, ZSET, 1, "<k> <i> <i> [WITHSCORES]"),
    RULE(ZRANGEBYSCORE, ZSET, 1, "<k> <bound> <bound> [WITHSCORES] [LIMIT <n> <n>]"),
    RULE(ZREVRANGEBYSCORE, ZSET, 1, "<k> <bound> <bound> [WITHSCORES] [LIMIT <n> <n>]"),
    RULE(ZRANGESTORE, ZSET, 1, "<k> <k> <i> <i> [REV]; <k> <k> <bound> <bound> BYSCORE"),
    RULE(ZREMRANGEBYRANK, ZSET, 1, "<k> <i> <i>"),
    RULE(ZREMRANGEBYSCORE, ZSET, 1, "<k> <bound> <bound>"),
    RULE(ZPOPMIN, ZSET, 2, "<k> [<n>]; <k> 100"),
    RULE(ZPOPMAX, ZSET, 1, "<k> [<n>]"),
    RULE(ZMPOP, ZSET, 1, "<counted> MIN|MAX [COUNT <n>]"),
    RULE(BZPOPMIN, ZSET, 2, "!{<k>} <wait>"),
    RULE(BZPOPMAX, ZSET, 2, "!{<k>} <wait>"),
    RULE(BZMPOP, ZSET, 1, "!<wait> <counted> MIN|MAX [COUNT <n>]"),
    RULE(ZRANDMEMBER, ZSET, 1, "<k> [<sample> [WITHSCORES]]"),
    RULE(ZSCAN, ZSET, 1, "!<k> 0 [MATCH <glob>] COUNT 1000 [NOSCORES]; ?<k> 0|2147483648 [COUNT <n>]"),
    RULE(ZUNION, ZSET, 1, COMBINE " [WITHSCORES]"),
    RULE(ZINTER, ZSET, 1, COMBINE " [WITHSCORES]"),
    RULE(ZDIFF, ZSET, 1, "<counted> [WITHSCORES]"),
    RULE(ZINTERCARD, ZSET, 1, "<counted> [LIMIT <n>]"),
    RULE(ZUNIONSTORE, ZSET, 1, COMBINE_INTO),
    RULE(ZINTERSTORE, ZSET, 1, COMBINE_INTO),
    RULE(ZDIFFSTORE, ZSET, 1, "<k> <counted>"),
    RULE(SADD, ZSET, 1, "!<k> a b 1"),
    RULE(SORT, ZSET, 1, "?<k>"),

    RULE(ZADD, LEX, 4, "!<k> {0 <m>}; !<k> {0 <m>}; !<k> (0 <long><seq>)"),
    RULE(ZREM, LEX, 1, "<k> <m>"),
    RULE(ZLEXCOUNT, LEX, 1, "<k> <lex> <lex>"),
    RULE(ZRANGEBYLEX, LEX, 1, "<k> <lex> <lex> [LIMIT <n> <n>]"),
    RULE(ZREVRANGEBYLEX, LEX, 1, "<k> <lex> <lex> [LIMIT <n> <n>]"),
    RULE(ZRANGE, LEX, 1, "<k> <lex> <lex> BYLEX [REV]"),
    RULE(ZRANGESTORE, LEX, 1, "<k> <k> <lex> <lex> BYLEX"),
    RULE(ZREMRANGEBYLEX, LEX, 1, "<k> <lex> <lex>"),
    RULE(ZRANK, LEX, 1, "<k> <m>"),
    RULE(ZPOPMAX, LEX, 1, "<k>"),
    RULE(BZPOPMIN, LEX, 1, "!<k> <wait>"),

    RULE(XADD, STREAM, 12, "<k> <next> {<v> <v>}; <k> <next> <m> <v>; <k> <next> f v; <k> <next> f v; <k> <id> f v; "
                           "<k> [NOMKSTREAM] MAXLEN [=] 0|3|9|9 <next> f v; <k> MINID <id> <next> f v; "
                           "?<k> MAXLEN ~ <n> [LIMIT <n>] <next> (<seq> <pad>)"),
    RULE(XLEN, STREAM, 1, "<k>"),
    RULE(XRANGE, STREAM, 1, "<k> <from> <to> [COUNT <n>]"),
    RULE(XREVRANGE, STREAM, 1, "<k> <to> <from> [COUNT <n>]"),
    RULE(XDEL, STREAM, 1, "<k> {<id>}"),
    RULE(XTRIM, STREAM, 1, "<k> MAXLEN|MINID [=] <int>"),
    RULE_8(XADD, STREAM, 2, "<k> <policy> MAXLEN 0|3|9|9 <next> f <m>; <k> MINID <id> <policy> <next> f v; "
                            "?<k> <policy> MAXLEN ~ <n> [LIMIT <n>] <next> f v"),
    RULE_8(XTRIM, STREAM, 2, "<k> MAXLEN|MINID [=] <int> <policy>"),
    RULE_8(XDELEX, STREAM, 2, "<k> [<policy>] IDS 3 <id> <id> <id>; <k> IDS 1 <id> [<policy>]"),
    RULE_8(XACKDEL, STREAM, 2, "<k> <group> [<policy>] IDS 4 <id> <id> <id> <id>; <k> g1 IDS 1 <id> [<policy>]"),
    RULE_8(XNACK, STREAM, 3, "<k> <group> SILENT|FAIL|FATAL IDS 3 <id> <id> <id> [RETRYCOUNT <n>] [FORCE]"),
    RULE(XSETID, STREAM, 1, "<k> <id> [ENTRIESADDED <n>] [MAXDELETEDID <id>]"),
    RULE(XREAD, STREAM, 1, "[COUNT <n>] STREAMS <k> <k> <id> 0|$; ?BLOCK 1|50 STREAMS <k> <id>|$"),
    /* With +, Valkey misses the last entry if the stream's last id is a later one. */
    RULE(XREAD, STREAM, 1, "?[COUNT <n>] STREAMS <k> <k> + +|<id>; ?BLOCK 1|50 STREAMS <k> +"),
    RULE(XGROUP, STREAM, 6, "CREATE <k> <group> 0|0|$|3 [MKSTREAM] [ENTRIESREAD <n>]; CREATE <k> g1 0 MKSTREAM; "
                            "CREATE <k> g1 0 MKSTREAM; SETID <k> <group> 0|$|3 [ENTRIESREAD <n>]; "
                            "CREATECONSUMER|DELCONSUMER <k> <group> <who>; DESTROY <k> g1|g2|g2|g3"),
    RULE(XREADGROUP, STREAM, 5, "GROUP <group> <who> [COUNT <n>] [NOACK] STREAMS <k> >|>|0|3; "
                                "GROUP g1 <who> COUNT 2 STREAMS <k> >; GROUP g1 <who> COUNT 1 STREAMS <k> <k> > >; "
                                "?GROUP g1 <who> BLOCK 1|50 STREAMS <k> [<k> >] >"),
    RULE(XACK, STREAM, 1, "<k> <group> {<id>}"),
    RULE(XPENDING, STREAM, 2, "<k> <group>; <k> <group> [IDLE <idle>] <from> <to> <n> [<who>]"),
    RULE(XCLAIM, STREAM, 2, "!<k> <group> <who> <idle> {<id>} [IDLE 200000000000] [RETRYCOUNT <n>] [FORCE] [JUSTID] "
                            "[LASTID <id>]"),
    RULE(XAUTOCLAIM, STREAM, 2, "!<k> <group> <who> <idle>|<idle>|x <from> [COUNT <n>] [JUSTID]"),
    RULE(XINFO, STREAM, 3, "GROUPS <k>; CONSUMERS <k> <group>; STREAM <k> [FULL [COUNT <n>]]"),

    RULE(RPUSH, SORT, 2, "!<k> {<int>}"),
    RULE(LPOP, SORT, 1, "<k> 3"),
    RULE(ZADD, SORT, 1, "!<base>z <score> <int>"),
    RULE(DEL, SORT, 1, "<base>w<int> <base>h<int>"),
    RULE(SET, SORT, 4, "!<base>w<int> <score>; !<base>w<int> <int>; !<base>v<int> a|b|1|2|1.5; !<base>w<int>-> 1"),
    RULE(HSET, SORT, 1, "!<base>h<int> n <score> t <v>"),
    RULE(SORT, SORT, 3, SORT_BY "; !<base>z [BY <base>w*|none] [DESC] [GET <base>h*->t] STORE <base>o; "
                        "!<k> BY <base>w* GET <base>w* STORE <base>w1|<base>o"),
    RULE(SORT_RO, SORT, 1, SORT_BY),
    RULE(LRANGE, SORT, 1, "<base>o 0 -1"),

    /* With one key, Redis's PFCOUNT changes the value. So does its PFADD if it fails to make a corrupt one dense. */
    RULE(PFADD, HYPERLOGLOG, 10, "<k> [{<m>}]; <k> {<digits>}; ?<k> (<digits> <digits><m> <digits>x <seq>)"),
    RULE(PFCOUNT, HYPERLOGLOG, 3, "!<k> {<k>}; ?<k>"),
    RULE(PFMERGE, HYPERLOGLOG, 2, "<k> [{<k>}]"),
    RULE(GET, HYPERLOGLOG, 3, "<k>"),
    RULE(SET, HYPERLOGLOG, 1, "<k> <sketch><runs>; <k> HYLL<stale><registers>; ?<k> <sketch><zeros>"),
    RULE(SETRANGE, HYPERLOGLOG, 1, "?<k> 4|15|16|17|40|12303 %00|%7f|%ff"),

    /* The last digit of a stored distance may differ from Redis's. */
    RULE(GEOADD, GEO, 10, "<k> [NX|XX] [CH] {<lon> <lat> <place>}; <k> {<lon> <lat> <place>}; <k> (<lon> <lat> <seq>)"),
    RULE(GEOPOS, GEO, 1, "<k> [{<place>}]"),
    RULE(GEOHASH, GEO, 1, "<k> [{<place>}]"),
    RULE(GEODIST, GEO, 2, "<k> <place> <place> [<unit>]"),
    RULE(GEOSEARCH, GEO, 4, "<k> " GEO_CIRCLE GEO_WITH "; <k> " GEO_BOX GEO_WITH),
    RULE(GEOSEARCHSTORE, GEO, 1, "<k> <k> " GEO_CIRCLE GEO_PICK "; <k> <k> " GEO_BOX GEO_PICK "; "
                                 "?<k> <k> " GEO_CIRCLE " STOREDIST"),
    RULE(GEORADIUS, GEO, 2, "<k> <lon> <lat> <reach> <unit>" GEO_WITH "; "
                            "<k> <lon> <lat> <reach> <unit>" GEO_PICK " STORE <k>; "
                            "?<k> <lon> <lat> <reach> <unit> STOREDIST <k>"),
    RULE(GEORADIUS_RO, GEO, 1, "<k> <lon> <lat> <reach> <unit>" GEO_WITH),
    RULE(GEORADIUSBYMEMBER, GEO, 1, "<k> <place> <reach> <unit>" GEO_WITH "; <k> <place> <reach> <unit> STORE <k>"),
    RULE(GEORADIUSBYMEMBER_RO, GEO, 1, "<k> <place> <reach> <unit>" GEO_WITH),
    RULE(ZADD, GEO, 1, "?<k> <score> <place>"),
    RULE(ZREM, GEO, 1, "<k> <place>"),
    RULE(ZRANGE, GEO, 1, "<k> 0 -1 WITHSCORES"),

    RULE(COPY, GATEWAY, 6, "<k> <k> DB 0|1|2 [REPLACE]"),
    RULE(OBJECT, GATEWAY, 1, "HELP"),
    RULE(XINFO, GATEWAY, 1, "HELP"),
    RULE(XGROUP, GATEWAY, 1, "HELP"),
    {KV_OP_NONE, GRAMMAR_ANY, 0, NULL, false}};
/* clang-format on */
