/* cli/cluster/backup: `shoal backup` and `shoal restore`: what the coordinators know, in a file for the holder of a key, and back. */
#include <errno.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/os/module.h"
#include "base/utc.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "proto/backup.h"

extern char **environ;

enum { FILES_MAX = 4096, ARENA_BYTES = 16 << 20 };

struct backup_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *recipient, *key;
    bool verify;
};

/* ---- making one -------------------------------------------------------------------------------------------------- */

struct part {
    uint32_t number;
    uint64_t bytes;
};

struct making {
    struct manage *manage;
    struct backup_file *file;
    struct part *files; /* of usage, that belong to the state */
    size_t files_count;
    uint64_t index, bytes;
};

static enum status add(struct making *making, enum proto_opcode opcode, const void *message, size_t length,
                       bool is_last, struct error *error)
{
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    enum status status = proto_encode(&frame, opcode, message, error);
    if (status == STATUS_OK) {
        status = backup_add(making->file, buf_bytes(&frame), is_last, error);
    }
    making->bytes += length;
    buf_free(&frame);
    return status;
}

static enum status add_state(struct making *making, struct error *error)
{
    struct proto_backup_ask ask = {0};
    const struct proto_backup *part;
    do {
        enum status status = OPERATOR_ASK(making->manage->channel, &ask, manage_ms_left(making->manage), &part, error);
        if (status != STATUS_OK) {
            return status;
        }
        if (part->refusal.length > 0) {
            return error_set(error, STATUS_DENIED, "%.*s", (int)part->refusal.length, (const char *)part->refusal.data);
        }
        if (part->index == 0) {
            return error_set(error, STATUS_CONFLICT,
                             "another backup has started, or the leader has changed: try again");
        }
        for (size_t i = 0; ask.index == 0 && i < part->files_count && i < FILES_MAX; i++) {
            making->files[making->files_count++] =
                (struct part){.number = (uint32_t)part->files[i].number, .bytes = part->files[i].bytes};
        }
        ask.index = making->index = part->index;
        ask.offset = part->offset + part->data.length;
        const bool is_last = ask.offset >= part->total_bytes && making->files_count == 0;
        status = add(making, PROTO_BACKUP, part, part->data.length, is_last, error);
        if (status != STATUS_OK) {
            return status;
        }
    } while (ask.offset < part->total_bytes);
    return STATUS_OK;
}

static enum status add_file(struct making *making, const struct part *file, bool is_last, struct error *error)
{
    struct proto_usage_file_ask ask = {.number = file->number};
    while (ask.offset < file->bytes) {
        const struct proto_usage_file *found;
        enum status status = OPERATOR_ASK(making->manage->channel, &ask, manage_ms_left(making->manage), &found, error);
        if (status != STATUS_OK) {
            return status;
        }
        struct proto_usage_file part = *found;
        part.data.length = MIN_OF(part.data.length, (size_t)(file->bytes - ask.offset)); /* it may have grown since */
        if (part.data.length == 0) {
            if (manage_is_late(making->manage)) {
                return error_set(error, STATUS_UNREACHABLE, "the leader has not verified its usage files yet");
            }
            manage_pause(making->manage);
            continue;
        }
        ask.offset += part.data.length;
        status = add(making, PROTO_USAGE_FILE, &part, part.data.length, is_last && ask.offset >= file->bytes, error);
        if (status != STATUS_OK) {
            return status;
        }
    }
    return STATUS_OK;
}

static enum status make(struct manage *manage, struct error *error)
{
    const struct backup_options *options = (const void *)manage->options;
    uint8_t recipient[CURVE_KEY_BYTES];
    struct making making = {.manage = manage, .files = mem_new_array(struct part, FILES_MAX)};
    enum status status = crypto_z85_decode(recipient, options->recipient);
    if (status != STATUS_OK) {
        (void)error_set(error, status, "--for must be a public key, as printed by `shoal identity FILE`");
    } else {
        status = backup_create(manage->words[0], recipient, &making.file, error);
    }
    if (status == STATUS_OK) {
        status = add_state(&making, error);
    }
    for (size_t i = 0; i < making.files_count && status == STATUS_OK; i++) {
        status = add_file(&making, &making.files[i], i + 1 == making.files_count, error);
    }
    if (status == STATUS_OK) {
        char size[32];
        fprintf(stderr, "%s has the state at index %llu and %zu usage files, %s\n", manage->words[0],
                (unsigned long long)making.index, making.files_count, amounts_bytes(making.bytes, size));
    }
    backup_close(making.file);
    mem_free(making.files);
    return status;
}

/* ---- looking at one ---------------------------------------------------------------------------------------------- */

struct seen {
    uint64_t index, wall_s, state_bytes, state_total, usage_bytes, usage_total;
    bool lacks_budgets;
};

static enum status see_frame(struct seen *seen, struct bytes frame, struct error *error)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, ARENA_BYTES);
    const enum status status = proto_decode(frame, &arena, &message, error);
    if (status == STATUS_OK && message.opcode == PROTO_BACKUP) {
        const struct proto_backup *part = &message.any.backup;
        seen->index = part->index;
        seen->wall_s = part->wall_s;
        seen->lacks_budgets = seen->lacks_budgets || part->lacks_budgets;
        seen->state_total = part->total_bytes;
        seen->state_bytes += part->data.length;
        for (size_t i = 0; i < part->files_count; i++) {
            seen->usage_total += part->files[i].bytes;
        }
    } else if (status == STATUS_OK && message.opcode == PROTO_USAGE_FILE) {
        seen->usage_bytes += message.any.usage_file.data.length;
    }
    arena_free(&arena);
    return status;
}

/* Reads all of it. */
static enum status look_at(const char *path, const char *key_path, struct seen *seen, struct error *error)
{
    struct identity key = {0};
    struct backup_file *file = NULL;
    struct buf frame;
    bool is_last = false;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    enum status status = crypto_init();
    if (status == STATUS_OK) {
        status = identity_read(key_path, &key, error);
    }
    if (status == STATUS_OK) {
        status = backup_open(path, key.keys.public_key, key.keys.secret_key, &file, error);
    }
    while (status == STATUS_OK && !is_last) {
        status = backup_next(file, &frame, &is_last, error);
        if (status == STATUS_OK) {
            status = see_frame(seen, buf_bytes(&frame), error);
        }
    }
    if (status == STATUS_OK &&
        (seen->index == 0 || seen->state_bytes != seen->state_total || seen->usage_bytes != seen->usage_total)) {
        status = error_set(error, STATUS_CORRUPT, "%s is missing part of the state", path);
    }
    backup_close(file);
    buf_free(&frame);
    crypto_wipe(&key, sizeof(key));
    return status;
}

static void tell(const char *path, const struct seen *seen)
{
    char when[UTC_BYTES], size[32];
    printf("%s is intact: index %llu from %s, %s\n", path, (unsigned long long)seen->index,
           utc_text(seen->wall_s, when), amounts_bytes(seen->state_bytes + seen->usage_bytes, size));
}

int command_backup(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"for", 0, OPTS_TEXT, offsetof(struct backup_options, recipient), NULL, 0, 0, NULL, "KEY",
         "Public key to encrypt the backup for; `shoal identity FILE --name backup` creates a key pair"},
        {"verify", 0, OPTS_FLAG, offsetof(struct backup_options, verify), NULL, 0, 0, NULL, NULL,
         "Verify FILE with --key instead of creating a backup"},
        {"key", 0, OPTS_TEXT, offsetof(struct backup_options, key), NULL, 0, 0, NULL, "FILE",
         "Key file that the backup was encrypted for"},
        MANAGE_DIR,
        MANAGE_TIMEOUT("60", "Time limit"),
    };
    static const struct opts opts = {
        .usage = "shoal backup FILE --for KEY [options]\n       shoal backup FILE --verify --key FILE",
        .summary = "Saves the cluster's state to an encrypted backup file.",
        .details = "The backup holds models, tenants, keys, budgets, members, usage and the audit log. Serving is not "
                   "interrupted.\n"
                   "`shoal restore` restores it.\n"
                   "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal backup fleet.backup --for \"$PUBLIC_KEY\"\n"
                    "  shoal backup fleet.backup --verify --key backup.key",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct backup_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (options.verify ? options.key == NULL : options.recipient == NULL) {
        (void)error_set(&error, STATUS_INVALID,
                        options.verify
                            ? "--verify needs --key"
                            : "--for KEY is required: the public key to encrypt the backup for. `shoal identity "
                              "backup.key --name backup` creates a key pair and prints its public key");
        return command_fail_usage("backup", &error);
    }
    if (!options.verify) {
        return manage_perform(&manage, make);
    }
    struct seen seen = {0};
    const enum status status = look_at(manage.words[0], options.key, &seen, &error);
    if (status == STATUS_OK) {
        tell(manage.words[0], &seen);
    }
    return status == STATUS_OK ? EXIT_OK : command_fail("backup", status, &error);
}

/* ---- bringing one back ------------------------------------------------------------------------------------------- */

/* Runs shoal-coordinator on its own files until it ends. */
static enum status restore_one(const struct manage *manage, const char *name, const char *key, struct error *error)
{
    char key_name[64];
    (void)snprintf(key_name, sizeof(key_name), "%s.key", name);
    char *program = module_program("shoal-coordinator"), *identity = home_path(manage->dir, "keys", key_name);
    char *members = home_path(manage->dir, "keys", "members.json"), *state = home_path(manage->dir, name, NULL);
    char *const words[] = {program,
                           "--identity",
                           identity,
                           "--members",
                           members,
                           "--state",
                           state,
                           "--log-level",
                           "warn",
                           "--restore",
                           manage->words[0],
                           "--restore-key",
                           (char *)(uintptr_t)key,
                           NULL};
    int pid, ended = -1;
    const bool started = posix_spawn(&pid, program, NULL, NULL, words, environ) == 0 && waitpid(pid, &ended, 0) == pid;
    const enum status status =
        started && ended == 0 ? STATUS_OK
                              : error_set(error, STATUS_IO, "%s rejected the backup; its last line says why", name);
    mem_free(program);
    mem_free(identity);
    mem_free(members);
    mem_free(state);
    return status;
}

/* The state that was there goes aside: c1 becomes c1.before-1000. */
static char *aside_path(const char *dir, int64_t coordinator, uint64_t time_s)
{
    char name[96];
    (void)snprintf(name, sizeof(name), "c%lld.before-%llu", (long long)coordinator, (unsigned long long)time_s);
    return home_path(dir, name, NULL);
}

/* Whether an earlier restore has set any coordinator's state aside under that time. */
static bool is_time_taken(const char *dir, int64_t coordinators, uint64_t time_s)
{
    bool is_taken = false;
    for (int64_t i = 1; i <= coordinators && !is_taken; i++) {
        char *aside = aside_path(dir, i, time_s);
        is_taken = file_exists(aside);
        mem_free(aside);
    }
    return is_taken;
}

static enum status set_aside(const char *dir, const char *name, const char *aside, struct error *error)
{
    char *state = home_path(dir, name, NULL);
    const enum status status =
        !file_exists(state) || rename(state, aside) == 0
            ? STATUS_OK
            : error_set(error, STATUS_IO, "can't move %s aside to %s: %s", state, aside, strerror(errno));
    mem_free(state);
    return status;
}

static void tell_of_budgets(const char *dir)
{
    char *command = home_command(dir, "budget release --awaited");
    fprintf(stderr,
            "Requests under a budget get 503 until every router has reported what it spent\n"
            "since the backup. A router whose folder was lost or copied can't. If `shoal status`\n"
            "names one, decide whether to serve without knowing that:\n  %s\n",
            command);
    mem_free(command);
}

/* Whether a router of `shoal up` still has the view that it served on. */
static bool has_router_view(const char *dir, const struct home_up *up)
{
    bool has_any = false;
    for (int64_t i = 1; i <= up->routers && !has_any; i++) {
        char name[32];
        (void)snprintf(name, sizeof(name), "r%lld", (long long)i);
        char *path = home_path(dir, name, "view");
        has_any = file_exists(path);
        mem_free(path);
    }
    return has_any;
}

static const char *what_is_loosened(const char *dir, const struct home_up *up)
{
    if (has_router_view(dir, up)) {
        return "The routers bring back later revocations, blocks and stricter settings. Budgets and the cluster's "
               "members go back, also where they were looser then.";
    }
    return "No router's state has survived, so nothing knows what was revoked, blocked or restricted since then. "
           "Those keys and people are served again, and looser settings return: repeat those changes.";
}

static enum status restore(struct manage *manage, const char *key, struct error *error)
{
    struct seen seen = {0};
    struct home_up up;
    char when[UTC_BYTES], what[512];
    enum status status = home_check_exists(manage->dir, error);
    if (home_is_joined(manage->dir)) {
        status = error_set(error, STATUS_INVALID,
                           "this restores only a cluster of `shoal up`; restore others on their coordinators' hosts, "
                           "as docs/guides/operate/backup.md describes");
    }
    if (status == STATUS_OK && home_supervisor(manage->dir) != 0) {
        status = error_set(error, STATUS_BUSY, "the cluster is running: stop it with `shoal down`");
    }
    if (status == STATUS_OK) {
        status = home_up_read(manage->dir, &up, error);
    }
    if (status == STATUS_OK) {
        status = look_at(manage->words[0], key, &seen, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    const char *loosened = what_is_loosened(manage->dir, &up);
    (void)snprintf(what, sizeof(what), "Changes made since %s will be lost. %s", utc_text(seen.wall_s, when), loosened);
    status = manage_confirm(manage, what, error);
    uint64_t time_s = clock_wall_us() / 1000000;
    while (is_time_taken(manage->dir, up.coordinators, time_s)) {
        time_s++;
    }
    for (int64_t i = 1; i <= up.coordinators && status == STATUS_OK; i++) {
        char name[32], *aside = aside_path(manage->dir, i, time_s);
        (void)snprintf(name, sizeof(name), "c%lld", (long long)i);
        status = set_aside(manage->dir, name, aside, error);
        mem_free(aside);
        if (status == STATUS_OK) {
            status = restore_one(manage, name, key, error);
        }
    }
    if (status == STATUS_OK) {
        char *command = home_command(manage->dir, "up");
        fprintf(stderr, "restored the state from %s; `%s` starts the cluster with it\n", when, command);
        fprintf(stderr, "Warning: %s\n", loosened);
        (void)fputs("Warning: routers send the usage since the backup again. `shoal cost` will lack the nodes' time "
                    "since then, and the usage of routers whose state is lost\n",
                    stderr);
        mem_free(command);
    }
    if (status == STATUS_OK && !seen.lacks_budgets) {
        tell_of_budgets(manage->dir);
    }
    return status;
}

int command_restore(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"key", 0, OPTS_TEXT, offsetof(struct backup_options, key), NULL, 0, 0, NULL, "FILE",
         "Key file that the backup was encrypted for (required)"},
        MANAGE_DIR,
        MANAGE_YES,
    };
    static const struct opts opts = {
        .usage = "shoal restore FILE --key FILE [options]",
        .summary = "Restores a stopped `shoal up` cluster from a backup.",
        .details =
            "The coordinators' previous state is moved aside, not deleted. Under systemd, restore each coordinator\n"
            "with shoal-coordinator --restore instead.",
        .examples = "  shoal restore fleet.backup --key backup.key",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct backup_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (options.key == NULL) {
        (void)error_set(&error, STATUS_INVALID,
                        "--key FILE is required: the key file that the backup was encrypted for");
        return command_fail_usage("restore", &error);
    }
    manage.dir = home_folder(options.manage.dir);
    const enum status status = restore(&manage, options.key, &error);
    mem_free(manage.dir);
    return status == STATUS_OK ? EXIT_OK : command_fail("restore", status, &error);
}
