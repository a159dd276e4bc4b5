/* The entry point that the unit tests of one layer share. It runs the test by whose name the program was started.
 * targets.mk renames the main() of each test, and makes a link to this program for it. */
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

int main(void)
{
    char symbol[NAME_MAX + sizeof "main_"];
    snprintf(symbol, sizeof symbol, "main_%s", program_invocation_short_name);
    int (*test)(void) = nullptr;
    *(void **)&test = dlsym(RTLD_DEFAULT, symbol); /* ISO C has no cast from an object pointer to a function pointer. */
    if (test != nullptr) return test();
    fprintf(stderr, "no test is named %s; start this program by the link that has a test's name\n",
            program_invocation_short_name);
    return EXIT_FAILURE;
}
