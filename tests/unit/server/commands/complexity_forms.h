#ifndef TESTS_COMPLEXITY_FORMS_H
#define TESTS_COMPLEXITY_FORMS_H

/* The forms of each command for test_complexity.c, which describes the keys. A class says how the work grows with the
 * size of those keys while the arguments stay the same. Redis's class includes the size of the reply.
 *
 * In a word, # is the middle one of the numbers that were added and @ its name, % the middle rank and & the last,
 * and = a long prefix. ^key is the DUMP of a key. */
enum growth {
    AS_REDIS,
    CONSTANT,
    LOGARITHMIC,
    RECENT, /* linear in the keys written since the last checkpoint */
    LINEAR
};

struct form {
    const char *line;
    enum growth redis, ours;
};

#define O_1(line)                                                                                                      \
    {                                                                                                                  \
        line, CONSTANT, AS_REDIS                                                                                       \
    }
#define O_LOG(line)                                                                                                    \
    {                                                                                                                  \
        line, LOGARITHMIC, AS_REDIS                                                                                    \
    }
#define O_N(line)                                                                                                      \
    {                                                                                                                  \
        line, LINEAR, AS_REDIS                                                                                         \
    }
#define BETTER(line)                                                                                                   \
    {                                                                                                                  \
        line, LINEAR, CONSTANT                                                                                         \
    }
#define WORSE(line)                                                                                                    \
    {                                                                                                                  \
        line, CONSTANT, LINEAR                                                                                         \
    }

/* clang-format off */
static const struct form forms[] = {
    /* a small string among many keys */
    O_1("GET key:#"), O_1("SET key:# v"), O_1("SET key:# v GET KEEPTTL"), O_1("SETNX new v"), O_1("SETEX key:# 9 v"),
    O_1("PSETEX key:# 9 v"), O_1("GETSET key:# v"), O_1("GETDEL key:#"), O_1("GETEX key:# EX 9"),
    O_1("MGET key:0 key:#"), O_1("MSET key:0 v key:# v"), O_1("MSETNX new v newer v"), O_1("DELIFEQ key:# 1"),
    O_1("MSETEX 2 key:0 v key:# v XX KEEPTTL"),
    O_1("INCREX key:# UBOUND 9 EX 9"), O_1("DELEX key:# IFNE 1"), O_1("DIGEST key:#"),
    O_1("INCR key:#"), O_1("DECR key:#"), O_1("INCRBY key:# 2"), O_1("DECRBY key:# 2"), O_1("INCRBYFLOAT key:# 0.5"),
    O_1("APPEND key:# v"), O_1("RENAME key:# new"), O_1("COPY key:# new"), O_1("DEL key:0 key:#"),
    O_1("KVGET key:#"), O_1("KVPUT key:# v 0"), O_1("KVCAS key:# v OLD 1"), O_1("KVDEL key:#"),
    O_1("KVINCR key:# 1"), O_1("KVEXPIRE key:#"), O_1("KVUSAGE key:#"),

    /* the keyspace; only the command's name counts */
    O_1("SCAN"), O_1("KVSCAN"), O_1("RANDOMKEY"), O_N("KEYS"), {"DBSIZE", CONSTANT, RECENT},
    {"KVCOUNT", RECENT, AS_REDIS}, BETTER("FLUSHALL"), BETTER("FLUSHDB"), BETTER("KVFLUSH"), BETTER("KVCLEAR"),

    /* a long string */
    O_N("GET text"), O_N("MGET text"), O_N("GETSET text v"), O_N("GETDEL text"), O_N("GETEX text PERSIST"),
    O_N("GETRANGE text 0 -1"), O_N("BITCOUNT text"), O_N("BITPOS text 1"), O_N("BITOP NOT new text"),
    O_N("LCS text key:0 LEN"), O_N("DUMP text"), O_N("RESTORE new 0 ^text"), O_1("SET text v"), O_1("MSET text v"),
    O_1("SETEX text 9 v"), O_1("PSETEX text 9 v"), O_1("KVPUT text v 0"),
    O_1("APPEND text v"), O_1("SETRANGE text 5 v"), O_1("SETBIT text 5 1"), O_1("BITFIELD text SET u8 0 1"),
    O_1("STRLEN text"), O_1("GETRANGE text 5 9"), O_1("SUBSTR text 5 9"), O_1("GETBIT text 5"),
    O_1("BITFIELD_RO text GET u8 0"), O_1("BITCOUNT text 5 9"), O_1("BITPOS text 1 5 9"),
    O_1("EXISTS text"), O_1("TOUCH text"), O_1("TYPE text"), O_1("OBJECT ENCODING text"), O_1("TTL text"),
    O_1("PTTL text"), O_1("EXPIRETIME text"), O_1("PEXPIRETIME text"), O_1("EXPIRE text 9"),
    O_1("PEXPIRE text 9"), O_1("EXPIREAT text 9000"), O_1("PEXPIREAT text 9000000"), O_1("PERSIST text"),
    O_1("DEL text"), O_1("UNLINK text"), O_1("SETNX text v"), O_1("MSETNX text v"), O_1("SET text v XX"),
    O_1("DELIFEQ text v"), WORSE("RENAME text new"), WORSE("RENAMENX text new"), WORSE("COPY text new"),
    O_1("PFADD counter v"), O_1("PFCOUNT counter"), O_1("PFCOUNT counter new"), O_1("PFMERGE new counter"),

    /* a collection as a key */
    O_1("EXISTS hash"), O_1("TOUCH list"), O_1("TYPE zset"), O_1("OBJECT ENCODING set"), O_1("TTL hash"),
    O_1("PTTL hash"), O_1("EXPIRETIME hash"), O_1("PEXPIRETIME hash"), O_1("EXPIRE zset 9"), O_1("PEXPIRE set 9"),
    O_1("EXPIREAT list 9000"), O_1("PEXPIREAT stream 9000000"), O_1("EXPIRE hash 0"), O_1("PERSIST hash"),
    O_1("KVUSAGE hash"), O_1("UNLINK hash set list zset stream"), BETTER("DEL hash set list zset stream"),
    O_1("SET hash v"), O_1("RENAME key:0 zset"), WORSE("RENAME hash new"), WORSE("RENAMENX list new"),
    O_N("COPY zset new"), O_N("DUMP hash"), O_N("DUMP stream"), O_N("RESTORE new 0 ^zset"),
    O_N("RESTORE new 0 ^stream"), O_N("SORT list ALPHA LIMIT 0 3"), O_N("SORT set ALPHA STORE new"),
    O_N("SORT_RO zset ALPHA"), BETTER("SORT list BY nosort LIMIT % 3"), BETTER("SORT_RO list BY nosort DESC LIMIT 0 3"),
    {"SORT zset BY nosort LIMIT % 3", LINEAR, LOGARITHMIC},

    /* hashes */
    O_1("HSET hash @ v new v"), O_1("HMSET hash @ v"), O_1("HSETNX hash new v"), O_1("HGET hash @"),
    O_1("HMGET hash @ new"), O_1("HDEL hash @"), O_1("HLEN hash"), O_1("HSTRLEN hash @"), O_1("HEXISTS hash @"),
    O_1("HINCRBY hash @ 1"), O_1("HINCRBYFLOAT hash @ 0.5"), O_1("HRANDFIELD hash"), O_1("HRANDFIELD hash 3"),
    O_1("HRANDFIELD hash -3 WITHVALUES"), O_1("HSCAN hash 0"), O_1("HSCAN hash 2000000000 MATCH none COUNT 5"),
    O_N("HKEYS hash"), O_N("HVALS hash"), O_N("HGETALL hash"),
    O_1("HEXPIRE timed 99 FIELDS 1 @"), O_1("HPEXPIRE timed 99 FIELDS 1 m00000"), O_1("HEXPIREAT timed 1 FIELDS 1 @"),
    O_1("HPEXPIREAT timed 9000000000000 FIELDS 1 @"), O_1("HPERSIST timed FIELDS 1 m00000"), O_1("HLEN timed"),
    O_1("HTTL timed FIELDS 1 @"), O_1("HPTTL timed FIELDS 1 @"), O_1("HEXPIRETIME timed FIELDS 1 @"),
    O_1("HPEXPIRETIME timed FIELDS 1 @"), O_1("HGETEX timed EX 99 FIELDS 1 @"), O_1("HGETDEL timed FIELDS 1 m00000"),
    O_1("HSETEX timed EX 99 FIELDS 2 @ v new v"), O_1("HSET timed m00000 v"), O_1("HRANDFIELD timed"),

    /* sets */
    O_1("SADD set new"), O_1("SREM set @"), O_1("SISMEMBER set @"), O_1("SMISMEMBER set @ new"), O_1("SCARD set"),
    O_1("SPOP set"), O_1("SPOP set 3"), O_N("SPOP set %"), O_1("SRANDMEMBER set"), O_1("SRANDMEMBER set 3"),
    O_1("SRANDMEMBER set -3"), O_1("SMOVE set few @"), O_1("SMOVE few set other"), O_1("SSCAN set 0"),
    O_1("SSCAN set 2000000000 MATCH none"), O_N("SMEMBERS set"), O_1("SINTER set few"), O_1("SINTER few set"),
    O_1("SINTER set new"), O_N("SINTER set twin"), O_1("SINTERSTORE twin set few"), O_1("SINTERCARD 2 set few"),
    O_N("SINTERCARD 2 set twin"), BETTER("SINTERCARD 2 set twin LIMIT 3"), O_N("SUNION set few"),
    O_N("SUNIONSTORE new set few"), O_N("SDIFF set few"), BETTER("SDIFF few set"), O_N("SDIFFSTORE new set few"),
    BETTER("SDIFFSTORE new few set"),

    /* lists */
    O_1("LPUSH list v"), O_1("RPUSH list v"), O_1("LPUSHX list v"), O_1("RPUSHX list v"), O_1("LPOP list"),
    O_1("RPOP list"), O_1("LPOP list 3"), O_1("RPOP list 3"), O_1("LLEN list"), O_1("LINDEX list 0"),
    O_1("LINDEX list -1"), BETTER("LINDEX list %"), O_1("LSET list 0 v"), O_1("LSET list -1 v"),
    BETTER("LSET list % v"), O_1("LRANGE list 0 3"), O_1("LRANGE list -3 -1"), BETTER("LRANGE list % %"),
    O_N("LRANGE list 0 -1"), O_1("LTRIM list 1 -2"), BETTER("LTRIM list % %"), O_1("LINSERT list AFTER head v"),
    O_N("LINSERT list BEFORE @ v"), O_N("LINSERT list BEFORE tail v"), BETTER("LREM list 1 head"),
    BETTER("LREM list -1 tail"), O_N("LREM list 1 @"), O_N("LREM list 0 head"), O_1("LPOS list head"),
    O_1("LPOS list tail RANK -1"), O_1("LPOS list none MAXLEN 5"), O_N("LPOS list @"), O_N("LPOS list head COUNT 0"),
    O_1("LMOVE list list LEFT RIGHT"), O_1("LMOVE list new RIGHT LEFT"), O_1("RPOPLPUSH list new"),
    O_1("LMPOP 2 new list LEFT COUNT 3"), O_1("BLPOP new list 0"), O_1("BRPOP list 0"),
    O_1("BLMOVE list new LEFT LEFT 0"), O_1("BRPOPLPUSH list list 0"), O_1("BLMPOP 0 1 list RIGHT COUNT 3"),

    /* sorted sets */
    O_LOG("ZADD zset # new"), O_LOG("ZADD zset GT CH 1e9 @"), O_LOG("ZADD names 0 @x"), O_LOG("ZINCRBY zset 7 @"),
    O_LOG("ZREM zset @"), O_1("ZCARD zset"), O_1("ZSCORE zset @"), O_1("ZMSCORE zset @ new"), O_LOG("ZRANK zset @"),
    O_LOG("ZRANK names @"), O_LOG("ZREVRANK zset @"), O_LOG("ZCOUNT zset 5 #"), O_LOG("ZCOUNT zset -inf +inf"),
    O_LOG("ZLEXCOUNT names [@ +"), O_LOG("ZLEXCOUNT names - +"), O_LOG("ZRANGE zset 0 3"), O_LOG("ZRANGE zset -3 -1"),
    O_LOG("ZRANGE zset % % WITHSCORES"), O_LOG("ZRANGE zset % % REV"), O_LOG("ZRANGE zset # +inf BYSCORE LIMIT 0 3"),
    O_LOG("ZRANGE names [@ - BYLEX REV LIMIT 0 3"), O_N("ZRANGE zset 0 -1"), O_LOG("ZREVRANGE zset 0 3"),
    O_LOG("ZREVRANGE zset % %"), O_LOG("ZRANGEBYSCORE zset # #"), O_LOG("ZRANGEBYSCORE zset -inf +inf LIMIT 0 3"),
    {"ZRANGEBYSCORE zset -inf +inf LIMIT % 3", LINEAR, LOGARITHMIC}, O_LOG("ZRANGEBYSCORE names (0 +inf"),
    O_LOG("ZREVRANGEBYSCORE zset # -inf LIMIT 0 3"), {"ZREVRANGEBYSCORE zset +inf -inf LIMIT % 3", LINEAR, LOGARITHMIC},
    O_LOG("ZRANGEBYLEX names [@ [@"), {"ZRANGEBYLEX names - + LIMIT % 3", LINEAR, LOGARITHMIC},
    O_LOG("ZREVRANGEBYLEX names [@ - LIMIT 0 3"), O_LOG("ZRANGESTORE names zset % %"),
    O_LOG("ZRANGESTORE new zset # +inf BYSCORE LIMIT 0 3"), O_N("ZRANGESTORE new zset 0 -1"),
    O_LOG("ZREMRANGEBYRANK zset 0 3"), O_LOG("ZREMRANGEBYRANK zset -3 -1"), O_LOG("ZREMRANGEBYRANK zset % %"),
    O_N("ZREMRANGEBYRANK zset 0 %"), O_LOG("ZREMRANGEBYSCORE zset # #"), O_N("ZREMRANGEBYSCORE zset -inf #"),
    O_LOG("ZREMRANGEBYLEX names [@ [@"), O_N("ZREMRANGEBYLEX names [@ +"), O_LOG("ZPOPMIN zset"),
    O_LOG("ZPOPMAX zset 3"), O_LOG("ZMPOP 2 new zset MAX COUNT 3"), O_LOG("BZPOPMIN new zset 0"),
    O_LOG("BZPOPMAX zset 0"), O_LOG("BZMPOP 0 1 zset MIN COUNT 3"), O_1("ZRANDMEMBER zset"),
    O_1("ZRANDMEMBER zset 3 WITHSCORES"), O_1("ZRANDMEMBER zset -3"), O_1("ZSCAN zset 0"),
    O_1("ZSCAN zset 2000000000 MATCH none"), O_N("ZUNION 2 zset few"), O_N("ZUNIONSTORE new 2 zset names"),
    O_1("ZINTER 2 zset few"), O_N("ZINTER 2 zset names"), O_1("ZINTERSTORE names 2 few zset"),
    O_1("ZINTERCARD 2 zset few"), BETTER("ZINTERCARD 2 zset names LIMIT 3"), O_N("ZDIFF 2 zset few"),
    BETTER("ZDIFF 2 few zset"), O_N("ZDIFFSTORE new 2 zset few"), BETTER("ZDIFFSTORE new 2 few zset"),
    O_1("KVRANKSTEP zset"),
    {"ZRANK ties =@", LOGARITHMIC, LINEAR}, {"ZREVRANK ties =@", LOGARITHMIC, LINEAR},
    {"ZRANGE ties % %", LOGARITHMIC, LINEAR}, {"ZRANGEBYLEX zset [@ [@", LOGARITHMIC, LINEAR},
    {"ZLEXCOUNT zset [@ [@", LOGARITHMIC, LINEAR}, {"ZREVRANGE ties % %", LOGARITHMIC, LINEAR},
    {"ZREVRANGEBYLEX zset [@ [@", LOGARITHMIC, LINEAR}, {"ZREMRANGEBYLEX zset [@ [@", LOGARITHMIC, LINEAR},
    {"ZREMRANGEBYRANK ties % %", LOGARITHMIC, LINEAR}, {"ZRANGESTORE new ties % %", LOGARITHMIC, LINEAR},
    {"ZRANGEBYSCORE ties 0 0 LIMIT 0 1", LOGARITHMIC, LINEAR}, {"ZPOPMIN ties", LOGARITHMIC, LINEAR},
    {"ZREVRANGEBYSCORE ties 0 0 LIMIT 0 1", LOGARITHMIC, LINEAR}, {"ZPOPMAX ties", LOGARITHMIC, LINEAR},
    {"ZMPOP 1 ties MIN", LOGARITHMIC, LINEAR}, {"BZMPOP 0 1 ties MIN", LOGARITHMIC, LINEAR},
    {"BZPOPMIN ties 0", LOGARITHMIC, LINEAR}, {"BZPOPMAX ties 0", LOGARITHMIC, LINEAR},
    O_LOG("ZADD ties 0 =new"), O_LOG("ZREM ties =@"), O_LOG("ZCOUNT ties 0 0"),

    /* places: one every 111 m along the equator */
    O_LOG("GEOADD places 0 1 new"), O_1("GEOPOS places @"), O_LOG("GEODIST places m00000 @"),
    O_LOG("GEOHASH places @"), O_LOG("GEOSEARCH places FROMMEMBER @ BYRADIUS 200 m"),
    O_LOG("GEOSEARCH places FROMLONLAT 0.5 0 BYBOX 300 300 m ASC"),
    O_N("GEOSEARCH places FROMMEMBER @ BYRADIUS 2000 km COUNT 3"),
    BETTER("GEOSEARCH places FROMMEMBER @ BYRADIUS 2000 km COUNT 3 ANY"),
    O_LOG("GEOSEARCHSTORE new places FROMMEMBER @ BYRADIUS 200 m"), O_LOG("GEORADIUS places 0.5 0 200 m STORE new"),
    O_LOG("GEORADIUS_RO places 0.5 0 200 m"), O_LOG("GEORADIUSBYMEMBER places @ 200 m"),
    O_LOG("GEORADIUSBYMEMBER_RO places @ 200 m"),

    /* streams */
    O_1("XADD stream * f v"), O_1("XADD stream MAXLEN & * f v"), O_1("XADD stream MINID 0-3 * f v"),
    O_1("XADD stream MAXLEN ~ 0 LIMIT 100 * f v"), O_1("XLEN stream"), O_1("XRANGE stream - + COUNT 3"),
    O_1("XRANGE stream #-1 #-1"), O_N("XRANGE stream - +"), O_1("XREVRANGE stream + - COUNT 3"),
    O_1("XREVRANGE stream # - COUNT 3"), O_1("XDEL stream 0-1"), O_1("XDEL stream #-1"), O_1("XTRIM stream MAXLEN &"),
    O_1("XTRIM stream MINID 0-3"), O_N("XTRIM stream MINID #"), O_N("XTRIM stream MAXLEN %"),
    BETTER("XTRIM stream MAXLEN 0"), O_1("XSETID stream 999999"), O_1("XREAD COUNT 3 STREAMS stream #"),
    O_1("XREAD STREAMS stream $"), O_N("XREAD STREAMS stream 0"), O_1("XINFO STREAM stream"),
    O_1("XINFO STREAM stream FULL COUNT 3"), O_1("XINFO GROUPS stream"), O_1("XINFO CONSUMERS stream busy"),

    /* pending entries */
    O_1("XREADGROUP GROUP idle new COUNT 3 STREAMS stream >"), O_N("XREADGROUP GROUP idle new STREAMS stream >"),
    O_1("XREADGROUP GROUP busy most STREAMS stream >"), O_1("XREADGROUP GROUP busy most COUNT 3 STREAMS stream #"),
    O_1("XREADGROUP GROUP busy one STREAMS stream 0"), O_1("XACK stream busy 0-1 #-1"), O_1("XPENDING stream busy"),
    O_1("XPENDING stream busy - + 3"), O_1("XPENDING stream busy # + 3 most"), O_1("XPENDING stream busy - + 3 one"),
    O_N("XPENDING stream busy IDLE 9999 - + 3"), O_LOG("XCLAIM stream busy new 0 0-1"),
    O_1("XAUTOCLAIM stream busy new 0 # COUNT 3"), O_1("XAUTOCLAIM stream busy new 9999 0 COUNT 3"),
    O_1("XGROUP CREATE stream new 0"), O_1("XGROUP SETID stream busy #"), BETTER("XGROUP DESTROY stream busy"),
    O_1("XGROUP CREATECONSUMER stream busy new"), O_1("XGROUP DELCONSUMER stream busy one"),
    WORSE("XGROUP DELCONSUMER stream busy most"), O_1("XNACK stream busy FAIL IDS 1 #-1"),
    O_1("XACKDEL stream busy ACKED IDS 1 #-1"), O_1("XDELEX stream DELREF IDS 1 #-1"),
    O_1("XADD stream DELREF MAXLEN & * f v"), O_1("XADD stream ACKED MAXLEN & * f v"),

    /* many consumers, and many groups */
    O_1("XREADGROUP GROUP all @ STREAMS consumers >"), O_1("XACK consumers all 0-1"),
    O_1("XPENDING consumers all - + 3 @"), O_1("XCLAIM consumers all @ 0 0-1"), O_1("XINFO GROUPS consumers"),
    O_1("XGROUP DELCONSUMER consumers all @"), O_1("XGROUP DESTROY consumers all"), O_N("XPENDING consumers all"),
    O_N("XINFO CONSUMERS consumers all"), O_1("XADD groups * f v"), O_1("XDEL groups 0-1"),
    O_1("XTRIM groups MAXLEN 0"), O_1("XREADGROUP GROUP @ new STREAMS groups >"), O_1("XGROUP DESTROY groups @"),
    O_1("XINFO STREAM groups"), O_N("XINFO GROUPS groups"),
};
/* clang-format on */
#endif
