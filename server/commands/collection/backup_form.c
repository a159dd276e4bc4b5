#include "server/commands/collection/backup_form.h"

#include "server/commands/collection/pack.h"
#include "storage/format/backup_record.h"

static bool put_pack(struct kv_buf *out, struct kv_slice user_key, const struct value *head)
{
    struct pack p;
    union collection_head words;
    struct store_row rows[PACK_ROWS_MAX];
    uint8_t memory[PACK_ROWS_BYTES_MAX];
    if (!pack_open(head, &p, &words)) return false;
    uint32_t count = pack_rows(&p, PACK_ALL_ROWS, memory, rows);
    size_t start = backup_record_begin(out, BACKUP_ELEMENTS, user_key);
    for (uint32_t i = 0; i < count; i++) backup_put_element(out, rows[i].key, rows[i].value);
    backup_record_end(out, start);
    return true;
}

bool backup_form_put_value(struct kv_buf *out, struct kv_slice user_key, struct value v)
{
    uint8_t words[sizeof(union collection_head)];
    if (head_is_pack(&v) && !(put_pack(out, user_key, &v) && pack_plain_head(&v, words))) return false;
    v = element_head_for_backup(v);
    backup_put_value(out, user_key, &v);
    return true;
}
