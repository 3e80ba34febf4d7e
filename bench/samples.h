/* bench/samples: what a load test observed, one record for each request. Everything that is reported is computed from these.
 *
 * Times count from the beginning of the run. Pure. */
#ifndef SHOAL_BENCH_SAMPLES_H
#define SHOAL_BENCH_SAMPLES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { SAMPLES_MAX = 1 << 24, SAMPLES_MESSAGE_BYTES = 200 };

enum sample_end {
    SAMPLE_OK,
    SAMPLE_CANCELLED,   /* still open when the run was stopped; all that follow are failures */
    SAMPLE_REFUSED,     /* 429, 503 or 529 */
    SAMPLE_ERROR,       /* any other status, an error event, or a response that can't be read */
    SAMPLE_BROKEN,      /* the stream stopped before its end */
    SAMPLE_UNREACHABLE, /* no connection */
    SAMPLE_TIMEOUT,
    SAMPLE_UNSENT, /* the client had no connection left */
    SAMPLE_ENDS
};

struct sample {
    uint64_t due_us, sent_us, end_us;
    uint64_t first_us, last_us; /* of the events with text */
    uint32_t pause_us;          /* the longest between two of them */
    uint32_t events;            /* how many there were */
    uint32_t asked_prompt_tokens, asked_shared_tokens, asked_answer_tokens;
    uint32_t prompt_tokens, cached_tokens, answer_tokens; /* from `usage` */
    enum sample_end end;
};

struct samples {
    struct sample *list; /* in the order in which they were due */
    size_t count, capacity;
    uint64_t span_us;  /* for so long requests were offered */
    uint64_t round_us; /* not 0: the run paused at each multiple of it, until all responses had ended */
    uint32_t users;    /* not 0: a closed loop of so many */
    uint64_t resent;   /* requests that met a reused connection just as the server closed it */
    bool tells_cached; /* the server's `usage` has cached tokens */
    bool is_interrupted;
    char messages[SAMPLE_ENDS][SAMPLES_MESSAGE_BYTES]; /* of the first failure of each kind */
};

/* Appends a zeroed one, which is valid until the next call. NULL: there are SAMPLES_MAX. */
struct sample *samples_add(struct samples *samples);
void samples_free(struct samples *samples);
const char *sample_end_name(enum sample_end end);

static inline bool sample_has_failed(const struct sample *sample)
{
    return sample->end > SAMPLE_CANCELLED;
}

#endif
