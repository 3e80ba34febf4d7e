/* worker/agent/shell/survey.c: see survey.h. */
#include "worker/agent/shell/survey.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "base/format.h"
#include "base/mem.h"
#include "hub/cache.h"
#include "hub/import.h"
#include "hub/supply.h"
#include "hub/survey.h"
#include "model/formats/review.h"
#include "model/onnx.h"
#include "model/passed.h"
#include "proto/files.h"

enum { WARNINGS_BYTES_MAX = 16384 };

/* What a command checks of a model on its own machine. */
static enum status check_model(struct survey *survey, const char *path, struct error *error)
{
    const struct model_options how = {.vocab_only = survey->use != HUB_FOR_SHOAL,
                                      .takes_onnx = survey->use == HUB_FOR_ONNX};
    const bool is_adapter = survey->use == HUB_FOR_ADAPTER;
    struct model_desc *desc = NULL;
    struct review review = {0};
    const char *task = model_passed_task(path, survey->pass);
    if (task != NULL) {
        if (strcmp(task, survey->pass) != 0) {
            buf_printf(&survey->warnings, MODEL_PASSED_NOTE "%s\n", task);
        }
        return STATUS_OK;
    }
    (void)advice_defaults(path, survey->advice);
    const enum status status = is_adapter ? STATUS_OK : model_passed_open(path, survey->pass, &how, &desc, error);
    if (status == STATUS_OK && (file_is_dir(path) || onnx_is_graph(path))) {
        review_folder(desc, is_adapter ? path : NULL, survey->use != HUB_FOR_SHOAL, &review);
    }
    model_close(desc);
    for (size_t i = 0; i < review.warnings_count; i++) {
        buf_printf(&survey->warnings, "%s\n", review.warnings[i].text);
    }
    return review.refusal.status == STATUS_OK ? status
                                              : error_set(error, review.refusal.status, "%s", review.refusal.text);
}

static enum status list_path(struct survey *survey, const char *path, struct hub_sums *sums, struct error *error)
{
    if (access(path, R_OK) != 0) {
        return error_set_errno(error, STATUS_NOT_FOUND, errno, "can't read %s", path);
    }
    const enum status status = check_model(survey, path, error);
    return status == STATUS_OK ? hub_survey(path, survey->use, sums, &survey->watch, &survey->files, error) : status;
}

/* Sets `opens` if the folder has all listed files, undamaged. */
static enum status verify(struct survey *survey, const char *folder, const struct hub_sums *sums, struct error *error)
{
    struct hub_listing listing;
    enum status status = hub_listing_read(buf_bytes(&survey->files), false, &listing, error);
    if (status == STATUS_OK) {
        char *path = listing.is_file ? file_join(folder, listing.list[0].name) : mem_strdup(folder);
        const struct hub_supply wanted = {
            .path = path, .source = "", .listing = &listing, .folder = folder, .sums = sums->path};
        status = hub_supply(&wanted, &survey->watch, &survey->opens, error);
        mem_free(path);
    }
    hub_listing_free(&listing);
    return status;
}

static bool find_earlier(struct survey *survey, const char *stamp, const struct hub_sums *sums)
{
    struct file_names names = file_list(survey->models);
    for (size_t i = 0; i < names.count && survey->opens == NULL; i++) {
        char note[PATH_MAX], *folder = file_join(survey->models, names.items[i]);
        struct error unused;
        (void)format_into(note, sizeof(note), "%s/.from-%s", folder, stamp);
        if (names.items[i][0] == '.' || file_read(note, HUB_LISTING_BYTES_MAX, &survey->files, NULL) != STATUS_OK ||
            verify(survey, folder, sums, &unused) != STATUS_OK) {
            buf_clear(&survey->files);
        }
        mem_free(folder);
    }
    file_names_free(&names);
    return survey->opens != NULL;
}

static enum status move_file(const char *from, const char *to, const struct hub_piece *piece, struct hub_sums *sums,
                             struct error *error)
{
    char *old = file_join(from, piece->name), *path = file_join(to, piece->name);
    char *parent = mem_strndup(path, (size_t)(strrchr(path, '/') - path));
    enum status status = file_make_dirs(parent, 0755, error);
    status = status == STATUS_OK ? file_rename(old, path, error) : status;
    if (status == STATUS_OK) {
        hub_sums_note(sums, path, piece->digest);
    }
    mem_free(parent);
    mem_free(path);
    mem_free(old);
    return status;
}

/* Moves the model at `opens` to the folder of its list. The list is written first: a folder without one is never removed. */
static enum status keep(struct survey *survey, const char *opens, const char *stamp, struct hub_sums *sums,
                        struct error *error)
{
    const struct bytes files = buf_bytes(&survey->files);
    char id[PROTO_FILES_ID_BYTES], note[PATH_MAX];
    struct hub_listing listing;
    proto_files_id(files, id);
    enum status status = hub_listing_read(files, false, &listing, error);
    char *from = hub_listing_folder(&listing, opens), *folder = file_join(survey->models, id);
    (void)format_into(note, sizeof(note), "%s.files", folder);
    status = status == STATUS_OK ? file_write_atomic(note, files, 0600, error) : status;
    for (size_t i = 0; i < listing.count && status == STATUS_OK; i++) {
        status = move_file(from, folder, &listing.list[i], sums, error);
        (void)utimensat(AT_FDCWD, note, NULL, 0); /* it is in use */
    }
    (void)format_into(note, sizeof(note), "%s/.from-%s", folder, stamp);
    status = status == STATUS_OK ? file_write_atomic(note, files, 0600, error) : status;
    status = status == STATUS_OK ? verify(survey, folder, sums, error) : status;
    mem_free(folder);
    mem_free(from);
    hub_listing_free(&listing);
    return status;
}

/* Whether another try could use what has been downloaded. */
static bool may_resume(enum status status)
{
    return status != STATUS_OK && status != STATUS_CONFLICT && status != STATUS_INVALID && status != STATUS_UNSUPPORTED;
}

static enum status download(struct survey *survey, struct hub_import *import, struct hub_sums *sums,
                            struct error *error)
{
    char folder[PATH_MAX];
    (void)format_into(folder, sizeof(folder), "%s/" SURVEY_IMPORT "%.16s", survey->models, import->stamp);
    char *lock_path = file_join(folder, SURVEY_LOCK), *opens = file_join(folder, import->choice.opens);
    enum status status = hub_cache_lock(lock_path, &survey->watch, &survey->lock, error);
    if (status == STATUS_OK && find_earlier(survey, import->stamp, sums)) {
        status = check_model(survey, survey->opens, error);
        if (status == STATUS_OK && hub_is_for_others(survey->use)) { /* stored files may never have been checked */
            status = hub_survey_check(survey->opens, survey->use, error);
        }
    } else if (status == STATUS_OK) {
        status = hub_import_fetch(import, folder, survey->spare_bytes, sums, error);
        status = status == STATUS_OK ? list_path(survey, opens, sums, error) : status;
        status = status == STATUS_OK ? keep(survey, opens, import->stamp, sums, error) : status;
    }
    if (may_resume(status) || file_remove_tree(folder, NULL) != STATUS_OK) {
        (void)utimensat(AT_FDCWD, folder, NULL, 0); /* it stays for a while from now, for another try */
    }
    if (status != STATUS_FULL) {
        survey_unlock(survey);
    }
    mem_free(opens);
    mem_free(lock_path);
    return status;
}

static const char *variable(const char *name)
{
    return getenv(name);
}

static enum status list_remote(struct survey *survey, struct hub_sums *sums, struct error *error)
{
    struct hub_settings settings;
    if (hub_settings_read(variable, &settings, error) != STATUS_OK) {
        return STATUS_DENIED; /* the fault is this node's, not the model's */
    }
    enum status status;
    if (strncasecmp(survey->model, "http:", 5) == 0 || strncasecmp(survey->model, "https:", 6) == 0) {
        buf_append_text(&survey->path, survey->model);
        status = hub_survey_address(survey->model, survey->file[0] != '\0' ? survey->file : NULL, survey->use,
                                    &settings, &survey->watch, &survey->files, error);
    } else {
        struct hub_import import;
        status = hub_import_open(survey->model, survey->use, &settings, &survey->watch, &import, error);
        if (status == STATUS_OK && import.choice.ignores_shards) {
            status = error_set(error, STATUS_UNSUPPORTED, REVIEW_TWO_SETS_OF_WEIGHTS);
        }
        status = status == STATUS_OK ? download(survey, &import, sums, error) : status;
        status =
            status == STATUS_OK ? hub_import_path(&import, buf_bytes(&survey->files), &survey->path, error) : status;
        hub_import_close(&import);
    }
    hub_settings_free(&settings);
    return status;
}

enum status survey_run(struct survey *survey, struct error *error)
{
    struct hub_sums sums;
    char *remembered = file_join(survey->models, "sums");
    survey->lock = -1;
    buf_init(&survey->path, PATH_MAX);
    buf_init(&survey->files, HUB_LISTING_BYTES_MAX);
    buf_init(&survey->warnings, WARNINGS_BYTES_MAX);
    enum status status = file_make_dirs(survey->models, 0755, error);
    hub_sums_open(remembered, &sums);
    if (status == STATUS_OK && survey->model[0] == '/') {
        buf_append_text(&survey->path, survey->model);
        survey->opens = mem_strdup(survey->model);
        status = list_path(survey, survey->model, &sums, error);
    } else if (status == STATUS_OK) {
        status = list_remote(survey, &sums, error);
    }
    hub_sums_close(&sums);
    mem_free(remembered);
    return status;
}

void survey_unlock(struct survey *survey)
{
    if (survey->lock >= 0) {
        close(survey->lock);
    }
    survey->lock = -1;
}

void survey_free(struct survey *survey)
{
    survey_unlock(survey);
    buf_free(&survey->path);
    buf_free(&survey->files);
    buf_free(&survey->warnings);
    mem_free(survey->opens);
}
