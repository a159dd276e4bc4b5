#ifndef CHECK_TXN_IMPL_H
#define CHECK_TXN_IMPL_H
#include "tools/check/txn.h"

/* The state shared by the stages of txn_check(). A transaction is named by its index in history.ops. */
struct txn_step {
    uint32_t txn;
    struct txn_key *key;
    const json_t *value; /* the element appended or the list read */
    bool is_read;
    const struct txn_step *own_previous; /* this transaction's latest earlier append to the key, or NULL */
    bool is_intermediate;                /* append: this transaction appends to the key again */
    bool is_observed;                    /* append: some read returned it */
    struct txn_step *next_unobserved;    /* append: see txn_key.unobserved */
    size_t snapshot_size;                /* read: elements before this transaction's own */
};

struct txn_key {
    const json_t *name;
    uint32_t line;                  /* of the first transaction that uses it */
    struct txn_step *latest_append; /* scratch: the last one met in a pass over the steps */
    const struct txn_step *longest_read;
    struct txn_step **order; /* owned: the version order, which is the appends of the longest read */
    size_t order_size;
    struct txn_step *unobserved;     /* list of the committed appends that no read returned */
    const struct txn_step *modifier; /* an append by a transaction that read the whole order first */
};

struct txn_analysis {
    const struct history *history;
    enum check_order order;
    struct check_result *result;
    struct txn_step *steps; /* by transaction; without the reads of those that are not ok */
    struct txn_key *keys;
    uint32_t step_count, key_count;
    json_t *key_index, *append_index; /* name -> index in keys; key and element -> index in steps */
    bool *committed;                  /* by transaction: ok, or indeterminate with an observed append */
};

/* A stage returns false once it has put a verdict into a->result. */
bool txn_parse(struct txn_analysis *a, bool *judged);
bool txn_check_cycles(struct txn_analysis *a);
bool txn_out_of_memory(struct txn_analysis *a);

/* Reports pairs of transactions that one connection orders. Their transitive closure is all that a->order demands,
 * and their number is linear. Returns false if memory runs out. */
typedef void txn_order_visitor(void *context, uint32_t earlier, uint32_t later);
[[nodiscard]] bool txn_connection_order(const struct txn_analysis *a, txn_order_visitor *visit, void *context);

/* Sets *append to the step that appended `element` to `key`, or to NULL. */
bool txn_find_append(struct txn_analysis *a, const struct txn_key *key, const json_t *element,
                     struct txn_step **append);

/* A key or element for a message: JSON in ASCII, cut to fit. */
struct txn_quoted {
    char text[64];
};
struct txn_quoted txn_quote(const json_t *value);
#endif
