#ifndef SERVER_BACKUP_STATE_CLASSES_H
#define SERVER_BACKUP_STATE_CLASSES_H
#include "storage/format/row_class.h"

/* Everything that a cluster stores, and what a backup does with it. A row class without an entry does not compile. A
 * kind of row of partition 0 without one fails the tests, and puts a warning into every backup that meets it. */

enum state_saving {
    STATE_UNKNOWN,
    STATE_LEFT_OUT, /* it is transient, derived, or about this cluster's nodes and placement */
    /* Row classes: the step of KVBACKUP that reads them. */
    STATE_KEYS,
    STATE_KEYED_RECORDS,
    /* Rows of partition 0. */
    STATE_KEYSPACE, /* the manifest has the definitions */
    STATE_ACCESS,   /* the manifest has the users, and the cluster's settings in its catalog */
    STATE_JOB,      /* a saga is kept while it is open, or has an idempotency key */
    STATE_SCRIPT,   /* a source, which is kept unless its ticket shows that only EVAL has cached it */
    STATE_SCRIPT_TICKET,
    STATE_LIBRARIES, /* of functions */
};

enum state_saving state_of_class(enum store_class class);
enum state_saving state_of_catalog_row(struct kv_slice user_key);
#endif
