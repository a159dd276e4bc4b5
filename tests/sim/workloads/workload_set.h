#ifndef SIM_WORKLOAD_SET_H
#define SIM_WORKLOAD_SET_H
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

/* The plug-in workloads of one seed, as the swarm drives them. workload_plugin.h describes the phases. */
enum { WORKLOAD_SET_MAX = 31 };
struct swarm;
struct workload_set;

/* "a,b", "all" or "none" as a bit per row of the table. False: a name is unknown. */
bool workload_set_parse(const char *text, uint32_t *rows);
void workload_set_print_help(FILE *out);
void workload_set_print_checked(const uint64_t checked[WORKLOAD_SET_MAX], FILE *out);

/* Whether the seed runs ap_deadlines, for which the plan then has the faults that make a replica miss a deadline. */
bool workload_set_has_deadlines(const struct swarm *w);
struct workload_set *workload_set_start(struct swarm *w);
void workload_set_stop(struct workload_set *s);
const char *workload_set_busy(const struct workload_set *s); /* the name of one that is not idle, or NULL */
void workload_set_read_back(struct workload_set *s);
void workload_set_check(struct workload_set *s);
void workload_set_destroy(struct workload_set *s); /* accepts NULL */
#endif
