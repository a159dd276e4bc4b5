#ifndef KVCTL_MAY_STOP_H
#define KVCTL_MAY_STOP_H
#include "server/protocol/admin/survey.h"
#include "tools/kvctl/nodes.h"

/* Collects the answers of nodes_read_status(). Free the result with survey_destroy(). */
struct survey *may_stop_survey(const struct node *nodes, uint32_t count);
/* Tells whether every partition would go on serving without the node. */
struct survey_answer may_stop_judge(const struct kvctl *k, const struct survey *survey, uint32_t id);
#endif
