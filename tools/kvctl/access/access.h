#ifndef KVCTL_ACCESS_H
#define KVCTL_ACCESS_H
#include <jansson.h>

#include "server/core/acl/patch.h"
#include "server/core/passwd.h"
#include "tools/kvctl/kvctl.h"

/* What the commands about users and rate limits share. All return an exit code, and have explained a failure. */

int access_read(struct kvctl *k, struct access_table *out);
/* Sends ACCESSEDIT with these words, then waits until the nodes that answer enforce the change. */
int access_edit(struct kvctl *k, const char *const *words, uint32_t count);
/* The same for a change that ends rights. It returns EXIT_NO_QUORUM unless every node has confirmed the change. */
int access_revoke(struct kvctl *k, const char *const *words, uint32_t count);
/* Sends a patch, as access_revoke() if it ends rights, and otherwise as access_edit(). */
int access_replace(struct kvctl *k, struct acl_patch *p, bool ends_rights);
int access_has_rules(struct kvctl *k, bool *has_rules); /* Finds whether the cluster has reached their feature level. */
int access_refuse_rules(struct kvctl *k);               /* Explains that rules need a finalized cluster. */
/* Finds the user of the table that this kvctl is logged in as. Its name is "" for a key from a node's file. */
int access_self(struct kvctl *k, const struct access_table *t, const char **name);
/* Whether the cluster admits a key or a user that is in the files of that node alone. False also if it cannot tell. */
bool access_has_files_of(struct kvctl *k, uint32_t node);
/* Asks for a new password, or reads one line of stdin, and hashes it. */
int passwd_ask(const struct kvctl *k, char line[PASSWD_LINE_BYTES]);

/* ---- user_apply.c ---- */

struct wanted_user {
    const char *name;
    struct kv_slice rules; /* The rules are a line of ACL LIST behind the name, with passwords and on or off. */
    json_t *rights; /* The object maps keyspaces to rights. With nullptr, the user may write databases 0 to 15. */
    const char *starts_in;    /* With nullptr, the rights imply the starting keyspace. */
    struct kv_slice password; /* The rule ">PASSWORD" stands apart, since it may have blanks. It may be empty. */
    bool is_on;               /* The user is enabled unless `rules` say otherwise. */
};
/* Checks a user without a cluster, and without hashing. Returns false after appending the reason to `why`. */
[[nodiscard]] bool wanted_user_check(const struct wanted_user *u, struct kv_buf *why);
/* Sets is_same[i] to whether the cluster has user i as it is wanted, including its passwords. */
int users_compare(struct kvctl *k, const struct wanted_user *users, uint32_t count, bool *is_same);
/* Changes all users or none. With `prunes`, it removes the others, apart from the one that runs the command. */
int users_apply(struct kvctl *k, const struct wanted_user *users, uint32_t count, bool prunes);

int users_replace_at_level_6(struct kvctl *k, const struct acl_patch *p); /* Sends the patch as separate edits. */

/* acl_patch_set_user() with the words of `first`, those of `rules`, and `password` as in wanted_user. */
[[nodiscard]] bool user_rules_apply(struct acl_patch *p, const char *user, const char *first, struct kv_slice rules,
                                    struct kv_slice password, struct kv_buf *why);
void user_start_put(struct acl_patch *p, const char *user, const char *keyspace); /* `keyspace` may be nullptr. */
#endif
