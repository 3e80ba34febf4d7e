/* cli/manifest/manifest_fields.c: see manifest_fields.h. */
#include "cli/manifest/manifest_fields.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/json.h"
#include "base/url.h"
#include "cli/common/amounts.h"
#include "cli/common/layout.h"
#include "cli/common/times.h"
#include "cli/models/served.h"
#include "hub/supply.h"
#include "sched/labels.h"

enum {
    NAME_MAX_BYTES = 96,
    PATH_MAX_BYTES = 4096,
    SOURCE_MAX_BYTES = 1024,
    LABEL_MAX_BYTES = 64,
    KEY_MODELS_MAX = 256,
    URL_MAX_BYTES = 1024
};

#define TOKENS_MOST    UINT64_C(1000000000000000)
#define AT(field)      offsetof(struct manifest_record, field)
#define NAMES_AT(list) AT(list), .count_offset = AT(list##_count)

/* clang-format off */
#define BUDGET(kind_, name_, type_, help_) \
    {.group = "budget", .name = name_, .type = type_, .offset = AT(budgets[kind_]), .most = TOKENS_MOST, .is_plus_one = true, .help = help_}
#define ALERT_URL \
    {.group = "budget", .name = "alert_url", .type = MANIFEST_URL, .offset = AT(alert_url), .most = URL_MAX_BYTES, \
     .help = "who is told when half, four fifths or all of a budget is used; none: as under defaults"}
#define BUDGETS \
    BUDGET(PROTO_BUDGET_MONTH, "month", MANIFEST_MONEY, "money that may be used in a month"), \
    BUDGET(PROTO_BUDGET_DAY, "day", MANIFEST_MONEY, "money in a day"), \
    BUDGET(PROTO_BUDGET_TOTAL, "total", MANIFEST_MONEY, "money altogether"), \
    BUDGET(PROTO_BUDGET_MONTH_TOKENS, "tokens_month", MANIFEST_NUMBER, "tokens in a month, input and output"), \
    BUDGET(PROTO_BUDGET_DAY_TOKENS, "tokens_day", MANIFEST_NUMBER, "tokens in a day"), \
    BUDGET(PROTO_BUDGET_TOTAL_TOKENS, "tokens_total", MANIFEST_NUMBER, "tokens altogether"), \
    ALERT_URL
#define LIMIT(kind_, name_, help_) \
    {.group = "limits", .name = name_, .type = MANIFEST_NUMBER, .offset = AT(limits[kind_]), .most = TOKENS_MOST, .help = help_}
#define LIMITS \
    LIMIT(LIMIT_REQUESTS, "requests", "requests in a minute"), \
    LIMIT(LIMIT_TOKENS, "tokens", "tokens in a minute, input and output"), \
    LIMIT(LIMIT_STREAMS, "streams", "answers under way at once")
#define PRICE(field_, name_, help_) \
    {.group = "price", .name = name_, .type = MANIFEST_PRICE, .offset = AT(model.field_), .help = help_}

static const struct manifest_field model_fields[] = {
    {.name = "path", .type = MANIFEST_TEXT, .offset = AT(model.path), .least = 1, .most = PATH_MAX_BYTES,
     .help = "a .gguf file or a Hugging Face folder, as the nodes find it"},
    {.name = "from", .type = MANIFEST_TEXT, .offset = AT(model.source), .most = SOURCE_MAX_BYTES,
     .help = "a folder or an http address that has the model's files: nodes without them fetch them there"},
    {.name = "replicas", .type = MANIFEST_NUMBER, .offset = AT(model.replicas), .otherwise = 1, .least = 1, .most = SERVED_REPLICAS_MAX,
     .is_always = true, .help = "at most one per node, but for nodes with GPUs or copies"},
    {.group = "layout", .name = "tp", .type = MANIFEST_NUMBER, .offset = AT(model.ranks), .otherwise = 1, .least = 1, .most = LAYOUT_MEMBERS_MAX,
     .help = "ranks of each stage, inside a node"},
    {.group = "layout", .name = "pp", .type = MANIFEST_NUMBER, .offset = AT(model.stages), .otherwise = 1, .least = 1, .most = SERVED_STAGES_MAX,
     .help = "stages of each replica, on different nodes"},
    {.group = "roles", .name = "prefill", .type = MANIFEST_NUMBER, .offset = AT(model.prefill_replicas), .most = SERVED_REPLICAS_MAX,
     .help = "so many of the replicas only prefill"},
    {.group = "roles", .name = "decode", .type = MANIFEST_NUMBER, .offset = AT(model.decode_replicas), .most = SERVED_REPLICAS_MAX,
     .help = "and so many only decode"},
    {.name = "pool_tokens", .type = MANIFEST_NUMBER, .offset = AT(model.pool_tokens), .most = 1000000000,
     .help = "KV pool of each replica; 0: the engine's choice"},
    {.name = "context", .type = MANIFEST_NUMBER, .offset = AT(model.context_tokens), .most = 1000000000,
     .help = "in tokens; 0: the model's own"},
    {.name = "kv_type", .type = MANIFEST_WORD, .offset = AT(model.kv_type), .words = "f16|f32|bf16|int8", .help = "of the KV pool"},
    {.name = "client_specials", .type = MANIFEST_FLAG, .offset = AT(model.client_specials), .words = "text|tokens",
     .help = "what special tokens in clients' messages are; tokens lets clients forge turns"},
    {.name = "tool_calls", .type = MANIFEST_WORD, .offset = AT(model.tool_format), .words = "auto|none|hermes|mistral|llama3",
     .help = "how the model writes them; auto: as its template has it"},
    {.name = "reasoning", .type = MANIFEST_WORD, .offset = AT(model.reasoning_format), .words = "auto|none|think|mistral",
     .help = "how the model writes it"},
    {.name = "aliases", .type = MANIFEST_NAMES, .offset = NAMES_AT(model.aliases), .most = SERVED_ALIASES_MAX,
     .help = "other names that clients may ask for"},
    {.name = "weight", .type = MANIFEST_NUMBER, .offset = AT(model.weight), .most = 1000000,
     .help = "its part of the requests for an alias that other models have, too"},
    {.name = "keep_answers_s", .type = MANIFEST_NUMBER, .offset = AT(model.keep_answers_s), .most = 31536000,
     .help = "routers keep answers for so many seconds, for equal requests; 0: they don't"},
    {.name = "hedge", .type = MANIFEST_FLAG, .offset = AT(model.hedges), .words = "off|on",
     .help = "on: where a first token takes three times as long as predicted, a second replica is asked, too"},
    {.name = "on", .type = MANIFEST_NAMES, .offset = NAMES_AT(model.on), .most = LABELS_MAX, .are_labels = true,
     .help = "labels that a node must have to run it, such as gpu=h100"},
    {.name = "spread", .type = MANIFEST_TEXT, .offset = AT(model.spread), .most = LABEL_KEY_BYTES - 1,
     .help = "key of a label in which its nodes differ, as far as there are, such as rack"},
    {.name = "keep_room", .type = MANIFEST_FLAG, .offset = AT(model.keeps_room), .words = "off|on",
     .help = "on: so much stays free that any one node may be lost, and its replicas fit on the others"},
    PRICE(price_input, "input", "of a million tokens of input, with at most four decimals"),
    PRICE(price_cached, "cached", "of a million tokens of input that the prefix cache had"),
    PRICE(price_output, "output", "of a million tokens of output"),
};
static const struct manifest_field tenant_fields[] = {BUDGETS, LIMITS};
static const struct manifest_field key_fields[] = {
    {.name = "label", .type = MANIFEST_TEXT, .offset = AT(key.label), .most = LABEL_MAX_BYTES, .help = "what the key is for"},
    {.name = "hash", .type = MANIFEST_HASH, .offset = AT(key.hash), .help = "of the key: `shoal key hash` makes it"},
    {.name = "models", .type = MANIFEST_NAMES, .offset = NAMES_AT(key.models), .most = KEY_MODELS_MAX,
     .help = "the only models that the key may use and see; none: all"},
    {.name = "expires", .type = MANIFEST_TIME, .offset = AT(key.expires_s), .help = "2027-03-01 or 2027-03-01T09:30:00Z"},
    {.name = "tier", .type = MANIFEST_CHOICE, .offset = AT(key.tier), .words = "default|flex|priority",
     .help = "when replicas are busy: priority goes first, flex last and is the first to be refused"},
    BUDGETS, LIMITS};
static const struct manifest_field node_fields[] = {
    {.name = "price", .type = MANIFEST_HOURLY, .offset = AT(price_hour), .help = "of an hour, with at most four decimals"},
    {.name = "labels", .type = MANIFEST_NAMES, .offset = NAMES_AT(labels), .most = LABELS_MAX, .are_labels = true, .help = "such as gpu=h100"},
    {.name = "copies", .type = MANIFEST_NUMBER, .offset = AT(copies), .most = 64,
     .help = "replicas of one model that it may run; 0: one, or as many as its GPUs have room for"},
};
static const struct manifest_field defaults_fields[] = {ALERT_URL};
/* clang-format on */

const struct manifest_fields *manifest_fields(enum manifest_kind kind)
{
    static const struct manifest_fields all[MANIFEST_KINDS] = {
        [MANIFEST_MODEL] = {"model", "models", model_fields, COUNT_OF(model_fields)},
        [MANIFEST_TENANT] = {"tenant", "tenants", tenant_fields, COUNT_OF(tenant_fields)},
        [MANIFEST_KEY] = {"key", "keys", key_fields, COUNT_OF(key_fields)},
        [MANIFEST_NODE] = {"node", "nodes", node_fields, COUNT_OF(node_fields)},
        [MANIFEST_DEFAULTS] = {"defaults", "defaults", defaults_fields, COUNT_OF(defaults_fields)},
    };
    return &all[kind];
}

const char *manifest_field_name(const struct manifest_field *field, char out[32])
{
    snprintf(out, 32, "%s%s%s", field->group != NULL ? field->group : "", field->group != NULL ? "." : "", field->name);
    return out;
}

/* ---- the record -------------------------------------------------------------------------------------------------- */

static bool is_text(const struct manifest_field *field)
{
    return field->type == MANIFEST_TEXT || field->type == MANIFEST_URL || field->type == MANIFEST_WORD ||
           field->type == MANIFEST_HASH;
}

static void *part(const struct manifest_field *field, struct manifest_record *record)
{
    return (char *)record + field->offset;
}

static struct bytes text_of(const struct manifest_field *field, const struct manifest_record *record)
{
    struct bytes text;
    memcpy(&text, (const char *)record + field->offset, sizeof(text));
    return text;
}

static uint64_t number_of(const struct manifest_field *field, const struct manifest_record *record)
{
    uint64_t number;
    memcpy(&number, (const char *)record + field->offset, sizeof(number));
    return number;
}

static const struct proto_name *names_of(const struct manifest_field *field, const struct manifest_record *record,
                                         size_t *count)
{
    const void *names = (const char *)record + field->offset;
    memcpy(count, (const char *)record + field->count_offset, sizeof(*count));
    return *(struct proto_name *const *)names;
}

static void set_names(const struct manifest_field *field, struct manifest_record *record, struct proto_name *names,
                      size_t count)
{
    *(struct proto_name **)part(field, record) = names;
    memcpy((char *)record + field->count_offset, &count, sizeof(count));
}

void manifest_field_clear(const struct manifest_field *field, struct manifest_record *record)
{
    if (is_text(field)) {
        *(struct bytes *)part(field, record) = (struct bytes){0};
    } else if (field->type == MANIFEST_FLAG) {
        *(bool *)part(field, record) = false;
    } else if (field->type == MANIFEST_NAMES) {
        set_names(field, record, NULL, 0);
    } else {
        *(uint64_t *)part(field, record) = field->otherwise;
    }
}

void manifest_field_copy(const struct manifest_field *field, struct manifest_record *to,
                         const struct manifest_record *from)
{
    size_t count;
    if (is_text(field)) {
        *(struct bytes *)part(field, to) = text_of(field, from);
    } else if (field->type == MANIFEST_FLAG) {
        memcpy(part(field, to), (const char *)from + field->offset, sizeof(bool));
    } else if (field->type == MANIFEST_NAMES) {
        const struct proto_name *names = names_of(field, from, &count);
        set_names(field, to, (struct proto_name *)(uintptr_t)names, count);
    } else {
        *(uint64_t *)part(field, to) = number_of(field, from);
    }
}

/* Its position among the field's words; the text is one of them, or nothing. */
static size_t word_length(const char *at)
{
    return strcspn(at, "|");
}

static bool same_names(const struct manifest_field *field, const struct manifest_record *a,
                       const struct manifest_record *b)
{
    size_t a_count, b_count, i = 0;
    const struct proto_name *a_names = names_of(field, a, &a_count), *b_names = names_of(field, b, &b_count);
    while (i < a_count && i < b_count && bytes_equal(a_names[i].name, b_names[i].name)) {
        i++;
    }
    return i == a_count && i == b_count;
}

/* The first word is the same as nothing. */
static struct bytes word_of(const struct manifest_field *field, const struct manifest_record *record)
{
    const struct bytes text = text_of(field, record);
    return text.length > 0 ? text : bytes_of(field->words, word_length(field->words));
}

bool manifest_field_equal(const struct manifest_field *field, const struct manifest_record *a,
                          const struct manifest_record *b)
{
    if (field->type == MANIFEST_WORD) {
        return bytes_equal(word_of(field, a), word_of(field, b));
    }
    if (field->type == MANIFEST_FLAG) {
        return *((const char *)a + field->offset) == *((const char *)b + field->offset);
    }
    return is_text(field)                  ? bytes_equal(text_of(field, a), text_of(field, b))
           : field->type == MANIFEST_NAMES ? same_names(field, a, b)
                                           : number_of(field, a) == number_of(field, b);
}

bool manifest_field_is_default(const struct manifest_field *field, const struct manifest_record *record)
{
    struct manifest_record empty = {0};
    manifest_field_clear(field, &empty);
    return manifest_field_equal(field, record, &empty);
}

/* ---- writing ----------------------------------------------------------------------------------------------------- */

static void write_names(const struct manifest_field *field, const struct manifest_record *record, struct buf *out)
{
    size_t count;
    const struct proto_name *names = names_of(field, record, &count);
    buf_append_u8(out, '[');
    for (size_t i = 0; i < count; i++) {
        buf_append_text(out, i > 0 ? ", " : "");
        yaml_write_text(out, names[i].name);
    }
    buf_append_u8(out, ']');
}

static void write_number(const struct manifest_field *field, uint64_t number, struct buf *out)
{
    char time[TIMES_BYTES], money[MONEY_BYTES];
    if ((field->is_plus_one || field->type == MANIFEST_TIME) && number == 0) {
        buf_append_text(out, "null");
        return;
    }
    const uint64_t value = number - field->is_plus_one;
    if (field->type == MANIFEST_NUMBER) {
        buf_printf(out, "%" PRIu64, value);
    } else if (field->type == MANIFEST_TIME) {
        buf_append_text(out, times_write(value, time));
    } else {
        buf_append_text(out,
                        money_write(field->type == MANIFEST_PRICE ? value * MONEY_PRICED_TOKENS : value, 0, money));
    }
}

void manifest_field_write(const struct manifest_field *field, const struct manifest_record *record, struct buf *out)
{
    char hash[2 * CRYPTO_HASH_BYTES + 1];
    switch (field->type) {
    case MANIFEST_TEXT:
    case MANIFEST_URL:
        yaml_write_text(out, text_of(field, record));
        break;
    case MANIFEST_WORD:
        buf_append_bytes(out, word_of(field, record));
        break;
    case MANIFEST_FLAG: {
        const char *second = strchr(field->words, '|') + 1;
        buf_append_bytes(out, *((const char *)record + field->offset) != 0
                                  ? bytes_of_text(second)
                                  : bytes_of(field->words, word_length(field->words)));
        break;
    }
    case MANIFEST_CHOICE: {
        const char *word = field->words;
        for (uint64_t i = number_of(field, record); i > 0 && word[word_length(word)] != '\0'; i--) {
            word += word_length(word) + 1;
        }
        buf_append_bytes(out, bytes_of(word, word_length(word)));
        break;
    }
    case MANIFEST_NAMES:
        write_names(field, record, out);
        break;
    case MANIFEST_HASH: {
        const struct bytes bytes = text_of(field, record);
        crypto_hex(hash, bytes.data, MIN_OF(bytes.length, (size_t)CRYPTO_HASH_BYTES));
        buf_printf(out, "\"%s\"", hash); /* all digits, or with an e between them, it would be a number to others */
        break;
    }
    default:
        write_number(field, number_of(field, record), out);
        break;
    }
}

void manifest_field_write_json(const struct manifest_field *field, const struct manifest_record *record,
                               struct buf *out)
{
    struct buf text;
    size_t count;
    if (field->type == MANIFEST_NAMES) {
        const struct proto_name *names = names_of(field, record, &count);
        buf_append_u8(out, '[');
        for (size_t i = 0; i < count; i++) {
            buf_append_text(out, i > 0 ? ", " : "");
            json_write_string(out, names[i].name);
        }
        buf_append_u8(out, ']');
        return;
    }
    if (field->type == MANIFEST_TEXT || field->type == MANIFEST_URL) {
        json_write_string(out, text_of(field, record));
        return;
    }
    buf_init(&text, 256); /* a word, a number, or digits in quotes */
    manifest_field_write(field, record, &text);
    const bool is_bare = field->type == MANIFEST_NUMBER || field->type == MANIFEST_HASH ||
                         bytes_equal(buf_bytes(&text), BYTES_LITERAL("null"));
    buf_printf(out, is_bare ? "%s" : "\"%s\"", buf_text(&text));
    buf_free(&text);
}

/* ---- reading ----------------------------------------------------------------------------------------------------- */

static enum status read_names(const struct manifest_field *field, const struct yaml *value, struct arena *arena,
                              struct manifest_record *record, struct error *error)
{
    if (value->kind != YAML_LIST || value->count > field->most) {
        return yaml_fault(value, error, "%s is a list of at most %" PRIu64 " names, such as [a, b]", field->name,
                          field->most);
    }
    struct proto_name *names = arena_alloc_array(arena, value->count + 1, sizeof(*names));
    if (names == NULL) {
        return error_set(error, STATUS_LIMIT, "the file holds too much");
    }
    size_t count = 0;
    struct labels labels = {0};
    for (const struct yaml *item = value->children; item != NULL; item = item->next) {
        if (item->kind != YAML_TEXT || item->text.length == 0 || item->text.length > NAME_MAX_BYTES) {
            return yaml_fault(item, error, "%s holds names of 1 to %d bytes", field->name, NAME_MAX_BYTES);
        }
        const char *fault = field->are_labels ? labels_fault(item->text) : NULL;
        if (fault == NULL && field->are_labels && (!labels_set(&labels, item->text) || labels.count == count)) {
            fault = "has a key that is there already";
        }
        if (fault != NULL) {
            return yaml_fault(item, error, "%s: '%s' %s", field->name, (const char *)item->text.data, fault);
        }
        names[count++].name = item->text;
    }
    set_names(field, record, names, count);
    return STATUS_OK;
}

static enum status read_word(const struct manifest_field *field, const struct yaml *value,
                             struct manifest_record *record, struct error *error)
{
    size_t position = 0;
    for (const char *at = field->words;; position++) {
        const size_t length = word_length(at);
        if (bytes_equal(bytes_of(at, length), value->text)) {
            break;
        }
        if (at[length] == '\0') {
            return yaml_fault(value, error, "%s is one of %s, not %s", field->name, field->words,
                              (const char *)value->text.data);
        }
        at += length + 1;
    }
    if (field->type == MANIFEST_FLAG) {
        *(bool *)part(field, record) = position > 0;
    } else if (field->type == MANIFEST_CHOICE) {
        *(uint64_t *)part(field, record) = position;
    } else {
        *(struct bytes *)part(field, record) = position > 0 ? value->text : (struct bytes){0};
    }
    return STATUS_OK;
}

static enum status read_text(const struct manifest_field *field, const struct yaml *value, struct arena *arena,
                             struct manifest_record *record, struct error *error)
{
    if (field->type == MANIFEST_URL) {
        const char *fault = url_fault(value->text);
        *(struct bytes *)part(field, record) = value->text;
        return fault != NULL ? yaml_fault(value, error, "%s %s", field->name, fault)
               : value->text.length <= field->most
                   ? STATUS_OK
                   : yaml_fault(value, error, "%s has at most %" PRIu64 " bytes", field->name, field->most);
    }
    if (field->type == MANIFEST_TEXT) {
        struct error why;
        *(struct bytes *)part(field, record) = value->text;
        if (field->offset == AT(model.source) && value->text.length > 0 &&
            hub_source_check((const char *)value->text.data, &why) != STATUS_OK) {
            return yaml_fault(value, error, "%s: %s", field->name, why.text);
        }
        if (field->offset == AT(model.spread) && value->text.length > 0 && labels_key_fault(value->text) != NULL) {
            return yaml_fault(value, error, "%s: '%s' %s", field->name, (const char *)value->text.data,
                              labels_key_fault(value->text));
        }
        return value->text.length >= field->least && value->text.length <= field->most
                   ? STATUS_OK
                   : yaml_fault(value, error, "%s has %" PRIu64 " to %" PRIu64 " bytes", field->name, field->least,
                                field->most);
    }
    uint8_t *hash = arena_alloc(arena, CRYPTO_HASH_BYTES);
    if (hash == NULL) {
        return error_set(error, STATUS_LIMIT, "the file holds too much");
    }
    *(struct bytes *)part(field, record) = bytes_of(hash, CRYPTO_HASH_BYTES);
    return crypto_unhex(hash, CRYPTO_HASH_BYTES, (const char *)value->text.data) == STATUS_OK
               ? STATUS_OK
               : yaml_fault(value, error, "%s has %d hexadecimal digits; `shoal key hash` makes it of a key",
                            field->name, 2 * CRYPTO_HASH_BYTES);
}

static enum status read_number(const struct manifest_field *field, const struct yaml *value,
                               struct manifest_record *record, struct error *error)
{
    const char *text = (const char *)value->text.data;
    uint64_t number = 0;
    struct error why;
    enum status status = STATUS_OK;
    if (field->type == MANIFEST_NUMBER) {
        if (!amounts_read_tokens(text, &number) || number < field->least || number > field->most) {
            return yaml_fault(value, error, "%s is a number from %" PRIu64 " to %" PRIu64 ", not %s", field->name,
                              field->least, field->most, text);
        }
    } else if (field->type == MANIFEST_TIME) {
        if (!times_parse_point(text, &number)) {
            return yaml_fault(value, error, "%s is a time such as 2027-03-01 or 2027-03-01T09:30:00Z, not %s",
                              field->name, text);
        }
    } else {
        status = (field->type == MANIFEST_MONEY ? money_read_amount : money_read)(field->name, text, &number, &why);
    }
    if (status != STATUS_OK) {
        return yaml_fault(value, error, "%s", why.text);
    }
    *(uint64_t *)part(field, record) =
        (field->type == MANIFEST_PRICE ? number / MONEY_PRICED_TOKENS : number) + field->is_plus_one;
    return STATUS_OK;
}

enum status manifest_field_read(const struct manifest_field *field, const struct yaml *value, struct arena *arena,
                                struct manifest_record *record, struct error *error)
{
    manifest_field_clear(field, record);
    if (value->kind == YAML_NULL) {
        return STATUS_OK;
    }
    if (field->type == MANIFEST_NAMES) {
        return read_names(field, value, arena, record, error);
    }
    if (value->kind != YAML_TEXT) {
        return yaml_fault(value, error, "%s is one value, not a %s", field->name,
                          value->kind == YAML_MAP ? "map" : "list");
    }
    return field->words != NULL ? read_word(field, value, record, error)
           : is_text(field)     ? read_text(field, value, arena, record, error)
                                : read_number(field, value, record, error);
}
