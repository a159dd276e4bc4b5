#include "server/commands/collection/element_shape.h"

#include "client/base/endian.h"
#include "server/commands/collection/members.h"
#include "server/commands/collection/stream.h"

enum { WORD_BYTES = 8, HASH_BYTES = 4, GROUP_WORDS = 7, CONSUMER_WORDS = 3, PENDING_WORDS = 2 };
enum { PART_AT = 1 + WORD_BYTES }; /* behind the tag and the group's number */

struct shape {
    size_t fixed_bytes; /* of the suffix, before the name if it has one */
    bool has_name;
    size_t payload_bytes_min, payload_bytes_max;
};

static const struct shape unknown = {.fixed_bytes = SIZE_MAX};

static struct shape shape_of_member(enum value_type type)
{
    if (type == VALUE_ZSET) return (struct shape){1 + HASH_BYTES, true, MEMBER_SCORE_BYTES, MEMBER_SCORE_BYTES};
    return (struct shape){1 + HASH_BYTES, true, type == VALUE_HASH ? MEMBER_SEQUENCE_BYTES : 0, SIZE_MAX};
}

static struct shape shape_of_part(enum group_part part)
{
    const size_t word = WORD_BYTES;
    switch (part) {
    case PART_CONSUMER: return (struct shape){PART_AT + 1, true, CONSUMER_WORDS * word, SIZE_MAX};
    case PART_PENDING: return (struct shape){PART_AT + 1 + STREAM_ID_BYTES, false, PENDING_WORDS * word, SIZE_MAX};
    case PART_OWNED: return (struct shape){PART_AT + 1 + WORD_BYTES + STREAM_ID_BYTES, false, 0, SIZE_MAX};
    }
    return unknown;
}

bool element_is_block(struct kv_slice suffix)
{
    return suffix.size == 1 + STREAM_ID_BYTES + 1 && (suffix.data[0] & ~ELEMENT_TAG_ODD) == TAG_ENTRY &&
           suffix.data[suffix.size - 1] == STREAM_BLOCK_MARK;
}

static struct shape shape_of(enum value_type type, struct kv_slice suffix)
{
    if (suffix.size == 0) return unknown;
    switch ((enum element_tag)(suffix.data[0] & ~ELEMENT_TAG_ODD)) {
    case TAG_MEMBER: return shape_of_member(type);
    case TAG_DUE: return (struct shape){1 + WORD_BYTES, true, 0, 0};
    case TAG_DEADLINE: return (struct shape){1 + HASH_BYTES, true, WORD_BYTES, WORD_BYTES};
    case TAG_SCORE: return (struct shape){1 + WORD_BYTES, true, MEMBER_SCORE_BYTES, MEMBER_SCORE_BYTES};
    case TAG_TREE: return (struct shape){1 + WORD_BYTES, false, 0, SIZE_MAX};
    case TAG_POSITION: return (struct shape){1 + WORD_BYTES, false, 0, SIZE_MAX};
    case TAG_ENTRY: return (struct shape){1 + STREAM_ID_BYTES + (size_t)element_is_block(suffix), false, 0, SIZE_MAX};
    case TAG_GROUP: return (struct shape){1, true, (size_t)GROUP_WORDS * WORD_BYTES, SIZE_MAX};
    case TAG_OF_GROUP: return suffix.size > PART_AT ? shape_of_part((enum group_part)suffix.data[PART_AT]) : unknown;
    case TAG_PIECE:
    case TAG_RUN: break;
    }
    return unknown;
}

bool element_is_well_formed(enum value_type type, struct kv_slice suffix, struct kv_slice value)
{
    struct shape shape = shape_of(type, suffix);
    if (suffix.size < shape.fixed_bytes) return false;
    size_t name_bytes = suffix.size - shape.fixed_bytes, payload_bytes = value.size;
    if (name_bytes > 0 && !shape.has_name) return false;
    if (name_bytes > ELEMENT_NAME_BYTES) {
        if (name_bytes != ELEMENT_NAME_BYTES + ELEMENT_DIGEST_BYTES || value.size < ELEMENT_NAME_SIZE_BYTES)
            return false;
        payload_bytes -= ELEMENT_NAME_SIZE_BYTES;
        if (le32_get(value.data) > payload_bytes) return false;
        payload_bytes -= le32_get(value.data);
    }
    return payload_bytes >= shape.payload_bytes_min && payload_bytes <= shape.payload_bytes_max;
}

bool element_is_derived(struct kv_slice suffix)
{
    return suffix.size == 1 + WORD_BYTES && (suffix.data[0] & ~ELEMENT_TAG_ODD) == TAG_TREE;
}

static size_t head_words(enum value_type type, bool has_field_deadlines)
{
    switch (type) {
    case VALUE_STRING: return 0;
    case VALUE_SET: return 1;
    case VALUE_HASH: return has_field_deadlines ? 4 + VALUE_TRAILER_BYTES / WORD_BYTES : 2;
    case VALUE_LIST: return 2;
    case VALUE_ZSET: return 3;
    case VALUE_STREAM: break;
    }
    return sizeof(union collection_head) / WORD_BYTES;
}

size_t head_words_put(enum value_type type, const union collection_head *words, uint8_t *to)
{
    size_t count = head_words(type, words->timed_count != 0);
    for (size_t i = 0; i < count; i++) le64_put(to + i * WORD_BYTES, words->words[i]);
    return count * WORD_BYTES;
}

union collection_head head_words_get(const struct value *head)
{
    union collection_head words = {0};
    size_t count = head_words(head_form(head->type, head->flags), value_has_field_deadlines(head));
    for (size_t i = 0; i < count && (i + 1) * WORD_BYTES <= head->payload.size; i++)
        words.words[i] = le64_get(head->payload.data + i * WORD_BYTES);
    return words;
}

struct kv_slice head_tail(const struct value *head)
{
    enum { ZSET_WORDS_BYTES = 3 * WORD_BYTES, STREAM_WORDS_BYTES = sizeof(union collection_head) };
    bool has_blocks = head->type == VALUE_STREAM && (head->flags & COLLECTION_FLAG_PACKED) != 0;
    if (has_blocks && head->payload.size > STREAM_WORDS_BYTES)
        return kv_slice(head->payload.data + STREAM_WORDS_BYTES, head->payload.size - STREAM_WORDS_BYTES);
    size_t size = head->payload.size > ZSET_WORDS_BYTES ? head->payload.size - ZSET_WORDS_BYTES : 0;
    if (head->type != VALUE_ZSET || head_is_pack(head) || size == 0 || size > HEAD_TAIL_BYTES_MAX)
        return kv_slice(NULL, 0);
    return kv_slice(head->payload.data + ZSET_WORDS_BYTES, size);
}

size_t head_packed_bytes(const struct value *head)
{
    if (head_is_pack(head)) return head->payload.size;
    return head->type == VALUE_STREAM ? head_tail(head).size : 0;
}
