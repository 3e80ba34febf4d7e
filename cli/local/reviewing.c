/* cli/local/reviewing.c: see reviewing.h. */
#include "cli/local/reviewing.h"

#include <stdio.h>

#include "base/file.h"
#include "base/os/terminal.h"
#include "model/builtin_templates.h"
#include "model/onnx.h"

void reviewing_warn(const char *path, const struct review *review)
{
    for (size_t i = 0; i < review->warnings_count; i++) {
        char text[2 * ERROR_TEXT_MAX];
        (void)snprintf(text, sizeof text, "%.400s: %.*s", path, ERROR_TEXT_MAX, review->warnings[i].text);
        terminal_clean_line(text);
        terminal_say("Warning", text);
    }
}

enum status reviewing_check(const struct model_desc *desc, const char *adapter, bool is_foreign, struct error *error)
{
    const char *path = adapter != NULL ? adapter : desc->path;
    struct review review;
    review_folder(desc, adapter, is_foreign, &review);
    reviewing_warn(path, &review);
    return review.refusal.status == STATUS_OK
               ? STATUS_OK
               : error_set(error, review.refusal.status, "%s: %s", path, review.refusal.text);
}

enum status reviewing_check_path(const char *path, const char *adapter, bool is_foreign, struct error *error)
{
    return reviewing_check_adapter(path, (struct bytes){0}, adapter, is_foreign, error);
}

enum status reviewing_check_adapter(const char *path, struct bytes chat_template, const char *adapter, bool is_foreign,
                                    struct error *error)
{
    struct model_desc *desc = NULL;
    if ((!file_is_dir(adapter != NULL ? adapter : path) && !onnx_is_graph(path)) ||
        (model_open(path, &(struct model_options){.vocab_only = true}, &desc, NULL) != STATUS_OK && adapter == NULL))
        return STATUS_OK;
    enum status status = desc != NULL ? builtin_templates_apply(desc, chat_template, error) : STATUS_OK;
    if (status == STATUS_OK)
        status = reviewing_check(desc, adapter, is_foreign, error);
    model_close(desc);
    return status;
}
