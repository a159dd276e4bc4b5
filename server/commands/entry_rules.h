#ifndef SERVER_COMMANDS_ENTRY_RULES_H
#define SERVER_COMMANDS_ENTRY_RULES_H

/* What a stored log entry means. Every entry carries a feature level, and is applied by the rules of that level for as
 * long as any log or kvlog may hold it: replicas checkpoint at different indexes, so each must replay an old entry
 * exactly as the others once applied it.
 *
 * The value of a rule is the level that introduced it; entry_has() tests for it. Levels 1 to 6 are frozen. Neither
 * their rules nor the code on either side of such a test may change. No node writes an entry below level 6. */
/* clang-format off */
enum entry_rule {
    ENTRY_COLLECTIONS = 2,          /* a key may have elements */
    ENTRY_LONG_KEYS = 2,            /* keys over 480 bytes */
    ENTRY_AP_KEYSPACES = 2,         /* keyspaces replicated by quorums */
    ENTRY_FEEDS = 2,                /* change feeds */
    ENTRY_USERS = 2,                /* the access table */
    ENTRY_SAGAS = 2,                /* sagas as jobs */
    ENTRY_IDEMPOTENCY_KEYS = 2,     /* long stored replies, and their retention by keyspace */
    ENTRY_NODE_ADDRESSES = 2,       /* host names, and nodes that change their address */
    ENTRY_LARGE_VALUES = 3,         /* 8 MiB by default; keys and catalog rows are exempt from limit.value */
    ENTRY_LARGE_COMMANDS = 3,       /* commands that are applied in chunks */
    ENTRY_METERED_COMMANDS = 3,     /* a command stops at its limit of work or reply size */
    ENTRY_PARTIAL_READS = 3,        /* commands and read-ahead read only the elements that they need */
    ENTRY_RANK_TREES = 3,           /* sorted sets count their members in a tree */
    ENTRY_LATER_OPTIONS = 3,        /* options of Redis releases after 7.0 */
    ENTRY_BATCHES = 3,              /* transactions share locks and log entries */
    ENTRY_WATCH_PLACEHOLDERS = 3,   /* a flush spares the WATCH of a missing key */
    ENTRY_CUT_COLLECTIONS = 3,      /* a replica refuses a collection that its boundary cuts */
    ENTRY_SAGA_OWNERS = 3,          /* a saga has a user and a keyspace, and can be abandoned */
    ENTRY_CLUSTER_SETTINGS = 3,     /* settings in the access table */
    ENTRY_NODE_REPLACE = 3,         /* a joining node may take the place of another */
    ENTRY_REGROWTH = 3,             /* a keyspace may have a target number of replicas */
    ENTRY_AP_QUORUM_RULES = 3,      /* quorums follow N, and a keyspace records its first number of replicas */
    ENTRY_METERED_PATTERNS = 4,     /* matching a glob counts towards the limits of commands and transactions */
    ENTRY_PENDING_HEADS = 4,        /* the elements of a restore have an owner before their head arrives */
    ENTRY_LONG_HOSTS = 4,           /* host names over 63 bytes */
    ENTRY_ELEMENT_LIMIT = 4,        /* an element that a backup could not hold is refused */
    ENTRY_LAYOUTS = 4,              /* a keyspace has a layout */
    ENTRY_CONDITIONAL_ALTERS = 4,   /* an alteration is refused if the settings that it was based on have changed */
    ENTRY_FORMER_REPLICAS = 4,      /* cancelling the first alteration of `default` restores its number of replicas */
    ENTRY_CLOCK_DOUBT = 5,          /* an entry may name a later time than its stamp, from which lifetimes count */
    ENTRY_IMPLIED_TARGETS = 5,      /* a keyspace records that nobody chose its target number of replicas */
    ENTRY_LIFETIMES = 5,            /* KVPUT takes a duration in place of a deadline */
    ENTRY_ALTERED_STRICTNESS = 5,   /* an AP keyspace may change between sloppy and strict quorums */
    ENTRY_KEYSPACE_SETTINGS = 5,    /* a keyspace records its database number, its protection and its budget */
    ENTRY_STRING_PIECES = 5,        /* a long string is stored in pieces */
    ENTRY_UNCHANGED_BITS = 5,       /* a SETBIT that changes nothing writes nothing */
    ENTRY_PACKS = 5,                /* a new small hash, set, list or sorted set is one row */
    ENTRY_FIELD_DEADLINES = 5,      /* the fields of a hash may have deadlines */
    ENTRY_STREAM_BLOCKS = 5,        /* new stream entries are stored in blocks */
    ENTRY_PREPARED_EFFECTS = 5,     /* a lock may hold the effects of its key */
    ENTRY_KEPT_ROWS = 5,            /* the large rows that a write has read count as its working memory */
    ENTRY_RECORDED_MESSAGES = 5,    /* the dedup record of a script holds what it has published */
    ENTRY_NUMBERED_PIECES = 5,      /* the pieces of a long dedup record keep its client and sequence in their subs */
    ENTRY_USER_ATTRIBUTES = 5,      /* a user has a starting keyspace of its own, and may have two passwords */
    ENTRY_DROPPED_RIGHTS = 5,       /* the grants on a keyspace end with it */
    ENTRY_OWNER_ROWS = 5,           /* partition 0 lists the nodes that may hold each partition */
    ENTRY_KEY_OWNERS = 5,           /* each user has its own idempotency keys */
    ENTRY_VALKEY_REPLIES = 5,       /* options, errors and the spelling of scores follow Valkey 9.1, not Redis 7.0 */
    ENTRY_GROUP_PROGRESS = 5,       /* a group's count of entries read survives trims; consumers have an active time */
    ENTRY_ONE_PARTITION = 5,        /* an adaptive keyspace starts with one partition */
    ENTRY_REMOVED_USERS = 5,        /* the access table records that it has had a user */
    ENTRY_LONG_STRINGS = 6,         /* strings outgrow 8 MiB, omit their zeros, and stay in pieces in transactions */
    ENTRY_RECENT_PAYLOADS = 6,      /* RESTORE reads Redis 8.12 and Valkey 9.2; DUMP refuses disputed sizes */
    ENTRY_OWN_DATABASE_ZERO = 6,    /* a user's starting keyspace stays its database 0 despite a right on `default` */
    ENTRY_SMALL_LOGGED_READS = 6,   /* a logged read records no reply if it needs much memory, or is OBJECT */
    ENTRY_WATCHED_FIELDS = 6,       /* a condition on the version of a hash fails once one of its fields is due */
    ENTRY_VOLATILE_POLICIES = 6,    /* the eviction policies volatile-lru and volatile-lfu */
    ENTRY_REDIS_8_OPTIONS = 6,      /* the options that Redis 8 added to SET, BITOP, XADD and XTRIM */
    ENTRY_SWAPS = 6,                /* hidden keyspaces, successors, and the feed events of a restore's swap */
    ENTRY_LISTPACKS = 6,            /* a small set keeps its order; it and a small list have the encoding listpack */
    ENTRY_CUT_STREAMS = 6,          /* A split refuses to cut a stream whose entries are all in its head. */
    ENTRY_LARGE_KEPT_REPLIES = 6,   /* The retry of a command gets a reply of up to DEDUP_KEYED_REPLY_BYTES. */
    ENTRY_LAG_AFTER_TRIMS = 6,      /* The lag of a group that a trim has overtaken is the length of its stream. */
    ENTRY_ROLES = 6,                /* a standby's note has rows of its own, and an open saga can be forgotten */
    ENTRY_ENDED_FILES = 6,          /* the keys and users from a node's files end when it is removed or replaced */
    ENTRY_ACCESS_RULES = 7,         /* Users have rules and wrapped passwords, and several change in one entry. */
    ENTRY_BRIEF_EVENTS = 7,         /* A feed's event lacks the value of a string that was written in pieces. */
    ENTRY_UNCHANGED_FIELDS = 7,     /* A BITFIELD that changes nothing writes nothing. */
    ENTRY_NAMED_OPTIONS = 7,        /* The refusal of an option that kvd lacks names that option. */
    ENTRY_PENDING_RANGES = 7,       /* A trim with DELREF deletes runs of pending entries as ranges. */
    ENTRY_COPIED_STRINGS = 7,       /* A string in one row counts less than its size as a transaction's work. */
    ENTRY_UNSEARCHED_ANCHORS = 7,   /* A split is refused if too many keys at its boundary might be collections. */
    ENTRY_DRILLS = 7,               /* The end of a drill brings back the access table of its start. */
    ENTRY_MACHINES = 7,             /* A node's row names its machine. */
    ENTRY_SWAPPED_NAMES = 7,        /* A restore gives the name of a CP keyspace to other storage, and copies no row. */
    ENTRY_WHOLE_REPLIES = 7,        /* The dedup record of a write keeps its whole reply. */
    ENTRY_MEMORY_ALLOWANCE = 7,     /* A write that needs much memory is refused, and then runs in a batch. */
    ENTRY_VERSION_BASES = 7,        /* Loading a partition raises the epoch of its versions. */
};
/* clang-format on */

/* How an entry of level 1 refuses what came with level 2. */
#define ENTRY_REFUSAL_LEVEL_1 "this needs feature level 2; next: upgrade every node, then run kvctl upgrade finalize"
#endif
