/* cli/models/model_adapters.c: see model_adapters.h. */
#include "cli/models/model_adapters.h"

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/local/reviewing.h"
#include "model/formats/adapter.h"
#include "proto/settings.h"

static char *path_of(const struct proto_view_model *model)
{
    return mem_strndup((const char *)model->path.data, model->path.length);
}

static enum status compare_files(const char *path, const struct proto_view_model *base, struct error *error)
{
    char *base_path = path_of(base);
    struct adapter *adapter = NULL;
    struct model_desc *desc = NULL;
    enum status status = adapter_open(path, NULL, &adapter, error);
    if (status == STATUS_OK && file_exists(base_path) &&
        model_open(base_path, &(struct model_options){0}, &desc, NULL) == STATUS_OK) {
        status = adapter_check(adapter, desc, error);
        model_close(desc);
    }
    adapter_close(adapter);
    mem_free(base_path);
    return status;
}

/* Other servers know more kinds of adapters than shoal does, and judge them themselves. */
static enum status check_pair(const struct proto_view_model *adapter, const struct proto_view_model *base, bool reads,
                              struct error *error)
{
    char *path = path_of(adapter);
    enum status status = settings_check_base(adapter, base, error);
    if (status == STATUS_OK && reads && file_exists(path)) {
        CHECK(base != NULL);
        status = !settings_are_foreign(base) ? compare_files(path, base, error)
                 : file_is_dir(path)
                     ? STATUS_OK
                     : error_set(error, STATUS_UNSUPPORTED, "the engine %.*s takes PEFT folders, not GGUF",
                                 (int)base->engine.length, (const char *)base->engine.data);
        char *base_path = path_of(base);
        status = status == STATUS_OK
                     ? reviewing_check_adapter(base_path, base->chat_template, path, settings_are_foreign(base), error)
                     : status;
        mem_free(base_path);
    }
    if (status != STATUS_OK) {
        error_prefix(error, "adapter %.*s", (int)adapter->name.length, (const char *)adapter->name.data);
    }
    mem_free(path);
    return status;
}

enum status model_adapters_check(const struct proto_view_model *models, size_t count,
                                 const struct proto_view_model *before, const struct proto_view_model *model,
                                 struct error *error)
{
    const bool reads = before == NULL || settings_change_weights(before, model);
    const struct proto_view_model *base = NULL;
    enum status status = STATUS_OK;
    if (model->tenant.length > 0 && model->tenants_count > 0) {
        return error_set(error, STATUS_INVALID, "give %.*s a tenant or tenants, not both", (int)model->name.length,
                         (const char *)model->name.data);
    }
    if (model->tenant.length > 0 && !settings_are_of_adapter(model)) {
        return error_set(error, STATUS_INVALID,
                         "only an adapter can have a tenant, and %.*s has no base; to restrict a model, use `tenants`",
                         (int)model->name.length, (const char *)model->name.data);
    }
    for (size_t i = 0; i < count && status == STATUS_OK; i++) {
        base = bytes_equal(models[i].name, model->base) ? &models[i] : base;
        if (settings_are_of_adapter(&models[i]) && bytes_equal(models[i].base, model->name)) {
            status = check_pair(&models[i], model, reads, error);
        }
    }
    if (status != STATUS_OK || !settings_are_of_adapter(model)) {
        return status;
    }
    return check_pair(model, base, reads || !before->is_strict, error); /* an earlier release asked less of it */
}

enum status model_adapters_check_removal(const struct proto_view_model *models, size_t count, struct bytes name,
                                         struct error *error)
{
    const struct proto_view_model *first = NULL;
    size_t found = 0;
    for (size_t i = 0; i < count; i++) {
        first = found == 0 ? &models[i] : first;
        found += bytes_equal(models[i].base, name);
    }
    return found == 0
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "%.*s is the base of the adapter %.*s%s: remove %s first",
                           (int)name.length, (const char *)name.data, (int)first->name.length,
                           (const char *)first->name.data, found > 1 ? " and others" : "", found > 1 ? "them" : "that");
}
