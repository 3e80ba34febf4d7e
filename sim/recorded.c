/* recorded: see recorded.h. */
#include "sim/recorded.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"

#define CLOCKS_DIFFER_S 0.1 /* between routers */

/* A block, with all before it. */
struct content {
    uint32_t number;
    uint32_t ender; /* 1 + the last request whose whole blocks end with it; 0: none, or that one has a next turn */
    bool is_common; /* to unrelated requests that end there */
};

struct making {
    const struct proto_shape *shapes;
    struct recorded *out;
    struct map contents;
    uint32_t *tails; /* for each request, 1 + the content of what follows its whole blocks; 0: nobody else has that */
    uint32_t numbers;
};

static int by_arrival(const void *left, const void *right)
{
    return array_compare_u64(&((const struct proto_shape *)left)->came_us,
                             &((const struct proto_shape *)right)->came_us);
}

static size_t blocks_of(const struct proto_shape *shape)
{
    return MIN_OF(shape->hashes_count, (size_t)(shape->prompt_tokens / TRACE_CONTENT_TOKENS));
}

/* Two hashes, since one of 32 bits would meet another by chance. */
static struct content *content_of(struct making *making, const struct proto_shape *shape, size_t block)
{
    const uint64_t key = (uint64_t)(block > 0 ? shape->hashes[block - 1] : 0) << 32 | shape->hashes[block];
    struct content *content = map_get_u64(&making->contents, key);
    if (content == NULL) {
        content = mem_new(struct content);
        content->number = making->numbers++;
        CHECK(map_put_u64(&making->contents, key, content) == STATUS_OK);
    }
    return content;
}

static bool may_follow(const struct proto_shape *earlier, const struct proto_shape *later)
{
    const double after_s = (double)(later->came_us - earlier->came_us) / 1e6;
    return later->prompt_tokens > earlier->prompt_tokens &&
           after_s + CLOCKS_DIFFER_S >= (double)earlier->total_ms / 1e3;
}

static void find_common(struct making *making, size_t count)
{
    void *value;
    for (uint32_t i = 0; i < count; i++) {
        const struct proto_shape *shape = &making->shapes[i];
        const uint32_t known = making->numbers;
        struct content *last = NULL;
        for (size_t block = 0; block < blocks_of(shape); block++) {
            last = content_of(making, shape, block);
            making->out->requests[i].repeated_tokens += last->number < known ? TRACE_CONTENT_TOKENS : 0;
        }
        if (last != NULL) {
            last->is_common |= last->ender != 0 && !may_follow(&making->shapes[last->ender - 1], shape);
            last->ender = i + 1;
        }
    }
    for (size_t at = 0; map_next(&making->contents, &at, NULL, &value);) {
        ((struct content *)value)->ender = 0;
    }
}

static void link_turns(struct making *making, uint32_t index)
{
    const struct proto_shape *shape = &making->shapes[index];
    struct recorded_request *requests = making->out->requests;
    for (size_t block = blocks_of(shape); block-- > 0;) {
        struct content *content = content_of(making, shape, block);
        if (content->ender != 0 && !content->is_common && may_follow(&making->shapes[content->ender - 1], shape)) {
            const uint32_t earlier = content->ender - 1;
            requests[earlier].follower = index;
            requests[index].repeated_tokens =
                MAX_OF(requests[index].repeated_tokens, (uint32_t)making->shapes[earlier].prompt_tokens);
            content->ender = 0;
            break;
        }
    }
    if (blocks_of(shape) > 0) {
        content_of(making, shape, blocks_of(shape) - 1)->ender = index + 1;
    }
}

/* What a turn has beyond its whole blocks is the beginning of its follower's next block. */
static void name_tails(struct making *making, size_t count)
{
    for (size_t i = count; i-- > 0;) {
        const uint32_t follower = making->out->requests[i].follower;
        const size_t block = blocks_of(&making->shapes[i]);
        if (follower != 0 && block < blocks_of(&making->shapes[follower])) {
            making->tails[i] = 1 + content_of(making, &making->shapes[follower], block)->number;
        } else if (follower != 0) {
            making->tails[follower] = making->tails[follower] != 0 ? making->tails[follower] : ++making->numbers;
            making->tails[i] = making->tails[follower];
        }
    }
}

static enum status add_request(struct making *making, size_t index, struct error *error)
{
    const struct proto_shape *shape = &making->shapes[index];
    struct recorded_request *request = &making->out->requests[index];
    struct trace *trace = &making->out->trace;
    const uint64_t rest = shape->prompt_tokens - blocks_of(shape) * TRACE_CONTENT_TOKENS;
    request->ttft_s = (double)shape->ttft_ms / 1e3;
    request->total_s = (double)shape->total_ms / 1e3;
    request->wake_s = (double)shape->wake_ms / 1e3;
    request->cached_tokens = (uint32_t)MIN_OF(shape->cached_tokens, shape->prompt_tokens);
    enum status status = trace_add(trace, (double)(shape->came_us - making->shapes[0].came_us) / 1e6,
                                   (int64_t)shape->prompt_tokens, (int64_t)shape->output_tokens, error);
    for (size_t block = 0; status == STATUS_OK && block < blocks_of(shape); block++) {
        status = trace_add_part(
            trace, (struct trace_part){content_of(making, shape, block)->number, TRACE_CONTENT_TOKENS}, error);
    }
    if (status == STATUS_OK && making->tails[index] != 0 && rest > 0 && rest < TRACE_CONTENT_TOKENS) {
        status = trace_add_part(trace, (struct trace_part){making->tails[index] - 1, (uint32_t)rest}, error);
    }
    return status;
}

void recorded_sort(struct proto_shape *shapes, size_t count)
{
    if (count > 0) {
        qsort(shapes, count, sizeof(*shapes), by_arrival);
    }
}

enum status recorded_make(struct proto_shape *shapes, size_t count, struct recorded *out, struct error *error)
{
    enum status status = STATUS_OK;
    void *content;
    *out = (struct recorded){.requests = mem_new_array(struct recorded_request, count + 1), .shapes = shapes};
    struct making making = {.shapes = shapes, .out = out, .tails = mem_new_array(uint32_t, count + 1)};
    map_init(&making.contents, SIZE_MAX);
    find_common(&making, count);
    for (uint32_t i = 0; i < count; i++) {
        link_turns(&making, i);
    }
    name_tails(&making, count);
    for (size_t i = 0; i < count && status == STATUS_OK; i++) {
        status = add_request(&making, i, error);
    }
    for (size_t at = 0; map_next(&making.contents, &at, NULL, &content);) {
        mem_free(content);
    }
    map_free(&making.contents);
    mem_free(making.tails);
    return status;
}

void recorded_free(struct recorded *recorded)
{
    trace_free(&recorded->trace);
    mem_free(recorded->requests);
    *recorded = (struct recorded){.requests = NULL};
}
