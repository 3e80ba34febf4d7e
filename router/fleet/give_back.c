/* give_back: see give_back.h. */
#include "router/fleet/give_back.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "proto/exchange/view_back.h"

enum { PART_BYTES = 1 << 20, STALLS_MAX = 10, WARN_S = 3600 };

static uint64_t count_parts(const struct view *view)
{
    size_t bytes = view->frame.length;
    for (size_t i = 0; i < KEY_PAGES; i++) {
        bytes += view->pages.current[i] != NULL ? view->pages.current[i]->frame.length : 0;
    }
    return 1 + bytes / PART_BYTES;
}

/* An adapter that names no tenants has the very list of its base in a view. That is not a setting of its own. */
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

/* It is the most likely to be in the backup, so every part has it: its secret shows the leader whose view this is. */
static size_t oldest_tenant(const struct proto_view *view)
{
    size_t oldest = 0;
    for (size_t i = 1; i < view->tenants_count; i++) {
        oldest = view->tenants[i].created_s < view->tenants[oldest].created_s ? i : oldest;
    }
    return oldest;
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
                                   .allowances = mem_new_array(struct proto_view_allowance, now->allowances_count + 1),
                                   .issuers = now->issuers,
                                   .issuers_count = now->issuers_count,
                                   .denials = now->denials};
    for (size_t i = 0; i < now->models_count; i++) {
        back.models[back.models_count] = own_settings(view, &now->models[i]);
        back.models_count += view_back_has(&back, now->models[i].name);
    }
    for (size_t i = 0, oldest = oldest_tenant(now); i < now->tenants_count; i++) {
        back.tenants[back.tenants_count] = now->tenants[i];
        back.tenants_count += i == oldest || view_back_has(&back, now->tenants[i].name);
    }
    for (size_t i = 0; i < now->allowances_count; i++) {
        back.allowances[back.allowances_count] = now->allowances[i];
        back.allowances_count += view_back_has(&back, now->allowances[i].owner);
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
    mem_free(back.allowances);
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
        *giving =
            (struct give_back){.incarnation = incarnation, .view_index = view->now.index, .parts = count_parts(view)};
    }
    if (giving->part < giving->parts) {
        send_part(giving, view, actions);
    }
}

/* What the restored state refuses again and again must not keep the router from all later changes. */
void give_back_taken(struct give_back *giving, const struct proto_view_back_taken *taken, uint64_t now_us)
{
    if (taken->incarnation != giving->incarnation || taken->part != giving->part || giving->part == giving->parts) {
        return;
    }
    giving->stalls = taken->left == giving->left ? giving->stalls + 1 : 0;
    giving->left = taken->left;
    if (taken->left > 0 && giving->stalls < STALLS_MAX) {
        return;
    }
    if (taken->left > 0 || taken->lost.length > 0) {
        const struct bytes lost = taken->left > 0 ? BYTES_LITERAL("changes that the cluster refused") : taken->lost;
        giving->lost_us = now_us;
        (void)bytes_to_text(giving->lost, sizeof(giving->lost), lost);
        LOG_E("router", "view_not_taken_back", "refused=%" PRIu64 " lost=%s", taken->left, log_quoted(giving->lost));
    }
    giving->index = MAX_OF(giving->index, taken->index);
    giving->left = giving->stalls = 0;
    giving->part++;
}

void give_back_warn(const struct give_back *giving, uint64_t now_us, char *out, size_t out_size)
{
    if (giving->lost[0] != '\0' && now_us - giving->lost_us < WARN_S * 1000000ULL) {
        (void)format_into(out, out_size,
                          "could not bring back all protections after the restore, such as %s; repeat the changes "
                          "since the backup",
                          giving->lost);
    }
}

void give_back_tell(const struct give_back *giving, struct proto_view_ask *ask)
{
    ask->gives_back = true;
    ask->back_incarnation = giving->part == giving->parts ? giving->incarnation : 0;
    ask->back_index = giving->index;
}
