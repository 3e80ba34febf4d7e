/* recorded: see recorded.h. */
#include "sim/recorded.h"

#include "base/check.h"
#include "base/mem.h"
#include "traffic/repeats.h"

static_assert((int)REPEATS_BLOCK_TOKENS == (int)TRACE_CONTENT_TOKENS);

/* What a turn has beyond its whole blocks is the beginning of its follower's next block. For each request, returns 1 + that content;
 * 0: nobody else has it. */
static uint32_t *name_tails(const struct repeats *repeats, size_t count)
{
    uint32_t *tails = mem_new_array(uint32_t, count + 1);
    uint32_t numbers = repeats->contents_count;
    for (size_t i = count; i-- > 0;) {
        const uint32_t follower = repeats->of[i].follower;
        const size_t block = repeats->of[i].blocks;
        if (follower != 0 && block < repeats->of[follower].blocks) {
            tails[i] = 1 + repeats->of[follower].contents[block];
        } else if (follower != 0) {
            tails[follower] = tails[follower] != 0 ? tails[follower] : ++numbers;
            tails[i] = tails[follower];
        }
    }
    return tails;
}

static enum status add_prompt(struct trace *trace, const struct proto_shape *shape, const struct repeat *repeat,
                              uint32_t tail, struct error *error)
{
    const uint64_t rest = shape->prompt_tokens - (uint64_t)repeat->blocks * TRACE_CONTENT_TOKENS;
    enum status status = STATUS_OK;
    for (size_t block = 0; status == STATUS_OK && block < repeat->blocks; block++) {
        status = trace_add_part(trace, (struct trace_part){repeat->contents[block], TRACE_CONTENT_TOKENS}, error);
    }
    if (status == STATUS_OK && tail != 0 && rest > 0 && rest < TRACE_CONTENT_TOKENS) {
        status = trace_add_part(trace, (struct trace_part){tail - 1, (uint32_t)rest}, error);
    }
    return status;
}

enum status recorded_make(const struct proto_shape *shapes, size_t count, struct recorded *out, struct error *error)
{
    struct repeats repeats = repeats_find(shapes, count);
    uint32_t *tails = name_tails(&repeats, count);
    enum status status = STATUS_OK;
    *out = (struct recorded){.requests = mem_new_array(struct recorded_request, count + 1)};
    for (size_t i = 0; i < count && status == STATUS_OK; i++) {
        const struct proto_shape *shape = &shapes[i];
        out->requests[i] =
            (struct recorded_request){.ttft_s = (double)shape->ttft_ms / 1e3,
                                      .total_s = (double)shape->total_ms / 1e3,
                                      .wake_s = (double)shape->wake_ms / 1e3,
                                      .cached_tokens = (uint32_t)MIN_OF(shape->cached_tokens, shape->prompt_tokens),
                                      .repeated_tokens = repeats.of[i].tokens,
                                      .follower = repeats.of[i].follower};
        status = trace_add(&out->trace, (double)(shape->came_us - shapes[0].came_us) / 1e6,
                           (int64_t)shape->prompt_tokens, (int64_t)shape->output_tokens, error);
        status = status == STATUS_OK ? add_prompt(&out->trace, shape, &repeats.of[i], tails[i], error) : status;
    }
    repeats_free(&repeats);
    mem_free(tails);
    return status;
}

void recorded_free(struct recorded *recorded)
{
    trace_free(&recorded->trace);
    mem_free(recorded->requests);
    *recorded = (struct recorded){.requests = NULL};
}
