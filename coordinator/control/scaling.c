/* coordinator/control/scaling.c: see scaling.h. */
#include "coordinator/control/scaling.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_schedule.h"
#include "coordinator/control/control_warm.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"
#include "proto/stage_price.h"
#include "sched/placement/scale.h"
#include "sched/prefix.h"

enum { SAMPLE_US = 1000000, SILENT_US = 3000000, GONE_US = 30000000, SIZES_EVERY_S = 10 };
enum { HOLDINGS_MAX = 8 /* of a model */, STALLS_MAX = 8 /* of a router */, STATUS_STALLS_MAX = 64 };
enum { SENDERS_MAX = 2 * CONTROL_ROUTERS_MAX, HEADROOM_STEP_PERMILLE = 50, START_STEP_MS = 250 };

#define UNREPORTED_SMOOTH_S 10.0
#define UNREPORTED_STREAMS  0.1

/* A router's process: while one takes over from another, two report under the same name. */
struct sender {
    char name[FSM_NAME_MAX + 1];
    uint64_t heard_us;
    struct fsm_table models; /* struct reported */
    struct stall {
        char id[41], tenant[65], model[97];
        uint64_t stalled_s;
    } stalls[STALLS_MAX]; /* its batches that make no progress */
    size_t stalls_count;
};

struct reported {
    char name[FSM_NAME_MAX + 1];
    struct proto_model_traffic counts; /* without the model's name */
    struct holding {
        char tenant[65], tier[17], key[65];
        uint64_t running, waiting, paused;
    } holdings[HOLDINGS_MAX], key_holdings[HOLDINGS_MAX]; /* in place of those in counts */
    uint64_t heard_us;
};

/* A replica that this leader saw being placed, until it is ready. */
struct start {
    char name[FSM_NAME_MAX + 1];
    uint64_t epoch, since_us;
};

/* A model's replicas now. */
struct census {
    uint32_t ready, placed, stuck, unheard;
    uint64_t engine_streams; /* in batches or waiting */
    double price_hour;       /* of those that are placed */
};

struct scaled {
    char name[FSM_NAME_MAX + 1];
    uint64_t created_s; /* tells it from an earlier model of that name */
    struct scale scale;
    struct scale_config config;
    struct scale_sample sample; /* so far */
    struct census census;
    uint64_t open, batch_streams; /* as routers report now */
    double unreported;            /* streams that engines have and no router that reports has, smoothed */
    uint64_t start_ms;
    uint64_t needed;
    bool is_scheduled;
    uint64_t user_streams, other_streams; /* as routers report now */
    uint64_t for_rules; /* replicas that it takes to have one inside each residency rule with demand */
    bool follows_rules; /* its load alone would ask for fewer */
    char held[SCALING_TEXT_BYTES], reason[SCALING_TEXT_BYTES];
    struct {
        double seconds, replica_s, amount;
        uint64_t peak;
    } size; /* since the last cmd_sizes */
};

static void forget_sender(struct scaling *scaling, struct sender *sender)
{
    fsm_table_free(&sender->models);
    fsm_table_remove(&scaling->senders, sender->name);
}

void scaling_free(struct scaling *scaling)
{
    for (size_t i = 0; i < scaling->senders.count; i++) {
        fsm_table_free(&FSM_AT(scaling->senders, sender, i)->models);
    }
    fsm_table_free(&scaling->senders);
    fsm_table_free(&scaling->models);
    fsm_table_free(&scaling->starts);
    mem_free(scaling->sizes);
    *scaling = (struct scaling){0};
}

static bool is_older(uint64_t then_us, uint64_t now_us, uint64_t age_us)
{
    return now_us - MIN_OF(then_us, now_us) >= age_us;
}

/* ---- routers' reports -------------------------------------------------------------------------------------------- */

/* Counts that fell have begun again at 0. */
static void add_counts(struct scale_sample *sample, const struct proto_model_traffic *last,
                       const struct proto_model_traffic *now)
{
    static const struct proto_model_traffic none;
    if (now->came < last->came || now->late < last->late || now->refused < last->refused ||
        now->prefill_us < last->prefill_us || now->decode_us < last->decode_us ||
        now->origins.other_came < last->origins.other_came) {
        last = &none;
    }
    sample->requests += (double)(now->came - last->came) - (double)(now->origins.other_came - last->origins.other_came);
    sample->late += (double)(now->late - last->late);
    sample->refused += (double)(now->refused - last->refused);
    sample->prefill_s += (double)(now->prefill_us - last->prefill_us) / 1e6;
    sample->decode_s += (double)(now->decode_us - last->decode_us) / 1e6;
}

static void keep_holdings(struct holding *kept, const struct proto_holding *told, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        kept[i] = (struct holding){.running = told[i].running, .waiting = told[i].waiting, .paused = told[i].paused};
        FSM_SET(kept[i].tenant, told[i].tenant);
        FSM_SET(kept[i].tier, told[i].tier);
        FSM_SET(kept[i].key, told[i].key);
    }
}

static void keep_stalls(struct sender *sender, const struct proto_router_report *report)
{
    sender->stalls_count = report->stalled_batches_count;
    for (size_t i = 0; i < sender->stalls_count; i++) {
        const struct proto_stalled_batch *told = &report->stalled_batches[i];
        sender->stalls[i].stalled_s = told->stalled_s;
        FSM_SET(sender->stalls[i].id, told->id);
        FSM_SET(sender->stalls[i].tenant, told->tenant);
        FSM_SET(sender->stalls[i].model, told->model);
    }
}

/* The first report, and the first after a silence, are only where counting begins: what they add up is not of one second. */
void scaling_take(struct scaling *scaling, const struct fsm *fsm, const struct proto_router_report *report,
                  uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    (void)format_into(name, sizeof(name), "%.*s@%" PRIx64, (int)report->name.length, (const char *)report->name.data,
                      report->incarnation);
    if (scaling->senders.count == SENDERS_MAX && fsm_table_find(&scaling->senders, name) == NULL) {
        return;
    }
    struct sender *sender = fsm_table_put(&scaling->senders, name, sizeof(*sender));
    const bool goes_on = sender->heard_us != 0 && !is_older(sender->heard_us, now_us, SILENT_US);
    sender->heard_us = now_us;
    keep_stalls(sender, report);
    for (size_t i = 0; i < report->traffic_count; i++) {
        fsm_text_set(name, sizeof(name), report->traffic[i].model);
        struct scaled *model = fsm_table_find(&scaling->models, name);
        if (fsm_model(fsm, name) == NULL) {
            continue;
        }
        struct reported *last = fsm_table_put(&sender->models, name, sizeof(*last));
        if (goes_on && model != NULL) {
            add_counts(&model->sample, &last->counts, &report->traffic[i]);
        }
        last->counts = report->traffic[i];
        last->counts.model = (struct bytes){0};
        last->heard_us = now_us;
        keep_holdings(last->holdings, last->counts.holdings, last->counts.holdings_count);
        keep_holdings(last->key_holdings, last->counts.key_holdings, last->counts.key_holdings_count);
    }
}

/* Returns the new count. */
static size_t add_holdings(struct proto_holding *sums, size_t count, const struct reported *last, bool by_key)
{
    const struct holding *first = by_key ? last->key_holdings : last->holdings;
    const struct holding *end = first + (by_key ? last->counts.key_holdings_count : last->counts.holdings_count);
    for (const struct holding *one = first; one < end; one++) {
        struct proto_holding *sum = sums;
        while (sum < sums + count && !(bytes_is(sum->tenant, one->tenant) && bytes_is(sum->tier, one->tier) &&
                                       bytes_is(sum->key, one->key))) {
            sum++;
        }
        if (sum == sums + count) {
            sums[count++] = (struct proto_holding){.model = bytes_of_text(last->name),
                                                   .tenant = bytes_of_text(one->tenant),
                                                   .tier = bytes_of_text(one->tier),
                                                   .key = bytes_of_text(one->key)};
        }
        sum->running = MIN_OF(sum->running + one->running, (uint64_t)UINT32_MAX);
        sum->waiting = MIN_OF(sum->waiting + one->waiting, (uint64_t)UINT32_MAX);
        sum->paused = MIN_OF(sum->paused + one->paused, (uint64_t)UINT32_MAX);
    }
    return count;
}

static int compare_holdings(const void *left, const void *right)
{
    return array_compare_u64(&((const struct proto_holding *)right)->running,
                             &((const struct proto_holding *)left)->running);
}

/* Returns the length of the list. */
static size_t sum_holdings(const struct scaling *scaling, bool by_key, struct arena *arena, struct proto_holding **out)
{
    size_t capacity = HOLDINGS_MAX, total = 0;
    struct proto_holding *all = mem_new_array(struct proto_holding, capacity);
    for (size_t i = 0; i < scaling->models.count; i++) {
        const struct scaled *model = FSM_AT(scaling->models, scaled, i);
        size_t count = 0;
        for (size_t j = 0; j < scaling->senders.count; j++) {
            const struct reported *last = fsm_table_find(&FSM_AT(scaling->senders, sender, j)->models, model->name);
            ARRAY_RESERVE(all, capacity, total + count + HOLDINGS_MAX);
            count = last != NULL ? add_holdings(all + total, count, last, by_key) : count;
        }
        if (count > 0) {
            qsort(all + total, count, sizeof(*all), compare_holdings);
            total += MIN_OF(count, (size_t)HOLDINGS_MAX);
        }
    }
    *out = total > 0 ? arena_dup(arena, all, total * sizeof(*all)) : NULL;
    mem_free(all);
    return *out != NULL ? total : 0;
}

void scaling_tell_holdings(const struct scaling *scaling, struct proto_status *status, struct arena *arena)
{
    status->holdings_count = sum_holdings(scaling, false, arena, &status->holdings);
    status->key_holdings_count = sum_holdings(scaling, true, arena, &status->key_holdings);
}

void scaling_tell_stalls(const struct scaling *scaling, struct proto_status *status, struct arena *arena)
{
    struct proto_stalled_batch all[STATUS_STALLS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < scaling->senders.count; i++) {
        const struct sender *sender = FSM_AT(scaling->senders, sender, i);
        for (size_t j = 0; j < sender->stalls_count && count < COUNT_OF(all); j++) {
            const struct stall *one = &sender->stalls[j];
            all[count++] = (struct proto_stalled_batch){bytes_of_text(one->id), bytes_of_text(one->tenant),
                                                        bytes_of_text(one->model), one->stalled_s};
        }
    }
    status->stalled_batches = count > 0 ? arena_dup(arena, all, count * sizeof(*all)) : NULL;
    status->stalled_batches_count = status->stalled_batches != NULL ? count : 0;
}

/* What waits at the routers now. */
static void sum_up_routers(struct scaling *scaling, uint64_t now_us)
{
    for (size_t i = scaling->senders.count; i-- > 0;) {
        struct sender *sender = FSM_AT(scaling->senders, sender, i);
        if (is_older(sender->heard_us, now_us, SILENT_US)) {
            forget_sender(scaling, sender);
            continue;
        }
        for (size_t j = sender->models.count; j-- > 0;) {
            const struct reported *last = FSM_AT(sender->models, reported, j);
            struct scaled *model = fsm_table_find(&scaling->models, last->name);
            if (last->heard_us != sender->heard_us) {
                fsm_table_remove(&sender->models, last->name);
            } else if (model != NULL) {
                model->sample.waiting += (double)last->counts.waiting;
                model->sample.held += (double)last->counts.held;
                model->sample.queued_s += (double)last->counts.queued_us / 1e6;
                model->open += last->counts.open;
                const struct proto_traffic_origins *origins = &last->counts.origins;
                model->user_streams += origins->other_streams > 0 ? origins->user_streams : last->counts.open;
                model->other_streams += origins->other_streams;
                model->batch_streams = MAX_OF(model->batch_streams, last->counts.batch_streams);
            }
        }
    }
}

/* A router of the cluster that does not report. */
struct silence {
    const char *router; /* NULL: there is none */
    bool is_recent;
};

static struct silence find_silence(const struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    struct silence silence = {0};
    for (size_t i = 0; i < fsm->members.count && !silence.is_recent; i++) {
        const struct fsm_member *member = FSM_AT(fsm->members, fsm_member, i);
        const struct control_router *heard = fsm_table_find(&control->routers, fsm_member_name(member));
        if (member->role == PROTO_MEMBER_ROUTER && (heard == NULL || is_older(heard->heard_us, now_us, SILENT_US))) {
            silence =
                (struct silence){fsm_member_name(member), heard != NULL && !is_older(heard->heard_us, now_us, GONE_US)};
        }
    }
    return silence;
}

/* ---- replicas ---------------------------------------------------------------------------------------------------- */

static void follow_models(struct scaling *scaling, const struct fsm *fsm)
{
    for (size_t i = scaling->models.count; i-- > 0;) {
        const struct scaled *model = FSM_AT(scaling->models, scaled, i);
        const struct fsm_model *known = fsm_model(fsm, model->name);
        if (known == NULL || known->spec->created_s != model->created_s) {
            fsm_table_remove(&scaling->models, model->name);
        }
    }
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *known = FSM_AT(fsm->models, fsm_model, i);
        if (fsm_table_find(&scaling->models, known->name) == NULL) {
            struct scaled *model = fsm_table_put(&scaling->models, known->name, sizeof(*model));
            model->created_s = known->spec->created_s;
            model->start_ms = known->spec->start_ms;
            scale_init(&model->scale, (double)known->spec->headroom_permille / 1000);
        }
    }
}

/* A start that is slower than the last ones counts by half, since it may have had to fetch the files. A warm server's
 * wake says nothing of the next cold start. */
static void time_starts(struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    struct scaling *scaling = &control->scaling;
    for (size_t i = scaling->starts.count; i-- > 0;) {
        const struct start *start = FSM_AT(scaling->starts, start, i);
        const struct fsm_replica *replica = fsm_replica(fsm, start->name);
        const bool is_same = replica != NULL && replica->epoch == start->epoch;
        struct scaled *model = is_same ? fsm_table_find(&scaling->models, replica->model) : NULL;
        if (model != NULL && replica->state == PROTO_REPLICA_READY && !control_warm_was_woken(control, replica)) {
            const uint64_t ms = MIN_OF((now_us - start->since_us) / 1000 + 1, (uint64_t)UINT32_MAX);
            model->start_ms = model->start_ms == 0 ? ms : MIN_OF(ms, (model->start_ms + ms) / 2);
        }
        if (!is_same || replica->state != PROTO_REPLICA_PLACED) {
            fsm_table_remove(&scaling->starts, start->name);
        }
    }
    for (size_t i = 0; scaling->seen_index != 0 && i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (replica->state == PROTO_REPLICA_PLACED && replica->epoch > scaling->seen_index) {
            struct start *start = fsm_table_put(&scaling->starts, replica->name, sizeof(*start));
            start->epoch = replica->epoch;
            start->since_us = now_us;
        }
    }
}

/* For each node, in the state's order; for mem_free. */
static struct stage_holders *count_holders(const struct fsm *fsm)
{
    struct stage_holders *holders = mem_new_array(struct stage_holders, fsm->nodes.count + 1);
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        for (size_t j = 0; j < replica->stages_count; j++) {
            stage_holders_add(&holders[fsm_table_bound(&fsm->nodes, replica->stages[j].node)],
                              replica->stages[j].devices);
        }
    }
    return holders;
}

static double price_of(const struct fsm *fsm, const struct stage_holders *holders, const struct fsm_replica *replica)
{
    double price = 0;
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        if (node != NULL) {
            const double gpus =
                stage_gpus(&holders[fsm_table_bound(&fsm->nodes, replica->stages[i].node)], replica->stages[i].devices);
            price += stage_price(node->price_hour, node->devices_count, node->copies, gpus);
        }
    }
    return price;
}

static void count_replica(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                          const struct stage_holders *holders, struct scaled *model, uint64_t now_us)
{
    struct census *census = &model->census;
    const bool is_lost = replica->state == PROTO_REPLICA_LOST, is_placed = replica->stages_count > 0 && !is_lost;
    census->placed += is_placed;
    census->price_hour += is_placed ? price_of(fsm, holders, replica) : 0;
    census->stuck += !is_placed || replica->state == PROTO_REPLICA_FAILED;
    if (replica->state != PROTO_REPLICA_READY || replica->leaving || fsm_replica_rests(fsm, replica)) {
        return;
    }
    const struct control_engine *engine = control_engine(control, replica, 0);
    if (engine == NULL || is_older(control_node(control, fsm_replica_node(replica))->heard_us, now_us, SILENT_US)) {
        census->unheard++;
        return;
    }
    census->ready++;
    census->engine_streams += engine->running + engine->waiting;
    const bool prefills = fsm_replica_role(fsm, replica) == PROTO_ROLE_PREFILL;
    const struct proto_view_model *spec = fsm_model(fsm, model->name)->spec;
    const bool is_extra = spec->on_trial && replica->version == spec->version; /* the size is the old version's */
    model->sample.serving[model->config.has_roles && !prefills ? SCALE_DECODE : SCALE_PREFILL] +=
        replica->retired_index == 0 && !is_extra;
    if (!prefills && engine->blocks_total > 0) {
        model->sample.warm += (double)engine->warm_tokens /
                              fmax((double)engine->blocks_total * PREFIX_BLOCK_TOKENS, (double)engine->host_tokens);
    }
    if (!prefills && engine->running > 0) {
        model->sample.streams += (double)engine->running;
        model->sample.kv +=
            engine->blocks_total > 0 ? fmin(1, (double)engine->blocks_used / (double)engine->blocks_total) : 0;
    }
}

/* ---- one model --------------------------------------------------------------------------------------------------- */

/* A router may have lost only the coordinators, and go on serving: then engines have streams that nobody reports. */
static void say_what_is_missing(const struct control *control, struct silence silence, struct scaled *model)
{
    const double unreported = (double)model->census.engine_streams - (double)model->open;
    model->unreported += (unreported - model->unreported) * fmin(1, model->sample.seconds / UNREPORTED_SMOOTH_S);
    model->held[0] = '\0';
    if (control->scaling.senders.count == 0) {
        snprintf(model->held, sizeof(model->held), "it does not shrink while no router reports");
    } else if (silence.router != NULL && (silence.is_recent || model->unreported > UNREPORTED_STREAMS)) {
        (void)format_into(model->held, sizeof(model->held), "it does not shrink while router %s does not report",
                          silence.router);
    } else if (model->census.unheard > 0 || control->frozen) {
        snprintf(model->held, sizeof(model->held), "it does not shrink while a node does not report");
    }
}

static void observe(struct scaled *model, const struct proto_view_model *spec)
{
    struct scale_sample *sample = &model->sample;
    model->config = (struct scale_config){.window_s = spec->shrink_after_s > 0 ? (double)spec->shrink_after_s
                                                                               : SETTING_SHRINK_AFTER_S,
                                          .start_s = (double)model->start_ms / 1000,
                                          .has_roles = spec->prefill_replicas > 0};
    if (model->other_streams > 0) { /* engines can't tell whose streams they hold */
        const double users = (double)model->user_streams / (double)(model->user_streams + model->other_streams);
        sample->streams *= users;
        sample->kv *= users;
        sample->warm *= users;
    }
    sample->requests = fmax(sample->requests, 0); /* a cache hit is taken off when it ends */
    sample->slots = model->batch_streams > 0 ? sample->streams / (double)model->batch_streams : 0;
    sample->is_partial = model->held[0] != '\0';
    sample->is_capped =
        model->needed > settings_replicas_max(spec) || model->census.stuck > 0 || model->census.ready == 0;
    scale_observe(&model->scale, &model->config, sample);
}

/* The pool that is asked for least, for its size, gives up replicas until both fit into the range. */
static void fit_range(const struct scaled *model, const struct proto_view_model *spec, uint64_t sizes[SCALE_POOLS])
{
    const uint64_t floor = settings_replicas_floor(spec),
                   first = model->config.has_roles ? spec->prefill_replicas : floor;
    const uint64_t least[SCALE_POOLS] = {first, floor - first};
    double use[SCALE_POOLS];
    for (enum scale_pool pool = SCALE_PREFILL; pool < SCALE_POOLS; pool++) {
        sizes[pool] = MIN_OF(MAX_OF(sizes[pool], least[pool]), spec->replicas_max);
    }
    while (sizes[SCALE_PREFILL] + sizes[SCALE_DECODE] > spec->replicas_max) {
        for (enum scale_pool pool = SCALE_PREFILL; pool < SCALE_POOLS; pool++) {
            use[pool] =
                sizes[pool] > least[pool] ? scale_need(&model->scale, pool).replicas / (double)sizes[pool] : HUGE_VAL;
        }
        sizes[use[SCALE_DECODE] < use[SCALE_PREFILL] ? SCALE_DECODE : SCALE_PREFILL]--;
    }
}

static void explain(struct scaled *model, const uint64_t had[SCALE_POOLS], const uint64_t sizes[SCALE_POOLS])
{
    const enum scale_pool pool = sizes[SCALE_PREFILL] != had[SCALE_PREFILL] ? SCALE_PREFILL : SCALE_DECODE;
    char why[SCALE_REASON_BYTES];
    scale_explain(&model->scale, pool, why);
    if (model->is_scheduled && sizes[SCALE_PREFILL] + sizes[SCALE_DECODE] != model->needed) {
        (void)format_into(why, sizeof(why), "its schedule says so");
    }
    (void)format_into(model->reason, sizeof(model->reason), "%s from %" PRIu64 " to %" PRIu64 " %sreplica%s: %s",
                      sizes[pool] > had[pool] ? "grew" : "shrank", had[pool], sizes[pool],
                      !model->config.has_roles ? ""
                      : pool == SCALE_PREFILL  ? "prefill "
                                               : "decode ",
                      sizes[pool] == 1 ? "" : "s",
                      model->follows_rules ? "confined tenants need one in each of their regions" : why);
}

/* Where nothing is missing. */
static void say_what_holds(struct scaled *model, const struct proto_view_model *spec, double need)
{
    if (model->needed > spec->replicas_max) {
        snprintf(model->held, sizeof(model->held), "its %s for %" PRIu64 " replicas, more than its maximum",
                 model->follows_rules ? "tenants' regions ask" : "load asks", model->needed);
    } else if (ceil(need) >= (double)spec->replicas || spec->replicas == settings_replicas_floor(spec)) {
        model->held[0] = '\0';
    } else if (model->held[0] == '\0' && !scale_may_shrink(&model->scale, &model->config)) {
        snprintf(model->held, sizeof(model->held),
                 "it may shrink in %.0f s, when this leader has observed its load for long enough",
                 ceil(model->config.window_s - model->scale.whole_s));
    }
}

static bool differs(uint64_t a, uint64_t b, uint64_t by)
{
    return MAX_OF(a, b) - MIN_OF(a, b) >= by;
}

static void propose(struct scaled *model, const struct proto_view_model *spec, const uint64_t had[SCALE_POOLS],
                    const uint64_t sizes[SCALE_POOLS], uint64_t time_s, struct control_commands *commands)
{
    const bool resizes = memcmp(had, sizes, SCALE_POOLS * sizeof(*sizes)) != 0;
    const uint64_t headroom = (uint64_t)lround(1000 * model->scale.headroom);
    const bool has_learned = differs(headroom, scaling_headroom_permille(spec), HEADROOM_STEP_PERMILLE) ||
                             differs(model->start_ms, spec->start_ms,
                                     spec->start_ms > 0 ? MAX_OF(spec->start_ms / 5, (uint64_t)START_STEP_MS) : 1);
    struct control_command *command =
        resizes || has_learned ? control_add_command(commands, PROTO_CMD_MODEL_SCALE) : NULL;
    if (command == NULL) {
        return;
    }
    if (resizes) {
        explain(model, had, sizes);
    }
    const uint64_t both = settings_replicas_floor(spec) - spec->prefill_replicas - spec->decode_replicas;
    command->any.cmd_model_scale = (struct proto_cmd_model_scale){
        .name = spec->name,
        .expected_index = spec->changed_index,
        .replicas = sizes[SCALE_PREFILL] + sizes[SCALE_DECODE],
        .prefill = model->config.has_roles ? sizes[SCALE_PREFILL] : 0,
        .decode = model->config.has_roles && spec->decode_replicas > 0 ? sizes[SCALE_DECODE] - both : 0,
        .headroom_permille = headroom,
        .start_ms = model->start_ms,
        .time_s = time_s,
        .reason = bytes_of_text(resizes ? model->reason : "")};
}

static void decide(struct scaled *model, const struct proto_view_model *spec, uint64_t time_s,
                   struct control_commands *commands)
{
    const uint64_t first =
        model->config.has_roles ? MAX_OF(spec->prefill_replicas, spec->scaled_prefill) : spec->replicas;
    const uint64_t had[SCALE_POOLS] = {first, spec->replicas - MIN_OF(first, spec->replicas)};
    uint64_t sizes[SCALE_POOLS];
    double need = 0;
    for (enum scale_pool pool = SCALE_PREFILL; pool < SCALE_POOLS; pool++) {
        sizes[pool] = scale_size(&model->scale, &model->config, pool, (uint32_t)had[pool]);
        need += ceil(scale_need(&model->scale, pool).replicas);
    }
    const uint64_t for_load = sizes[SCALE_PREFILL] + sizes[SCALE_DECODE];
    model->needed = MAX_OF(for_load, model->for_rules);
    model->follows_rules = model->needed > for_load;
    sizes[model->config.has_roles ? SCALE_DECODE : SCALE_PREFILL] += model->needed - for_load;
    if (settings_scale(spec)) {
        say_what_holds(model, spec, fmax(need, (double)model->for_rules));
        fit_range(model, spec, sizes);
        propose(model, spec, had, sizes, time_s, commands);
    }
}

/* ---- all models -------------------------------------------------------------------------------------------------- */

/* The peak leaves out replicas beyond those that were wanted: a fixed size has those, too, while it changes. */
static void count_size(struct scaled *model, const struct proto_view_model *spec)
{
    const double seconds = model->sample.seconds;
    model->size.seconds += seconds;
    model->size.replica_s += seconds * model->census.placed;
    model->size.amount += seconds * model->census.price_hour / 3600;
    model->size.peak = MAX_OF(model->size.peak, MIN_OF((uint64_t)model->census.placed, spec->replicas));
}

static uint64_t take_whole(double *sum)
{
    const double whole = fmin(floor(*sum), 1e18);
    *sum -= whole;
    return (uint64_t)whole;
}

static void propose_sizes(struct scaling *scaling, struct control_commands *commands)
{
    bool is_due = false;
    for (size_t i = 0; i < scaling->models.count; i++) {
        is_due = is_due || FSM_AT(scaling->models, scaled, i)->size.seconds >= SIZES_EVERY_S;
    }
    struct control_command *command = is_due ? control_add_command(commands, PROTO_CMD_SIZES) : NULL;
    if (command == NULL) {
        return;
    }
    scaling->sizes = scaling->sizes != NULL ? scaling->sizes : mem_new_array(struct proto_usage_row, SCALING_SIZES_MAX);
    size_t count = 0;
    for (size_t i = 0; i < scaling->models.count && count < SCALING_SIZES_MAX; i++) {
        struct scaled *model = FSM_AT(scaling->models, scaled, i);
        if (2 * model->size.seconds >= SIZES_EVERY_S) {
            scaling->sizes[count++] = (struct proto_usage_row){.model = bytes_of_text(model->name),
                                                               .amount = take_whole(&model->size.amount),
                                                               .sized_s = take_whole(&model->size.seconds),
                                                               .replica_s = take_whole(&model->size.replica_s),
                                                               .replicas_peak = model->size.peak};
            model->size.peak = 0;
        }
    }
    command->any.cmd_sizes = (struct proto_cmd_sizes){.rows = scaling->sizes, .rows_count = count};
}

/* The model with the range that it has now. */
static struct proto_view_model as_scheduled(const struct control *control, struct scaled *model,
                                            const struct proto_view_model *spec)
{
    const struct control_range range = control_range_of(control, spec);
    struct proto_view_model now = *spec;
    model->is_scheduled = range.is_scheduled;
    if (range.is_scheduled) {
        now.replicas_min = range.now.least;
        now.replicas_max = MAX_OF((uint64_t)range.now.most, settings_replicas_floor(&now));
    }
    return now;
}

static void sample_all(struct control *control, const struct fsm *fsm, uint64_t now_us,
                       struct control_commands *commands)
{
    struct scaling *scaling = &control->scaling;
    const struct silence silence = find_silence(control, fsm, now_us);
    struct control_survey survey = control_survey(control, fsm, false);
    struct stage_holders *holders = count_holders(fsm);
    sum_up_routers(scaling, now_us);
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        struct scaled *model = fsm_table_find(&scaling->models, replica->model);
        if (model != NULL) {
            count_replica(control, fsm, replica, holders, model, now_us);
        }
    }
    mem_free(holders);
    for (size_t i = 0; i < scaling->models.count; i++) {
        struct scaled *model = FSM_AT(scaling->models, scaled, i);
        const struct proto_view_model now = as_scheduled(control, model, fsm_model(fsm, model->name)->spec);
        const struct proto_view_model *spec = &now;
        model->sample.seconds = (double)(now_us - scaling->sampled_us) / 1e6;
        model->for_rules =
            survey.reaches != NULL ? survey.reaches[fsm_table_bound(&fsm->models, model->name)].replicas : 0;
        say_what_is_missing(control, silence, model);
        observe(model, spec);
        decide(model, spec, control->time_s, commands);
        if (settings_scale(spec)) {
            count_size(model, spec);
        }
        model->sample = (struct scale_sample){0};
        model->census = (struct census){0};
        model->open = model->batch_streams = model->user_streams = model->other_streams = 0;
    }
    control_survey_free(&survey);
    if (fsm->hour != 0) {
        propose_sizes(scaling, commands);
    }
}

void scaling_step(struct control *control, const struct fsm *fsm, uint64_t now_us, struct control_commands *commands)
{
    struct scaling *scaling = &control->scaling;
    if (scaling->seen_index != fsm->index) {
        follow_models(scaling, fsm);
        time_starts(control, fsm, now_us);
        scaling->seen_index = fsm->index;
    }
    if (scaling->models.count == 0 || scaling->sampled_us == 0) {
        scaling->sampled_us = now_us;
    } else if (is_older(scaling->sampled_us, now_us, SAMPLE_US)) {
        sample_all(control, fsm, now_us, commands);
        scaling->sampled_us = now_us;
    }
}

uint64_t scaling_needed(const struct scaling *scaling, const struct fsm_model *model)
{
    const struct scaled *scaled = fsm_table_find(&scaling->models, model->name);
    const bool is_known = scaled != NULL && scaled->scale.now_s > 0 && model->spec->rest != PROTO_REST_RESTING;
    const uint64_t least = model->spec->rest == PROTO_REST_WAKING; /* the requests that wait are not counted yet */
    return is_known ? MAX_OF(scaled->needed, least) : settings_replicas_wanted(model->spec);
}

uint32_t scaling_needed_now(const struct scaling *scaling, const char *model)
{
    const struct scaled *scaled = fsm_table_find(&scaling->models, model);
    const uint32_t size =
        scaled != NULL && scaled->scale.now_s > 0 ? scale_size_now(&scaled->scale, &scaled->config) : 0;
    return size != 0 ? MAX_OF(size, (uint32_t)scaled->for_rules) : 0;
}

uint64_t scaling_headroom_permille(const struct proto_view_model *model)
{
    return model->headroom_permille > 0 ? model->headroom_permille : (uint64_t)(1000 * SCALE_HEADROOM);
}

const char *scaling_held(const struct scaling *scaling, const struct fsm_model *model)
{
    const struct scaled *scaled = fsm_table_find(&scaling->models, model->name);
    return scaled != NULL && model->spec->rest != PROTO_REST_RESTING ? scaled->held : "";
}
