#include "tests/sim/workloads/workload_set.h"

#include <assert.h>
#include <stdlib.h>

#include "client/base/hash.h"
#include "tests/sim/workloads/sim_workloads.h"
#include "tests/sim/swarm_impl.h"
#include "tests/sim/workloads/workload_plugin.h"

#define X(name, percent, help) extern const struct workload_plugin workload_##name;
SIM_WORKLOADS(X)
#undef X

static const struct row {
    const char *name, *help;
    uint32_t percent;
    const struct workload_plugin *plugin;
} table[WORKLOAD_SET_MAX + 1] = {
#define X(name, percent, help) {#name, help, percent, &workload_##name},
    SIM_WORKLOADS(X)
#undef X
        {.name = NULL}};

struct workload_set {
    struct running {
        uint32_t row;
        const struct workload_plugin *plugin;
        struct workload_context context;
        void *state;
    } running[WORKLOAD_SET_MAX];
    uint32_t count;
    bool stopped;
};

bool workload_set_parse(const char *text, uint32_t *rows)
{
    *rows = strcmp(text, "all") == 0 ? UINT32_MAX : 0;
    if (*rows != 0 || strcmp(text, "none") == 0) return true;
    do {
        struct kv_slice name = kv_slice(text, strcspn(text, ","));
        uint32_t i = 0;
        while (table[i].name != NULL && !kv_slice_eq(name, kv_str(table[i].name))) i++;
        if (table[i].name == NULL) return false;
        *rows |= 1U << i;
        text += name.size;
    } while (*text++ == ',');
    return true;
}

void workload_set_print_help(FILE *out)
{
    fputs("workloads:\n", out);
    for (const struct row *r = table; r->name != NULL; r++) fprintf(out, "  %-12s %s\n", r->name, r->help);
}

void workload_set_print_checked(const uint64_t checked[WORKLOAD_SET_MAX], FILE *out)
{
    for (uint32_t i = 0; table[i].name != NULL; i++)
        fprintf(out, "workload %s: %llu replies checked\n", table[i].name, (unsigned long long)checked[i]);
}

/* Drawn from the name, so that a new row does not change which seeds run the others. */
static uint64_t random_of(const struct swarm *w, const char *name)
{
    return kv_hash64(kv_str(name), w->o.seed);
}

static uint32_t rows_named(const char *names)
{
    uint32_t rows;
    return workload_set_parse(names, &rows) ? rows : 0;
}

static uint32_t rows_chosen(const struct swarm *w)
{
    uint32_t rows = 0;
    if (w->o.workloads != NULL) return rows_named(w->o.workloads);
    for (uint32_t i = 0; table[i].name != NULL; i++)
        rows |= (uint32_t)(random_of(w, table[i].name) % 100 < table[i].percent) << i;
    return rows;
}

static const char ap_workloads[] = "quorum,crdt,ap_commands,ap_deadlines";

static bool names_others(const struct swarm *w)
{
    return w->o.workloads != NULL && (rows_chosen(w) & ~rows_named(ap_workloads)) != 0;
}

bool workload_set_has_deadlines(const struct swarm *w)
{
    return !names_others(w) && (rows_chosen(w) & rows_named("ap_deadlines")) != 0;
}

struct workload_set *workload_set_start(struct swarm *w)
{
    struct workload_set *s = calloc(1, sizeof *s);
    assert(s != NULL);
    uint32_t rows = 0;
    if (w->o.workloads != NULL && !workload_set_parse(w->o.workloads, &rows))
        swarm_fail(w, "unknown workload in '%s'", w->o.workloads);
    rows = rows_chosen(w);
    for (uint32_t i = 0; table[i].name != NULL; i++) {
        if ((rows >> i & 1) == 0) continue;
        char address[32];
        struct running *r = &s->running[s->count++];
        snprintf(address, sizeof address, "10.0.2.%u", s->count);
        r->row = i;
        r->plugin = table[i].plugin;
        r->context = (struct workload_context){.name = table[i].name,
                                               .sim = w->sim,
                                               .cluster = w->cluster,
                                               .host = sim_host_add(w->sim, address),
                                               .random = random_of(w, table[i].name),
                                               .wall_is_sane = swarm_clocks_are_sane(&w->plan),
                                               .swarm = w};
        assert(r->context.host != NULL);
        r->state = r->plugin->start(&r->context);
        assert(r->state != NULL);
    }
    return s;
}

void workload_set_stop(struct workload_set *s)
{
    if (s->stopped) return;
    s->stopped = true;
    for (struct running *r = s->running; r < s->running + s->count; r++) r->plugin->stop(r->state);
}

const char *workload_set_busy(const struct workload_set *s)
{
    for (const struct running *r = s->running; r < s->running + s->count; r++)
        if (!r->plugin->is_idle(r->state)) return r->context.name;
    return NULL;
}

void workload_set_read_back(struct workload_set *s)
{
    for (struct running *r = s->running; r < s->running + s->count; r++)
        if (r->plugin->read_back != NULL) r->plugin->read_back(r->state);
}

void workload_set_check(struct workload_set *s)
{
    for (struct running *r = s->running; r < s->running + s->count; r++) {
        r->plugin->check(r->state);
        r->context.swarm->out->checked[r->row] = r->context.checked;
    }
}

void workload_set_destroy(struct workload_set *s)
{
    if (s == NULL) return;
    workload_set_stop(s);
    for (struct running *r = s->running; r < s->running + s->count; r++) r->plugin->destroy(r->state);
    free(s);
}
