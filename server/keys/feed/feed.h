#ifndef SERVER_FEED_FEED_H
#define SERVER_FEED_FEED_H
#include "server/request/request.h"

/* What the worker calls of this folder. Readers of a feed use watch.h; feed/feed_log.h stores the events. */
bool feed_init(struct worker *w); /* false: out of memory */
void feed_free(struct worker *w);
void feed_run(struct worker *w); /* in each turn, after entries were applied */
bool feed_has_work(const struct worker *w);
void feed_tick(struct worker *w, uint64_t now_ns);

enum route_choice feed_route(struct request *r, const struct kv_key_rule *rule, struct partition **out);
enum route_choice feed_route_key_wait(struct request *r, const struct kv_key_rule *rule, struct partition **out);
struct command;
struct store_op;
/* With the effects of each entry. */
void feed_wake_key_waits(struct group *g, const struct command *c, const struct store_op *ops, uint32_t count);
void feed_poll_start(struct request *r); /* KVWATCH */
#endif
