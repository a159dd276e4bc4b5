#include "server/txn/txn.h"

#include <stdlib.h>

#include "server/txn/commit/driver.h"
#include "server/txn/missing_keys.h"
#include "server/txn/schedule/scheduler.h"

enum { PASSES_MAX = 4 }; /* of the scheduler in one call; then the event loop goes on */

bool txn_init(struct worker *w, const struct script_host *host)
{
    struct txn_state *s = w->txn = calloc(1, sizeof *w->txn);
    if (s == NULL) return false;
    s->ready_end = &s->ready;
    kv_list_init(&s->lingering);
    txn_pacing_init(&s->pacing);
    s->scripts = scripts_create(w, host);
    s->scheduler = scheduler_create(w);
    s->missing_keys = missing_keys_create();
    return s->scripts != NULL && s->scheduler != NULL && s->missing_keys != nullptr;
}

void txn_free(struct worker *w)
{
    if (w->txn == NULL) return;
    txn_drivers_free(w);
    scheduler_destroy(w->txn->scheduler);
    scripts_destroy(w->txn->scripts);
    missing_keys_destroy(w->txn->missing_keys);
    txn_recent_free(&w->txn->recent);
    kv_map_free(&w->txn->forgetting);
    kv_map_free(&w->txn->recovering);
    kv_map_free(&w->txn->stalled);
    free(w->txn);
}

/* Drivers come first, so that unlocks are sent before the next locks. */
void txn_run(struct worker *w)
{
    txn_drivers_run(w);
    for (int pass = 0; pass < PASSES_MAX && scheduler_has_work(w->txn->scheduler); pass++) {
        scheduler_run(w->txn->scheduler);
        txn_drivers_run(w);
    }
}

bool txn_has_work(const struct worker *w)
{
    return w->txn->ready != NULL || scheduler_has_work(w->txn->scheduler);
}

bool txn_is_driving(const struct worker *w)
{
    return w->txn->all != NULL;
}

void txn_tick(struct worker *w, uint64_t now_ns)
{
    txn_drivers_tick(w, now_ns);
    txn_recent_trim(w);
    missing_keys_tick(w->txn->missing_keys, now_ns);
    txn_pacing_tick(&w->txn->pacing);
    scheduler_tick(w->txn->scheduler, now_ns);
    recovery_tick(w, now_ns);
}
