/* sched/rating: how fast a replica is now, as routers are told. (sched/cost fits single steps, for the engine's own plans.)
 *
 * A sample is some work and the time that it took. Samples are summed into windows of about a second, so that a pause counts with
 * its length and tokens that arrive in a burst don't count as speed. Those with prompts and those without have windows of their own.
 *
 * Each window updates a Kalman filter over the logarithms of five prices, which therefore never reach zero. The prices drift
 * together more readily than apart, as those of a throttled device do. One surprising window moves them little. A second one in the
 * same direction means that the speed has changed, and they follow at once. If most windows surprise, the prices have lost
 * their proportions, and get those of the prior again. Pure. */
#ifndef SHOAL_SCHED_RATING_H
#define SHOAL_SCHED_RATING_H

#include <stdint.h>

#include "sched/cost.h"
#include "sched/slowdown.h"

/* A replica wants the prompts of so long ahead: routers hear of its load every 100 ms, and a prompt must be there before its step. */
#define RATING_INTAKE_S 0.4

/* A replica that is rated slow gets no streams by which it could be rated again. So after this time without any, it claims
 * rating_rested. */
enum { RATING_REST_US = 5000000 };

enum rating_term {
    RATING_STEPS,
    RATING_PREFILL_TOKENS,
    RATING_PREFILL_KV,
    RATING_DECODE_TOKENS,
    RATING_DECODE_KV,
    RATING_TERMS
};

struct rating_work {
    double of[RATING_TERMS];
};

/* For whoever compares replicas, or simulates one. */
struct rating_record {
    struct rating_work usual_s; /* the price of each term; zeros: there was no sample */
    struct rating_work work;    /* of all samples, */
    double seconds;             /* and their time */
};

struct rating {
    double prior_s[RATING_TERMS];
    double prices_s[RATING_TERMS];
    double usual_s[RATING_TERMS];                  /* their geometric means over minutes of work */
    double covariance[RATING_TERMS][RATING_TERMS]; /* of their logarithms */
    double surprises;                              /* their share of the last windows */
    struct rating_window {
        struct rating_work work;
        double seconds;
        double age_s;      /* its own and the other window's samples since it began */
        double measured_s; /* in all earlier windows of its kind */
        double surprise;   /* the logarithm of the last one's time over its prediction; 0: it was as expected */
    } windows[2];          /* without prompts, and with */
    struct slowdown slowdown;
    bool is_slowed;
    struct rating_work work; /* as in rating_record */
    double seconds;
};

/* The prior may be wrong by orders of magnitude. */
void rating_init(struct rating *rating, struct cost_model prior);
/* Adds `count` tokens from `position` on. `term` is RATING_PREFILL_TOKENS or RATING_DECODE_TOKENS. */
void rating_count(struct rating_work *work, enum rating_term term, uint64_t position, uint64_t count);
void rating_add(struct rating_work *sum, const struct rating_work *work);
void rating_observe(struct rating *rating, const struct rating_work *work, double seconds);
/* Likewise, for a sample that says nothing about a slowdown. */
void rating_learn(struct rating *rating, const struct rating_work *work, double seconds);
double rating_predict(const struct rating *rating, const struct rating_work *work);
struct cost_model rating_model(const struct rating *rating, double factor); /* with each price multiplied */
/* Its usual prices, if it has become slower than those. */
struct cost_model rating_rested(const struct rating *rating);
double rating_slowdown(const struct rating *rating); /* sched/slowdown */
struct rating_record rating_record(const struct rating *rating);
/* The queued prompt tokens that keep a replica busy, if it works on so many at once. At least 1. */
uint64_t rating_intake(const struct cost_model *cost, uint64_t at_once_tokens);

#endif
