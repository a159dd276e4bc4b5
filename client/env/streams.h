#ifndef KV_STREAMS_H
#define KV_STREAMS_H

/* The standard streams of a process. */

/* Occupies those of the descriptors 0, 1 and 2 that are closed. Otherwise a socket or a data file would get one: it
 * would receive the program's messages, and libuv aborts when it closes such a descriptor. Reading the stand-in for
 * stdin and writing the others fails with EBADF, as before, and exec closes them. Safe on any thread. */
void kv_streams_reserve(void);

/* Flushes stdout. Returns NULL, or the static text of the first error that writing to it has had. For one thread. */
const char *kv_stdout_flush(void);
/* For the end of main(): returns `code`. If stdout has failed, says so on stderr, and returns 1 in place of 0. */
int kv_stdout_finish(const char *program, int code);
#endif
