#include "tools/check/invariants.h"

/* Sets, counters and registers that converge. Any read returns only what was written. A complete read also reflects
 * every write that was acknowledged before it began. */

static bool set_read_check(const struct key_accesses *k, const struct access *read, bool is_complete)
{
    for (size_t i = 0; i < json_array_size(read->value); i++) {
        long long element = json_integer_value(json_array_get(read->value, i));
        const struct access *add = access_find(k, ACCESS_ADD, element);
        if (add == NULL || add->call > read->ret)
            return invariant_broken(k, read, NULL, "the read returns %lld, which nobody had added", element);
    }
    for (const struct access *a = k->at; is_complete && a < k->at + k->count; a++) {
        if (a->ret > read->call || (a->verb != ACCESS_ADD && a->verb != ACCESS_REMOVE)) continue;
        bool is_there = access_times_read(read, a->number) > 0;
        if (a->verb == ACCESS_REMOVE && is_there)
            return invariant_broken(k, read, a, "the removed element %lld has returned", (long long)a->number);
        if (a->verb == ACCESS_REMOVE || is_there) continue;
        const struct access *remove = access_find(k, ACCESS_REMOVE, a->number);
        if (remove == NULL || remove->call > read->ret)
            return invariant_broken(k, read, a, "the acknowledged element %lld is missing", (long long)a->number);
    }
    return true;
}

static bool counter_read_check(const struct key_accesses *k, const struct access *read, bool is_complete)
{
    long long least = 0, most = 0;
    for (const struct access *a = k->at; a < k->at + k->count && a->call < read->ret; a++) {
        if (a->verb != ACCESS_INCR) continue;
        bool is_certain = is_complete && a->ret < read->call;
        if (is_certain || a->number < 0) least += a->number;
        if (is_certain || a->number > 0) most += a->number;
    }
    if (read->number >= least && read->number <= most) return true;
    return invariant_broken(k, read, NULL, "the read returns %lld, and the increments add up to between %lld and %lld",
                            (long long)read->number, least, most);
}

/* A value is overwritten once a write that began after it was acknowledged is acknowledged too. */
static bool register_read_check(const struct key_accesses *k, const struct access *read, bool is_complete)
{
    const struct access *latest = NULL;
    for (const struct access *a = k->at; is_complete && a < k->at + k->count; a++)
        if (a->verb == ACCESS_WRITE && a->ret < read->call) latest = a;
    if (latest == NULL && json_is_null(read->value)) return true;
    for (const struct access *a = k->at; a < k->at + k->count && a->call < read->ret; a++)
        if (a->verb == ACCESS_WRITE && json_equal(a->value, read->value) && (latest == NULL || a->ret > latest->call))
            return true;
    return invariant_broken(k, read, latest, "the read returns a value that was %s",
                            latest == NULL ? "never written"
                                           : "overwritten or deleted before it began, or never written");
}

static bool has_verb(const struct key_accesses *k, enum access_verb verb)
{
    for (uint32_t i = 0; i < k->count; i++)
        if (k->at[i].verb == verb) return true;
    return false;
}

bool eventual_check(const struct key_accesses *k, bool all_reads)
{
    bool is_set = has_verb(k, ACCESS_ADD), is_register = has_verb(k, ACCESS_WRITE);
    for (const struct access *read = k->at; read < k->at + k->count; read++) {
        if (read->verb != ACCESS_READ) continue;
        bool is_complete = all_reads || read == k->final, holds;
        /* Without a quorum, clocks decide which write wins: an acknowledged one may lose to an earlier one. */
        if (is_register) holds = register_read_check(k, read, all_reads);
        else if (is_set || json_is_array(read->value)) holds = set_read_check(k, read, is_complete);
        else holds = (k->out->model == CHECK_BANK && !is_complete) || counter_read_check(k, read, is_complete);
        if (!holds) return false;
    }
    return true;
}
