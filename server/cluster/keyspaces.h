#ifndef SERVER_KEYSPACES_H
#define SERVER_KEYSPACES_H
#include "client/wire/database.h"
#include "server/core/node.h"

/* What this node knows of keyspaces: a copy of the rows that its replica of partition 0 has applied, read
 * anew after each of them changed, or what it was told of them. It may be behind the leader's, and says so: an id that was never heard of may
 * only be new. */
struct keyspaces *keyspaces_create(void); /* NULL: out of memory; knows `default` alone */
void keyspaces_destroy(struct keyspaces *k);

/* Reads the list from the local rows of partition 0. On an error the old list stays. */
enum kv_err keyspaces_read(struct worker *w, bool has_applied);
/* A node without a replica of partition 0 is told by who leads it, on each change and now and then; and by any other that
 * knows them when a link comes up, since partition 0 may have no leader then. */
struct peer_directory;
void keyspaces_tell(struct worker *w, uint32_t node); /* node 0: all others */
void keyspaces_learn(struct worker *w, const struct peer_directory *d);
/* The list as bytes, and from them after a restart. Whatever the node knows or hears otherwise replaces a recalled
 * list. */
void keyspaces_encode(const struct worker *w, struct kv_buf *out);
void keyspaces_recall(struct worker *w, struct kv_slice bytes);
/* Its replica of partition 0 is whole and has applied something, or it was told. */
bool keyspaces_are_known(const struct worker *w);

/* Valid until the next load; NULL: none that this node knows of. */
const struct kv_keyspace *keyspaces_find(const struct worker *w, uint32_t id);
const struct kv_keyspace *keyspaces_named(const struct worker *w, struct kv_slice name);
const struct kv_keyspace *keyspaces_default(const struct worker *w); /* never NULL */
/* Returns the storage that has the name now, for any id that the name has had (kv_keyspace_first_id()). What outlasts
 * a request keeps the first id, since a later one is forgotten when its storage is deleted. */
const struct kv_keyspace *keyspaces_current(const struct worker *w, uint32_t id);
/* These two return `id` itself if it is not known. */
uint32_t keyspaces_current_id(const struct worker *w, uint32_t id);
uint32_t keyspaces_first_id(const struct worker *w, uint32_t id);
bool keyspaces_is_ap(const struct worker *w, uint32_t id);   /* false also if it is not known */
bool keyspaces_is_adaptive(const struct worker *w, uint32_t id); /* likewise */
bool keyspaces_is_hidden(const struct worker *w, uint32_t id);   /* likewise: it is a restore's */
bool keyspaces_is_gone(const struct worker *w, uint32_t id); /* it was there, and was dropped */
/* The numbers of SELECT (client/wire/database.h). */
uint32_t keyspaces_database(const struct worker *w, uint32_t id); /* KV_DATABASE_NONE also if it is not known */
const struct kv_keyspace *keyspaces_of_database(const struct worker *w, uint32_t number);
/* A restart can bring back an older list, in which a named keyspace has a number that it has since lost. So those
 * numbers count only once the list has matched a linearizable read of partition 0, which keyspaces_confirm() notes. */
bool keyspaces_trust_numbers(const struct worker *w);
void keyspaces_confirm(struct worker *w);
/* All of them, `default` first; and the number of the state of partition 0 they are as of, 0: not known. */
const struct kv_keyspace *keyspaces_all(const struct worker *w, uint32_t *count, uint64_t *directory);
#endif
