#include "tools/kvctl/data/saga_file.h"

struct reader {
    struct txn_file *f;
    struct saga_file *out;
    struct txn_draft draft;
    struct kv_slice *transaction; /* where the draft goes; NULL: before the first step */
    uint32_t begun_line;
};

static bool finish_transaction(struct reader *r)
{
    if (r->transaction == NULL) return true;
    struct kv_txn_body body = txn_draft_body(&r->draft);
    if (body.condition_count + body.command_count == 0) {
        r->f->line = r->begun_line;
        return txn_file_fail(r->f, "no condition or operation follows");
    }
    struct kv_buf bytes = {0};
    kv_txn_encode(&body, &bytes);
    *r->transaction = kv_arena_copy(&r->f->memory, kv_buf_slice(&bytes));
    bool is_whole = !bytes.failed && r->transaction->data != NULL;
    kv_buf_free(&bytes);
    txn_draft_free(&r->draft);
    r->begun_line = r->f->line;
    return is_whole || txn_file_fail(r->f, "out of memory");
}

static bool check_name(struct txn_file *f, const char *name)
{
    return kv_name_is_valid(kv_str(name)) ||
           txn_file_fail(f, "%.40s is not a name: a letter, then letters, digits, - _ . up to %d bytes", name,
                         KV_NAME_BYTES_MAX);
}

static bool begin_step(struct reader *r)
{
    struct txn_file *f = r->f;
    struct kv_saga *saga = &r->out->saga;
    bool has_keyspace = f->word_count == 4 && strcmp(f->words[2], "in") == 0;
    if (f->word_count != 2 && !has_keyspace) return txn_file_fail(f, "a step begins with: step NAME [in KEYSPACE]");
    if (saga->step_count == KV_SAGA_STEPS_MAX) return txn_file_fail(f, "a saga has up to %d steps", KV_SAGA_STEPS_MAX);
    if (!check_name(f, f->words[1]) || !finish_transaction(r)) return false;
    r->out->places[saga->step_count].keyspace = has_keyspace ? f->words[3] : NULL;
    r->out->places[saga->step_count].line = r->begun_line = f->line;
    struct kv_saga_step *step = &saga->steps[saga->step_count++];
    *step = (struct kv_saga_step){.name = kv_str(f->words[1])};
    r->transaction = &step->action;
    return true;
}

static bool take_line(struct reader *r)
{
    struct txn_file *f = r->f;
    if (strcmp(f->words[0], "step") == 0) return begin_step(r);
    if (strcmp(f->words[0], "saga") == 0) {
        if (f->word_count != 2 || r->transaction != NULL) return txn_file_fail(f, "saga NAME comes before all steps");
        r->out->name = kv_str(f->words[1]);
        return check_name(f, f->words[1]);
    }
    if (r->transaction == NULL) return txn_file_fail(f, "a saga begins with: step NAME [in KEYSPACE]");
    if (strcmp(f->words[0], "undo") != 0) return txn_draft_add_line(&r->draft, f);
    struct kv_saga_step *step = &r->out->saga.steps[r->out->saga.step_count - 1];
    if (f->word_count != 1 || r->transaction != &step->action)
        return txn_file_fail(f, "undo stands alone on its line, once in a step");
    if (!finish_transaction(r)) return false;
    r->transaction = &step->compensation;
    return true;
}

bool saga_file_read(struct txn_file *f, struct saga_file *out)
{
    struct reader r = {.f = f, .out = out};
    *out = (struct saga_file){0};
    while (txn_file_next(f)) (void)take_line(&r);
    if (!f->has_failed && finish_transaction(&r) && out->saga.step_count == 0) txn_file_fail(f, "there is no step");
    txn_draft_free(&r.draft);
    return !f->has_failed;
}
