/* infill: see infill.h. The formats follow Bavarian et al. 2022, "Efficient Training of Language Models to Fill in the
 * Middle". */
#include "text/chat/infill.h"

#include "base/check.h"

static const struct family {
    const char *prefix, *suffix, *middle;
    bool suffix_first;
    const char *ends[INFILL_ENDS_MAX];
} families[] = {
    /* Qwen, CodeGemma, Granite 4 */
    {"<|fim_prefix|>", "<|fim_suffix|>", "<|fim_middle|>",
     .ends = {"<|endoftext|>", "<|fim_pad|>", "<|file_sep|>", "<|file_separator|>"}},
    /* StarCoder, Granite */
    {"<fim_prefix>", "<fim_suffix>", "<fim_middle>", .ends = {"<|endoftext|>", "<fim_pad>", "<file_sep>"}},
    /* DeepSeek */
    {"<｜fim▁begin｜>", "<｜fim▁hole｜>", "<｜fim▁end｜>", .ends = {"<｜end▁of▁sentence｜>", "<|EOT|>"}},
    /* Code Llama */
    {"▁<PRE>", "▁<SUF>", "▁<MID>", .ends = {"▁<EOT>"}},
    /* GLM */
    {"<|code_prefix|>", "<|code_suffix|>", "<|code_middle|>", .ends = {"<|endoftext|>"}},
    /* Seed-Coder */
    {"<[fim-prefix]>", "<[fim-suffix]>", "<[fim-middle]>", .suffix_first = true},
    /* Codestral */
    {"[PREFIX]", "[SUFFIX]", .suffix_first = true},
};

static int32_t find(const struct tokenizer *tokenizer, const char *piece)
{
    return piece != NULL ? tokenizer_find(tokenizer, piece) : -1;
}

void infill_init(struct infill *infill, const struct tokenizer *tokenizer)
{
    *infill = (struct infill){0};
    for (const struct family *family = families; family < families + COUNT_OF(families); family++) {
        const int32_t prefix = find(tokenizer, family->prefix), suffix = find(tokenizer, family->suffix),
                      middle = find(tokenizer, family->middle);
        if (prefix < 0 || suffix < 0 || (middle < 0 && family->middle != NULL))
            continue;
        *infill = (struct infill){true, family->suffix_first, prefix, suffix, middle, .ends_count = 0};
        for (size_t i = 0; i < INFILL_ENDS_MAX; i++) {
            const int32_t end = find(tokenizer, family->ends[i]);
            if (end >= 0)
                infill->ends[infill->ends_count++] = (uint32_t)end;
        }
        return;
    }
}

/* mark -1: none. */
static bool push(struct ids *out, int32_t mark, const uint32_t *ids, size_t count)
{
    bool fits = mark < 0 || ids_push(out, (uint32_t)mark) == STATUS_OK;
    for (size_t i = 0; i < count && fits; i++)
        fits = ids_push(out, ids[i]) == STATUS_OK;
    return fits;
}

enum status infill_prompt(const struct infill *infill, const struct tokenizer *tokenizer, const struct ids *prefix,
                          const struct ids *suffix, struct ids *out)
{
    CHECK(infill->is_known);
    const uint32_t *start;
    const size_t start_count = tokenizer_around(tokenizer, false, &start);
    const bool fits = push(out, -1, start, start_count) &&
                      (!infill->suffix_first || push(out, infill->suffix, suffix->data, suffix->count)) &&
                      push(out, infill->prefix, prefix->data, prefix->count) &&
                      (infill->suffix_first || push(out, infill->suffix, suffix->data, suffix->count)) &&
                      push(out, infill->middle, NULL, 0);
    return fits ? STATUS_OK : STATUS_LIMIT;
}
