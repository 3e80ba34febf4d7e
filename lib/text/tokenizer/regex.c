/* regex: compilation and matching; text/tokenizer/regex_translate has what the two dialects differ in. */
#include "text/tokenizer/regex.h"

#include <stdbool.h>
#include <string.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "text/tokenizer/pretok_fast.h"
#include "text/tokenizer/regex_translate.h"

enum { PATTERN_MAX = 64 << 10, JIT_STACK_FIRST = 32 << 10, JIT_STACK_MAX = 8 << 20, MATCH_STEPS_MAX = 10000000 };

struct regex {
    pcre2_code *code;
    bool jit;
    bool is_known; /* `known` finds what the code would, faster */
    struct pretok_fast known;
};

struct regex_scratch {
    pcre2_match_data *match;
    pcre2_match_context *context;
    pcre2_jit_stack *stack;
};

/* `source` is what PCRE2 gets; `pattern` is what errors name. */
static enum status compile_source(struct bytes source, struct bytes pattern, uint32_t flags, struct regex **out,
                                  struct error *error)
{
    int code = 0;
    PCRE2_SIZE where = 0;
    pcre2_code *compiled = pcre2_compile(source.length == 0 ? (PCRE2_SPTR) "" : source.data, source.length,
                                         PCRE2_UTF | PCRE2_UCP | PCRE2_NEVER_BACKSLASH_C | flags, &code, &where, NULL);
    if (compiled == NULL) {
        char why[160];
        pcre2_get_error_message(code, (PCRE2_UCHAR *)why, sizeof why);
        return error_set(error, STATUS_INVALID, "the regex \"%.*s\" does not compile: %s",
                         (int)MIN_OF(pattern.length, (size_t)200), (const char *)pattern.data, why);
    }
    *out = mem_new(struct regex);
    (*out)->code = compiled;
    return STATUS_OK;
}

static enum status compile(struct bytes pattern, struct regex **out, struct error *error)
{
    if (pattern.length > PATTERN_MAX)
        return error_set(error, STATUS_LIMIT, "a regex of %zu bytes is longer than %d", pattern.length, PATTERN_MAX);
    struct buf translated;
    buf_init(&translated, PATTERN_MAX * 64);
    enum status status = regex_translate(pattern, &translated, error);
    if (status == STATUS_OK)
        status = compile_source(buf_bytes(&translated), pattern, PCRE2_MULTILINE, out, error);
    buf_free(&translated);
    if (status == STATUS_OK)
        (*out)->jit = pcre2_jit_compile((*out)->code, PCRE2_JIT_COMPLETE) == 0;
    return status;
}

enum status regex_compile_pcre(struct bytes pattern, struct regex **out, struct error *error)
{
    return compile_source(pattern, pattern, 0, out, error);
}

enum status regex_compile(struct bytes pattern, struct regex **out, struct error *error)
{
    struct pretok_fast known;
    if (!pretok_fast_known(pattern, &known))
        return compile(pattern, out, error);
    enum status status = pretok_fast_prepare(&known, error);
    if (status != STATUS_OK)
        return status;
    struct regex *regex = mem_new(struct regex);
    regex->is_known = true;
    regex->known = known;
    *out = regex;
    return STATUS_OK;
}

enum status regex_compile_plain(struct bytes pattern, struct regex **out, struct error *error)
{
    return compile(pattern, out, error);
}

void regex_free(struct regex *regex)
{
    if (regex == NULL)
        return;
    pcre2_code_free(regex->code);
    mem_free(regex);
}

const struct pretok_fast *regex_scanner(const struct regex *regex)
{
    return regex->is_known ? &regex->known : NULL;
}

struct regex_scratch *regex_scratch_new(void)
{
    struct regex_scratch *scratch = mem_new(struct regex_scratch);
    scratch->match = pcre2_match_data_create(1, NULL); /* one pair: the whole match */
    scratch->context = pcre2_match_context_create(NULL);
    scratch->stack = pcre2_jit_stack_create(JIT_STACK_FIRST, JIT_STACK_MAX, NULL);
    CHECK(scratch->match != NULL && scratch->context != NULL && scratch->stack != NULL);
    pcre2_jit_stack_assign(scratch->context, NULL, scratch->stack);
    pcre2_set_match_limit(scratch->context, MATCH_STEPS_MAX);
    return scratch;
}

void regex_scratch_free(struct regex_scratch *scratch)
{
    if (scratch == NULL)
        return;
    pcre2_jit_stack_free(scratch->stack);
    pcre2_match_context_free(scratch->context);
    pcre2_match_data_free(scratch->match);
    mem_free(scratch);
}

enum status regex_find(const struct regex *regex, struct regex_scratch *scratch, struct bytes text, size_t from,
                       size_t *begin, size_t *end, struct error *error)
{
    if (regex->is_known)
        return pretok_fast_find(&regex->known, text, from, begin, end) ? STATUS_OK : STATUS_NOT_FOUND;
    PCRE2_SPTR subject = text.length == 0 ? (PCRE2_SPTR) "" : text.data;
    int found = regex->jit ? pcre2_jit_match(regex->code, subject, text.length, from, PCRE2_NO_UTF_CHECK,
                                             scratch->match, scratch->context)
                           : pcre2_match(regex->code, subject, text.length, from, PCRE2_NO_UTF_CHECK, scratch->match,
                                         scratch->context);
    if (found == PCRE2_ERROR_NOMATCH)
        return STATUS_NOT_FOUND;
    if (found < 0)
        return error_set(error, STATUS_LIMIT, "the text needs more than the tokenizer's regex may use (PCRE2 %d)",
                         found);
    const PCRE2_SIZE *pair = pcre2_get_ovector_pointer(scratch->match);
    *begin = pair[0];
    *end = pair[1];
    return STATUS_OK;
}

enum status regex_search(const struct regex *regex, struct bytes text)
{
    struct regex_scratch *scratch = regex_scratch_new();
    size_t begin = 0, end = 0;
    pcre2_set_heap_limit(scratch->context, JIT_STACK_MAX >> 10);
    const enum status status = regex_find(regex, scratch, text, 0, &begin, &end, NULL);
    regex_scratch_free(scratch);
    return status;
}
