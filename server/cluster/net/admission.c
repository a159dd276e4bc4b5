#include "server/cluster/net/admission.h"

#include "client/base/endian.h"
#include "client/base/mutant.h"
#include "server/cluster/net/peer_impl.h"

enum { MARK_AT = 1 + sizeof(uint64_t), BODY_BYTES = MARK_AT + HISTORY_MARK_BYTES };

static struct kv_slice frame_of(const struct peer *peer, enum admission_word word, uint8_t bytes[1 + BODY_BYTES])
{
    struct history_mark mark = history_mark_of(peer->p->history, peer->node.id);
    bytes[0] = KV_FRAME_PROCESS;
    bytes[1] = (uint8_t)word;
    le64_put(bytes + 2, peer->p->process);
    history_mark_encode(&mark, bytes + 1 + MARK_AT);
    return kv_slice(bytes, 1 + BODY_BYTES);
}

static bool decode(struct kv_slice body, enum admission_word *word, uint64_t *process)
{
    if (body.size != BODY_BYTES || body.data[0] > ADMISSION_COPY) return false;
    *word = (enum admission_word)body.data[0];
    *process = le64_get(body.data + 1);
    return *process != 0;
}

/* ---- the accepting end ---- */

static enum admission_word verdict(const struct peer *peer)
{
    const struct link_admission *a = &peer->admission;
    const struct applicant *x = &a->applicant;
    if (x->process == a->reached || MUTANT(copy_is_admitted)) return ADMISSION_GRANTED;
    if (x->process == a->admitted) return ADMISSION_UNREACHED;
    if (peer->state != LINK_UP) return x->failures >= ADMISSION_FAILURES ? ADMISSION_UNREACHED : ADMISSION_WAIT;
    bool has_answered = peer->beat_answered != 0 && peer->beat_sent_ns[peer->beat_answered % PEER_BEATS] > x->since_ns;
    return has_answered ? ADMISSION_COPY : ADMISSION_WAIT;
}

static void answer(const struct peer *peer, struct gate *g, enum admission_word word)
{
    uint8_t bytes[1 + BODY_BYTES];
    peer->p->w->link_events->answer_inbound(g, frame_of(peer, word, bytes));
}

void admission_decide(struct peer *peer)
{
    struct applicant *x = &peer->admission.applicant;
    struct gate *g = x->gate;
    enum admission_word word = g == NULL ? ADMISSION_WAIT : verdict(peer);
    if (word == ADMISSION_WAIT) return;
    x->gate = NULL;
    answer(peer, g, word);
    if (word == ADMISSION_COPY) {
        JOURNAL(peer->p->w->journal, peer, WARN, "copy-refused", "node=%u why=\"%s\"", peer->node.id,
                "a second process has dialled with the key of that node, which still answers");
        return;
    }
    peer->admission.admitted = x->process;
    peer_inbound_opened(peer->p, &x->hello, g);
}

enum kv_err admission_apply(struct peers *p, const struct hello *hello, struct gate *g, struct kv_slice body)
{
    enum admission_word word;
    uint64_t process;
    if (!decode(body, &word, &process) || word != ADMISSION_ASK) return KV_MALFORMED;
    struct peer *peer = p->is_copy ? NULL : peer_of_member(p, hello->node);
    if (peer == NULL) return KV_CLOSED;
    struct applicant *x = &peer->admission.applicant;
    if (x->gate != NULL && x->gate != g) p->w->link_events->drop_inbound(x->gate);
    if (x->process != process) *x = (struct applicant){.process = process, .since_ns = env_now_ns(p->w->env)};
    x->gate = g;
    x->hello = *hello;
    admission_decide(peer);
    if (x->gate == NULL) return KV_OK;
    answer(peer, g, ADMISSION_WAIT); /* it may be waiting for this node's id in turn */
    if (peer->state == LINK_DOWN && !p->stopping) link_dial(peer);
    return KV_OK;
}

void admission_dial_failed(struct peer *peer)
{
    struct applicant *x = &peer->admission.applicant;
    if (x->failures < ADMISSION_FAILURES) x->failures++;
}

/* ---- the dialling end ---- */

void admission_ask(struct peer *peer)
{
    uint8_t bytes[1 + BODY_BYTES];
    struct kv_slice frame = frame_of(peer, ADMISSION_ASK, bytes);
    (void)channel_send(peer->channel, &frame, 1); /* short of memory, the dial times out */
    channel_flush(peer->channel, &peer->out);
}

static void end_links(struct peers *p, uint32_t told_by, const char *why, const char *next)
{
    JOURNAL(p->w->journal, peer, ERROR, "link-refused", "node=%u why=\"%s\" next=\"%s; %s\"", told_by, why, next,
            "to start a copy of a cluster, list all its addresses in cluster.nodes");
    p->is_copy = true;
    for (uint32_t i = 0; i < p->count; i++) {
        link_drop(p->list[i], "this node is a copy");
        peer_drop_inbound(p->list[i]);
    }
    p->w->link_events->refused(p->w);
}

/* False: the link has been dropped. */
static bool face_mark(struct peer *peer, enum admission_word word, const struct history_mark *mark)
{
    struct peers *p = peer->p;
    enum history_verdict verdict = history_judge(p->history, mark);
    if (verdict == HISTORY_CURRENT) return true;
    if (verdict == HISTORY_COPY) {
        end_links(p, peer->node.id, "this is an older copy: the node has written more at another address",
                  "start the node's latest directory, or kvctl node replace");
        return false;
    }
    if (history_note_rollback(p->history, mark)) {
        JOURNAL(p->w->journal, store, ERROR, "directory-rolled-back", "node=%u why=\"%s\" action=\"%s\"", peer->node.id,
                "that node has seen writes of this one that the directory lacks",
                "its AP rows do not count until they are filled again");
        p->w->link_events->rolled_back(p->w);
    }
    if (word != ADMISSION_UNREACHED) return true;
    peer->stranger = true;
    link_drop(peer, "this is an older copy, and is not reached at the node's address");
    return false;
}

enum kv_err admission_hear(struct peer *peer, struct kv_slice body, enum admission_word *word)
{
    struct link_admission *a = &peer->admission;
    uint64_t process;
    if (!decode(body, word, &process) || *word == ADMISSION_ASK) return KV_MALFORMED;
    if (*word == ADMISSION_COPY) {
        end_links(peer->p, peer->node.id, "this is a copy: another process runs as this node", "stop one of them");
        return KV_OK;
    }
    struct history_mark mark = history_mark_decode(kv_slice(body.data + MARK_AT, HISTORY_MARK_BYTES));
    if (!face_mark(peer, *word, &mark)) {
        *word = ADMISSION_COPY;
        return KV_OK;
    }
    if (*word == ADMISSION_UNREACHED) *word = ADMISSION_GRANTED;
    peer->is_tried = true;
    a->reached = process;
    a->applicant.failures = 0;
    if (a->admitted != process) { /* that one has ended, or must show again that it is the node */
        a->admitted = 0;
        if (peer->inbound != NULL) peer->p->w->link_events->drop_inbound(peer->inbound);
    }
    admission_decide(peer);
    return KV_OK;
}
