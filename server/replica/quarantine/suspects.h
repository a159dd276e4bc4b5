#ifndef SERVER_QUARANTINE_SUSPECTS_H
#define SERVER_QUARANTINE_SUSPECTS_H
#include "storage/disk/disk.h"

/* The log entries that a node was applying when its process died. They are kept in the file `applying`.
 *
 * While a node replays, it notes which entries it is about to apply, and withdraws the note afterwards. A note that
 * the next start finds makes its entries suspects. A note covers a batch, so that it costs little; inside a suspect
 * batch each entry gets its own. A fatal signal or a failure of apply is noted at any time, with the exact entry.
 *
 * The file is never synced. It has to outlive the process, not the machine, and losing it only costs further deaths.
 * For the same reason errors are ignored. Writes go to the page cache, on the worker's loop. */
enum { SUSPECTS_MAX = 1024, SUSPECT_DEATHS_MAX = 2 };

struct suspect {
    uint32_t group;
    uint64_t first, last; /* indexes */
    uint32_t deaths;
    bool has_crashed;    /* the last death was the program's own doing, and no kill from outside */
    bool is_released;    /* this process may try it again; not stored */
    uint64_t stopped_ns; /* when apply stopped before it; not stored */
};

struct suspects {
    struct disk *disk;
    struct disk_file file;
    bool is_replaying;    /* batches are noted */
    bool was_interrupted; /* the process before ended abruptly during its replay */
    bool has_note, is_final;
    uint32_t count;
    struct suspect at[SUSPECTS_MAX];
};

/* Blocking. Counts the death that the last process noted, if any. `replays`: the store has a past. */
void suspects_open(struct suspects *s, struct disk *disk, bool replays);
void suspects_read(struct suspects *s, struct disk *disk); /* likewise, but changes no file and needs no close */
/* Blocking. Adds the suspects of another store, and syncs the file. Repeating it changes nothing. */
void suspects_adopt(struct suspects *s, const struct suspects *other);
void suspects_close(struct suspects *s);
void suspects_end_replay(struct suspects *s);

void suspects_note(struct suspects *s, uint32_t group, uint64_t first, uint64_t last);
void suspects_withdraw_note(struct suspects *s);
/* The process ends because of this entry, and writes no further note. Safe in a signal handler. */
void suspects_note_crash(struct suspects *s, uint32_t group, uint64_t index);

/* A suspect that overlaps these entries; NULL: none. Valid until suspects_acquit(). */
struct suspect *suspects_find(struct suspects *s, uint32_t group, uint64_t first, uint64_t last);
/* Forgets the suspects of a group that end at or before `applied`. */
void suspects_acquit(struct suspects *s, uint32_t group, uint64_t applied);

static inline bool suspect_is_quarantined(const struct suspect *x)
{
    return x->first == x->last && x->deaths >= SUSPECT_DEATHS_MAX && !x->is_released;
}
#endif
