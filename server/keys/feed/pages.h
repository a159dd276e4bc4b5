#ifndef SERVER_FEED_PAGES_H
#define SERVER_FEED_PAGES_H
#include "server/keys/feed/feed_log.h"
#include "server/keys/feed/state.h"

/* Fetches pages of segments from their leaders, and caches them for a moment. All readers at one offset of a segment
 * share a page, so a thousand watches that keep up cost a partition what one does. */
struct page;

struct page_reader {                             /* embed it, zeroed */
    struct page *page;                           /* NULL: none was asked for, or it has been evicted */
    void (*arrived)(struct page_reader *reader); /* may run in the middle of an entry */
    struct kv_list in_page;
};

enum page_mode {
    PAGE_SHARED, /* waits until the segment has an event, or is closed */
    PAGE_FRESH,  /* read after this call, and perhaps empty */
};
/* Asks for the page at the span's offset; with epoch 0 for the place of the head. False: out of memory. */
bool page_attach(struct worker *w, struct page_reader *reader, const struct kv_span *span, enum page_mode mode);
void page_detach(struct page_reader *reader);
/* KV_BUSY: it is on its way. KV_OK: *out is valid until the loop turns. Other errors are FEEDREAD's, and final. */
enum kv_err page_get(const struct page_reader *reader, const struct feed_page **out);

void pages_send(struct worker *w);
void pages_evict(struct worker *w);
void pages_retry(struct worker *w, uint64_t now_ns);
void pages_free(struct worker *w);
#endif
