/* cli/up/up_put: what `shoal up` tells the coordinators. See up.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/client/manage.h"
#include "cli/models/model_memory.h"
#include "cli/models/model_pipeline.h"
#include "cli/models/rolling.h"
#include "cli/up/hosts.h"
#include "cli/up/up.h"
#include "net/bus/identity.h"
#include "operate/key_secret.h"

enum { ANSWERS_END_US = 30000000 };

static enum status ask_wanted(struct up *up, const struct proto_wanted **out, struct error *error)
{
    return operator_wanted(up->channel, OPERATOR_WITH_KEYS, up_ms_left(up), out, error);
}

static enum status put_tenant(struct up *up, struct error *error)
{
    uint8_t secret[32];
    crypto_random(secret, sizeof(secret));
    const struct proto_cmd_tenant_put command = {
        .tenant = {.name = bytes_of_text("default"), .secret = bytes_of(secret, sizeof(secret))}, .is_new = true};
    enum status status = operator_propose(up->channel, PROTO_CMD_TENANT_PUT, &command, up_ms_left(up), error);
    crypto_wipe(secret, sizeof(secret));
    return status == STATUS_EXISTS ? STATUS_OK : status;
}

static enum status put_key(struct up *up, struct error *error)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    key_secret_hash(up->client.api_key, hash);
    const struct proto_cmd_key_put command = {.key = {.hash = bytes_of(hash, sizeof(hash)),
                                                      .tenant = bytes_of_text("default"),
                                                      .label = bytes_of_text("shoal up")}};
    return operator_propose(up->channel, PROTO_CMD_KEY_PUT, &command, up_ms_left(up), error);
}

static bool is_valid(const struct proto_wanted *wanted, const char *key)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    key_secret_hash(key, hash);
    size_t i = 0;
    while (i < wanted->keys_count && !bytes_equal(wanted->keys[i].hash, bytes_of(hash, sizeof(hash)))) {
        i++;
    }
    return i < wanted->keys_count;
}

static enum status write_client(struct up *up, struct error *error)
{
    struct hosts hosts;
    enum status status = hosts_read(up->dir, &hosts, error);
    if (status != STATUS_OK) {
        return status;
    }
    char address[ADDRESS_TEXT_MAX];
    snprintf(up->client.url, sizeof(up->client.url), "%s://%.240s/v1", up_scheme(up),
             hosts_api(&hosts, &up->asked, 1, address));
    snprintf(up->client.model, sizeof(up->client.model), "%s", up->asked.model_name);
    return home_client_write(up->dir, &up->client, error);
}

/* members.json has the new addresses, and its keys tell this folder's coordinators from those that have joined. */
enum status up_put_addresses(struct up *up, struct error *error)
{
    if (up->asked.advertise[0] == '\0') {
        return STATUS_OK;
    }
    struct members own = {0};
    char *path = home_path(up->dir, "keys", "members.json");
    enum status status = members_read(path, &own, error);
    for (size_t i = 0; status == STATUS_OK && i < own.count && own.list[i].role == MEMBER_COORDINATOR; i++) {
        const struct proto_cmd_coordinator_move command = {bytes_of_text(own.list[i].name),
                                                           bytes_of_text(own.list[i].endpoint)};
        const struct proto_members *members;
        bool has_moved = false;
        status = OPERATOR_ASK(up->channel, NULL, up_ms_left(up), &members, error);
        for (size_t j = 0; status == STATUS_OK && j < members->coordinators_count; j++) {
            const struct proto_view_coordinator *one = &members->coordinators[j];
            has_moved |= bytes_is(one->key, own.list[i].key_text) && !bytes_equal(one->endpoint, command.endpoint);
        }
        if (has_moved) {
            status = operator_propose(up->channel, PROTO_CMD_COORDINATOR_MOVE, &command, up_ms_left(up), error);
        }
    }
    members_free(&own);
    mem_free(path);
    return status;
}

/* The key of client.json, or a new one. */
enum status up_put_access(struct up *up, struct error *error)
{
    const struct proto_wanted *wanted;
    char *path = home_path(up->dir, "client.json", NULL);
    enum status status = file_exists(path) ? home_client_read(up->dir, &up->client, error) : STATUS_OK;
    mem_free(path);
    if (status != STATUS_OK || (status = ask_wanted(up, &wanted, error)) != STATUS_OK) {
        return status;
    }
    if (up->chats[0] == '\0') { /* not after another try with other ports */
        snprintf(up->chats, sizeof(up->chats), "%s", up->client.model);
    }
    const bool has_key = up->client.api_key[0] != '\0', is_known = has_key && is_valid(wanted, up->client.api_key);
    if (has_key && !is_known && up->was_logged) {
        up_say(up, "the API key in client.json was revoked or has expired: here is a new one");
    }
    if (!is_known) { /* never the same again: it may be known to the wrong people */
        key_secret_draw(up->client.api_key);
    }
    if ((status = write_client(up, error)) != STATUS_OK || is_known) {
        return status;
    }
    status = put_key(up, error);
    if (status == STATUS_NOT_FOUND) { /* its tenant isn't there (yet) */
        status = put_tenant(up, error);
        if (status == STATUS_OK) {
            status = put_key(up, error);
        }
    }
    return status;
}

static enum status propose_model(struct up *up, const struct proto_cmd_model_put *command, struct error *error)
{
    return operator_propose(up->channel, PROTO_CMD_MODEL_PUT, command, up_ms_left(up), error);
}

/* `wanted` may have ended afterwards. */
static enum status apply_options(const struct up *up, const struct proto_wanted *wanted, struct served_lists *lists,
                                 struct proto_view_model *model, struct error *error)
{
    enum status status = served_apply(&up->options->served, lists, model, error);
    server_flags_print(&lists->flags, model);
    status = status == STATUS_OK
                 ? server_flags_settle_names(&lists->flags, model, wanted->models, wanted->models_count, error)
                 : status;
    return status == STATUS_OK && lists->sizes_host_memory ? model_memory_size_host(up->channel, model, error) : status;
}

static enum status add_model(struct up *up, const struct proto_wanted *wanted, struct error *error)
{
    struct proto_cmd_model_put command = {.model = up_record(&up->asked), .is_new = true};
    struct served_lists lists;
    enum status status = apply_options(up, wanted, &lists, &command.model, error); /* beyond up.json */
    status = status == STATUS_OK ? model_pipeline_check(NULL, &command.model, error) : status;
    status = status == STATUS_OK ? server_flags_take_advice(&lists.flags, &command.model, "", error) : status;
    up->has_added = true;
    command.model.memory_bytes = up->replica_bytes;
    command.model.created_s = clock_wall_us() / 1000000;
    return status == STATUS_OK ? propose_model(up, &command, error) : status;
}

static enum status confirm(struct up *up, const struct proto_cmd_model_put *command, struct error *error)
{
    const struct manage_options options = {0};
    struct manage manage = {
        .command = "up", .options = &options, .channel = up->channel, .deadline_us = up->deadline_us};
    const enum status status = rolling_confirm_model(&manage, command, error);
    up->deadline_us = manage.deadline_us;
    return status;
}

/* Puts what the command line says on top of what the model is. */
static enum status change_model(struct up *up, const struct proto_wanted *wanted, const struct proto_view_model *model,
                                struct error *error)
{
    const struct served_options *said = &up->options->served;
    struct proto_cmd_model_put command = {.model = *model, .expected_index = model->changed_index};
    command.model.changed_index = 0; /* the coordinators' to say */
    const struct bytes path = bytes_of_text(up->asked.model_path);
    const bool is_moved = up->options->model != NULL && !bytes_equal(path, model->path);
    if (is_moved) {
        command.model.path = path;
        command.model.source = command.model.files = (struct bytes){0}; /* of what was there */
    }
    struct served_lists lists;
    enum status status = apply_options(up, wanted, &lists, &command.model, error);
    status = status == STATUS_OK ? model_pipeline_check(model, &command.model, error) : status;
    if (status != STATUS_OK) {
        return status;
    }
    if ((is_moved || served_is_said(said)) && up->replica_bytes != 0) {
        command.model.memory_bytes = up->replica_bytes;
    }
    struct home_up kept = up->asked; /* the record points into the coordinators' answer, which the next one replaces */
    up_keep(&kept, &command.model);
    struct proto_view_model *after = settings_clone(&command.model);
    command.model = *after;
    if (up->runs && (settings_effects(model, after) & SETTING_RESTARTS_ENGINES) != 0) {
        status = confirm(up, &command, error);
    }
    if (status == STATUS_OK && (is_moved || served_is_said(said))) {
        status = propose_model(up, &command, error);
    }
    mem_free(after);
    if (status == STATUS_OK) {
        up->asked = kept;
    }
    return status;
}

/* The model of up.json was removed: what is served beside it takes its place there. */
static enum status take_another(struct up *up, const struct proto_wanted *wanted, struct error *error)
{
    if (served_is_said(&up->options->served)) {
        return error_set(error, STATUS_NOT_FOUND,
                         "the model of the last `up` was removed: choose one with --model, or use `shoal model set`");
    }
    const struct proto_view_model none = {.replicas = (uint64_t)up->asked.replicas};
    up_keep(&up->asked, wanted->models_count > 0 ? &wanted->models[0] : &none);
    return STATUS_OK;
}

enum status up_put_model(struct up *up, struct error *error)
{
    const struct proto_wanted *wanted;
    enum status status;
    do {
        status = ask_wanted(up, &wanted, error);
        if (status != STATUS_OK) {
            return status;
        }
        const struct proto_view_model *found = manage_find_model(wanted, bytes_of_text(up->asked.model_name));
        struct proto_view_model *model = found != NULL ? settings_clone(found) : NULL; /* it outlives the answer */
        if (manage_find_model(wanted, bytes_of_text(up->former_model)) == NULL ||
            strcmp(up->former_model, up->asked.model_name) == 0) {
            up->former_model[0] = '\0';
        }
        status = model != NULL                                       ? change_model(up, wanted, model, error)
                 : up->asked.is_logged && up->options->model == NULL ? take_another(up, wanted, error)
                                                                     : add_model(up, wanted, error);
        mem_free(model);
    } while ((status == STATUS_CONFLICT || status == STATUS_EXISTS) && !up_is_late(up)); /* others change it, too */
    if (status != STATUS_OK) {
        return status;
    }
    up->asked.is_logged = true;
    status = home_up_write(up->dir, &up->asked, error);
    return status == STATUS_OK ? write_client(up, error) : status;
}

enum status up_put_listed_name(struct up *up, struct error *error)
{
    const struct bytes name = bytes_of_text(up->asked.model_name);
    const struct proto_status *cluster;
    const struct proto_wanted *wanted;
    char listed[256] = "";
    if (!up->has_added) {
        return STATUS_OK;
    }
    enum status status = operator_status(up->channel, up_ms_left(up), &cluster, error);
    for (size_t i = 0; status == STATUS_OK && listed[0] == '\0' && i < cluster->rows_count; i++) {
        if (bytes_equal(cluster->rows[i].model, name)) {
            (void)bytes_to_text(listed, sizeof(listed), cluster->rows[i].listed_name);
        }
    }
    if (listed[0] == '\0' || (status = ask_wanted(up, &wanted, error)) != STATUS_OK) {
        return status;
    }
    const struct proto_view_model *model = manage_find_model(wanted, name);
    if (model == NULL || model->aliases_count > 0 || bytes_is(name, listed)) {
        return STATUS_OK;
    }
    struct proto_name alias = {bytes_of_text(listed)};
    struct proto_view_model *after = settings_clone(model); /* it outlives the answer */
    struct proto_cmd_model_put command = {.model = *after, .expected_index = model->changed_index};
    command.model.changed_index = 0;
    command.model.aliases = &alias;
    command.model.aliases_count = 1;
    if (propose_model(up, &command, &(struct error){0}) == STATUS_OK) { /* the leader refuses a path */
        fprintf(stderr, "%s also answers to its server's name, %s\n", up->asked.model_name, listed);
    }
    mem_free(after);
    return STATUS_OK;
}

enum status up_keep_withdrawn(struct up *up, struct error *error)
{
    const struct proto_wanted *wanted;
    const enum status status = ask_wanted(up, &wanted, error);
    const struct proto_view_model *model =
        status == STATUS_OK ? manage_find_model(wanted, bytes_of_text(up->asked.model_name)) : NULL;
    if (model == NULL) {
        return status;
    }
    up_keep(&up->asked, model);
    return home_up_write(up->dir, &up->asked, error);
}

enum status up_put_chat(struct up *up, struct error *error)
{
    const struct proto_wanted *wanted;
    if (up->ask == NULL || up->chats[0] == '\0') {
        return STATUS_OK;
    }
    const enum status status = ask_wanted(up, &wanted, error);
    if (status != STATUS_OK || manage_find_model(wanted, bytes_of_text(up->chats)) == NULL) {
        return status;
    }
    snprintf(up->client.model, sizeof(up->client.model), "%s", up->chats);
    return home_client_write(up->dir, &up->client, error);
}

/* Requests that the model's replicas have. */
static enum status count_requests(struct up *up, const char *model, uint64_t *count, struct error *error)
{
    const struct proto_status *answer;
    enum status status = operator_status(up->channel, up_ms_left(up), &answer, error);
    *count = 0;
    for (size_t i = 0; status == STATUS_OK && i < answer->rows_count; i++) {
        const struct proto_status_row *row = &answer->rows[i];
        const bool is_its =
            bytes_equal(row->role, BYTES_LITERAL("replica")) && bytes_equal(row->model, bytes_of_text(model));
        *count += is_its ? row->requests : 0;
    }
    return status;
}

enum status up_make_room(struct up *up, struct error *error)
{
    char text[320];
    uint64_t requests = 1;
    const uint64_t begin_us = clock_mono_us();
    snprintf(text, sizeof(text), "%s does not fit alongside %s, which is removed once its responses finish",
             up->asked.model_name, up->former_model);
    up_say(up, text);
    enum status status = STATUS_OK;
    while (status == STATUS_OK && requests > 0 && clock_mono_us() - begin_us < ANSWERS_END_US) {
        status = count_requests(up, up->former_model, &requests, error);
        if (requests > 0) {
            up_pause();
        }
    }
    up->deadline_us += clock_mono_us() - begin_us;
    const struct proto_cmd_model_remove command = {.name = bytes_of_text(up->former_model)};
    if (status == STATUS_OK) {
        status = operator_propose(up->channel, PROTO_CMD_MODEL_REMOVE, &command, up_ms_left(up), error);
    }
    up->former_model[0] = '\0';
    return status == STATUS_NOT_FOUND ? STATUS_OK : status;
}
