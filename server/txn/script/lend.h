#ifndef SERVER_SCRIPT_LEND_H
#define SERVER_SCRIPT_LEND_H
#include "server/txn/script/script.h"

/* For a script that one node has received and another runs. Its source and its messages travel as bytes. */

/* Whether this worker has the source of a command's script. True also for a command that needs none. */
bool script_is_at_hand(struct scripts *s, const struct kv_txn_command *command);
/* Keeps the source that a command brings, as running it would. */
void script_learn(struct scripts *s, const struct kv_txn_command *command);
/* Appends the source of a command that names it by digest, if this worker has it. */
void script_lend(struct scripts *s, const struct kv_txn_command *command, struct kv_buf *sources);
/* Appends the version of this worker's libraries, and perhaps the libraries. No function may run in older ones. */
void script_lend_libraries(struct scripts *s, bool with_code, struct kv_buf *sources);
bool script_borrow(struct scripts *s, struct kv_slice sources); /* false: this worker's libraries are older */

struct kv_slice script_session_messages(const struct script_session *s); /* of the last execution */
void script_publish(struct scripts *s, const struct request *request, struct kv_slice messages);
#endif
