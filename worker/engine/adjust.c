/* adjust: see adjust.h. */
#include "worker/engine/adjust.h"

#include <math.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"

struct adjust {
    struct adjust_rules rules; /* without the biases, which are in the entries */
    size_t vocab;
    struct map places; /* id → its entry's number, plus 1 */
    struct plan_adjust *entries;
    uint32_t count, capacity;
    uint32_t ends_count; /* the first so many entries are end ids */
    uint32_t made;       /* new tokens so far */
    float *end_bias;     /* [ends_count]: theirs, once they may come */
    struct plan_adjust *ahead[ADJUST_AHEAD_MAX];
    size_t ahead_capacities[ADJUST_AHEAD_MAX];
};

bool adjust_is_wanted(const struct adjust_rules *rules)
{
    return rules->presence != 0.0f || rules->frequency != 0.0f || rules->biases_count > 0 || rules->min_tokens > 0 ||
           (rules->repetition != 0.0f && rules->repetition != 1.0f);
}

/* NULL: no such id. */
static struct plan_adjust *entry_of(struct adjust *adjust, uint32_t id)
{
    if (id >= adjust->vocab)
        return NULL;
    const uintptr_t place = (uintptr_t)map_get_u64(&adjust->places, id);
    if (place != 0)
        return &adjust->entries[place - 1];
    ARRAY_RESERVE(adjust->entries, adjust->capacity, adjust->count + 1);
    struct plan_adjust *entry = &adjust->entries[adjust->count++];
    *entry = (struct plan_adjust){.id = id, .repetition = 1.0f};
    CHECK(map_put_u64(&adjust->places, id, (void *)(uintptr_t)adjust->count) == STATUS_OK);
    return entry;
}

static void add_ends(struct adjust *adjust, const struct adjust_stream *stream)
{
    for (size_t list = 0; list < COUNT_OF(stream->end_ids); list++) {
        for (size_t i = 0; i < stream->end_ids_count[list]; i++)
            (void)entry_of(adjust, stream->end_ids[list][i]);
    }
    adjust->ends_count = adjust->count;
}

/* Ends are impossible while there are too few tokens. */
static void hold_ends(struct adjust *adjust)
{
    adjust->end_bias = mem_new_array(float, adjust->ends_count);
    for (uint32_t i = 0; i < adjust->ends_count; i++) {
        adjust->end_bias[i] = adjust->entries[i].bias;
        adjust->entries[i].bias = -INFINITY;
    }
}

static void release_ends(const struct adjust *adjust, struct plan_adjust *entries)
{
    for (uint32_t i = 0; i < adjust->ends_count; i++)
        entries[i].bias = adjust->end_bias[i];
}

static void repeat(struct adjust *adjust, uint32_t id)
{
    struct plan_adjust *entry = entry_of(adjust, id);
    if (entry != NULL)
        entry->repetition = adjust->rules.repetition;
}

static bool has_penalties(const struct adjust_rules *rules)
{
    return rules->repetition != 1.0f || rules->presence != 0.0f || rules->frequency != 0.0f;
}

/* The entry's id is in the output once more. */
static void penalise(const struct adjust_rules *rules, struct plan_adjust *entry)
{
    entry->repetition = rules->repetition;
    entry->times++;
    entry->less = rules->presence + rules->frequency * (float)entry->times;
}

void adjust_advance(struct adjust *adjust, uint32_t id)
{
    if (++adjust->made == adjust->rules.min_tokens)
        release_ends(adjust, adjust->entries);
    struct plan_adjust *entry = has_penalties(&adjust->rules) ? entry_of(adjust, id) : NULL;
    if (entry != NULL)
        penalise(&adjust->rules, entry);
}

/* The id's entry in a copy of the entries that has *count by now; a new one is appended. */
static struct plan_adjust *entry_ahead(const struct adjust *adjust, struct plan_adjust *entries, uint32_t *count,
                                       uint32_t id)
{
    const uintptr_t place = (uintptr_t)map_get_u64(&adjust->places, id);
    if (place != 0)
        return &entries[place - 1];
    for (uint32_t i = adjust->count; i < *count; i++) {
        if (entries[i].id == id)
            return &entries[i];
    }
    entries[*count] = (struct plan_adjust){.id = id};
    return &entries[(*count)++];
}

const struct plan_adjust *adjust_entries_ahead(struct adjust *adjust, const uint32_t *ids, uint32_t ids_count,
                                               uint32_t *count)
{
    CHECK(ids_count >= 1 && ids_count <= ADJUST_AHEAD_MAX);
    ARRAY_RESERVE(adjust->ahead[ids_count - 1], adjust->ahead_capacities[ids_count - 1], adjust->count + ids_count);
    struct plan_adjust *entries = adjust->ahead[ids_count - 1];
    *count = adjust->count;
    if (adjust->count > 0)
        memcpy(entries, adjust->entries, adjust->count * sizeof(*entries));
    if (adjust->made + ids_count >= adjust->rules.min_tokens)
        release_ends(adjust, entries);
    for (uint32_t i = 0; i < ids_count && has_penalties(&adjust->rules); i++) {
        if (ids[i] < adjust->vocab)
            penalise(&adjust->rules, entry_ahead(adjust, entries, count, ids[i]));
    }
    return entries;
}

struct adjust *adjust_new(const struct adjust_rules *rules, const struct adjust_stream *stream)
{
    struct adjust *adjust = mem_new(struct adjust);
    adjust->rules = *rules;
    adjust->rules.biases = NULL;
    adjust->rules.repetition = rules->repetition == 0.0f ? 1.0f : rules->repetition;
    adjust->vocab = stream->vocab;
    map_init(&adjust->places, stream->vocab);
    if (rules->min_tokens > 0)
        add_ends(adjust, stream);
    for (uint32_t i = 0; i < rules->biases_count; i++) {
        struct plan_adjust *entry = entry_of(adjust, rules->biases[i].id);
        if (entry != NULL)
            entry->bias += rules->biases[i].bias;
    }
    hold_ends(adjust);
    for (uint32_t i = 0; i < stream->prompt_tokens && adjust->rules.repetition != 1.0f; i++)
        repeat(adjust, stream->ids[i]);
    for (uint32_t i = stream->prompt_tokens; i < stream->ids_count; i++)
        adjust_advance(adjust, stream->ids[i]);
    return adjust;
}

void adjust_free(struct adjust *adjust)
{
    if (adjust == NULL)
        return;
    map_free(&adjust->places);
    mem_free(adjust->entries);
    mem_free(adjust->end_bias);
    for (size_t i = 0; i < ADJUST_AHEAD_MAX; i++)
        mem_free(adjust->ahead[i]);
    mem_free(adjust);
}

const struct plan_adjust *adjust_entries(const struct adjust *adjust, uint32_t *count)
{
    *count = adjust->count;
    return adjust->entries;
}
