/* router/admission/router_usage: what requests used, on its way into the meter, and from there to the leading coordinator.
 *
 * Everything is counted as it is taken from an engine, before its client hears of it, and adds up to what the answer's
 * usage says: a prompt counts once, with the first id of any of its answers; ids as they come; the end adds what only the
 * engine knew of. What ends before its first id costs nothing. Budgets are charged first, then the bill is written.
 *
 * A prompt's cached tokens come with its first ids, and no later attempt changes them. vLLM tells its count only after the last id, so
 * the first ids bring a guess. That stands unless the same attempt ends with the count, and is settled when the request ends. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_USAGE_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_USAGE_H

#include "router/core/router_internal.h"

void usage_output(struct router *router, struct stream *stream, uint64_t total); /* of its new ids, all covered */
void usage_end(struct router *router, struct stream *stream);      /* its completion_tokens are known; may come again */
void usage_settle(struct router *router, struct request *request); /* no more ids will come; may come again */
void usage_advance(struct router *router, struct stream *stream);  /* for a provider's call; its submit follows */
void usage_tick(struct router *router);
void usage_taken(struct router *router, const struct proto_usage_taken *taken);
/* Before its first id is taken: its images, if any, add so many tokens to the prompt. False: as for money_goes_on. */
bool usage_images(struct router *router, struct stream *stream, uint64_t image_tokens);
/* Of a passed stream: its server has counted its prompt. */
void usage_passed_input(struct router *router, struct stream *stream, uint64_t tokens);
/* Turns a guess in stand-ins into tokens, if the prompt has been counted. */
void usage_scale_guess(struct stream *stream);

#endif
