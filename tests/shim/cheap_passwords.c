#include <dlfcn.h>
#include <sodium.h>

/* Makes kvctl hash new passwords with the lowest cost of Argon2id, for tests that are about users and not about
 * hashing. A password line names its cost, so nodes check such a line cheaply without this library.
 *
 *   LD_PRELOAD=build/cheap_passwords.so kvctl user add .. */
// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name)
int crypto_pwhash_str_alg(char line[crypto_pwhash_STRBYTES], const char *const password, unsigned long long size,
                          unsigned long long, size_t, int algorithm)
{
    typeof(crypto_pwhash_str_alg) *real;
    *(void **)&real = dlsym(RTLD_NEXT, "crypto_pwhash_str_alg");
    return real(line, password, size, crypto_pwhash_OPSLIMIT_MIN, crypto_pwhash_MEMLIMIT_MIN, algorithm);
}
