/* The simulator's cheap cipher and key exchange refuse the mistakes that the real ones refuse. */
#include <sodium.h>

#include "client/wire/noise.h"
#include "tests/unit/unit.h"

START_TEST(a_changed_bit_of_any_input_is_refused)
{
    static const uint8_t plain[300] = {1, 2, 3};
    struct {
        uint8_t key[NOISE_KEY_BYTES], nonce[crypto_aead_chacha20poly1305_ietf_NPUBBYTES], ad[5];
        uint8_t sealed[sizeof plain + NOISE_TAG_BYTES];
    } m = {};
    uint8_t opened[sizeof plain], *bytes = (uint8_t *)&m;
    crypto_aead_chacha20poly1305_ietf_encrypt(m.sealed, nullptr, plain, sizeof plain, m.ad, sizeof m.ad, nullptr,
                                              m.nonce, m.key);
    for (size_t bit = 0; bit <= 8 * sizeof m; bit++) {
        bool is_changed = bit < 8 * sizeof m;
        if (is_changed) bytes[bit / 8] ^= (uint8_t)(1 << bit % 8);
        ck_assert_int_eq(crypto_aead_chacha20poly1305_ietf_decrypt(opened, nullptr, nullptr, m.sealed, sizeof m.sealed,
                                                                   m.ad, sizeof m.ad, m.nonce, m.key),
                         is_changed ? -1 : 0);
        if (is_changed) bytes[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
    ck_assert_mem_eq(opened, plain, sizeof plain);
}
END_TEST

START_TEST(only_the_two_peers_share_a_secret)
{
    struct noise_pair pairs[3];
    uint8_t ours[NOISE_KEY_BYTES], theirs[NOISE_KEY_BYTES];
    for (uint8_t i = 0; i < 3; i++) noise_pair_make(&pairs[i], (uint8_t[NOISE_KEY_BYTES]){[7] = i});
    ck_assert_int_eq(crypto_scalarmult_curve25519(ours, pairs[0].secret_key, pairs[1].public_key), 0);
    ck_assert_int_eq(crypto_scalarmult_curve25519(theirs, pairs[1].secret_key, pairs[0].public_key), 0);
    ck_assert_mem_eq(ours, theirs, sizeof ours);
    ck_assert_int_eq(crypto_scalarmult_curve25519(theirs, pairs[2].secret_key, pairs[0].public_key), 0);
    ck_assert_mem_ne(ours, theirs, sizeof ours);
    ck_assert_int_eq(crypto_scalarmult_curve25519(ours, pairs[0].secret_key, (uint8_t[NOISE_KEY_BYTES]){}), -1);
}
END_TEST

UNIT_MAIN("stand_ins", a_changed_bit_of_any_input_is_refused, only_the_two_peers_share_a_secret)
