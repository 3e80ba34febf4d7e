/* router/console/console_tenants.c: see console_tenants.h. */
#include "router/console/console_tenants.h"

#include "base/format.h"
#include "proto/json.h"
#include "router/accounting/meter.h"

static bool is_sought(const struct console_query *query, struct bytes tenant)
{
    return query->name[0] != '\0' ? bytes_is(tenant, query->name) : console_has(tenant, query->find);
}

/* Returns how many match. */
static size_t write_keys(const struct proto_view_key *keys, size_t count, const struct console_query *query,
                         size_t found, struct json_writer *json)
{
    for (size_t i = 0; i < count; i++) {
        char id[METER_KEY_ID_BYTES];
        struct proto_view_key key = keys[i];
        if (key.state == PROTO_KEY_ENDED) {
            continue;
        }
        meter_key_id(&key, id);
        key.id = bytes_of_text(id);
        const bool has_text =
            query->name[0] == '\0' && (console_has(key.id, query->find) || console_has(key.label, query->find));
        if ((has_text || is_sought(query, key.tenant)) && found++ < CONSOLE_TENANTS_MAX) {
            proto_json(json_add_raw(json, NULL), "view_key", &key);
        }
    }
    return found;
}

static void write_allowances(const struct view *view, const struct proto_view_key *key, struct json_writer *json)
{
    char id[METER_KEY_ID_BYTES], of_key[81], of_tenant[81];
    meter_key_id(key, id);
    (void)format_into(of_key, sizeof(of_key), "key/%s", id);
    (void)format_into(of_tenant, sizeof(of_tenant), "tenant/%.*s", (int)key->tenant.length, key->tenant.data);
    json_begin_array(json, "allowances");
    for (size_t i = 0; i < view->now.allowances_count; i++) {
        const struct proto_view_allowance *one = &view->now.allowances[i];
        if (key->scope == PROTO_SCOPE_VIEW || ((bytes_is(one->owner, of_key) || bytes_is(one->owner, of_tenant)) &&
                                               view_model_for(view, key, one->model) != NULL)) {
            proto_json(json_add_raw(json, NULL), "view_allowance", one);
        }
    }
    json_end(json);
}

void console_tenants_write(const struct view *view, const struct view_caller *caller, const struct console_query *query,
                           struct json_writer *json)
{
    const bool sees_all = caller->key->scope == PROTO_SCOPE_VIEW;
    size_t tenants = 0, count;
    json_begin_array(json, "tenants");
    for (size_t i = 0; i < (sees_all ? view->now.tenants_count : 1); i++) {
        const struct proto_view_tenant *tenant = sees_all ? &view->now.tenants[i] : caller->tenant;
        if ((!sees_all || is_sought(query, tenant->name)) && tenants++ < CONSOLE_TENANTS_MAX) {
            proto_json(json_add_raw(json, NULL), "view_tenant", tenant);
        }
    }
    json_end(json);
    json_begin_array(json, "keys");
    size_t keys = sees_all ? 0 : write_keys(caller->key, 1, &(struct console_query){0}, 0, json);
    for (size_t array = 0; sees_all && array <= KEY_PAGES; array++) {
        const struct proto_view_key *some = view_keys(view, array, &count);
        keys = write_keys(some, count, query, keys, json);
    }
    json_end(json);
    json_add_count(json, "tenants_count", tenants);
    json_add_count(json, "keys_count", keys);
    write_allowances(view, caller->key, json);
}
