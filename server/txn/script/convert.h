#ifndef SERVER_SCRIPT_CONVERT_H
#define SERVER_SCRIPT_CONVERT_H
#include "server/txn/script/sandbox.h"

/* Between replies and Lua values, by the rules of Redis. `protocol` is 2 or 3, as redis.setresp() chose. */

/* Pushes the value at the front of `*reply`, which is in that protocol, and steps over it. */
void convert_to_lua(lua_State *L, struct kv_slice *reply, int protocol);
/* Appends the value on top as RESP3, and pops it. Runs no Lua code, and needs a shield. False: the reply would exceed
 * txn_reply_bytes or be nested too deeply. */
bool convert_to_reply(lua_State *L, int protocol, struct kv_buf *out);
void convert_push_field(lua_State *L, const char *name, struct kv_slice text); /* pushes {name = text} */
/* Appends a status or error line, whose line breaks become blanks. */
void convert_put_line(struct kv_buf *out, char type, struct kv_slice text);
struct kv_slice convert_text(lua_State *L, int index); /* of a string or number; empty otherwise */
#endif
