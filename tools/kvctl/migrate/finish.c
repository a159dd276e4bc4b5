/* Decides whether kvd has every write of the source. That needs three things: kvd has applied the source's stream to
 * its end, the source takes no more writes, and no other server has replaced it as the master. */
#include <poll.h>

#include "tools/kvctl/migrate/migration.h"

enum {
    POLL_MS = 50,
    QUIET_MS = 1000, /* The source must take no write for this long before a cut-over. */
    CATCH_UP_MS = 60000,
    HELLO_MS = 3000,     /* The wait for an announcement if the source does not tell whether it has Sentinels. */
    HELLO_MS_MAX = 10000 /* The wait if Sentinels are known to watch the source. */
};

int migration_advance(struct migration *m)
{
    if (m->is_owner) return migration_follow(m);
    (void)poll(NULL, 0, POLL_MS);
    return migration_must_stop ? MIGRATION_INTERRUPTED : destination_read(m, &m->destinations[0]);
}

int migration_layout_check(const struct migration *m)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    if (c->layout == source_layout(&m->source) && c->shard_count == m->source.shard_count) return EXIT_OK;
    return migration_stop(
        m, "the source has moved slots since the copy, or is another one; next: kvctl migrate --restart");
}

int migration_go_without(struct migration *m, const struct connection *c)
{
    if (c != NULL && (!m->is_forced || (c->code != EXIT_NO_QUORUM && c->code != EXIT_TIMEOUT)))
        return migration_source_failed(m, c);
    if (!m->has_gone_on)
        kvctl_say(m->k, "warning: %s; kvd lacks any write of the source that the migrator has not applied",
                  c != NULL ? c->why : "without --from, the source is not asked");
    m->has_gone_on = true;
    return EXIT_OK;
}

int migration_catch_up(struct migration *m, bool is_strict)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    uint64_t start_ms = kvctl_now_ms();
    int code = EXIT_OK;
    for (uint32_t i = 0; i < m->source.shard_count && code == EXIT_OK; i++) {
        struct position goal;
        if (!source_position(&m->source, i, is_strict, goal.id, &goal.offset)) {
            code = migration_go_without(m, &m->source.failed);
            continue;
        }
        const struct position *p = &c->positions[i];
        while (code == EXIT_OK && (strcmp(p->id, goal.id) != 0 || p->offset < goal.offset)) {
            if (kvctl_now_ms() - start_ms > (is_strict ? CATCH_UP_MS : migration_timeout_ms(m)))
                return is_strict ? migration_stop(m, "kvd has not caught up with this source in 60 s")
                                 : MIGRATION_BEHIND;
            code = migration_advance(m);
        }
    }
    return code;
}

/* Returns the number of Sentinels that listen at the source, or -1 if the source does not tell. */
static int64_t sentinels_count(struct source *s)
{
    struct connection c = {};
    struct kv_slice reply, args[] = {kv_str("NUMSUB"), kv_str(SENTINEL_CHANNEL)};
    bool tells = connection_open(&c, &s->shards[0], &s->credentials) && connection_call(&c, "PUBSUB", args, 2, &reply);
    int64_t count = tells ? reply_field(reply, SENTINEL_CHANNEL).number : -1;
    connection_close(&c);
    return count;
}

/* Confirms that the source is still the master. A master that Sentinels have replaced learns of that only when they
 * reach it again. So if Sentinels watch the source, this waits for a new announcement, which must name the source. Any
 * client can publish an announcement, so kvctl never connects to the addresses in one. */
static int master_confirm(struct migration *m)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    struct source *s = &m->source;
    if (s->is_cluster || source_has_sentinel(s)) return EXIT_OK; /* source_discover() names the present masters */
    uint64_t hello_count = c->hello_count;
    int64_t listeners = sentinels_count(s);
    bool is_watched = c->hello_count > 0 || listeners > 0, is_same = false;
    uint64_t end_ms = kvctl_now_ms() + (is_watched ? HELLO_MS_MAX : listeners < 0 ? HELLO_MS : 0);
    int code = EXIT_OK;
    while (code == EXIT_OK && c->hello_count == hello_count && kvctl_now_ms() < end_ms) code = migration_advance(m);
    if (code != EXIT_OK || (c->hello_count == 0 && !is_watched)) return code;
    struct announcement hello;
    bool is_announced = announcement_parse(kv_str(c->hello), &hello);
    if (is_announced && !source_primary_is(s, &hello.master, &is_same)) return migration_go_without(m, &s->failed);
    if (is_announced && !is_same) {
        kvctl_say(m->k,
                  "the Sentinels' master is %s:%u, whose writes kvd may lack; next: migrate and finish with "
                  "--from redis://%s:%u/%.*s",
                  hello.master.host, hello.master.port, hello.sentinel.host, hello.sentinel.port, (int)hello.name.size,
                  (const char *)hello.name.data);
        return EXIT_CONDITION;
    }
    if (c->hello_count != hello_count) return EXIT_OK;
    kvctl_say(m->k,
              "%sthe Sentinels of the source are silent, and kvd lacks the writes of any master that has replaced it%s",
              m->is_forced ? "warning: " : "",
              m->is_forced ? "" : "; next: --from redis://SENTINEL:PORT/NAME, or --force if you have stopped them");
    return m->is_forced ? EXIT_OK : EXIT_CONDITION;
}

static int quiet_check(struct migration *m, uint64_t updates)
{
    int code = migration_catch_up(m, true);
    return code == EXIT_OK && m->destinations[0].checkpoint.updates != updates ? migration_stop(m, STILL_WRITTEN_TEXT)
                                                                               : code;
}

int migration_await_all(struct migration *m)
{
    const struct checkpoint *c = &m->destinations[0].checkpoint;
    int code = migration_catch_up(m, true);
    uint64_t updates = c->updates;
    for (uint64_t start_ms = kvctl_now_ms(); code == EXIT_OK && kvctl_now_ms() - start_ms < QUIET_MS;)
        code = migration_advance(m);
    if (code == EXIT_OK) code = quiet_check(m, updates);
    if (code == EXIT_OK && !m->has_gone_on) code = migration_verify_cut_over(m);
    /* The comparison may have taken long, so the source is asked again. */
    if (code == EXIT_OK) code = quiet_check(m, updates);
    if (code == EXIT_OK && !m->has_gone_on) code = master_confirm(m);
    if (code == EXIT_OK && (!source_discover(&m->source) || !source_is_settled(&m->source, true)))
        code = migration_go_without(m, &m->source.failed);
    if (code == EXIT_OK) code = migration_layout_check(m);
    return code == EXIT_OK ? quiet_check(m, updates) : code;
}
