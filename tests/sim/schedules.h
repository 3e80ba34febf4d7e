/* schedules: faults in the one order in which a safety measure of coordinator/consensus/safe.h is needed; chance would take
 * too long to find it. Each begins in an idle cluster of three, and play.h judges what comes of it. */
#ifndef SHOAL_TESTS_SIM_SCHEDULES_H
#define SHOAL_TESTS_SIM_SCHEDULES_H

#include <stdbool.h>

/* False: the cluster did not do in time what it must. */
typedef bool (*schedule)(void);

bool schedule_first_words_to_a_stale_tail(void); /* A1 */
bool schedule_old_entry_is_counted(void);        /* A2 */
bool schedule_timeout_during_a_write(void);      /* B */
bool schedule_all_disks_fail(void);              /* C */
bool schedule_lonely_follower_returns(void);     /* D */
bool schedule_two_transfers_at_once(void);       /* E */
bool schedule_steady_load(void);                 /* F */
bool schedule_change_is_truncated(void);         /* G */
bool schedule_entries_before_the_log(void);      /* I */
bool schedule_longest_log_in_lowest_term(void);  /* J */
bool schedule_long_stale_tail(void);             /* K */
bool schedule_slower_survivor_lags(void);        /* D: pre-votes are repeated soon */
bool schedule_voter_loses_power(void);           /* messages wait for term and vote */

#endif
