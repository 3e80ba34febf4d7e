/* fleet: see fleet.h. The view's side first, then the channel's; fleet_pick.c chooses. */
#include "router/fleet/fleet.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "proto/exchange/denials.h"
#include "router/fleet/fleet_index.h"
#include "sched/engine/credits.h"

enum {
    REPLICAS_MAX = 16384,
    ATTACH_AGAIN_US = 500000, /* no hello that fits */
    DIALS_PER_TICK = 64,
    GIVEN_UP_SHARE = 3,   /* one of so many replicas at a time */
    GIVEN_UP_FACTOR = 20, /* silence after which streams don't wait for the engine any more, in silence_us: 10 s */
    ASLEEP_US = 200000,   /* ticks come every 50 ms; a gap like this is our own */
    DIAL_AGAIN_US = 1000000,
};

static const char *state_name(enum replica_state state)
{
    static const char *const names[] = {"idle", "dialling", "attaching", "serving", "silent"};
    return names[state];
}

/* After any change of what replica_open looks at. */
static void recount(struct replica *replica)
{
    replica->fleet->serving -= replica->is_counted;
    replica->is_counted = replica_open(replica);
    replica->fleet->serving += replica->is_counted;
}

static void move(struct replica *replica, enum replica_state to)
{
    static const unsigned allowed[] = {
        [REPLICA_IDLE] = 1U << REPLICA_DIALLING,
        [REPLICA_DIALLING] = 1U << REPLICA_ATTACHING | 1U << REPLICA_IDLE,
        [REPLICA_ATTACHING] = 1U << REPLICA_SERVING | 1U << REPLICA_DIALLING | 1U << REPLICA_IDLE,
        [REPLICA_SERVING] =
            1U << REPLICA_SILENT | 1U << REPLICA_ATTACHING | 1U << REPLICA_DIALLING | 1U << REPLICA_IDLE,
        [REPLICA_SILENT] =
            1U << REPLICA_SERVING | 1U << REPLICA_ATTACHING | 1U << REPLICA_DIALLING | 1U << REPLICA_IDLE,
    };
    if (replica->state != to) {
        CHECK((allowed[replica->state] & 1U << to) != 0);
        LOG_I("router", "replica", "name=%s from=%s to=%s epoch=%llu", replica->name, state_name(replica->state),
              state_name(to), (unsigned long long)replica->epoch);
        replica->state = to;
        recount(replica);
    }
}

/* It is no channel any more, or none to the same engine: nothing comes for its streams. */
static void lose(struct replica *replica, enum replica_state to, const char *why, const struct fleet_lost *lost)
{
    move(replica, to);
    if (to < REPLICA_SERVING) {
        fleet_index_forget(replica);
    }
    replica->alone = NULL;
    replica->others_first = 0;
    if (replica->streams_count > 0) {
        LOG_W("router", "replica_lost", "name=%s why=%s streams=%zu", replica->name, why, replica->streams_count);
        lost->lost(lost->context, replica, why);
    }
    CHECK(replica->streams_count == 0);
}

void fleet_init(struct fleet *fleet, const struct fleet_config *config)
{
    *fleet = (struct fleet){.config = *config};
    list_init(&fleet->replicas);
    list_init(&fleet->snapshots_wanted);
    list_init(&fleet->snapshots_asked);
    map_init(&fleet->by_name, REPLICAS_MAX);
    map_init(&fleet->by_link, REPLICAS_MAX);
    map_init(&fleet->by_model, REPLICAS_MAX);
}

struct replica *fleet_first(const struct fleet *fleet, const char *model)
{
    return map_get(&fleet->by_model, bytes_of_text(model));
}

static void join_model(struct fleet *fleet, struct replica *replica)
{
    struct replica *first = fleet_first(fleet, replica->model);
    if (first != NULL) {
        list_insert_before(&first->sibling, &replica->sibling);
    } else {
        CHECK(map_put(&fleet->by_model, bytes_of_text(replica->model), replica) == STATUS_OK);
    }
}

static void leave_model(struct fleet *fleet, struct replica *replica)
{
    struct replica *next = replica_next(replica, replica);
    list_remove(&replica->sibling);
    if (fleet_first(fleet, replica->model) == replica) {
        (void)map_remove(&fleet->by_model, bytes_of_text(replica->model));
        if (next != NULL) {
            join_model(fleet, next);
        }
    }
}

static void forget(struct fleet *fleet, struct replica *replica)
{
    CHECK(replica->streams_count == 0);
    (void)map_remove(&fleet->by_name, bytes_of_text(replica->name));
    (void)map_remove_u64(&fleet->by_link, replica->link);
    list_remove(&replica->node);
    leave_model(fleet, replica);
    fleet_index_forget(replica);
    mem_free(replica);
}

void fleet_free(struct fleet *fleet)
{
    LIST_FOR_EACH (node, &fleet->replicas) {
        forget(fleet, LIST_ENTRY(node, struct replica, node));
    }
    map_free(&fleet->by_model);
    map_free(&fleet->by_link);
    map_free(&fleet->by_name);
}

static void hang_up(struct fleet *fleet, struct replica *replica, const char *why, const struct fleet_lost *lost,
                    struct router_actions *actions)
{
    if (replica->state == REPLICA_IDLE) {
        return;
    }
    lose(replica, REPLICA_IDLE, why, lost);
    actions_open(actions, ROUTER_HANG_UP, replica->link);
    (void)map_remove_u64(&fleet->by_link, replica->link);
    replica->link = 0;
}

/* Now, or at a tick that has room for it. */
static void dial(struct fleet *fleet, struct replica *replica, struct router_actions *actions)
{
    uint8_t key[CURVE_KEY_BYTES];
    replica->wants_dial = fleet->dials >= DIALS_PER_TICK;
    if (replica->wants_dial) {
        return;
    }
    if (replica->endpoint[0] == 0 || crypto_z85_decode(key, replica->key) != STATUS_OK) {
        return; /* another view may have better ones */
    }
    replica->link = ++fleet->link_last;
    CHECK(map_put_u64(&fleet->by_link, replica->link, replica) == STATUS_OK); /* as many as by_name holds */
    fleet->dials++;
    move(replica, REPLICA_DIALLING);
    struct router_action *action = actions_open(actions, ROUTER_DIAL, replica->link);
    memcpy(action->key, key, sizeof(key));
    buf_append_text(&actions->payload, replica->endpoint);
    buf_append_u8(&actions->payload, 0);
    actions_close(actions);
}

static void attach(struct fleet *fleet, struct replica *replica, uint64_t now_us, struct router_actions *actions)
{
    const struct proto_attach message = {.router = bytes_of_text(fleet->config.router),
                                         .incarnation = fleet->config.incarnation,
                                         .denials = fleet->view_place,
                                         .takes_idle = true,
                                         .sends_receipts = true,
                                         .takes_quiet = fleet->by_name.count >= fleet->config.quiet_from};
    replica->asked_us = now_us;
    replica->submits = replica->image_bytes = 0;
    actions_send(actions, replica->link, PROTO_ATTACH, &message);
}

static void copy_text(char *out, size_t out_size, struct bytes text)
{
    const size_t length = MIN_OF(text.length, out_size - 1); /* thousands of them with each view */
    if (length > 0) {
        memcpy(out, text.data, length);
    }
    out[length] = 0;
}

static struct replica *replica_of(struct fleet *fleet, struct bytes name)
{
    struct replica *replica = map_get(&fleet->by_name, name);
    if (replica != NULL) {
        return replica;
    }
    replica = mem_new(struct replica);
    replica->fleet = fleet;
    copy_text(replica->name, sizeof(replica->name), name);
    if (map_put(&fleet->by_name, name, replica) != STATUS_OK) {
        mem_free(replica);
        return NULL;
    }
    replica->hold.load = &replica->load;
    list_init(&replica->hold.sent);
    list_init(&replica->streams);
    list_init(&replica->sibling);
    list_push_back(&fleet->replicas, &replica->node);
    list_init(&replica->snapshot.node);
    return replica;
}

void replica_apply_sickness(struct replica *replica)
{
    const struct checkup_finding *finding = &replica->checkup.finding;
    enum sickness sickness = sickness_rules[replica->verdict].is_found_by_routers ? SICKNESS_NONE : replica->verdict;
    if (checkup_is_sick(&replica->checkup) && sickness_rules[finding->cause].use >= sickness_rules[sickness].use) {
        sickness = finding->cause;
    }
    if (sickness != replica->sickness && sickness != SICKNESS_NONE) {
        LOG_W("router", "replica_sick", "name=%s cause=%s evidence=%s", replica->name, sickness_rules[sickness].name,
              log_quoted(finding->evidence));
    } else if (sickness != replica->sickness) {
        LOG_I("router", "replica_recovered", "name=%s", replica->name);
    }
    replica->sickness = sickness;
    recount(replica);
}

static void take_verdict(struct replica *replica, const struct proto_view_replica *seen, uint64_t now_us)
{
    const enum sickness verdict = seen->sickness < SICKNESS_COUNT ? (enum sickness)seen->sickness : SICKNESS_NONE;
    if (seen->epoch != replica->epoch) {
        replica->checkup = (struct checkup){0};
    }
    if (verdict != replica->verdict && sickness_rules[verdict].is_found_by_routers) {
        checkup_adopt(&replica->checkup, verdict, now_us);
    }
    replica->verdict = verdict;
    replica->checkup.is_pardoned = seen->is_pardoned;
    replica_apply_sickness(replica);
}

static void take_generations(struct fleet *fleet, const struct proto_view_model *versions, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        char name[sizeof(((struct replica *)NULL)->model)];
        copy_text(name, sizeof(name), versions[i].name);
        FLEET_FOR_EACH (replica, fleet, name) {
            if (replica->version == versions[i].version) {
                replica->cache_generation = versions[i].cache_generation;
            }
        }
    }
}

/* Only the view tells of an engine that dies under another router's streams before ours get there. */
static void count_crash(struct replica *replica, const struct proto_view_replica *seen, bool new_epoch, uint64_t now_us)
{
    enum { SOON_US = 30000000 };
    const bool was_ready = replica->view_state == PROTO_REPLICA_READY;
    if (new_epoch || (was_ready && now_us > replica->view_state_us + SOON_US)) {
        replica->crashes = 0;
    } else if (was_ready && (seen->state == PROTO_REPLICA_PLACED || seen->state == PROTO_REPLICA_FAILED)) {
        replica->crashes++;
    }
}

/* One replica of the view: what changed decides whether the channel stays. */
static void take_replica(struct fleet *fleet, const struct proto_view_replica *seen, uint64_t now_us,
                         const struct fleet_lost *lost, struct router_actions *actions)
{
    struct replica *replica = replica_of(fleet, seen->name);
    if (replica == NULL) {
        return;
    }
    replica->in_view = true;
    bool reachable =
        seen->endpoint.length > 0 && (seen->state == PROTO_REPLICA_READY || seen->state == PROTO_REPLICA_DRAINING ||
                                      seen->state == PROTO_REPLICA_LOST);
    bool same_place = bytes_equal(seen->endpoint, bytes_of_text(replica->endpoint)) &&
                      bytes_equal(seen->key, bytes_of_text(replica->key));
    bool new_epoch = seen->epoch != replica->epoch;
    replica->wants_dial = replica->wants_dial && reachable;
    replica->was_found = reachable && (replica->was_found || !fleet->has_view);
    const bool is_back = replica->state == REPLICA_DIALLING && replica->view_state == PROTO_REPLICA_LOST &&
                         seen->state == PROTO_REPLICA_READY;
    if (!reachable || !same_place || is_back) { /* a new channel starts without a back-off */
        hang_up(fleet, replica, reachable ? "moved" : "unplaced", lost, actions);
    } else if (new_epoch && replica->state > REPLICA_ATTACHING) {
        lose(replica, REPLICA_ATTACHING, "new_epoch", lost);
        attach(fleet, replica, now_us, actions);
    }
    if (!bytes_is(seen->model, replica->model)) {
        leave_model(fleet, replica);
        copy_text(replica->model, sizeof(replica->model), seen->model);
        join_model(fleet, replica);
    }
    copy_text(replica->endpoint, sizeof(replica->endpoint), seen->endpoint);
    copy_text(replica->key, sizeof(replica->key), seen->key);
    take_verdict(replica, seen, now_us);
    replica->epoch = seen->epoch;
    replica->is_attached = seen->url.length > 0;
    const struct bytes place = replica->is_attached ? seen->url : seen->node;
    replica->place = hash_xx64(place.data, place.length, 0) | 1;
    replica->failed_starts += replica->view_state == PROTO_REPLICA_PLACED && seen->state == PROTO_REPLICA_FAILED;
    count_crash(replica, seen, new_epoch, now_us);
    if (replica->view_state != seen->state || new_epoch || replica->view_state_us == 0) {
        replica->view_state_us = now_us;
    }
    replica->view_state = seen->state;
    recount(replica);
    replica->role = seen->role;
    replica->version = seen->version;
    replica->weights = seen->weights;
    replica->is_retired = seen->retired_index != 0;
    if (replica->state <= REPLICA_ATTACHING) {
        replica->class_id = seen->class_id;
        replica->capacity_tokens = MIN_OF(seen->context_tokens, seen->pool_tokens);
    }
    if (replica->state == REPLICA_IDLE && reachable) {
        dial(fleet, replica, actions);
    }
}

void fleet_tell_denials(const struct replica *replica, const struct proto_view *view,
                        const struct proto_denial_list *place, struct router_actions *actions)
{
    const struct proto_denials news = {denials_after(view->denials, place)};
    if (replica->state > REPLICA_ATTACHING && replica->takes_denials && news.list.entries.length > 0) {
        actions_send(actions, replica->link, PROTO_DENIALS, &news);
    }
}

void fleet_take_view(struct fleet *fleet, const struct proto_view *view, uint64_t now_us, const struct fleet_lost *lost,
                     struct router_actions *actions)
{
    LIST_FOR_EACH (node, &fleet->replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        replica->in_view = false;
        fleet_tell_denials(replica, view, &fleet->view_place, actions);
    }
    fleet->view_place = (struct proto_denial_list){.incarnation = view->incarnation, .index = view->index};
    for (size_t i = 0; i < view->replicas_count; i++) {
        take_replica(fleet, &view->replicas[i], now_us, lost, actions);
    }
    LIST_FOR_EACH (node, &fleet->replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        if (!replica->in_view) {
            hang_up(fleet, replica, "removed", lost, actions);
            forget(fleet, replica);
        }
    }
    take_generations(fleet, view->models, view->models_count);
    take_generations(fleet, view->formers, view->formers_count);
    fleet->has_view = true;
    fleet_take_prices(fleet, view);
    fleet_take_labels(fleet, view);
}

struct replica *fleet_of_link(const struct fleet *fleet, uint64_t link)
{
    return map_get_u64(&fleet->by_link, link);
}

void fleet_link_up(struct fleet *fleet, struct replica *replica, uint64_t now_us, struct router_actions *actions)
{
    if (replica->state == REPLICA_DIALLING) {
        move(replica, REPLICA_ATTACHING);
    }
    attach(fleet, replica, now_us, actions);
}

void fleet_link_down(struct fleet *fleet, struct replica *replica, const struct fleet_lost *lost)
{
    (void)fleet;
    replica->breaks++;
    lose(replica, REPLICA_DIALLING, "disconnected", lost); /* the bus dials again by itself */
}

void fleet_dial_failed(struct fleet *fleet, struct replica *replica, uint64_t now_us)
{
    (void)map_remove_u64(&fleet->by_link, replica->link);
    replica->link = 0;
    replica->dial_us = now_us + DIAL_AGAIN_US;
    replica->wants_dial = true;
    move(replica, REPLICA_IDLE);
}

void fleet_hello(struct fleet *fleet, struct replica *replica, const struct proto_hello *hello, uint64_t now_us,
                 const struct fleet_lost *lost, struct router_actions *actions)
{
    if (replica->state < REPLICA_ATTACHING) {
        return;
    }
    bool fits = bytes_equal(hello->replica, bytes_of_text(replica->name)) && hello->epoch == replica->epoch &&
                hello->cache_salt.length == sizeof(replica->cache_salt) && hello->block_tokens == PREFIX_BLOCK_TOKENS;
    if (replica->state > REPLICA_ATTACHING && fits && hello->incarnation == replica->incarnation) {
        return; /* an answer to an attach that was asked twice */
    }
    if (replica->state > REPLICA_ATTACHING) {
        lose(replica, REPLICA_ATTACHING, "new_incarnation", lost);
    }
    if (!fits) {
        return; /* the view and the engine will agree sooner or later; fleet_tick asks again */
    }
    replica->class_id = hello->class_id;
    replica->batch_streams = replica->hold.batch_streams = hello->batch_streams;
    replica->hold.working_set = (struct working_set_report){0};
    replica->weights_id = hello->weights_id;
    replica->features = hello->features;
    replica->takes_denials = hello->takes_denials;
    replica->lacks =
        hello->lacks | ((PROTO_FEATURE_ADAPTERS | PROTO_FEATURE_POOLING | PROTO_FEATURE_IMAGES) & ~hello->features);
    replica->adapters_count = 0;
    (void)format_into(replica->engine, sizeof(replica->engine), "%.*s", (int)hello->engine.length,
                      hello->engine.length > 0 ? (const char *)hello->engine.data : "");
    replica->stall_us = hello->stall_ms != 0 ? hello->stall_ms * 1000 : fleet->config.stall_us;
    replica->capacity_tokens = MIN_OF(hello->context_tokens, hello->pool_tokens);
    replica->new_us = hello->incarnation != replica->incarnation && !replica->was_found ? now_us : replica->new_us;
    replica->was_found = false;
    replica->hellos++;
    replica->incarnation = hello->incarnation;
    memcpy(replica->cache_salt, hello->cache_salt.data, sizeof(replica->cache_salt));
    replica->draining = replica->failed = false;
    replica->failed_starts = 0;
    replica->isolated = 1; /* until a load report says more, or nothing */
    replica->stalled = false;
    replica->submits_end = hello->submits_end;
    replica->load = (struct route_load){0}; /* nobody of ours is on it */
    replica->running = 0;
    replica->heard_us = now_us;
    replica->step_us = now_us;
    replica->warm_us = 0;
    replica->held.kinds = (struct prefix_kinds){(uint32_t)hello->window_tokens, (uint32_t)hello->window_blocks,
                                                (uint32_t)hello->state_blocks};
    move(replica, REPLICA_SERVING);
    fleet_index_renew(fleet, replica, now_us, actions);
}

/* Where what it says of its speed can't be, the rest still counts: it lives, and knows what it has to do. */
static void take_report(struct replica *replica, const struct proto_load *load)
{
    struct route_report report = {
        .queued_tokens = load->queued_tokens,
        .queued_kv_tokens = load->queued_kv_tokens,
        .streams = load->running + load->waiting,
        .decode_streams = load->running,
        .decode_kv_tokens = load->decode_kv_tokens,
        .step_tokens = load->step_tokens,
        .submits_end = load->submits_uncounted,
        .cost = {.base_s = load->step_base_s,
                 .token_s = load->step_token_s,
                 .kv_token_s = load->step_kv_token_s,
                 .decode_token_s = load->decode_token_s,
                 .decode_kv_token_s = load->decode_kv_token_s},
        .submits_unbegun = load->submits_unbegun,
        .intake_tokens = load->intake_tokens,
        .pull_token_s = load->pull_token_s,
        .has_all_streams = load->has_all_streams,
        .is_closed = load->is_closed,
        .has_few_samples = load->has_few_samples,
    };
    for (size_t i = 0; i < MIN_OF(load->queued_by_size_count, COUNT_OF(report.queued_by_size)); i++) {
        report.queued_by_size[i] = load->queued_by_size[i];
    }
    const bool is_doubtful = !cost_model_is_sane(&report.cost);
    if (is_doubtful && !replica->is_doubtful) {
        LOG_W("router", "load_refused", "replica=%s base_s=%g token_s=%g kv_token_s=%g", replica->name,
              report.cost.base_s, report.cost.token_s, report.cost.kv_token_s);
    }
    replica->load_refused += is_doubtful;
    replica->is_doubtful = is_doubtful;
    route_load_reported(&replica->load, &report);
    if (is_doubtful) {
        replica->load.report.cost = (struct cost_model){0};
        return;
    }
    replica->base_us = (uint64_t)(1e6 * report.cost.base_s);
    replica->token_ns = (uint64_t)(1e9 * report.cost.token_s);
    replica->kv_token_ps = (uint64_t)(1e12 * report.cost.kv_token_s);
}

static size_t copy_ids(uint32_t *to, size_t most, const uint32_t *from, size_t count)
{
    for (size_t i = 0; i < MIN_OF(count, most); i++) {
        to[i] = from[i];
    }
    return MIN_OF(count, most);
}

/* Without any known block, every turn would seem to begin a conversation. */
static void take_working_set(struct replica *replica, const struct proto_load *load)
{
    struct working_set_report *set = &replica->hold.working_set;
    if (replica->held.count == 0) {
        *set = (struct working_set_report){0};
        return;
    }
    set->room_told = load->conversations_room;
    set->small_tokens = load->small_tokens;
    (void)copy_ids(set->room_tokens, COUNT_OF(set->room_tokens), load->room_tokens, load->room_tokens_count);
    set->turn_tokens = load->turn_tokens;
    set->holders_count = copy_ids(set->holders, COUNT_OF(set->holders), load->holders_room, load->holders_room_count);
    set->surplus_count = copy_ids(set->surplus, COUNT_OF(set->surplus), load->surplus, load->surplus_count);
    set->tenants_count =
        copy_ids(set->tenants, COUNT_OF(set->tenants), load->conversations_tenants, load->conversations_tenants_count);
}

void fleet_load(struct fleet *fleet, struct replica *replica, const struct proto_load *load, uint64_t now_us,
                struct router_actions *actions)
{
    if (replica->state < REPLICA_SERVING || load->epoch != replica->epoch ||
        load->incarnation != replica->incarnation) {
        return;
    }
    replica->heard_us = now_us;
    replica->load_us = now_us;
    replica->idle_until_us = now_us + 1000 * load->idle_ms;
    replica->running = load->running + load->waiting;
    take_report(replica, load);
    take_working_set(replica, load);
    replica->queued_tokens = load->queued_tokens;
    replica->hold.batch_streams = load->batch_streams > 0 ? load->batch_streams : replica->batch_streams;
    replica->blocks_total = load->blocks_total;
    replica->blocks_used = load->blocks_used;
    replica->hold.unbegun_count = MIN_OF(load->submits_waiting_count, COUNT_OF(replica->hold.unbegun));
    for (size_t i = 0; i < replica->hold.unbegun_count; i++) {
        replica->hold.unbegun[i] = load->submits_waiting[i];
    }
    replica->blocks_cached = load->blocks_cached;
    replica->blocks_pulled = load->pulled_blocks;
    replica->blocks_lent = load->lent_blocks;
    replica->adapters_count = MIN_OF(load->adapters_count, COUNT_OF(replica->adapters));
    for (size_t i = 0; i < replica->adapters_count; i++) {
        replica->adapters[i] = load->adapters[i];
    }
    replica->draining = load->draining;
    recount(replica);
    replica->fatal_tokens = replica->failed ? replica->fatal_tokens : load->fatal_tokens;
    replica->failed = load->failed;
    replica->slowdown_percent = load->slowdown_percent;
    replica->isolated = load->isolated;
    if (load->asks_receipt != 0) {
        actions_send(actions, replica->link, PROTO_RECEIPT, &(struct proto_receipt){.number = load->asks_receipt});
    }
    replica->abandoned = load->step == replica->step ? replica->abandoned : 0;
    replica->submits_end = load->submits_end;
    replica->image_bytes = load->submits_uncounted > replica->image_submit ? 0 : replica->image_bytes;
    if (load->step != replica->step || replica->running == 0) {
        replica->step = load->step;
        replica->step_us = now_us;
    }
    if (replica->state == REPLICA_SILENT && now_us - replica->step_us < replica->stall_us) {
        replica->stalled = false;
        move(replica, REPLICA_SERVING);
    }
    if (route_prefix_check(&replica->held, load->kv_sequence)) {
        fleet_index_renew(fleet, replica, now_us, actions);
    }
}

/* It may be back in a moment, as on a machine whose cores are taken: its streams leave only if others take them. */
static void fall_silent(struct replica *replica, const char *why)
{
    LOG_W("router", "replica_silent", "name=%s why=%s streams=%zu", replica->name, why, replica->streams_count);
    move(replica, REPLICA_SILENT);
    replica->given_up_us = 0;
}

static bool is_given_up(const struct fleet *fleet, const struct replica *replica, uint64_t now_us)
{
    const uint64_t since_us = replica->stalled ? replica->step_us + replica->stall_us : replica->heard_us;
    return now_us >= since_us + GIVEN_UP_FACTOR * fleet->config.silence_us;
}

/* Whether one more may be: streams that have left can't come back, and if so much is silent that is rather the network,
 * or this router, than the engines. Who was given up counts for as long as its silence took, so each has its turn. */
static bool may_give_up(const struct fleet *fleet, const char *model, uint64_t now_us)
{
    size_t all = 0, given_up = 0;
    FLEET_FOR_EACH (replica, fleet, model) {
        all++;
        given_up += replica->state == REPLICA_SILENT && replica->given_up_us != 0 &&
                    now_us - replica->given_up_us < GIVEN_UP_FACTOR * fleet->config.silence_us;
    }
    return given_up == 0 || (given_up + 1) * GIVEN_UP_SHARE <= all;
}

static void tick_replica(struct fleet *fleet, struct replica *replica, uint64_t now_us, const struct fleet_lost *lost,
                         struct router_actions *actions)
{
    switch (replica->state) {
    case REPLICA_IDLE:
        if (replica->wants_dial && now_us >= replica->dial_us) {
            dial(fleet, replica, actions);
        }
        return;
    case REPLICA_DIALLING:
        return;
    case REPLICA_SILENT:
        if (replica->streams_count > 0 && is_given_up(fleet, replica, now_us) &&
            (replica->stalled || may_give_up(fleet, replica->model, now_us))) {
            replica->given_up_us = now_us;
            lose(replica, REPLICA_SILENT, replica->stalled ? "stalled" : "silent", lost);
        }
        return;
    case REPLICA_ATTACHING:
        if (now_us - replica->asked_us >= ATTACH_AGAIN_US) {
            attach(fleet, replica, now_us, actions);
        }
        return;
    case REPLICA_SERVING:
        if (now_us <= replica->idle_until_us && replica->streams_count == 0) {
            replica->heard_us = replica->step_us =
                now_us; /* its silence counts from its next load, or our next submit */
        }
        if (now_us - replica->heard_us >= fleet->config.silence_us) {
            fall_silent(replica, "silent");
        } else if (now_us - replica->step_us >= replica->stall_us) {
            replica->stalled = true;
            fall_silent(replica, "stalled");
        }
        return;
    }
}

void fleet_tick(struct fleet *fleet, uint64_t now_us, const struct fleet_lost *lost, struct router_actions *actions)
{
    bool was_asleep = fleet->tick_us != 0 && now_us - fleet->tick_us >= ASLEEP_US;
    fleet->tick_us = now_us;
    fleet->dials = 0;
    LIST_FOR_EACH (node, &fleet->replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        if (was_asleep && replica->state >= REPLICA_SERVING) {
            replica->heard_us = now_us; /* what they sent meanwhile still waits in our sockets */
            replica->step_us = now_us;
        }
        tick_replica(fleet, replica, now_us, lost, actions);
        replica->open_us = replica_open(replica) ? now_us : replica->open_us;
    }
    fleet_index_tick(fleet, now_us, actions);
}

/* What the coordinators have lost may only be cut off from them, or lack its agent. */
bool replica_is_up(const struct replica *replica)
{
    const bool is_there = replica->view_state == PROTO_REPLICA_READY || replica->view_state == PROTO_REPLICA_LOST;
    return replica->state == REPLICA_SERVING && !replica->draining && is_there;
}

enum sickness_use replica_use(const struct replica *replica)
{
    return sickness_rules[replica->sickness].use;
}

bool replica_open(const struct replica *replica)
{
    return replica_is_up(replica) && replica_use(replica) != SICKNESS_USE_NEVER;
}

bool replica_has_place(const struct replica *replica, uint64_t leaves)
{
    const uint64_t served = replica->load.report.decode_streams, streams = route_load_streams(&replica->load);
    const uint64_t places = replica->submits_end - MIN_OF(replica->submits + 1, replica->submits_end);
    /* Two streams of each router may always wait there, or those who use more routers would fill the queue alone. */
    const bool has_two = replica->hold.sent.next != replica->hold.sent.prev;
    return replica_open(replica) && !replica->load.report.is_closed &&
           (replica->submits_end == 0 ||
            credits_may_take(places, streams - MIN_OF(served, streams), served, has_two ? leaves : 0));
}

uint64_t replica_blocks(const struct replica *replica, struct route_chain *chain, const uint32_t *ids, size_t ids_count,
                        const uint8_t cache_key[32])
{
    const struct route_prefix *held = &replica->held;
    uint64_t tokens;
    route_prefix_match(&held, 1, chain, ids, ids_count, cache_key, replica->cache_salt, &tokens);
    return tokens / PREFIX_BLOCK_TOKENS;
}
