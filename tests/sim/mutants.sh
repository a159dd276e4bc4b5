#!/bin/sh
# The tests of the tests: fails unless every planted bug (tests/sim/mutant.h), or every one that is named, is found.
# usage: mutants.sh BUILD [NAME..]   BUILD is made with -include tests/sim/mutant.h
#        mutants.sh --targets BUILD  prints what must be made there
# The swarm tries up to SEEDS (2000) seeds, from TEST_SEED (1) on. JOBS bugs are searched at a time.
# EVERY=n searches for one bug in n, chosen by TEST_SEED.
set -u
cd "$(dirname "$0")/../.." || exit 1
all=$(sed -n 's/^    X(\([a-z_0-9]*\), ".*/\1/p' tests/sim/mutant.h)
first=$((${TEST_SEED:-1} % 1000000)) seeds=${SEEDS:-2000}

options() { # MUTANT: narrows the swarm, where one checker is to find it or its window is too rare otherwise
    case $1 in
    link_never_tunnels) echo --faults bridge --workloads none ;;
    added_unlisted) echo --faults move --workloads none ;;
    copy_is_admitted) echo --faults clone --workloads none ;;
    rollback_unnoticed) echo --faults restore --workloads none ;;
    invalidation_overtakes | tracking_never_flushes) echo --workloads caching ;;
    txn_retry_runs_again) echo --workloads queue ;;
    batch_*) echo --workloads batches ;;
    bulk_* | filter_misses_*) echo --workloads commands ;;
    gap_hides_put | shadow_spans_row | rank_cut_misses_own) echo --workloads agreement ;;
    eviction_*) echo --workloads budgets ;;
    logged_read_unrecorded) echo --workloads pipelines --nodes 3 --keep-limits --faults cut,kill,lag ;;
    read_overtakes_read) echo --workloads connections ;;
    poll_overtaken) echo --workloads blocking ;;
    txn_batch_* | txn_pipeline_unordered | txn_try_reads_locked | txn_reply_before_commit)
        echo --workloads bank,append
        ;;
    ap_hint_dropped) echo --workloads crdt ;;
    ap_purge_unconfirmed) echo --workloads crdt,ap_commands ;;
    ap_missed_ignored) echo --workloads ap_commands,ap_deadlines ;;
    fetch_unversioned) echo --workloads commands,agreement ;;
    ap_counter_set_adds | ap_expire_rewrites) echo --workloads quorum ;;
    archive_by_wall_clock | archive_clock_stays_home | archive_forgets_steps)
        echo --faults none --nodes 3 --workloads archive
        ;;
    archive_*) echo --workloads archive ;;
    feed_*) echo --workloads feed ;;
    write_across_split) echo --faults divide --workloads feed ;;
    vote_not_persisted) echo --workloads none ;;
    esac
}
unit_test() { # MUTANT: for one whose window seeds seldom reach, the unit test that opens it
    case $1 in
    txn_batch_keeps_failed | txn_batch_repeats_doubt | txn_batch_shares_version | txn_late_member_unrecorded | \
        txn_home_runs_twice) echo sim/test_txn_sharing ;;
    session_outlives_doubt | waiting_records_lost) echo sim/test_sessions ;;
    txn_listing_unlocked | txn_listing_unchecked) echo sim/test_listings ;;
    txn_drops_prepared) echo sim/test_txn_faults ;;
    txn_vote_* | txn_view_* | txn_archived_vote_withdrawn | txn_cut_ignores_votes | txn_primary_unfenced | \
        txn_recovery_ignores_votes | txn_stale_effects_count | txn_withdrawn_vote_counts) echo sim/test_txn_votes ;;
    copy_votes_freely) echo sim/test_restored ;;
    successor_denies_votes) echo sim/faults/test_give_up ;;
    txn_backup_ignores_votes) echo sim/test_backup ;;
    batch_forgets_sequence) echo sim/batch/test_batch_faults ;;
    bulk_retry_runs_again | bulk_stages_unlocked) echo sim/test_large ;;
    install_leaves_rows | sweep_*) echo sim/test_unowned ;;
    ap_purge_undone_alone | ap_settles_without_rows | ap_increment_resets_unsettled) echo sim/test_ap_expiry ;;
    ap_actor_reused | ap_ack_before_sync | ap_emptied_is_survivor) echo sim/test_ap_owners ;;
    ap_outdated_unnoticed | ap_apart_writes_dropped | older_directory_unnoticed | \
        ap_last_copy_removed) echo sim/test_ap_directories ;;
    news_during_attempt_lost | poll_resent_unlogged) echo sim/test_blocking ;;
    logged_read_overtaken | logged_read_runs_late) echo sim/test_pipeline_limits ;;
    reply_overflow_sticks | element_unlimited) echo sim/test_refusals ;;
    pack_hides_own_writes | stream_row_overtakes_block) echo sim/test_packing ;;
    due_fields_show) echo sim/test_field_deadlines ;;
    work_limit_hides_rows) echo server/commands/test_exec_outcomes ;;
    credit_across_truncation) echo raft/test_steps ;;
    archive_trusts_cluster_id | archive_copy_continues | archive_forgets_claims | archive_forgets_retention | \
        archive_ignores_leases) echo sim/faults/test_careless_operator ;;
    archive_misses_new_pack) echo sim/faults/test_archive_packs ;;
    standby_*) echo sim/faults/test_careless_sites ;;
    split_leaves_rows) echo storage/store/test_birth ;;
    job_takes_late_reply) echo sim/test_saga ;;
    birth_forgets_commit | damaged_parent_ends | parent_ends_before_birth) echo sim/faults/test_heirs ;;
    removal_told_early) echo sim/test_departure ;;
    merged_waits_for_later_left) echo sim/test_restored ;;
    apply_reads_freed_entries) echo sim/test_apply_ahead ;;
    run_outlives_epoch | write_overtakes_failure) echo sim/test_request_order ;;
    clock_undoubted) echo sim/test_wall_clocks ;;
    fetch_gap_ends_page) echo sim/test_fetch ;;
    cache_*) echo storage/store/test_store_get ;;
    scan_gap_hides_put | scan_shadows_newer_table) echo storage/store/test_scan ;;
    esac
}

unit_passes() { # MUTANT TEST
    KVD_MUTANT=$1 CK_TIMEOUT_MULTIPLIER=10 "$build/unit/$2" >/dev/null 2>&1
}
try_unit_test() { # MUTANT TEST
    if unit_passes "$1" "$2" || unit_passes "$1" "$2"; then # a failure counts if it repeats
        echo "MISSED by $2"
    elif ! unit_passes '' "$2"; then
        echo "MISSED: $2 fails without it too"
    else
        echo "found by $2"
    fi
}
swarm() { # MUTANT OPTION..: prints "SEED WHY" for each seed that fails
    KVD_MUTANT=$1
    export KVD_MUTANT
    shift
    "$build/kvsim" --trace 0 "$@" 2>/dev/null | sed -n 's/^seed \([0-9]*\) failed\( (signal [0-9]*)\)\{0,1\}: /\1 /p'
}
# Leaders move and partitions split even without faults, so many bugs show in some calm runs. One that passes will do.
breaks_every_run() { # MUTANT
    for seed in $(seq "$first" $((first + 29))); do
        [ -n "$(swarm "$1" --seed "$seed" --seconds 2 --nodes 3 --faults none --workloads none --keep-limits)" ] ||
            return 1
    done
}
# shellcheck disable=SC2046 # the options are a list of words
try_swarm() { # MUTANT
    if breaks_every_run "$1"; then
        echo "MISSED: it breaks every calm run, so it proves nothing about the search"
        return
    fi
    found=$(swarm "$1" --seeds "$first..$((first + seeds - 1))" --seconds 15 $(options "$1") | cut -c 1-100)
    if [ -z "$found" ]; then
        echo "MISSED in $seeds seeds"
    elif [ -z "$(swarm "$1" --seed "${found%% *}" --seconds 15 $(options "$1"))" ]; then
        echo "MISSED: seed ${found%% *} does not fail again: ${found#* }"
    elif ! KVD_MUTANT='' "$build/kvsim" --seed "${found%% *}" --seconds 15 $(options "$1") >/dev/null 2>&1; then
        echo "MISSED: seed ${found%% *} fails without it too: ${found#* }"
    else
        echo "found by seed ${found%% *}: ${found#* }"
    fi
}

case ${1:-} in
--targets)
    echo "$2/kvsim"
    for mutant in $all; do unit_test "$mutant"; done | sort -u | sed "s|^|$2/unit/|"
    ;;
--one)
    build=$2 test=$(unit_test "$3")
    echo "$3: $(if [ -n "$test" ]; then try_unit_test "$3" "$test"; else try_swarm "$3"; fi)"
    ;;
*)
    build=${1:?usage: mutants.sh BUILD [NAME..]}
    shift
    for mutant; do
        echo "$all" | grep -qxF -- "$mutant" || { echo "mutants.sh: no planted bug is named $mutant" >&2 && exit 2; }
    done
    # shellcheck disable=SC2046 # a list of words
    [ $# -gt 0 ] || set -- $(echo "$all" | awk -v every="${EVERY:-1}" -v first=$first '(NR + first) % every == 0')
    printf '%s\n' "$@" | xargs -n 1 -P "${JOBS:-1}" nice sh tests/sim/mutants.sh --one "$build" | {
        passed=0
        while read -r line; do
            printf '%s\n' "$line"
            case ${line#*: } in found*) passed=$((passed + 1)) ;; esac
        done
        echo "$passed passed, $(($# - passed)) failed, 0 skipped"
        [ $passed -eq $# ]
    }
    ;;
esac
