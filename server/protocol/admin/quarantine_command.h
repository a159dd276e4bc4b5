#ifndef SERVER_ADMIN_QUARANTINE_COMMAND_H
#define SERVER_ADMIN_QUARANTINE_COMMAND_H
#include "server/request/request.h"

/* KVQUARANTINE 0 step partition index. Each step may be repeated, and replies OK.
 *
 *   RETRY     the replica that is quarantined at that entry applies it again
 *   CHECK     whether PROMISE would succeed; changes nothing
 *   PROMISE   durably, never to execute the entry. KV_CONFLICT: the replica here has done so
 *   VOID      durably, to apply it as a refusal. The caller must hold the promises of all members */
void quarantine_command_start(struct request *r);
#endif
