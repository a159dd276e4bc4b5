#ifndef SIM_WORKLOADS_H
#define SIM_WORKLOADS_H
/* X(name, percent of seeds that run it, help). A row refers to `const struct workload_plugin workload_<name>`. */
#define SIM_WORKLOADS(X) \
    X(multikey, 50, "MSET, DEL, MGET, scans and FLUSHDB in several keyspaces") \
    /* end of table */
#endif
