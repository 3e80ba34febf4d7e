/* cli/models/model_seed.c: see model_seed.h. */
#include "cli/models/model_seed.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/common/command.h"
#include "cli/local/pull.h"
#include "cli/local/pull_watch.h"
#include "cli/local/reviewing.h"
#include "hub/listing.h"
#include "hub/supply.h"
#include "hub/survey.h"
#include "proto/files.h"
#include "proto/settings.h"

enum { LOOK_MS = 50, LOOKS = 600 };

struct seed_options {
    const char *models;
    int engine; /* the position in SETTING_FILE_ENGINES */
};

enum status model_seed_read(struct bytes text, struct model_seed *out, struct error *error)
{
    struct hub_listing listing;
    const uint8_t *end = text.length > 0 && text.data[0] == '/' ? memchr(text.data, '\n', text.length) : NULL;
    const size_t length = end != NULL ? (size_t)(end - text.data) : 0;
    const struct bytes files = end != NULL ? bytes_of(end + 1, text.length - length - 1) : (struct bytes){0};
    if (files.length == 0 || hub_listing_read(files, false, &listing, NULL) != STATUS_OK) {
        return error_set(error, STATUS_INVALID, "--seed needs a file with the whole output of `shoal model seed`");
    }
    hub_listing_free(&listing);
    *out = (struct model_seed){.path = bytes_of(text.data, length), .files = files};
    return STATUS_OK;
}

/* The agent must be able to read and replace the notes, and makes its folder only when it needs one. */
static enum status check_places(const char *path, const char *models, struct error *error)
{
    struct stat info;
    if (path[0] != '/' || strchr(path, '\n') != NULL || !file_exists(path)) {
        return error_set(error, STATUS_NOT_FOUND, "%s is not the absolute path of a model on this machine", path);
    }
    const char *slash = strrchr(models, '/');
    char *parent = slash != NULL ? mem_strndup(models, (size_t)(slash - models) + 1) : mem_strdup(".");
    const bool is_ours = (stat(models, &info) == 0 || stat(parent, &info) == 0) && info.st_uid == geteuid();
    mem_free(parent);
    if (!is_ours) {
        return error_set(error, STATUS_INVALID,
                         "%s is not a folder of this user: run this as the agent's user, with its --models", models);
    }
    return file_make_dirs(models, 0755, error);
}

static enum status write_note(const char *models, const char *id, const char *ending, struct bytes text,
                              struct error *error)
{
    char name[PROTO_FILES_ID_BYTES + 16];
    snprintf(name, sizeof(name), "%s%s", id, ending);
    char *path = file_join(models, name);
    const enum status status = file_write_atomic(path, text, 0600, error);
    mem_free(path);
    return status;
}

static enum status tell_agent(const char *path, const char *models, struct bytes files, const struct hub_watch *watch,
                              struct error *error)
{
    char id[PROTO_FILES_ID_BYTES], *request = file_join(models, "seeded");
    proto_files_id(files, id);
    enum status status = write_note(models, id, ".files", files, error);
    if (status == STATUS_OK) {
        status = write_note(models, id, ".here", bytes_of(path, hub_supply_folder_length(path)), error);
    }
    status = status == STATUS_OK ? file_write_atomic(request, bytes_of_text(id), 0600, error) : status;
    for (unsigned looks = 0; status == STATUS_OK && file_exists(request); looks++) {
        if (looks == LOOKS || !hub_watch_wait(watch, LOOK_MS)) {
            status = error_set(error, STATUS_TIMEOUT,
                               "no agent has looked at %s: is shoal-worker running, in this version?", models);
        }
    }
    mem_free(request);
    return status;
}

static enum status seed(const char *path, const struct seed_options *options, struct buf *files, struct error *error)
{
    const enum hub_use use = pull_use_of(
        options->engine > 0 ? setting_word_at(SETTING_FILE_ENGINES, (size_t)options->engine) : (struct bytes){0});
    enum status status = check_places(path, options->models, error);
    if (status != STATUS_OK || (status = reviewing_check_path(path, NULL, use != HUB_FOR_SHOAL, error)) != STATUS_OK) {
        return status;
    }
    CHECK(crypto_init() == STATUS_OK);
    struct hub_sums sums;
    const struct hub_watch watch = pull_watch_open("model seed", false);
    char *remembered = file_join(options->models, "sums");
    hub_sums_open(remembered, &sums);
    status = hub_survey(path, use, &sums, &watch, files, error);
    status = status == STATUS_OK ? tell_agent(path, options->models, buf_bytes(files), &watch, error) : status;
    hub_sums_close(&sums);
    mem_free(remembered);
    pull_watch_close();
    return status;
}

int model_seed(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"models", 0, OPTS_TEXT, offsetof(struct seed_options, models), "/var/lib/shoal/worker/models", 0, 0, NULL,
         "FOLDER", "The agent's folder of models"},
        {"engine", 0, OPTS_CHOICE, offsetof(struct seed_options, engine), "shoal", 0, 0, SETTING_FILE_ENGINES, "KIND",
         "Inference server that will run it"},
    };
    static const struct opts opts = {
        .usage = "shoal model seed [options] PATH",
        .summary =
            "Offers a model's files on this node to the other nodes, and prints their list for `shoal apply --seed`.",
        .details = "Run it on the node, as the agent's user. The offer ends when this node has not used the files for "
                   "--models-keep-s.",
        .examples = "  shoal model seed --engine vllm /srv/models/qwen3-32b > qwen3-32b.seed",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct seed_options options = {0};
    char **words;
    size_t count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &words, &count, &exit_code)) {
        return exit_code;
    }
    struct error error = {0};
    struct buf files;
    buf_init(&files, HUB_LISTING_BYTES_MAX);
    const enum status status = seed(words[0], &options, &files, &error);
    if (status == STATUS_OK) {
        printf("%s\n%s", words[0], buf_text(&files));
    }
    buf_free(&files);
    return status == STATUS_OK ? EXIT_OK : command_fail("model seed", status, &error);
}
