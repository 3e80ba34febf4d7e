/* tokenizer_steps: a tokenizer.json's rules one by one, for tokenizers that are none of the two common families.
 *
 * One reader per type, found by name in a table; a type that is in no table is refused by its name. */
#include <string.h>

#include "base/check.h"
#include "model/owner.h"
#include "model/vocabulary/pretokenizers.h"
#include "model/vocabulary/tokenizer_json.h"

enum { STEPS_MAX = 64, DEPTH_MAX = 8 };

struct steps {
    struct model_desc *desc;
    struct error *error;
    const char *part;
    struct vocab_rules *rules;
};

struct type {
    const char *name;
    enum vocab_rule_kind kind;
    enum status (*read)(struct steps *steps, const struct json *from, struct vocab_rule *rule);
};

static enum status refuse(struct steps *steps, const struct json *from, const char *why)
{
    const struct json *type = json_get(from, "type");
    return error_set(steps->error, STATUS_UNSUPPORTED, "%s %.64s %s", steps->part,
                     json_kind(type) == JSON_STRING ? json_text(type) : "without a type", why);
}

static enum status keep(struct steps *steps, struct bytes text, struct bytes *out)
{
    const uint8_t *copy = arena_dup(desc_arena(steps->desc), text.data, text.length); /* it may have zeros inside */
    if (copy == NULL && text.length > 0)
        return desc_no_memory(steps->error);
    *out = bytes_of(copy, text.length);
    return STATUS_OK;
}

static enum status keep_field(struct steps *steps, const struct json *from, const char *field, struct bytes *out)
{
    const struct json *value = json_get(from, field);
    if (json_kind(value) != JSON_STRING)
        return error_set(steps->error, STATUS_INVALID, "%s %.64s has no text %s", steps->part,
                         json_text(json_get(from, "type")), field);
    return keep(steps, json_string(value), out);
}

static bool flag(const struct json *from, const char *field, bool otherwise)
{
    return json_bool(json_get(from, field), otherwise);
}

/* A length in characters or matches: absent means `otherwise`. */
static enum status read_count(struct steps *steps, const struct json *from, const char *field, int64_t otherwise,
                              uint32_t *out)
{
    int64_t value = json_integer(json_get(from, field), otherwise);
    if (value < 0 || value > 1 << 20)
        return error_set(steps->error, STATUS_LIMIT, "%s: %s is not between 0 and %d", steps->part, field, 1 << 20);
    *out = (uint32_t)value;
    return STATUS_OK;
}

static bool one_character(struct bytes text)
{
    if (text.length == 0)
        return false;
    size_t length = 1;
    while (length < text.length && (text.data[length] & 0xc0) == 0x80)
        length++;
    return length == text.length;
}

/* ---- normalizers -------------------------------------------------------------------------------------------- */

static enum status read_strip_ends(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    (void)steps;
    rule->left = flag(from, "strip_left", false);
    rule->right = flag(from, "strip_right", false);
    return STATUS_OK;
}

static enum status read_pattern(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    const struct json *pattern = json_get(from, "pattern");
    rule->regex = json_kind(json_get(pattern, "Regex")) == JSON_STRING;
    struct bytes text = json_string(json_get(pattern, rule->regex ? "Regex" : "String"));
    if (text.length == 0)
        return refuse(steps, from, "with neither a Regex nor a String, or with an empty one, isn't supported");
    return keep(steps, text, &rule->pattern);
}

static enum status read_replace(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    enum status status = read_pattern(steps, from, rule);
    return status == STATUS_OK ? keep_field(steps, from, "content", &rule->content) : status;
}

static enum status read_prepend(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    return keep_field(steps, from, "prepend", &rule->content);
}

static int base64_value(uint8_t c)
{
    if (c >= 'A' && c <= 'Z')
        return c - 'A';
    if (c >= 'a' && c <= 'z')
        return c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return c - '0' + 52;
    return c == '+' ? 62 : c == '/' ? 63 : -1;
}

static enum status read_precompiled(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    struct bytes text = json_string(json_get(from, "precompiled_charsmap"));
    uint8_t *out = arena_alloc(desc_arena(steps->desc), text.length + 1);
    if (out == NULL)
        return desc_no_memory(steps->error);
    size_t length = 0;
    uint32_t bits = 0;
    for (size_t i = 0; i < text.length && text.data[i] != '='; i++) {
        int value = base64_value(text.data[i]);
        if (value < 0)
            return error_set(steps->error, STATUS_INVALID, "normalizer Precompiled: byte %zu isn't base64", i);
        bits = bits << 6 | (uint32_t)value;
        if (i % 4 != 0)
            out[length++] = (uint8_t)(bits >> (6 - 2 * (i % 4)));
    }
    rule->content = bytes_of(out, length);
    return STATUS_OK;
}

static enum status read_bert_normalizer(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    (void)steps;
    rule->clean = flag(from, "clean_text", true);
    rule->chinese = flag(from, "handle_chinese_chars", true);
    rule->lower = flag(from, "lowercase", true);
    rule->accents = flag(from, "strip_accents", rule->lower);
    return STATUS_OK;
}

static const struct type NORMALIZERS[] = {
    {"NFC", RULE_NFC, NULL},
    {"NFD", RULE_NFD, NULL},
    {"NFKC", RULE_NFKC, NULL},
    {"NFKD", RULE_NFKD, NULL},
    {"Lowercase", RULE_LOWERCASE, NULL},
    {"StripAccents", RULE_STRIP_ACCENTS, NULL},
    {"Strip", RULE_STRIP_ENDS, read_strip_ends},
    {"Replace", RULE_REPLACE, read_replace},
    {"Prepend", RULE_PREPEND, read_prepend},
    {"Precompiled", RULE_PRECOMPILED, read_precompiled},
    {"BertNormalizer", RULE_BERT_NORMALIZER, read_bert_normalizer},
    {"Nmt", RULE_NMT, NULL},
    {"ByteLevel", RULE_BYTES_AS_CHARACTERS, NULL},
    {NULL, RULE_NFC, NULL},
};

/* ---- pre-tokenizers ----------------------------------------------------------------------------------------- */

static enum status read_byte_level(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    (void)steps;
    rule->prepend = flag(from, "add_prefix_space", true);
    rule->regex = true;
    rule->behaviour = SPLIT_ISOLATED;
    if (flag(from, "use_regex", true))
        rule->pattern = bytes_of_text(pretokenizer_gpt2);
    return STATUS_OK;
}

static enum status read_behaviour(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    static const struct {
        const char *name;
        enum vocab_behaviour behaviour;
    } names[] = {{"Removed", SPLIT_REMOVED},
                 {"Isolated", SPLIT_ISOLATED},
                 {"MergedWithPrevious", SPLIT_MERGED_WITH_PREVIOUS},
                 {"MergedWithNext", SPLIT_MERGED_WITH_NEXT},
                 {"Contiguous", SPLIT_CONTIGUOUS}};
    rule->behaviour = SPLIT_ISOLATED;
    const struct json *behaviour = json_get(from, "behavior");
    if (json_kind(behaviour) == JSON_NULL)
        return STATUS_OK;
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (json_is_string(behaviour, names[i].name)) {
            rule->behaviour = names[i].behaviour;
            return STATUS_OK;
        }
    }
    return refuse(steps, from, "has an unknown behavior");
}

static enum status read_split(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    rule->invert = flag(from, "invert", false);
    enum status status = read_behaviour(steps, from, rule);
    return status == STATUS_OK ? read_pattern(steps, from, rule) : status;
}

/* prepend_scheme since tokenizers 0.15; before, add_prefix_space told always from never. */
static enum status read_metaspace(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    const struct json *scheme = json_get(from, "prepend_scheme");
    bool never = json_is_string(scheme, "never") || !flag(from, "add_prefix_space", true);
    rule->prepend = !never;
    rule->first_only = json_is_string(scheme, "first");
    rule->split = flag(from, "split", true);
    enum status status = keep_field(steps, from, "replacement", &rule->content);
    if (status == STATUS_OK && !one_character(rule->content))
        return refuse(steps, from, "has a replacement that isn't one character");
    return status;
}

static enum status read_digits(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    (void)steps;
    rule->behaviour = flag(from, "individual_digits", false) ? SPLIT_ISOLATED : SPLIT_CONTIGUOUS;
    return STATUS_OK;
}

static enum status read_delimiter(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    rule->behaviour = SPLIT_REMOVED;
    enum status status = keep_field(steps, from, "delimiter", &rule->content);
    if (status == STATUS_OK && !one_character(rule->content))
        return refuse(steps, from, "has a delimiter that isn't one character");
    return status;
}

static enum status read_fixed_length(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    enum status status = read_count(steps, from, "length", 5, &rule->count);
    if (status == STATUS_OK && rule->count == 0)
        return error_set(steps->error, STATUS_INVALID, "pre_tokenizer FixedLength has the length 0");
    return status;
}

static const struct type PRE_TOKENIZERS[] = {
    {"ByteLevel", RULE_BYTE_LEVEL, read_byte_level},
    {"Split", RULE_SPLIT, read_split},
    {"Metaspace", RULE_METASPACE, read_metaspace},
    {"Whitespace", RULE_WHITESPACE, NULL},
    {"WhitespaceSplit", RULE_WHITESPACE_SPLIT, NULL},
    {"Punctuation", RULE_PUNCTUATION, read_behaviour},
    {"Digits", RULE_DIGITS, read_digits},
    {"BertPreTokenizer", RULE_BERT_PRETOKENIZER, NULL},
    {"CharDelimiterSplit", RULE_DELIMITER, read_delimiter},
    {"FixedLength", RULE_FIXED_LENGTH, read_fixed_length},
    {"UnicodeScripts", RULE_SCRIPTS, NULL},
    {NULL, RULE_NFC, NULL},
};

/* ---- decoders ----------------------------------------------------------------------------------------------- */

static enum status read_strip(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    enum status status = keep_field(steps, from, "content", &rule->content);
    if (status == STATUS_OK && !one_character(rule->content))
        return refuse(steps, from, "has a content that isn't one character");
    if (status == STATUS_OK)
        status = read_count(steps, from, "start", 0, &rule->count);
    return status == STATUS_OK ? read_count(steps, from, "stop", 0, &rule->count_behind) : status;
}

static enum status read_wordpiece(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    rule->clean = flag(from, "cleanup", true);
    return keep_field(steps, from, "prefix", &rule->content);
}

static enum status read_suffix(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    return keep_field(steps, from, "suffix", &rule->content);
}

static enum status read_ctc(struct steps *steps, const struct json *from, struct vocab_rule *rule)
{
    rule->clean = flag(from, "cleanup", true);
    enum status status = keep_field(steps, from, "pad_token", &rule->pattern);
    return status == STATUS_OK ? keep_field(steps, from, "word_delimiter_token", &rule->content) : status;
}

static const struct type DECODERS[] = {
    {"ByteLevel", RULE_DECODE_BYTE_LEVEL, NULL},
    {"ByteFallback", RULE_BYTE_FALLBACK, NULL},
    {"Fuse", RULE_FUSE, NULL},
    {"Metaspace", RULE_METASPACE, read_metaspace},
    {"Replace", RULE_REPLACE, read_replace},
    {"Strip", RULE_STRIP, read_strip},
    {"WordPiece", RULE_WORDPIECE, read_wordpiece},
    {"BPEDecoder", RULE_SUFFIX, read_suffix},
    {"CTC", RULE_CTC, read_ctc},
    {NULL, RULE_NFC, NULL},
};

/* ---- sequences ---------------------------------------------------------------------------------------------- */

static enum status read_step(struct steps *steps, const struct json *from, const struct type *types)
{
    const struct json *name = json_get(from, "type");
    for (const struct type *type = types; type->name != NULL; type++) {
        if (!json_is_string(name, type->name))
            continue;
        if (steps->rules->count == STEPS_MAX)
            return error_set(steps->error, STATUS_LIMIT, "%s: more than %d rules", steps->part, STEPS_MAX);
        struct vocab_rule *rule = &steps->rules->list[steps->rules->count++];
        rule->kind = type->kind;
        return type->read == NULL ? STATUS_OK : type->read(steps, from, rule);
    }
    return refuse(steps, from, "isn't supported");
}

static enum status read_steps(struct steps *steps, const struct json *from, const char *list, const struct type *types,
                              int depth)
{
    if (json_kind(from) == JSON_NULL)
        return STATUS_OK;
    if (!json_is_string(json_get(from, "type"), "Sequence"))
        return read_step(steps, from, types);
    if (depth == DEPTH_MAX)
        return refuse(steps, from, "is nested too deeply");
    const struct json *rules = json_get(from, list);
    enum status status = STATUS_OK;
    for (size_t i = 0; i < json_count(rules) && status == STATUS_OK; i++)
        status = read_steps(steps, json_at(rules, i), list, types, depth + 1);
    return status;
}

static enum status read_part(const struct json *root, const char *part, const char *list, const struct type *types,
                             struct vocab_rules *rules, struct model_desc *desc, struct error *error)
{
    struct steps steps = {.desc = desc, .error = error, .part = part, .rules = rules};
    *rules = (struct vocab_rules){.list = arena_alloc_array(desc_arena(desc), STEPS_MAX, sizeof *rules->list)};
    if (rules->list == NULL)
        return desc_no_memory(error);
    return read_steps(&steps, json_get(root, part), list, types, 0);
}

/* Whether the decoders drop one space at the very start of a text. */
static bool strips_leading_space(const struct vocab_rules *decoders)
{
    for (size_t i = 0; i < decoders->count; i++) {
        const struct vocab_rule *rule = &decoders->list[i];
        if (rule->kind == RULE_WORDPIECE || (rule->kind == RULE_METASPACE && rule->prepend) ||
            (rule->kind == RULE_STRIP && rule->count > 0 && bytes_equal(rule->content, BYTES_LITERAL(" "))))
            return true;
    }
    return false;
}

enum status tokenizer_steps_read(const struct json *root, struct model_desc *desc, struct error *error)
{
    struct vocab_tokenizer *tokenizer = &desc->tokenizer;
    tokenizer->general = true;
    enum status status =
        read_part(root, "normalizer", "normalizers", NORMALIZERS, &tokenizer->normalizers, desc, error);
    if (status == STATUS_OK)
        status =
            read_part(root, "pre_tokenizer", "pretokenizers", PRE_TOKENIZERS, &tokenizer->pre_tokenizers, desc, error);
    if (status == STATUS_OK)
        status = read_part(root, "decoder", "decoders", DECODERS, &tokenizer->decoders, desc, error);
    tokenizer->no_decoder = json_kind(json_get(root, "decoder")) == JSON_NULL;
    tokenizer->strip_leading_space = strips_leading_space(&tokenizer->decoders) || tokenizer->no_decoder;
    return status;
}
