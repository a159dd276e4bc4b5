#ifndef SIM_MUTANT_H
#define SIM_MUTANT_H
#include <assert.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

/* The planted bugs. `make mutants` builds everything once more with this header in front of
 * each file; the environment variable KVD_MUTANT then names the one that lives. A name that is
 * used in the code and not listed here does not compile.
 * X(name, what its author forgot) */
#define MUTANTS(X)                                                                                                     \
    X(eviction_ignores_deadline, "the policy ttl also evicts keys without a deadline")                                 \
    X(job_takes_late_reply, "a job takes a reply of an earlier term for that of its current step")                     \
    X(select_unknown_is_absent, "a node that has not heard from its cluster calls a database out of range")            \
    X(link_never_tunnels, "a broken link is not carried by a third node")                                              \
    X(ap_emptied_is_survivor, "an emptied AP owner counts as filled without an intact source")                         \
    X(ap_outdated_unnoticed, "a directory that has missed a purge serves its AP rows")                                 \
    X(ap_apart_writes_dropped, "an outdated directory deletes the AP writes that it took while it was cut off")        \
    X(ap_last_copy_removed, "FORCE removes a node that has the last intact copy of an AP partition")                   \
    X(older_directory_unnoticed, "a directory counts as current although a peer has seen later writes of it")          \
    X(copy_is_admitted, "a second process with the key of a node displaces its live link")                             \
    X(added_unlisted, "a leader adds a replica on a node that partition 0 does not list")                              \
    X(birth_forgets_commit, "the log does not say that the entry of a birth is committed")                             \
    X(damaged_parent_ends, "a damaged replica ends although some of its keys have no known owner")                     \
    X(parent_ends_before_birth, "a removed replica ends before it has replayed its split")                             \
    X(merged_waits_for_later_left, "a merged replica waits for a neighbour that is past the merge")                    \
    X(apply_reads_freed_entries, "apply goes on with entries whose memory the log has given back")                     \
    X(absorb_without_one, "a merge does not wait for one replica of the right side")                                   \
    X(ack_before_sync, "a follower acknowledges an append that is not on its disk yet")                                \
    X(absorb_own_epoch, "a merge goes on from the left side's range epoch, whatever the right's was")                  \
    X(ap_ack_before_sync, "an AP replica acknowledges a row that is not on its disk yet")                              \
    X(ap_actor_reused, "a node writes under its old actor after it lost or handed off the row")                        \
    X(ap_counter_set_adds, "concurrent SETs of an AP counter add up")                                                  \
    X(ap_deadline_covers_all, "the deadline of an AP counter or set also ends writes made after it has passed")        \
    X(ap_expire_rewrites, "an EXPIRE in an AP keyspace writes the value that it read again")                           \
    X(ap_hint_dropped, "a hint is deleted although some owner did not get it")                                         \
    X(ap_increment_resets_unsettled, "an INCR gives up a tally whose deadline another node may have extended")         \
    X(ap_missed_ignored, "an AP owner that was cut off does not ask for the writes it missed")                         \
    X(ap_purge_buries_unsettled, "the purge empties a set whose deadline another owner has extended")                  \
    X(ap_purge_unconfirmed, "a tombstone is purged while older copies of its row may exist")                           \
    X(ap_purge_undone_alone, "a purged tombstone that a late repair brings back stays on one owner")                   \
    X(ap_read_one_short, "an AP read returns after R - 1 answers")                                                     \
    X(ap_settles_without_rows, "an AP owner takes deadlines for settled before it has the writes it missed")           \
    X(ap_write_trims_large_set, "an SADD removes expired members beyond 16 KiB, whoever has extended them")            \
    X(apply_ignores_budget, "apply and replay go on although the memtables are full")                                  \
    X(append_not_synced, "the log is written and not synced before it is acknowledged")                                \
    X(batch_forgets_sequence, "a script that was resent and then returned goes on without its sequence number")        \
    X(batch_ignores_locks, "a script at the leader reads a key that a transaction has locked")                         \
    X(batch_overtakes_lock, "a batch is applied although a key that it read was locked meanwhile")                     \
    X(batch_reads_foreign_key, "a script at the leader takes a key of another partition for its own")                  \
    X(batch_shares_version, "a batch goes on behind a transaction that returns versions")                              \
    X(batch_unvalidated, "a batch is applied although a key has changed since it was read")                            \
    X(batch_without_record, "a script in a batch neither looks for its idempotency record nor leaves one")             \
    X(bounded_unconfirmed, "a follower that has lost its leader goes on answering bounded reads")                      \
    X(bulk_abort_keeps_rows, "an aborted large command leaves the rows that it has staged")                            \
    X(bulk_is_overtaken, "writes that were proposed behind a large command are applied before it")                     \
    X(bulk_retry_runs_again, "a large command does not look for the record of an earlier attempt")                     \
    X(bulk_stages_unlocked, "a chunk of a large command is written after its lock is gone")                            \
    X(cache_ignores_range_delete, "the row cache keeps the rows of a deleted range")                                   \
    X(cache_keeps_outgrown_row, "the row cache keeps the old value when the new one does not fit its place")           \
    X(cache_takes_outdated_fetch, "a row fetched off the loop is cached although a checkpoint ended meanwhile")        \
    X(checkpoint_ahead_of_log, "a checkpoint does not wait until its entries are durable in the log")                  \
    X(checksum_skipped, "recovery believes a batch whose checksum is wrong")                                           \
    X(clock_undoubted, "lifetimes count from the earlier of two clocks that disagree")                                 \
    X(clock_own_word, "a restarted node believes its own wall clock until a majority contradicts it")                  \
    X(clock_reset_revives, "a group clock is set back over keys that have expired")                                    \
    X(closed_client_pops, "a blocking pop goes on after its client has closed")                                        \
    X(commit_before_own_sync, "a leader counts itself before its own entry is durable")                                \
    X(commit_old_term, "entries of an earlier term are committed by counting (figure 8)")                              \
    X(conf_half_applied, "a descriptor is applied and the core not told of its members")                               \
    X(credit_across_truncation, "a sync that is late counts for entries put in place since (ABA)")                     \
    X(session_outlives_doubt, "the record of a forwarded write is released although it is sent again")                 \
    X(waiting_records_lost, "records that wait for their release miss the checkpoint")                                 \
    X(dedup_not_asked, "a retried write is executed once more")                                                        \
    X(feed_read_past_lock, "a feed reader says it has caught up while a committed transaction is unresolved")          \
    X(feed_span_ignored, "after a merge, both spans of a cursor report the events of the whole segment")               \
    X(pack_hides_own_writes, "a command does not see what it has put into a pack")                                     \
    X(due_fields_show, "a field stays visible from its deadline until it is removed")                                  \
    X(spill_drops_first, "a pack spills all its elements but the first")                                               \
    X(stream_row_overtakes_block, "the open block of a stream stays open below an entry with a row of its own")        \
    X(element_unlimited, "a command stores an element that is over its limit")                                         \
    X(gap_hides_put, "a transaction's put does not split the gap that it falls into")                                  \
    X(filter_misses_installed_heads, "the filter of collections is not told of those in a snapshot")                   \
    X(filter_misses_stored_heads, "a new filter of collections lacks those in the checkpoint")                         \
    X(invalidation_overtakes, "an invalidation is sent before the reply of a read that it outdates")                   \
    X(scan_gap_hides_put, "a scan passes a shadowed range without its newer keys")                                     \
    X(scan_shadows_newer_table, "a scan notes its deleted keys in a memtable that began after it")                     \
    X(shadow_spans_row, "a shadowed range goes on past a visible row of an older layer")                               \
    X(tracking_never_flushes, "caching clients are not told of a flush, a split or a new leader")                      \
    X(feed_tail_skipped, "the last page of a closed feed segment is not delivered")                                    \
    X(fetch_gap_ends_page, "a coordinator takes the end of its fetched rows for the end of the collection")            \
    X(fetch_unversioned, "a fetch without a lock returns the elements of a later version of the key")                  \
    X(hard_state_recycled, "a log segment is recycled with the only copy of a vote")                                   \
    X(id_given_twice, "the next node that joins gets the id of the one before")                                        \
    X(install_forgets_term, "an installed snapshot's term is not written with it")                                     \
    X(install_leaves_rows, "a replica that installs a narrower snapshot keeps the rows beyond it")                     \
    X(install_over_old_rows, "a snapshot is installed over the rows that were there")                                  \
    X(job_done_early, "a move is called done while its learner is only copying")                                       \
    X(job_target_shared, "a job is opened on a partition that another one changes")                                    \
    X(run_outlives_epoch, "a write is proposed behind a predecessor from an earlier term or range epoch")              \
    X(read_overtakes_read, "a read is answered while the read before it on its connection is still open")              \
    X(behind_counts_as_whole, "a replica that answers is taken for caught up")                                         \
    X(learner_waits_for_dead_node, "a replacement puts learners on a dead node, where they hold all move slots")       \
    X(lost_owner_unnoticed, "a group without a leader does not notice that a member has lost its disk")                \
    X(replaced_counts_as_whole, "a voter counts for a quorum although its successor is about to end it")               \
    X(lease_by_default, "a leader reads by a lease without the setting, also after a pause that stopped its clock")    \
    X(lease_by_old_clock, "a lease is judged by the time of the last tick, not of the read")                           \
    X(lease_from_answer, "a lease counts from the answer to a heartbeat, not from before it was sent")                 \
    X(lease_kept_in_hand_over, "a leader that hands over keeps its lease")                                             \
    X(lease_unpromised, "a leader reads by a lease, and tells its followers that it needs no promise")                 \
    X(lease_while_quiet, "a quiet leader reads as if it were still followed")                                          \
    X(maybe_said_no, "a write given up after it was proposed is said not to be applied")                               \
    X(move_in_one_step, "a replica is swapped at once, before the new one caught up and without joint")                \
    X(news_during_attempt_lost, "a blocked client sleeps on although its key changed during its attempt")              \
    X(write_overtakes_failure, "a forwarded write is proposed behind one that failed and may be sent again")           \
    X(poll_resent_unlogged, "a pop that is sent again is answered as a read, without its dedup record")                \
    X(logged_read_overtaken, "a logged read that failed is repeated although a later write has run")                   \
    X(logged_read_runs_late, "a resent read without a recorded reply sees the writes behind it")                       \
    X(logged_read_unrecorded, "a read among a pipeline's transactions leaves no record for its repeat")                \
    X(poll_overtaken, "a connection goes on behind a pop that may leave no dedup record")                              \
    X(range_delete_repeated, "a checkpoint repeats a range delete over the rows written after it")                     \
    X(rank_cut_misses_own, "a leaf of a rank tree is cut without the members that the command itself adds")            \
    X(read_before_own_term, "a new leader reads before an entry of its term is committed")                             \
    X(read_unconfirmed, "a ReadIndex is answered without asking a quorum: a deposed leader reads")                     \
    X(read_without_lease, "a leader reads whether its lease holds or not")                                             \
    X(removal_told_early, "a voter is removed without a demotion, and leaves while only the leader knows of it")       \
    X(reply_overflow_sticks, "a transaction's reply buffer that is full counts as a lack of memory")                   \
    X(restore_over_tombstones, "a restore loads AP rows into a keyspace that still holds newer tombstones")            \
    X(restore_without_owner, "a restore stores elements that nothing owns until their head arrives")                   \
    X(rollback_unnoticed, "a follower does not notice that it lacks entries it has acknowledged")                      \
    X(script_ignores_boundary, "a coordinator writes a collection that a partition boundary can divide")               \
    X(snapshot_wrong_index, "a snapshot says one entry more than it holds")                                            \
    X(split_keeps_right, "a split's parent goes on with its whole range")                                              \
    X(split_leaves_rows, "a split's parent keeps the rows of a child that is not born in its store")                   \
    X(sweep_unverified, "the scrub deletes elements without looking again for their head")                             \
    X(sweep_unwatched, "the scrub misses a head that is written behind its search of a crowded slot")                  \
    X(tail_trusted, "what recovery found behind the last proven sync is taken for synced")                             \
    X(truncation_dropped, "a follower does not cut off what its leader does not have")                                 \
    X(truncation_not_logged, "a truncation is done in memory and not written to the log")                              \
    X(ttl_by_local_clock, "a replica whose own clock is far ahead applies by that, not by the stamp")                  \
    X(archive_by_wall_clock, "an entry is archived under its leader's time, whatever caused it")                       \
    X(archive_clock_stays_home, "a node does not raise its archive clock to those of replies")                         \
    X(archive_trusts_cluster_id, "any cluster with the archive's cluster id may continue it")                          \
    X(archive_copy_continues, "a copy at other addresses may continue the archive of an idle cluster")                 \
    X(archive_forgets_claims, "an archiver's claim replaces that of a rival whose chunk is on its way")                \
    X(archive_forgets_retention, "an archiver without --keep does not read the stored retention")                      \
    X(archive_ignores_leases, "an archiver deletes chunks that a restore is reading")                                  \
    X(archive_misses_new_pack, "a reader does not look again for the pack of a chunk that has gone")                   \
    X(standby_shows_rows_early, "a partition of a standby serves a moment before the others have it")                  \
    X(standby_leaves_commits_open, "a standby shows a committed transaction before all its keys are resolved")         \
    X(standby_forgets_promotion, "a restarted follower replays into the cluster that was promoted")                    \
    X(standby_fences_nobody, "a superseded primary goes on taking writes")                                             \
    X(standby_asks_nobody, "a promotion does not ask whether the primary runs")                                        \
    X(standby_offers_early, "a primary offers a chunk before it has archived its last writes")                         \
    X(standby_resumes_without_chunk, "a primary takes writes again while its offer can still be accepted")             \
    X(archive_lag_ignored, "a restore takes the later changes of a keyspace of which one partition is behind")         \
    X(archive_complete_early, "an archiver calls a moment complete that only the catalog has reached")                 \
    X(archive_forgets_steps, "a restore leaves out the idempotency records, by which a saga runs each step once")      \
    X(archive_restart_lacks_locks, "a restart point holds no locks")                                                   \
    X(archive_commit_unsettled, "a restore does not finish the transactions that had committed at its moment")         \
    X(txn_abort_races_commit, "recovery aborts a lock while its transaction can still commit")                         \
    X(txn_batch_forgets_member, "a batch drops the elements that a member wrote, and hides its writes")                \
    X(txn_batch_ignores_conflict, "a member stays in its batch although one of its keys was passed over")              \
    X(txn_batch_keeps_failed, "a batch commits the effects of a member that has been told it failed")                  \
    X(txn_batch_repeats_doubt, "the members of a batch whose commit is in doubt run again")                            \
    X(txn_batch_shares_version, "a later member of a batch overwrites a key whose version was returned")               \
    X(txn_late_member_unrecorded, "a retry joins a running batch, which has not fetched its record")                   \
    X(txn_home_runs_twice, "a transaction that another node may have committed runs again at its own")                 \
    X(txn_pipeline_unordered, "a transaction does not wait for the one before it on its connection")                   \
    X(txn_read_past_lock, "a read does not wait for a lock")                                                           \
    X(txn_read_unvalidated, "a read across partitions trusts its first round")                                         \
    X(txn_listing_unlocked, "a transaction lists keys without locking the partitions")                                 \
    X(txn_listing_unchecked, "a transaction trusts partition locks that it may have lost")                             \
    X(txn_drops_prepared, "a resolve ignores the effects that were prepared in the lock")                              \
    X(txn_reply_before_commit, "a transaction is acknowledged before its decision is durable")                         \
    X(txn_retry_runs_again, "a coordinator does not look for the record of a retried transaction")                     \
    X(txn_try_reads_locked, "a batch of reads takes the value of a locked key")                                        \
    X(copy_votes_freely, "a replica in a copied directory votes before it has heard from its peers")                   \
    X(successor_denies_votes, "the successor of a lost partition says that its votes were never cast")                 \
    X(txn_archived_vote_withdrawn, "a home withdraws a vote that a standby may have counted")                          \
    X(txn_backup_ignores_votes, "a backup is cut while a transaction has votes")                                       \
    X(txn_cut_ignores_votes, "an archive leaves out a transaction that has all votes and no commit record")            \
    X(txn_primary_unfenced, "recovery releases a lock whose primary may still be prepared")                            \
    X(txn_recovery_ignores_votes, "recovery aborts a transaction without counting its votes")                          \
    X(txn_stale_effects_count, "a commit after a no also applies the effects of the prepares")                         \
    X(txn_view_of_other_head, "a home reads the elements of a locked key from a replica that has another head")        \
    X(txn_view_skips_write, "a home lays a recent write over elements that it does not rest on")                       \
    X(txn_vote_forgotten_early, "recovery deletes a vote without a record, although its prepare may be repeated")      \
    X(txn_vote_ignores_deadline, "a partition votes yes on a key that has expired since it was read")                  \
    X(txn_vote_ignores_deletion, "a partition votes yes on a key that has been deleted since it was read")             \
    X(txn_vote_ignores_record, "a partition votes yes on a retry that has a record")                                   \
    X(txn_vote_in_doubt_aborts, "a home takes a vote that it has not heard for a no")                                  \
    X(txn_vote_survives_split, "a partition votes yes on a prepare of which it has only some keys")                    \
    X(txn_vote_unfenced, "an aborted vote can be cast late")                                                           \
    X(txn_vote_unvalidated, "a partition votes yes on a key that has changed since it was read")                       \
    X(txn_vote_withdrawn_late, "a home withdraws a vote that recovery has counted")                                    \
    X(txn_withdrawn_vote_counts, "a home counts a yes that it may have withdrawn")                                     \
    X(vote_for_any_log, "a vote is given to a candidate whose log lacks entries")                                      \
    X(vote_not_persisted, "a vote is answered but never written")                                                      \
    X(work_limit_hides_rows, "a transaction past its work limit finds no rows, and its command goes on")               \
    X(write_across_split, "what was proposed before a split takes effect behind it")

enum mutant {
#define X(name, text) MUTANT_##name,
    MUTANTS(X)
#undef X
        MUTANT_COUNT
};

/* Which lives, -1 for none; an unknown name ends the program. */
static inline int mutant_alive(void)
{
    static int alive = -2; /* read once: this build is never shipped */
    if (alive != -2) return alive;
    const char *name = getenv("KVD_MUTANT");
    alive = -1;
    if (name == NULL || name[0] == '\0') return alive;
#define X(mutant, text) \
    if (strcmp(name, #mutant) == 0) alive = MUTANT_##mutant;
    MUTANTS(X)
#undef X
    assert(alive >= 0);
    return alive;
}
#define MUTANT(name) (mutant_alive() == MUTANT_##name)
#endif
