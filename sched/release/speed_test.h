/* sched/release/speed_test: what the same requests cost under a new version of a model, relative to the old one. That is what a token
 * costs, times the tokens that a request needs.
 *
 * Latency can't tell the first, since a canary has another load. So each replica reports the work that it has done and the time that this took.
 * A fit over blocks of about a second gives each version's price for each term of sched/rating. Least squares would be biased: in a slow
 * second, a host makes fewer steps with more prompts in each, so steps would look cheap, and a replica with small batches dear. So the fit
 * uses instrumental variables, which that second's speed hardly moves: the time, the prompts that came, and the mean batch of this block
 * and the one before. That makes two ratios:
 *
 *   the new version's time, over that of the same work at the old prices
 *   the old version's work at the new prices, over its time
 *
 * Prices that were fitted to small batches say little about large ones, and the fit's variance shows that. A ratio counts unless it is
 * far less certain than the other. The interval covers all that count, with three standard errors, and with a margin for the difference
 * between equal hosts.
 *
 * Both versions get the same mix of requests, so the routers' counts tell the second: the prompt tokens that a request computes, and the
 * tokens that it writes. They weigh as prompts and answers do in the old version's time. A chat's turns are alike, so chats are dealt
 * into groups, and the error is read from how the groups differ. Pure. */
#ifndef SHOAL_SCHED_RELEASE_SPEED_TEST_H
#define SHOAL_SCHED_RELEASE_SPEED_TEST_H

#include <stdbool.h>

#include "sched/rating.h"
#include "sched/release/sequential_test.h"

enum { SPEED_COLUMNS = RATING_TERMS + 3 /* then the time, and two instruments */ };

/* Fading sums over blocks. Zeros: there are none. */
struct speed_sums {
    double blocks;
    double totals[SPEED_COLUMNS];
    double products[SPEED_COLUMNS][SPEED_COLUMNS]; /* each over its block's time */
};

/* Of one replica. Zeroed at first. */
struct speed_watch {
    double last[RATING_TERMS + 1]; /* of its record, where the next block begins */
    double batch, batch_kv;        /* the streams of a step in the last block, and their tokens */
    struct speed_sums sums;
};

/* Takes the replica's rating_record as it is now. */
void speed_watch_see(struct speed_watch *watch, const struct rating_work *work, double seconds);
void speed_sums_add(struct speed_sums *sum, const struct speed_sums *more);

enum { SPEED_GROUPS = 32 };

/* Of one version's requests. Zeroed at first. */
struct speed_tokens {
    struct speed_group {
        double requests, computed, written;
    } groups[SPEED_GROUPS];
};

/* Requests that depend on one another must have the same `chat`. */
void speed_tokens_add(struct speed_tokens *tokens, uint64_t chat, uint64_t requests, uint64_t computed,
                      uint64_t written);

struct speed_finding {
    double cost, low, high;   /* 0: the work so far does not tell */
    bool is_settled;          /* more of it would hardly narrow the interval */
    double token;             /* the factors: what a token costs, or 0 if that is not known, */
    double computed, written; /* and how many a request has */
};

/* `gpus` is the ratio of the GPUs of a new replica to those of an old one. Without `tokens`, it is the cost of the same tokens. */
struct speed_finding speed_test_find(const struct speed_sums sums[SIDE_COUNT], const struct speed_tokens *tokens,
                                     double gpus);
/* An interval on one side of the limit decides at once, and otherwise the estimate of a settled finding. But an estimate is never
 * WORSE while its interval includes 1: on hosts whose speed varies, an equal replica with less load can look dearer. */
enum sequential_result speed_test_judge(const struct speed_finding *finding, double cost_max);

#endif
