#ifndef KV_MIGRATION_H
#define KV_MIGRATION_H

/* The key in which `kvctl migrate` keeps its position, on the side that it writes to. `migrate finish` deletes it. */
#define CHECKPOINT_KEY "kvd:migrate"
#endif
