#include "server/commands/strays.h"

#include "server/commands/exec_command.h"

bool stray_is(const struct kv_key_rule *rule, struct kv_slice encoded_key)
{
    struct kv_key proper;
    if (!strays_are_possible(rule) || encoded_key.size < KV_KEY_PREFIX_BYTES_MAX) return false;
    if (kv_key_slot(encoded_key) != rule->rest) return false;
    /* The encoded form of a long key begins with its whole label. */
    return kv_key_encode(rule, kv_key_user(KV_KEY_LIST, encoded_key), &proper) == KV_OK &&
           kv_key_slot(kv_key_slice(&proper)) != rule->rest;
}

void stray_name(const struct kv_key_rule *rule, struct kv_slice user_key, struct kv_buf *out)
{
    struct kv_slice label = kv_key_label(rule, user_key);
    kv_buf_clear(out);
    kv_buf_append_slice(out, label);
    kv_buf_append_text(out, rule->delimiter == '~' ? "!stray" : "~stray");
    if (user_key.size > label.size) kv_buf_append(out, user_key.data + label.size, user_key.size - label.size);
    if (out->size > KV_USER_KEY_BYTES_MAX) out->size = KV_USER_KEY_BYTES_MAX;
}

struct kv_slice stray_name_for_backup(const struct kv_key_rule *rule, struct kv_slice encoded_key,
                                      struct kv_slice user_key, struct kv_buf *memory)
{
    if (!stray_is(rule, encoded_key)) return user_key;
    stray_name(rule, user_key, memory);
    return kv_buf_slice(memory);
}

static bool is_free_here(struct exec *x, struct kv_slice user_key)
{
    struct kv_key key;
    return exec_key(x, user_key, &key) && kv_range_has(x->range, kv_key_slice(&key)) &&
           !exec_get_row(x, &(struct store_row){.class = STORE_LOCKS, .key = kv_key_slice(&key)});
}

void exec_setaside(struct exec *x, const struct kv_slice *a, uint32_t)
{
    const struct kv_key_rule *own = x->rule;
    if (x->probing) return;
    if (own->kind != KV_KEY_LIST || a[0].size < KV_KEY_PREFIX_BYTES_MAX) {
        exec_deny(x, KV_BAD_ARGUMENT, "not a key of a list keyspace");
        return;
    }
    struct kv_key_rule rule = stray_rule(own->keyspace, kv_key_slot(a[0]));
    x->rule = &rule;
    if (is_free_here(x, a[1]) && is_free_here(x, a[2])) exec_renamenx(x, a + 1, 2);
    else exec_deny(x, KV_CONDITION, "a key is locked, or lies in another partition");
    x->rule = own;
    x->is_oversized = false; /* a large command would look for the key by the keyspace's rule */
}
