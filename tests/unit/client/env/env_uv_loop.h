#ifndef TESTS_UNIT_ENV_ENV_UV_LOOP_H
#define TESTS_UNIT_ENV_ENV_UV_LOOP_H
#include "client/env/env_uv.h"
#include "tests/unit/unit.h"

/* A loop of its own for each test. */
static struct env_uv *uv;
static struct env *env;

static void setup(void)
{
    ck_assert_int_eq(env_uv_create(&uv), KV_OK);
    env = env_uv_env(uv);
}

static void teardown(void)
{
    env_uv_destroy(uv);
}
#endif
