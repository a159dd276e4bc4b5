#ifndef STORAGE_CHECKPOINT_MEM_H
#define STORAGE_CHECKPOINT_MEM_H
#include "storage/checkpoint/checkpoint.h"

/* The model: sorted rows in memory, all-or-nothing commits. For the simulator and
 * the conformance test. `crash` throws away an open transaction and all views, as
 * a process death would; the committed state survives for as long as the object. */
struct checkpoint *checkpoint_mem_create(void);
void checkpoint_mem_crash(struct checkpoint *c);
/* Reports a page fault after so many point reads, as a checkpoint larger than memory would; 0: never. */
void checkpoint_mem_chill(struct checkpoint *c, uint64_t reads_per_fault);
/* From its next commit on, its rows take room on that disk, and a commit that finds none fails with KV_NO_SPACE. */
struct disk_mem;
void checkpoint_mem_place(struct checkpoint *c, struct disk_mem *disk);
#endif
