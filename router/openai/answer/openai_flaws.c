/* openai_flaws: see openai_flaws.h. */
#include "router/openai/answer/openai_flaws.h"

#include <string.h>

#include "base/check.h"
#include "sched/release/sequential_test.h"
#include "text/chat/repetition.h"

enum { KEPT_BYTES = 4096 /* of a longer part: all that the search for loops reads */ };

void flaws_free(struct flaws *flaws)
{
    buf_free(&flaws->text);
}

static void find(struct flaws *flaws, enum quality_signal signal, bool is_there)
{
    flaws->found |= (unsigned)is_there << signal;
}

static bool wants_json(const struct openai_request *asked)
{
    return asked->format.kind == PROTO_GRAMMAR_JSON_OBJECT || asked->format.kind == PROTO_GRAMMAR_JSON_SCHEMA;
}

static bool is_blank(struct bytes text)
{
    size_t i = 0;
    while (i < text.length && text.data[i] <= ' ') {
        i++;
    }
    return i == text.length;
}

static bool is_json(struct bytes text, bool only_objects)
{
    struct json *root = NULL;
    struct error why;
    const bool is = json_parse(text, &root, &why) == STATUS_OK && (!only_objects || json_kind(root) == JSON_OBJECT);
    json_free(root);
    return is;
}

/* The latest part is complete. */
static void end_part(struct flaws *flaws, const struct parts *parts)
{
    const struct bytes text = buf_bytes(&flaws->text), trigger = toolcall_trigger(parts->toolcall.options.format);
    find(flaws, SIGNAL_LOOP, repetition_keep(text) < text.length);
    if (flaws->kind == PART_ARGUMENTS) {
        find(flaws, SIGNAL_INVALID_CALL, !flaws->is_cut && !is_json(text, true));
    } else if (flaws->kind == PART_CONTENT && text.length > 0 && trigger.length > 0) {
        find(flaws, SIGNAL_INVALID_CALL, memmem(text.data, text.length, trigger.data, trigger.length) != NULL);
    }
}

static void append(struct flaws *flaws, struct bytes piece, size_t bytes_max)
{
    struct buf *text = &flaws->text;
    if (text->length + piece.length > bytes_max) {
        const size_t taken = MIN_OF(piece.length, (size_t)KEPT_BYTES);
        buf_consume(text, text->length - MIN_OF(text->length, KEPT_BYTES - taken));
        piece = bytes_of(piece.data + piece.length - taken, taken);
        flaws->is_cut = true;
    }
    buf_append_bytes(text, piece);
}

void flaws_read(struct flaws *flaws, const struct openai_request *asked, const struct parts *parts)
{
    if (flaws->text.max == 0) {
        buf_init(&flaws->text, (size_t)2 * FLAWS_BYTES_MAX);
    }
    for (size_t i = 0; i < parts->count && !asked->echo; i++) {
        const struct part *part = &parts->list[i];
        const struct bytes piece = parts_bytes(parts, part);
        if (part->kind != flaws->kind) {
            end_part(flaws, parts);
            buf_clear(&flaws->text);
            flaws->kind = part->kind;
            flaws->is_cut = false;
        }
        if (part->kind == PART_CALL) {
            flaws->has_call = true;
            find(flaws, SIGNAL_INVALID_CALL, !toolcall_is_known(&parts->toolcall, piece));
        } else {
            const bool is_parsed = part->kind == PART_ARGUMENTS || wants_json(asked);
            flaws->has_text = flaws->has_text || (part->kind == PART_CONTENT && !is_blank(piece));
            append(flaws, piece, is_parsed ? FLAWS_BYTES_MAX : 2 * KEPT_BYTES);
        }
    }
}

void flaws_finish(struct flaws *flaws, const struct openai_request *asked, const struct parts *parts,
                  const char *finish)
{
    if (asked->only_scores || asked->echo || asked->sampling.ignore_eos || asked->passed.relayed_as.length > 0) {
        flaws->found = 0;
        return;
    }
    flaws->is_cut = flaws->is_cut || finish == NULL;
    end_part(flaws, parts);
    if (finish == NULL) {
        return;
    }
    const bool was_cut = strcmp(finish, "length") == 0;
    find(flaws, SIGNAL_LENGTH, was_cut);
    if (!flaws->has_call) {
        const bool is_content = flaws->kind == PART_CONTENT;
        find(flaws, SIGNAL_EMPTY, !was_cut && !flaws->has_text);
        find(flaws, SIGNAL_INVALID_CALL, asked->tools.choice >= OPENAI_CHOOSE_REQUIRED);
        find(flaws, SIGNAL_INVALID_JSON,
             wants_json(asked) && !(is_content && (flaws->is_cut || is_json(buf_bytes(&flaws->text), false))));
    }
}
