#ifndef KVCTL_LIBRARY_BATCH_H
#define KVCTL_LIBRARY_BATCH_H
#include "tools/kvctl/redis/loader.h"

/* Collects the function libraries of an RDB file, and stores them with one command. Storing them one by one would fail
 * if a function, or a share of the size limit, has moved from one library to another since kvd got them.
 *
 * A batch is empty when only `loader` is set. The loader's mode decides what happens to a library that kvd refuses, and
 * the loader gets the counts. Functions that return an int return an exit code, and have explained a failure. */
struct library_batch {
    struct loader *loader;
    struct kv_buf waiting; /* This array of struct waiting_library is empty if there is nothing to store. */
    struct kv_arena memory;
    size_t code_bytes; /* The libraries in the batch have this much code, which is at most LIBRARIES_BYTES_MAX. */
};

/* Adds a copy of the library to the batch. */
int library_batch_add(struct library_batch *b, struct kv_slice code);
/* Stores the libraries, or only checks them in the mode LOADER_CHECK, and empties the batch. */
int library_batch_store(struct library_batch *b);
void library_batch_free(struct library_batch *b);
#endif
