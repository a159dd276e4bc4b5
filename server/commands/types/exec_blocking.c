#include "server/commands/types/exec_blocking.h"

#include <math.h>

#include "server/commands/collection/collection_args.h"

const char *blocking_timeout_parse(struct kv_slice text, uint64_t *ms)
{
    double seconds;
    if (!args_parse_double(text, true, &seconds)) return "timeout is not a float or out of range";
    double rounded = ceil(seconds * 1000);
    if (rounded < 0) return "timeout is negative";
    if (rounded >= 0x1p63) return "timeout is out of range";
    *ms = (uint64_t)rounded;
    return NULL;
}

static bool check_timeout(struct exec *x, struct kv_slice text)
{
    uint64_t ms;
    const char *error = blocking_timeout_parse(text, &ms);
    return error == NULL || args_refuse(x, "%s", error);
}

/* Of `key [key ..] timeout`, the first key that exists. NULL: the command has its reply. */
static const struct kv_slice *first_existing(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    struct exec_entry e;
    if (!check_timeout(x, a[n - 1])) return NULL;
    for (uint32_t i = 0; i < n - 1; i++) {
        if (!exec_load(x, a[i], &e)) return NULL;
        if (e.live) return &a[i];
    }
    resp_put_null_array(x->reply);
    return NULL;
}

static void pop_list(struct exec *x, const struct kv_slice *key, exec_command *pop)
{
    if (key == NULL) return;
    resp_put_array(x->reply, 2);
    resp_put_bulk(x->reply, *key);
    pop(x, key, 1);
}

void exec_blpop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    pop_list(x, first_existing(x, a, n), exec_lpop);
}

void exec_brpop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    pop_list(x, first_existing(x, a, n), exec_rpop);
}

/* The reply of ZPOPMIN, [member, score], gains the key in front. */
static void pop_zset(struct exec *x, const struct kv_slice *key, exec_command *pop)
{
    static const char pair[] = "*2\r\n";
    size_t at = x->reply->size;
    if (key == NULL) return;
    pop(x, key, 1);
    if (!exec_is_running(x)) return;
    uint8_t *header = x->reply->data + x->reply->start + at;
    if (memcmp(header, pair, sizeof pair - 1) != 0) { /* the head promises a member that no row holds */
        exec_refuse_missing(x);
        return;
    }
    header[1] = '3';
    resp_insert_bulk(x->reply, at + sizeof pair - 1, *key);
}

void exec_bzpopmin(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    pop_zset(x, first_existing(x, a, n), exec_zpopmin);
}

void exec_bzpopmax(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    pop_zset(x, first_existing(x, a, n), exec_zpopmax);
}

void exec_blmove(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (check_timeout(x, a[n - 1])) exec_lmove(x, a, n - 1);
}

void exec_brpoplpush(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (check_timeout(x, a[n - 1])) exec_rpoplpush(x, a, n - 1);
}

void exec_blmpop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (check_timeout(x, a[0])) exec_lmpop(x, a + 1, n - 1);
}

void exec_bzmpop(struct exec *x, const struct kv_slice *a, uint32_t n)
{
    if (check_timeout(x, a[0])) exec_zmpop(x, a + 1, n - 1);
}
