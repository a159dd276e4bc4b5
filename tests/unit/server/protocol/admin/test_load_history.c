#include <jansson.h>
#include <stdlib.h>

#include "server/protocol/admin/monitor/history.h"
#include "tests/unit/unit.h"

static struct history history;
static struct traffic traffic;
static struct node_status status;
static uint64_t now_ns;

static void begin(uint64_t free_bytes)
{
    memset(&history, 0, sizeof history);
    memset(&traffic, 0, sizeof traffic);
    status = (struct node_status){.traffic = &traffic, .free_bytes = free_bytes};
    now_ns = 1;
    history_record(&history, &status, now_ns);
}

/* Each second has three reads. */
static void pass(uint32_t seconds, uint64_t bytes_per_second)
{
    for (uint32_t i = 0; i < seconds; i++) {
        now_ns += KV_SECONDS(1);
        status.uptime_ms += 1000;
        status.free_bytes -= bytes_per_second;
        traffic.latency[i % TRAFFIC_PROTOCOLS][TRAFFIC_READ].counts[1] += 3;
        history_record(&history, &status, now_ns);
    }
}

static json_int_t number(json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

START_TEST(it_keeps_exactly_the_last_hour)
{
    begin(1000);
    traffic.latency[0][TRAFFIC_READ].counts[1] = UINT32_MAX - 15000; /* the counter wraps within that hour */
    pass(2 * 3600 + 4, 0);
    struct kv_buf out = {0};
    struct kv_json j = kv_json_writer(&out);
    kv_json_object(&j, NULL);
    history_json(&history, now_ns, &j);
    kv_json_object_end(&j);
    json_t *all = json_loadb((const char *)out.data, out.size, 0, NULL), *samples = json_object_get(all, "samples");
    ck_assert_uint_eq(json_array_size(samples), 360);
    for (int i = 0; i < 360; i++) {
        json_t *sample = json_array_get(samples, (size_t)i);
        ck_assert_int_eq(number(sample, "age_ms"), (359 - i) * 10000 + 4000);
        ck_assert_int_eq(number(sample, "duration_ms"), 10000);
        ck_assert_int_eq(json_integer_value(json_array_get(json_object_get(sample, "reads"), 1)), 30);
    }
    json_decref(all);
    kv_buf_free(&out);
}
END_TEST

START_TEST(a_steady_fall_predicts_a_full_disk)
{
    begin(4500 * 1024);
    pass(600, 1024);
    ck_assert_uint_eq(history_disk_full_in_ms(&history), UINT64_MAX);
    pass(900, 1024);
    ck_assert_uint_eq(history_disk_full_in_ms(&history), 3000 * 1000);
}
END_TEST

START_TEST(one_large_file_predicts_nothing)
{
    begin(UINT64_C(10) << 30);
    pass(1000, 1);
    pass(9, 1 << 30);
    pass(100, 1);
    ck_assert_uint_gt(history_disk_full_in_ms(&history), UINT64_C(365) * 86400 * 1000);
    pass(600, 0);
    ck_assert_uint_eq(history_disk_full_in_ms(&history), UINT64_MAX);
}
END_TEST

UNIT_MAIN("load_history", it_keeps_exactly_the_last_hour, a_steady_fall_predicts_a_full_disk,
          one_large_file_predicts_nothing)
