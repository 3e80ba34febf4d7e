/* cli/tenants/owner: see owner.h. */
#include "cli/tenants/owner.h"

#include <stdio.h>

#include "cli/tenants/key_list.h"
#include "proto/allowance.h"
#include "proto/settings.h"

static enum status find_holder(struct manage *manage, const char *tenant, const char *key, char owner[OWNER_BYTES],
                               struct error *error)
{
    const struct proto_wanted *wanted;
    owner[0] = '\0';
    if (tenant == NULL && key == NULL)
        return STATUS_OK;
    const enum status status = manage_wanted(manage, &wanted, error);
    if (status != STATUS_OK)
        return status;
    if (tenant != NULL && owner[0] == '\0' && manage_find_tenant(wanted, bytes_of_text(tenant)) != NULL)
        snprintf(owner, OWNER_BYTES, "tenant/%s", tenant);
    if (key != NULL) {
        struct key_list list;
        const struct key_item *item = NULL;
        key_list_read(wanted, &list);
        const enum status found = key_list_resolve(&list, key, &item, error);
        if (found == STATUS_OK)
            snprintf(owner, OWNER_BYTES, "key/%s", item->id);
        key_list_free(&list);
        return found;
    }
    if (owner[0] != '\0')
        return STATUS_OK;
    return manage_unknown("tenant", tenant, wanted->tenants, sizeof(wanted->tenants[0]), wanted->tenants_count, error);
}

static enum status check_model(const struct proto_wanted *wanted, const struct owner *owner, const char *name,
                               struct error *error)
{
    for (size_t i = 0; i < wanted->allowances_count; i++) {
        if (bytes_equal(wanted->allowances[i].owner, bytes_of_text(owner->holder)) &&
            bytes_equal(wanted->allowances[i].model, owner->model))
            return STATUS_OK;
    }
    for (size_t i = 0; i < wanted->models_count; i++) {
        const struct proto_view_model *model = &wanted->models[i];
        if (bytes_equal(model->name, owner->model))
            return STATUS_OK;
        if (settings_names_have(model->aliases, model->aliases_count, owner->model))
            return error_set(error, STATUS_INVALID, "%s is an alias: name the model itself, %.*s", name,
                             (int)model->name.length, (const char *)model->name.data);
    }
    return manage_unknown("model", name, wanted->models, sizeof(wanted->models[0]), wanted->models_count, error);
}

enum status owner_check(const struct owner_options *options, const char *what, bool may_be_all, struct error *error)
{
    if (options->tenant != NULL && options->key != NULL)
        return error_set(error, STATUS_INVALID, "pass --tenant or --key, not both");
    if (options->tenant == NULL && options->key == NULL && options->model == NULL && !may_be_all)
        return error_set(error, STATUS_INVALID, "pass --tenant NAME, --key ID or --model MODEL to choose the %s", what);
    return STATUS_OK;
}

enum status owner_find(struct manage *manage, const struct owner_options *options, struct owner *out,
                       struct error *error)
{
    const struct proto_wanted *wanted;
    *out = (struct owner){.model = bytes_of_text(options->model != NULL ? options->model : "")};
    enum status status = find_holder(manage, options->tenant, options->key, out->holder, error);
    snprintf(out->name, sizeof(out->name), "%s", out->holder);
    if (status != STATUS_OK || options->model == NULL)
        return status;
    if (out->holder[0] == '\0')
        snprintf(out->holder, sizeof(out->holder), ALLOWANCE_OF_ALL);
    (void)allowance_name(bytes_of_text(out->holder), out->model, out->name);
    status = manage_wanted_without_keys(manage, &wanted, error);
    return status == STATUS_OK ? check_model(wanted, out, options->model, error) : status;
}
