/* cli/client/api_access.c: see api_access.h. */
#include "cli/client/api_access.h"

#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"

enum { KEY_LEFT_MIN_S = 3600, ASK_US = 3000000, CREATE_US = 10000000 };

static void cut_ending(char *url, const char *ending)
{
    const size_t length = strlen(url), cut = strlen(ending);
    if (length > cut && strcmp(url + length - cut, ending) == 0) {
        url[length - cut] = '\0';
    }
}

static enum status find_router(struct manage *manage, char url[HOME_URL_BYTES], struct error *error)
{
    const struct proto_status *status;
    const enum status asked = manage_status(manage, &status, error);
    for (size_t i = 0; asked == STATUS_OK && i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        if (bytes_equal(row->role, BYTES_LITERAL("router")) && bytes_equal(row->state, BYTES_LITERAL("up"))) {
            snprintf(url, HOME_URL_BYTES, "%.*s", (int)row->address.length, (const char *)row->address.data);
            return STATUS_OK;
        }
    }
    return asked != STATUS_OK ? asked : error_set(error, STATUS_UNREACHABLE, "no router is up: see `shoal status`");
}

enum status api_access_take_url(const char *given, char url[HOME_URL_BYTES], struct error *error)
{
    const bool fits = snprintf(url, HOME_URL_BYTES, "%s", given) < HOME_URL_BYTES;
    cut_ending(url, "/");
    cut_ending(url, "/v1");
    cut_ending(url, "/ui");
    const bool is_http = strncmp(url, "http://", 7) == 0 || strncmp(url, "https://", 8) == 0;
    if (!fits || !is_http || strpbrk(url, "\"'<>&#? \t\r\n") != NULL) {
        return error_set(error, STATUS_INVALID,
                         "--url must be a router's address, such as https://llm.example.com, not '%s'", url);
    }
    return STATUS_OK;
}

enum status api_access_url(struct manage *manage, char url[HOME_URL_BYTES], struct error *error)
{
    struct home_client client = {0};
    struct home_defaults defaults;
    if (home_client_read(manage->dir, &client, error) == STATUS_OK && !client.is_temporary && client.url[0] != '\0') {
        return api_access_take_url(client.url, url, error);
    }
    enum status status = home_defaults_read(manage->dir, &defaults, error);
    if (status == STATUS_OK && defaults.url[0] == '\0') {
        status = find_router(manage, defaults.url, error);
    }
    return status == STATUS_OK ? api_access_take_url(defaults.url, url, error) : status;
}

static enum status find_tenant(const struct manage *manage, const struct proto_wanted *wanted, const char *given,
                               struct bytes *out, struct error *error)
{
    for (size_t i = 0; i < wanted->tenants_count; i++) {
        *out = wanted->tenants[i].name;
        if (bytes_equal(*out, bytes_of_text(given[0] != '\0' ? given : "default")) ||
            (given[0] == '\0' && wanted->tenants_count == 1)) {
            return STATUS_OK;
        }
    }
    if (given[0] != '\0') {
        return manage_unknown("tenant", given, wanted->tenants, sizeof(wanted->tenants[0]), wanted->tenants_count,
                              error);
    }
    char *next = home_command(manage->dir, wanted->tenants_count == 0    ? "tenant add default"
                                           : home_is_joined(manage->dir) ? "context set --tenant NAME"
                                                                         : "ui --tenant NAME");
    (void)error_set(error, STATUS_INVALID, "this takes an API key, which a tenant must own: run `%s`", next);
    mem_free(next);
    return STATUS_INVALID;
}

static bool still_serves(const struct proto_wanted *wanted, struct bytes tenant, uint64_t scope, const char *key)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    key_secret_hash(key, hash);
    for (size_t i = 0; i < wanted->keys_count; i++) {
        const struct proto_view_key *known = &wanted->keys[i];
        if (bytes_equal(known->hash, bytes_of(hash, sizeof(hash)))) {
            return known->scope == scope && bytes_equal(known->tenant, tenant) &&
                   known->expires_s > clock_wall_us() / 1000000 + KEY_LEFT_MIN_S;
        }
    }
    return false;
}

static enum status create_key(struct manage *manage, struct bytes tenant, uint64_t scope, char key[KEY_SECRET_BYTES],
                              struct error *error)
{
    char id[KEY_ID_BYTES], label[32], owner[65];
    uint8_t hash[CRYPTO_HASH_BYTES];
    const uint64_t now_s = clock_wall_us() / 1000000;
    snprintf(label, sizeof(label), "shoal %s", manage->command);
    bytes_to_text(owner, sizeof(owner), tenant);
    key_secret_draw(key);
    key_secret_hash(key, hash);
    key_secret_id(hash, id);
    const struct proto_cmd_key_put command = {.key = {.hash = bytes_of(hash, sizeof(hash)),
                                                      .id = bytes_of_text(id),
                                                      .tenant = tenant,
                                                      .label = bytes_of_text(label),
                                                      .created_s = now_s,
                                                      .expires_s = now_s + API_ACCESS_KEY_LIFE_S,
                                                      .scope = scope},
                                              .is_new = true};
    const enum status status = manage_propose(manage, PROTO_CMD_KEY_PUT, &command, error);
    if (status != STATUS_OK) {
        error_prefix(error, "can't create an API key");
        return status;
    }
    fprintf(stderr, "Created the %s key %s of tenant %s, valid for 12 hours.\n",
            scope == PROTO_SCOPE_VIEW ? "view" : "API", id, owner);
    struct error late;
    if (manage_tell_routers(manage, &late) != STATUS_OK) { /* it is wanted most when a router is down */
        fprintf(stderr, "%s: %s\n", label, late.text);
    }
    return STATUS_OK;
}

enum status api_access_key(struct manage *manage, const char *tenant, uint64_t scope, char key[KEY_SECRET_BYTES],
                           struct error *error)
{
    const struct proto_wanted *wanted = NULL;
    struct home_defaults defaults;
    struct bytes owner = {0};
    enum status status = home_defaults_read(manage->dir, &defaults, error);
    if (status == STATUS_OK) {
        status = manage_wanted(manage, &wanted, error);
    }
    if (status == STATUS_OK) {
        status = find_tenant(manage, wanted, tenant != NULL ? tenant : defaults.tenant, &owner, error);
    }
    return status != STATUS_OK || still_serves(wanted, owner, scope, key)
               ? status
               : create_key(manage, owner, scope, key, error);
}

static enum status renew(struct manage *manage, bool needs_key, struct home_client *client, struct error *error)
{
    char url[HOME_URL_BYTES];
    struct home_defaults defaults;
    enum status status = home_defaults_read(manage->dir, &defaults, error);
    if (status != STATUS_OK || (status = api_access_url(manage, url, error)) != STATUS_OK) {
        return status;
    }
    snprintf(client->url, sizeof(client->url), "%s/v1", url);
    snprintf(client->model, sizeof(client->model), "%s", defaults.model);
    client->is_temporary = true;
    manage->deadline_us = clock_mono_us() + CREATE_US;
    status = needs_key ? api_access_key(manage, NULL, PROTO_SCOPE_MODELS, client->api_key, error) : STATUS_OK;
    if (status == STATUS_OK && needs_key && home_client_write(manage->dir, client, error) != STATUS_OK) {
        fprintf(stderr, "shoal %s: the key is not kept: %s\n", manage->command, error->text);
    }
    return status;
}

enum status api_access_find(const char *command, const char *dir, bool needs_key, struct home_client *out,
                            struct error *error)
{
    *out = (struct home_client){0};
    enum status status = home_client_read(dir, out, error);
    if (!home_is_joined(dir) || (status != STATUS_NOT_FOUND && !out->is_temporary)) {
        return status;
    }
    struct home_client renewed = *out;
    struct manage manage = {.command = command, .dir = mem_strdup(dir), .deadline_us = clock_mono_us() + ASK_US};
    status = operator_open_dir(dir, &manage.channel, error);
    if (status == STATUS_OK) {
        status = renew(&manage, needs_key, &renewed, error);
        operator_close(manage.channel);
    }
    mem_free(manage.dir);
    if (status == STATUS_OK) {
        *out = renewed;
    } else if (status == STATUS_UNREACHABLE && out->is_temporary) { /* routers serve without coordinators */
        fprintf(stderr, "shoal %s: using the last address and key: %s\n", command, error->text);
        return STATUS_OK;
    }
    return status;
}
