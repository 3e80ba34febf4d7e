/* router/core/footprint: an estimate of the memory that a request will hold, from what is known of it so far.
 *
 * The router asks before each step that allocates much: parsing, tokenizing, and copying prompts for choices. Generated text
 * counts as it arrives, since most responses end long before their max_tokens. Pure. */
#ifndef SHOAL_ROUTER_CORE_FOOTPRINT_H
#define SHOAL_ROUTER_CORE_FOOTPRINT_H

#include "router/request/request.h"

struct footprint {
    size_t memory_bytes;
    size_t response_bytes; /* if it is not streamed */
};

size_t footprint_of_body(size_t body_bytes); /* the memory of a request of which nothing else is known */
struct footprint footprint_of(const struct request *request); /* no other thread may be changing the request */
/* The bytes to tokenize, where a suffix or a query counts once for each prompt. 0 for a chat. */
size_t footprint_text_bytes(const struct openai_request *asked);
/* For request_sizes. Any thread. */
size_t footprint_echo_bytes(const struct text_model *words, const struct openai_request *asked,
                            const struct ids *prompts);

#endif
