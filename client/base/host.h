#ifndef KV_BASE_HOST_H
#define KV_BASE_HOST_H
#include "client/base/slice.h"

enum { KV_HOST_BYTES_MAX = 63 };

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
#endif
