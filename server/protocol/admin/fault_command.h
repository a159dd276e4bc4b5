#ifndef SERVER_ADMIN_FAULT_COMMAND_H
#define SERVER_ADMIN_FAULT_COMMAND_H

/* KVFAULT list | clear | partition TTL_MS GROUPS | delay TTL_MS GROUPS DELAY_MS. The reply is fault_json(). */
struct request;
void fault_command_start(struct request *r);
#endif
