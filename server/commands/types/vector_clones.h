#ifndef SERVER_COMMANDS_VECTOR_CLONES_H
#define SERVER_COMMANDS_VECTOR_CLONES_H

/* Compiles a function a second time for x86 processors with AVX2 and POPCNT, and lets the loader choose. Use it only
 * for integer code, whose results cannot differ. The loader chooses before ThreadSanitizer has started, so that build
 * has no clones. */
#if defined(__x86_64__) && !__has_feature(thread_sanitizer)
#define VECTOR_CLONES __attribute__((target_clones("avx2", "default")))
#else
#define VECTOR_CLONES
#endif
#endif
