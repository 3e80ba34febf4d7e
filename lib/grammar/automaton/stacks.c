/* grammar/automaton/stacks: hash-consing of stacks, their unions, and mark and sweep. */
#include "grammar/automaton/stacks.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

enum { UNIONS = 1024, FEW = 8 };

static size_t stack_size(uint32_t count)
{
    return sizeof(struct stack) + count * sizeof(struct frame);
}

void stacks_init(struct stacks *stacks, const struct program *program, uint32_t margin)
{
    *stacks = (struct stacks){.program = program, .margin = margin, .buckets_count = 256};
    stacks->buckets = mem_new_array(uint32_t, stacks->buckets_count);
    stacks->unions = mem_new_array(struct stack_union, UNIONS);
    stacks->capacity = 256;
    stacks->all = mem_new_array(struct stack *, stacks->capacity);
    stacks->free_list = mem_new_array(uint32_t, stacks->capacity);
    stacks->all[0] = mem_alloc(stack_size(1));
    stacks->all[0]->count = 1;
    stacks->all[0]->frames[0] = (struct frame){.to = STACK_BOTTOM};
    stacks->count = 1;
}

void stacks_free(struct stacks *stacks)
{
    for (uint32_t i = 0; i < stacks->count; i++)
        mem_free(stacks->all[i]);
    mem_free(stacks->all);
    mem_free(stacks->free_list);
    mem_free(stacks->buckets);
    mem_free(stacks->unions);
}

size_t stacks_bytes(const struct stacks *stacks)
{
    return stacks->bytes + stacks->capacity * (sizeof(void *) + sizeof(uint32_t)) +
           stacks->buckets_count * sizeof(uint32_t) + UNIONS * sizeof(struct stack_union);
}

static void rebucket(struct stacks *stacks, uint32_t buckets_count)
{
    mem_free(stacks->buckets);
    stacks->buckets = mem_new_array(uint32_t, buckets_count);
    stacks->buckets_count = buckets_count;
    for (uint32_t i = 1; i < stacks->count; i++) {
        struct stack *stack = stacks->all[i];
        if (stack == NULL)
            continue;
        uint32_t *bucket = &stacks->buckets[stack->hash & (buckets_count - 1)];
        stack->chain = *bucket;
        *bucket = i;
    }
}

static uint32_t take_number(struct stacks *stacks)
{
    if (stacks->free_count > 0)
        return stacks->free_list[--stacks->free_count];
    if (stacks->count == stacks->capacity) {
        ARRAY_RESERVE(stacks->all, stacks->capacity, stacks->count + 1);
        stacks->free_list = mem_realloc_array(stacks->free_list, stacks->capacity, sizeof(uint32_t));
    }
    return stacks->count++;
}

/* Frames are in their final form: sorted, distinct. */
static uint32_t intern(struct stacks *stacks, const struct frame *frames, uint32_t count, uint16_t depth)
{
    uint32_t hash = (uint32_t)hash_xx64(frames, count * sizeof *frames, depth);
    for (uint32_t i = stacks->buckets[hash & (stacks->buckets_count - 1)]; i != 0; i = stacks->all[i]->chain) {
        const struct stack *found = stacks->all[i];
        if (found->hash == hash && found->count == count && found->depth == depth &&
            memcmp(found->frames, frames, count * sizeof *frames) == 0)
            return i;
    }
    struct stack *stack = mem_alloc(stack_size(count));
    stack->hash = hash;
    stack->clipped = UINT32_MAX;
    stack->depth = depth;
    stack->count = count;
    memcpy(stack->frames, frames, count * sizeof *frames);
    uint32_t number = take_number(stacks);
    stacks->all[number] = stack;
    stacks->bytes += stack_size(count) + 2 * sizeof(void *);
    if (stacks->count > stacks->buckets_count * 2) {
        rebucket(stacks, stacks->buckets_count * 4);
    } else {
        uint32_t *bucket = &stacks->buckets[hash & (stacks->buckets_count - 1)];
        stack->chain = *bucket;
        *bucket = number;
    }
    return number;
}

uint32_t stacks_push(struct stacks *stacks, uint32_t below, uint32_t to, uint32_t count, uint32_t nests)
{
    struct frame frame = {.to = to, .count = count, .below = below};
    return intern(stacks, &frame, 1, (uint16_t)(stacks->all[below]->depth + nests));
}

static int by_place(const struct stacks *stacks, const struct frame *a, const struct frame *b)
{
    if (a->to != b->to)
        return a->to < b->to ? -1 : 1;
    if (a->count != b->count)
        return a->count < b->count ? -1 : 1;
    int depth_a = stacks->all[a->below]->depth, depth_b = stacks->all[b->below]->depth;
    return depth_a - depth_b;
}

static bool goes_before(const struct stacks *stacks, const struct frame *a, const struct frame *b)
{
    int order = by_place(stacks, a, b);
    return order < 0 || (order == 0 && a->below < b->below);
}

/* By merging runs, bottom up; frames mostly come as one run, or as two. */
static void sort_frames(const struct stacks *stacks, struct frame *frames, uint32_t count)
{
    uint32_t first = 1;
    while (first < count && !goes_before(stacks, &frames[first], &frames[first - 1]))
        first++;
    if (first >= count)
        return;
    struct frame few[FEW];
    struct frame *other = count <= FEW ? few : mem_new_array(struct frame, count);
    for (bool sorted = false; !sorted;) {
        sorted = true;
        for (uint32_t begin = 0; begin < count;) {
            uint32_t middle = begin + 1;
            while (middle < count && !goes_before(stacks, &frames[middle], &frames[middle - 1]))
                middle++;
            if (middle == count && begin == 0)
                break;
            uint32_t end = MIN_OF(middle + 1, count);
            while (end < count && !goes_before(stacks, &frames[end], &frames[end - 1]))
                end++;
            memcpy(other, frames + begin, (end - begin) * sizeof *frames);
            const struct frame *a = other, *a_end = other + (middle - begin), *b = a_end,
                               *b_end = other + (end - begin);
            for (uint32_t to = begin; to < end; to++)
                frames[to] = b == b_end || (a < a_end && !goes_before(stacks, b, a)) ? *a++ : *b++;
            sorted = sorted && begin == 0 && end == count;
            begin = end;
        }
    }
    if (other != few)
        mem_free(other);
}

/* From which count on a loop's frame may leave it: an earlier such iteration can do all that a later one over the same
 * stack can. UINT32_MAX: the frame is no loop's. */
static uint32_t least_that_leaves(const struct stacks *stacks, const struct frame *frame)
{
    if (frame->to == STACK_BOTTOM)
        return UINT32_MAX;
    const struct place *place = &stacks->program->places[frame->to];
    return place->kind == PLACE_LOOP ? stacks->program->loops[place->count].min : UINT32_MAX;
}

/* Brings frames into their final form in place; returns how many are left. */
static uint32_t normalise(struct stacks *stacks, struct frame *frames, uint32_t count)
{
    sort_frames(stacks, frames, count);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (kept > 0 && by_place(stacks, &frames[kept - 1], &frames[i]) == 0)
            frames[kept - 1].below = stacks_unite(stacks, frames[kept - 1].below, frames[i].below);
        else
            frames[kept++] = frames[i];
    }
    count = kept;
    kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        bool covered = false;
        uint32_t min = least_that_leaves(stacks, &frames[i]); /* frames are sorted by count */
        for (uint32_t k = kept; k > 0 && frames[k - 1].to == frames[i].to && frames[k - 1].count >= min && !covered;
             k--)
            covered = frames[k - 1].below == frames[i].below;
        if (!covered)
            frames[kept++] = frames[i];
    }
    return kept;
}

uint32_t stacks_unite(struct stacks *stacks, uint32_t one, uint32_t other)
{
    if (one == other)
        return one;
    if (one > other) {
        uint32_t swapped = one;
        one = other;
        other = swapped;
    }
    CHECK(stacks->all[one]->depth == stacks->all[other]->depth);
    uint64_t slot = (one * UINT64_C(0x9e3779b97f4a7c15) ^ other * UINT64_C(0xc2b2ae3d27d4eb4f)) >> 40;
    struct stack_union *memory = &stacks->unions[slot & (UNIONS - 1)];
    if (memory->both != 0 && memory->one == one && memory->other == other)
        return memory->both;
    const struct stack *a = stacks->all[one], *b = stacks->all[other];
    uint16_t depth = a->depth;
    struct frame few[FEW];
    uint32_t count = a->count + b->count;
    struct frame *frames = count <= FEW ? few : mem_new_array(struct frame, count);
    memcpy(frames, a->frames, a->count * sizeof *frames);
    memcpy(frames + a->count, b->frames, b->count * sizeof *frames);
    count = normalise(stacks, frames, count);
    uint32_t both = intern(stacks, frames, count, depth);
    if (frames != few)
        mem_free(frames);
    *memory = (struct stack_union){one, other, both};
    return both;
}

/* A count that `margin` bytes can't tell from `count`: each byte ends at most one iteration, and one may end at once.
 */
static uint32_t clip_count(const struct stacks *stacks, const struct frame *frame)
{
    if (frame->to == STACK_BOTTOM)
        return 0;
    const struct place *place = &stacks->program->places[frame->to];
    if (place->kind != PLACE_LOOP)
        return frame->count;
    const struct loop *loop = &stacks->program->loops[place->count];
    uint64_t reach = frame->count + (uint64_t)stacks->margin + 2;
    if (reach < loop->min)
        return 1;
    if (frame->count >= loop->min && reach < loop->max)
        return MAX_OF(loop->min, 1u);
    return frame->count;
}

uint32_t stacks_clip(struct stacks *stacks, uint32_t number)
{
    const struct stack *stack = stacks->all[number];
    if (number == 0 || stack->clipped != UINT32_MAX)
        return number == 0 ? 0 : stack->clipped;
    uint32_t count = stack->count;
    struct frame few[FEW];
    struct frame *frames = count <= FEW ? few : mem_new_array(struct frame, count);
    memcpy(frames, stack->frames, count * sizeof *frames);
    for (uint32_t i = 0; i < count; i++) {
        frames[i].count = clip_count(stacks, &frames[i]);
        frames[i].below = stacks_clip(stacks, frames[i].below);
    }
    count = normalise(stacks, frames, count);
    uint32_t clipped = intern(stacks, frames, count, stack->depth);
    if (frames != few)
        mem_free(frames);
    stacks->all[number]->clipped = clipped;
    stacks->all[clipped]->clipped = clipped;
    return clipped;
}

uint32_t stacks_count(struct stacks *stacks, uint32_t number)
{
    struct stack *stack = stacks->all[number];
    if (number == 0 || stack->marked)
        return 0;
    stack->marked = true;
    uint32_t frames = stack->count;
    for (uint32_t i = 0; i < stack->count; i++)
        frames += stacks_count(stacks, stack->frames[i].below);
    return frames;
}

void stacks_unmark(struct stacks *stacks, uint32_t number)
{
    struct stack *stack = stacks->all[number];
    if (!stack->marked)
        return;
    stack->marked = false;
    for (uint32_t i = 0; i < stack->count; i++)
        stacks_unmark(stacks, stack->frames[i].below);
}

uint32_t stacks_thin(struct stacks *stacks, uint32_t number, uint32_t each)
{
    const struct stack *stack = stacks->all[number];
    if (number == 0 || stack->clipped != UINT32_MAX)
        return number == 0 ? 0 : stack->clipped;
    uint32_t count = MIN_OF(stack->count, each);
    struct frame *frames = mem_new_array(struct frame, count);
    for (uint32_t i = 0; i < count; i++) {
        frames[i] = stack->frames[(uint64_t)i * stack->count / count];
        frames[i].below = stacks_thin(stacks, frames[i].below, each);
    }
    count = normalise(stacks, frames, count);
    uint32_t thin = intern(stacks, frames, count, stack->depth);
    mem_free(frames);
    return stacks->all[number]->clipped = thin;
}

void stacks_forget(struct stacks *stacks)
{
    for (uint32_t i = 1; i < stacks->count; i++)
        if (stacks->all[i] != NULL)
            stacks->all[i]->clipped = UINT32_MAX;
}

void stacks_mark(struct stacks *stacks, uint32_t number)
{
    struct stack *stack = stacks->all[number];
    if (number == 0 || stack->marked)
        return;
    stack->marked = true;
    for (uint32_t i = 0; i < stack->count; i++)
        stacks_mark(stacks, stack->frames[i].below);
}

void stacks_sweep(struct stacks *stacks)
{
    stacks->bytes = 0;
    for (uint32_t i = 1; i < stacks->count; i++) {
        struct stack *stack = stacks->all[i];
        if (stack == NULL)
            continue;
        if (!stack->marked) {
            mem_free(stack);
            stacks->all[i] = NULL;
            stacks->free_list[stacks->free_count++] = i;
            continue;
        }
        stack->marked = false;
        stack->clipped = UINT32_MAX;
        stacks->bytes += stack_size(stack->count) + 2 * sizeof(void *);
    }
    memset(stacks->unions, 0, UNIONS * sizeof *stacks->unions);
    rebucket(stacks, 256);
}
