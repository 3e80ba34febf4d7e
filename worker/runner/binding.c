/* worker/runner/binding.c: see binding.h. */
#include "worker/runner/binding.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

enum { TAIL_MAX = 16 << 20 }; /* a vocabulary's tokens are far shorter */

/* A token that would end in the middle of what the grammar allows: it holds the trigger's last `part` bytes (in front,
 * or anywhere when that is all of it), and what stands behind them does not fit. */
struct misfit {
    uint32_t id;
    uint32_t part;
};

enum phase { WAITING, BOUND, FREE };

struct binding {
    enum phase phase;
    struct grammar_state state;
    uint32_t *mask; /* [mask_words] */
    size_t mask_words;
    bool masked;     /* it is the next token's */
    uint32_t *ahead; /* [BINDING_AHEAD_MAX][mask_words]; NULL before the first look ahead */
    const uint32_t *masks_ahead[BINDING_AHEAD_MAX];
    /* While it waits for its trigger. */
    const struct vocab *vocab;
    bool leads;
    uint8_t *trigger;
    size_t trigger_length;
    struct buf tail; /* the last bytes, fewer than the trigger's */
    struct misfit *misfits;
    size_t misfits_count;
};

/* A special token stands for what the file calls it: <|tool_call|> begins calls, although it is no text. */
static struct bytes bytes_of_token(const struct vocab *vocab, uint32_t id)
{
    const struct vocab_token *token = vocab_token(vocab, id);
    if (token == NULL)
        return (struct bytes){0};
    return token->kind == VOCAB_CONTROL ? token->piece : token->bytes;
}

static bool fits(const struct binding *binding, struct bytes rest)
{
    struct grammar_state copy;
    grammar_state_copy(&copy, &binding->state);
    const bool does = grammar_advance_bytes(&copy, rest) == STATUS_OK;
    grammar_state_free(&copy);
    return does;
}

static void add_misfit(struct binding *binding, size_t *capacity, uint32_t id, size_t part)
{
    ARRAY_RESERVE(binding->misfits, *capacity, binding->misfits_count + 1);
    binding->misfits[binding->misfits_count++] = (struct misfit){.id = id, .part = (uint32_t)part};
}

/* All tokens in which the trigger can end before the token does, and behind which nothing could be. */
static void find_misfits(struct binding *binding)
{
    size_t capacity = 0;
    const uint8_t *trigger = binding->trigger;
    const size_t length = binding->trigger_length;
    for (uint32_t id = 0; id < binding->vocab->count; id++) {
        const struct bytes text = bytes_of_token(binding->vocab, id);
        const uint8_t *whole = text.length > length ? memmem(text.data, text.length, trigger, length) : NULL;
        if (whole != NULL) {
            const size_t behind = (size_t)(whole - text.data) + length;
            if (behind < text.length && !fits(binding, bytes_of(text.data + behind, text.length - behind)))
                add_misfit(binding, &capacity, id, length);
        }
        for (size_t part = 1; part < MIN_OF(length, text.length); part++)
            if (memcmp(text.data, trigger + length - part, part) == 0 &&
                !fits(binding, bytes_of(text.data + part, text.length - part)))
                add_misfit(binding, &capacity, id, part);
    }
}

/* Over what was produced before. */
static enum status replay(struct binding *binding, const struct binding_request *request, struct error *error)
{
    for (uint32_t i = request->from; i < request->ids_count; i++)
        if (binding_advance(binding, request->ids[i]) != STATUS_OK)
            return error_set(error, STATUS_INVALID, "the stream's output does not match its grammar: id %u at %u",
                             request->ids[i], i);
    return STATUS_OK;
}

enum status binding_new(struct grammar_maker *maker, const struct model_desc *desc,
                        const struct binding_request *request, struct binding **out, struct error *error)
{
    struct grammar *grammar;
    if (request->trigger.length > BINDING_TRIGGER_MAX || request->from > request->ids_count)
        return error_set(error, STATUS_INVALID, "invalid trigger of %zu bytes from position %u of %u",
                         request->trigger.length, request->from, request->ids_count);
    enum status status = grammar_maker_get(maker, request->kind, request->source, &request->options, &grammar, error);
    if (status != STATUS_OK)
        return status;
    struct binding *binding = mem_new(struct binding);
    grammar_state_init(&binding->state, grammar);
    grammar_unref(grammar);
    binding->mask_words = grammar_maker_mask_words(maker);
    binding->mask = mem_new_array(uint32_t, binding->mask_words);
    binding->vocab = desc->vocab;
    binding->phase = request->trigger.length > 0 ? WAITING : BOUND;
    binding->leads = request->leads;
    binding->trigger_length = request->trigger.length;
    if (binding->phase == WAITING)
        binding->trigger = mem_dup(request->trigger.data, request->trigger.length);
    buf_init(&binding->tail, TAIL_MAX);
    if (binding->phase == WAITING)
        find_misfits(binding);
    status = replay(binding, request, error);
    if (status == STATUS_OK)
        *out = binding;
    else
        binding_free(binding);
    return status;
}

void binding_free(struct binding *binding)
{
    if (binding == NULL)
        return;
    grammar_state_free(&binding->state);
    buf_free(&binding->tail);
    mem_free(binding->misfits);
    mem_free(binding->trigger);
    mem_free(binding->mask);
    mem_free(binding->ahead);
    mem_free(binding);
}

/* Everything but the misfits whose moment this is. NULL: there are none. */
static const uint32_t *mask_while_waiting(struct binding *binding)
{
    bool any = false;
    for (size_t i = 0; i < binding->misfits_count; i++) {
        const struct misfit *misfit = &binding->misfits[i];
        const size_t before = binding->trigger_length - misfit->part; /* bytes of the trigger that must be there */
        if (before > binding->tail.length ||
            (before > 0 && memcmp(binding->tail.data + binding->tail.length - before, binding->trigger, before) != 0))
            continue;
        if (!any)
            memset(binding->mask, 0xff, binding->mask_words * sizeof(*binding->mask));
        any = true;
        binding->mask[misfit->id / 32] &= ~(UINT32_C(1) << misfit->id % 32);
    }
    return any ? binding->mask : NULL;
}

const uint32_t *binding_mask(struct binding *binding)
{
    if (binding->phase != BOUND)
        return binding->phase == WAITING ? mask_while_waiting(binding) : NULL;
    if (!binding->masked)
        CHECK(grammar_mask(&binding->state, binding->mask) > 0); /* ended: nothing is drawn any more */
    binding->masked = true;
    return binding->mask;
}

static bool is_begin_of_trigger(const struct binding *binding, struct bytes text)
{
    return text.length == 0 ||
           (text.length < binding->trigger_length && memcmp(text.data, binding->trigger, text.length) == 0);
}

/* Looks for the trigger's first appearance. What stands behind it in the same token is bound already; it fits, unless
 * the token is a misfit. */
static enum status look_for_trigger(struct binding *binding, uint32_t id)
{
    buf_append_bytes(&binding->tail, bytes_of_token(binding->vocab, id));
    const uint8_t *found = binding->tail.length == 0 ? NULL
                                                     : memmem(binding->tail.data, binding->tail.length,
                                                              binding->trigger, binding->trigger_length);
    if (binding->leads && found != binding->tail.data && !is_begin_of_trigger(binding, buf_bytes(&binding->tail))) {
        binding->phase = FREE;
        return STATUS_OK;
    }
    if (found == NULL) {
        if (!binding->leads && binding->tail.length >= binding->trigger_length)
            buf_consume(&binding->tail, binding->tail.length - (binding->trigger_length - 1));
        return STATUS_OK;
    }
    const size_t behind = (size_t)(found - binding->tail.data) + binding->trigger_length;
    binding->phase = BOUND;
    enum status status =
        grammar_advance_bytes(&binding->state, bytes_of(binding->tail.data + behind, binding->tail.length - behind));
    buf_clear(&binding->tail);
    return status;
}

enum status binding_advance(struct binding *binding, uint32_t id)
{
    binding->masked = false;
    switch (binding->phase) {
    case WAITING:
        return look_for_trigger(binding, id);
    case BOUND:
        return grammar_advance(&binding->state, id);
    case FREE:
        return STATUS_OK;
    }
    UNREACHABLE();
}

/* False: the id may not come, or nothing may follow it. *mask: before it, then after it, in `room`. */
static bool try_id(struct binding *trial, uint32_t id, const uint32_t **mask, uint32_t *room)
{
    if (id / 32 >= trial->mask_words || (*mask != NULL && ((*mask)[id / 32] >> id % 32 & 1) == 0) ||
        binding_advance(trial, id) != STATUS_OK)
        return false;
    trial->mask = room;
    if (trial->phase == BOUND) {
        *mask = room;
        return grammar_mask(&trial->state, room) > 0;
    }
    *mask = binding_mask(trial);
    return true;
}

uint32_t binding_look_ahead(struct binding *binding, const uint32_t *ids, uint32_t count)
{
    CHECK(count <= BINDING_AHEAD_MAX);
    if (binding->ahead == NULL)
        binding->ahead = mem_new_array(uint32_t, BINDING_AHEAD_MAX * binding->mask_words);
    const uint32_t *mask = binding_mask(binding);
    struct binding trial = *binding;
    grammar_state_copy(&trial.state, &binding->state);
    buf_init(&trial.tail, TAIL_MAX);
    buf_append_bytes(&trial.tail, buf_bytes(&binding->tail));
    uint32_t good = 0;
    while (good < count && try_id(&trial, ids[good], &mask, binding->ahead + good * binding->mask_words))
        binding->masks_ahead[good++] = mask;
    grammar_state_free(&trial.state);
    buf_free(&trial.tail);
    return good;
}

const uint32_t *binding_mask_ahead(const struct binding *binding, uint32_t count)
{
    CHECK(count >= 1 && count <= BINDING_AHEAD_MAX);
    return binding->masks_ahead[count - 1];
}

struct grammar_state *binding_state(struct binding *binding)
{
    return binding->phase == BOUND ? &binding->state : NULL;
}
