#ifndef CLIENT_BASE_VERSION_H
#define CLIENT_BASE_VERSION_H

/* The release of every program, of the package and of libkv's pkg-config file. Protocols, storage formats and libkv's
 * SONAME have their own numbers, which do not follow it. */
#define KVD_VERSION "0.6.0"

/* The feature level of this release, and that of the previous one, which is the oldest that it works with. */
#define KV_FEATURE_LEVEL          7
#define KV_FEATURE_LEVEL_OLDEST   6
#define KV_FEATURE_OLDEST_RELEASE "0.5.0"

#endif
