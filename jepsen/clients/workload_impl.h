#ifndef JEPSEN_WORKLOAD_IMPL_H
#define JEPSEN_WORKLOAD_IMPL_H
#include "jepsen/clients/workload.h"

/* What workload.c and workload_steps.c share. */
uint64_t below(struct chooser *ch, uint64_t n);
uint32_t lane_choose(struct plan *p, struct chooser *ch); /* with a fresh key if its last one has had enough */
void key_make(const struct plan *p, uint32_t lane, uint32_t generation, const char *part, char key[KEY_BYTES]);

typedef void workload_choice(struct plan *p, struct chooser *ch);
workload_choice choose_txn, choose_orphan, choose_pipeline, choose_bank, choose_queue, choose_ap_set, choose_ap_counter,
    choose_ap_cart, choose_ap_register;
#endif
