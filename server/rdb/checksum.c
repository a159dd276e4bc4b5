#include "server/rdb/rdb.h"

static const uint64_t jones_polynomial_reflected = UINT64_C(0x95ac9329ac4bc9b5);
static uint64_t table[256];

__attribute__((constructor)) static void table_fill(void)
{
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint64_t crc = byte;
        for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ ((crc & 1) != 0 ? jones_polynomial_reflected : 0);
        table[byte] = crc;
    }
}

uint64_t rdb_checksum(uint64_t before, struct kv_slice bytes)
{
    uint64_t crc = before;
    for (size_t i = 0; i < bytes.size; i++) crc = table[(crc ^ bytes.data[i]) & 0xff] ^ crc >> 8;
    return crc;
}
