/* passed: see model/passed.h. */
#include "model/passed.h"

#include <string.h>

#include "base/file.h"
#include "base/json/json.h"
#include "model/formats/config.h"
#include "model/owner.h"

static const char *task_of(const struct json *config)
{
    const struct bytes class = json_string(json_at(json_get(config, "architectures"), 0));
    const int64_t labels =
        json_integer(json_get(config, "num_labels"), (int64_t)json_count(json_get(config, "id2label")));
    if (bytes_ends_with(class, BYTES_LITERAL("ForSequenceClassification"))) {
        return labels == 1 ? "rerank" : "classify"; /* transformers leaves out its default of two labels */
    }
    return bytes_is(class, "WhisperForConditionalGeneration") ? "transcription" : NULL;
}

const char *model_passed_task(const char *path, const char *setting)
{
    if (strcmp(setting, "auto") != 0) {
        return setting[0] != '\0' ? setting : NULL;
    }
    struct json *config = hf_peek(path, "config.json");
    struct json *pooling = hf_peek(path, "1_Pooling/config.json"); /* it makes an embedding model of any class */
    const char *task = pooling == NULL ? task_of(config) : NULL;
    json_free(pooling);
    json_free(config);
    return task;
}

struct model_desc *model_passed_blank(const char *path)
{
    struct model_desc *desc = desc_new();
    (void)bytes_to_text(desc->path, sizeof(desc->path), bytes_of_text(path));
    model_id_of_path(path, desc->id, sizeof(desc->id));
    return desc;
}

enum status model_passed_open(const char *path, const char *setting, const struct model_options *options,
                              struct model_desc **out, struct error *error)
{
    if (model_passed_task(path, setting) != NULL && file_exists(path)) {
        *out = model_passed_blank(path);
        return STATUS_OK;
    }
    const enum status status = model_open(path, options, out, error);
    if (status != STATUS_OK && setting[0] != '\0' && file_is_dir(path)) {
        const struct error why = *error;
        return error_set(error, status, "%.400s; if the server can read it, use --pass", why.text);
    }
    return status;
}
