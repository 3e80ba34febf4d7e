/* cli/capacity/advise: `shoal advise`: gathers what the cluster knows of a model and its traffic, and asks sim/advice. Changes nothing. */
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/input/money.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "base/os/progress.h"
#include "cli/capacity/advise_wastes.h"
#include "cli/capacity/advise_weeks.h"
#include "cli/capacity/deployed.h"
#include "cli/capacity/traffic.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/models/model_memory.h"
#include "operate/money.h"
#include "proto/files.h"
#include "proto/settings.h"
#include "sim/buying.h"
#include "worker/kinds/flags.h"

#define SERVERS_GPU_SHARE 0.9 /* that vLLM and SGLang take for weights and KV blocks */

enum { SERVERS_STEP_TOKENS = 8192, OWN_STEP_TOKENS = 512 };

struct advise_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *since, *prices[3];
};

struct advising {
    ARRAY(struct advised) models;
    ARRAY(struct provider_price) prices; /* for each of them, its provider's; zeros: it has none */
    ARRAY(struct period) periods;        /* likewise */
    struct provider_price given;
    uint64_t length_us; /* of --since; 0: none */
    struct traffic_routers routers;
    struct progress_line line;
    const struct advised *current;
    unsigned plays;
};

/* ---- what the cluster knows */

/* The value of the model's last such argument. */
static uint32_t argument_or(const struct proto_view_model *model, enum advice_lever lever, uint32_t otherwise)
{
    const char *name = advise_flag(model, lever);
    struct flags_flag flag;
    uint64_t value = 0;
    for (size_t at = 0; name != NULL && flags_next(kind_find(model->engine), model->engine_args,
                                                   model->engine_args_count, &at, &flag);) {
        char text[32];
        if (strcmp(flag.name, name) == 0 && value_count(bytes_to_text(text, sizeof(text), flag.value), &value) &&
            value > 0 && value <= 1 << 20) {
            otherwise = (uint32_t)value;
        }
    }
    return otherwise;
}

/* Its replicas count alike. */
static void take_replicas(const struct proto_status *status, struct advised *it)
{
    struct replay_fleet *fleet = &it->fleet;
    for (const struct proto_status_row *row = status->rows; row < status->rows + status->rows_count; row++) {
        if (!bytes_is(row->role, "replica") || !bytes_equal(row->model, it->model->name) || !row->has_load ||
            row->is_retired) {
            continue;
        }
        fleet->replicas++;
        fleet->slots = MAX_OF(fleet->slots, (uint32_t)row->slots);
        fleet->pool_tokens = MAX_OF(fleet->pool_tokens, row->pool_tokens);
        fleet->host_tokens = MAX_OF(fleet->host_tokens, row->host_tokens);
        it->is_changing |= row->on_trial || row->is_outdated;
    }
    it->holder = gpu_holder_of(it->model, status);
    fleet->prices_s = it->holder.prices_s;
    fleet->is_proxied = settings_are_foreign(it->model);
    fleet->step_tokens = argument_or(it->model, ADVICE_STEP, fleet->is_proxied ? SERVERS_STEP_TOKENS : OWN_STEP_TOKENS);
}

/* By a host tier that it has, or else by the GPU memory that its weights leave. */
static double token_bytes_of(const struct proto_fleet *state, const struct advised *it)
{
    const struct proto_view_model *model = it->model;
    double gpu_bytes = 0;
    if (it->fleet.host_tokens > 0 && settings_kv_host_mib(model) > 0) {
        return (double)(settings_kv_host_mib(model) << 20) / (double)it->fleet.host_tokens;
    }
    for (size_t i = 0; i < state->replicas_count; i++) {
        for (size_t j = 0; bytes_equal(state->replicas[i].model, model->name) && j < state->nodes_count; j++) {
            const struct proto_view_node *node = &state->nodes[j];
            const bool runs = bytes_equal(node->name, state->replicas[i].node) && node->devices_count > 0;
            gpu_bytes = runs ? SERVERS_GPU_SHARE * (double)node->devices[0].memory_bytes : gpu_bytes;
        }
    }
    gpu_bytes = model->gpu_memory_mib > 0 ? (double)(model->gpu_memory_mib << 20) : gpu_bytes;
    const double kv_bytes = gpu_bytes * (double)settings_ranks(model) - (double)proto_files_weights_bytes(model->files);
    return kv_bytes > 0 && it->fleet.pool_tokens > 0 && !settings_are_attached(model)
               ? kv_bytes / (double)it->fleet.pool_tokens
               : 0;
}

static void find_obstacle(struct advised *it)
{
    const struct proto_view_model *model = it->model;
    const char *obstacle = NULL;
    if (settings_are_of_provider(model)) {
        obstacle = "a provider serves it";
    } else if (model->prefill_replicas + model->decode_replicas > 0) {
        obstacle = "prefill and decode replicas are not simulated; measure it with `shoal bench --find`";
    } else if (it->is_changing) {
        obstacle = "its replicas are being replaced; ask again when that is over";
    } else if (it->requests >= ADVICE_REQUESTS_LEAST && it->fleet.replicas > 0 &&
               (it->fleet.prices_s.of[RATING_STEPS] <= 0 || it->fleet.slots == 0)) {
        obstacle = "its replicas have not reported their speed, which takes some traffic";
    }
    if (obstacle != NULL) {
        (void)error_set(&it->obstacle, STATUS_UNSUPPORTED, "%s", obstacle);
    }
}

static struct provider_price price_for(const struct advising *advising, const struct proto_fleet *state,
                                       const struct proto_view_model *model)
{
    for (size_t i = 0; advising->given.usual.input == 0 && model->fallback_model.length > 0 && i < state->models_count;
         i++) {
        if (bytes_equal(state->models[i].name, model->fallback_model) && settings_are_of_provider(&state->models[i])) {
            return provider_price_of(&state->models[i]);
        }
    }
    return advising->given;
}

static enum status gather(struct manage *manage, const char *name, struct advising *advising, struct error *error)
{
    const struct proto_fleet *state;
    const struct proto_status *cluster;
    enum status status = operator_fleet(manage->channel, false, manage_ms_left(manage), &state, error);
    if (status != STATUS_OK || (status = manage_status(manage, &cluster, error)) != STATUS_OK ||
        (status = traffic_find_routers(cluster, &advising->routers, error)) != STATUS_OK) {
        return status;
    }
    for (const struct proto_view_model *model = state->models; model < state->models + state->models_count; model++) {
        if (name != NULL && bytes_is(model->name, name) && settings_are_of_adapter(model)) {
            return error_set(error, STATUS_INVALID,
                             "%s is an adapter, whose traffic counts for its base: run `shoal advise %.*s`", name,
                             (int)model->base.length, (const char *)model->base.data);
        }
        if (settings_are_of_adapter(model) || (name != NULL && !bytes_is(model->name, name))) {
            continue;
        }
        struct advised *it = ARRAY_PUSH(&advising->models);
        struct deployed deployed = {0};
        *it = (struct advised){.model = settings_clone(model), .missing = advising->routers.missing};
        *ARRAY_PUSH(&advising->prices) = price_for(advising, state, model);
        period_begin(ARRAY_PUSH(&advising->periods), model, cluster);
        take_replicas(cluster, it);
        bool is_deployed =
            deployed_of(state, (const char *)it->model->name.data, &deployed, &(struct error){0}) == STATUS_OK;
        it->price_hour = is_deployed ? deployed.price_hour : 0;
        it->token_bytes = token_bytes_of(state, it);
    }
    return name == NULL || advising->models.count > 0
               ? weeks_plan(manage, state, advising->models.items, advising->models.count, error)
               : manage_unknown("model", name, state->models, sizeof(state->models[0]), state->models_count, error);
}

/* ---- the advice */

static void show_progress(void *context)
{
    struct advising *advising = context;
    advising->plays++;
    if (progress_line_take_turn(&advising->line, clock_mono_us())) {
        progress_line_show(&advising->line, "model %td of %zu, %s: simulation %u",
                           advising->current - advising->models.items + 1, advising->models.count,
                           (const char *)advising->current->model->name.data, advising->plays);
    }
}

static bool may_keep_warm(struct proto_view_model model)
{
    const bool is_warm = model.keep_warm_s != 0;
    model.keep_warm_s = 1;
    return !is_warm && settings_check_engine(&model, &(struct error){0}) == STATUS_OK;
}

static void play_changes(struct advising *advising, struct advised *it, const struct recorded *recorded)
{
    const struct proto_view_model *model = it->model;
    const struct advice_question question = {
        .recorded = recorded,
        .fleet = it->fleet,
        .replicas_min = (uint32_t)model->replicas_min,
        .replicas_max = (uint32_t)model->replicas_max,
        .has_lever = {[ADVICE_CACHE] = it->takes_host_memory && wastes_cache_flag(model) == NULL,
                      [ADVICE_SLOTS] = advise_flag(model, ADVICE_SLOTS) != NULL,
                      [ADVICE_STEP] = advise_flag(model, ADVICE_STEP) != NULL,
                      [ADVICE_WARM] = may_keep_warm(*model)},
        .host_tokens_most = it->token_bytes > 0 ? (uint64_t)((double)(it->host_mib_most << 20) / it->token_bytes) : 0,
        .may_shrink = it->missing[0] == '\0',
        .may_grow = it->wastes_count == 0,
        .ttft_s = (double)settings_ttft_ms(model) / 1e3,
        .on_play = show_progress,
        .context = advising};
    advising->current = it;
    advising->plays = 0;
    advice_find(&question, &it->advice);
    progress_line_erase(&advising->line);
}

/* From no replica up, until next to nothing is bought and today's size has been passed. */
static void price_sizes(struct advised *it, const struct period *period, struct provider_price price)
{
    const struct buying_question question = {period->shapes.items, period->shapes.count, it->fleet, price,
                                             (double)settings_ttft_ms(it->model) / 1e3};
    const uint32_t step = 1 + it->fleet.replicas / (ADVISE_SIZES_MAX / 2);
    for (uint32_t replicas = 0; it->sizes_count < ADVISE_SIZES_MAX; replicas += step) {
        const struct buying buying = buying_with(&question, replicas);
        it->sizes[it->sizes_count++] =
            (struct advise_size){replicas, buying.share, buying.amount / MONEY_UNIT * 3600 / it->period_s};
        if (buying.share < 0.005 && replicas >= it->fleet.replicas) {
            break;
        }
    }
}

static enum status judge(struct manage *manage, struct advising *advising, struct advised *it,
                         const struct period *period, struct error *error)
{
    const struct proto_view_model *model = it->model;
    const struct provider_price price = advising->prices.items[it - advising->models.items];
    struct recorded recorded;
    enum status status = recorded_make(period->served.items, period->served.count, &recorded, error);
    wastes_find(it);
    it->takes_host_memory = advise_flag(model, ADVICE_STEP) != NULL &&
                            (settings_are_attached(model) || settings_offload_fault(model) == NULL);
    if (status == STATUS_OK && it->takes_host_memory && !settings_are_attached(model) &&
        it->time.parts[PART_COMPUTED].seconds > 0) {
        status = model_memory_find_host(manage->channel, model, &it->host_mib_most, error);
    }
    if (status == STATUS_OK) {
        play_changes(advising, it, &recorded);
    }
    recorded_free(&recorded);
    if (price.usual.input > 0 && it->fleet.prices_s.of[RATING_STEPS] > 0 && it->missing[0] == '\0' &&
        period->shapes.count >= ADVICE_REQUESTS_LEAST) {
        price_sizes(it, period, price);
    }
    return status;
}

static enum status advise_one(struct manage *manage, struct advising *advising, struct advised *it, struct error *error)
{
    const struct proto_view_model *model = it->model;
    struct period *period = &advising->periods.items[it - advising->models.items];
    period->length_us = advising->length_us;
    enum status status = traffic_fetch(manage, &advising->routers, (const char *)model->name.data, period, error);
    it->since_s = period->since_us / 1000000;
    it->period_s = period_seconds(period);
    it->requests = period->served.count;
    if (!settings_are_of_provider(model)) {
        gpu_time_find(&it->holder, period, &it->time);
    }
    find_obstacle(it);
    if (status == STATUS_OK && it->obstacle.status == STATUS_OK) {
        status = judge(manage, advising, it, period, error);
    }
    period_free(period);
    return status;
}

static int largest_saving_first(const void *left, const void *right)
{
    const struct advised *one = left;
    const struct advised *another = right;
    const double keys[][2] = {{advise_saved_gpus(another), advise_saved_gpus(one)},
                              {another->advice.changes_count > 0, one->advice.changes_count > 0},
                              {(double)another->requests, (double)one->requests}};
    int order = 0;
    for (size_t i = 0; i < COUNT_OF(keys) && order == 0; i++) {
        order = array_compare_double(&keys[i][0], &keys[i][1]);
    }
    return order;
}

static void print(const struct manage *manage, const struct advising *advising)
{
    const bool is_json = manage->options->output == MANAGE_JSON;
    struct json_writer *json = !is_json                  ? NULL
                               : manage->words_count > 0 ? json_output_new(JSON_SPACED)
                                                         : json_output_list();
    for (size_t i = 0; i < advising->models.count; i++) {
        if (is_json) {
            json_output_line(json);
            advise_write(&advising->models.items[i], json);
        } else {
            printf("%s", i > 0 ? "\n" : "");
            advise_print(&advising->models.items[i]);
        }
    }
    if (is_json) {
        json_output_print(json, stdout);
    } else if (advising->models.count == 0) {
        (void)fputs("The cluster has no model\n", stderr);
    }
}

static enum status read_options(const struct advise_options *options, struct advising *out, struct error *error)
{
    static const char *const names[] = {"--buy-input", "--buy-cached", "--buy-output"};
    const char *const *given = options->prices;
    uint64_t of_million[COUNT_OF(names)] = {0};
    uint64_t length_s = 0;
    if (options->since != NULL && !value_duration(options->since, VALUE_SECOND_US, &length_s)) {
        return error_set(error, STATUS_INVALID, "--since must be a duration, such as 30m, not %s", options->since);
    }
    out->length_us = options->since != NULL ? MAX_OF(1000000 * MIN_OF(length_s, (uint64_t)UINT32_MAX), (uint64_t)1) : 0;
    if (given[0] == NULL && (given[1] != NULL || given[2] != NULL)) {
        return error_set(error, STATUS_INVALID, "a provider's prices need --buy-input");
    }
    enum status status = STATUS_OK;
    for (size_t i = 0; given[0] != NULL && status == STATUS_OK && i < COUNT_OF(names); i++) {
        status = money_read(names[i], given[i] != NULL ? given[i] : given[0], &of_million[i], error);
    }
    out->given = provider_price_of(&(struct proto_view_model){.price_input = of_million[0] / MONEY_PRICED_TOKENS,
                                                              .price_cached = of_million[1] / MONEY_PRICED_TOKENS,
                                                              .price_output = of_million[2] / MONEY_PRICED_TOKENS});
    return status;
}

static enum status advise(struct manage *manage, struct error *error)
{
    struct advising advising = {.current = NULL};
    enum status status = read_options((const void *)manage->options, &advising, error);
    if (status == STATUS_OK) {
        status = gather(manage, manage->words_count > 0 ? manage->words[0] : NULL, &advising, error);
    }
    progress_line_begin(&advising.line, clock_mono_us() + PROGRESS_PLAIN_US);
    for (size_t i = 0; i < advising.models.count && status == STATUS_OK; i++) {
        status = advise_one(manage, &advising, &advising.models.items[i], error);
    }
    if (status == STATUS_OK && advising.models.count > 1) {
        qsort(advising.models.items, advising.models.count, sizeof(struct advised), largest_saving_first);
    }
    if (status == STATUS_OK) {
        print(manage, &advising);
    }
    for (size_t i = 0; i < advising.models.count; i++) {
        mem_free(advising.models.items[i].model);
    }
    ARRAY_FREE(&advising.models);
    ARRAY_FREE(&advising.prices);
    ARRAY_FREE(&advising.periods);
    traffic_free_routers(&advising.routers);
    return status;
}

int command_advise(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"since", 0, OPTS_TEXT, offsetof(struct advise_options, since), NULL, 0, 0, NULL, "TIME",
         "Judge only so much recent traffic, such as 30m (default: all since the model's last change)"},
        {"buy-input", 0, OPTS_TEXT, offsetof(struct advise_options, prices[0]), NULL, 0, 0, NULL, "PRICE",
         "Compare with a provider that takes this for a million input tokens (default: the model's fallback)"},
        {"buy-cached", 0, OPTS_TEXT, offsetof(struct advise_options, prices[1]), NULL, 0, 0, NULL, "PRICE",
         "Its price of cached input (default: as --buy-input)"},
        {"buy-output", 0, OPTS_TEXT, offsetof(struct advise_options, prices[2]), NULL, 0, 0, NULL, "PRICE",
         "Its price of output (default: as --buy-input)"},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_TIMEOUT("5", "How long to wait for a leader, and for each router")};
    static const struct opts opts = {
        .usage = "shoal advise [options] [MODEL]",
        .summary = "Shows where a model's GPU time went, and what would make it cheaper or faster.",
        .details =
            "It names each waste above 10 % in the traffic that the routers have recorded. It then plays that traffic "
            "with\n"
            "one setting changed at a time, and prints each change that gains over 15 %. It changes nothing itself.\n"
            "Without MODEL it covers all models, the largest saving first. It needs the access operate.",
        .examples = "  shoal advise\n"
                    "  shoal advise coder --buy-input 0.4 --buy-output 1.6",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_max = 1};
    struct advise_options options = {0};
    return manage_run(&opts, argc, argv, &options.manage, advise);
}
