#include "tools/recovery/dest/aws_credentials.h"

#include <pthread.h>
#include <sodium.h>
#include <time.h>

enum { AHEAD_SECONDS = 300, RETRY_SECONDS_MAX = 30 };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct aws_credentials current, fetched;
static int64_t renew_s; /* when `current` is due to be renewed; 0: never */

/* Plans the next attempt after half of the remaining life, within these limits. */
static void renewal_plan(int64_t pause_s_min, int64_t pause_s_max)
{
    int64_t now_s = time(NULL), pause_s = (current.expires_s - now_s) / 2;
    if (pause_s < pause_s_min) pause_s = pause_s_min;
    if (pause_s > pause_s_max) pause_s = pause_s_max;
    renew_s = current.expires_s == 0 ? 0 : now_s + (pause_s > 0 ? pause_s : 1);
}

/* A source that has worked before and is now broken may recover. At the start, it is more likely a mistake. */
static enum kv_err renew(struct dest *d, const struct s3_address *a, bool are_refused)
{
    enum kv_err err = aws_source_fetch(d, a, &fetched);
    if (err == KV_OK) {
        fetched.number = current.number + 1;
        current = fetched;
        renewal_plan(current.expires_s - time(NULL) - AHEAD_SECONDS, INT64_MAX);
    } else if (err != KV_CLOSED && !are_refused && time(NULL) < current.expires_s) {
        renewal_plan(0, RETRY_SECONDS_MAX);
        err = KV_OK;
    } else if (err == KV_IO) {
        err = current.number != 0 ? KV_UNAVAILABLE : KV_DENIED;
    }
    sodium_memzero(&fetched, sizeof fetched);
    return err;
}

enum kv_err aws_credentials_get(struct dest *d, const struct s3_address *a, bool are_refused, struct aws_credentials *c)
{
    (void)pthread_mutex_lock(&mutex);
    are_refused &= c->number == current.number; /* Otherwise another thread has renewed them already. */
    bool is_due = current.number == 0 || are_refused || (renew_s != 0 && time(NULL) >= renew_s);
    enum kv_err err = is_due ? renew(d, a, are_refused) : KV_OK;
    if (err == KV_OK && c->number != current.number) *c = current;
    (void)pthread_mutex_unlock(&mutex);
    return err;
}
