#ifndef SERVER_SCRIPT_INTERN_H
#define SERVER_SCRIPT_INTERN_H
#include <lua5.1/lua.h>

/* Asserts that the program is linked as intern.c needs. Call it in protected mode, for each new state. */
void intern_check(lua_State *L);
#endif
