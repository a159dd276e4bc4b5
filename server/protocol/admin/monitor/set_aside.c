#include "server/protocol/admin/monitor/set_aside.h"

#include <dirent.h>
#include <stdio.h>

#include "server/replica/group/diverged.h"

#define PREFIX "state.damaged"

static void look_run(struct disk_request *q)
{
    struct set_aside *s = container_of(q, struct set_aside, look);
    DIR *directory = opendir(s->w->config->node_data);
    s->seen[0] = '\0';
    s->sees_diverged = false;
    if (directory == NULL) return;
    for (const struct dirent *entry; (entry = readdir(directory)) != NULL;) {
        if (strncmp(entry->d_name, PREFIX, strlen(PREFIX)) == 0)
            (void)snprintf(s->seen, sizeof s->seen, "%.63s", entry->d_name);
        s->sees_diverged |= diverged_is_rows_file(entry->d_name);
    }
    (void)closedir(directory);
}

static void look_done(struct disk_request *q, enum kv_err err)
{
    struct set_aside *s = container_of(q, struct set_aside, look);
    s->is_looking = false;
    if (err != KV_OK) return;
    memcpy(s->name, s->seen, sizeof s->name);
    s->has_diverged = s->sees_diverged;
}

void set_aside_open(struct set_aside *s, const struct worker *w)
{
    *s = (struct set_aside){.w = w};
    look_run(&s->look);
    look_done(&s->look, KV_OK);
}

bool set_aside_has_diverged(const struct set_aside *s)
{
    return s->w != NULL && (s->has_diverged || s->saved_count != diverged_saved_count(s->w));
}

void set_aside_tick(struct set_aside *s)
{
    if (s->w == NULL || s->is_looking) return;
    s->has_diverged = set_aside_has_diverged(s);
    s->saved_count = diverged_saved_count(s->w);
    if (s->name[0] == '\0' && !s->has_diverged) return;
    s->is_looking = true;
    s->look = (struct disk_request){.run = look_run, .done = look_done, .lane = DISK_LANE_FILES};
    s->w->o.disk->ops->work(s->w->o.disk, &s->look);
}
