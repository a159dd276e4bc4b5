#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>
#include <time.h>

#include "tools/recovery/archive/retention.h"
#include "tools/recovery/commands/archive.h"

/* A restore may wait for its cluster for a long time, so a thread with a dest of its own renews the lease. */
struct lease {
    struct archive_lease held;
    struct dest dest;
    struct session session;
    pthread_t thread;
    sem_t released;
};

/* A renewal that fails is tried again several times before the lease lapses. */
static void *renew(void *argument)
{
    struct lease *lease = argument;
    for (;;) {
        struct timespec until;
        (void)clock_gettime(CLOCK_MONOTONIC, &until);
        until.tv_sec += ARCHIVE_LEASE_RENEW_MS / 1000;
        if (sem_clockwait(&lease->released, CLOCK_MONOTONIC, &until) == 0) return NULL;
        if (errno != ETIMEDOUT) continue;
        bool is_renewed = archive_lease_write(&lease->session.link, &lease->held, moment_now_ms()) == KV_OK;
        session_warn(&lease->session, is_renewed ? "" : "the lease cannot be renewed, so moments may expire meanwhile");
    }
}

static bool lease_prepare(struct session *s, struct archive_lease *out)
{
    uint64_t id;
    struct archive_chunk newest = {};
    bool is_read = archive_chunk_read_newest(&s->link, &newest) == KV_OK;
    randombytes_buf(&id, sizeof id);
    if (is_read) *out = archive_lease_make(&newest.state, id);
    archive_chunk_forget(&newest);
    return is_read;
}

struct lease *lease_take(struct session *s, const struct args *a)
{
    struct lease *lease = calloc(1, sizeof *lease);
    if (lease == NULL) return NULL;
    session_init(&lease->session, s->k, &lease->dest);
    if (!lease_prepare(s, &lease->held)) goto free;
    if (backup_dest_open(s->k, a, s->dest->location, false, &lease->dest) != EXIT_OK) goto close;
    if (archive_lease_write(&lease->session.link, &lease->held, moment_now_ms()) != KV_OK) {
        if (!s->has_told_of_lease)
            kvctl_say(s->k, "%s; going on without a lease, so an archiver may delete moments that expire meanwhile",
                      lease->dest.why);
        s->has_told_of_lease = true;
        goto close;
    }
    (void)sem_init(&lease->released, 0, 0);
    if (pthread_create(&lease->thread, NULL, renew, lease) == 0) return lease;
    (void)sem_destroy(&lease->released);
close:
    dest_close(&lease->dest);
free:
    free(lease);
    return NULL;
}

/* A lease that cannot be deleted is made to lapse at once. */
void lease_release(struct lease *lease)
{
    if (lease == NULL) return;
    (void)sem_post(&lease->released);
    (void)pthread_join(lease->thread, NULL);
    (void)sem_destroy(&lease->released);
    if (dest_delete(&lease->dest, lease->held.name) == KV_DENIED)
        (void)archive_lease_write(&lease->session.link, &lease->held, 0);
    dest_close(&lease->dest);
    free(lease);
}
