#include "server/replica/group/load/saturation.h"

#include "server/cluster/net/peer.h"
#include "server/cluster/net/peer_codec.h"
#include "server/replica/group/group.h"

enum { BUSY_WINDOWS = 2 };          /* one may be a stall */
static const double busy_min = 0.8; /* share of a window */
static const double room_max = 0.6;
static const double idle_cores_min = 0.5;

void saturation_tick(struct worker *w, uint64_t now_ns)
{
    struct loads *l = &w->replicas->loads;
    struct saturation *s = &l->saturation;
    if (now_ns - s->since_ns < w->config->coordinator_settle / 2) return;
    const struct env_ops *ops = w->env->ops;
    uint64_t machine_idle_ns = ops->machine_idle_ns == NULL ? 0 : ops->machine_idle_ns(w->env);
    uint64_t served = l->served[LOAD_READ] + l->served[LOAD_WRITE];
    double window_ns = (double)(now_ns - s->since_ns);
    double busy = 1 - (double)(w->idle_ns - s->idle_ns) / window_ns;
    bool has_core =
        machine_idle_ns == 0 || (double)(machine_idle_ns - s->machine_idle_ns) >= idle_cores_min * window_ns;
    if (w->config->service_rate != 0) { /* it stands for the machine */
        busy = (double)(served - s->served) * 1e9 / window_ns / (double)w->config->service_rate;
        has_core = true;
    }
    bool is_measured = s->since_ns != 0;
    *s = (struct saturation){.since_ns = now_ns,
                             .idle_ns = w->idle_ns,
                             .machine_idle_ns = machine_idle_ns,
                             .served = served,
                             .busy_windows = is_measured && busy >= busy_min ? s->busy_windows + 1 : 0,
                             .has_room = is_measured && busy <= room_max && has_core};
}

bool saturation_is_reached(const struct worker *w)
{
    return w->replicas->loads.saturation.busy_windows >= BUSY_WINDOWS;
}

bool saturation_has_room(const struct worker *w, uint32_t node)
{
    if (node == w->node_id) return w->replicas->loads.saturation.has_room;
    return peer_report_of(w->peers, node).beat->has_room;
}
