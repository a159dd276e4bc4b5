#include "server/protocol/admin/monitor/set_aside.h"

#include <dirent.h>
#include <stdio.h>

#define PREFIX "state.damaged"

static void look_run(struct disk_request *q)
{
    struct set_aside *s = container_of(q, struct set_aside, look);
    DIR *directory = opendir(s->w->config->node_data);
    s->seen[0] = '\0';
    if (directory == NULL) return;
    const struct dirent *entry = readdir(directory);
    while (entry != NULL && strncmp(entry->d_name, PREFIX, strlen(PREFIX)) != 0) entry = readdir(directory);
    if (entry != NULL) (void)snprintf(s->seen, sizeof s->seen, "%.63s", entry->d_name);
    (void)closedir(directory);
}

static void look_done(struct disk_request *q, enum kv_err err)
{
    struct set_aside *s = container_of(q, struct set_aside, look);
    s->is_looking = false;
    if (err == KV_OK) memcpy(s->name, s->seen, sizeof s->name);
}

void set_aside_open(struct set_aside *s, const struct worker *w)
{
    *s = (struct set_aside){.w = w};
    look_run(&s->look);
    look_done(&s->look, KV_OK);
}

void set_aside_tick(struct set_aside *s)
{
    if (s->name[0] == '\0' || s->is_looking) return;
    s->is_looking = true;
    s->look = (struct disk_request){.run = look_run, .done = look_done, .lane = DISK_LANE_FILES};
    s->w->o.disk->ops->work(s->w->o.disk, &s->look);
}
