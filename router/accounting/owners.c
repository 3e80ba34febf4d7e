/* router/accounting/owners.c: see owners.h. */
#include "router/accounting/owners.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "proto/allowance.h"
#include "router/accounting/meter.h"

struct owners_allowances owners_allowances(const struct view *view, const struct view_caller *caller, const char *model)
{
    struct owners_allowances found = {0};
    char owners[OWNERS_ALLOWANCES][OWNER_NAME_BYTES] = {[2] = ALLOWANCE_OF_ALL};
    char id[METER_KEY_ID_BYTES], name[ALLOWANCE_NAME_BYTES];
    if (view->now.allowances_count == 0) {
        return found;
    }
    meter_key_id(caller->key, id);
    (void)format_into(owners[0], OWNER_NAME_BYTES, "tenant/%.*s", (int)caller->tenant->name.length,
                      (const char *)caller->tenant->name.data);
    (void)format_into(owners[1], OWNER_NAME_BYTES, "key/%s", id);
    for (size_t i = 0; i < COUNT_OF(found.of); i++) {
        const struct proto_view_allowance *allowance =
            map_get(&view->allowances, allowance_name(bytes_of_text(owners[i]), bytes_of_text(model), name));
        found.of[i] = allowance != NULL ? *allowance : found.of[i];
    }
    return found;
}

const char *owners_describe(const char *name, char *out, size_t out_size)
{
    const char *own = name + strcspn(name, "/") + 1, *on = strstr(own, ALLOWANCE_ON);
    if (bytes_starts_with(bytes_of_text(name), BYTES_LITERAL(ALLOWANCE_OF_ALL ALLOWANCE_ON))) {
        (void)format_into(out, out_size, "all tenants on model `%s`", name + strlen(ALLOWANCE_OF_ALL ALLOWANCE_ON));
        return out;
    }
    (void)format_into(out, out_size, "%.*s `%.*s%s%s`", (int)(own - name - 1), name,
                      (int)(on != NULL ? (size_t)(on - own) : strlen(own)), own, on != NULL ? "` on model `" : "",
                      on != NULL ? on + strlen(ALLOWANCE_ON) : "");
    return out;
}
