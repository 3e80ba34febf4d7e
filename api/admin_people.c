/* api/admin_people.c: the caller as a person: their record, their keys and what they may spend; and blocks. See admin.h. */
#include <inttypes.h>

#include "api/admin.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "operate/person_find.h"
#include "proto/capacity.h"
#include "router/openai/api_http.h"

enum { DAY_S = 86400, RECORD_HOURS = 30 * 24, LISTED_KEYS_MAX = 100, FINGERPRINT_BYTES = 8 };

/* ---- the record -------------------------------------------------------------------------------------------------- */

static bool has_block(const void *blocks, struct bytes person)
{
    const struct proto_fleet *fleet = blocks;
    for (size_t i = 0; i < fleet->blocked_count; i++) {
        if (bytes_equal(fleet->blocked[i].person, person)) {
            return true;
        }
    }
    return false;
}

static bool have_lines(struct bytes lines, struct bytes wanted)
{
    while (wanted.length > 0) {
        if (!people_have_line(lines, people_take_line(&wanted))) {
            return false;
        }
    }
    return true;
}

static bool is_current(const struct proto_person *record, const struct proto_person *now)
{
    const bool is_recent = record->hour == 0 || record->hour + RECORD_HOURS > clock_wall_us() / 1000000 / 3600;
    return is_recent && bytes_equal(record->claims, now->claims) && have_lines(record->subjects, now->subjects) &&
           have_lines(record->names, now->names);
}

/* Anybody may have an account at a public provider, so strangers get no record. */
static bool has_role(const struct admin_call *call)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    bool has = admin_roles(call, NULL) != ADMIN_SIGNED_IN;
    for (size_t i = 0; !has && i < fleet->tenants_count; i++) {
        has = token_group_in(&call->token, call->issuer, &fleet->tenants[i]).length > 0;
    }
    return has;
}

/* Their record from before the issuer's `subject` changed. A guessed subject leads to none. */
static struct bytes find_former(const struct admin_call *call, const struct proto_person *now)
{
    char name[PEOPLE_PERSON_BYTES];
    for (struct bytes rest = now->subjects; call->issuer->subject_count > 0 && rest.length > 0;) {
        const struct proto_person *record =
            person_record(call->admin->fleet, people_join(call->issuer->name, people_take_line(&rest), name));
        if (record != NULL && !bytes_equal(record->claims, now->claims)) {
            return record->person;
        }
    }
    return (struct bytes){0};
}

bool admin_admit_person(struct admin_call *call)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    struct token_texts texts;
    struct proto_cmd_person_put command = {.person = token_person(&call->token, call->issuer, &texts)};
    const struct proto_person *record = person_record(fleet, command.person.person);
    const bool is_blocked = token_is_blocked(&call->token, call->issuer, has_block, fleet);
    command.former = find_former(call, &command.person);
    const bool is_due = record != NULL ? !is_current(record, &command.person) : is_blocked || has_role(call);
    const bool fits = record != NULL || fleet->people_count < CAPACITY_PEOPLE;
    if (fits && (is_due || command.former.length > 0)) {
        if (!admin_propose(call, PROTO_CMD_PERSON_PUT, &command) || !admin_read_fleet(call)) {
            return false;
        }
        call->index = is_blocked || command.former.length > 0 ? call->index : 0; /* routers have no records */
    }
    return !is_blocked || admin_fail(call, 403, "person_blocked", "An operator has blocked this account.");
}

/* ---- their keys -------------------------------------------------------------------------------------------------- */

const struct proto_view_key *admin_own_key(const struct admin_call *call, struct bytes tenant)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    for (size_t i = 0; i < fleet->keys_count; i++) {
        const struct proto_view_key *key = &fleet->keys[i];
        if (bytes_is(key->person, call->token.person) && !key->replaced && bytes_equal(key->tenant, tenant)) {
            return key;
        }
    }
    return NULL;
}

struct proto_cmd_person_key admin_personal(const struct admin_call *call, const struct proto_view_tenant *tenant)
{
    /* Tokens without iat are in the order of their expiry. */
    const double expiry_s = json_number(json_get(call->token.claims, "exp"), 0),
                 issued_s = json_number(json_get(call->token.claims, "iat"), expiry_s);
    struct proto_cmd_person_key command = {.key = {.tenant = tenant->name,
                                                   .person = bytes_of_text(call->token.person),
                                                   .label = bytes_of_text(call->token.name),
                                                   .group = token_group_in(&call->token, call->issuer, tenant)}};
    command.issued_s = issued_s >= 1 && issued_s < 1e15 ? (uint64_t)issued_s : 1;
    return command;
}

static bool write_budgets(struct admin_call *call, const struct proto_view_key *key)
{
    static const char *const kinds[BUDGET_KINDS] = {[PROTO_BUDGET_DAY] = "day",
                                                    [PROTO_BUDGET_MONTH] = "month",
                                                    [PROTO_BUDGET_TOTAL] = "total",
                                                    [PROTO_BUDGET_DAY_TOKENS] = "tokens_day",
                                                    [PROTO_BUDGET_MONTH_TOKENS] = "tokens_month",
                                                    [PROTO_BUDGET_TOTAL_TOKENS] = "tokens_total"};
    char owner[PEOPLE_PERSON_BYTES], money[MONEY_BYTES];
    const struct proto_budgets_ask question = {.owner = people_join(BYTES_LITERAL("key"), key->id, owner)};
    const struct proto_budgets *answer = &(struct proto_budgets){0};
    struct json_writer *json = &call->json;
    struct error error;
    if (key->budgets != 0 &&
        !admin_fail_with(call, OPERATOR_ASK(call->admin->channel, &question, ADMIN_ASK_MS, &answer, &error), &error)) {
        return false;
    }
    json_begin_array(json, "budgets");
    for (size_t i = 0; i < answer->budgets_count; i++) {
        const struct proto_budget_report *budget = &answer->budgets[i];
        json_begin_object(json, NULL);
        json_add_text(json, "kind", kinds[budget->kind]);
        json_add_optional(json, "model", budget->model);
        if (purse_is_of_tokens((enum purse_kind)budget->kind)) {
            json_add_printf(json, "limit", "%" PRIu64, budget->limit);
            json_add_printf(json, "spent", "%" PRIu64, budget->spent);
        } else {
            json_add_text(json, "limit", money_write(budget->limit, 0, money));
            json_add_text(json, "spent", money_write(budget->spent, 0, money));
        }
        json_end(json);
    }
    json_end(json);
    return true;
}

/* The names and aliases that the key may ask for, each once. */
static void write_models(struct admin_call *call, struct bytes tenant, const struct proto_view_key *key)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    struct map listed;
    map_init(&listed, SIZE_MAX);
    json_begin_array(&call->json, "models");
    for (size_t i = 0; i < fleet->models_count; i++) {
        const struct proto_view_model *model = &fleet->models[i];
        const bool has_model =
            key->models_count == 0 || settings_names_have(key->models, key->models_count, model->name);
        for (size_t j = 0; j <= model->aliases_count && admin_may_see(fleet, model, tenant); j++) {
            const struct bytes name = j < model->aliases_count ? model->aliases[j].name : model->name;
            if ((has_model || settings_names_have(key->models, key->models_count, name)) &&
                map_get(&listed, name) == NULL) {
                CHECK(map_put(&listed, name, call) == STATUS_OK);
                json_add_bytes(&call->json, NULL, name);
            }
        }
    }
    json_end(&call->json);
    map_free(&listed);
}

static bool write_membership(struct admin_call *call, const struct proto_view_tenant *tenant, bool is_lead)
{
    const struct proto_view_key none = {0}, *found = admin_own_key(call, tenant->name),
                                *own = found != NULL ? found : &none;
    struct json_writer *json = &call->json;
    char fingerprint[2 * FINGERPRINT_BYTES + 1] = "";
    if (own->hash.length >= FINGERPRINT_BYTES) {
        crypto_hex(fingerprint, own->hash.data, FINGERPRINT_BYTES);
    }
    json_begin_object(json, NULL);
    json_add_bytes(json, "name", tenant->name);
    json_add_bool(json, "lead", is_lead);
    json_add_optional(json, "key", own->id);
    json_add_optional(json, "fingerprint", bytes_of_text(fingerprint));
    json_add_time(json, "expires", own->expires_s);
    write_models(call, tenant->name, own);
    if (!write_budgets(call, own)) {
        return false;
    }
    json_end(json);
    return true;
}

static void write_groups(struct admin_call *call)
{
    const struct json *groups = token_groups(&call->token, call->issuer);
    const bool is_list = json_kind(groups) == JSON_ARRAY;
    json_begin_array(&call->json, "groups");
    for (size_t i = 0; i < (is_list ? json_count(groups) : 1); i++) {
        const char *group = json_text(is_list ? json_at(groups, i) : groups);
        if (group != NULL) {
            json_add_text(&call->json, NULL, group);
        }
    }
    json_end(&call->json);
}

bool admin_me(struct admin_call *call)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    struct json_writer *json = &call->json;
    json_begin_object(json, NULL);
    json_add_text(json, "person", call->token.person);
    json_add_text(json, "name", call->token.name);
    json_add_bool(json, "admin", (call->roles & ADMIN_ADMIN) != 0);
    json_add_bool(json, "finance", (call->roles & ADMIN_FINANCE) != 0);
    json_add_bool(json, "has_groups", token_groups_fault(&call->token, call->issuer) == NULL);
    write_groups(call);
    json_add_text(json, "router_url", call->admin->options.router_url);
    json_begin_array(json, "suspended");
    for (size_t i = 0; i < fleet->keys_count; i++) {
        const struct proto_view_key *key = &fleet->keys[i];
        if (key->state == PROTO_KEY_SUSPENDED && !key->replaced && bytes_is(key->person, call->token.person)) {
            json_add_bytes(json, NULL, key->tenant);
        }
    }
    json_end(json);
    json_begin_array(json, "tenants");
    for (size_t i = 0; i < fleet->tenants_count; i++) {
        const unsigned roles = admin_roles(call, &fleet->tenants[i]);
        if ((roles & ADMIN_MEMBER) != 0 && !write_membership(call, &fleet->tenants[i], (roles & ADMIN_LEAD) != 0)) {
            return false;
        }
    }
    json_end(json);
    json_end(json);
    return true;
}

/* Whether the token shows that its person has lost the key's group. One that says nothing of groups does not. */
static bool has_left(const struct admin_call *call, const struct proto_view_key *key)
{
    return key->group.length > 0 && token_groups(&call->token, call->issuer) != NULL &&
           !token_has_group(&call->token, call->issuer, people_subject_of(key->group));
}

/* It writes to the log at most once a day for a key that stays as it is. */
static bool renew(struct admin_call *call, const struct proto_view_key *key, const struct proto_view_tenant *tenant)
{
    const struct proto_cmd_person_key command = admin_personal(call, tenant);
    const uint64_t due_s = clock_wall_us() / 1000000 + PEOPLE_KEY_LIFE_S - DAY_S;
    if (command.key.group.length == 0 && has_left(call, key)) {
        return command.issued_s != 0
                   ? admin_propose(call, PROTO_CMD_PERSON_KEY, &command)
                   : admin_propose(call, PROTO_CMD_KEY_REVOKE, &(struct proto_cmd_key_revoke){key->id});
    }
    if (command.key.group.length == 0 || (key->left_s != 0 && command.issued_s <= key->left_s)) {
        return true;
    }
    const bool is_due = key->expires_s < due_s && !key->has_fixed_expiry;
    return (!is_due && bytes_equal(key->group, command.key.group)) ||
           admin_propose(call, PROTO_CMD_PERSON_KEY, &command);
}

bool admin_renew(struct admin_call *call)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    const struct proto_wanted tenants = {.tenants = fleet->tenants, .tenants_count = fleet->tenants_count};
    for (size_t i = 0; i < fleet->keys_count; i++) {
        const struct proto_view_key *key = &fleet->keys[i];
        if (!key->replaced && bytes_is(key->person, call->token.person) &&
            !renew(call, key, manage_find_tenant(&tenants, key->tenant))) {
            return false;
        }
    }
    return admin_read_fleet(call) && admin_me(call);
}

/* ---- other people ------------------------------------------------------------------------------------------------ */

bool admin_people(struct admin_call *call)
{
    size_t count;
    struct person_row *rows = person_rows(call->admin->fleet, &count);
    json_begin_object(&call->json, NULL);
    json_begin_array(&call->json, "data");
    for (size_t i = 0; i < count; i++) {
        person_row_write(&rows[i], &call->json);
    }
    json_end(&call->json);
    json_end(&call->json);
    mem_free(rows);
    return true;
}

bool admin_blocks(struct admin_call *call)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    json_begin_object(&call->json, NULL);
    json_begin_array(&call->json, "data");
    for (size_t i = 0; i < fleet->blocked_count; i++) {
        if (fleet->blocked[i].of.length == 0) {
            json_begin_object(&call->json, NULL);
            json_add_bytes(&call->json, "person", fleet->blocked[i].person);
            json_add_optional(&call->json, "name", fleet->blocked[i].label);
            json_add_time(&call->json, "since", fleet->blocked[i].since_s);
            json_end(&call->json);
        }
    }
    json_end(&call->json);
    json_end(&call->json);
    return true;
}

static void warn_of_service_keys(struct admin_call *call, struct bytes person)
{
    const struct proto_fleet *fleet = call->admin->fleet;
    struct buf text;
    size_t count = 0;
    buf_init(&text, HTTP_HEAD_BYTES_MAX);
    buf_append_text(&text, "rotate the service keys whose secrets they know:");
    for (size_t i = 0; i < fleet->keys_count; i++) {
        const struct proto_view_key *key = &fleet->keys[i];
        if (person_knows_secret(person, key) && count++ < LISTED_KEYS_MAX) {
            buf_printf(&text, " %.*s", (int)key->id.length, (const char *)key->id.data);
        }
    }
    buf_append_text(&text, count > LISTED_KEYS_MAX ? " and more" : "");
    if (count > 0) {
        admin_warn(call, buf_text(&text));
    }
    buf_free(&text);
}

bool admin_block(struct admin_call *call)
{
    char also[256];
    const struct person_query query = {.name = call->name,
                                       .issuer = call->admin->options.issuer,
                                       .also = also,
                                       .lifts = bytes_is(call->request->method, "DELETE")};
    struct person_block found;
    struct error error;
    if (!api_parameter(call->query, "also", also, sizeof(also)) || !utf8_valid(bytes_of_text(also))) {
        return admin_fail(call, 400, "invalid", "also must be a subject of at most 255 bytes.");
    }
    if (!admin_fail_with(call, person_find(call->admin->fleet, &query, &found, &error), &error)) {
        return false;
    }
    if (found.warning != NULL) {
        admin_warn(call, found.warning);
    }
    if (!query.lifts) {
        warn_of_service_keys(call, found.command.person);
    }
    return admin_propose(call, PROTO_CMD_PERSON_BLOCK, &found.command);
}
