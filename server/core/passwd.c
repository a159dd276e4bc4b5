#include "server/core/passwd.h"

#include <assert.h>
#include <sodium.h>
#include <stdio.h>
#include <sys/mman.h>

enum {
    OPS = 3,
    MEMORY_BYTES = 64 << 20,
    /* What a line may ask of the node that checks it: a line is configuration, yet a slip of
     * the pen in it must not cost gigabytes or minutes (R25). */
    LINE_MEMORY_KIB_MAX = 256 << 10,
    LINE_OPS_MAX = 16
};
static_assert(PASSWD_LINE_BYTES == crypto_pwhash_STRBYTES, "libsodium's line fits");

enum kv_err passwd_make(struct kv_slice password, char line[PASSWD_LINE_BYTES])
{
    if (sodium_init() < 0) return KV_NO_SPACE;
    if (password.size > crypto_pwhash_PASSWD_MAX) return KV_TOO_BIG;
    const char *text = password.size == 0 ? "" : (const char *)password.data;
    int failed = crypto_pwhash_str_alg(line, text, password.size, OPS, MEMORY_BYTES,
                                       crypto_pwhash_ALG_ARGON2ID13);
    return failed == 0 ? KV_OK : KV_NO_SPACE;
}

struct parts {
    size_t memory_bytes;
    unsigned ops;
    const char *salt; /* in base64, then '$' and the hash */
};

static bool line_parse(const char *line, struct parts *out)
{
    unsigned memory = 0, ops = 0, lanes = 0;
    int end = 0;
    if (strlen(line) >= PASSWD_LINE_BYTES) return false;
    /* Nine digits cannot overflow, and `end` tells whether all matched. */
    /* NOLINTNEXTLINE(cert-err34-c,bugprone-unchecked-string-to-number-conversion) */
    int fields = sscanf(line, "$argon2id$v=19$m=%9u,t=%9u,p=%9u$%n", &memory, &ops, &lanes, &end);
    if (fields != 3 || end == 0 || lanes != 1) return false;
    if (memory > LINE_MEMORY_KIB_MAX || ops > LINE_OPS_MAX) return false;
    *out = (struct parts){.memory_bytes = (size_t)memory << 10, .ops = ops, .salt = line + end};
    /* -1: does not decode. 0 and 1 tell whether our own costs are met, which is the user's choice. */
    return sodium_init() >= 0 && crypto_pwhash_str_needs_rehash(line, OPS, MEMORY_BYTES) >= 0;
}

bool passwd_line_valid(const char *line)
{
    struct parts parts;
    return line_parse(line, &parts);
}

/* Of the base64 at *text, which moves behind it. Returns the size, or 0. */
static size_t field_decode(const char **text, uint8_t out[PASSWD_LINE_BYTES])
{
    size_t size = 0;
    int failed = sodium_base642bin(out, PASSWD_LINE_BYTES, *text, strlen(*text), NULL, &size, text,
                                   sodium_base64_VARIANT_ORIGINAL_NO_PADDING);
    if (**text == '$') ++*text;
    return failed == 0 ? size : 0;
}

/* For another tool's line, whose salt crypto_pwhash() cannot take. The memory can only be probed afterwards. */
static enum kv_err foreign_check(const char *line, const struct parts *parts, const char *password, size_t size)
{
    char padded[PASSWD_LINE_BYTES] = {0}; /* libsodium may read all of it */
    memcpy(padded, line, strlen(line));
    if (crypto_pwhash_str_verify(padded, password, size) == 0) return KV_OK;
    void *probe = mmap(NULL, parts->memory_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (probe == MAP_FAILED) return KV_NO_MEMORY;
    munmap(probe, parts->memory_bytes);
    return KV_AUTH;
}

/* crypto_pwhash_str_verify() reports a failed allocation as a mismatch, so the hash is computed and compared here. */
static enum kv_err plain_check(const char *line, struct kv_slice password)
{
    struct parts parts;
    if (!line_parse(line, &parts) || password.size > crypto_pwhash_PASSWD_MAX) return KV_AUTH;
    const char *text = password.size == 0 ? "" : (const char *)password.data;
    const char *rest = parts.salt;
    uint8_t salt[PASSWD_LINE_BYTES], wanted[PASSWD_LINE_BYTES], hash[PASSWD_LINE_BYTES];
    size_t salt_size = field_decode(&rest, salt), size = field_decode(&rest, wanted);
    if (salt_size != crypto_pwhash_SALTBYTES || size < crypto_pwhash_BYTES_MIN)
        return foreign_check(line, &parts, text, password.size);
    if (crypto_pwhash(hash, size, text, password.size, salt, parts.ops, parts.memory_bytes,
                      crypto_pwhash_ALG_ARGON2ID13) != 0)
        return KV_NO_MEMORY; /* line_parse() has checked the parameters */
    enum kv_err err = sodium_memcmp(hash, wanted, size) == 0 ? KV_OK : KV_AUTH;
    sodium_memzero(hash, sizeof hash);
    return err;
}

static bool is_wrapped(const char *line)
{
    return strncmp(line, PASSWD_WRAPPED, strlen(PASSWD_WRAPPED)) == 0;
}

enum kv_err passwd_check_digest(const char *line, const uint8_t digest[PASSWD_DIGEST_BYTES])
{
    return is_wrapped(line) ? plain_check(line + strlen(PASSWD_WRAPPED), kv_slice(digest, PASSWD_DIGEST_BYTES))
                            : KV_AUTH;
}

enum kv_err passwd_check(const char *line, struct kv_slice password)
{
    if (!is_wrapped(line)) return plain_check(line, password);
    uint8_t digest[PASSWD_DIGEST_BYTES];
    crypto_hash_sha256(digest, password.data, password.size);
    enum kv_err err = passwd_check_digest(line, digest);
    sodium_memzero(digest, sizeof digest);
    return err;
}

enum kv_err passwd_wrap(const uint8_t digest[PASSWD_DIGEST_BYTES], char line[PASSWD_LINE_BYTES])
{
    char inner[PASSWD_LINE_BYTES];
    enum kv_err err = passwd_make(kv_slice(digest, PASSWD_DIGEST_BYTES), inner);
    if (err != KV_OK) return err;
    return snprintf(line, PASSWD_LINE_BYTES, PASSWD_WRAPPED "%s", inner) < PASSWD_LINE_BYTES ? KV_OK : KV_TOO_BIG;
}
