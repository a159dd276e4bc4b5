#ifndef SERVER_CORE_ARCHIVE_CLOCK_H
#define SERVER_CORE_ARCHIVE_CLOCK_H
#include <stdbool.h>
#include <stdint.h>

/* The hybrid logical clock by which an archive is cut: a generation, then milliseconds since 1970. Expiry never reads
 * it.
 *
 * A node raises its clock to the time whenever it proposes, and to the clock of each entry that it applies and of each
 * request or reply from another node. Entries carry the proposer's clock, and a partition's never falls. So an effect
 * is never earlier than its causes, and all entries up to one time form a consistent cut.
 *
 * Partitions record their effects while the generation is odd. A generation is one unbroken run of the archive; the
 * next begins with the time anew, which undoes a clock that ran ahead. 0: the cluster was never archived. */
enum { ARCHIVE_TIME_BITS = 44, ARCHIVE_GENERATION_MAX = (1 << (64 - ARCHIVE_TIME_BITS)) - 2 };
#define ARCHIVE_TIME_MS_MAX ((UINT64_C(1) << ARCHIVE_TIME_BITS) - 1)

static inline uint64_t archive_clock_make(uint32_t generation, uint64_t time_ms)
{
    return (uint64_t)generation << ARCHIVE_TIME_BITS | (time_ms < ARCHIVE_TIME_MS_MAX ? time_ms : ARCHIVE_TIME_MS_MAX);
}

static inline uint32_t archive_generation(uint64_t clock)
{
    return (uint32_t)(clock >> ARCHIVE_TIME_BITS);
}

static inline uint64_t archive_time_ms(uint64_t clock)
{
    return clock & ARCHIVE_TIME_MS_MAX;
}

static inline bool archive_is_on(uint64_t clock)
{
    return archive_generation(clock) % 2 == 1;
}

static inline void archive_clock_raise(uint64_t *clock, uint64_t seen)
{
    if (seen > *clock) *clock = seen;
}
#endif
