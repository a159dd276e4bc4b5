#ifndef SERVER_CORE_ACCESS_TABLE_H
#define SERVER_CORE_ACCESS_TABLE_H
#include "client/base/buf.h"
#include "client/base/err.h"

/* The cluster's users, keys, grants and rate limits. The table is one row of partition 0, and has the same form on the
 * wire and in the file `access`: a line "version N", then one line per row, sorted, with single spaces between words.
 * The first KEY words of a row identify it.
 *
 *   X(KIND, "first word", KEY, words) */
#define ACCESS_KINDS(X)                                                                                                \
    X(CLOSED, "closed", 0, 0)           /* a password has existed, so anonymous clients are refused */                 \
    X(USER, "user", 1, 2)               /* NAME, an Argon2id line | ACCESS_NO_LOGIN | ACCESS_NO_PASSWORD */            \
    X(KEY, "key", 1, 2)                 /* public key in hex, USER */                                                  \
    X(GRANT, "grant", 2, 3)             /* USER, KEYSPACE | *, right */                                                \
    X(LIMIT, "limit", 2, 5)             /* USER | *, KEYSPACE | *, requests, period in ms, burst */                    \
    X(SETTING, "setting", 1, 2)         /* NAME, value: of the whole cluster, or see access_attribute */               \
    X(FILE_CLOSED, "file-closed", 1, 1) /* NODE: it has resp.password or resp.users */                                 \
    X(FILE_KEY, "file-key", 2, 2)       /* public key in hex, NODE: from its client.keys */                            \
    X(FILE_USER, "file-user", 2, 4)     /* NAME, NODE, KEYSPACE | *, an Argon2id line */

#define ACCESS_ALL         "*"
#define ACCESS_NO_LOGIN    "-"    /* the user has keys only */
#define ACCESS_UNSET       "-"    /* as the value of a setting: removes it */
#define ACCESS_NO_PASSWORD "open" /* Any password is right. Anonymous clients act as `default` if it has this. */

#define ACCESS_HAD_USERS "had-users" /* a setting from the first removal of a user on: a restore then adds none */

/* The setting that tells every node the cluster's role (backup/archive/role.h). A primary has none. */
#define ACCESS_ROLE      "role"
#define ACCESS_STANDBY   "standby"   /* The cluster is read-only, and its keys come from an archive. */
#define ACCESS_READ_ONLY "read-only" /* The cluster is read-only, and still has its own keys. */
#define ACCESS_DRILL     "drill"
static inline bool access_role_is_read_only(const char *role)
{
    return strcmp(role, ACCESS_STANDBY) == 0 || strcmp(role, ACCESS_READ_ONLY) == 0;
}

/* The setting PREFIX + PUBLIC KEY lets another site ask for the cluster's role, or also fence the cluster
 * (tools/recovery/standby/pairing.h). */
#define ACCESS_STANDBY_KEY "standby-key:"
#define ACCESS_MAY_ASK     "ask"
#define ACCESS_MAY_FENCE   "fence"

/* The claims on the lock of `kvctl node restart` are the settings PREFIX + ID (tools/kvctl/cluster/restart_lock.h). */
#define ACCESS_RESTART "restart:"

/* Sentinel's master names are the settings PREFIX + NAME (protocol/sentinel/names.h). */
#define ACCESS_MASTER         "master:"       /* the operator has set the name */
#define ACCESS_MASTER_ASKED   "master-asked:" /* a client has used it while none was set */
#define ACCESS_MASTER_DEFAULT "mymaster"
enum {
    ACCESS_MASTERS_MAX = 128,
    ACCESS_MASTER_BYTES_MAX = 100,
    ACCESS_MASTER_SETTING_BYTES = sizeof ACCESS_MASTER_ASKED + ACCESS_MASTER_BYTES_MAX
};
bool access_is_master_name(struct kv_slice name);

/* A user's attribute is the setting PREFIX + USER. */
#define ACCESS_START        "start/"        /* the keyspace in which its Redis connections start */
#define ACCESS_OWN_ZERO     "own-zero/"     /* that keyspace is its database 0, even with a right on `default` */
#define ACCESS_OLD_PASSWORD "old-password/" /* an Argon2id line that is still accepted */
#define ACCESS_RULES        "rules/"        /* The user's rules have the form that acl_rules_store() writes. */
#define ACCESS_OFF          "off/"          /* The user is disabled. */

#define NOTIFY_SETTING "notify-keyspace-events"

/* The admitting node turns these two verbs of ACCESSEDIT into ACCESS_REPLACE_USERS. Their arguments and replies are
 * those of the subcommands of ACL. */
#define ACCESS_SET_USER    "setuser"
#define ACCESS_DELETE_USER "deluser"
/* commands/catalog/exec_access.h describes the other verbs. */
#define ACCESS_REPLACE_USERS "replace-users"
#define ACCESS_ADD_EVENTS    "add-events"

enum {
    ACCESS_ATTRIBUTE_BYTES = 96, /* A prefix and a user's name fit. */
    ACCESS_WORDS_MAX = 5,
    ACCESS_TABLE_BYTES_MAX = 1 << 20,
    ACCESS_LIMITS_MAX = 1024,
    ACCESS_RATE_MAX = 10000000, /* requests a second */
    ACCESS_PERIOD_MS_MAX = 24 * 3600 * 1000
};

/* Each includes those before it. */
enum access_right { RIGHT_NONE, RIGHT_READ, RIGHT_WRITE, RIGHT_ADMIN };
const char *access_right_text(enum access_right right);
enum access_right access_right_parse(const char *text); /* RIGHT_NONE: it names no right */

enum access_kind {
#define X(kind, word, key, words) ACCESS_ROW_##kind,
    ACCESS_KINDS(X)
#undef X
        ACCESS_KIND_COUNT
};

struct access_row {
    enum access_kind kind;
    const char *words[ACCESS_WORDS_MAX]; /* printable, without spaces */
};

struct access_table { /* zero: empty */
    uint64_t version; /* rises with every change */
    struct access_row *rows;
    uint32_t count, capacity;
    char *text; /* owned; the words of parsed rows */
};

/* Empty text is the empty table. KV_MALFORMED, KV_TOO_BIG, KV_NO_MEMORY: `out` is empty. */
enum kv_err access_table_parse(struct kv_slice text, struct access_table *out);
/* Reads only the version of an encoded table. Returns false if the text does not begin with one. */
bool access_table_version(struct kv_slice text, uint64_t *out);
void access_table_encode(const struct access_table *t, struct kv_buf *out);
void access_table_free(struct access_table *t);

/* The first row of that kind that begins with these words, or NULL. A NULL word matches all. */
const struct access_row *access_table_find(const struct access_table *t, enum access_kind kind, const char *first,
                                           const char *second);
/* The row after `row` if it has the same kind and, unless `first` is NULL, that first word. */
const struct access_row *access_table_next(const struct access_table *t, const struct access_row *row,
                                           const char *first);
const struct access_row *access_table_attribute(const struct access_table *t, const char *prefix, const char *user);
/* The user whom a password, key, grant, limit or attribute belongs to; NULL for other rows. */
const char *access_row_user(const struct access_row *row);
/* Returns whether the row is a password, key, grant or attribute of that user. */
bool access_row_describes(const struct access_row *row, const char *user);
/* Returns a hash of what those rows mean. Stored log entries compare it, so it must never change. */
uint64_t access_table_fingerprint(const struct access_table *t, const char *user);
const char *access_table_rules(const struct access_table *t, const char *user); /* Returns nullptr for none. */
/* Returns the higher of the user's rights on that keyspace and on all. */
enum access_right access_table_right(const struct access_table *t, const char *user, const char *keyspace);
/* The keyspace in which the user's Redis connections start: its attribute, or else access_table_start_implied().
 * Anonymous clients never log in, so they start in `default`. */
const char *access_table_start(const struct access_table *t, const char *user);
/* `default` if the user may use that or has no grant, and else the first keyspace that it has a grant on. */
const char *access_table_start_implied(const struct access_table *t, const char *user);
/* Whether the user's database 0 is the keyspace that it starts in, and not `default`. */
bool access_table_has_own_zero(const struct access_table *t, const char *user);
/* Returns what follows `prefix` in the name of the next setting that has it, or NULL. *cursor starts at 0. */
const char *access_table_next_name(const struct access_table *t, const char *prefix, uint32_t *cursor);

/* Adds the row, or replaces the one with its key. The words are borrowed until the table is freed. False: no memory. */
bool access_table_put(struct access_table *t, struct access_row row);
void access_table_remove(struct access_table *t, const struct access_row *row);
/* Removes the settings that describe the present state of one cluster: its role, the keys of its standbys, and the
 * claims on its restart lock. They are neither saved, restored nor mirrored. */
void access_table_remove_transient(struct access_table *t);
/* Removes the rows of that kind whose word number `at` is `word`, and returns how many there were. */
uint32_t access_table_remove_where(struct access_table *t, enum access_kind kind, uint32_t at, const char *word);
void access_table_remove_user(struct access_table *t, const char *user); /* with all rows that belong to it */
#endif
