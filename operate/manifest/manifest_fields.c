/* operate/manifest/manifest_fields.c: see manifest_fields.h. */
#include "operate/manifest/manifest_fields.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/input/url.h"
#include "base/input/value.h"
#include "base/utc.h"
#include "hub/supply.h"
#include "operate/setting_fault.h"
#include "operate/yaml_json.h"
#include "proto/tenant_settings.h"
#include "sched/labels.h"

enum { URL_MAX_BYTES = 1024 };

/* clang-format off */
#define AT(field) offsetof(struct manifest_record, field)
#define ROW(name_, field, type_, risk_) .name = (name_), .offset = AT(field), .type = SETTING_##type_, .risk = SETTING_##risk_

#define BUDGET(kind, name_, type_, help_) \
    {ROW(name_, budgets[kind], type_, CLEARED), .harm = "lose a budget", .group = "budget", .most = VALUE_COUNT_MAX, .is_plus_one = true, \
     .help = help_}
#define ALERT_URL \
    {ROW("alert_url", alert_url, URL, SAFE), .group = "budget", .most = URL_MAX_BYTES, \
     .help = "webhook for alerts at 50, 80 and 100 % of a budget; none: use the one under defaults"}
#define BUDGETS \
    BUDGET(PROTO_BUDGET_MONTH, "month", MONEY, "spending limit per month"), \
    BUDGET(PROTO_BUDGET_DAY, "day", MONEY, "spending limit per day"), \
    BUDGET(PROTO_BUDGET_TOTAL, "total", MONEY, "total spending limit"), \
    BUDGET(PROTO_BUDGET_MONTH_TOKENS, "tokens_month", NUMBER, "token limit per month, input plus output"), \
    BUDGET(PROTO_BUDGET_DAY_TOKENS, "tokens_day", NUMBER, "token limit per day"), \
    BUDGET(PROTO_BUDGET_TOTAL_TOKENS, "tokens_total", NUMBER, "total token limit"), \
    {ROW("grace", grace.money, MONEY, SAFE), .group = "budget", \
     .help = "amount by which each spending limit may be exceeded while no leader responds"}, \
    {ROW("tokens_grace", grace.tokens, NUMBER, SAFE), .group = "budget", .most = VALUE_COUNT_MAX, \
     .help = "tokens by which each token limit may be exceeded while no leader responds"}
#define LIMIT(kind, name_, unit_, help_) \
    {ROW(name_, limits[kind], NUMBER, CLEARED), .harm = "lose a rate limit", .group = "limits", .most = VALUE_COUNT_MAX, .unit = unit_, \
     .help = help_}
#define LIMITS \
    LIMIT(LIMIT_REQUESTS, "requests", SETTING_PER_MINUTE, "requests per minute"), \
    LIMIT(LIMIT_TOKENS, "tokens", SETTING_PER_MINUTE, "tokens per minute, input plus output"), \
    LIMIT(LIMIT_STREAMS, "streams", NULL, "concurrent responses")

/* Of tenants and of keys, beside those of proto/tenant_settings.h. */
static const struct setting bounds[] = {
    {ROW("owner", is_apis, CHOICE, SAFE), .words = "file|api",
     .help = "api: files leave alone what the admin API can set; file: take it over from the API"},
    BUDGETS, ALERT_URL, LIMITS};
static const struct setting node_fields[] = {
    {ROW("price", price_hour, HOURLY, CLEARED), .harm = "have no price", .help = "hourly price, with at most four decimals"},
    {ROW("labels", labels, LIST, SAFE), .item_bytes_max = 96, .most = LABELS_MAX, .syntax = SETTING_LABEL, .help = "node labels, such as gpu=h100"},
    {ROW("copies", copies, NUMBER, SAFE), .most = 64,
     .help = "maximum replicas of one model on the node; 0: one, or as many as fit on its GPUs"},
    {ROW("power", power, CHOICE, SAFE), .words = "manual|auto",
     .help = "auto: the leader powers the node off while it is empty, and on when a replica needs it"},
};
static const struct setting defaults_fields[] = {ALERT_URL};
static const struct setting allowance_fields[] = {BUDGETS, LIMITS};
/* clang-format on */

/* Appends rows whose record is at `offset` in a manifest_record. */
static void add_rows(struct setting list[SETTINGS_MAX], size_t *count, const struct setting *rows, size_t rows_count,
                     size_t offset)
{
    CHECK(*count + rows_count <= SETTINGS_MAX);
    for (size_t i = 0; i < rows_count; i++) {
        list[*count] = rows[i];
        list[(*count)++].offset += offset;
    }
}

const struct manifest_fields *manifest_fields(enum manifest_kind kind)
{
    static struct setting tenant_fields[SETTINGS_MAX], key_fields[SETTINGS_MAX], issuer_fields[SETTINGS_MAX];
    static struct manifest_fields all[MANIFEST_KINDS] = {
        [MANIFEST_MODEL] = {"model", "models", settings, 0},
        [MANIFEST_TENANT] = {"tenant", "tenants", tenant_fields, 0},
        [MANIFEST_KEY] = {"key", "keys", key_fields, 0},
        [MANIFEST_NODE] = {"node", "nodes", node_fields, COUNT_OF(node_fields)},
        [MANIFEST_DEFAULTS] = {"defaults", "defaults", defaults_fields, COUNT_OF(defaults_fields)},
        [MANIFEST_ALLOWANCE] = {"allowance", "per_model", allowance_fields, COUNT_OF(allowance_fields)},
        [MANIFEST_ISSUER] = {"issuer", "issuers", issuer_fields, 0},
    };
    if (all[MANIFEST_MODEL].count == 0) {
        size_t *of_tenants = &all[MANIFEST_TENANT].count, *of_keys = &all[MANIFEST_KEY].count;
        for (size_t i = 0; i < tenant_settings_count; i++) {
            add_rows(tenant_fields, of_tenants, &tenant_settings[i].field, 1, AT(tenant));
        }
        add_rows(tenant_fields, of_tenants, bounds, COUNT_OF(bounds), 0);
        add_rows(tenant_fields, of_tenants, tenant_people_settings, tenant_people_settings_count, AT(tenant));
        add_rows(key_fields, of_keys, key_settings, key_settings_count, AT(key));
        add_rows(key_fields, of_keys, bounds, COUNT_OF(bounds), 0);
        add_rows(issuer_fields, &all[MANIFEST_ISSUER].count, issuer_settings, issuer_settings_count, AT(issuer));
        all[MANIFEST_MODEL].count = settings_count;
    }
    return &all[kind];
}

/* A new setting stays with operators until it is named here. */
#define API_FIELDS                                                                                                     \
    "ttft_ms|fallback|log_users|members|leads|label|models|expires|tier|scope|issuer|claims|month|day|total|tokens_"   \
    "month|tokens_day|tokens_total|requests|tokens|streams|weight"

manifest_field_set manifest_api_fields(enum manifest_kind kind)
{
    const struct manifest_fields *fields = manifest_fields(kind);
    manifest_field_set set = 0;
    for (size_t i = 0; i < fields->count; i++) {
        set |= (manifest_field_set)(setting_word_position(API_FIELDS, bytes_of_text(fields->list[i].name)) >= 0) << i;
    }
    return set;
}

bool manifest_field_takes_more(const struct setting *field)
{
    return field->offset == AT(issuer.url) || field->offset == AT(issuer.audience);
}

const char *manifest_field_name(const struct setting *field, char out[32])
{
    snprintf(out, 32, "%s%s%s", field->group != NULL ? field->group : "", field->group != NULL ? "." : "", field->name);
    return out;
}

struct manifest_step manifest_group_step(const char *from, const char *to)
{
    struct manifest_step step = {0};
    from = from != NULL ? from : "";
    to = to != NULL ? to : "";
    while (*from != '\0' || *to != '\0') {
        const struct bytes left = bytes_of(from, strcspn(from, ".")), entered = bytes_of(to, strcspn(to, "."));
        const bool differs = step.closes + step.opens > 0 || !bytes_equal(left, entered);
        step.closes += differs && left.length > 0;
        if (differs && entered.length > 0) {
            (void)bytes_to_text(step.names[step.opens++], sizeof(step.names[0]), entered);
        }
        from += left.length + (from[left.length] == '.');
        to += entered.length + (to[entered.length] == '.');
    }
    return step;
}

bool manifest_field_is_default(const struct setting *field, const struct manifest_record *record)
{
    struct manifest_record empty = {0};
    setting_reset(field, &empty);
    return setting_equal(field, record, &empty);
}

bool manifest_field_is_percent(const struct setting *field)
{
    return field->unit != NULL && strcmp(field->unit, "%") == 0;
}

bool manifest_field_is_per_minute(const struct setting *field)
{
    return field->unit != NULL && strcmp(field->unit, SETTING_PER_MINUTE) == 0;
}

/* A group's own name may have commas, as LDAP's cn=a,ou=b has. */
static bool has_joined_groups(const struct setting *field, const struct manifest_record *record)
{
    size_t count;
    const struct proto_name *groups = setting_list(field, record, &count);
    for (size_t i = 0; i < count; i++) {
        if (bytes_contains(groups[i].name, ",") && !bytes_contains(groups[i].name, "=")) {
            return true;
        }
    }
    return false;
}

const char *manifest_field_warning(const struct setting *field, const struct manifest_record *record)
{
    if (field->offset == AT(tenant.members) || field->offset == AT(tenant.leads)) {
        return has_joined_groups(field, record) ? "a text with commas is one group; write several as [a, b]" : NULL;
    }
    return NULL;
}

bool manifest_field_needs_null(const struct setting *field)
{
    const bool is_count = field->type == SETTING_NUMBER && !field->is_plus_one;
    return (field->risk & SETTING_CLEARED) != 0 && (is_count || field->type == SETTING_LIST);
}

/* ---- writing ----------------------------------------------------------------------------------------------------- */

static void write_names(const struct setting *field, const struct manifest_record *record, struct buf *out)
{
    size_t count;
    const struct proto_name *names = setting_list(field, record, &count);
    buf_append_u8(out, '[');
    for (size_t i = 0; i < count; i++) {
        buf_append_text(out, i > 0 ? ", " : "");
        yaml_write_text(out, names[i].name);
    }
    buf_append_u8(out, ']');
}

static void write_number(const struct setting *field, uint64_t number, struct buf *out)
{
    char time[UTC_BYTES], money[MONEY_BYTES];
    if ((field->is_plus_one || field->type == SETTING_TIME) && number == 0) {
        buf_append_text(out, "null");
        return;
    }
    const uint64_t value = number - field->is_plus_one;
    if (field->type == SETTING_NUMBER) {
        buf_printf(out, "%" PRIu64, value);
    } else if (field->type == SETTING_TIME) {
        buf_append_text(out, utc_text(value, time));
    } else {
        buf_append_text(out, money_write(field->type == SETTING_PRICE ? value * MONEY_PRICED_TOKENS : value, 0, money));
    }
}

void manifest_field_write(const struct setting *field, const struct manifest_record *record, struct buf *out)
{
    char hash[2 * CRYPTO_HASH_BYTES + 1];
    switch (field->type) {
    case SETTING_TEXT:
    case SETTING_URL:
        (field->syntax == SETTING_CLAIMS && record->key.claims.length > 0 ? buf_append_bytes : yaml_write_text)(
            out, setting_text(field, record));
        break;
    case SETTING_WORD:
    case SETTING_SWITCH:
        buf_append_bytes(out, setting_text(field, record));
        break;
    case SETTING_CHOICE:
        buf_append_bytes(out, setting_word_at(field->words, setting_number(field, record)));
        break;
    case SETTING_LIST:
        write_names(field, record, out);
        break;
    case SETTING_HASH: {
        const struct bytes bytes = setting_text(field, record);
        crypto_hex(hash, bytes.data, MIN_OF(bytes.length, (size_t)CRYPTO_HASH_BYTES));
        buf_printf(out, "\"%s\"", hash); /* all digits, or with an e between them, it would be a number to others */
        break;
    }
    default:
        write_number(field, setting_number(field, record), out);
        break;
    }
}

void manifest_field_write_json(const struct setting *field, const struct manifest_record *record, const char *key,
                               struct json_writer *json)
{
    struct buf text;
    size_t count;
    if (field->type == SETTING_LIST) {
        const struct proto_name *names = setting_list(field, record, &count);
        json_begin_array(json, key);
        for (size_t i = 0; i < count; i++) {
            json_add_bytes(json, NULL, names[i].name);
        }
        json_end(json);
        return;
    }
    if (field->type == SETTING_TEXT || field->type == SETTING_URL) {
        json_add_bytes(json, key, setting_text(field, record));
        return;
    }
    buf_init(&text, 256); /* a word, a number, or digits in quotes */
    manifest_field_write(field, record, &text);
    const bool is_bare = field->type == SETTING_NUMBER || field->type == SETTING_HASH ||
                         bytes_equal(buf_bytes(&text), BYTES_LITERAL("null"));
    if (is_bare) {
        buf_append_bytes(json_add_raw(json, key), buf_bytes(&text));
    } else {
        json_add_bytes(json, key, buf_bytes(&text));
    }
    buf_free(&text);
}

/* ---- reading ----------------------------------------------------------------------------------------------------- */

static enum status read_names(const struct setting *field, const struct yaml *value, struct arena *arena,
                              struct manifest_record *record, struct error *error)
{
    if (value->kind == YAML_TEXT) { /* as a flag has it */
        value = yaml_split(value, field->syntax == SETTING_NAME ? "," : "", arena);
    }
    if (value == NULL) {
        return error_set(error, STATUS_LIMIT, "the file is too large");
    }
    if (value->kind != YAML_LIST || value->count > field->most) {
        return yaml_fault(value, error, "%s must be a list of at most %" PRIu64 " names, such as [a, b]", field->name,
                          field->most);
    }
    struct proto_name *names = arena_alloc_array(arena, value->count + 1, sizeof(*names));
    if (names == NULL) {
        return error_set(error, STATUS_LIMIT, "the file is too large");
    }
    size_t count = 0;
    struct labels labels = {0};
    for (const struct yaml *item = value->children; item != NULL; item = item->next) {
        if (item->kind != YAML_TEXT || item->text.length == 0 || item->text.length > field->item_bytes_max) {
            return yaml_fault(item, error, "%s must hold names of 1 to %" PRIu64 " bytes", field->name,
                              field->item_bytes_max);
        }
        const char *fault = field->syntax == SETTING_LABEL ? labels_fault(item->text) : NULL;
        if (fault == NULL && field->syntax == SETTING_LABEL &&
            (!labels_set(&labels, item->text) || labels.count == count)) {
            fault = "has a duplicate key";
        }
        if (fault != NULL) {
            return yaml_fault(item, error, "%s: '%s' %s", field->name, (const char *)item->text.data, fault);
        }
        names[count++].name = item->text;
    }
    setting_set_list(field, record, names, count);
    return STATUS_OK;
}

static enum status read_word(const struct setting *field, const struct yaml *value, struct manifest_record *record,
                             struct error *error)
{
    const int position = value_choice(field->words, (const char *)value->text.data);
    if (position < 0) {
        return yaml_fault(value, error, "%s must be one of %s, not %s", field->name, field->words,
                          (const char *)value->text.data);
    }
    if (field->type == SETTING_SWITCH) {
        setting_set_switch(field, record, (uint64_t)position);
    } else if (field->type == SETTING_CHOICE) {
        *(uint64_t *)setting_field(field, record) = (uint64_t)position;
    } else {
        *(struct bytes *)setting_field(field, record) =
            (uint64_t)position != field->otherwise ? value->text : (struct bytes){0};
    }
    return STATUS_OK;
}

static enum status read_text(const struct setting *field, const struct yaml *value, struct arena *arena,
                             struct manifest_record *record, struct error *error)
{
    if (field->type == SETTING_URL) {
        const char *fault = url_fault(value->text);
        *(struct bytes *)setting_field(field, record) = value->text;
        return fault != NULL ? yaml_fault(value, error, "%s %s", field->name, fault)
               : value->text.length <= field->most
                   ? STATUS_OK
                   : yaml_fault(value, error, "%s may have at most %" PRIu64 " bytes", field->name, field->most);
    }
    if (field->type == SETTING_TEXT) {
        struct error why;
        *(struct bytes *)setting_field(field, record) = value->text;
        if (field->syntax == SETTING_SOURCE && value->text.length > 0 &&
            hub_source_check((const char *)value->text.data, &why) != STATUS_OK) {
            return yaml_fault(value, error, "%s: %s", field->name, why.text);
        }
        const char *fault = value->text.length > 0 ? setting_fault(field, value->text) : NULL;
        if (fault != NULL) {
            return yaml_fault(value, error, "%s: '%.100s' %s", field->name, (const char *)value->text.data, fault);
        }
        return value->text.length >= field->least && value->text.length <= field->most
                   ? STATUS_OK
                   : yaml_fault(value, error, "%s must have %" PRIu64 " to %" PRIu64 " bytes", field->name,
                                field->least, field->most);
    }
    uint8_t *hash = arena_alloc(arena, CRYPTO_HASH_BYTES);
    if (hash == NULL) {
        return error_set(error, STATUS_LIMIT, "the file is too large");
    }
    *(struct bytes *)setting_field(field, record) = bytes_of(hash, CRYPTO_HASH_BYTES);
    return crypto_unhex(hash, CRYPTO_HASH_BYTES, (const char *)value->text.data) == STATUS_OK
               ? STATUS_OK
               : yaml_fault(value, error, "%s must have %d hexadecimal digits; `shoal key hash` computes it",
                            field->name, 2 * CRYPTO_HASH_BYTES);
}

/* Each value is a text, however it looks. */
static enum status write_claims(struct json_writer *json, const struct yaml *map, struct error *error)
{
    bool is_sound = map->kind == YAML_MAP && map->children != NULL;
    json_begin_object(json, NULL);
    for (const struct yaml *claim = map->children; is_sound && claim != NULL; claim = claim->next) {
        is_sound = claim->kind == YAML_TEXT && claim->text.length > 0;
        json_add_bytes(json, (const char *)claim->key->text.data, claim->text);
    }
    json_end(json);
    return is_sound ? STATUS_OK
                    : yaml_fault(map, error, "claims must be a map of at least one text, such as {sub: indexer}");
}

/* A map is stored as its flag has it: as JSON. */
static enum status read_object(const struct setting *field, const struct yaml *map, struct arena *arena,
                               struct manifest_record *record, struct error *error)
{
    struct buf text;
    buf_init(&text, field->most);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    if ((field->syntax == SETTING_CLAIMS ? write_claims : yaml_json_write)(&json, map, error) != STATUS_OK) {
        buf_free(&text);
        return STATUS_INVALID;
    }
    struct yaml written = *map;
    written.text = bytes_of(text.overflow ? NULL : arena_strndup(arena, buf_text(&text), text.length), text.length);
    buf_free(&text);
    return written.text.data != NULL
               ? read_text(field, &written, arena, record, error)
               : yaml_fault(map, error, "%s may have at most %" PRIu64 " bytes", field->name, field->most);
}

/* A list of shares is stored as its flag has it: "10%,50%". */
static enum status read_shares(const struct setting *field, const struct yaml *list, struct arena *arena,
                               struct manifest_record *record, struct error *error)
{
    size_t size = 1;
    for (const struct yaml *item = list->children; item != NULL; item = item->next) {
        if (item->kind != YAML_TEXT || item->text.length == 0) {
            return yaml_fault(item, error, "%s must be a list of shares, such as [10%%, 50%%]", field->name);
        }
        size += item->text.length + 1;
    }
    char *text = arena_alloc(arena, size);
    if (text == NULL) {
        return error_set(error, STATUS_LIMIT, "the file is too large");
    }
    size_t length = 0;
    for (const struct yaml *item = list->children; item != NULL; item = item->next) {
        length += (size_t)snprintf(text + length, size - length, "%s%s", length > 0 ? "," : "",
                                   (const char *)item->text.data);
    }
    const struct yaml joined = {
        .kind = YAML_TEXT, .line = list->line, .column = list->column, .text = bytes_of(text, length)};
    return read_text(field, &joined, arena, record, error);
}

static bool read_count(const struct setting *field, struct bytes text, uint64_t *out)
{
    char digits[16];
    if (manifest_field_is_percent(field) && bytes_ends_with(text, BYTES_LITERAL("%")) &&
        text.length <= sizeof(digits)) {
        return value_count(
            bytes_to_text(digits, sizeof(digits), bytes_trim_end(bytes_of(text.data, text.length - 1), " ")), out);
    }
    return manifest_field_is_per_minute(field) ? value_per_minute((const char *)text.data, out)
                                               : value_count_of(field->name, (const char *)text.data, out);
}

static enum status read_number(const struct setting *field, const struct yaml *value, struct manifest_record *record,
                               struct error *error)
{
    const char *text = (const char *)value->text.data;
    uint64_t number = 0;
    struct error why;
    enum status status = STATUS_OK;
    if (field->type == SETTING_NUMBER) {
        if (!read_count(field, value->text, &number) || number < field->least || number > field->most) {
            return yaml_fault(value, error, "%s must be a number from %" PRIu64 " to %" PRIu64 ", not %s%s",
                              field->name, field->least, field->most, text,
                              field->effect == SETTING_SCALE && strstr(text, "..") != NULL
                                  ? "; a range is replicas_min and replicas_max"
                                  : "");
        }
    } else if (field->type == SETTING_TIME) {
        if (!value_instant(text, &number)) {
            return yaml_fault(
                value, error, "%s must be a time such as 2027-03-01 or 2027-03-01T09:30:00Z, not %s%s", field->name,
                text,
                value_duration(text, VALUE_SECOND_US, &number) ? ": a duration would start again with each apply" : "");
        }
        number = MAX_OF(number, (uint64_t)1); /* 0 would be "never" */
    } else {
        status = (field->type == SETTING_MONEY ? money_read_amount : money_read)(field->name, text, &number, &why);
    }
    if (status != STATUS_OK) {
        return yaml_fault(value, error, "%s", why.text);
    }
    *(uint64_t *)setting_field(field, record) =
        (field->type == SETTING_PRICE ? number / MONEY_PRICED_TOKENS : number) + field->is_plus_one;
    return STATUS_OK;
}

static enum status read_value(const struct setting *field, const struct yaml *value, struct arena *arena,
                              struct manifest_record *record, struct error *error)
{
    if (field->type == SETTING_LIST) {
        return read_names(field, value, arena, record, error);
    }
    if (field->syntax == SETTING_SHARES && value->kind == YAML_LIST) {
        return read_shares(field, value, arena, record, error);
    }
    if (field->syntax == SETTING_CLAIMS || (field->syntax == SETTING_REQUEST_FIELDS && value->kind == YAML_MAP)) {
        return read_object(field, value, arena, record, error);
    }
    if (value->kind != YAML_TEXT) {
        return yaml_fault(value, error, "%s must be a single value, not a %s", field->name,
                          value->kind == YAML_MAP ? "map" : "list");
    }
    return field->words != NULL     ? read_word(field, value, record, error)
           : setting_is_text(field) ? read_text(field, value, arena, record, error)
                                    : read_number(field, value, record, error);
}

enum status manifest_field_read(const struct setting *field, const struct yaml *value, struct arena *arena,
                                struct manifest_record *record, struct error *error)
{
    setting_reset(field, record);
    if (value->kind == YAML_NULL) {
        return STATUS_OK;
    }
    const enum status status = read_value(field, value, arena, record, error);
    if (status != STATUS_OK || !manifest_field_needs_null(field) || !setting_is_clear(field, record)) {
        return status;
    }
    if (field->type == SETTING_LIST) {
        return yaml_fault(value, error, "%s can't be an empty list: name at least one, or write null for all",
                          field->name);
    }
    return yaml_fault(value, error, "%s can't be 0: give at least 1, or write null for no limit", field->name);
}
