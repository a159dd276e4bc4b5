#include <sodium.h>
#include <stdlib.h>

#include "client/base/endian.h"
#include "client/base/hash.h"
#include "client/kv_watch.h"

/* The input is tried as an event, as a reply to KVWATCH, and, with a valid checksum, as a cursor. A cursor that parses
 * must encode to one that parses to the same text again. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_cursor(struct kv_slice body, struct kv_cursor *out)
{
    enum { BODY_BYTES_MAX = 4096, BASE64 = sodium_base64_VARIANT_URLSAFE_NO_PADDING };
    static uint8_t sealed[BODY_BYTES_MAX + 4];
    static char text[2 * sizeof sealed];
    if (body.size == 0 || body.size > BODY_BYTES_MAX) return;
    memcpy(sealed, body.data, body.size);
    le32_put(sealed + body.size, kv_hash32(body, 0));
    if (kv_cursor_decode(kv_str(sodium_bin2base64(text, sizeof text, sealed, body.size + 4, BASE64)), out) != KV_OK)
        return;
    struct kv_buf first = {0}, second = {0};
    struct kv_cursor again;
    kv_cursor_encode(out, &first);
    if (kv_cursor_decode(kv_buf_slice(&first), &again) != KV_OK) abort();
    kv_cursor_encode(&again, &second);
    if (!kv_slice_eq(kv_buf_slice(&first), kv_buf_slice(&second))) abort();
    kv_cursor_free(&again);
    kv_buf_free(&first);
    kv_buf_free(&second);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct kv_slice input = kv_slice(data, size);
    struct kv_batch batch = {0};
    struct kv_buf json = {0};
    struct kv_event e;
    for (int kind = KV_KEY_RANGE; kind <= KV_KEY_LIST; kind++)
        if (kv_event_decode(input, (enum kv_key_kind)kind, &e)) kv_event_json(&e, (enum kv_key_kind)kind, &json);
    try_cursor(input, &batch.cursor);
    if (kv_batch_take(&batch, input) == KV_OK)
        while (kv_batch_next(&batch, &e) == KV_OK) continue;
    kv_batch_free(&batch);
    kv_buf_free(&json);
    return 0;
}
