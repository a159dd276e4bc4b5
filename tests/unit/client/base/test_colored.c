#include "client/base/colored.h"

#include "tests/unit/unit.h"

enum { PAGE = 4096,
       LINE = 64,
       OBJECTS = 200 };

/* Places in their pages at which `count` objects begin; each is zeroed, and all of its bytes can be written. */
static uint32_t places(size_t at, size_t bytes, uint64_t count)
{
    bool taken[PAGE / LINE] = {false};
    uint8_t *objects[OBJECTS];
    uint32_t places = 0;
    for (uint64_t i = 0; i < count; i++) {
        uint8_t *o = objects[i] = kv_colored_make(at, bytes, i);
        ck_assert_ptr_nonnull(o);
        size_t place = (uintptr_t)o % PAGE;
        ck_assert_uint_eq(place % LINE, 0);
        ck_assert_uint_ge(place, at);
        ck_assert_uint_le(place + bytes, (at + bytes + PAGE - 1) / PAGE * PAGE); /* no page more */
        for (size_t k = 0; k < bytes; k++) ck_assert_uint_eq(o[k], 0);
        memset(o, (int)i + 1, bytes);
        places += !taken[place / LINE];
        taken[place / LINE] = true;
    }
    for (uint64_t i = 0; i < count; i++) {
        for (size_t k = 0; k < bytes; k++) ck_assert_uint_eq(objects[i][k], (uint8_t)(i + 1));
        kv_colored_free(objects[i]);
    }
    return places;
}

START_TEST(objects_begin_at_all_places_there_is_room_for)
{
    ck_assert_uint_eq(places(0, PAGE - 15 * LINE, OBJECTS), 16);
    ck_assert_uint_eq(places(10 * LINE, 2 * PAGE, OBJECTS), 54); /* a third page, of which ten lines are used */
    ck_assert_uint_eq(places(PAGE - LINE, LINE, OBJECTS), 1);
    ck_assert_uint_eq(places(0, PAGE, OBJECTS), 1);
    ck_assert_uint_eq(places(PAGE - LINE, 2 * LINE, OBJECTS), 1); /* there is room, but not in the first page */
    kv_colored_free(NULL);
}
END_TEST

UNIT_MAIN("base/colored", objects_begin_at_all_places_there_is_room_for)
