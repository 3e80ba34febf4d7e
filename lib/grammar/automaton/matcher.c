/* grammar/automaton/matcher: texts tried against regular nodes. A schema tries thousands of keys and values against a few
 * patterns, so the automata of the last few nodes stay in the builder, with the transitions that were taken. */
#include "base/check.h"
#include "base/mem.h"
#include "grammar/automaton/dense.h"
#include "grammar/automaton/machine.h"

enum { MATCHER_BYTES_MAX = 256 << 10 };

struct matcher {
    uint32_t node;
    struct program *program;
    struct machine *machine;
    uint32_t start; /* pinned */
};

static void matcher_free(struct matcher *matcher)
{
    if (matcher == NULL)
        return;
    machine_free(matcher->machine);
    program_free(matcher->program);
    mem_free(matcher);
}

void matchers_free(struct builder *builder)
{
    for (unsigned i = 0; i < BUILDER_MATCHERS; i++)
        matcher_free(builder->matchers[i]);
}

/* NULL when the builder has failed. */
static struct matcher *matcher_of(struct builder *builder, uint32_t node)
{
    for (unsigned i = 0; i < BUILDER_MATCHERS; i++)
        if (builder->matchers[i] != NULL && builder->matchers[i]->node == node)
            return builder->matchers[i];
    struct program *program = dense_program(builder, node);
    if (program == NULL)
        return NULL;
    struct matcher *matcher = mem_new(struct matcher);
    *matcher = (struct matcher){.node = node, .program = program};
    matcher->machine = machine_new(program, UINT32_MAX / 2, MATCHER_BYTES_MAX);
    matcher->start = machine_start(matcher->machine);
    if (matcher->start != MACHINE_DEAD)
        machine_pin(matcher->machine, matcher->start);
    struct matcher **place = &builder->matchers[builder->matchers_hand++ % BUILDER_MATCHERS];
    matcher_free(*place);
    return *place = matcher;
}

bool builder_matches(struct builder *builder, uint32_t node, struct bytes text)
{
    struct matcher *matcher = builder_failed(builder) ? NULL : matcher_of(builder, node);
    if (matcher == NULL)
        return false;
    struct machine *machine = matcher->machine;
    if (machine_is_full(machine))
        machine_collect(machine);
    uint32_t state = matcher->start;
    for (size_t i = 0; i < text.length && state != MACHINE_DEAD; i++) {
        uint64_t steps = machine_steps(machine);
        state = machine_follow(machine, state, text.data[i]);
        if (!dense_spend(builder, 0, machine_steps(machine) - steps))
            return false;
    }
    return state != MACHINE_DEAD && machine_at(machine, state)->accepts;
}
