/* grammar/gbnf.c: see gbnf.h. Rules are written as they are first referred to, so only what can be reached appears. */
#include "grammar/gbnf.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"
#include "grammar/automaton/stacks.h"

enum {
    SPANS_MAX = 1 << 16,
    UNBOUNDED = GBNF_REPEAT_MAX + 1,
    /* Splits that are written into the rule of the first one. Two turn the body of a JSON string into [class]*, which
     * servers compile many times faster than a cycle of rules. */
    SPLITS_INLINED = 2
};

/* Code points, or their leading bits, that lead to a place. */
struct span {
    uint32_t first, last, to;
};

struct name {
    uint32_t number;  /* of a place, or of a stack */
    uint16_t letter;  /* 'p', 's' or 'l'; 0: no rule */
    uint8_t min, max; /* 'l': iterations that are left */
};

struct writer {
    const struct program *program;
    const char *token_open, *token_close;
    struct buf *out;
    struct map named;
    struct name *names; /* in the order in which they were first referred to */
    size_t names_capacity;
    enum status status;
    /* Of the rule that is being written: */
    struct span *spans;
    size_t spans_count, spans_capacity;
    size_t alternatives;
    struct name next; /* follows each alternative of a loop's body */
};

static bool is_live(const struct writer *writer, uint32_t place)
{
    return writer->program->places[place].height != PROGRAM_UNREACHABLE;
}

static void write_name(struct buf *out, struct name name)
{
    buf_printf(out, "%c%" PRIu32, name.letter, name.number);
    if (name.letter == 'l') {
        buf_printf(out, "-%u-%u", name.min, name.max);
    }
}

static void refer(struct writer *writer, struct name name)
{
    const struct bytes key = bytes_of(&name, sizeof(name));
    if (name.letter == 0) {
        return;
    }
    buf_append_u8(writer->out, ' ');
    write_name(writer->out, name);
    if (map_get(&writer->named, key) != NULL) {
        return;
    }
    ARRAY_RESERVE(writer->names, writer->names_capacity, writer->named.count + 1);
    writer->names[writer->named.count] = name;
    CHECK(map_put(&writer->named, key, writer) == STATUS_OK);
}

static struct name place_name(const struct writer *writer, uint32_t place)
{
    return (struct name){.number = place, .letter = writer->program->places[place].kind != PLACE_END ? 'p' : 0};
}

static void refer_to_place(struct writer *writer, uint32_t place)
{
    refer(writer, place_name(writer, place));
}

static void refer_to_stack(struct writer *writer, uint32_t stack)
{
    refer(writer, (struct name){.number = stack, .letter = stack != 0 ? 's' : 0});
}

/* So many iterations of a loop, and what follows it. */
static struct name loop_name(const struct writer *writer, uint32_t place, uint32_t min, uint32_t max)
{
    const struct place *loop = &writer->program->places[place];
    if (max == 0 || !is_live(writer, loop->at)) {
        return place_name(writer, loop->to);
    }
    return (struct name){place, 'l', (uint8_t)MIN_OF(min, (uint32_t)GBNF_REPEAT_MAX),
                         (uint8_t)MIN_OF(max, (uint32_t)UNBOUNDED)};
}

static void refer_to_loop(struct writer *writer, uint32_t place, uint32_t done)
{
    const struct loop *loop = &writer->program->loops[writer->program->places[place].count];
    refer(writer, loop_name(writer, place, loop->min - MIN_OF(done, loop->min), loop->max - done));
}

static void begin_alternative(struct writer *writer)
{
    buf_append_text(writer->out, writer->alternatives++ > 0 ? " |" : "");
}

/* An alternative that has nothing since `from` is the empty text. */
static void end_alternative(struct writer *writer, size_t from)
{
    buf_append_text(writer->out, writer->out->length == from ? " \"\"" : "");
}

static void write_character(struct buf *out, uint32_t code)
{
    if (code >= ' ' && code <= '~' && strchr("\"\\[]^-", (int)code) == NULL) {
        buf_append_u8(out, (uint8_t)code);
    } else {
        buf_printf(out, code > 0xffff ? "\\U%08" PRIx32 : "\\u%04" PRIx32, MAX_OF(code, 1U));
    }
}

/* ---- bytes to characters ---- */

static void gather(struct writer *writer, struct span from, unsigned left);

static void add_span(struct writer *writer, struct span span)
{
    if (writer->spans_count == SPANS_MAX) {
        writer->status = STATUS_LIMIT;
        return;
    }
    ARRAY_RESERVE(writer->spans, writer->spans_capacity, writer->spans_count + 1);
    writer->spans[writer->spans_count++] = span;
}

/* `span` has the bits that were read of a character, and `left` bytes are to come. */
static void go_on(struct writer *writer, struct span span, unsigned left)
{
    if (!is_live(writer, span.to) || writer->status != STATUS_OK) {
        return;
    }
    if (left == 0) {
        add_span(writer, span);
    } else {
        gather(writer, span, left);
    }
}

/* An edge has bytes for `from`: the first of a character if `left` is 0, else the next of those that are left. */
static void take_edge(struct writer *writer, struct span from, unsigned left, struct span edge)
{
    static const struct {
        uint32_t first, last, bits;
    } leads[] = {{0, 0x7f, 0x7f}, {0xc2, 0xdf, 0x1f}, {0xe0, 0xef, 0x0f}, {0xf0, 0xf4, 0x07}};
    for (unsigned more = 0; left == 0 && more < COUNT_OF(leads); more++) {
        const uint32_t first = MAX_OF(edge.first, leads[more].first);
        const uint32_t last = MIN_OF(edge.last, leads[more].last);
        if (first <= last) {
            go_on(writer, (struct span){first & leads[more].bits, last & leads[more].bits, edge.to}, more);
        }
    }
    if (left == 0 || edge.last < 0x80 || edge.first > 0xbf) {
        return;
    }
    const uint32_t low = MAX_OF(edge.first, 0x80U) & 0x3f;
    const uint32_t high = MIN_OF(edge.last, 0xbfU) & 0x3f;
    if (low == 0 && high == 0x3f) {
        go_on(writer, (struct span){from.first << 6, from.last << 6 | high, edge.to}, left - 1);
        return;
    }
    for (uint32_t bits = from.first; bits <= from.last; bits++) {
        go_on(writer, (struct span){bits << 6 | low, bits << 6 | high, edge.to}, left - 1);
    }
}

/* Adds the spans of the characters that the place from.to reads, or reads the rest of. */
static void gather(struct writer *writer, struct span from, unsigned left)
{
    const struct program *program = writer->program;
    const struct place *place = &program->places[from.to];
    if (place->kind == PLACE_BYTE) {
        take_edge(writer, from, left, (struct span){place->at, place->at, place->to});
    }
    for (uint32_t i = 0; place->kind == PLACE_EDGES && i < place->count; i++) {
        const struct automaton_edge *edge = &program->edges[place->at + i];
        take_edge(writer, from, left, (struct span){edge->low, edge->high, edge->to});
    }
    for (uint32_t byte = 0; place->kind == PLACE_SET && byte <= UINT8_MAX; byte++) {
        const uint32_t first = byte;
        while (byte <= UINT8_MAX && byte_set_has(&program->sets[place->at], byte)) {
            byte++;
        }
        if (byte > first) {
            take_edge(writer, from, left, (struct span){first, byte - 1, place->to});
        }
    }
    for (uint32_t i = 0; place->kind == PLACE_SPLIT && i < place->count; i++) {
        go_on(writer, (struct span){from.first, from.last, program->targets[place->at + i]}, left);
    }
}

static int by_place_and_code(const void *one, const void *other)
{
    const struct span *a = one;
    const struct span *b = other;
    if (a->to != b->to) {
        return a->to < b->to ? -1 : 1;
    }
    return (a->first > b->first) - (a->first < b->first);
}

/* Writes the sorted spans from `at` on that lead to the same place as one class. Returns where the next class begins. */
static size_t write_class(struct writer *writer, size_t at)
{
    const struct span *spans = writer->spans;
    const uint32_t to = spans[at].to;
    buf_append_text(writer->out, " [");
    while (at < writer->spans_count && spans[at].to == to) {
        struct span joined = spans[at++];
        for (; at < writer->spans_count && spans[at].to == to && spans[at].first <= joined.last + 1; at++) {
            joined.last = MAX_OF(joined.last, spans[at].last);
        }
        write_character(writer->out, joined.first);
        if (joined.last > joined.first) {
            buf_append_u8(writer->out, '-');
            write_character(writer->out, joined.last);
        }
    }
    buf_append_u8(writer->out, ']');
    return at;
}

/* ---- rules ---- */

/* A run of single ASCII bytes is written as a literal. */
static bool is_literal(const struct place *place)
{
    return place->kind == PLACE_BYTE && place->at < 0x80;
}

static bool is_class(const struct place *place)
{
    return place->kind == PLACE_EDGES || place->kind == PLACE_SET || (place->kind == PLACE_BYTE && !is_literal(place));
}

static void write_sequence(struct writer *writer, uint32_t number)
{
    const struct place *places = writer->program->places;
    const struct place *place = &places[number];
    if (is_literal(place)) {
        buf_append_text(writer->out, " \"");
        for (; is_literal(&places[number]) && !writer->out->overflow; number = places[number].to) {
            write_character(writer->out, places[number].at);
        }
        buf_append_u8(writer->out, '"');
        refer_to_place(writer, number);
    } else if (place->kind == PLACE_TOKEN) {
        buf_printf(writer->out, " %s%" PRIu32 "%s", writer->token_open, place->at, writer->token_close);
        refer_to_place(writer, place->to);
    } else if (place->kind == PLACE_CALL) {
        refer_to_place(writer, place->at);
        refer_to_place(writer, place->to);
    } else if (place->kind == PLACE_LOOP) {
        refer_to_loop(writer, number, 0);
    } else {
        refer_to_place(writer, number);
    }
}

/* Goes over the alternatives of a place: gathers the spans of its classes, or else writes all the others. */
static void visit(struct writer *writer, uint32_t number, unsigned splits, bool gathers)
{
    const struct place *place = &writer->program->places[number];
    if (!is_live(writer, number)) {
        return;
    }
    if (place->kind == PLACE_SPLIT && splits > 0) {
        for (uint32_t i = 0; i < place->count; i++) {
            visit(writer, writer->program->targets[place->at + i], splits - 1, gathers);
        }
    } else if (gathers && is_class(place)) {
        gather(writer, (struct span){.to = number}, 0);
    } else if (!gathers && !is_class(place)) {
        begin_alternative(writer);
        const size_t from = writer->out->length;
        write_sequence(writer, number);
        refer(writer, writer->next);
        end_alternative(writer, from);
    }
}

/* Whether the rule begins again after a character that leads to this place. */
static bool leads_back(const struct writer *writer, struct name rule, uint32_t to)
{
    if (rule.letter == 'p') {
        return to == rule.number;
    }
    return writer->program->places[to].kind == PLACE_END && rule.min == 0 && rule.max == UNBOUNDED;
}

/* The rule of a place, or that of a loop: its body with the next iteration after each alternative, or what follows. */
static void write_choice(struct writer *writer, struct name rule)
{
    const struct place *place = &writer->program->places[rule.number];
    const bool is_loop = rule.letter == 'l';
    const uint32_t start = is_loop ? place->at : rule.number;
    writer->next = (struct name){0};
    if (is_loop) {
        writer->next = loop_name(writer, rule.number, rule.min - (rule.min > 0), rule.max - (rule.max != UNBOUNDED));
    }
    writer->spans_count = 0;
    visit(writer, start, SPLITS_INLINED, true);
    if (writer->spans_count > 0) {
        qsort(writer->spans, writer->spans_count, sizeof(*writer->spans), by_place_and_code);
    }
    size_t own = 0;
    while (own < writer->spans_count && !leads_back(writer, rule, writer->spans[own].to)) {
        own++;
    }
    const bool has_star = own < writer->spans_count;
    const size_t after_own = has_star ? write_class(writer, own) : own;
    buf_append_text(writer->out, has_star ? "* (" : "");
    for (size_t at = own == 0 ? after_own : 0; at < writer->spans_count; at = at == own ? after_own : at) {
        const uint32_t to = writer->spans[at].to;
        begin_alternative(writer);
        at = write_class(writer, at);
        refer_to_place(writer, to);
        refer(writer, writer->next);
    }
    visit(writer, start, SPLITS_INLINED, false);
    if (is_loop && rule.min == 0) {
        begin_alternative(writer);
        const size_t from = writer->out->length;
        refer_to_place(writer, place->to);
        end_alternative(writer, from);
    }
    buf_append_text(writer->out, has_star ? " )" : "");
    if (writer->alternatives == 0 && writer->status == STATUS_OK) {
        writer->status = STATUS_AGAIN; /* no character begins here */
    }
}

static void write_stack(struct writer *writer, const struct stack *stack)
{
    for (uint32_t i = 0; i < stack->count; i++) {
        const struct frame *frame = &stack->frames[i];
        begin_alternative(writer);
        const size_t from = writer->out->length;
        if (frame->to != STACK_BOTTOM) {
            if (frame->count > 0) {
                refer_to_loop(writer, frame->to, frame->count);
            } else {
                refer_to_place(writer, frame->to);
            }
            refer_to_stack(writer, frame->below);
        }
        end_alternative(writer, from);
    }
}

static void write_root(struct writer *writer, const struct machine_state *state)
{
    buf_append_text(writer->out, "root ::=");
    for (uint32_t i = 0; i < state->items_count; i++) {
        begin_alternative(writer);
        refer_to_place(writer, state->items[i].place);
        refer_to_stack(writer, state->items[i].stack);
    }
    if (state->accepts) {
        begin_alternative(writer);
        end_alternative(writer, writer->out->length);
    }
    buf_append_u8(writer->out, '\n');
}

enum status gbnf_write(const struct stacks *stacks, const struct machine_state *state, const char *token_open,
                       const char *token_close, struct buf *out)
{
    struct writer writer = {
        .program = stacks->program, .token_open = token_open, .token_close = token_close, .out = out};
    map_init(&writer.named, SIZE_MAX); /* `out` is full long before */
    write_root(&writer, state);
    for (size_t i = 0; i < writer.named.count && !out->overflow && writer.status == STATUS_OK; i++) {
        const struct name rule = writer.names[i];
        writer.alternatives = 0;
        write_name(out, rule);
        buf_append_text(out, " ::=");
        if (rule.letter == 's') {
            write_stack(&writer, stacks->all[rule.number]);
        } else {
            write_choice(&writer, rule);
        }
        buf_append_u8(out, '\n');
    }
    map_free(&writer.named);
    mem_free(writer.names);
    mem_free(writer.spans);
    return out->overflow ? STATUS_LIMIT : writer.status;
}
