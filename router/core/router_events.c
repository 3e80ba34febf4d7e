/* router_events: see router_events.h. */
#include "router/core/router_events.h"

#include "base/mem.h"
#include "router/core/whole.h"
#include "router/request/stream.h"

void router_encoded_free(struct router_encoded *encoded)
{
    for (size_t i = 0; i < encoded->prompts_count; i++) {
        ids_free(&encoded->prompts[i]);
    }
    mem_free(encoded->prompts);
    passed_bodies_free(encoded->bodies, encoded->prompts_count);
    ids_free(&encoded->prediction);
    bound_free(&encoded->bound);
    buf_free(&encoded->tokens);
    *encoded = (struct router_encoded){0};
}

void router_remains_free(struct router_remains *remains)
{
    for (size_t i = 0; i < remains->streams_count; i++) {
        stream_free(remains->streams[i]);
    }
    mem_free(remains->streams);
    whole_free(remains->whole);
    openai_request_free(&remains->request);
    mem_free(remains);
}
