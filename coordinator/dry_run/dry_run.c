/* coordinator/dry_run/dry_run.c: see dry_run.h. Applies the commands, and leads the copy through rollouts and schedules. */
#include "coordinator/dry_run/dry_run.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/utc.h"
#include "base/utf8.h"
#include "coordinator/control/control_schedule.h"
#include "coordinator/dry_run/world.h"
#include "coordinator/state/fsm_table.h"
#include "proto/levels.h"
#include "proto/settings.h"

enum { ARENA_BYTES = 256 << 20, LINES_BYTES_MAX = 1 << 20, LINE_BYTES = 2 * PLACE_REASON_MAX };

void world_warn(struct world *world, const char *format, ...)
{
    char text[LINE_BYTES];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    if (world->warnings.length + sizeof(text) < LINES_BYTES_MAX) {
        buf_append_bytes(&world->warnings, world_text(world, text));
        buf_append_u8(&world->warnings, '\n');
    }
}

struct bytes world_text(struct world *world, const char *text)
{
    const size_t length = utf8_valid_prefix(bytes_of_text(text)); /* it may have been cut to fit, within a character */
    const char *copy = arena_strndup(&world->arena, text, length);
    CHECK(copy != NULL);
    return bytes_of(copy, length);
}

void *world_array(struct world *world, size_t count, size_t size)
{
    void *items = arena_alloc_array(&world->arena, count + 1, size);
    CHECK(items != NULL);
    return memset(items, 0, count * size);
}

struct fsm_outcome world_apply(struct world *world, enum proto_opcode opcode, const void *command)
{
    struct fsm_outcome outcome = {.status = STATUS_INVALID, .detail = "it can't be encoded"};
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (proto_encode(&frame, opcode, command, NULL) == STATUS_OK) {
        fsm_apply(&world->fsm, world->fsm.index + 1, buf_bytes(&frame), &outcome);
    }
    buf_free(&frame);
    return outcome;
}

/* ---- the commands ------------------------------------------------------------------------------------------------ */

/* In nobody's name: an operator who may only read can plan, too. */
static struct fsm_outcome apply_frame(struct world *world, struct bytes command)
{
    return world_apply(world, PROTO_CMD_ONCE,
                       &(struct proto_cmd_once){.sequence = UINT64_MAX - world->fsm.index,
                                                .seen_index = world->fsm.index,
                                                .wall_s = world->control.time_s,
                                                .command = command});
}

static enum status exceed(struct error *error, uint64_t most, struct bytes what, struct bytes remedy)
{
    char count[AMOUNTS_COUNT_BYTES];
    return error_set(error, STATUS_LIMIT, "a cluster can have at most %s %.*s. %.*s", amounts_count(most, count),
                     (int)what.length, (const char *)what.data, (int)remedy.length, (const char *)remedy.data);
}

/* The state machine says only that a table is full, and has rolled the transaction back. One by one, its changes fill that table. */
static void name_full_table(struct world *world, const struct proto_cmd_apply *transaction, struct error *error)
{
    struct proto_table_fill fills[FSM_FILLS_MAX];
    for (size_t i = 0; i < transaction->changes_count; i++) {
        if (apply_frame(world, transaction->changes[i].command).status != STATUS_OK) {
            break;
        }
    }
    const size_t count = fsm_fills(&world->fsm, fills);
    for (size_t i = 0; i < count; i++) {
        char words[64];
        (void)snprintf(words, sizeof(words), "there are %" PRIu64 " already", fills[i].capacity);
        if (fills[i].used == fills[i].capacity && strstr(error->text, words) != NULL) {
            (void)exceed(error, fills[i].capacity, fills[i].what, fills[i].remedy);
        }
    }
}

static enum status apply_command(struct world *world, struct bytes command, struct error *error)
{
    struct proto_message message;
    const enum status status = proto_decode(command, &world->arena, &message, error);
    if (status != STATUS_OK) {
        return status;
    }
    if (!fsm_is_operators_command(message.opcode)) {
        return error_set(error, STATUS_INVALID, "%s is not an operator command", proto_opcode_name(message.opcode));
    }
    if (world->fsm.level < PROTO_LEVEL && proto_level_of(&message) > world->fsm.level) {
        return error_set(
            error, STATUS_UNSUPPORTED,
            "these changes need every member to run shoal %s or newer; `shoal status` names one that does not",
            proto_level_version(proto_level_of(&message)));
    }
    const struct fsm_outcome outcome = apply_frame(world, command);
    (void)error_set(error, STATUS_INVALID, "%s", outcome.detail);
    if (outcome.status == STATUS_LIMIT && message.opcode == PROTO_CMD_APPLY) {
        name_full_table(world, &message.any.cmd_apply, error);
    }
    return outcome.status;
}

/* ---- what the state machine takes, but no placement could follow ------------------------------------------------- */

static uint64_t count_wanted(const struct fsm *fsm, bool stages)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct proto_view_model *spec = FSM_AT(fsm->models, fsm_model, i)->spec;
        sum += spec->replicas * (stages ? settings_stages(spec) : 1);
    }
    return sum;
}

/* What exceeds a maximum already may stay or shrink. */
static enum status check_replicas(const struct world *world, struct error *error)
{
    const struct bytes remedy = BYTES_LITERAL("Ask for fewer");
    if (count_wanted(&world->fsm, false) > MAX_OF(count_wanted(world->before, false), (uint64_t)CAPACITY_REPLICAS)) {
        return exceed(error, CAPACITY_REPLICAS, BYTES_LITERAL("replicas"), remedy);
    }
    if (count_wanted(&world->fsm, true) > MAX_OF(count_wanted(world->before, true), (uint64_t)CAPACITY_STAGES)) {
        return exceed(error, CAPACITY_STAGES, BYTES_LITERAL("pipeline stages of all replicas"), remedy);
    }
    return STATUS_OK;
}

/* Which effects the commands have on the model: enum setting_effect. */
static unsigned effects_on(const struct world *world, const struct fsm_model *model)
{
    const struct fsm_model *before = fsm_model(world->before, model->name);
    if (before == NULL || before->spec->version != model->spec->version) {
        return SETTING_RESTART;
    }
    return model->spec->changed_index > world->before->index ? settings_effects(before->spec, model->spec) : 0;
}

static bool has_server(const struct control_node *node, const char *server)
{
    for (size_t i = 0; i < node->kinds_count; i++) {
        if (!node->kinds[i].is_too_old && strcmp(node->kinds[i].name, server) == 0) {
            return true;
        }
    }
    return false;
}

/* Refuses flags or variables that no node with the model's engine allows. A model that asks for labels passes, since its nodes may
 * be yet to come. */
static void check_allowed(struct world *world, const struct fsm_model *model)
{
    char server[SETTING_SERVER_BYTES];
    struct error refusal = {0};
    const char *refuser = NULL;
    (void)settings_server(model->spec->engine, model->spec->engine_build, server);
    for (size_t i = world->fsm.nodes.count; model->spec->on_count == 0 && i-- > 0;) {
        const struct control_node *node = control_node(&world->control, FSM_AT(world->fsm.nodes, fsm_node, i)->name);
        if (node != NULL && !has_server(node, server)) {
            continue;
        }
        if (node == NULL || allowed_check_policy(node->policy, model->spec, &refusal) == STATUS_OK) {
            return;
        }
        refuser = node->name;
    }
    if (refuser != NULL) {
        char text[LINE_BYTES];
        (void)snprintf(text, sizeof(text), "model %s: node %s %s", model->name, refuser, refusal.text);
        world->answer.refusal = world_text(world, text);
    }
}

static void warn_of_hidden_window(struct world *world, const struct fsm_model *model)
{
    struct schedule schedule;
    size_t behind = 0;
    if (model->spec->schedule.length == 0 || schedule_read(model->spec->schedule, &schedule) != NULL) {
        return;
    }
    const size_t hidden = schedule_find_hidden(&schedule, &behind);
    if (hidden < schedule.count) {
        world_warn(world,
                   "window %zu of the schedule of %s never applies, because the first window that has a time decides: "
                   "put it before window %zu",
                   hidden + 1, model->name, behind + 1);
    }
}

/* ---- sizes ------------------------------------------------------------------------------------------------------- */

/* Gives the models the sizes that the autoscaler would at the world's time. Nobody knows the load of a later hour, so then a model
 * with a schedule has its minimum. Returns a hash of the sizes. */
static uint64_t size_models(struct world *world)
{
    uint64_t hash = 0;
    control_schedule_step(&world->control, &world->fsm);
    for (size_t i = 0; i < world->fsm.models.count; i++) {
        struct proto_view_model *spec = FSM_AT(world->fsm.models, fsm_model, i)->spec;
        if (settings_scale(spec)) {
            const struct schedule_range range = control_range_of(&world->control, spec).now;
            const uint64_t loaded = world->is_quiet && spec->schedule.length > 0 ? 0 : settings_replicas_wanted(spec);
            spec->replicas = MIN_OF(MAX_OF(loaded, (uint64_t)range.least), (uint64_t)range.most);
        }
        spec->rest = spec->replicas == 0 && settings_scale(spec) ? PROTO_REST_RESTING : PROTO_REST_AWAKE;
        hash = hash_xx64(&spec->replicas, sizeof(spec->replicas), hash);
    }
    return hash;
}

/* Until nodes have loaded a new version, the old one's memory is the best guess. */
static void guess_memory(struct world *world, const struct fsm_model *model)
{
    const struct fsm_model *before = fsm_model(world->before, model->name);
    if (model->spec->on_trial && model->spec->memory_bytes == 0 && before != NULL) {
        model->spec->memory_bytes = before->spec->memory_bytes;
    }
}

/* ---- rollouts ---------------------------------------------------------------------------------------------------- */

static void refuse_without_room(struct world *world, const struct fsm_rollout *rollout)
{
    const struct fsm_model *model = fsm_model(&world->fsm, rollout->name);
    const char *reason = "";
    const size_t needed = rollout_replicas_max(&rollout->state, (uint32_t)model->spec->replicas);
    const size_t pending = world_pending(world, model, &reason);
    char text[LINE_BYTES];
    if (pending == 0 || rollout->version <= world->before->index) {
        return;
    }
    (void)snprintf(
        text, sizeof(text),
        "the rollout of %s has no room: it needs %zu new replica%s beside the old ones, and %zu would fit; %s: %s",
        model->name, needed, needed == 1 ? "" : "s", needed - MIN_OF(pending, needed),
        pending < needed ? "end the canary at a smaller share, or add a node" : "add a node, or free memory", reason);
    world_warn(world, "%s", text);
    world->answer.refusal = world_text(world, text);
    world->answer.refused = world_text(world, model->name);
}

/* A rollout needs most room at its last gate, beside all old replicas. Afterwards it is an ordinary rolling change. */
static void pass_gates(struct world *world)
{
    struct fsm_table *rollouts = &world->fsm.rollouts;
    for (size_t i = rollouts->count; i-- > 0;) {
        struct fsm_rollout *rollout = FSM_AT(*rollouts, fsm_rollout, i);
        if (rollout_is_judging(&rollout->state)) {
            rollout->state.at = rollout->state.count - 2;
            rollout->state.steps[rollout->state.at].outcome = ROLLOUT_RUNNING;
        } else {
            fsm_table_remove(rollouts, rollout->name);
        }
    }
    if (rollouts->count > 0) {
        world_settle(world);
    }
    for (size_t i = 0; !world->is_late && i < rollouts->count; i++) {
        refuse_without_room(world, FSM_AT(*rollouts, fsm_rollout, i));
    }
    fsm_table_free(rollouts);
}

/* ---- the week ---------------------------------------------------------------------------------------------------- */

/* `when`: "" for now. Each model is named once: warned[models]. */
static void warn_of_pending(struct world *world, const unsigned *effects, const char *when, bool *warned)
{
    for (size_t i = 0; !world->is_late && i < world->fsm.models.count; i++) {
        const struct fsm_model *model = FSM_AT(world->fsm.models, fsm_model, i);
        const char *reason = "";
        const size_t count = world_pending(world, model, &reason);
        const bool is_news = world->is_quiet || (effects[i] & ~(unsigned)SETTING_ROUTING) != 0;
        if (count > 0 && is_news && !warned[i]) {
            world_warn(world, "%s%zu replica%s of %s would not fit: %s", when, count, count == 1 ? "" : "s",
                       model->name, reason);
        }
        warned[i] |= count > 0;
    }
}

/* Moves the world's time to the next edge of any window. False: there is none before `end_s`. */
static bool pass_to_next_edge(struct world *world, uint64_t end_s)
{
    uint64_t next_s = UINT64_MAX;
    for (size_t i = 0; i < world->fsm.models.count; i++) {
        next_s = MIN_OF(next_s, control_next_edge_s(&world->control, FSM_AT(world->fsm.models, fsm_model, i)->spec));
    }
    world->control.time_s = next_s;
    return next_s <= end_s;
}

/* Models share nodes, so all schedules are played together. Days repeat, so each combination of sizes is tried once. */
static void try_week(struct world *world, const unsigned *effects, bool *warned)
{
    const uint64_t end_s = world->control.time_s + SCHEDULE_WEEK_S;
    struct fsm_table tried = {0};
    world->is_quiet = true;
    while (!world->is_late && pass_to_next_edge(world, end_s)) {
        char sizes[FSM_NAME_MAX + 1];
        (void)snprintf(sizes, sizeof(sizes), "%" PRIx64, size_models(world));
        if (fsm_table_find(&tried, sizes) == NULL) {
            char time[UTC_BYTES];
            char when[64];
            (void)fsm_table_put(&tried, sizes, sizeof(sizes));
            (void)snprintf(when, sizeof(when), "from %s, by the schedules, ", utc_text(world->control.time_s, time));
            world_settle(world);
            warn_of_pending(world, effects, when, warned);
        }
    }
    fsm_table_free(&tried);
}

/* ---- all of it --------------------------------------------------------------------------------------------------- */

static void foresee(struct world *world)
{
    unsigned *effects = world_array(world, world->fsm.models.count, sizeof(*effects));
    bool *warned = world_array(world, world->fsm.models.count, sizeof(*warned));
    unsigned all_effects = 0;
    for (size_t i = 0; i < world->fsm.models.count; i++) {
        const struct fsm_model *model = FSM_AT(world->fsm.models, fsm_model, i);
        effects[i] = effects_on(world, model);
        all_effects |= effects[i];
        if ((effects[i] & SETTING_RESTARTS_ENGINES) != 0) {
            check_allowed(world, model);
            guess_memory(world, model);
        }
        if (effects[i] != 0) {
            warn_of_hidden_window(world, model);
        }
    }
    (void)size_models(world);
    pass_gates(world);
    world_settle(world);
    warn_of_pending(world, effects, "", warned);
    world_tenants_judge(world);
    world_report(world);
    if ((all_effects & ~(unsigned)SETTING_ROUTING) != 0) {
        try_week(world, effects, warned);
    }
    if (world->is_late) {
        world_warn(world, "the leader can take these changes, but they are too many to foresee all placements: "
                          "for a whole forecast, change fewer models at once");
        /* What was not foreseen may be what the command would have asked about. */
        buf_printf(&world->cuts_off, "%sRequests may wait, or a tenant may lose its last replica.",
                   world->cuts_off.length > 0 ? "\n" : "");
    }
}

static enum status copy_state(struct fsm *to, const struct fsm *from, struct error *error)
{
    struct buf snapshot;
    buf_init(&snapshot, FSM_SNAPSHOT_BYTES_MAX);
    enum status status = fsm_snapshot(from, &snapshot, error);
    status = status == STATUS_OK ? fsm_restore(to, buf_bytes(&snapshot), error) : status;
    to->scale_down = from->scale_down;
    buf_free(&snapshot);
    return status;
}

enum status dry_run(const struct fsm *fsm, const struct control *control, const struct dry_run_question *question,
                    struct buf *out)
{
    struct world *world = mem_new(struct world);
    struct error error = {0};
    world->question = question;
    world->before = fsm;
    world->control = *control;
    world->control.time_s = question->time_s;
    world->control.zones_minute = 0;
    /* A model's turn ends in time, so the forecast is that of after it. */
    world->control.zones = world->control.rests = (struct fsm_table){0};
    arena_init(&world->arena, ARENA_BYTES);
    buf_init(&world->warnings, LINES_BYTES_MAX);
    buf_init(&world->cuts_off, LINES_BYTES_MAX);
    world_tenants_open(world);
    enum status status = copy_state(&world->fsm, fsm, &error);
    for (size_t i = 0; i < question->count && status == STATUS_OK; i++) {
        status = apply_command(world, question->commands[i], &error);
    }
    status = status == STATUS_OK ? check_replicas(world, &error) : status;
    if (status == STATUS_OK) {
        foresee(world);
    }
    world->answer.is_done = true;
    world->answer.status = bytes_of_text(status_name(status));
    world->answer.detail = world_text(world, status != STATUS_OK ? error.text : "");
    world->answer.warnings = buf_bytes(&world->warnings);
    world->answer.cuts_off = buf_bytes(&world->cuts_off);
    status = proto_encode(out, PROTO_DRY_RUN, &world->answer, &error);
    fsm_table_free(&world->control.zones);
    fsm_table_free(&world->dues);
    fsm_free(&world->fsm);
    buf_free(&world->warnings);
    buf_free(&world->cuts_off);
    arena_free(&world->arena);
    mem_free(world);
    return status;
}
