/* worker/kinds/flags.c: see flags.h. */
#include "worker/kinds/flags.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/utf8.h"
#include "proto/passed.h"

static const struct {
    const char *setting, *format, *parsers;
} formats[] = {
    {"tool_calls", "hermes", "hermes granite4 qwen qwen25 qwen3_json"},
    {"tool_calls", "mistral", "mistral"},
    {"tool_calls", "llama3", "llama3 llama3_json"},
    {"tool_calls", "granite", "granite"},
    {"tool_calls", "qwen-xml", "qwen3_coder qwen3_xml step3p5"},
    {"tool_calls", "seed", "seed_oss"},
    {"tool_calls", "glm", "glm glm45 glm47"},
    {"tool_calls", "minimax", "minimax_m2 minimax-m2"},
    {"tool_calls", "deepseek-r1", "deepseek_v3 deepseekv3"},
    {"tool_calls", "deepseek-v3.1", "deepseek_v31 deepseekv31"},
    {"tool_calls", "deepseek-v3.2", "deepseek_v32 deepseekv32"},
    {"tool_calls", "deepseek-v4", "deepseek_v4 deepseekv4"},
    {"tool_calls", "deepseek-v4.1", "deepseek_v41 deepseekv41"},
    {"tool_calls", "kimi", "kimi_k2"},
    {"tool_calls", "gemma4", "gemma4"},
    {"tool_calls", "harmony", "openai gpt-oss"},
    {"tool_calls", "muse", "muse*"},
    {"tool_calls", "inkling", "inkling"},
    {"reasoning", "think", "deepseek* qwen3* glm4* kimi_k2 mimo minimax minimax_m2 nemotron* step3*"},
    {"reasoning", "mistral", "mistral"},
    {"reasoning", "seed", "seed_oss"},
    {"reasoning", "minimax", "minimax_m3 minimax-m3"},
    {"reasoning", "gemma4", "gemma4"},
    {"reasoning", "harmony", "openai_gptoss gpt-oss"},
    {"reasoning", "muse", "muse*"},
    {"reasoning", "inkling", "inkling"},
};

static bool is_among(const char *names, struct bytes name)
{
    for (size_t length; (length = strcspn(names, " ")) > 0; names += length + (names[length] == ' ')) {
        if (names[length - 1] == '*' ? bytes_starts_with(name, bytes_of(names, length - 1))
                                     : bytes_equal(name, bytes_of(names, length))) {
            return true;
        }
    }
    return false;
}

bool flags_is_flag(struct bytes word)
{
    return bytes_starts_with(word, BYTES_LITERAL("-")) &&
           (word.length == 1 || bytes_trim_start(bytes_of(word.data + 1, word.length - 1), "0123456789.").length > 0);
}

const char *flags_spell(const struct kind *kind, struct bytes name, char out[FLAGS_NAME_BYTES])
{
    const size_t length = strcspn(bytes_to_text(out, FLAGS_NAME_BYTES, name), ".");
    if (kind->spellings == NULL || out[0] != '-') {
        return out;
    }
    for (char *at; (at = memchr(out, '_', length)) != NULL;) {
        *at = '-';
    }
    for (const char *const *pair = kind->spellings; *pair != NULL; pair += 2) {
        if (bytes_is(bytes_of(out, length), pair[0])) {
            (void)format_into(out, FLAGS_NAME_BYTES, "%s%.*s", pair[1], (int)(name.length - length),
                              (const char *)name.data + length);
            break;
        }
    }
    return out;
}

/* The search for the only known flag that begins with `prefix`. */
struct completion {
    struct bytes prefix, found;
    bool is_ambiguous;
};

static void consider(struct completion *completion, const char *text)
{
    if (strncmp(text, (const char *)completion->prefix.data, completion->prefix.length) != 0) {
        return;
    }
    const struct bytes name = bytes_of(text, strcspn(text, " =."));
    completion->is_ambiguous |= bytes_ends_with(name, BYTES_LITERAL("*"));
    completion->is_ambiguous |= completion->found.length > 0 && !bytes_equal(completion->found, name);
    completion->found = name;
}

const char *flags_complete(const struct kind *kind, struct bytes name, char out[FLAGS_NAME_BYTES])
{
    struct completion completion = {.prefix = bytes_of(out, strcspn(flags_spell(kind, name, out), "."))};
    if (kind->spellings == NULL || strncmp(out, "--", 2) != 0) {
        return out;
    }
    for (const char *const *rule = kind->allowed_arguments; *rule != NULL; rule++) {
        consider(&completion, *rule);
    }
    for (const char *const *pair = kind->spellings; *pair != NULL; pair += 2) {
        consider(&completion, pair[0]);
    }
    for (const struct flags_row *row = kind->flags; row != NULL && row->names != NULL; row++) {
        for (const char *at = row->names; (at = strstr(at, "--")) != NULL; at += 2) {
            consider(&completion, at);
        }
    }
    if (completion.is_ambiguous || completion.found.length <= completion.prefix.length) {
        return out;
    }
    char whole[FLAGS_NAME_BYTES];
    (void)format_into(whole, sizeof(whole), "%.*s%s", (int)completion.found.length, (const char *)completion.found.data,
                      out + completion.prefix.length);
    return flags_spell(kind, bytes_of_text(whole), out);
}

bool flags_next(const struct kind *kind, const struct proto_argument *words, size_t count, size_t *at,
                struct flags_flag *out)
{
    if (*at == count) {
        return false;
    }
    struct bytes name = words[*at].name;
    const uint8_t *mark = name.length > 0 ? memchr(name.data, '=', name.length) : NULL;
    *out = (struct flags_flag){
        .words = words + *at, .words_count = 1, .value = BYTES_LITERAL(""), .is_joined = mark != NULL};
    while (++*at < count && !flags_is_flag(words[*at].name)) {
        out->words_count++;
    }
    if (mark != NULL) {
        out->value = bytes_of(mark + 1, name.length - (size_t)(mark + 1 - name.data));
        name.length -= out->value.length + 1;
    } else if (out->words_count > 1) {
        out->value = out->words[1].name;
    }
    name = bytes_of(out->name, strcspn(flags_complete(kind, name, out->name), "."));
    for (const struct flags_row *row = kind->flags; row != NULL && row->names != NULL && out->row == NULL; row++) {
        out->row = is_among(row->names, name) ? row : NULL;
    }
    return true;
}

/* Request defaults are shoal's on both paths, where they change without a restart. */
bool flags_is_for_passing(const struct flags_flag *flag, const struct proto_view_model *model)
{
    if (flag->row == NULL || passed_task_named(passed_setting(model)) == PASSED_NONE) {
        return false;
    }
    return flag->row->part == FLAGS_OF_CHATS ? flag->row->fate != FLAGS_DEFAULT
                                             : flag->row->fate == FLAGS_PLAIN_SAMPLING && bytes_is(flag->value, "vllm");
}

bool flags_is_idle(const struct flags_flag *flag, const struct proto_view_model *model)
{
    return flag->row != NULL && flag->row->part != FLAGS_OF_ENGINE && !flags_is_for_passing(flag, model);
}

bool flags_name_idle(const struct proto_view_model *model, char out[FLAGS_IDLE_BYTES])
{
    const struct kind *kind = kind_find(model->engine);
    struct flags_flag flag;
    out[0] = '\0';
    for (size_t at = 0; kind != NULL && flags_next(kind, model->engine_args, model->engine_args_count, &at, &flag);) {
        const size_t used = strlen(out);
        if (flags_is_idle(&flag, model)) {
            (void)format_into(out + used, FLAGS_IDLE_BYTES - used, "%s%s", used > 0 ? ", " : "", flag.name);
        }
    }
    out[utf8_valid_prefix(bytes_of_text(out))] = '\0';
    return out[0] != '\0';
}

const char *flags_format(const char *setting, struct bytes parser)
{
    for (size_t i = 0; i < COUNT_OF(formats); i++) {
        if (strcmp(formats[i].setting, setting) == 0 && is_among(formats[i].parsers, parser)) {
            return formats[i].format;
        }
    }
    return NULL;
}
