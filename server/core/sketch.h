#ifndef SERVER_SKETCH_H
#define SERVER_SKETCH_H
#include <stdbool.h>
#include <stdint.h>

#include "client/base/slice.h"

/* The most frequent keys of a stream in bounded memory: Space-Saving (Metwally, Agrawal, El Abbadi: Efficient Computation of
 * Frequent and Top-k Elements in Data Streams, ICDT 2005). A key without a counter takes that of the least weight, and inherits
 * its weight as its error. So of a total weight W
 *
 *   each key of more than W / SKETCH_COUNTERS has a counter, and
 *   what it truly has lies between weight - error and weight.
 *
 * All weights decay alike, which keeps both (Cormode, Korn, Tirthapura: Exponentially Decayed Aggregates on Data Streams,
 * ICDE 2008). */
enum { SKETCH_COUNTERS = 64 };

struct sketch_counter {
    struct kv_slice key; /* owned */
    double weight;       /* at most what the key has had */
    double error;        /* of that so much may be of others */
    double reads;        /* of what is surely its own: weight - error */
    bool is_repeated;    /* The key was added again after it had taken this counter. */
};
struct sketch { /* zero: empty */
    uint32_t hashes[SKETCH_COUNTERS];
    struct sketch_counter counters[SKETCH_COUNTERS]; /* in no order */
    uint32_t count;
};

void sketch_add(struct sketch *s, struct kv_slice key, double weight, bool is_read); /* out of memory: not counted */
void sketch_decay(struct sketch *s, double factor);
/* Positions of the counters by weight, the heaviest first; returns how many. */
uint32_t sketch_order(const struct sketch *s, uint32_t at[SKETCH_COUNTERS]);
void sketch_clear(struct sketch *s);

/* A sample of the keys that were met last: where half of their weight lies on either side. */
enum { SAMPLE_KEYS = 128 };
struct sample { /* zero: empty */
    struct sample_key {
        struct kv_slice key; /* owned */
        double weight;
    } keys[SAMPLE_KEYS];
    uint32_t count, next;
};
void sample_add(struct sample *s, struct kv_slice key, double weight); /* out of memory: not taken */
/* The key of those in `range`, or its first `border_bytes` (a slot's start; 0: all of it), at which the two sides are most
 * alike, the key itself being of the right one; inside the range, not where that begins. Returns the share of the lighter side, 0 to 0.5; 0: there is none, as when one
 * key has it all. `out` points into the sample. With n keys of one weight the share is off by about 1 / (2 sqrt n), 0.045. */
double sample_median(const struct sample *s, struct kv_range range, size_t border_bytes, struct kv_slice *out);
void sample_clear(struct sample *s);

/* The slots from the lowest to the highest of a request's keys. It crosses the start of each but the first. */
struct slot_span { /* zero: no key */
    uint16_t first, end;
};
static inline void slot_span_add(struct slot_span *s, uint16_t slot)
{
    if (s->end == 0 || slot < s->first) s->first = slot;
    if (slot >= s->end) s->end = (uint16_t)(slot + 1);
}
static inline bool slot_span_is_wide(struct slot_span s)
{
    return s.end - s.first > 1;
}

/* A histogram of the spans within a range of slots. */
enum { SPANS_BUCKETS = 64 };
struct slot_spans {                    /* zero: empty */
    double changes[SPANS_BUCKETS + 1]; /* weight of the wide spans that reach a bucket, less that of the one before */
    double weight;                     /* of all requests */
};
void slot_spans_add(struct slot_spans *s, struct slot_span range, struct slot_span request, double weight);
void slot_spans_decay(struct slot_spans *s, double factor);
/* The share of requests that cross the start of `slot`, 0 to 1. It includes wide spans that end in the same bucket. */
double slot_spans_crossing(const struct slot_spans *s, struct slot_span range, uint16_t slot);
#endif
