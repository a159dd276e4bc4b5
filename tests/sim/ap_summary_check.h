#ifndef SIM_AP_SUMMARY_CHECK_H
#define SIM_AP_SUMMARY_CHECK_H
#include "server/ap/ap.h"

/* Whether every hash that the node keeps for repair equals the one computed from its rows. Adds the number of ranges
 * that have a hash to *checked. */
bool ap_summary_check(struct ap *ap, uint64_t *checked);
#endif
