#include "server/commands/txn/txn_series.h"

#include "server/commands/events.h"

void txn_series_init(struct txn_series *s, struct exec_state *base, uint64_t seed)
{
    overlay_init(&s->effects, base);
    s->effects.remembers_gaps = s->effects.cuts_pages = true;
    s->effects.random = seed;
}

void txn_series_free(struct txn_series *s)
{
    overlay_clear(&s->effects);
    s->effects.remembers_gaps = s->effects.cuts_pages = true; /* it may be used again */
}

enum kv_err txn_series_run(struct txn_series *s, const struct txn_plan *p, const struct exec *context,
                           const uint8_t *sequence_sub, struct txn_result *out)
{
    struct exec over = exec_nested(context);
    over.state = &s->effects.state;
    events_clear(over.events);
    return txn_execute(p, &over, sequence_sub, out);
}

enum kv_err txn_series_keep(struct txn_series *s, struct txn_result *result)
{
    return overlay_take(&s->effects, &result->effects) ? KV_OK : KV_NO_MEMORY;
}

/* If `c` puts a key: what the series has done to that key, or NULL. */
static const struct overlay_change *earlier_write(const struct txn_series *s, const struct overlay_change *c)
{
    if (c->op.kind != STORE_PUT || c->op.row.class != STORE_DATA) return NULL;
    return overlay_change_of(&s->effects, &c->op.row);
}

bool txn_series_recreates_key(const struct txn_series *s, const struct txn_result *result)
{
    for (const struct overlay_change *c = result->effects.first; c != NULL; c = c->next) {
        const struct overlay_change *earlier = earlier_write(s, c);
        if (earlier != NULL && earlier->op.kind == STORE_DELETE) return true;
    }
    return false;
}

bool txn_series_rewrites_key(const struct txn_series *s, const struct txn_result *result)
{
    for (const struct overlay_change *c = result->effects.first; c != NULL; c = c->next)
        if (earlier_write(s, c) != NULL) return true;
    return false;
}

bool txn_series_shows_versions(const struct txn_plan *p)
{
    if ((p->body.flags & KV_TXN_VERSIONS) != 0) return true;
    if ((p->body.flags & KV_TXN_BARE) != 0) return !kv_op_is_script(p->body.commands[0].op);
    for (uint32_t i = 0; i < p->body.command_count; i++)
        if (!kv_op_is_redis(p->body.commands[i].op)) return true;
    return false;
}
