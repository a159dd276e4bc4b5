#ifndef SERVER_SCRIPT_SOURCES_H
#define SERVER_SCRIPT_SOURCES_H
#include "client/base/map.h"

/* The scripts that a node knows by their SHA-1, in its memory. The least recently used go first. */
enum { SCRIPT_SHA_BYTES = 40, SCRIPT_SOURCES_BYTES_MAX = 32 << 20 };

struct script_sha {
    char text[SCRIPT_SHA_BYTES + 1]; /* lower-case hex */
};
struct script_sha script_sha_of(struct kv_slice bytes);
bool script_sha_parse(struct kv_slice text, struct script_sha *out); /* in either case */

struct script_sources { /* zeroed at first */
    struct kv_map by_sha;
    struct script_source *oldest, *newest;
    size_t size_bytes;
};
/* The text is valid until the next script_sources_add() or _clear(). */
bool script_sources_find(struct script_sources *s, const struct script_sha *sha, struct kv_slice *text);
bool script_sources_add(struct script_sources *s, const struct script_sha *sha,
                        struct kv_slice text); /* false: memory */
/* Whether the catalog is known to have it too. */
bool script_sources_is_stored(const struct script_sources *s, const struct script_sha *sha);
void script_sources_set_stored(struct script_sources *s, const struct script_sha *sha);
/* As script_sha_of(), but a source that ran recently is compared instead of hashed. */
struct script_sha script_sources_sha_of(const struct script_sources *s, struct kv_slice text);
void script_sources_clear(struct script_sources *s);
#endif
