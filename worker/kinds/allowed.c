/* worker/kinds/allowed.c: see allowed.h. */
#include "worker/kinds/allowed.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/utf8.h"
#include "proto/settings.h"
#include "worker/kinds/flags.h"

/* A refusal has to fit a replica's reason, with the node's name before it. */
enum { NAME_SHOWN_BYTES = 72, NAMES_BYTES = 240, NAME_BYTES = 1100, ARENA_BYTES = 64 << 20 };

struct verdict {
    const struct kind *kind;
    const char *own[OPTS_LIST_MAX + 1]; /* the node's rules for the kind; NULL after the last */
    bool drops_defaults;
    char names[NAMES_BYTES]; /* that are refused, with ", " before each */
    size_t count, left_out;
};

static struct bytes after(struct bytes text, size_t length)
{
    return length < text.length ? bytes_of(text.data + length, text.length - length) : BYTES_LITERAL("");
}

static struct bytes before(struct bytes text, char end)
{
    const uint8_t *at = text.length > 0 ? memchr(text.data, end, text.length) : NULL;
    return at != NULL ? bytes_of(text.data, (size_t)(at - text.data)) : text;
}

/* ---- rules ---- */

enum match { MATCH_NONE, MATCH_SOME_KEYS, MATCH_ALL };

static bool continues_with(struct bytes whole, struct bytes start, char next)
{
    return whole.length > start.length && whole.data[start.length] == (uint8_t)next && bytes_starts_with(whole, start);
}

/* A quick test, since a kind has up to a thousand rules and the leader judges every model in each placement. */
static bool may_match(const char *rule, struct bytes name)
{
    size_t same = 0;
    while (same < name.length && rule[same] != '\0' && (uint8_t)rule[same] == name.data[same]) {
        same++;
    }
    return same == name.length || rule[same] == '\0' || rule[same] == '*';
}

static enum match match_rules(const char *const *rules, struct bytes name, struct bytes value)
{
    enum match best = MATCH_NONE;
    for (; *rules != NULL; rules++) {
        if (!may_match(*rules, name)) {
            continue;
        }
        const struct bytes rule = bytes_of_text(*rules);
        const bool is_prefix = **rules != '-' && bytes_ends_with(rule, BYTES_LITERAL("*"));
        if (bytes_equal(rule, name) || continues_with(name, rule, '.') ||
            (is_prefix && bytes_starts_with(name, before(rule, '*'))) ||
            (continues_with(rule, name, '=') && bytes_equal(after(rule, name.length + 1), value))) {
            return MATCH_ALL;
        }
        best = continues_with(rule, name, '.') ? MATCH_SOME_KEYS : best;
    }
    return best;
}

static enum match match(const struct verdict *verdict, struct bytes name, struct bytes value)
{
    enum match own = match_rules(verdict->own, name, value);
    for (const char *const *rule = verdict->own; *rule != NULL; rule++) { /* the node may spell a flag otherwise */
        char spelled[FLAGS_NAME_BYTES];
        const char *const rules[] = {flags_spell(verdict->kind, bytes_of_text(*rule), spelled), NULL};
        const enum match found = match_rules(rules, name, value);
        own = MAX_OF(own, found);
    }
    const enum match usual =
        verdict->drops_defaults ? MATCH_NONE : match_rules(verdict->kind->allowed_arguments, name, value);
    return MAX_OF(own, usual);
}

static void refuse(struct verdict *verdict, struct bytes name)
{
    size_t used = strlen(verdict->names);
    const size_t length = MIN_OF(name.length, (size_t)NAME_SHOWN_BYTES);
    verdict->count++;
    if (used + 2 + length >= sizeof(verdict->names)) {
        verdict->left_out++;
        return;
    }
    verdict->names[used++] = ',';
    verdict->names[used++] = ' ';
    for (size_t i = 0; i < length; i++) {
        verdict->names[used++] = (char)(name.data[i] >= ' ' && name.data[i] <= '~' ? name.data[i] : '?');
    }
}

/* ---- arguments ---- */

/* Descends only as deep as a rule goes. */
static void judge_json(struct verdict *verdict, struct bytes name, const struct json *value)
{
    const enum match found = match(verdict, name, BYTES_LITERAL(""));
    if (found == MATCH_SOME_KEYS && json_kind(value) == JSON_OBJECT) {
        struct bytes key;
        const struct json *member;
        for (void *at = NULL; json_next(value, &at, &key, &member);) {
            char path[NAME_BYTES];
            (void)format_into(path, sizeof(path), "%.*s.%.*s", (int)name.length, (const char *)name.data,
                              (int)key.length, (const char *)key.data);
            judge_json(verdict, bytes_of_text(path), member);
        }
    } else if (found != MATCH_ALL) {
        refuse(verdict, name);
    }
}

static void judge_flag(struct verdict *verdict, struct bytes name, struct bytes value)
{
    char usual[FLAGS_NAME_BYTES];
    struct json *json = NULL;
    if (match(verdict, name, value) == MATCH_ALL) {
        return;
    }
    name = bytes_of_text(flags_spell(verdict->kind, name, usual));
    if (match(verdict, name, value) == MATCH_ALL) {
        return;
    }
    const bool is_json = json_parse(value, &json, &(struct error){0}) == STATUS_OK;
    judge_json(verdict, name, is_json ? json : NULL);
    json_free(json);
}

static void judge_arguments(struct verdict *verdict, const struct proto_argument *words, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct bytes word = words[i].name, name = before(word, '='), joined = after(word, name.length + 1);
        if (!flags_is_flag(word)) {
            continue;
        }
        judge_flag(verdict, name, name.length == word.length && i + 1 < count ? words[i + 1].name : joined);
        if (flags_is_flag(joined)) { /* some servers get "--flag=value" as two words */
            judge_flag(verdict, before(joined, '='), BYTES_LITERAL(""));
        }
    }
}

static bool is_secret(struct bytes variable)
{
    return bytes_ends_with(variable, BYTES_LITERAL("_TOKEN")) || bytes_ends_with(variable, BYTES_LITERAL("_KEY")) ||
           bytes_contains(variable, "SECRET") || bytes_contains(variable, "PASSWORD");
}

static enum status explain(const struct verdict *verdict, struct error *error)
{
    const char *names = verdict->names + 2;
    const bool is_layout = strstr(names, "-parallel-size") != NULL || strstr(names, "--tp-size") != NULL ||
                           strstr(names, "--dp-size") != NULL;
    char more[32] = "";
    if (verdict->left_out > 0) {
        (void)format_into(more, sizeof(more), " and %zu more", verdict->left_out);
    }
    if (is_secret(before(bytes_of_text(names), ','))) {
        return error_set(error, STATUS_DENIED,
                         "does not allow %s%s; put secrets into its agent's environment (HF_TOKEN as "
                         "SHOAL_SERVER_HF_TOKEN), since every operator can read a model's settings",
                         names, more);
    }
    return error_set(error, STATUS_DENIED,
                     "does not allow %s%s; remove %s%s, or give its agent --engine-allow %s=%.*s%s", names, more,
                     verdict->count > 1 ? "them" : "it", is_layout ? " (--layout sets parallelism)" : "",
                     verdict->kind->name, (int)strcspn(names, ","), names, verdict->count > 1 ? " and so on" : "");
}

enum status allowed_check(const struct opts_list *allows, const struct proto_view_model *model, struct error *error)
{
    struct verdict verdict = {.kind = kind_find(model->engine)};
    if (verdict.kind == NULL) {
        return STATUS_OK;
    }
    for (size_t i = 0, count = 0; i < allows->count; i++) {
        if (continues_with(bytes_of_text(allows->items[i]), model->engine, '=')) {
            const char *rule = allows->items[i] + model->engine.length + 1;
            verdict.own[count++] = rule;
            verdict.drops_defaults = verdict.drops_defaults || strcmp(rule, "none") == 0;
        }
    }
    if (model->engine_args_count > 0 && !flags_is_flag(model->engine_args[0].name)) { /* it would go to our last flag */
        return error_set(error, STATUS_DENIED, "refuses the engine arguments: the first must be a flag");
    }
    judge_arguments(&verdict, model->engine_args, model->engine_args_count);
    for (size_t i = 0; i < model->engine_env_count; i++) {
        const struct bytes name = before(model->engine_env[i].name, '=');
        const struct bytes value = after(model->engine_env[i].name, name.length + 1);
        if (settings_variable_length(name) != name.length || match(&verdict, name, value) != MATCH_ALL) {
            refuse(&verdict, name);
        }
    }
    return verdict.count > 0 ? explain(&verdict, error) : STATUS_OK;
}

/* ---- policies ---- */

static void hash_rows(char out[ALLOWED_HASH_BYTES])
{
    uint64_t hash = 0;
    for (size_t i = 0; kind_at(i) != NULL; i++) {
        for (const char *const *rule = kind_at(i)->allowed_arguments; *rule != NULL; rule++) {
            hash = hash_xx64(*rule, strlen(*rule), hash + i);
        }
    }
    (void)format_into(out, ALLOWED_HASH_BYTES, "%016" PRIx64, hash);
}

void allowed_write_policy(const struct opts_list *allows, char out[ALLOWED_POLICY_BYTES])
{
    hash_rows(out);
    for (size_t i = 0; i < allows->count; i++) {
        const size_t used = strlen(out);
        if (used + 1 + strlen(allows->items[i]) >= ALLOWED_POLICY_BYTES ||
            !utf8_valid(bytes_of_text(allows->items[i]))) {
            (void)format_into(out, ALLOWED_POLICY_BYTES, "unknown");
            return;
        }
        (void)format_into(out + used, ALLOWED_POLICY_BYTES - used, " %s", allows->items[i]);
    }
}

static enum status check_policy(const char *policy, const char *own_hash, const struct proto_view_model *model,
                                struct error *error)
{
    char words[ALLOWED_POLICY_BYTES], *rest = words;
    if (model->engine_args_count + model->engine_env_count == 0) {
        return STATUS_OK;
    }
    bytes_to_text(words, sizeof(words), bytes_of_text(policy));
    const char *hash = strsep(&rest, " ");
    if (strcmp(hash, own_hash) != 0) {
        return STATUS_OK;
    }
    struct opts_list allows = {0};
    while (rest != NULL && allows.count < OPTS_LIST_MAX) {
        allows.items[allows.count++] = strsep(&rest, " ");
    }
    return allowed_check(&allows, model, error);
}

enum status allowed_check_policy(const char *policy, const struct proto_view_model *model, struct error *error)
{
    char hash[ALLOWED_HASH_BYTES];
    hash_rows(hash);
    return check_policy(policy, hash, model, error);
}

uint32_t allowed_fleet_add(struct allowed_fleet *fleet, const char *policy)
{
    uint32_t i = 0;
    if (fleet->policies.count == 0) {
        arena_init(&fleet->arena, ARENA_BYTES);
        hash_rows(fleet->own_hash);
    }
    while (i < fleet->policies.count && strcmp(fleet->policies.items[i], policy) != 0) {
        i++;
    }
    if (i == fleet->policies.count) {
        *ARRAY_PUSH(&fleet->policies) = policy;
    }
    return i + 1;
}

/* What the arena can't hold is left to the agents. */
const char *const *allowed_fleet_refusals(struct allowed_fleet *fleet, const struct proto_view_model *model)
{
    const char **texts = NULL;
    for (size_t i = 0; i < fleet->policies.count; i++) {
        struct error error;
        if (check_policy(fleet->policies.items[i], fleet->own_hash, model, &error) == STATUS_OK) {
            continue;
        }
        texts = texts != NULL ? texts : arena_alloc_array(&fleet->arena, fleet->policies.count + 1, sizeof(*texts));
        if (texts != NULL) {
            texts[i + 1] = arena_strndup(&fleet->arena, error.text, strlen(error.text));
        }
    }
    return texts;
}

void allowed_fleet_free(struct allowed_fleet *fleet)
{
    ARRAY_FREE(&fleet->policies);
    arena_free(&fleet->arena);
}
