#include "server/protocol/admin/status.h"
#include "tests/unit/unit.h"

/* One INFO may name any number of sections, and collecting visits every replica. */
START_TEST(an_unknown_section_does_not_read_the_node)
{
    struct kv_buf out = {0};
    status_info(NULL, NULL, 0, false, "nosuch", &out);
    ck_assert_uint_eq(out.size, 0);
}
END_TEST

UNIT_MAIN("info", an_unknown_section_does_not_read_the_node)
