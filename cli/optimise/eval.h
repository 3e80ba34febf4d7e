/* cli/optimise/eval: the parts of `shoal eval`: its two sides, and what it does with texts and with a golden set.
 *
 * All input is read and checked before any weights are loaded. Each part adds to one report, whose failures decide the
 * exit code. */
#ifndef SHOAL_CLI_OPTIMISE_EVAL_H
#define SHOAL_CLI_OPTIMISE_EVAL_H

#include "base/json/writer.h"
#include "cli/optimise/meter.h"
#include "cli/run/run.h"
#include "eval/golden.h"

enum { EVAL_MODEL, EVAL_REFERENCE, EVAL_SIDES };

struct eval_side_options {
    const char *name; /* NULL: there is no such side */
    const char *url, *key, *device, *layout, *adapter;
    int kv_type, attention;
};

struct eval_options {
    struct eval_side_options sides[EVAL_SIDES];
    struct opts_list texts;
    const char *golden, *ca, *dir;
    double max_kl, min_top1, min_pass; /* NAN: no gate */
    int64_t context, chunks, threads, concurrency, show;
    int output;
};

struct eval_report {
    bool is_json;
    struct json_writer json; /* inside the report's object */
    struct buf failures;     /* a line for each gate that failed */
    bool has_gate;
    struct meter meter;
};

/* eval_side.c: a model in local files, or one that a server has. */
struct eval_side {
    const char *name;
    /* Local: */
    struct run_options run;
    struct run_model model;
    char *path;
    /* Served: */
    char *url, *key; /* NULL: it is local */
    const char *ca;
    unsigned concurrency;
};
/* Finds the model and reads its description, or asks the server for it. To be closed in any case. */
MUST_CHECK enum status eval_side_open(struct eval_side *side, const struct eval_options *options, size_t which,
                                      struct error *error);
void eval_side_close(struct eval_side *side);
/* Fills responses[set->count] with bodies of the API, which the caller frees. A request that is refused has an error's
 * body; a server that fails is an error. */
MUST_CHECK enum status eval_side_answer(struct eval_side *side, const struct golden_set *set,
                                        const struct progress *progress, struct json **responses, struct error *error);

/* eval_text.c */
MUST_CHECK enum status eval_text_run(const struct eval_options *options, const struct eval_side *sides,
                                     struct eval_report *report, struct error *error);

/* eval_golden.c */
MUST_CHECK enum status eval_golden_read(const char *path, struct golden_set *out, struct error *error);
MUST_CHECK enum status eval_golden_run(const struct eval_options *options, struct eval_side *sides,
                                       const struct golden_set *set, struct eval_report *report, struct error *error);

#endif
