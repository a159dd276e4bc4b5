#ifndef SERVER_CLUSTER_ORIGINAL_H
#define SERVER_CLUSTER_ORIGINAL_H

/* Tells the original of a data directory from a copy of its files, which may be old.
 *
 * A small text file holds its own inode number and birth time. No copy of it has both. The node creates it anew at
 * each start and stop and once a minute, so that a restore which overwrites files in place is noticed too.
 * A snapshot of a whole disk keeps both values, and is not noticed. Both functions block. */
#define ORIGINAL_FILE "original"

/* Returns false also if the file is missing or damaged, or if the file system keeps no birth times. */
bool original_is_copied(const char *directory);
/* Declares this directory the original. After a failure or a loss of power, the earlier file or none is left. */
void original_record(const char *directory);
#endif
