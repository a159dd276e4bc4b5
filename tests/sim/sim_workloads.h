#ifndef SIM_WORKLOADS_H
#define SIM_WORKLOADS_H
/* X(name, percent of seeds that run it, help). A row refers to `const struct workload_plugin workload_<name>`. */
#define SIM_WORKLOADS(X) \
    /* end of table */
#endif
