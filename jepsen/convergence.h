#ifndef JEPSEN_CONVERGENCE_H
#define JEPSEN_CONVERGENCE_H
#include "jepsen/run.h"

/* The AP keyspace of a workload that has one. Both fail the run if they return false. */
bool convergence_keyspace_create(struct run *r);
/* After healing: has the keyspace repaired, and then every node must give the same answer for every key at R=1. */
bool convergence_judge(struct run *r);
#endif
