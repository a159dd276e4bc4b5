#ifndef TESTS_SERVER_ENTRY_STORIES_H
#define TESTS_SERVER_ENTRY_STORIES_H

/* The commands of test_entry_effects.c. A story is frozen together with its digests, so add a story for a new command.
 *
 *   a|b    one of the words        @n, @id   a number that differs each time; a stream ID that rises
 *   x^N    the text x, N times     @many     40 numbers
 *   -      no word at all          @dump     the reply of the last DUMP
 *
 * The other words that begin with @ stand for what append_word() makes, such as encoded messages. */

/* clang-format off */
static const char *const story_strings[] = {
    "SET a|b|k^600 v|7|1.5|v^700|ab^9000|abc^24000 -|NX|XX|GET|KEEPTTL", "SET a|b v EX|PX|EXAT|PXAT 0|1|50|4102444800",
    "SET a|b w IFEQ v|7", "DELIFEQ a|b v|7", "SETNX a|b 1", "SETEX a|b 1|100 v", "PSETEX a|b 30 v",
    "GETSET a|b 7|x^40000", "GETDEL a|b", "GETEX a|b|none EX|PX|PXAT 0|-1|100", "GETEX a|b PERSIST",
    "MSET a 1 b v|y^40000", "MSETNX a 1 c 2", "MSETEX 2 a 1 b 2 EX 100", "MGET a b c", "GET a|b|c|k^600",
    "APPEND a|b x|y^17000", "STRLEN a|b", "SETRANGE a|b 0|5|16318|70000 four|z^17000",
    "GETRANGE a|b 0|16000|-5 -1|3|33000", "INCR a|b", "DECR a|b", "INCRBY a|b 5|9223372036854775807", "DECRBY a|b 5",
    "INCRBYFLOAT a|b 0.1|1e17|-3.25e-3|inf", "SETBIT a|c 7|700000 0|1", "SETBIT c 7 1", "GETBIT a|c 7|700000",
    "BITCOUNT a|c -|0|1", "BITCOUNT a|c 1|9 -1|5 -|BIT|BYTE", "BITPOS a|c|none 0|1 -|2|x", "BITOP AND|OR|XOR c a b",
    "BITOP NOT c a", "BITFIELD a|c INCRBY u8|i5 0|#1|160000 100", "BITFIELD c OVERFLOW SAT|FAIL SET i5 3 100 GET u8 0",
    "EXPIRE|PEXPIRE a|b|c 0|20|1000 -|NX|XX|GT|LT", "EXPIREAT|PEXPIREAT a|b 4102444800",
    "TTL|PTTL|EXPIRETIME|PEXPIRETIME|TYPE|PERSIST a|b|c", "RENAME|RENAMENX a|b b|c", "COPY a|b b|c -|REPLACE",
    "DEL|UNLINK|EXISTS|TOUCH a|b|c", "OBJECT ENCODING a|b|c", "DUMP a|b", "RESTORE c 0|500 @dump -|REPLACE",
    "KVPUT a|b v|v^40000 0|4102444800000|+100", "KVGET|KVDEL a|b", "KVINCR a|b 3", "KVEXPIRE a b c", nullptr};

static const char *const story_hashes[] = {
    "HSET a|b f|g|h|f^300 1|1.5|v|v^200|v^700", "HSET|HMSET a|b @many", "HSETNX a|b f|g v", "HDEL a|b f|g|h g|@n",
    "HGET|HSTRLEN|HEXISTS a|b f|g", "HMGET a|b f g h", "HLEN|HKEYS|HVALS|HGETALL a|b", "HINCRBY a|b f|g 3",
    "HINCRBYFLOAT a|b f|g 0.1|1e17", "HRANDFIELD a|b 2|-3 -|WITHVALUES", "HSCAN a|b 0 -|NOVALUES|NOSCORES",
    "HEXPIRE|HPEXPIRE a|b 0|1|30|1000 -|NX|XX|GT|LT FIELDS 2 f g|h", "HEXPIREAT|HPEXPIREAT a|b 4102444800 FIELDS 1 f|g",
    "HTTL|HPTTL|HEXPIRETIME|HPEXPIRETIME|HPERSIST a|b FIELDS 2 f g", "HGETEX a|b EX|PX 40 FIELDS 1 f|g",
    "HSETEX a|b -|FNX|FXX EX|PX 40 FIELDS 1 f|h v", "HSETEX a|b KEEPTTL FIELDS 1 f v", "HGETDEL a|b FIELDS 1 f|g",
    "DEL a|b|c", "PEXPIRE a|b 50", "RENAME a|b b|c", "COPY a|b b|c REPLACE", "OBJECT ENCODING a|b", "DUMP a|b",
    "RESTORE b|c 0 @dump REPLACE", "KVEXPIRE a b c", nullptr};

static const char *const story_lists[] = {
    "LPUSH|RPUSH a|b 1|2|x|v^200|v^700 -|3", "RPUSH a|b @many", "LPUSHX|RPUSHX a|b x", "LPOP|RPOP a|b -|0|2|50",
    "LLEN a|b", "LINDEX a|b 0|-1|30", "LSET a|b 0|-1|30 y|v^700", "LRANGE a|b 0|2 -1|5", "LTRIM a|b 0|1|3 -1|-2|5",
    "LINSERT a|b BEFORE|AFTER 1|3|x new", "LREM a|b 0|1|-1 1|3|x", "LPOS a|b 3|x RANK 1|-1 COUNT 0|1",
    "LMOVE a|b a|b LEFT|RIGHT LEFT|RIGHT", "RPOPLPUSH a b", "LMPOP 2 a b LEFT|RIGHT COUNT 2", "SORT a|b -|ALPHA -|DESC",
    "SORT a ALPHA LIMIT 0 5 STORE b", "DEL a|b", "RENAME a b", "COPY a b REPLACE", "OBJECT ENCODING a|b", "DUMP a",
    "RESTORE b 0 @dump REPLACE", "SET a wrong PX 20", nullptr};

static const char *const story_sets[] = {
    "SADD a|b 1|2|x|m^300|m^700 -|3", "SADD a|b @many", "SREM a|b 1|2|x 3|m^300", "SMEMBERS|SCARD a|b|c",
    "SISMEMBER a|b 1", "SMISMEMBER a|b 1 x", "SPOP a|b -|2|50", "SRANDMEMBER a|b -|2|-3", "SMOVE a|b b|c 1|3|x",
    "SSCAN a|b 0 -|NOVALUES", "SINTER|SUNION|SDIFF a b", "SINTERSTORE|SUNIONSTORE|SDIFFSTORE a|c a b",
    "SINTERCARD 2 a b", "SORT a ALPHA", "DEL a|b", "RENAME a b", "COPY a c REPLACE", "OBJECT ENCODING a|b", "DUMP a",
    "RESTORE b 0 @dump REPLACE", "PFADD h|i x|y|@many", "PFCOUNT h -|i", "PFMERGE h i", nullptr};

static const char *const story_sorted_sets[] = {
    "ZADD a|b -|NX|XX|GT|LT -|CH|INCR 0|1|0.1|1e17|-1e-5|inf x|y|z|m^300", "ZADD a|b @many",
    "ZINCRBY a|b 0.1|1e17|-inf x|y", "ZREM a|b x|y z", "ZCARD a|b", "ZSCORE a|b x|y", "ZMSCORE a|b x y",
    "ZRANK|ZREVRANK a|b x|y -|WITHSCORE", "ZCOUNT a|b -inf|(0|1 +inf|(1", "ZLEXCOUNT a|b [a +",
    "ZRANGE|ZREVRANGE a|b|c 0|1 -1|3 WITHSCORES", "ZRANGEBYSCORE a|b 0|(1 +inf LIMIT 1 3",
    "ZREVRANGEBYSCORE a|b +inf 0", "ZRANGEBYLEX a|b [a +", "ZRANGESTORE c a 0 2|-1", "ZREMRANGEBYRANK a|b 0|2 3|40",
    "ZREMRANGEBYSCORE a|b 0|(1 5|+inf", "ZREMRANGEBYLEX a|b [x [y", "ZPOPMIN|ZPOPMAX a|b -|2|50", "ZMPOP 2 a b MIN|MAX",
    "ZRANDMEMBER a|b 2|-3 WITHSCORES", "ZSCAN a|b 0 -|NOSCORES", "ZUNION|ZINTER|ZDIFF 2 a b WITHSCORES",
    "ZINTERCARD 2 a b", "ZDIFFSTORE c 2 a b", "ZUNIONSTORE|ZINTERSTORE a|c 2 a b WEIGHTS 0.1 3 AGGREGATE SUM|MIN|MAX",
    "DEL a|b|g", "RENAME a b", "COPY a c REPLACE", "OBJECT ENCODING a|b", "DUMP a", "RESTORE b 0 @dump REPLACE",
    "GEOADD g 13.4|13.5|-70 52.5|52.6 p|q|r", "GEOHASH g p q", "GEODIST g p q km",
    "GEOSEARCH g FROMMEMBER p|none BYRADIUS 50 km ASC", "GEOSEARCHSTORE c g FROMLONLAT 13 52 BYBOX 200 200 km",
    nullptr};

static const char *const story_large_collections[] = {
    "SADD s|t @many @many @many @many @many @many @many", "ZADD y|z @many @many @many @many @many @many @many @many",
    "HSET h @many @many @many @many @many @many @many @many @many @many", "RPUSH l @many @many @many @many",
    "SUNIONSTORE|SINTERSTORE|SDIFFSTORE c s t", "ZUNIONSTORE|ZINTERSTORE|ZDIFFSTORE c 2 y z|s", "ZRANGESTORE c y 0 -1",
    "SREM s|t @many @many @many @many", "ZREM y|z @many @many @many @many", "HDEL h @many @many @many @many",
    "SPOP s|t 150", "ZPOPMAX y|z 100", "LREM l 0 @n", "LTRIM l 0 300", "SORT s|l STORE c", "COPY s|y|h|l c REPLACE",
    "RENAME c d", "DUMP s|y|h", "RESTORE c 0 @dump REPLACE", "GEOSEARCHSTORE c y FROMLONLAT -180 -85 BYRADIUS 9 km ASC",
    nullptr};

static const char *const story_streams[] = {
    "XADD a|b @id f|g v|v^100|v^2000", "XGROUP CREATE a|b g|h 0|$ MKSTREAM", "XADD a @id f v^100",
    "XADD a @id f v^100 g 1", "XADD a|b -|NOMKSTREAM MAXLEN -|~ 3|20 @id f v", "XLEN a|b", "XRANGE a|b 0 +",
    "XREVRANGE a|b + 0 COUNT 3", "XDEL a|b @recent", "XTRIM a|b MAXLEN 0|5|30", "XTRIM a|b MINID @recent",
    "XSETID a|b @id|@recent|1", "XREAD COUNT 2 STREAMS a|b 0|+|>", "XREAD STREAMS a b 0",
    "XREADGROUP GROUP g|h c|d COUNT 1|4 -|NOACK STREAMS a|b >|0", "XREADGROUP GROUP g c STREAMS a >",
    "XGROUP SETID a|b g 0|$|@recent", "XGROUP CREATECONSUMER|DELCONSUMER a|b g c|d", "XGROUP DESTROY a|b h",
    "XACK a|b g @recent", "XPENDING a|b g", "XPENDING a|b g 0 + 10", "XCLAIM a|b g c|d 0|20 @recent -|FORCE|JUSTID",
    "XAUTOCLAIM a|b g c|d 0|20 0 COUNT 3", "XINFO GROUPS|STREAM a|b", "XINFO CONSUMERS a|b g", "XINFO STREAM a FULL",
    "DEL b", "COPY a b REPLACE", "DUMP a", "RESTORE b 0 @dump REPLACE", nullptr};

static const char *const story_catalog[] = {
    "KSSEED @nodes", "KSCREATE one|two|db3 @cp|@adaptive|@numbered|@ap", "KSCREATE loose @ap", "KSSHOW loose",
    "KSALTER loose @strict", "KSSET one|two|default PROTECT|FLUSHALL ON|OFF|OFF", "KSSET one|two DATABASE 3|4|none",
    "KSSET one|two RELEASE 0|1000000", "KSSET one|two|loose BUDGET 1048576,lru|0,|,ttl|5,", "KSDROP one|two|db3|loose",
    "KSLIST", "OWNERSET CONFIRM|KEEP @born", "OWNERSET LIST @born 1|2", "OWNERSET RECOVER @born 1|2 0|1",
    "OWNERSET ADOPT", "KSGIVEUP loose @born", "KSTOKEN t^32|u^32 1000", "KSREPLACE r^32|s^32 1000 1|2 -|FORCE",
    "KSNODE 2 cordoned|up", "ACCESSEDIT add ann|bob @password", "ACCESSEDIT password|add-password ann|bob @password",
    "ACCESSEDIT remove-old-password|remove ann|bob", "ACCESSEDIT start ann|bob one|two|default",
    "ACCESSEDIT grant|grant|revoke ann|bob read|write|admin one|two|*", "ACCESSLIST", nullptr};

static const char *const story_two_phase_commit[] = {
    "TXLOCK @key @lock", "TXPREPARE @key @effects", "TXCOMMIT @key @effects|@step", "TXRESOLVE @key @effects|@step",
    "TXFORGET|TXABORT|TXSTATUS @key @step", "TXMARK a", "SET a v|v^700", "DEL a", nullptr};

static const char *const story_long_strings[] = {
    "SETRANGE a|b 9000000|20000000 four|z^17000", "SETRANGE a|b 0|16318|70000|536870912 four|z^17000|@zeros",
    "SET a|b|c v|x^20000|@zeros", "SETBIT a|c 7|700000|100000000|4294967295|4294967296 0|1", "APPEND a|b x|@zeros",
    "STRLEN a|b|c", "GETRANGE a|b 8999990|-20 9000010", "GETBIT a|c 700000|100000000", "BITCOUNT a|b|c",
    "BITPOS a|b|c 1", "BITFIELD a|c SET u8 0 @n INCRBY i5 160000|80000000 3 GET u8 72000000", "BITOP AND|OR|XOR c a b",
    "COPY a|b b|c REPLACE", "RENAME a|b b|c", "PEXPIRE a|b 50", "DEL a|b|c", "TXLOCK @key @lock", "TXABORT @key @step",
    nullptr};

/* f7042be43fb80714 is the DIGEST of "v". */
static const char *const story_redis_8_options[] = {
    "SET a|b v|w", "SET a|b v|w IFNE v", "SET a|b v|w IFDEQ|IFDNE f7042be43fb80714", "BITOP ONE|DIFF|DIFF1|ANDOR c a b",
    "SETRANGE a 9000000 v", "SETBIT a 100000000 1", "RESTORE a|b 0 @payload:14|@payload:17|@payload:18 REPLACE",
    "RESTORE a|b 0 @payload:80|@payload:81|@payload:82 REPLACE", "XADD s @id f v|v|v|v^16378", "XADD s @id f v",
    "XGROUP CREATE s g|h 0", "XREADGROUP GROUP g|h c COUNT 1 STREAMS s >", "XACK s g @recent", "DUMP s",
    "XADD s KEEPREF|DELREF|ACKED MAXLEN 5 @id f v", "XTRIM s MAXLEN 0|2 -|KEEPREF|DELREF|ACKED", "XINFO GROUPS s",
    "XCLAIM s g d 0 @recent FORCE RETRYCOUNT 9223372036854775807", "XAUTOCLAIM s g c 0 0", "XPENDING s g 0 + 10",
    nullptr};

static const char *const story_redis_8_commands[] = {
    "SET a|b v|7|x^20000", "DIGEST a|b", "DELEX a|b", "DELEX a|b IFEQ|IFNE v|7",
    "DELEX a|b IFDEQ|IFDNE f7042be43fb80714",
    "INCREX a|n", "INCREX a|n BYINT 5|-3 UBOUND 20 -|SATURATE", "INCREX n|f BYFLOAT 0.1|1e17 PX 40 -|ENX",
    "XADD s @id f v", "XADD s @id f v", "XGROUP CREATE s g|h 0", "XREADGROUP GROUP g|h c COUNT 2 STREAMS s >",
    "XDELEX s -|KEEPREF|DELREF|ACKED IDS 2 @recent @recent", "XACKDEL s g|h -|KEEPREF|DELREF|ACKED IDS 1 @recent",
    "XNACK s g SILENT|FAIL|FATAL IDS 2 @recent @recent -|FORCE", "XAUTOCLAIM s g d 0 0", "XPENDING s g 0 + 10",
    "XINFO GROUPS s", nullptr};

static const char *const story_conditions_and_logged_reads[] = {
    "HSET a f 1 g 2", "HPEXPIRE a 5|20 FIELDS 1 f", "TXN n @watching", "KVEXPIRE a", "SET b v|x^1500|x^70000",
    "GETSET b x^70000", "KVREAD b @op:GET|@op:STRLEN b", "KVREAD a @op:OBJECT ENCODING a", "KVREAD a @op:HGETALL a",
    "KVREAD a @op:HRANDFIELD a -2|-1000000", nullptr};

static const char *const story_votes[] = {
    "TXLOCK @key @prepare", "TXCOMMIT @key @vote:commit|@vote:plain", "TXFORGET @key @vote:forget|@vote:remember",
    "TXRESOLVE @key @vote:commit|@vote:plain", "TXABORT @key @vote:count|@vote:withdraw|@vote:plain",
    "TXABORT @key @vote:plain", "SET a v PX 50|5000", "GET|DEL a", nullptr};

static const char *const story_settings_and_files[] = {
    "KSSEED @nodes", "KSCREATE one @cp", "KSCREATE two|kvd-restore.1.0 @volatile", "KSDROP one|two|kvd-restore.1.0",
    "KSSET one|two|default MAXVALUE 1000|536870912|536870913", "KSLIST", "ACCESSEDIT add ann @password",
    "KSSET one|two BUDGET 1048576,volatile-lru|1048576,volatile-lfu|1048576,allkeys-lru",
    "ACCESSEDIT start ann one|two|default", "ACCESSEDIT grant|revoke ann read one|default", "ACCESSEDIT remove ann",
    "ACCESSFILES 1 @files:1", "ACCESSFILES 2 @files:2", "KSNODE 2 draining", "KSNODE 2 removed", "ACCESSLIST",
    "SAGARESTORE add @saga", "SAGARESTORE drop|forget @saga_id", nullptr};

static const char *const story_swaps[] = {
    "KSSEED @nodes", "KSCREATE loose @ap", "KSSHOW loose", "KSRESTORE BEGIN @restore:ap", "KSCREATE @hidden @ap",
    "KSRESTORE COMMIT @restore:ap", "KSRESTORE STEP @restore:ap", "KSRESTORE STEP @restore:ap",
    "KSRESTORE STEP @restore:ap", "KSRESTORE STEP @restore:ap", "KSRESTORE STEP @restore:ap", "KSDROP @hidden",
    "KSDROP loose", "KSRESTORE COMMIT|RENEW|CANCEL|FORGET @restore:cp", "KSRESTORES", "KSLIST", nullptr};
/* clang-format on */
#endif
