/* rating: see rating.h. Deviations are those of natural logarithms, so 0.1 is about 10 %. */
#include "sched/rating.h"

#include <math.h>
#include <string.h>

#define WINDOW_S        1.0
#define WINDOW_AGE_S    1.5   /* a rare kind of sample does not wait for a whole window */
#define WINDOW_SHARE    0.125 /* of all that was measured: the first windows are short, to leave the prior soon */
#define WINDOW_NOISE    0.15  /* the deviation of a whole window's time; of a short one, up to twice as much */
#define DRIFT_TOGETHER  0.05  /* in each window */
#define DRIFT_APART     0.02
#define PRIOR_TOGETHER  3.0
#define PRIOR_APART     1.0
#define CHANGE_APART    0.4 /* the share of a change of speed that may concern single prices */
#define SURPRISE_SIGMAS 2.0
#define SURPRISES_MAX   0.6
#define RISEN_TIMES     1.5
#define USUAL_S         300.0
#define PRICE_MIN_S     1e-13

enum { ITERATIONS = 4, SURPRISES_MEMORY = 10 };

static double bounded(double price_s)
{
    return fmin(fmax(price_s, PRICE_MIN_S), COST_TOKEN_S_MAX);
}

/* A price that no work reveals would otherwise become uncertain without bound. */
static void add_doubt(struct rating *rating, double together, double apart)
{
    for (int i = 0; i < RATING_TERMS; i++) {
        rating->covariance[i][i] += rating->covariance[i][i] < PRIOR_APART * PRIOR_APART ? apart * apart : 0;
        for (int j = 0; j < RATING_TERMS; j++) {
            rating->covariance[i][j] += together * together;
        }
    }
}

void rating_init(struct rating *rating, struct cost_model prior)
{
    const double prices_s[] = {prior.base_s, prior.token_s, prior.kv_token_s, prior.token_s, prior.kv_token_s};
    memset(rating, 0, sizeof(*rating));
    for (int i = 0; i < RATING_TERMS; i++) {
        rating->prices_s[i] = rating->usual_s[i] = rating->prior_s[i] = bounded(prices_s[i]);
    }
    add_doubt(rating, PRIOR_TOGETHER, PRIOR_APART);
}

void rating_count(struct rating_work *work, enum rating_term term, uint64_t position, uint64_t count)
{
    work->of[term] += (double)count;
    work->of[term + 1] += (double)cost_kv_tokens(position, count);
}

void rating_add(struct rating_work *sum, const struct rating_work *work)
{
    for (int i = 0; i < RATING_TERMS; i++) {
        sum->of[i] += work->of[i];
    }
}

static double dot(const double left[RATING_TERMS], const double right[RATING_TERMS])
{
    double sum = 0;
    for (int i = 0; i < RATING_TERMS; i++) {
        sum += left[i] * right[i];
    }
    return sum;
}

double rating_predict(const struct rating *rating, const struct rating_work *work)
{
    return dot(rating->prices_s, work->of);
}

/* How a window's predicted time depends on the prices, near their present values. */
struct slope {
    double shares[RATING_TERMS]; /* of that time */
    double pulls[RATING_TERMS];  /* its covariance with each price */
    double variance;             /* of the measured time around it */
};

static struct slope slope_of(const struct rating *rating, const struct rating_window *window)
{
    struct slope slope;
    const double predicted_s = rating_predict(rating, &window->work);
    for (int i = 0; i < RATING_TERMS; i++) {
        slope.shares[i] = rating->prices_s[i] * window->work.of[i] / predicted_s;
    }
    for (int i = 0; i < RATING_TERMS; i++) {
        slope.pulls[i] = dot(rating->covariance[i], slope.shares);
    }
    const double noise = WINDOW_NOISE * (2 - fmin(window->seconds / WINDOW_S, 1));
    slope.variance = dot(slope.shares, slope.pulls) + noise * noise;
    return slope;
}

/* The update of an iterated extended Kalman filter, as if the window had taken `seconds`. */
static void update(struct rating *rating, const struct rating_window *window, double seconds)
{
    double before_s[RATING_TERMS], moves[RATING_TERMS] = {0};
    struct slope slope;
    memcpy(before_s, rating->prices_s, sizeof(before_s));
    for (int round = 0; round < ITERATIONS; round++) {
        slope = slope_of(rating, window);
        const double error = log(seconds / rating_predict(rating, &window->work)) + dot(slope.shares, moves);
        for (int i = 0; i < RATING_TERMS; i++) {
            moves[i] = slope.pulls[i] / slope.variance * error;
            rating->prices_s[i] = bounded(before_s[i] * exp(moves[i]));
        }
    }
    for (int i = 0; i < RATING_TERMS; i++) {
        for (int j = 0; j < RATING_TERMS; j++) {
            rating->covariance[i][j] -= slope.pulls[i] * slope.pulls[j] / slope.variance;
        }
    }
}

static void start_over(struct rating *rating, const struct rating_window *window)
{
    const double factor = window->seconds / dot(rating->prior_s, window->work.of);
    for (int i = 0; i < RATING_TERMS; i++) {
        rating->prices_s[i] = bounded(factor * rating->prior_s[i]);
    }
    memset(rating->covariance, 0, sizeof(rating->covariance));
    add_doubt(rating, PRIOR_TOGETHER, PRIOR_APART);
    rating->surprises = 0;
}

static void close_window(struct rating *rating, struct rating_window *window)
{
    if (rating->surprises > SURPRISES_MAX) {
        start_over(rating, window);
    }
    add_doubt(rating, DRIFT_TOGETHER, DRIFT_APART);
    const double predicted_s = rating_predict(rating, &window->work), error = log(window->seconds / predicted_s);
    double limit = SURPRISE_SIGMAS * sqrt(slope_of(rating, window).variance);
    const double surprise = fabs(error) > limit ? error : 0;
    rating->surprises += ((surprise != 0) - rating->surprises) / SURPRISES_MEMORY;
    if (surprise * window->surprise > 0) {
        limit = fmin(fabs(surprise), fabs(window->surprise));
        add_doubt(rating, limit, fmin(CHANGE_APART * limit, PRIOR_APART));
    }
    update(rating, window, predicted_s * exp(fmin(fmax(error, -limit), limit)));
    const double measured_s = rating->windows[0].measured_s + rating->windows[1].measured_s;
    const double weight = rating->is_slowed ? 0 : window->seconds / (window->seconds + fmin(measured_s, USUAL_S));
    for (int i = 0; i < RATING_TERMS; i++) {
        rating->usual_s[i] *= pow(rating->prices_s[i] / rating->usual_s[i], weight);
    }
    *window = (struct rating_window){.measured_s = window->measured_s + window->seconds, .surprise = surprise};
}

/* A slow spell leaves no trace: a replica that has recovered has too little work to correct all of its prices. */
static void watch_slowdown(struct rating *rating, const struct rating_work *work, double seconds)
{
    slowdown_observe(&rating->slowdown, work->of, seconds, rating->prices_s);
    const bool was_slowed = rating->is_slowed;
    rating->is_slowed = rating_slowdown(rating) > (was_slowed ? RISEN_TIMES : 2 * RISEN_TIMES);
    if (was_slowed && !rating->is_slowed) {
        memcpy(rating->prices_s, rating->slowdown.prices_s, sizeof(rating->prices_s));
        memcpy(rating->usual_s, rating->prices_s, sizeof(rating->usual_s));
    }
}

static bool is_sample(const struct rating *rating, const struct rating_work *work, double seconds)
{
    return seconds > 0 && isfinite(seconds) && rating_predict(rating, work) > 0;
}

void rating_observe(struct rating *rating, const struct rating_work *work, double seconds)
{
    if (is_sample(rating, work, seconds)) {
        watch_slowdown(rating, work, seconds);
    }
    rating_learn(rating, work, seconds);
}

void rating_learn(struct rating *rating, const struct rating_work *work, double seconds)
{
    if (!is_sample(rating, work, seconds)) {
        return;
    }
    rating_add(&rating->work, work);
    rating->seconds += seconds;
    struct rating_window *own = &rating->windows[work->of[RATING_PREFILL_TOKENS] > 0];
    rating_add(&own->work, work);
    own->seconds += seconds;
    for (struct rating_window *window = rating->windows; window < rating->windows + 2; window++) {
        window->age_s += window->seconds > 0 ? seconds : 0;
        /* By the predicted time, too: a replica that has become ten times as fast is busy a tenth of the time. */
        const double length_s = fmax(window->seconds, rating_predict(rating, &window->work) / 2);
        if (length_s > fmin(WINDOW_S, WINDOW_SHARE * window->measured_s) || window->age_s > WINDOW_AGE_S) {
            close_window(rating, window);
        }
    }
}

static struct cost_model model_of(const double prices_s[RATING_TERMS], double factor)
{
    return (struct cost_model){.base_s = bounded(factor * prices_s[RATING_STEPS]),
                               .token_s = bounded(factor * prices_s[RATING_PREFILL_TOKENS]),
                               .kv_token_s = bounded(factor * prices_s[RATING_PREFILL_KV]),
                               .decode_token_s = bounded(factor * prices_s[RATING_DECODE_TOKENS]),
                               .decode_kv_token_s = bounded(factor * prices_s[RATING_DECODE_KV])};
}

struct cost_model rating_model(const struct rating *rating, double factor)
{
    return model_of(rating->prices_s, factor);
}

static bool has_risen(const struct rating *rating, enum rating_term term)
{
    return rating->prices_s[term] > RISEN_TIMES * rating->usual_s[term];
}

/* One price of a prompt may have risen only because the other has fallen. */
struct cost_model rating_rested(const struct rating *rating)
{
    if (slowdown_of_prices(&rating->slowdown, rating->prices_s) > RISEN_TIMES) {
        return model_of(rating->slowdown.prices_s, 1);
    }
    const bool is_slowed = has_risen(rating, RATING_STEPS) ||
                           (has_risen(rating, RATING_PREFILL_TOKENS) && has_risen(rating, RATING_PREFILL_KV));
    return model_of(is_slowed ? rating->usual_s : rating->prices_s, 1);
}

double rating_slowdown(const struct rating *rating)
{
    _Static_assert((int)RATING_TERMS == SLOWDOWN_TERMS, "they price the same work");
    return slowdown_factor(&rating->slowdown);
}

struct rating_record rating_record(const struct rating *rating)
{
    struct rating_record record = {.work = rating->work, .seconds = rating->seconds};
    if (rating->seconds > 0) {
        memcpy(record.usual_s.of, rating->usual_s, sizeof(rating->usual_s));
    }
    return record;
}

uint64_t rating_intake(const struct cost_model *cost, uint64_t at_once_tokens)
{
    return 1 + 2 * at_once_tokens + (uint64_t)(RATING_INTAKE_S / bounded(cost->token_s));
}
