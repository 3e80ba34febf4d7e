/* router_events: see router_events.h. */
#include "router/core/router_events.h"

#include "base/mem.h"

void router_encoded_free(struct router_encoded *encoded)
{
    for (size_t i = 0; i < encoded->prompts_count; i++) {
        ids_free(&encoded->prompts[i]);
    }
    mem_free(encoded->prompts);
    ids_free(&encoded->prediction);
    bound_free(&encoded->bound);
    buf_free(&encoded->tokens);
    *encoded = (struct router_encoded){0};
}
