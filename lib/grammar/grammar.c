/* grammar: one compiled source with its machine and masks behind a lock, and what a stream does with it.
 *
 * The lock spins and yields: it is held for microseconds, by the few threads that make masks. */
#include "grammar/grammar.h"

#include <stdatomic.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "grammar/automaton/builder.h"
#include "grammar/automaton/lock.h"
#include "grammar/automaton/machine.h"
#include "grammar/gbnf.h"
#include "grammar/mask.h"
#include "grammar/vocab.h"

/* Of GRAMMAR_BYTES_MAX, the program takes what it needs, the masks up to a third of the rest (8 of them at least), the
 * machine all else but a reserve: it looks whether it is full between steps only. */
enum { PROGRAM_BYTES_MAX = 6 << 20, RESERVE = 1 << 20, ENDED = MACHINE_DEAD };

struct grammar {
    _Atomic uint32_t references;
    struct lock lock;
    struct grammar_vocab *vocab;
    struct program *program;
    struct machine *machine;
    struct masks masks;
    uint32_t start; /* pinned */
    char *loose;
};

enum status grammar_from_builder(struct grammar_vocab *vocab, struct builder *builder, uint32_t root,
                                 struct grammar **out, struct error *error)
{
    struct program *program;
    enum status status = program_make(builder, root, &vocab->alphabet, vocab->opening_space, &program, error);
    if (status != STATUS_OK)
        return status;
    size_t taken = program->arena.used;
    if (taken > PROGRAM_BYTES_MAX) {
        program_free(program);
        return error_set(error, STATUS_LIMIT, "the grammar's automaton needs %zu KiB, more than %d; make it smaller",
                         taken >> 10, PROGRAM_BYTES_MAX >> 10);
    }
    struct grammar *grammar = mem_new(struct grammar);
    atomic_init(&grammar->references, 1);
    lock_init(&grammar->lock);
    grammar->vocab = grammar_vocab_ref(vocab);
    grammar->program = program;
    grammar->loose = mem_strdup(buf_text(&builder->loose));
    size_t masks_max = masks_bytes_for(vocab, (GRAMMAR_BYTES_MAX - taken) / 3);
    size_t machine_max = GRAMMAR_BYTES_MAX - MIN_OF(taken + masks_max + RESERVE, GRAMMAR_BYTES_MAX - (size_t)RESERVE);
    grammar->machine = machine_new(program, vocab->token_bytes_max, machine_max);
    masks_init(&grammar->masks, vocab, program, grammar->machine, masks_max);
    grammar->start = machine_start(grammar->machine);
    CHECK(grammar->start != MACHINE_DEAD); /* its height says so */
    machine_pin(grammar->machine, grammar->start);
    *out = grammar;
    return STATUS_OK;
}

const char *grammar_loose(const struct grammar *grammar)
{
    return grammar->loose;
}

struct grammar *grammar_ref(struct grammar *grammar)
{
    atomic_fetch_add(&grammar->references, 1);
    return grammar;
}

void grammar_unref(struct grammar *grammar)
{
    if (grammar == NULL || atomic_fetch_sub(&grammar->references, 1) > 1)
        return;
    masks_free(&grammar->masks);
    machine_free(grammar->machine);
    program_free(grammar->program);
    mem_free(grammar->loose);
    grammar_vocab_unref(grammar->vocab);
    mem_free(grammar);
}

size_t grammar_bytes(struct grammar *grammar)
{
    lock_take(&grammar->lock);
    size_t bytes =
        sizeof *grammar + grammar->program->arena.used + machine_bytes(grammar->machine) + masks_bytes(&grammar->masks);
    lock_give(&grammar->lock);
    return bytes;
}

void grammar_state_init(struct grammar_state *state, struct grammar *grammar)
{
    *state = (struct grammar_state){.grammar = grammar_ref(grammar), .at = grammar->start};
    lock_take(&grammar->lock);
    machine_pin(grammar->machine, state->at);
    lock_give(&grammar->lock);
}

void grammar_state_copy(struct grammar_state *to, const struct grammar_state *from)
{
    *to = *from;
    if (from->grammar == NULL)
        return;
    grammar_ref(to->grammar);
    lock_take(&to->grammar->lock);
    if (to->at != ENDED)
        machine_pin(to->grammar->machine, to->at);
    lock_give(&to->grammar->lock);
}

void grammar_state_free(struct grammar_state *state)
{
    if (state->grammar == NULL)
        return;
    lock_take(&state->grammar->lock);
    if (state->at != ENDED)
        machine_unpin(state->grammar->machine, state->at);
    lock_give(&state->grammar->lock);
    grammar_unref(state->grammar);
    *state = (struct grammar_state){0};
}

static uint32_t follow_bytes(struct machine *machine, uint32_t from, struct bytes text)
{
    uint32_t to = from;
    for (size_t i = 0; i < text.length && to != MACHINE_DEAD; i++)
        to = machine_follow(machine, to, text.data[i]);
    return to;
}

/* The state behind `id`, or MACHINE_DEAD; `from` is pinned. A token that the grammar names is that, not its bytes. */
static uint32_t follow(struct grammar *grammar, uint32_t from, uint32_t id)
{
    struct machine *machine = grammar->machine;
    if (machine_is_full(machine))
        masks_collect(&grammar->masks);
    if (machine_at(machine, from)->has_tokens) {
        uint32_t to = machine_step_token(machine, from, id);
        if (to != MACHINE_DEAD)
            return to;
    }
    const struct bytes text = grammar_vocab_text(grammar->vocab, id);
    return text.length == 0 ? MACHINE_DEAD : follow_bytes(machine, from, text);
}

static bool ends_by(const struct grammar_state *state, uint32_t id)
{
    return grammar_vocab_is_eos(state->grammar->vocab, id) && machine_at(state->grammar->machine, state->at)->accepts;
}

static enum status move(struct grammar_state *state, uint32_t to)
{
    struct machine *machine = state->grammar->machine;
    if (to == MACHINE_DEAD)
        return STATUS_INVALID;
    to = machine_prune(machine, to);
    machine_pin(machine, to);
    machine_unpin(machine, state->at);
    state->at = to;
    return STATUS_OK;
}

enum status grammar_advance_bytes(struct grammar_state *state, struct bytes bytes)
{
    struct grammar *grammar = state->grammar;
    if (state->at == ENDED)
        return bytes.length == 0 ? STATUS_OK : STATUS_INVALID;
    lock_take(&grammar->lock);
    if (machine_is_full(grammar->machine))
        masks_collect(&grammar->masks);
    enum status status = move(state, follow_bytes(grammar->machine, state->at, bytes));
    lock_give(&grammar->lock);
    return status;
}

enum status grammar_advance(struct grammar_state *state, uint32_t id)
{
    struct grammar *grammar = state->grammar;
    if (state->at == ENDED)
        return STATUS_INVALID;
    lock_take(&grammar->lock);
    enum status status = STATUS_OK;
    if (ends_by(state, id)) {
        machine_unpin(grammar->machine, state->at);
        state->at = ENDED;
    } else {
        status = move(state, follow(grammar, state->at, id));
    }
    lock_give(&grammar->lock);
    return status;
}

bool grammar_allows(struct grammar_state *state, uint32_t id)
{
    if (state->at == ENDED)
        return false;
    lock_take(&state->grammar->lock);
    bool allows = ends_by(state, id) || follow(state->grammar, state->at, id) != MACHINE_DEAD;
    lock_give(&state->grammar->lock);
    return allows;
}

size_t grammar_mask(struct grammar_state *state, uint32_t *bits)
{
    struct grammar *grammar = state->grammar;
    if (state->at == ENDED) {
        memset(bits, 0, grammar->vocab->words * sizeof *bits);
        return 0;
    }
    lock_take(&grammar->lock);
    size_t allowed = masks_of(&grammar->masks, state->at, bits);
    lock_give(&grammar->lock);
    return allowed;
}

bool grammar_accepting(struct grammar_state *state)
{
    if (state->at == ENDED)
        return true;
    lock_take(&state->grammar->lock);
    bool accepts = machine_at(state->grammar->machine, state->at)->accepts;
    lock_give(&state->grammar->lock);
    return accepts;
}

bool grammar_finished(struct grammar_state *state)
{
    if (state->at == ENDED)
        return true;
    lock_take(&state->grammar->lock);
    const struct machine_state *at = machine_at(state->grammar->machine, state->at);
    bool finished = at->accepts && at->items_count == 0;
    lock_give(&state->grammar->lock);
    return finished;
}

enum status grammar_write_rest(struct grammar_state *state, const char *token_open, const char *token_close,
                               struct buf *out)
{
    struct grammar *grammar = state->grammar;
    CHECK(state->at != ENDED);
    lock_take(&grammar->lock);
    const enum status status = gbnf_write(machine_stacks(grammar->machine), machine_at(grammar->machine, state->at),
                                          token_open, token_close, out);
    lock_give(&grammar->lock);
    return status;
}
