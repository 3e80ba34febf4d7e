/* cli/models/model_pipeline.c: see model_pipeline.h. */
#include "cli/models/model_pipeline.h"

#include <stdio.h>

#include "base/file.h"
#include "base/mem.h"
#include "cli/models/chat_template.h"
#include "model/builtin_templates.h"
#include "model/formats/review.h"
#include "model/onnx.h"
#include "model/passed.h"
#include "model/sentence.h"
#include "proto/passed.h"
#include "proto/settings.h"
#include "text/chat/toolcall_detect.h"

/* An earlier release took models that this one refuses, wholly or with tools. They serve on until their next change. */
static enum status check_settled(const char *path, const struct proto_view_model *model, struct error *error)
{
    struct model_desc *desc = NULL;
    if (model_open(path, &(struct model_options){.vocab_only = true}, &desc, NULL) != STATUS_OK) {
        return STATUS_OK;
    }
    struct review *review = mem_new(struct review);
    review_folder(desc, NULL, true, review);
    enum status status = review->refusal.status;
    if (status != STATUS_OK) {
        *error = review->refusal;
    } else if (builtin_templates_apply(desc, model->chat_template, &(struct error){0}) == STATUS_OK &&
               chat_template_loses_calls(desc, model)) {
        status = error_set(error, STATUS_UNSUPPORTED, TOOLCALL_UNREADABLE);
    }
    if (status != STATUS_OK) {
        error_prefix(error, "%.200s serves as before, but a change must settle this", path);
    }
    mem_free(review);
    model_close(desc);
    return status;
}

/* The mean is right for some models and wrong for others. A graph that pools by itself has the name of that output as text. */
static enum status check_pooling(const char *path, const struct proto_view_model *model, struct error *error)
{
    struct model_desc *desc = NULL;
    struct file_map graph;
    if (!bytes_is(model->engine, SETTING_ENGINE_ONNX) ||
        model_open(path, &(struct model_options){.vocab_only = true}, &desc, NULL) != STATUS_OK) {
        return STATUS_OK;
    }
    bool is_guess = sentence_guesses_pooling(desc) && !settings_name_pooling(model);
    if (is_guess && file_map(desc->path, &graph, NULL) == STATUS_OK) {
        is_guess = !bytes_contains(bytes_of(graph.data, graph.length), "sentence_embedding");
        file_unmap(&graph);
    }
    model_close(desc);
    return is_guess ? error_set(error, STATUS_INVALID, "%.200s: " SENTENCE_POOLING_CURE, path) : STATUS_OK;
}

/* For a model that is new, or changes. */
static enum status check_settings(const char *path, const struct proto_view_model *before,
                                  const struct proto_view_model *after, struct error *error)
{
    const char *fault =
        settings_unsettled(after, before != NULL && !before->is_strict); /* routers confine a strict one */
    if (fault != NULL) {
        return error_set(error, STATUS_INVALID, "model %.*s: %s", (int)after->name.length,
                         (const char *)after->name.data, fault);
    }
    return check_pooling(path, after, error);
}

enum status model_pipeline_check(const struct proto_view_model *before, const struct proto_view_model *after,
                                 struct error *error)
{
    static const struct proto_view_model added = {.defaults_to_full = true};
    struct model_desc *desc = NULL;
    char path[sizeof(desc->path) + 1];
    const char *task = model_passed_task(bytes_to_text(path, sizeof(path), after->path), passed_setting(after));
    const bool changes = before == NULL || settings_effects(before, after) != 0;
    if (changes && check_settings(path, before, after, error) != STATUS_OK) {
        return error->status;
    }
    if (task != NULL) {
        if (strcmp(passed_setting(after), task) != 0 && (before == NULL || settings_change_weights(before, after))) {
            fprintf(stderr, "Note: " MODEL_PASSED_NOTE "%s\n", task);
        }
        return STATUS_OK;
    }
    const bool changes_old = changes && before != NULL && !before->is_strict;
    if (changes_old && !settings_are_of_adapter(after) && check_settled(path, after, error) != STATUS_OK) {
        return error->status;
    }
    chat_template_warn(before, after);
    if (settings_are_legacy(before != NULL ? before : &added, after) || !(file_is_dir(path) || onnx_is_graph(path)) ||
        (before != NULL && !settings_are_legacy(before, before) && !settings_change_weights(before, after)) ||
        model_open(path, &(struct model_options){.vocab_only = true}, &desc, &(struct error){0}) != STATUS_OK) {
        return STATUS_OK;
    }
    const char *fault = sentence_fault(desc, settings_are_foreign(after));
    const enum status status =
        fault == NULL
            ? STATUS_OK
            : error_set(error, STATUS_UNSUPPORTED, "%s: %s (--embedding-pipeline legacy ignores this)", path, fault);
    model_close(desc);
    return status;
}
