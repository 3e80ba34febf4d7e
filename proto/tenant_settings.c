/* proto/tenant_settings.c: see tenant_settings.h. */
#include "proto/tenant_settings.h"

#include <string.h>

#include "base/check.h"
#include "base/input/value.h"

/* clang-format off */
#define ROW(name_, member, sets, type_, risk_, ...) \
    .field = {.name = (name_), .offset = offsetof(struct proto_view_tenant, member), .type = SETTING_##type_, \
              .risk = SETTING_##risk_, __VA_ARGS__}, \
    .value_offset = offsetof(struct proto_cmd_tenant_target, member), .sets_offset = offsetof(struct proto_cmd_tenant_target, sets)

const struct tenant_setting tenant_settings[] = {
    {ROW("ttft_ms", ttft_ms, sets_ttft, NUMBER, SAFE, .most = 3600000, .flag = "ttft", .value = "TIME", .label = "TTFT", .unit = "ms", .flag_refuses_0 = true,
         .help = "TTFT target in milliseconds, for routing, load shedding and scaling; 0: each model's own"),
     .flag_help = "Target for the time to first token, in place of each model's own; '' removes it",
     .must_be = "a time from 1ms to 1h, such as 500ms, or '' for none"},
    {ROW("fallback", takes_fallback, sets_fallback, SWITCH, SAFE, .words = SETTING_OFF_ON, .flag = "fallback", .value = "HOW", .label = "FALLBACK",
         .help = "whether a model's fallback may answer the requests that would miss their TTFT target"),
     .flag_help = "Let a model's fallback answer the requests that would miss the target"},
    {ROW("providers", uses_providers, sets_providers, SWITCH, RISES, .harm = "have its prompts sent to hosted providers",
         .words = SETTING_OFF_ON, .flag = "providers", .value = "HOW", .label = "PROVIDERS",
         .help = "whether its prompts may go to hosted providers, whose caches all tenants share"),
     .flag_help = "Let the tenant's prompts go to hosted providers, whose caches all tenants share"},
    {ROW("record_s", record_s, sets_record, NUMBER, CHANGES, .harm = "have its prompts recorded for longer, or lose recorded ones",
         .most = 7776000, .flag = "record", .value = "TIME", .label = "RECORD", .unset = "off",
         .help = "seconds for which routers keep its prompts on their disks, for `shoal distill`; 0: they are not recorded"),
     .flag_help = "Keep the tenant's prompts on the routers' disks for this long, for `shoal distill`; off deletes them",
     .must_be = "how long prompts are kept, such as 7d and at most 90d, or off"},
    {ROW("within", within, sets_within, TEXT, WIDENS, .harm = "no longer stay within ",
         .most = 96, .syntax = SETTING_LABEL, .flag = "within", .value = "KEY=VALUE", .label = "WITHIN",
         .help = "label that the nodes and routers which serve it must have, such as region=eu; none: any may"),
     .flag_help = "Serve the tenant only on nodes and routers with this label, such as region=eu; '' lifts the rule",
     .must_be = "one label, such as region=eu, or '' for anywhere"},
    {ROW("store_responses_s", store_responses_s, sets_store_responses, NUMBER, FALLS, .harm = "lose stored responses",
         .most = 315360000, .flag = "store-responses", .value = "TIME",
         .label = "RESPONSES", .unset = "off",
         .help = "seconds for which routers keep its responses, for previous_response_id; 0: they are not stored"),
     .flag_help = "Keep the tenant's responses on the routers' disks for this long, for previous_response_id; off deletes them",
     .must_be = "how long responses are kept, such as 30d and at most 3650d, or off"},
    {ROW("log_users", logs_users, sets_logs_users, SWITCH, RISES, .harm = "have its end users named in logs",
         .words = SETTING_OFF_ON, .flag = "log-users", .value = "HOW", .label = "USERS",
         .help = "whether request records and the access log name the end user of each request"),
     .flag_help = "Name each request's end user in `shoal requests`, and with its cost in the access log"},
    {ROW("weight", weight, sets_weight, NUMBER, SAFE, .most = 1000, .flag = "weight", .value = "N", .label = "WEIGHT", .unit = "", .flag_refuses_0 = true,
         .help = "its share of a full model, beside the other tenants of a tier; 0 means 1"),
     .flag_help = "Give the tenant N times the share of a full model that a tenant without a weight gets",
     .must_be = "a whole number from 1 to 1000"},
};

#define GROUPS(list, harm_, help_) \
    {.name = #list, .type = SETTING_LIST, .offset = offsetof(struct proto_view_tenant, list), .item_bytes_max = 128, .most = 16, \
     .risk = SETTING_RISES, .harm = harm_, .help = help_}
#define PERSON(group_, name_, field, type_, ...) \
    {.group = "each_person." group_, .name = name_, .type = SETTING_##type_, .offset = offsetof(struct proto_view_tenant, person_##field), \
     .most = VALUE_COUNT_MAX, .risk = SETTING_CLEARED, .harm = "lose a bound on each person", __VA_ARGS__}

const struct setting tenant_people_settings[] = {
    GROUPS(members, "be open to more people", "ISSUER/GROUP or ISSUER/ADDRESS: the people who may use the tenant, and get their own key"),
    GROUPS(leads, "let more people manage its keys", "ISSUER/GROUP: members who also manage its keys"),
    PERSON("budget", "month", month, MONEY, .is_plus_one = true, .help = "spending limit of each personal key, per month"),
    PERSON("budget", "day", day, MONEY, .is_plus_one = true, .help = "spending limit of each personal key, per day"),
    PERSON("budget", "tokens_month", month_tokens, NUMBER, .is_plus_one = true, .help = "token limit of each personal key, per month"),
    PERSON("budget", "tokens_day", day_tokens, NUMBER, .is_plus_one = true, .help = "token limit of each personal key, per day"),
    PERSON("limits", "requests", requests, NUMBER, .unit = SETTING_PER_MINUTE, .help = "requests of each personal key, per minute"),
    PERSON("limits", "tokens", tokens, NUMBER, .unit = SETTING_PER_MINUTE, .help = "tokens of each personal key, per minute"),
    PERSON("limits", "streams", streams, NUMBER, .help = "concurrent responses of each personal key"),
};

#define KEY(name_, field, type_, risk_) \
    .name = (name_), .offset = offsetof(struct proto_view_key, field), .type = SETTING_##type_, .risk = SETTING_##risk_

const struct setting key_settings[] = {
    {KEY("label", label, TEXT, SAFE), .most = 64, .help = "description of the key"},
    {KEY("hash", hash, HASH, SAFE), .help = "hash of the key, from `shoal key hash`, or its SHA-256"},
    {KEY("models", models, LIST, WIDENS), .harm = "be valid for more models", .item_bytes_max = 96, .most = 256, .syntax = SETTING_NAME,
     .help = "models or aliases that the key may use and see; none: all"},
    {KEY("expires", expires_s, TIME, WIDENS), .harm = "be valid for longer", .help = "2027-03-01 or 2027-03-01T09:30:00Z"},
    {KEY("tier", tier, CHOICE, SAFE), .words = "default|flex|priority",
     .help = "service tier under load: priority goes first; flex goes last and is shed first"},
    {KEY("scope", scope, CHOICE, RISES), .harm = "see the whole fleet", .words = "models|view",
     .help = "models: call models and read its own usage; view: also see the whole fleet in the web console"},
    {KEY("issuer", issuer, TEXT, CHANGES), .harm = "stand for other tokens", .most = 32,
     .help = "issuer whose tokens act as this key, if they have its claims"},
    {KEY("claims", claims, TEXT, CHANGES), .harm = "stand for other tokens", .most = 512, .syntax = SETTING_CLAIMS,
     .help = "claims that a token must have, such as {sub: indexer}; the key then needs no hash"},
};

#define ISSUER_ROW(name_, field, type_, risk_) \
    .name = (name_), .offset = offsetof(struct proto_view_issuer, field), .type = SETTING_##type_, .risk = SETTING_##risk_
#define ISSUER(...) ISSUER_ROW(__VA_ARGS__), .harm = "accept other tokens"

const struct setting issuer_settings[] = {
    {ISSUER("url", url, URL, CHANGES), .most = 256, .help = "the OpenID Connect provider, exactly as in its tokens' iss"},
    {ISSUER("other_urls", other_urls, LIST, RISES), .item_bytes_max = 128, .most = 4,
     .help = "further values of iss, with the same signing keys and people; or give url a list"},
    {ISSUER("audience", audience, TEXT, CHANGES), .most = 256, .help = "aud of the tokens that routers accept"},
    {ISSUER("other_audiences", other_audiences, LIST, RISES), .item_bytes_max = 128, .most = 8, .help = "further audiences; or give audience a list"},
    {ISSUER("audience_claim", audience_claim, CHOICE, RISES), .words = "aud|client_id",
     .help = "client_id: that claim is the audience of a token without aud"},
    {ISSUER("subject", subject, LIST, CHANGES), .item_bytes_max = 64, .most = 4,
     .help = "claims, of which the first that a token has names its person; none: sub"},
    {ISSUER("groups", groups, TEXT, CHANGES), .most = 128, .help = "claim with a person's groups"},
    {ISSUER_ROW("sign_in", sign_in, URL, SAFE), .most = 256, .help = "URL of `shoal api`, which routers tell people who need a key"},
    {ISSUER("ca", ca, TEXT, CHANGES), .most = 8192, .help = "certificate of the provider's private CA, as PEM text"},
    {ISSUER("keys", given_keys, TEXT, CHANGES), .most = 16384, .help = "public signing keys as the text of a JWK Set, if they can't be fetched"},
};
/* clang-format on */

const size_t tenant_settings_count = COUNT_OF(tenant_settings);
const size_t tenant_people_settings_count = COUNT_OF(tenant_people_settings);
const size_t key_settings_count = COUNT_OF(key_settings);
const size_t issuer_settings_count = COUNT_OF(issuer_settings);
_Static_assert(COUNT_OF(tenant_settings) <= TENANT_SETTINGS_MAX, "the CLI's tables have room for so many");

void tenant_setting_put(const struct tenant_setting *row, const struct proto_view_tenant *from,
                        struct proto_cmd_tenant_target *command)
{
    *(bool *)((char *)command + row->sets_offset) = true;
    memcpy((char *)command + row->value_offset, (const char *)from + row->field.offset, setting_bytes(&row->field));
}

bool tenant_setting_take(const struct tenant_setting *row, const struct proto_cmd_tenant_target *command,
                         struct proto_view_tenant *to)
{
    const bool sets = *(const bool *)((const char *)command + row->sets_offset);
    if (sets) {
        memcpy(setting_field(&row->field, to), (const char *)command + row->value_offset, setting_bytes(&row->field));
    }
    return sets;
}
