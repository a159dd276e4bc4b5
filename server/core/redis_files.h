#ifndef SERVER_CORE_REDIS_FILES_H
#define SERVER_CORE_REDIS_FILES_H
#include "client/base/slice.h"

/* Recognizes the files of Redis that a newcomer may give to kvd, in order to say what to do instead. */

/* Call these only for a file that kvd has refused. If it is a redis.conf, sentinel.conf or users.acl, they replace
 * `why` and return true. The message quotes nothing of the file, which may hold passwords. */
bool redis_file_explain(const char *path, struct kv_slice text, char *why, size_t why_size);
bool redis_file_explain_path(const char *path, char *why, size_t why_size);

/* Looks for a dump.rdb or append-only files in the data directory, beside it and in the working directory. Writes the
 * path of the first, and returns what to do with it. NULL: there is none. */
const char *redis_data_find(const char *data_directory, char *path, size_t path_size);
#endif
