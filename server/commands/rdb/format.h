#ifndef SERVER_RDB_FORMAT_H
#define SERVER_RDB_FORMAT_H

/* The numbers of the format, for this folder only. */
enum {
    FORMAT_VERSION_WRITTEN = 10, /* Redis 7.0 */
    FORMAT_VERSION_FIELDS = 12,  /* Redis 7.4, the first with field deadlines */
    FORMAT_VERSION_CHECKSUM = 5, /* the first whose files end in one */
    FORMAT_VERSION_REDIS_8_8 = 14,
    FORMAT_VERSION_TEMPLATES = 15, /* Redis 8.10 */
    FORMAT_VERSION_BITMAPS = 16,
    FORMAT_VERSION_MAX = 17,        /* Redis 8.12 */
    FORMAT_VERSION_VALKEY = 80,     /* Valkey 9, whose codes above 21 are its own */
    FORMAT_VERSION_VALKEY_MAX = 81, /* Valkey 9.2 */
    FORMAT_MAGIC_BYTES = 9,
    FORMAT_FOOTER_BYTES = 10, /* of a payload: version and checksum */
    FORMAT_ID_BYTES = 16
};

/* The first byte of a record: the encoding of a value, or one of the records from CODE_NO_EVICTION on. */
enum format_code {
    CODE_STRING = 0,
    CODE_LIST = 1,
    CODE_SET = 2,
    CODE_ZSET_TEXT = 3,
    CODE_HASH = 4,
    CODE_ZSET = 5,
    CODE_MODULE = 7,
    CODE_HASH_ZIPMAP = 9,
    CODE_LIST_ZIPLIST = 10,
    CODE_SET_INTSET = 11,
    CODE_ZSET_ZIPLIST = 12,
    CODE_HASH_ZIPLIST = 13,
    CODE_LIST_ZIPLISTS = 14,
    CODE_STREAM_1 = 15,
    CODE_HASH_LISTPACK = 16,
    CODE_ZSET_LISTPACK = 17,
    CODE_LIST_LISTPACKS = 18,
    CODE_STREAM_2 = 19, /* adds counters */
    CODE_SET_LISTPACK = 20,
    CODE_STREAM_3 = 21, /* adds when a consumer was active */
    CODE_VALKEY_HASH_DEADLINES = 22,
    CODE_VALKEY_PATH_HASH = 23,
    CODE_HASH_DEADLINES = 24,
    CODE_HASH_LISTPACK_DEADLINES = 25,
    CODE_STREAM_4 = 26, /* adds idempotent producers */
    CODE_STREAM_5 = 27, /* adds pending entries without a consumer */
    CODE_ARRAY = 28,
    CODE_TEMPLATE_LISTPACK = 29, /* reader_template.c shows these four */
    CODE_TEMPLATE_LISTPACK_BY_ID = 30,
    CODE_TEMPLATE_PLAIN = 31,
    CODE_TEMPLATE_PLAIN_BY_ID = 32,
    CODE_BITMAP = 33,
    CODE_SET_LISTPACK_DEADLINES = 34,
    CODE_SET_DEADLINES = 35,
    CODE_VALUE_MAX = CODE_SET_DEADLINES,
    CODE_NO_EVICTION = 241, /* Redis: marks the next key */
    CODE_TEMPLATE = 242,    /* Redis. Valkey uses it only towards a replica that asks for that. */
    CODE_EXTENSION = 243,   /* Redis: a module's metadata of a key. Valkey: a slot that is being imported. */
    CODE_SLOT_SIZES = 244,
    CODE_FUNCTIONS = 245,
    CODE_MODULE_DATA = 247,
    CODE_IDLE = 248,
    CODE_FREQUENCY = 249,
    CODE_AUX = 250,
    CODE_TABLE_SIZES = 251,
    CODE_DEADLINE_MS = 252,
    CODE_DEADLINE_SECONDS = 253,
    CODE_DATABASE = 254,
    CODE_END = 255
};

/* The first byte of a length or a string. Below LENGTH_14 it is the length itself. */
enum {
    LENGTH_14 = 0x40,
    LENGTH_32 = 0x80,
    LENGTH_64 = 0x81,
    STRING_INT8 = 0xc0,
    STRING_INT16 = 0xc1,
    STRING_INT32 = 0xc2,
    STRING_LZF = 0xc3
};

enum { LISTPACK_HEADER_BYTES = 6, PACKED_END = 0xff, PACKED_COUNT_UNKNOWN = 0xffff };
enum { ENTRY_DELETED = 1, ENTRY_SAME_FIELDS = 2 }; /* flags of a stream entry */
#endif
