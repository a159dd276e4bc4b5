#include "server/protocol/admin/monitor/history.h"

enum { TREND_SPANS = 3, TREND_SPAN_SAMPLES = 30 };
static_assert(TREND_SPANS * TREND_SPAN_SAMPLES < HISTORY_SAMPLES, "the trend lies within the ring");

static const struct history_sample *sample_at(const struct history *h, uint64_t index)
{
    assert(index < h->count && h->count - index <= HISTORY_SAMPLES);
    return &h->ring[index % HISTORY_SAMPLES];
}

static uint32_t advance(uint32_t *total, uint64_t now)
{
    uint32_t rise = (uint32_t)now - *total;
    *total = (uint32_t)now;
    return rise;
}

static struct history_counters counters_advance(struct history_counters *totals, const struct node_status *s)
{
    struct history_counters rise = {.failures = advance(&totals->failures, s->traffic->failures),
                                    .cpu_ms = advance(&totals->cpu_ms, (uint64_t)(s->cpu_seconds * 1000)),
                                    .uptime_ms = advance(&totals->uptime_ms, s->uptime_ms)};
    for (int kind = TRAFFIC_READ; kind <= TRAFFIC_WRITE; kind++) {
        for (int i = 0; i <= TRAFFIC_BOUNDS; i++) {
            uint64_t count = 0;
            for (int p = 0; p < TRAFFIC_PROTOCOLS; p++) count += s->traffic->latency[p][kind].counts[i];
            rise.latency[kind][i] = advance(&totals->latency[kind][i], count);
        }
    }
    return rise;
}

void history_record(struct history *h, const struct node_status *s, uint64_t now_ns)
{
    const uint64_t interval_ns = KV_MS(HISTORY_INTERVAL_MS);
    if (now_ns < h->next_ns) return;
    struct history_counters rise = counters_advance(&h->totals, s);
    uint64_t end_ns = now_ns;
    if (h->next_ns != 0) {
        end_ns -= (now_ns - h->next_ns) % interval_ns;
        uint32_t nodes = 1;
        for (uint32_t i = 0; i < s->links.count; i++) nodes += s->links.at[i].is_up;
        h->ring[h->count++ % HISTORY_SAMPLES] = (struct history_sample){end_ns, s->free_bytes, rise, nodes};
    }
    h->next_ns = end_ns + interval_ns;
}

static void buckets_json(struct kv_json *j, const char *name, const uint32_t counts[TRAFFIC_BOUNDS + 1])
{
    int used = TRAFFIC_BOUNDS + 1; /* zeros at the end are left out */
    while (used > 0 && counts[used - 1] == 0) used--;
    kv_json_array(j, name);
    for (int i = 0; i < used; i++) kv_json_u64(j, NULL, counts[i]);
    kv_json_array_end(j);
}

void history_json(const struct history *h, uint64_t now_ns, struct kv_json *j)
{
    kv_json_u64(j, "interval_ms", HISTORY_INTERVAL_MS);
    kv_json_array(j, "bounds_us");
    for (int i = 0; i < TRAFFIC_BOUNDS; i++) kv_json_u64(j, NULL, traffic_bounds_ns[i] / 1000);
    kv_json_array_end(j);
    kv_json_array(j, "samples");
    for (uint64_t i = h->count > HISTORY_SAMPLES ? h->count - HISTORY_SAMPLES : 0; i < h->count; i++) {
        const struct history_sample *s = sample_at(h, i);
        kv_json_object(j, NULL);
        kv_json_u64(j, "age_ms", (now_ns - s->end_ns) / KV_MS(1));
        kv_json_u64(j, "duration_ms", s->rise.uptime_ms);
        kv_json_u64(j, "nodes", s->nodes);
        buckets_json(j, "reads", s->rise.latency[TRAFFIC_READ]);
        buckets_json(j, "writes", s->rise.latency[TRAFFIC_WRITE]);
        kv_json_u64(j, "failures", s->rise.failures);
        kv_json_u64(j, "cpu_ms", s->rise.cpu_ms);
        if (s->free_bytes != STATUS_UNKNOWN) kv_json_u64(j, "free_bytes", s->free_bytes);
        kv_json_object_end(j);
    }
    kv_json_array_end(j);
}

uint64_t history_disk_full_in_ms(const struct history *h)
{
    if (h->count <= (uint64_t)TREND_SPANS * TREND_SPAN_SAMPLES) return UINT64_MAX;
    const struct history_sample *last = sample_at(h, h->count - 1), *later = last;
    double longest_ms = 0;
    for (uint64_t span = 1; span <= TREND_SPANS; span++) {
        const struct history_sample *earlier = sample_at(h, h->count - 1 - span * TREND_SPAN_SAMPLES);
        if (earlier->free_bytes == STATUS_UNKNOWN || earlier->free_bytes <= later->free_bytes) return UINT64_MAX;
        double span_ms = (double)(later->end_ns - earlier->end_ns) / 1e6;
        double left_ms = (double)last->free_bytes / (double)(earlier->free_bytes - later->free_bytes) * span_ms;
        if (left_ms > longest_ms) longest_ms = left_ms;
        later = earlier;
    }
    return longest_ms < (double)INT64_MAX ? (uint64_t)longest_ms : UINT64_MAX;
}
