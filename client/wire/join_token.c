#include "client/wire/join_token.h"

#include <assert.h>
#include <sodium.h>
#include <stdio.h>

#include "client/base/endian.h"
#include "client/base/text.h"

static const char pin_domain[] = "kvd join pin 1";
static const char domain[] = "kvd join token 1"; /* no other hash of ours is of these bytes */

static void digest(struct kv_slice bytes, uint8_t *out, size_t size)
{
    crypto_generichash_state s;
    int done = crypto_generichash_init(&s, NULL, 0, size);
    if (done == 0) done = crypto_generichash_update(&s, (const uint8_t *)domain, sizeof domain);
    if (done == 0) done = crypto_generichash_update(&s, bytes.data, bytes.size);
    if (done == 0) done = crypto_generichash_final(&s, out, size);
    assert(done == 0);
    (void)done;
}

static uint32_t check_of(const struct join_token *t)
{
    uint8_t bytes[sizeof t->cluster + sizeof t->secret + sizeof t->pins], sum[crypto_generichash_BYTES_MIN];
    size_t pins_at = sizeof t->cluster + sizeof t->secret, pin_bytes = t->pin_count * sizeof *t->pins;
    memcpy(bytes, t->cluster, sizeof t->cluster);
    memcpy(bytes + sizeof t->cluster, t->secret, sizeof t->secret);
    memcpy(bytes + pins_at, t->pins, pin_bytes);
    digest(kv_slice(bytes, pins_at + pin_bytes), sum, sizeof sum);
    return be32_get(sum);
}

static void pin_of(const struct join_token *t, struct kv_slice key, uint8_t pin[JOIN_TOKEN_PIN_BYTES])
{
    uint8_t sum[crypto_generichash_BYTES_MIN];
    crypto_generichash_state s;
    int done = crypto_generichash_init(&s, t->secret, sizeof t->secret, sizeof sum);
    if (done == 0) done = crypto_generichash_update(&s, (const uint8_t *)pin_domain, sizeof pin_domain);
    if (done == 0) done = crypto_generichash_update(&s, key.data, key.size);
    if (done == 0) done = crypto_generichash_final(&s, sum, sizeof sum);
    assert(done == 0);
    memcpy(pin, sum, JOIN_TOKEN_PIN_BYTES);
}

bool join_token_pin(struct join_token *t, struct kv_slice key)
{
    if (t->pin_count == JOIN_TOKEN_PINS_MAX) return false;
    pin_of(t, key, t->pins[t->pin_count++]);
    return true;
}

bool join_token_trusts(const struct join_token *t, struct kv_slice key)
{
    uint8_t pin[JOIN_TOKEN_PIN_BYTES];
    pin_of(t, key, pin);
    for (uint32_t i = 0; i < t->pin_count; i++)
        if (sodium_memcmp(pin, t->pins[i], sizeof pin) == 0) return true;
    return false;
}

void join_token_print(const struct join_token *t, char out[JOIN_TOKEN_TEXT_BYTES])
{
    char cluster[2 * sizeof t->cluster + 1], secret[2 * sizeof t->secret + 1], pins[2 * sizeof t->pins + 1];
    assert(t->pin_count > 0 && t->pin_count <= JOIN_TOKEN_PINS_MAX);
    (void)sodium_bin2hex(cluster, sizeof cluster, t->cluster, sizeof t->cluster);
    (void)sodium_bin2hex(secret, sizeof secret, t->secret, sizeof t->secret);
    (void)sodium_bin2hex(pins, sizeof pins, (const uint8_t *)t->pins, t->pin_count * sizeof *t->pins);
    (void)snprintf(out, JOIN_TOKEN_TEXT_BYTES, "kvd2-%s-%s-%s-%08x", cluster, secret, pins, check_of(t));
    sodium_memzero(secret, sizeof secret);
}

/* Decodes the part at *text, which is followed by `end`, and moves behind both. */
static bool part_take(const char **text, void *out, size_t size, char end)
{
    size_t digits = strcspn(*text, "-");
    if (digits != 2 * size || (*text)[digits] != end || !kv_hex_decode(kv_slice(*text, digits), out, size))
        return false;
    *text += digits + 1;
    return true;
}

bool join_token_parse(const char *text, struct join_token *out)
{
    constexpr size_t PREFIX_BYTES = 5;
    uint8_t check[4];
    struct join_token t = {};
    bool has_pins = strncmp(text, "kvd2-", PREFIX_BYTES) == 0;
    if (!has_pins && strncmp(text, "kvd1-", PREFIX_BYTES) != 0) return false;
    text += PREFIX_BYTES;
    if (!part_take(&text, t.cluster, sizeof t.cluster, '-') || !part_take(&text, t.secret, sizeof t.secret, '-'))
        return false;
    if (has_pins) {
        size_t count = strcspn(text, "-") / (2 * sizeof *t.pins);
        if (count == 0 || count > JOIN_TOKEN_PINS_MAX || !part_take(&text, t.pins, count * sizeof *t.pins, '-'))
            return false;
        t.pin_count = (uint32_t)count;
    }
    if (!part_take(&text, check, sizeof check, '\0') || check_of(&t) != be32_get(check)) return false;
    *out = t;
    return true;
}

void join_token_hash(const uint8_t secret[JOIN_TOKEN_SECRET_BYTES], uint8_t out[JOIN_TOKEN_HASH_BYTES])
{
    digest(kv_slice(secret, JOIN_TOKEN_SECRET_BYTES), out, JOIN_TOKEN_HASH_BYTES);
}
