#ifndef SERVER_EXEC_BITS_H
#define SERVER_EXEC_BITS_H
#include "server/commands/types/string_access.h"

/* What SETBIT and BITFIELD share. */

/* A bit offset, "#7" meaning 7 * scale if `scale` > 0. Refuses what Redis refuses. */
bool exec_bit_offset(struct exec *x, struct kv_slice text, unsigned scale, uint64_t *out);
#endif
