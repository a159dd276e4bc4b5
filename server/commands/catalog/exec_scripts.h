#ifndef SERVER_COMMANDS_EXEC_SCRIPTS_H
#define SERVER_COMMANDS_EXEC_SCRIPTS_H
#include "client/base/slice.h"

/* The cluster's Lua scripts, as rows of partition 0. Only nodes send these commands. Every reply is an array that
 * begins with the generation, which is the number of flushes so far.
 *
 *   SCRIPTSTORE SHA load|eval SOURCE   keeps a script that has compiled
 *   SCRIPTFETCH source SHA             then the source, or null
 *   SCRIPTFETCH exists [SHA..]         then 1 or 0 for each
 *   SCRIPTCLEAR lua                    forgets all; the argument gives the dedup record a key
 *   FUNCTIONFETCH VERSION              then the libraries' version, and their encoding, or null if it is that version
 *   FUNCTIONSTORE fn VERSION ENCODING  replaces them if they are of that version; then the new one, or else 0
 *
 * All function libraries are one row (script/library.h). Its version is the index of its entry, or 0 without a row.
 * Scripts of SCRIPT LOAD and of EVAL stand in separate queues, so that generated EVALs cannot push out loaded scripts.
 * Each queue is bounded by script_store_count and script_store_bytes (core/limits.h), and drops its oldest. */
#define EXEC_SCRIPTS_LOAD   "load"
#define EXEC_SCRIPTS_EVAL   "eval"
#define EXEC_SCRIPTS_SOURCE "source"
#define EXEC_SCRIPTS_EXISTS "exists"
#define EXEC_ROW_SCRIPTS    "lua"
#define EXEC_ROW_FUNCTIONS  "fn"
enum { EXEC_SCRIPTS_SHA_BYTES = 40, EXEC_SCRIPTS_ASKED_MAX = 100000 };
bool exec_scripts_is_loaded(struct kv_slice ticket); /* the payload of a row lua/t/SHA is one of SCRIPT LOAD */
#endif
