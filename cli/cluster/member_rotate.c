/* cli/cluster/member_rotate.c: see member_rotate.h.
 *
 *   FILE.next is made ─▶ the coordinators take its public half ─▶ they hear the new key ─▶ it becomes FILE
 *
 * The program proves who it is with the key that it has, so no operator is needed, and the secret half never leaves the host.
 * Both keys hold until the program has started with the new one. The same command again goes on where it was interrupted:
 * FILE.next is there, or the coordinators still know a former key. */
#include "cli/cluster/member_rotate.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/input/value.h"
#include "base/log.h"
#include "base/mem.h"
#include "cli/client/manage.h"
#include "cli/cluster/key_file.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"

enum { ARRIVAL_MS = 5000 };

#define SYSTEM_FOLDER "/etc/shoal/" /* where the units' keys are */

struct rotate_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *members, *if_older;
    bool wait;
};

struct rotation {
    const struct rotate_options *options;
    uint64_t deadline_us, older_s;
    char *path, *next_path, *members_path;
    struct identity current, next;
    bool is_changed; /* the file has another key now */
    bool is_settled; /* nobody hears a former one any more */
};

/* Asks the leader to take `key` beside the one that we speak with, or, with that one itself, whether it is alone: BUSY. */
static enum status ask(const struct rotation *rotation, const struct identity *speaker, const uint8_t *key,
                       struct error *error)
{
    struct members members;
    struct operator_channel *channel = NULL;
    const uint64_t now_us = clock_mono_us();
    const uint64_t left_ms = now_us < rotation->deadline_us ? (rotation->deadline_us - now_us) / 1000 : 0;
    enum status status = members_read(rotation->members_path, &members, error);
    if (status == STATUS_OK && (status = operator_open_as(speaker, &members, &channel, error)) == STATUS_OK) {
        status = operator_join(channel, speaker->name, key, "", MAX_OF(left_ms, (uint64_t)ARRIVAL_MS), error);
        operator_close(channel);
    }
    if (status == STATUS_DENIED) {
        error_prefix(error, "%s", rotation->path);
    }
    return status;
}

static enum status ask_whether_alone(const struct rotation *rotation, const struct identity *speaker, bool *is_alone,
                                     struct error *error)
{
    const enum status status = ask(rotation, speaker, speaker->keys.public_key, error);
    *is_alone = status == STATUS_OK;
    return status == STATUS_BUSY ? STATUS_OK : status;
}

/* Whoever may read the old file may read the new one. */
static enum status replace_file(const struct rotation *rotation, struct error *error)
{
    struct stat old;
    if (stat(rotation->path, &old) != 0 || chown(rotation->next_path, old.st_uid, old.st_gid) != 0 ||
        chmod(rotation->next_path, old.st_mode & 0777) != 0) {
        return error_set(error, STATUS_IO, "can't give %s the owner and mode of %s: %m", rotation->next_path,
                         rotation->path);
    }
    return file_rename(rotation->next_path, rotation->path, error);
}

/* The file changes once the coordinators have heard the new key. */
static enum status change_over(struct rotation *rotation, struct error *error)
{
    bool is_made, is_alone;
    enum status status = key_file_take(rotation->next_path, rotation->current.name, &rotation->next, &is_made, error);
    if (status == STATUS_OK) {
        status = ask(rotation, &rotation->current, rotation->next.keys.public_key, error);
    }
    if (status != STATUS_OK) {
        if (is_made && status != STATUS_UNREACHABLE) {
            (void)unlink(rotation->next_path); /* nobody knows it */
        }
        return status;
    }
    if ((status = ask_whether_alone(rotation, &rotation->next, &is_alone, error)) == STATUS_OK &&
        (status = replace_file(rotation, error)) == STATUS_OK) {
        rotation->is_changed = true;
    }
    return status;
}

static bool is_young(const struct rotation *rotation)
{
    struct stat info;
    const uint64_t now_s = clock_wall_us() / 1000000;
    return rotation->older_s > 0 && stat(rotation->path, &info) == 0 &&
           now_s < (uint64_t)info.st_mtim.tv_sec + rotation->older_s;
}

static enum status wait_until_alone(struct rotation *rotation, struct error *error)
{
    enum status status;
    while ((status = ask_whether_alone(rotation, &rotation->current, &rotation->is_settled, error)) == STATUS_OK &&
           !rotation->is_settled) {
        if (clock_mono_us() >= rotation->deadline_us) {
            return error_set(error, STATUS_TIMEOUT,
                             "the previous key of %s is still valid: its program has not started with the new key, or "
                             "has only just done so",
                             rotation->current.name);
        }
        manage_pause(NULL);
    }
    return status;
}

static enum status rotate(struct rotation *rotation, struct error *error)
{
    struct members members;
    enum status status = identity_read(rotation->path, &rotation->current, error);
    if (status != STATUS_OK || (status = members_read(rotation->members_path, &members, error)) != STATUS_OK) {
        return status;
    }
    const struct member *self = members_by_key(&members, rotation->current.keys.public_key);
    const bool is_coordinator = self != NULL && self->role == MEMBER_COORDINATOR;
    members_free(&members);
    if (is_coordinator) {
        return error_set(error, STATUS_UNSUPPORTED, "%s is a coordinator, and coordinator keys can't be rotated",
                         rotation->current.name);
    }
    if (rotation->options->wait) {
        return wait_until_alone(rotation, error);
    }
    if (file_exists(rotation->next_path)) { /* an earlier command began with it */
        return change_over(rotation, error);
    }
    status = ask_whether_alone(rotation, &rotation->current, &rotation->is_settled, error);
    return status != STATUS_OK || !rotation->is_settled || is_young(rotation) ? status : change_over(rotation, error);
}

/* ---- what it says ------------------------------------------------------------------------------------------------ */

/* The unit that has its key in this file; NULL: none of ours. */
static const char *unit_of(const char *path)
{
    return strcmp(path, SYSTEM_FOLDER "router.key") == 0   ? "shoal-router"
           : strcmp(path, SYSTEM_FOLDER "worker.key") == 0 ? "shoal-worker"
                                                           : NULL;
}

static void show_json(const struct rotation *rotation, const char *key, const char *unit)
{
    struct json_writer *json = json_output_object();
    json_add_optional(json, "name", bytes_of_text(rotation->current.name));
    json_add_text(json, "key", key);
    json_add_bool(json, "changed", rotation->is_changed);
    json_add_bool(json, "settled", rotation->is_settled && !rotation->is_changed);
    json_add_text(json, "unit", unit);
    json_output_print(json, stdout);
}

static void show(const struct rotation *rotation)
{
    char key[CURVE_TEXT_BYTES];
    const char *name = rotation->current.name, *unit = unit_of(rotation->path);
    crypto_z85_encode(key, (rotation->is_changed ? &rotation->next : &rotation->current)->keys.public_key);
    if (rotation->options->manage.output == MANAGE_JSON) {
        show_json(rotation, key, unit);
        return;
    }
    if (rotation->is_settled && !rotation->is_changed) {
        printf("%s has one key: %s\n", name, key);
        return;
    }
    printf("%s has a new key: %s\n"
           "The previous key stays valid until its program connects with the new one",
           name, key);
    if (unit != NULL) {
        printf(": systemctl restart %s", unit);
    }
    printf("\nTake a new backup: a cluster that is restored from an earlier one refuses this key\n");
}

/* ---- the command ------------------------------------------------------------------------------------------------- */

static void choose_files(struct rotation *rotation, const char *path)
{
    if (path != NULL) {
        rotation->path = mem_strdup(path);
    } else {
        char *dir = home_folder(rotation->options->manage.dir);
        rotation->path = home_path(dir, "keys", "operator.key");
        mem_free(dir);
    }
    const char *slash = strrchr(rotation->path, '/');
    char *folder = slash != NULL ? mem_strndup(rotation->path, (size_t)(slash - rotation->path + 1)) : mem_strdup("./");
    struct buf next;
    buf_init(&next, strlen(rotation->path) + 8);
    buf_printf(&next, "%s.next", rotation->path);
    rotation->next_path = mem_strdup(buf_text(&next));
    rotation->members_path =
        rotation->options->members != NULL ? mem_strdup(rotation->options->members) : file_join(folder, "members.json");
    buf_free(&next);
    mem_free(folder);
}

int member_rotate(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"members", 0, OPTS_TEXT, offsetof(struct rotate_options, members), NULL, 0, 0, NULL, "FILE",
         "Members file that lists the coordinators (default: members.json next to the key)"},
        {"if-older", 0, OPTS_TEXT, offsetof(struct rotate_options, if_older), NULL, 0, 0, NULL, "TIME",
         "Only rotate if the key is older than this: 90d, 12h"},
        {"wait", 0, OPTS_FLAG, offsetof(struct rotate_options, wait), NULL, 0, 0, NULL, NULL,
         "Don't rotate; wait until the key replaced by the last rotation is rejected"},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_TIMEOUT("20", "How long to wait for the coordinators, and with --wait for the program"),
    };
    static const struct opts opts = {
        .usage = "shoal member rotate [options] [FILE]",
        .summary = "Rotates the key pair of a router, node or operator. Run it on the member's own host.",
        .details =
            "FILE is the program's key file, such as /etc/shoal/worker.key (default: the operator's own). The secret "
            "key stays on this host, and no operator is needed. Both keys are valid until the program starts with the "
            "new one, so restart it next; nothing else restarts. Until then, repeating the command changes nothing.\n"
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal member rotate /etc/shoal/worker.key --if-older 90d",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_max = 1};
    struct rotate_options options = {0};
    struct rotation rotation = {.options = &options};
    struct error error = {0};
    char **words;
    size_t words_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &words, &words_count, &exit_code)) {
        return exit_code;
    }
    if (options.if_older != NULL && !value_duration(options.if_older, VALUE_SECOND_US, &rotation.older_s)) {
        (void)error_set(&error, STATUS_INVALID, "--if-older must be a duration such as 90d or 12h, not '%s'",
                        options.if_older);
        return command_fail_usage(argv[0], &error);
    }
    rotation.deadline_us = clock_mono_us() + (uint64_t)(options.manage.timeout_s * 1e6);
    choose_files(&rotation, words_count > 0 ? words[0] : NULL);
    log_set_level(LOG_ERROR); /* followers may refuse a new key for a moment; what the leader says is told in words */
    enum status status = crypto_init();
    if (status == STATUS_OK) {
        status = rotate(&rotation, &error);
    }
    if (status == STATUS_OK) {
        show(&rotation);
    }
    crypto_wipe(&rotation.current, sizeof(rotation.current));
    crypto_wipe(&rotation.next, sizeof(rotation.next));
    mem_free(rotation.path);
    mem_free(rotation.next_path);
    mem_free(rotation.members_path);
    if (status == STATUS_OK) {
        return EXIT_OK;
    }
    exit_code = command_fail(argv[0], status, &error);
    return status == STATUS_TIMEOUT ? EXIT_UNCONFIRMED : exit_code;
}
