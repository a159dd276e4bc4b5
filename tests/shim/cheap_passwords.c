#include <dlfcn.h>
#include <limits.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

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

/* Stored passwords have the real cost, and each node checks them again after each start. With PASSWORD_CACHE set to a
 * directory, the processes of a test compute each hash once, and keep it in a file that is named after all inputs. */
// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name)
int crypto_pwhash(unsigned char *const hash, unsigned long long hash_size, const char *const password,
                  unsigned long long size, const unsigned char *const salt, unsigned long long passes,
                  size_t memory_bytes, int algorithm)
{
    typeof(crypto_pwhash) *real;
    *(void **)&real = dlsym(RTLD_NEXT, "crypto_pwhash");
    const char *directory = getenv("PASSWORD_CACHE");
    if (directory == nullptr) return real(hash, hash_size, password, size, salt, passes, memory_bytes, algorithm);

    typeof(crypto_generichash) *digest;
    *(void **)&digest = dlsym(RTLD_NEXT, "crypto_generichash");
    unsigned long long name[2];
    digest((unsigned char *)name, sizeof name, (const unsigned char *)password, size, salt, crypto_pwhash_SALTBYTES);
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%016llx%016llx-%llu-%llu-%zu-%d", directory, name[0], name[1], hash_size, passes,
             memory_bytes, algorithm);

    /* Processes that race append the same bytes, and only the first of them are read. */
    FILE *file = fopen(path, "a+e");
    if (file == nullptr) abort();
    int result = 0;
    if (fread(hash, hash_size, 1, file) != 1) {
        result = real(hash, hash_size, password, size, salt, passes, memory_bytes, algorithm);
        if (result == 0 && (fseek(file, 0, SEEK_END) != 0 || fwrite(hash, hash_size, 1, file) != 1)) abort();
    }
    if (fclose(file) != 0) abort();
    return result;
}
