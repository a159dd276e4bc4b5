#include "client/base/hash.h"
#include "server/request/request.h"
#include "tests/unit/sim/calm_cluster.h"

/* Requests that are open stand in the order they came, whichever of them end first. */
enum { STEPS = 20000,
       OPEN_MAX = 700 };

static void ended(struct request *r, const struct kv_reply *reply)
{
    (void)r, (void)reply;
}

static struct request *begin_one(struct worker *w, uint64_t number)
{
    struct request *r = request_make(w);
    ck_assert_ptr_nonnull(r);
    r->done = ended;
    r->owner_id = number;
    r->deadline_ns = UINT64_MAX;
    return r;
}

static void check_order(const struct worker *w, uint32_t count)
{
    uint64_t place = 0, last_number = 0;
    for (const struct request *r; (r = request_open_next(w, &place)) != NULL; count--) {
        ck_assert_uint_gt(r->owner_id, last_number);
        last_number = r->owner_id;
    }
    ck_assert_uint_eq(count, 0);
}

/* `is_walked`: what begins while a walk is under way comes behind, and nobody changes places. */
static void random_life(bool is_walked)
{
    static struct request *mine[OPEN_MAX];
    uint32_t count = 0;
    uint64_t seed = 5, number = 0;
    begin_tuned(1, NULL);
    struct worker *w = cluster_worker(cluster, 1);
    uint32_t before = w->routing->open.count;
    for (int step = 0; step < STEPS; step++) {
        uint64_t r = kv_random_next(&seed);
        bool grows = step / 2000 % 2 == 0; /* it fills, and empties but for one that stays */
        if (count < OPEN_MAX && (count == 0 || r % 8 < (grows ? 5 : 3))) {
            const struct request *latest = count == 0 ? NULL : mine[count - 1];
            uint64_t at = latest == NULL ? 0 : latest->place;
            w->routing->open.is_walked = is_walked;
            mine[count++] = begin_one(w, ++number);
            w->routing->open.is_walked = false;
            if (is_walked && latest != NULL) ck_assert_uint_eq(latest->place, at);
        } else if (count > 1) {
            uint32_t at = 1 + (uint32_t)(r >> 8) % (count - 1);
            request_finish(mine[at], &(struct kv_reply){.err = KV_OK});
            mine[at] = mine[--count];
        }
        if (step % 100 == 0) check_order(w, count + before);
    }
    if (!is_walked) ck_assert_uint_le(w->routing->open.room, 4 * OPEN_MAX); /* one that stays does not make it grow without end */
    while (count > 0) request_finish(mine[--count], &(struct kv_reply){.err = KV_OK});
    check_order(w, before);
    end();
}

START_TEST(open_ones_stand_in_order)
{
    random_life(false);
}
END_TEST

START_TEST(places_stay_during_a_walk)
{
    random_life(true);
}
END_TEST

UNIT_MAIN("open", open_ones_stand_in_order, places_stay_during_a_walk)
