#ifndef SERVER_COMMANDS_MISSING_OPTIONS_H
#define SERVER_COMMANDS_MISSING_OPTIONS_H

/* The options that Valkey 9.1 or Redis 8.8 has and kvd lacks: X(command, the word before the option or "", the option,
 * its feature and what to do instead). A command that is refused for its arguments and has such a word names the
 * option. The test command_table checks that none is left out. The texts are part of stored replies, so a change to
 * one needs an entry rule. */
/* clang-format off */
#define LACKS_PRODUCERS "idempotent producers; next: give XADD explicit ids"
#define LACKS_POLYGONS  "searching a polygon; next: BYBOX"
#define LACKS_COUNTING  "counting the sets that hold a member; next: give each member the score 1, and use SUM"

#define MISSING_OPTIONS(X) \
    X(XADD, "", "IDMP", LACKS_PRODUCERS) X(XADD, "", "IDMPAUTO", LACKS_PRODUCERS) \
    X(XREADGROUP, "", "CLAIM", "claiming while reading; next: XAUTOCLAIM") \
    X(GEOSEARCH, "", "BYPOLYGON", LACKS_POLYGONS) X(GEOSEARCHSTORE, "", "BYPOLYGON", LACKS_POLYGONS) \
    X(ZUNION, "AGGREGATE", "COUNT", LACKS_COUNTING) X(ZUNIONSTORE, "AGGREGATE", "COUNT", LACKS_COUNTING) \
    X(ZINTER, "AGGREGATE", "COUNT", LACKS_COUNTING) X(ZINTERSTORE, "AGGREGATE", "COUNT", LACKS_COUNTING)
/* clang-format on */
#endif
