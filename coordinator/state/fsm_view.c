/* coordinator/state/fsm_view.c: the state as messages: the VIEW for routers, WANTED and FLEET for operators. */
#include "coordinator/state/fsm_view.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/settings.h"

enum { VIEW_ARENA_BYTES = 256 << 20, KEYS_MESSAGE_ITEMS = 8192 /* keys and their models: a few milliseconds */ };

void *fsm_view_room(struct arena *arena, size_t count, size_t size)
{
    void *items = arena_alloc_array(arena, MAX_OF(count, (size_t)1), size);
    CHECK(items != NULL);
    return items;
}

static void fill_coordinators(const struct fsm *fsm, struct arena *arena, struct proto_view *view)
{
    view->coordinators = fsm_view_room(arena, fsm->coordinators_count, sizeof(*view->coordinators));
    view->coordinators_count = fsm_directory(fsm, view->coordinators).coordinators_count;
}

static void fill_nodes(const struct fsm *fsm, struct arena *arena, struct proto_view *view)
{
    view->nodes = fsm_view_room(arena, fsm->nodes.count, sizeof(*view->nodes));
    view->nodes_count = fsm->nodes.count;
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *from = FSM_AT(fsm->nodes, fsm_node, i);
        view->nodes[i] = (struct proto_view_node){
            .name = bytes_of_text(from->name),
            .state = from->state,
            .host = bytes_of_text(from->host),
            .key = bytes_of_text(from->key),
            .cores = from->cores,
            .memory_bytes = from->memory_bytes,
            .incarnation = from->incarnation,
            .drained = from->drained,
            .unfit = from->unfit,
            .price_hour = from->price_hour,
            .wish = from->wish,
            .drain_end_s = from->drain_end_s,
            .deadline_is_soft = from->deadline_is_soft,
            .accepts_loss = from->accepts_loss,
            .stopping = from->stopping,
            .wish_after = from->wish_after,
            .labels = fsm_labels_told(&from->labels, arena),
            .labels_count = from->labels.count,
            .devices = fsm_devices_told(from, arena),
            .devices_count = from->devices_count,
            .copies = from->copies,
            .power = from->power,
            .sleep = from->sleep,
            .boot_ms = from->boot_ms,
        };
    }
}

static void fill_models(const struct fsm *fsm, struct arena *arena, struct proto_view *view)
{
    view->models = fsm_view_room(arena, fsm->models.count, sizeof(*view->models));
    view->models_count = fsm->models.count;
    for (size_t i = 0; i < fsm->models.count; i++) {
        view->models[i] = *FSM_AT(fsm->models, fsm_model, i)->spec;
    }
    view->formers = fsm_view_room(arena, fsm->formers.count, sizeof(*view->formers));
    view->formers_count = fsm->formers.count;
    for (size_t i = 0; i < fsm->formers.count; i++) {
        view->formers[i] = *FSM_AT(fsm->formers, fsm_model, i)->spec;
    }
}

static void fill_replicas(const struct fsm *fsm, struct arena *arena, struct proto_view *view)
{
    struct proto_view_stage *stages = fsm_view_room(arena, fsm->groups.stages, sizeof(*stages));
    view->replicas = fsm_view_room(arena, fsm->replicas.count, sizeof(*view->replicas));
    view->replicas_count = fsm->replicas.count;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *from = FSM_AT(fsm->replicas, fsm_replica, i);
        const struct fsm_node *node = fsm_node(fsm, fsm_replica_node(from));
        const struct fsm_model *model = fsm_replica_model(fsm, from);
        view->replicas[i] = (struct proto_view_replica){
            .name = bytes_of_text(from->name),
            .model = bytes_of_text(from->model),
            .node = bytes_of_text(fsm_replica_node(from)),
            .epoch = from->epoch,
            .state = from->state,
            .endpoint = bytes_of_text(from->endpoint),
            .key = bytes_of_text(node != NULL ? node->key : ""),
            .class_id = from->class_id,
            .context_tokens = from->context_tokens,
            .pool_tokens = from->pool_tokens,
            .reason = bytes_of_text(from->reason),
            .incarnation = from->incarnation,
            .secret = bytes_of(from->secret, sizeof(from->secret)),
            .instead_of = bytes_of_text(from->instead_of),
            .url = bytes_of_text(from->url),
            .restarts = from->restarts,
            .sickness = from->verdict.sickness,
            .is_pardoned = from->verdict.is_pardoned,
            .leaving = from->leaving,
            .version = from->version,
            .weights = model != NULL ? model->spec->weights : 0,
            .retired_index = from->retired_index,
        };
        view->replicas[i].role = fsm_replica_role(fsm, from);
        view->replicas[i].stages = stages;
        view->replicas[i].stages_count = from->stages_count;
        for (size_t stage = 0; stage < from->stages_count; stage++) {
            *stages++ = (struct proto_view_stage){.node = bytes_of_text(from->stages[stage].node),
                                                  .link = bytes_of_text(from->stages[stage].link),
                                                  .incarnation = from->stages[stage].incarnation,
                                                  .devices = from->stages[stage].devices};
        }
    }
}

static void fill_tenants(const struct fsm *fsm, struct arena *arena, struct proto_view *view)
{
    view->tenants = fsm_view_room(arena, fsm->tenants.count, sizeof(*view->tenants));
    view->tenants_count = fsm->tenants.count;
    for (size_t i = 0; i < fsm->tenants.count; i++) {
        view->tenants[i] = *FSM_AT(fsm->tenants, fsm_tenant, i)->spec;
    }
    view->allowances = fsm_view_room(arena, fsm->allowances.count, sizeof(*view->allowances));
    view->allowances_count = fsm->allowances.count;
    for (size_t i = 0; i < fsm->allowances.count; i++) {
        view->allowances[i] = fsm_allowance_told(FSM_AT(fsm->allowances, fsm_allowance, i));
    }
}

struct proto_view_key fsm_view_key(const struct fsm_key *from)
{
    return (struct proto_view_key){
        .hash = bytes_of(from->hash, sizeof(from->hash)),
        .tenant = bytes_of_text(from->tenant),
        .label = bytes_of_text(from->label),
        .id = bytes_of_text(from->id),
        .models = from->models,
        .models_count = from->models_count,
        .expires_s = from->expires_s,
        .created_s = from->created_s,
        .replaced = from->replaced,
        .budgets = from->budgets,
        .grace_money = from->grace.money,
        .grace_tokens = from->grace.tokens,
        .limit_requests = from->limits[LIMIT_REQUESTS],
        .limit_tokens = from->limits[LIMIT_TOKENS],
        .limit_streams = from->limits[LIMIT_STREAMS],
        .tier = from->tier,
        .scope = from->scope,
        .origin = from->origin,
        .issuer = from->issuer,
        .claims = from->claims,
        .person = from->person,
        .maker = from->maker,
        .state = from->state,
        .left_s = from->left_s,
        .has_fixed_expiry = from->has_fixed_expiry,
        .group = from->group,
    };
}

static void fill_keys(const struct fsm *fsm, struct arena *arena, struct proto_view *view)
{
    view->keys = fsm_view_room(arena, fsm->keys.count, sizeof(*view->keys));
    view->keys_count = fsm->keys.count;
    const struct fsm_key **sorted = fsm_keys_sorted(&fsm->keys);
    for (size_t i = 0; i < fsm->keys.count; i++) {
        view->keys[i] = fsm_view_key(sorted[i]);
    }
    mem_free(sorted);
}

static struct proto_kept_budget view_budget(const struct fsm_budget *from)
{
    return (struct proto_kept_budget){.owner = bytes_of_text(from->owner),
                                      .kind = from->kind,
                                      .limit = from->limit,
                                      .is_uncounted = from->is_uncounted};
}

void fsm_fill_budgets(const struct fsm *fsm, struct proto_kept_budget *budgets)
{
    for (size_t i = 0; i < fsm->budgets.count; i++) {
        budgets[i] = view_budget(FSM_AT(fsm->budgets, fsm_budget, i));
    }
}

void fsm_fill_view(const struct fsm *fsm, bool with_keys, struct arena *arena, struct proto_view *view)
{
    arena_init(arena, VIEW_ARENA_BYTES);
    *view = (struct proto_view){
        .incarnation = fsm->incarnation, .index = fsm->view_index, .placement_index = fsm->placement_index};
    fill_coordinators(fsm, arena, view);
    fill_nodes(fsm, arena, view);
    fill_models(fsm, arena, view);
    fill_replicas(fsm, arena, view);
    fill_tenants(fsm, arena, view);
    fsm_people_tell(fsm, arena, view);
    if (with_keys) {
        fill_keys(fsm, arena, view);
    }
}

/* Operators see no ended keys. To routers, an ended or suspended key has expired, also to those that don't know its state. */
static void hide_inactive(struct proto_view_key *keys, size_t *count, bool for_routers)
{
    size_t kept = 0;
    for (size_t i = 0; i < *count; i++) {
        if (for_routers && keys[i].state != PROTO_KEY_ACTIVE) {
            keys[i].expires_s = 1;
        }
        if (for_routers || keys[i].state != PROTO_KEY_ENDED) {
            keys[kept++] = keys[i];
        }
    }
    *count = kept;
}

/* Routers go where replicas are, however they came there; only labels tell them where that is, or will be. Claims are a matter
 * between coordinators. */
static void leave_out(struct proto_view *view)
{
    for (size_t i = 0; i < view->coordinators_count; i++) {
        view->coordinators[i].claim = (struct bytes){0};
    }
    for (size_t i = 0; i < view->nodes_count; i++) {
        view->nodes[i].devices_count = 0;
        view->nodes[i].copies = 0;
    }
    for (size_t i = 0; i < view->replicas_count; i++) {
        for (size_t stage = 0; stage < view->replicas[i].stages_count; stage++) {
            view->replicas[i].stages[stage].devices = 0;
        }
    }
    for (size_t i = 0; i < view->models_count; i++) {
        for (const struct setting *setting = settings; setting < settings + settings_count; setting++) {
            if ((setting->effect == SETTING_PLACEMENT && setting->syntax != SETTING_LABEL) ||
                setting->effect == SETTING_ROLLOUT) {
                setting_reset(setting, &view->models[i]);
            }
        }
    }
}

/* An adapter that names no tenant has its base's. */
static void inherit_tenants(const struct fsm *fsm, struct proto_view *view)
{
    for (size_t i = 0; i < view->models_count; i++) {
        struct proto_view_model *model = &view->models[i];
        const struct fsm_model *base = model->base.length > 0 ? fsm_model(fsm, (const char *)model->base.data) : NULL;
        if (base != NULL && model->tenant.length + model->tenants_count == 0) {
            model->tenants = base->spec->tenants;
            model->tenants_count = base->spec->tenants_count;
        }
    }
}

static void fill_sources(struct proto_view_model *models, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        models[i].source = settings_source(&models[i]);
    }
}

enum status fsm_view(const struct fsm *fsm, struct buf *out, struct error *error)
{
    struct arena arena;
    struct proto_view view;
    uint8_t indexes[KEY_PAGES_INDEXES_BYTES];
    const bool has_pages = fsm_has_pages(fsm);
    fsm_fill_view(fsm, !has_pages, &arena, &view);
    fsm_fill_rollouts(fsm, &arena, &view);
    view.denials = fsm_denials(fsm);
    leave_out(&view);
    hide_inactive(view.keys, &view.keys_count, true);
    inherit_tenants(fsm, &view);
    fill_sources(view.models, view.models_count);
    fill_sources(view.formers, view.formers_count);
    for (size_t page = 0; page < KEY_PAGES; page++) {
        store_u64le(indexes + 8 * page, fsm->keys.pages[page].index);
    }
    view.routers = fsm_count_role(fsm, PROTO_MEMBER_ROUTER);
    view.page_indexes = bytes_of(indexes, has_pages ? sizeof(indexes) : 0);
    enum status status = proto_encode(out, PROTO_VIEW, &view, error);
    arena_free(&arena);
    return status;
}

bool fsm_page_is_newer(const struct fsm *fsm, size_t page, const struct proto_view_ask *ask)
{
    const uint64_t index = ask->pages_incarnation == fsm->incarnation ? key_pages_index(ask->page_indexes, page) : 0;
    return fsm->keys.pages[page].index > index;
}

static void add_budgets(const struct fsm *fsm, const struct fsm_key *key, struct proto_keys *message)
{
    const struct fsm_owner owner = fsm_owner_of_key(key->id);
    for (enum purse_kind kind = PURSE_DAY; kind < PURSE_KINDS; kind++) {
        const struct fsm_budget *budget =
            (key->budgets >> kind & 1) != 0 ? fsm_budget(fsm, bytes_of_text(owner.text), kind) : NULL;
        if (budget != NULL) {
            message->budgets[message->budgets_count++] = view_budget(budget);
        }
    }
}

enum status fsm_key_pages(const struct fsm *fsm, uint64_t request, size_t page, size_t page_end, struct buf *out,
                          struct error *error)
{
    struct proto_keys message = {.request = request,
                                 .incarnation = fsm->incarnation,
                                 .index = fsm->index,
                                 .wanted_index = fsm->wanted_index,
                                 .page = page,
                                 .page_end = page};
    size_t keys_capacity = 0, budgets_capacity = 0;
    CHECK(page < page_end && page_end <= KEY_PAGES);
    for (size_t items = 0; message.page_end < page_end && items < KEYS_MESSAGE_ITEMS; message.page_end++) {
        const struct fsm_key_page *from = &fsm->keys.pages[message.page_end];
        ARRAY_RESERVE(message.keys, keys_capacity, message.keys_count + from->count);
        ARRAY_RESERVE(message.budgets, budgets_capacity, message.budgets_count + from->count * PURSE_KINDS);
        for (size_t i = 0; i < from->count; i++) {
            const struct fsm_key *key = from->keys[i];
            message.keys[message.keys_count++] = fsm_view_key(key);
            items += 1 + key->models_count;
            if (request != 0 && key->budgets != 0 && !key->replaced) {
                add_budgets(fsm, key, &message);
            }
        }
    }
    hide_inactive(message.keys, &message.keys_count, request == 0);
    const enum status status = proto_encode(out, PROTO_KEYS, &message, error);
    mem_free(message.keys);
    mem_free(message.budgets);
    return status;
}

/* What operators may see of it. */
static void take_secrets(struct proto_view *view)
{
    hide_inactive(view->keys, &view->keys_count, false);
    for (size_t i = 0; i < view->tenants_count; i++) {
        view->tenants[i].secret = (struct bytes){0};
    }
    for (size_t i = 0; i < view->replicas_count; i++) {
        view->replicas[i].secret = (struct bytes){0};
    }
}

enum status fsm_wanted(const struct fsm *fsm, const struct proto_wanted_ask *ask, struct buf *out, struct error *error)
{
    struct arena arena;
    struct proto_view view;
    const bool has_pages = fsm_has_pages(fsm);
    fsm_fill_view(fsm, !has_pages, &arena, &view);
    take_secrets(&view);
    const struct proto_wanted wanted = {.request = ask->request,
                                        .has_pages = has_pages,
                                        .incarnation = fsm->incarnation,
                                        .index = fsm->index,
                                        .level = fsm->level,
                                        .models = view.models,
                                        .models_count = view.models_count,
                                        .tenants = view.tenants,
                                        .tenants_count = view.tenants_count,
                                        .allowances = view.allowances,
                                        .allowances_count = view.allowances_count,
                                        .keys = view.keys,
                                        .keys_count = view.keys_count};
    enum status status = proto_encode(out, PROTO_WANTED, &wanted, error);
    arena_free(&arena);
    return status;
}

enum status fsm_fleet(const struct fsm *fsm, const struct proto_fleet_ask *ask, struct buf *out, struct error *error)
{
    struct arena arena;
    struct proto_view view;
    const bool has_pages = fsm_has_pages(fsm);
    fsm_fill_view(fsm, !has_pages, &arena, &view);
    take_secrets(&view);
    struct proto_kept_budget *budgets = fsm_view_room(&arena, fsm->budgets.count, sizeof(*budgets));
    size_t budgets_count = 0;
    for (size_t i = 0; i < fsm->budgets.count; i++) {
        const struct fsm_budget *budget = FSM_AT(fsm->budgets, fsm_budget, i);
        if (!has_pages || strncmp(budget->owner, "key/", 4) != 0 ||
            strchr(budget->owner, ' ') != NULL) { /* not a key's own */
            budgets[budgets_count++] = view_budget(budget);
        }
    }
    struct proto_budget_alert *alerts = fsm_view_room(&arena, fsm->alerts.count, sizeof(*alerts));
    fsm_alerts_told(fsm, alerts);
    const struct fsm_revoked_room room = fsm_secrets_room(fsm);
    struct proto_revoked_secret *revoked = fsm_revoked_told(&fsm->revoked, &room, &arena);
    const size_t revoked_count =
        MIN_OF(fsm->revoked.hashes.count, (size_t)CAPACITY_ROTATED); /* all that the field takes */
    struct proto_fleet fleet = {.request = ask->request,
                                .incarnation = fsm->incarnation,
                                .index = fsm->index,
                                .wanted_index = fsm->wanted_index,
                                .level = fsm->level,
                                .has_pages = has_pages,
                                .nodes = view.nodes,
                                .nodes_count = view.nodes_count,
                                .models = view.models,
                                .models_count = view.models_count,
                                .formers = view.formers,
                                .formers_count = view.formers_count,
                                .replicas = view.replicas,
                                .replicas_count = view.replicas_count,
                                .tenants = view.tenants,
                                .tenants_count = view.tenants_count,
                                .allowances = view.allowances,
                                .allowances_count = view.allowances_count,
                                .keys = view.keys,
                                .keys_count = view.keys_count,
                                .budgets = budgets,
                                .budgets_count = budgets_count,
                                .revoked = revoked,
                                .revoked_count = revoked_count,
                                .more_revoked = revoked + revoked_count,
                                .more_revoked_count = fsm->revoked.hashes.count - revoked_count,
                                .alerts = alerts,
                                .alerts_count = fsm->alerts.count,
                                .issuers = view.issuers,
                                .issuers_count = view.issuers_count,
                                .blocked = view.blocked,
                                .blocked_count = view.blocked_count,
                                .view_index = fsm->view_index,
                                .file_index = fsm->file_index,
                                .people = ask->people ? fsm_persons_told(fsm, &arena) : NULL,
                                .people_count = ask->people ? fsm->people.count : 0,
                                .history_from = fsm->history_from,
                                .history = fsm_history_told(fsm, &arena),
                                .history_count = ask->history ? fsm->history_count : 0};
    enum status status = proto_encode(out, PROTO_FLEET, &fleet, error);
    if (status != STATUS_OK && ask->history) { /* `revert` can do without its forecast */
        buf_clear(out);
        fleet.replicas_count = 0;
        status = proto_encode(out, PROTO_FLEET, &fleet, error);
    }
    arena_free(&arena);
    return status;
}
