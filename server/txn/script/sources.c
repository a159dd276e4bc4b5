#include "server/txn/script/sources.h"

#include <openssl/sha.h>
#include <sodium.h>
#include <stdlib.h>

#include "client/base/hash.h"

struct script_source {
    struct script_source *older, *newer;
    struct script_sha sha;
    bool is_stored;
    size_t size;
    uint8_t text[];
};

struct script_sha script_sha_of(struct kv_slice bytes)
{
    uint8_t digest[SHA_DIGEST_LENGTH];
    struct script_sha sha;
    SHA1(bytes.data, bytes.size, digest);
    sodium_bin2hex(sha.text, sizeof sha.text, digest, sizeof digest);
    return sha;
}

struct script_sha script_sources_sha_of(const struct script_sources *s, struct kv_slice text)
{
    enum { RECENT_MAX = 16 };
    const struct script_source *e = s->newest;
    for (int i = 0; i < RECENT_MAX && e != NULL; i++, e = e->older)
        if (kv_slice_eq(kv_slice(e->text, e->size), text)) return e->sha;
    return script_sha_of(text);
}

bool script_sha_parse(struct kv_slice text, struct script_sha *out)
{
    if (text.size != SCRIPT_SHA_BYTES) return false;
    *out = (struct script_sha){0};
    for (size_t i = 0; i < SCRIPT_SHA_BYTES; i++)
        out->text[i] = (char)(text.data[i] >= 'A' && text.data[i] <= 'Z' ? text.data[i] - 'A' + 'a' : text.data[i]);
    return true;
}

/* Of two scripts with the same hash only the later is kept. */
static uint64_t hash_of(const struct script_sha *sha)
{
    return kv_hash64(kv_slice(sha->text, SCRIPT_SHA_BYTES), 0);
}

static void unlink_source(struct script_sources *s, struct script_source *e)
{
    *(e->older != NULL ? &e->older->newer : &s->oldest) = e->newer;
    *(e->newer != NULL ? &e->newer->older : &s->newest) = e->older;
}

static void link_newest(struct script_sources *s, struct script_source *e)
{
    e->older = s->newest;
    e->newer = NULL;
    *(e->older != NULL ? &e->older->newer : &s->oldest) = e;
    s->newest = e;
}

static void drop(struct script_sources *s, struct script_source *e)
{
    unlink_source(s, e);
    (void)kv_map_remove(&s->by_sha, hash_of(&e->sha));
    s->size_bytes -= sizeof *e + e->size;
    free(e);
}

static struct script_source *lookup(const struct script_sources *s, const struct script_sha *sha)
{
    struct script_source *e = kv_map_get(&s->by_sha, hash_of(sha));
    return e != NULL && memcmp(e->sha.text, sha->text, SCRIPT_SHA_BYTES) == 0 ? e : NULL;
}

bool script_sources_is_stored(const struct script_sources *s, const struct script_sha *sha)
{
    const struct script_source *e = lookup(s, sha);
    return e != NULL && e->is_stored;
}

void script_sources_set_stored(struct script_sources *s, const struct script_sha *sha)
{
    struct script_source *e = lookup(s, sha);
    if (e != NULL) e->is_stored = true;
}

bool script_sources_find(struct script_sources *s, const struct script_sha *sha, struct kv_slice *text)
{
    struct script_source *e = lookup(s, sha);
    if (e == NULL) return false;
    unlink_source(s, e);
    link_newest(s, e);
    *text = kv_slice(e->text, e->size);
    return true;
}

bool script_sources_add(struct script_sources *s, const struct script_sha *sha, struct kv_slice text)
{
    if (script_sources_find(s, sha, &(struct kv_slice){0})) return true;
    struct script_source *e = kv_map_get(&s->by_sha, hash_of(sha));
    if (e != NULL) drop(s, e);
    while (s->oldest != NULL && s->size_bytes + sizeof *e + text.size > SCRIPT_SOURCES_BYTES_MAX) drop(s, s->oldest);
    e = malloc(sizeof *e + text.size);
    if (e == NULL || !kv_map_put(&s->by_sha, hash_of(sha), e)) {
        free(e);
        return false;
    }
    *e = (struct script_source){.sha = *sha, .size = text.size};
    if (text.size > 0) memcpy(e->text, text.data, text.size);
    link_newest(s, e);
    s->size_bytes += sizeof *e + text.size;
    return true;
}

void script_sources_clear(struct script_sources *s)
{
    for (struct script_source *e = s->oldest, *next; e != NULL; e = next) {
        next = e->newer;
        free(e);
    }
    kv_map_free(&s->by_sha);
    *s = (struct script_sources){0};
}
