#include <dlfcn.h>
#include <lmdb.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A planted bug for an unchanged kvd: it aborts when it looks up a key that contains FATAL_KEY, while the file
 * FATAL_FILE exists. Removing the file stands for a corrected program.
 *
 *   LD_PRELOAD=build/fatal_key.so FATAL_KEY=poison FATAL_FILE=/path/to/file kvd .. */
int mdb_get(MDB_txn *txn, MDB_dbi dbi, MDB_val *key, MDB_val *data)
{
    const char *fatal = getenv("FATAL_KEY"), *file = getenv("FATAL_FILE");
    bool matches = fatal != NULL && memmem(key->mv_data, key->mv_size, fatal, strlen(fatal)) != NULL;
    if (matches && file != NULL && access(file, F_OK) == 0) abort();
    int (*next)(MDB_txn *, MDB_dbi, MDB_val *, MDB_val *);
    void *symbol = dlsym(RTLD_NEXT, "mdb_get");
    memcpy((void *)&next, (const void *)&symbol, sizeof next);
    return next(txn, dbi, key, data);
}
