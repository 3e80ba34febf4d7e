/* router/openai/bound: what a request's output is bound to, as SUBMIT says it: from `response_format` and its kin, or from
 * tools that must be called, or may be and are strict.
 *
 *   response_format, guided_…        the answer; behind the thinking section where the prompt opens one
 *   tool_choice required, named      calls in the form of the model's template; likewise
 *   auto, with strict tools          free until the form's opening; then a call of one of the tools
 *   auto, and response_format        calls, or what response_format says; behind the thinking section
 *
 * If the request asks for reasoning and the prompt opens no section, the model may write one first.
 *
 * It is compiled here once, so that the client gets its 400 before any engine is asked, and again by the engine, which
 * decides alike: all limits count states and bytes. Any thread. */
#ifndef SHOAL_ROUTER_OPENAI_BOUND_H
#define SHOAL_ROUTER_OPENAI_BOUND_H

#include "base/buf.h"
#include "proto/proto.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"
#include "router/openai/text_model.h"

struct bound {
    enum proto_grammar kind; /* NONE: nothing; the rest is empty */
    struct buf source;
    struct bytes trigger;                                                       /* lives on */
    bool leads;                                                                 /* grammar_trigger_leads */
    enum { BOUND_NO_SECTION, BOUND_AFTER_SECTION, BOUND_WITH_SECTION } section; /* of thoughts in tags */
    uint64_t space;
    struct openai_ignored loose; /* what the source demands, and nothing enforces */
};

/* Whether bound_make has anything to compile, which may take tens of milliseconds. */
bool bound_is_wanted(const struct openai_request *request);
/* `prompt`: as it was encoded. False: *error is the client's answer, and there is nothing to free. */
bool bound_make(const struct text_model *text, const struct openai_request *request, const struct ids *prompt,
                struct bound *out, struct openai_error *error);
void bound_free(struct bound *bound);

#endif
