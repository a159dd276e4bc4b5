#ifndef SERVER_CORE_ACL_PATCH_H
#define SERVER_CORE_ACL_PATCH_H
#include "client/base/arena.h"
#include "server/core/access_table.h"

/* A patch holds the wanted rows of some users. ACCESSEDIT replace-users stores all of them or none, and only if those
 * users are still as the patch found them. ACL SETUSER and kvctl build their changes this way, so parsing rules and
 * hashing passwords stay out of the replicated state machine. */
struct acl_patch {             /* A patch starts zeroed. */
    struct access_table table; /* table.version sums the users' earlier fingerprints. With 0, any users are replaced. */
    struct kv_buf args;        /* The array of kv_slice holds the verb, and then the names of the users. */
    struct kv_arena words;
    bool has_failed;      /* Memory ran out. */
    bool avoids_wrapping; /* A password that is given in the clear is hashed as at feature level 6. */
    bool skips_hashing;   /* The patch only checks the rules, and must not be sent. */
};
void acl_patch_free(struct acl_patch *p);

/* Returns the arguments of ACCESSEDIT, which live as long as the patch, or nullptr if memory ran out. Call it once. */
const struct kv_slice *acl_patch_finish(struct acl_patch *p, uint32_t *count);

/* Names a user, and copies its rows from `t`. A named user that is left without rows is removed. Returns false, and
 * does nothing, if the patch names that user already. */
bool acl_patch_begin_user(struct acl_patch *p, const struct access_table *t, const char *user);
void acl_patch_put(struct acl_patch *p, struct access_row row); /* The row's words are copied. */
/* Sets the attribute with that prefix, or removes it if `value` is nullptr. */
void acl_patch_attribute(struct acl_patch *p, const char *prefix, const char *user, const char *value);
void acl_patch_grant_databases(struct acl_patch *p, const char *user); /* Grants `write` on databases 0 to 15. */

/* Applies the arguments of ACL SETUSER. A new user starts as `off -@all`, without rights. A password that the user has
 * already keeps its hash, so its connections stay open. Each password takes up to 0.3 s, so a node must call this off
 * its loop. Returns false after appending the reason to `why`. */
[[nodiscard]] bool acl_patch_set_user(struct acl_patch *p, const char *user, const struct kv_slice *rules,
                                      uint32_t count, struct kv_buf *why);
#endif
