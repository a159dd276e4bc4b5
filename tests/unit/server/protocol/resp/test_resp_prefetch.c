#include <sys/mman.h>
#include <unistd.h>

#include "client/base/hash.h"
#include "server/protocol/resp/gate_resp_prefetch.h"
#include "tests/unit/unit.h"

#define GET_A "*2\r\n$3\r\nGET\r\n$1\r\na\r\n"
#define HGET  "*3\r\n$4\r\nhget\r\n$4\r\nh\r\n*\r\n$1\r\nf\r\n"
#define EMPTY "*2\r\n$3\r\nTTL\r\n$0\r\n\r\n"
#define SET   "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"

static struct kv_slice keys[RESP_PREFETCH_READS_MAX];
static size_t taken_bytes;

/* The input ends where an unreadable page begins. */
static uint32_t scan(struct kv_slice bytes)
{
    static uint8_t *end;
    if (end == NULL) {
        size_t page = (size_t)sysconf(_SC_PAGESIZE);
        uint8_t *map = mmap(NULL, 2 * page, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        ck_assert(map != MAP_FAILED && mprotect(map + page, page, PROT_NONE) == 0);
        end = map + page;
    }
    uint8_t *start = memcpy(end - bytes.size, bytes.data, bytes.size);
    struct kv_slice in = kv_slice(start, bytes.size);
    uint32_t count = resp_read_keys_take(&in, keys);
    ck_assert(count <= RESP_PREFETCH_READS_MAX && in.size <= bytes.size && in.data + in.size == end);
    for (uint32_t i = 0; i < count; i++) ck_assert(keys[i].data > start && keys[i].data + keys[i].size < in.data);
    taken_bytes = bytes.size - in.size;
    ck_assert((count == 0) == (taken_bytes == 0));
    return count;
}

START_TEST(finds_the_keys_of_reads)
{
    ck_assert_uint_eq(scan(kv_str(GET_A HGET EMPTY SET GET_A)), 3);
    ck_assert_uint_eq(taken_bytes, strlen(GET_A HGET EMPTY));
    ck_assert(kv_slice_eq(keys[0], kv_str("a")) && kv_slice_eq(keys[1], kv_str("h\r\n*")) && keys[2].size == 0);
#define GET_4 GET_A GET_A GET_A GET_A
    ck_assert_uint_eq(scan(kv_str(GET_4 GET_4 GET_4 GET_4 GET_4)), RESP_PREFETCH_READS_MAX);
    ck_assert_uint_eq(taken_bytes, RESP_PREFETCH_READS_MAX * strlen(GET_A));
}
END_TEST

START_TEST(finds_all_keys_of_mget)
{
#define KEYS_4  "$1\r\nw\r\n$1\r\nx\r\n$1\r\ny\r\n$1\r\nz\r\n"
#define MGET_4  "*5\r\n$4\r\nMGET\r\n" KEYS_4
#define MGET_20 "*21\r\n$4\r\nMGET\r\n" KEYS_4 KEYS_4 KEYS_4 KEYS_4 KEYS_4
    ck_assert_uint_eq(scan(kv_str(MGET_4)), 4);
    ck_assert_uint_eq(scan(kv_str(HGET MGET_4 GET_A)), 6);
    ck_assert(kv_slice_eq(keys[1], kv_str("w")) && kv_slice_eq(keys[4], kv_str("z")));
    ck_assert_uint_eq(scan(kv_str(MGET_20 GET_A)), RESP_PREFETCH_READS_MAX);
    ck_assert_uint_eq(scan(kv_str(GET_A MGET_20)), 1);
}
END_TEST

START_TEST(stops_at_anything_else)
{
    static const char *const inputs[] = {GET_A,
                                         SET GET_A,
                                         "GET a\r\n" GET_A,
                                         "*1\r\n$4\r\nPING\r\n" GET_A,
                                         "*2\r\n$0\r\n\r\n$1\r\na\r\n" GET_A,
                                         "*2\r\n$6\r\nNOSUCH\r\n$1\r\na\r\n" GET_A,
                                         "*2\r\n$3\r\nGET\r\n$-1\r\n" GET_A,
                                         "*2\r\n$3\r\nGET\r\n$999\r\na\r\n" GET_A,
                                         "*2\r\n$3\r\nGET\r\n$18446744073709551615\r\na\r\n" GET_A,
                                         "*999\r\n$3\r\nGET\r\n$1\r\na\r\n" GET_A};
    for (size_t i = 0; i < sizeof inputs / sizeof *inputs; i++) ck_assert_msg(scan(kv_str(inputs[i])) == 0, "%zu", i);
}
END_TEST

START_TEST(takes_only_whole_commands)
{
    static const char pipeline[] = GET_A HGET EMPTY;
    for (size_t size = 0; size < sizeof pipeline; size++) {
        uint32_t whole = (uint32_t)(size > strlen(GET_A)) + (size >= strlen(GET_A HGET)) + (size == strlen(pipeline));
        ck_assert_uint_eq(scan(kv_slice(pipeline, size)), whole);
    }
}
END_TEST

START_TEST(stays_inside_damaged_input)
{
    static const char pipeline[] = GET_A HGET EMPTY GET_A, noise[] = "*$\r\n0129-\0\xFF";
    uint64_t random = 1;
    for (int round = 0; round < 100000; round++) {
        char bytes[sizeof pipeline];
        memcpy(bytes, pipeline, sizeof bytes);
        for (int i = 0; i <= round % 4; i++) {
            size_t at = kv_random_next(&random) % sizeof bytes;
            bytes[at] = noise[kv_random_next(&random) % sizeof noise];
        }
        scan(kv_slice(bytes, kv_random_next(&random) % sizeof bytes));
    }
}
END_TEST

UNIT_MAIN("resp_prefetch", finds_the_keys_of_reads, finds_all_keys_of_mget, stops_at_anything_else,
          takes_only_whole_commands, stays_inside_damaged_input)
