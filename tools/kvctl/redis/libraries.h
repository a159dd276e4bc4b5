#ifndef KVCTL_LIBRARIES_H
#define KVCTL_LIBRARIES_H
#include "client/wire/txn.h"
#include "server/txn/script/library.h"
#include "tools/kvctl/kvctl.h"

/* kvd's function libraries, for import, export and migration. They belong to the cluster, not to a keyspace. */

/* Runs FUNCTION with these arguments. An error reply becomes KV_BAD_ARGUMENT, with its text in r->text. */
enum kv_err libraries_call(struct kvctl *k, const struct kv_slice *args, uint32_t count, struct kv_result *r);
/* Whether a call failed because of its library or the user's rights, so that repeating it cannot help. */
bool libraries_is_refusal(const struct kv_result *r);
/* Appends the records of all libraries, as an RDB file holds them. */
enum kv_err libraries_dump(struct kvctl *k, struct kv_buf *out, struct kv_result *r);

/* The libraries of a server, as FUNCTION LIST WITHCODE describes them. Zeroed, the list is empty. */
struct listed_library {
    struct kv_slice name, code;
    struct kv_slice functions; /* one flat RESP2 map for each */
};
struct library_list {
    struct listed_library *at;
    uint32_t count;
    struct kv_arena memory;
};
/* Both replace the list. The first copies a reply of any server, and returns false if memory is lacking. */
bool library_list_parse(struct kv_slice reply, struct library_list *out);
enum kv_err library_list_read(struct kvctl *k, struct library_list *out, struct kv_result *r);
void library_list_free(struct library_list *list);
const struct listed_library *library_list_find(const struct library_list *list, struct kv_slice name); /* or NULL */
/* Takes one function off the front of a library's `functions`, and returns its name. */
struct kv_slice library_function_take(struct kv_slice *functions);

/* Replaces `out` by the name that the first line of a library gives it. */
void library_name_of(struct kv_slice code, struct kv_buf *out);

/* A set of names of libraries, kept as hashes. It has room for as many libraries as kvd has. */
struct library_names {
    uint32_t count;
    uint64_t hashes[LIBRARY_FUNCTIONS_MAX];
};
bool library_names_has(const struct library_names *names, struct kv_slice name); /* `names` may be NULL */
void library_names_add(struct library_names *names, struct kv_slice name);

/* What storing a library does to those that kvd has. With --db or --keyspace the cluster is shared with other
 * applications, and a load may change only the libraries that it has brought. */
enum library_effect {
    LIBRARY_OWN,    /* the library is new, or the load may replace it */
    LIBRARY_COMMON, /* another application has the same code */
    LIBRARY_CLASH   /* another application has other code under this name */
};
#define LIBRARY_CLASH_TEXT "kvd has other code under this name; rename the library, or delete it in kvd"
struct databases;
enum library_effect library_effect_of(const struct databases *d, const struct library_list *present,
                                      const struct library_names *brought, struct kv_slice name, struct kv_slice code);
#endif
