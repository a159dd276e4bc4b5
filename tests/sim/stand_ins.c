/* Cheap replacements for library functions that would take a sixth of a simulation's time. kvsim and the shared program
 * of tests/unit/sim link this file. No other program may, because its cipher and its key exchange hide nothing.
 * (1) A tag depends on the key, the nonce, the associated data and every byte, so a mistake in any of them is refused.
 * (2) Two peers compute the same secret only if each has the other's public key.
 * (3) Sizes are libsodium's, so the simulated network carries as many bytes as a real one. */
#include <assert.h>
#include <sodium.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "client/base/endian.h"
#include "client/base/hash.h"

constexpr size_t TAG_BYTES = crypto_aead_chacha20poly1305_ietf_ABYTES;
constexpr size_t POINT_BYTES = crypto_scalarmult_curve25519_BYTES;

static void tag_make(struct kv_slice text, struct kv_slice ad, const uint8_t *nonce, const uint8_t *key,
                     uint8_t out[TAG_BYTES])
{
    uint64_t hash = kv_hash64(text, 0);
    hash = kv_hash64(kv_slice(key, crypto_aead_chacha20poly1305_ietf_KEYBYTES), hash);
    hash = kv_hash64(kv_slice(nonce, crypto_aead_chacha20poly1305_ietf_NPUBBYTES), hash);
    if (ad.size > 0) hash = kv_hash64(ad, hash);
    le64_put(out, hash);
    le64_put(out + sizeof hash, ~hash);
}

int crypto_aead_chacha20poly1305_ietf_encrypt(unsigned char *c, unsigned long long *clen_p, const unsigned char *m,
                                              unsigned long long mlen, const unsigned char *ad,
                                              unsigned long long adlen, const unsigned char *,
                                              const unsigned char *npub, const unsigned char *k)
{
    assert(clen_p == nullptr);
    if (mlen > 0 && c != m) memmove(c, m, mlen);
    tag_make(kv_slice(c, mlen), kv_slice(ad, adlen), npub, k, c + mlen);
    return 0;
}

int crypto_aead_chacha20poly1305_ietf_decrypt(unsigned char *m, unsigned long long *mlen_p, unsigned char *,
                                              const unsigned char *c, unsigned long long clen, const unsigned char *ad,
                                              unsigned long long adlen, const unsigned char *npub,
                                              const unsigned char *k)
{
    assert(mlen_p == nullptr && clen >= TAG_BYTES);
    size_t size = clen - TAG_BYTES;
    uint8_t tag[TAG_BYTES];
    tag_make(kv_slice(c, size), kv_slice(ad, adlen), npub, k, tag);
    if (memcmp(tag, c + size, TAG_BYTES) != 0) return -1;
    if (size > 0 && m != c) memmove(m, c, size);
    return 0;
}

/* Multiplies each 64-bit word of the point by an odd hash of the scalar. That commutes, and loses no bit of the point.
 * Like X25519, it refuses a point of zeros. */
int crypto_scalarmult_curve25519(unsigned char *q, const unsigned char *n, const unsigned char *p)
{
    uint64_t any_bits = 0;
    for (size_t at = 0; at < POINT_BYTES; at += sizeof(uint64_t)) {
        uint64_t word = le64_get(p + at) * (kv_hash64(kv_slice(n, crypto_scalarmult_curve25519_SCALARBYTES), at) | 1);
        le64_put(q + at, word);
        any_bits |= word;
    }
    return any_bits != 0 ? 0 : -1;
}

int crypto_scalarmult_curve25519_base(unsigned char *q, const unsigned char *n)
{
    uint8_t base[POINT_BYTES];
    memset(base, 9, sizeof base);
    return crypto_scalarmult_curve25519(q, n, base);
}

/* Simulated nodes start often and store little, so clearing huge pages for their memtables costs more than it saves. */
int madvise(void *address, size_t size, int advice)
{
    return advice == MADV_HUGEPAGE ? 0 : (int)syscall(SYS_madvise, address, size, advice);
}
