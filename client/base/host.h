#ifndef KV_BASE_HOST_H
#define KV_BASE_HOST_H
#include "client/base/slice.h"

enum {
    KV_HOST_BYTES_MAX = 63,       /* of a field such as env_addr.host, whose size is part of libkv's ABI */
    KV_HOST_NAME_BYTES_MAX = 254, /* of a DNS name, with its final dot */
    KV_HOST_LONG_NAMES_MAX = 1024 /* different names over KV_HOST_BYTES_MAX that one process can meet */
};
/* What stands in a node's field `host` if its name is too long for that, and is in `long_host` instead. */
#define KV_HOST_TOO_LONG "(name over 63 bytes)"

enum kv_host_kind {
    KV_HOST_INVALID,
    KV_HOST_NAME,     /* a DNS name */
    KV_HOST_WILDCARD, /* 0.0.0.0 or :: */
    KV_HOST_LOOPBACK, /* a loopback address, or the name localhost */
    KV_HOST_ADDRESS   /* any other IPv4 or IPv6 address */
};

/* Looks at the text alone, and asks no resolver. */
enum kv_host_kind kv_host_kind(struct kv_slice host);
bool kv_host_is_literal(struct kv_slice host);

/* Stores a host in a field. A name that does not fit is stored as an alias: its beginning, and a number below the
 * reserved domain "invalid". Aliases are equal if their names are, but mean nothing to another process. So whatever
 * leaves the process, other than a message for people, goes through kv_host_name(). Safe on any thread.
 * False: a limit above is exceeded, or there is no memory. */
bool kv_host_set(char field[KV_HOST_BYTES_MAX + 1], struct kv_slice host);
/* The name that an alias stands for, which is never freed; any other text as it is. */
const char *kv_host_name(const char *field);
#endif
