/* cli/models/served.c: see served.h. */
#include "cli/models/served.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "cli/common/layout.h"
#include "text/chat/reasoning.h"
#include "text/chat/toolcall.h"

static enum status take_layout(const char *text, struct proto_view_model *record, struct error *error)
{
    unsigned ranks, stages;
    if (text == NULL) {
        return STATUS_OK;
    }
    if (!layout_parse(text, &ranks, &stages) || stages > SERVED_STAGES_MAX) {
        return error_set(error, STATUS_INVALID, "--layout is tp=N, pp=N or tp=N,pp=N: tp up to %d, pp up to %d",
                         LAYOUT_MEMBERS_MAX, SERVED_STAGES_MAX);
    }
    record->ranks = ranks;
    record->stages = stages;
    return STATUS_OK;
}

/* Takes `key` and the number behind it from the text; 0 where it doesn't begin with the key. */
static uint64_t take_number(const char **text, const char *key)
{
    char *end = NULL;
    const size_t length = strlen(key);
    if (strncmp(*text, key, length) != 0 || !isdigit((unsigned char)(*text)[length])) {
        return 0;
    }
    const uint64_t number = strtoul(*text + length, &end, 10); /* at most ULONG_MAX */
    *text = end;
    return number;
}

/* "prefill=1,decode=2", or one of them; together at most the replicas. */
static enum status take_roles(const char *text, struct proto_view_model *record, struct error *error)
{
    const char *at = text;
    if (text == NULL) {
        return STATUS_OK;
    }
    const uint64_t prefill = take_number(&at, "prefill=");
    const uint64_t decode = take_number(&at, at > text ? ",decode=" : "decode=");
    if (at == text || *at != '\0' || prefill > record->replicas || decode > record->replicas - prefill) {
        return error_set(error, STATUS_INVALID, "--roles is prefill=N,decode=N: %s; there are %" PRIu64 " replicas",
                         text, record->replicas);
    }
    record->prefill_replicas = prefill;
    record->decode_replicas = decode;
    return STATUS_OK;
}

static bool take_kv_type(const char *text, struct proto_view_model *record)
{
    static const char *const names[] = {"f32", "f16", "bf16", "int8"};
    for (size_t i = 0; text != NULL && i < COUNT_OF(names); i++) {
        if (strcmp(text, names[i]) == 0) {
            record->kv_type = bytes_of_text(names[i]);
            return true;
        }
    }
    return text == NULL;
}

/* "auto" (kept as nothing), or one of the names. */
static bool take_format(const char *text, const char *const *names, size_t count, struct bytes *to)
{
    size_t i = 0;
    if (text == NULL) {
        return true;
    }
    while (i < count && strcmp(text, names[i]) != 0) {
        i++;
    }
    *to = i < count ? bytes_of_text(text) : (struct bytes){0};
    return i < count || strcmp(text, "auto") == 0;
}

static bool take_texts(const struct served_options *options, struct proto_view_model *record)
{
    const char *tool_names[TOOLCALL_FORMAT_COUNT], *reasoning_names[REASONING_FORMAT_COUNT];
    for (int i = 0; i < TOOLCALL_FORMAT_COUNT; i++) {
        tool_names[i] = toolcall_format_name((enum toolcall_format)i);
    }
    for (int i = 0; i < REASONING_FORMAT_COUNT; i++) {
        reasoning_names[i] = reasoning_format_name((enum reasoning_format)i);
    }
    const char *specials = options->client_specials;
    if (specials != NULL) {
        record->client_specials = strcmp(specials, "tokens") == 0;
    }
    return (specials == NULL || record->client_specials || strcmp(specials, "text") == 0) &&
           take_format(options->tool_format, tool_names, TOOLCALL_FORMAT_COUNT, &record->tool_format) &&
           take_format(options->reasoning_format, reasoning_names, REASONING_FORMAT_COUNT, &record->reasoning_format);
}

bool served_takes_other_memory(const struct proto_view_model *a, const struct proto_view_model *b)
{
    return !bytes_equal(a->path, b->path) || a->pool_tokens != b->pool_tokens ||
           a->context_tokens != b->context_tokens || a->ranks != b->ranks || a->stages != b->stages ||
           !bytes_equal(a->kv_type, b->kv_type);
}

enum status served_apply(const struct served_options *options, struct proto_view_model *record, struct error *error)
{
    const struct proto_view_model before = *record;
    record->replicas = options->replicas != 0 ? (uint64_t)options->replicas : record->replicas;
    record->pool_tokens = options->pool_tokens != 0 ? (uint64_t)options->pool_tokens : record->pool_tokens;
    record->context_tokens = options->context_tokens != 0 ? (uint64_t)options->context_tokens : record->context_tokens;
    enum status status = take_layout(options->layout, record, error);
    if (status == STATUS_OK) {
        status = take_roles(options->roles, record, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    if (!take_kv_type(options->kv_type, record)) {
        return error_set(error, STATUS_INVALID, "--kv-type is f32, f16, bf16 or int8");
    }
    if (!take_texts(options, record)) {
        return error_set(error, STATUS_INVALID,
                         "--client-specials is text or tokens, --tool-calls auto, none, hermes, mistral or llama3, "
                         "--reasoning auto, none, think or mistral");
    }
    if (served_takes_other_memory(&before, record)) {
        record->memory_bytes = 0; /* the nodes reckon it: what was pending for want of memory may fit */
    }
    return STATUS_OK;
}

bool served_is_said(const struct served_options *options)
{
    return options->layout != NULL || options->roles != NULL || options->kv_type != NULL ||
           options->client_specials != NULL || options->tool_format != NULL || options->reasoning_format != NULL ||
           options->replicas != 0 || options->pool_tokens != 0 || options->context_tokens != 0;
}
