#ifndef SERVER_ARCHIVE_CLIENT_DRAIN_H
#define SERVER_ARCHIVE_CLIENT_DRAIN_H
#include "tools/recovery/archive/link.h"

/* A drop deletes a keyspace's stream with its rows. So call this first: it stops the keyspace's writes, and waits until
 * the archive has them all. Writes resume by themselves some seconds later. It needs no store.
 *
 * KV_OK also if the cluster has no archive, or the caller may not ask. KV_TIMEOUT: the archive is behind. */
enum kv_err archive_drain(struct archive_link *l, const struct kv_keyspace *k, uint32_t patience_ms);
#endif
