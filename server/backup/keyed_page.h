#ifndef SERVER_BACKUP_KEYED_PAGE_H
#define SERVER_BACKUP_KEYED_PAGE_H
#include "client/base/buf.h"
#include "client/base/key.h"
#include "storage/checkpoint/checkpoint.h"

/* Reads the dedup records that a backup saves (commands/keyed_records.h) from a view, off the loop. */
struct keyed_page {
    const struct checkpoint_ops *ops;
    struct checkpoint_view *view;
    enum kv_key_kind kind;
    struct row_key *from, *sub; /* the first row to look at; then that of the next page, or both are empty */
    struct kv_slice to;
    struct kv_buf *records;
    size_t bytes; /* it ends with the record that passes this */
};
enum kv_err keyed_page_read(const struct keyed_page *p);
#endif
