#ifndef SERVER_PUBSUB_NOTIFY_LETTERS_H
#define SERVER_PUBSUB_NOTIFY_LETTERS_H
#include "client/base/slice.h"
#include "server/core/access_table.h"

/* The letters of the setting notify-keyspace-events, for a node and for `kvctl migrate check`. */
enum { NOTIFY_TEXT_BYTES = 24 };
/* Writes the letters as CONFIG GET shows them. Returns NULL, or why they are refused. */
const char *notify_parse(struct kv_slice letters, char out[NOTIFY_TEXT_BYTES]);
bool notify_has(struct kv_slice letters, char letter);
bool notify_has_class(struct kv_slice letters, char class); /* also by way of the letter A */
#endif
