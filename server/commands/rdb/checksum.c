#include "client/base/endian.h"
#include "server/commands/rdb/rdb.h"

/* Slicing by 16 (Kounavis and Berry, 2005): tables[k][b] is the sum of the byte b followed by k zeros. */
enum { SLICE_BYTES = 16 };
static const uint64_t jones_polynomial_reflected = UINT64_C(0x95ac9329ac4bc9b5);
static uint64_t tables[SLICE_BYTES][256];

static uint64_t add_byte(uint64_t crc, uint8_t byte)
{
    return tables[0][(crc ^ byte) & 0xff] ^ crc >> 8;
}

__attribute__((constructor)) static void tables_fill(void)
{
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint64_t crc = byte;
        for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ ((crc & 1) != 0 ? jones_polynomial_reflected : 0);
        tables[0][byte] = crc;
    }
    for (int k = 1; k < SLICE_BYTES; k++)
        for (uint32_t byte = 0; byte < 256; byte++) tables[k][byte] = add_byte(tables[k - 1][byte], 0);
}

/* Of a word that so many zeros follow. */
static inline uint64_t sum_of_word(uint64_t w, int zeros)
{
    uint64_t(*t)[256] = tables + zeros;
    return t[7][w & 0xff] ^ t[6][w >> 8 & 0xff] ^ t[5][w >> 16 & 0xff] ^ t[4][w >> 24 & 0xff] ^ t[3][w >> 32 & 0xff] ^
           t[2][w >> 40 & 0xff] ^ t[1][w >> 48 & 0xff] ^ t[0][w >> 56];
}

uint64_t rdb_checksum(uint64_t before, struct kv_slice bytes)
{
    uint64_t crc = before;
    size_t i = 0;
    for (; i + SLICE_BYTES <= bytes.size; i += SLICE_BYTES)
        crc = sum_of_word(le64_get(bytes.data + i + 8), 0) ^ sum_of_word(crc ^ le64_get(bytes.data + i), 8);
    for (; i < bytes.size; i++) crc = add_byte(crc, bytes.data[i]);
    return crc;
}
