/* router/openai/passed/passed_body: what a server gets of a passed request (proto/passed.h).
 *
 * Each prompt has a body of its own, which is written from the checked request and never copied from the client's. So a field without a
 * line here reaches no server. Sampling fields that the request leaves out stay out, and the server's defaults apply. Pure; any thread. */
#ifndef SHOAL_ROUTER_OPENAI_PASSED_PASSED_BODY_H
#define SHOAL_ROUTER_OPENAI_PASSED_PASSED_BODY_H

#include "router/openai/text_model.h"

struct passed_body {
    struct buf bytes;
    uint8_t digest[IMAGE_DIGEST_BYTES]; /* without media, its BLAKE2b */
    uint64_t input_tokens;              /* a guess, */
    bool is_counted;                    /* until a server has counted them */
    uint64_t margin_tokens;             /* by which that count may exceed the guess */
    uint64_t input_max;                 /* that a provider can count */
    bool may_resume, may_pause;         /* as in a submit */
};

struct text_model *passed_body_model(const char *task_name); /* a blank one; NULL: that names no task */
/* Whether a model with that task, or with none, serves the request's endpoint and fields. */
bool passed_body_check(const struct openai_request *asked, enum passed_task task, const char *model,
                       struct openai_error *error);
/* Refuses the request's limits that its server does not have, or lists those that its client did not choose. */
bool passed_body_check_limits(const struct openai_request *asked, struct openai_ignored *ignored,
                              struct openai_error *error);
/* Initialises both, also on a failure. `ids` are the prompt's stand-ins. */
bool passed_body_write(const struct openai_request *asked, size_t prompt, struct passed_body *body, struct ids *ids,
                       struct openai_error *error);
void passed_bodies_free(struct passed_body *bodies, size_t count); /* NULL is fine */

#endif
