/* ends: see ends.h. */
#include "model/ends.h"

#include <string.h>

#include "base/check.h"
#include "model/owner.h"

static const char *const names[] = {
    "<|im_end|>",
    "<|eot_id|>",
    "<|eom_id|>",
    "<end_of_turn>",
    "<turn|>",
    "<|end|>",
    "<|return|>",
    "<|call|>",
    "<|calls|>",
    "<|flush|>",
    "<|tool_response>",
    "<|endoftext|>",
    "<|end_of_text|>",
    "<end_of_utterance>",
    "<\uff5cend\u2581of\u2581sentence\uff5c>",
    "<eos>",
    "</s>",
    "<EOT>",
    "_<EOT>",
    "[EOT]",
    "[EOS]",
    "[e~[",
};
enum { NAMES = COUNT_OF(names) };

/* What ends no turn beside others: gpt-oss and Solar Open close each message of an answer with <|end|>. Since these names
 * mean different things to different families, a folder that lists several ends decides about them itself. */
static const struct {
    const char *name, *beside[2];
} exceptions[] = {
    {"<|end|>", {"<|return|>", "<|call|>"}},
    {"<|end|>", {"<|flush|>", "<|calls|>"}},
    {"</s>", {"<|tool_response>", "<|tool_response>"}},
};

/* HTML has </s>, too: Qwen learned it as a word, Gemma has it among its tags. */
static bool is_tag(const struct vocab_token *token)
{
    return token->kind != VOCAB_CONTROL && bytes_equal(token->piece, BYTES_LITERAL("</s>"));
}

static size_t find_name(struct bytes piece)
{
    size_t i = 0;
    while (i < NAMES && !bytes_equal(piece, bytes_of_text(names[i])))
        i++;
    return i;
}

bool ends_is_named(struct bytes piece)
{
    return find_name(piece) < NAMES;
}

static bool is_left_out(const struct model_desc *desc, size_t id)
{
    for (size_t i = 0; i < desc->eos_count; i++) {
        if (desc->eos_ids[i] == id)
            return false;
    }
    return desc->lists_ends;
}

static bool ends_a_turn(const bool found[NAMES + 1], size_t name, bool is_unlisted)
{
    for (size_t i = 0; i < COUNT_OF(exceptions); i++) {
        const bool has_others = found[find_name(bytes_of_text(exceptions[i].beside[0]))] &&
                                found[find_name(bytes_of_text(exceptions[i].beside[1]))];
        if (strcmp(names[name], exceptions[i].name) == 0 && (has_others || is_unlisted))
            return false;
    }
    return found[name];
}

static enum status add(struct model_desc *desc, size_t id, struct error *error)
{
    desc->vocab->tokens[id].kind = VOCAB_CONTROL;
    desc->vocab->tokens[id].bytes = bytes_of(NULL, 0);
    return desc_add_eos(desc, id, error);
}

enum status ends_add_named(struct model_desc *desc, struct error *error)
{
    bool found[NAMES + 1] = {0};
    size_t id_of[NAMES + 1] = {0};
    for (size_t id = 0; desc->vocab != NULL && id < desc->vocab->count; id++) {
        const struct vocab_token *token = &desc->vocab->tokens[id];
        struct bytes piece = token->piece;
        if (piece.length == 0 || memchr("<[_", piece.data[0], 3) == NULL || is_tag(token))
            continue;
        size_t i = find_name(piece);
        found[i] = true; /* [NAMES]: of no such name */
        id_of[i] = id;
    }
    enum status status = STATUS_OK;
    for (size_t i = 0; i < NAMES && status == STATUS_OK; i++) {
        if (ends_a_turn(found, i, is_left_out(desc, id_of[i])))
            status = add(desc, id_of[i], error);
    }
    return status;
}

enum status ends_lead(struct model_desc *desc, struct bytes piece, struct error *error)
{
    size_t id = desc->vocab == NULL || piece.length == 0 ? 0 : desc->vocab->count;
    while (id > 0 && !bytes_equal(desc->vocab->tokens[id - 1].piece, piece))
        id--;
    if (id-- == 0)
        return STATUS_OK;
    enum status status = desc_add_eos(desc, id, error);
    for (size_t i = 1; i < desc->eos_count && status == STATUS_OK; i++) {
        if (desc->eos_ids[i] != id)
            continue;
        memmove(desc->eos_ids + 1, desc->eos_ids, i * sizeof *desc->eos_ids);
        desc->eos_ids[0] = (uint32_t)id;
    }
    return status;
}
