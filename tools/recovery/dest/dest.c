#include <ctype.h>
#include <errno.h>
#include <sodium.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "client/base/text.h"
#include "client/env/secret.h"
#include "tools/recovery/dest/backend.h"
#include "tools/recovery/dest/background.h"

/* Names, limits and encryption, which are the same on every backend. An encrypted object is
 *
 *   magic (8) | key id (8) | nonce (24) | XChaCha20-Poly1305 of the bytes, with the name as associated data
 *
 * The cipher's key and the key id are derived from the key file. The id only tells a wrong key from damage. */
enum {
    MAGIC_BYTES = 8,
    KEY_ID_BYTES = 8,
    NONCE_BYTES = crypto_aead_xchacha20poly1305_ietf_NPUBBYTES,
    HEADER_BYTES = MAGIC_BYTES + KEY_ID_BYTES + NONCE_BYTES,
    OVERHEAD_BYTES = HEADER_BYTES + crypto_aead_xchacha20poly1305_ietf_ABYTES,
    PATIENCE_MS = 30000,
};
enum subkey { SUBKEY_CIPHER = 1, SUBKEY_ID = 2 };
static_assert(DEST_OBJECT_BYTES_MAX + OVERHEAD_BYTES <= DEST_STORED_BYTES_MAX, "an encrypted object can be read");
static_assert(DEST_KEY_BYTES == crypto_kdf_KEYBYTES && DEST_KEY_BYTES == crypto_aead_xchacha20poly1305_ietf_KEYBYTES,
              "one size of key");
static const uint8_t magic[MAGIC_BYTES] = {0xff, 0xff, 0xff, 0xff, 'k', 'v', 'd', 1};

enum kv_err dest_fail(struct dest *d, enum kv_err err, const char *name, const char *format, ...)
{
    char cause[400], plain[DEST_WHY_BYTES];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(cause, sizeof cause, format, args);
    va_end(args);
    bool needs_slash = name[0] != '\0' && d->location[0] != '\0' && d->location[strlen(d->location) - 1] != '/';
    (void)snprintf(plain, sizeof plain, "%s%s%s: %s", d->location, needs_slash ? "/" : "", name, cause);
    struct kv_buf text = {0};
    kv_escape(&text, kv_str(plain), KV_ESCAPE_CONTROLS, "");
    kv_buf_append_u8(&text, 0);
    (void)snprintf(d->why, sizeof d->why, "%s", text.failed ? "out of memory" : (const char *)text.data);
    kv_buf_free(&text);
    d->error = 0;
    return err;
}

bool dest_goes_on(struct dest *d)
{
    return d->waiting == NULL || d->waiting(d->context);
}

uint64_t dest_now_ms(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

bool dest_name_is_valid(const char *name)
{
    size_t size = strlen(name);
    if (size == 0 || size >= DEST_NAME_BYTES || name[size - 1] == '/') return false;
    for (size_t i = 0; i < size; i++) {
        bool begins_segment = i == 0 || name[i - 1] == '/';
        bool is_plain = (isascii(name[i]) && isalnum(name[i])) || name[i] == '_' || name[i] == '-';
        if (!is_plain && (begins_segment || (name[i] != '.' && name[i] != '/'))) return false;
    }
    return true;
}

/* ---- the key ---- */

static enum kv_err key_read(struct dest *d, const char *path)
{
    static_assert(sizeof d->key == SECRET_KEY_BYTES);
    char why[256];
    d->has_key = secret_key_load(path, false, d->key, why, sizeof why) == KV_OK;
    return d->has_key ? KV_OK : dest_fail(d, KV_BAD_ARGUMENT, "", "key file %s", why);
}

static void subkey_derive(const struct dest *d, enum subkey which, uint8_t out[DEST_KEY_BYTES])
{
    crypto_kdf_derive_from_key(out, DEST_KEY_BYTES, which, "kvd-dest", d->key);
}

static bool looks_encrypted(struct kv_slice bytes)
{
    return bytes.size >= MAGIC_BYTES && memcmp(bytes.data, magic, MAGIC_BYTES) == 0;
}

/* Turns *bytes into what is stored, which is valid until the next call. */
static enum kv_err seal(struct dest *d, const char *name, struct kv_slice *bytes)
{
    assert(dest_name_is_valid(name));
    if (bytes->size > DEST_OBJECT_BYTES_MAX)
        return dest_fail(d, KV_TOO_BIG, name, "over %d MiB", DEST_OBJECT_BYTES_MAX >> 20);
    if (looks_encrypted(*bytes)) return dest_fail(d, KV_BAD_ARGUMENT, name, "it begins like an encrypted object");
    if (!d->has_key) return KV_OK;
    uint8_t key[DEST_KEY_BYTES];
    kv_buf_clear(&d->sealed);
    uint8_t *out = kv_buf_reserve(&d->sealed, bytes->size + OVERHEAD_BYTES);
    if (out == NULL) return dest_fail(d, KV_NO_MEMORY, name, "out of memory");
    uint8_t *nonce = out + MAGIC_BYTES + KEY_ID_BYTES;
    memcpy(out, magic, MAGIC_BYTES);
    subkey_derive(d, SUBKEY_ID, key);
    memcpy(out + MAGIC_BYTES, key, KEY_ID_BYTES);
    randombytes_buf(nonce, NONCE_BYTES);
    subkey_derive(d, SUBKEY_CIPHER, key);
    crypto_aead_xchacha20poly1305_ietf_encrypt(out + HEADER_BYTES, NULL, bytes->size > 0 ? bytes->data : out,
                                               bytes->size, (const uint8_t *)name, strlen(name), NULL, nonce, key);
    sodium_memzero(key, sizeof key);
    *bytes = kv_slice(out, bytes->size + OVERHEAD_BYTES);
    return KV_OK;
}

/* Decrypts in place. */
static enum kv_err unseal(struct dest *d, const char *name, struct kv_buf *object)
{
    bool is_encrypted = looks_encrypted(kv_buf_slice(object));
    if (!d->has_key)
        return is_encrypted ? dest_fail(d, KV_AUTH, name, "it is encrypted; next: give --key-file") : KV_OK;
    if (!is_encrypted && object->size >= MAGIC_BYTES)
        return dest_fail(d, KV_AUTH, name, "it is not encrypted, but --key-file is given");
    if (object->size < OVERHEAD_BYTES) return dest_fail(d, KV_CORRUPT, name, "damaged: it is cut short");
    uint8_t key[DEST_KEY_BYTES], *header = object->data + object->start, *body = header + HEADER_BYTES;
    subkey_derive(d, SUBKEY_ID, key);
    if (memcmp(header + MAGIC_BYTES, key, KEY_ID_BYTES) != 0)
        return dest_fail(d, KV_AUTH, name, "it is encrypted with another key than that of --key-file");
    subkey_derive(d, SUBKEY_CIPHER, key);
    int failed = crypto_aead_xchacha20poly1305_ietf_decrypt(body, NULL, NULL, body, object->size - HEADER_BYTES,
                                                            (const uint8_t *)name, strlen(name),
                                                            header + MAGIC_BYTES + KEY_ID_BYTES, key);
    sodium_memzero(key, sizeof key);
    if (failed != 0) return dest_fail(d, KV_CORRUPT, name, "damaged: it was altered, cut short or renamed");
    object->size -= OVERHEAD_BYTES - HEADER_BYTES;
    kv_buf_consume(object, HEADER_BYTES);
    return KV_OK;
}

/* ---- the calls ---- */

enum kv_err dest_open_on(struct dest *d, const struct dest_options *o, const struct dest_backend *backend)
{
    *d = (struct dest){.location = o->location, .backend = backend};
    d->patience_ms = o->patience_ms != 0 ? o->patience_ms : PATIENCE_MS;
    if (sodium_init() < 0) return dest_fail(d, KV_IO, "", "libsodium does not start");
    enum kv_err err = o->key_file == NULL ? KV_OK : key_read(d, o->key_file);
    return err == KV_OK ? backend->open(d, o) : err;
}

enum kv_err dest_open_again(const struct dest *d, struct dest *out)
{
    struct dest_options o = {.location = d->location, .patience_ms = d->patience_ms};
    enum kv_err err = dest_open_on(out, &o, d->backend);
    out->has_key = d->has_key;
    memcpy(out->key, d->key, sizeof out->key);
    return err;
}

void dest_close(struct dest *d)
{
    background_stop(d);
    if (d->state != NULL) d->backend->close(d);
    d->state = NULL;
    sodium_memzero(d->key, sizeof d->key);
    kv_buf_free(&d->sealed);
}

enum kv_err dest_put(struct dest *d, const char *name, struct kv_slice bytes)
{
    enum kv_err err = seal(d, name, &bytes);
    return err == KV_OK ? d->backend->write(d, name, bytes, false) : err;
}

/* libcurl and NFS resend a request by themselves, so only the content tells who has created an object. */
static enum kv_err stored_create(struct dest *d, const char *name, struct kv_slice stored)
{
    enum kv_err err = d->backend->write(d, name, stored, true);
    if (err == KV_CONFLICT) {
        struct kv_buf found = {0};
        err = d->backend->read(d, name, NULL, &found);
        if (err == KV_NOT_FOUND || (err == KV_OK && !kv_slice_eq(kv_buf_slice(&found), stored))) err = KV_CONFLICT;
        kv_buf_free(&found);
    }
    return err == KV_CONFLICT ? dest_fail(d, err, name, "another writer has created it") : err;
}

enum kv_err dest_create(struct dest *d, const char *name, struct kv_slice bytes)
{
    enum kv_err err = seal(d, name, &bytes);
    return err == KV_OK ? stored_create(d, name, bytes) : err;
}

static enum kv_err stored_create_again(struct dest *d, const char *name, struct kv_slice stored)
{
    enum kv_err err = d->backend->write(d, name, stored, true);
    if (err == KV_CONFLICT) return KV_OK;
    if (err != KV_OK) return err;
    return dest_fail(d, KV_VERSION, name, "the store ignores If-None-Match, so it cannot keep two writers apart");
}

enum kv_err dest_claim(struct dest *d, const char *name, struct kv_slice bytes)
{
    enum kv_err err = seal(d, name, &bytes);
    if (err == KV_OK) err = stored_create(d, name, bytes);
    return err == KV_OK ? stored_create_again(d, name, bytes) : err;
}

enum kv_err dest_prove_exclusive(struct dest *d, const char *name, struct kv_slice bytes)
{
    enum kv_err err = seal(d, name, &bytes);
    return err == KV_OK ? stored_create_again(d, name, bytes) : err;
}

enum kv_err dest_delete(struct dest *d, const char *name)
{
    assert(dest_name_is_valid(name));
    struct kv_buf none = {0};
    enum kv_err err = background_collect(d, DEST_DELETE, name, &none);
    return err == KV_NOT_FOUND ? d->backend->remove(d, name) : err;
}

enum kv_err dest_get(struct dest *d, const char *name, struct kv_buf *out)
{
    assert(dest_name_is_valid(name));
    kv_buf_clear(out);
    enum kv_err err = background_collect(d, DEST_GET, name, out);
    if (err != KV_NOT_FOUND) return err;
    err = d->backend->read(d, name, NULL, out);
    if (err == KV_OK) err = unseal(d, name, out);
    if (err != KV_OK) kv_buf_clear(out);
    return err;
}

enum kv_err dest_get_range(struct dest *d, const char *name, uint64_t offset, size_t size, struct kv_buf *out)
{
    assert(dest_name_is_valid(name) && size > 0 && size <= DEST_OBJECT_BYTES_MAX);
    kv_buf_clear(out);
    if (d->has_key) return dest_fail(d, KV_AUTH, name, "a part of an object cannot be authenticated");
    return d->backend->read(d, name, &(struct dest_range){offset, size}, out);
}

enum kv_err dest_list(struct dest *d, const struct dest_listing *l)
{
    struct dest_listing whole = *l;
    if (whole.prefix == NULL) whole.prefix = "";
    if (whole.after == NULL) whole.after = "";
    struct kv_buf result = {0};
    enum kv_err err = whole.after[0] == '\0' ? background_collect(d, DEST_LIST, whole.prefix, &result) : KV_NOT_FOUND;
    if (err == KV_OK) background_listing_run(kv_buf_slice(&result), &whole);
    kv_buf_free(&result);
    return err == KV_NOT_FOUND ? d->backend->list(d, &whole) : err;
}

static bool object_found(void *has_objects, const struct dest_object *)
{
    *(bool *)has_objects = true;
    return false;
}

enum kv_err dest_has_objects(struct dest *d, const char *prefix, bool *has_objects)
{
    *has_objects = false;
    return dest_list(d, &(struct dest_listing){prefix, .each = object_found, .context = has_objects});
}
