#ifndef STORAGE_FORMAT_DEDUP_SUB_H
#define STORAGE_FORMAT_DEDUP_SUB_H
#include <stdint.h>

/* The `sub` of a session's dedup record ends with a big-endian counter, which never reaches its 16 highest bits. The
 * pieces of a long reply differ from their record only there, so the store releases them with it. */
enum { DEDUP_SUB_PIECE_AT = 16, DEDUP_SUB_PIECES_MAX = UINT16_MAX };

/* Turns the sub of a record into that of its piece, counted from 0. */
static inline void dedup_sub_to_piece(uint8_t *sub, uint32_t piece)
{
    sub[DEDUP_SUB_PIECE_AT] ^= (uint8_t)((piece + 1) >> 8);
    sub[DEDUP_SUB_PIECE_AT + 1] ^= (uint8_t)(piece + 1);
}

/* Of the last 8 bytes of a sub, whether a record's or a piece's. */
static inline uint64_t dedup_sub_sequence(uint64_t number)
{
    return number & UINT64_MAX >> 16;
}
#endif
