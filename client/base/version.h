#ifndef CLIENT_BASE_VERSION_H
#define CLIENT_BASE_VERSION_H

/* The release of every program, of the package and of libkv's pkg-config file. Protocols, storage formats and libkv's
 * SONAME have their own numbers, which do not follow it. */
#define KVD_VERSION "0.4.0"

#endif
