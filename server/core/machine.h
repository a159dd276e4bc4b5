#ifndef SERVER_CORE_MACHINE_H
#define SERVER_CORE_MACHINE_H
#include "client/base/key.h"

/* A machine is the failure domain below the zone. Its name comes from the setting node.machine. */
struct nodes_entry;

[[nodiscard]] bool machine_name_is_valid(struct kv_slice name); /* The empty name is valid. */
/* Returns the name as the catalog stores it. A name that is too long for that ends in a hash of the whole name. */
void machine_name_shorten(const char *name, char out[KV_NAME_BYTES_MAX + 1]);
/* Returns the name of the node's machine, or else its host. A loopback or wildcard host gives the empty name. */
const char *machine_of(const struct nodes_entry *n);
/* True if both nodes run on one machine. Different zones may use the same name for different machines. */
bool machine_is_shared(const struct nodes_entry *a, const struct nodes_entry *b);
#endif
