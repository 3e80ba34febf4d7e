/* give_back: see give_back.h. */
#include "router/fleet/give_back.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "proto/view_back.h"

enum { PART_BYTES = 1 << 20, STALLS_MAX = 10 };

static uint64_t count_parts(const struct view *view)
{
    size_t bytes = view->frame.length;
    for (size_t i = 0; i < KEY_PAGES; i++) {
        bytes += view->pages.current[i] != NULL ? view->pages.current[i]->frame.length : 0;
    }
    return 1 + bytes / PART_BYTES;
}

/* An adapter that names no tenants has the very list of its base in a view. That is no setting of its own. */
static struct proto_view_model own_settings(const struct view *view, const struct proto_view_model *model)
{
    const struct proto_view_model *host = view_host(view, model);
    struct proto_view_model own = *model;
    bool inherits =
        host != NULL && host != model && host->tenants_count > 0 && host->tenants_count == own.tenants_count;
    for (size_t i = 0; inherits && i < own.tenants_count; i++) {
        inherits = bytes_equal(own.tenants[i].name, host->tenants[i].name);
    }
    if (inherits) {
        own.tenants_count = 0;
        own.tenant = (struct bytes){0};
    }
    return own;
}

static void send_part(const struct give_back *giving, const struct view *view, struct router_actions *actions)
{
    const struct proto_view *now = &view->now;
    struct proto_view_back back = {.incarnation = now->incarnation,
                                   .index = now->index,
                                   .part = giving->part,
                                   .parts = giving->parts,
                                   .models = mem_new_array(struct proto_view_model, now->models_count + 1),
                                   .tenants = mem_new_array(struct proto_view_tenant, now->tenants_count + 1),
                                   .blocked = mem_new_array(struct proto_blocked_person, now->blocked_count + 1),
                                   .denials = now->denials};
    for (size_t i = 0; i < now->models_count; i++) {
        back.models[back.models_count] = own_settings(view, &now->models[i]);
        back.models_count += view_back_has(&back, now->models[i].name);
    }
    for (size_t i = 0; i < now->tenants_count; i++) {
        back.tenants[back.tenants_count] = now->tenants[i];
        back.tenants_count += view_back_has(&back, now->tenants[i].name);
    }
    for (size_t i = 0; i < now->blocked_count; i++) {
        back.blocked[back.blocked_count] = now->blocked[i];
        back.blocked_count += view_back_has(&back, now->blocked[i].person);
    }
    for (size_t array = 0, count, capacity = 0; array <= KEY_PAGES; array++) {
        for (const struct proto_view_key *key = view_keys(view, array, &count); count > 0; count--, key++) {
            ARRAY_RESERVE(back.keys, capacity, back.keys_count + 1);
            back.keys[back.keys_count] = *key;
            back.keys_count += view_back_has(&back, key->id);
        }
    }
    actions_ask_leader(actions, PROTO_VIEW_BACK, &back);
    mem_free(back.models);
    mem_free(back.tenants);
    mem_free(back.blocked);
    mem_free(back.keys);
}

void give_back_send(struct give_back *giving, const struct view *view, uint64_t incarnation,
                    struct router_actions *actions)
{
    if (incarnation <= view->now.incarnation) {
        return; /* an answer from before the new view */
    }
    if (giving->incarnation != incarnation || giving->view_index != view->now.index) {
        *giving = (struct give_back){incarnation, view->now.index, .parts = count_parts(view)};
    }
    if (giving->part < giving->parts) {
        send_part(giving, view, actions);
    }
}

/* What the restored state refuses again and again must not keep the router from all later changes. */
void give_back_taken(struct give_back *giving, const struct proto_view_back_taken *taken)
{
    if (taken->incarnation != giving->incarnation || taken->part != giving->part || giving->part == giving->parts) {
        return;
    }
    giving->stalls = taken->left == giving->left ? giving->stalls + 1 : 0;
    giving->left = taken->left;
    if (taken->left > 0 && giving->stalls < STALLS_MAX) {
        return;
    }
    if (taken->left > 0) {
        LOG_E("router", "view_not_taken_back", "changes=%" PRIu64 " remedy=%s", taken->left,
              log_quoted("the restored cluster refused them: review its keys, blocks and settings"));
    }
    giving->index = MAX_OF(giving->index, taken->index);
    giving->left = giving->stalls = 0;
    giving->part++;
}

void give_back_tell(const struct give_back *giving, struct proto_view_ask *ask)
{
    ask->gives_back = true;
    ask->back_incarnation = giving->part == giving->parts ? giving->incarnation : 0;
    ask->back_index = giving->index;
}
