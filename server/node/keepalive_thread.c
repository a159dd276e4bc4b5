#include "server/node/keepalive_thread.h"

#include "client/env/env_uv.h"

static void ended(void *context)
{
    env_uv_stop(context);
}

bool keepalive_thread_start(struct keepalive_thread *t, const struct config *c, const struct channel_identity *self)
{
    *t = (struct keepalive_thread){0};
    if (env_uv_create(&t->uv) != KV_OK) return false;
    t->keepalive = keepalive_create(&(struct keepalive_options){
        .config = c, .identity = self, .env = env_uv_env(t->uv), .ended = ended, .context = t->uv});
    return t->keepalive != NULL && env_uv_spawn(t->uv) == KV_OK;
}

void keepalive_thread_stop(struct keepalive_thread *t)
{
    if (t->keepalive == NULL) return;
    keepalive_end(t->keepalive);
    env_uv_join(t->uv);
    env_uv_destroy(t->uv);
    keepalive_destroy(t->keepalive);
}
