/* coordinator/answers.c: see answers.h. Puts STATUS together. Rows come in the order coordinators, routers, nodes, replicas. */
#include "coordinator/answers.h"

#include <string.h>

#include "base/mem.h"
#include "coordinator/accounting/purses.h"
#include "coordinator/answers_rows.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_rest.h"
#include "coordinator/control/control_schedule.h"
#include "coordinator/control/members/cluster_time.h"
#include "proto/settings.h"
#include "worker/kinds/flags.h"

enum { TOKEN_NOTICE_S = 14 * 86400 };

static void add_withdrawals(struct proto_status *status, const struct fsm *fsm, struct arena *arena)
{
    status->withdrawals = answers_room(arena, fsm->models.count, sizeof(*status->withdrawals));
    for (size_t i = 0; status->withdrawals != NULL && i < fsm->models.count; i++) {
        const struct proto_view_model *model = FSM_AT(fsm->models, fsm_model, i)->spec;
        if (model->withdrawn != 0) {
            status->withdrawals[status->withdrawals_count++] =
                (struct proto_withdrawal){.model = model->name,
                                          .version = model->withdrawn,
                                          .reason = model->withdrawn_reason,
                                          .is_latest = model->changed_index == model->withdrawn_index};
        }
    }
}

static void add_idle_flags(struct proto_status *status, const struct fsm *fsm, struct arena *arena)
{
    status->idle_flags = answers_room(arena, fsm->models.count, sizeof(*status->idle_flags));
    for (size_t i = 0; status->idle_flags != NULL && i < fsm->models.count; i++) {
        const struct proto_view_model *model = FSM_AT(fsm->models, fsm_model, i)->spec;
        const char *unsettled = settings_unsettled(model, fsm->tenants.count > 1);
        char names[FLAGS_IDLE_BYTES];
        const char *kept = flags_name_idle(model, names) ? arena_strndup(arena, names, strlen(names)) : NULL;
        if (kept != NULL) {
            status->idle_flags[status->idle_flags_count++] =
                (struct proto_idle_flags){.model = model->name, .flags = bytes_of_text(kept)};
        } else if (unsettled != NULL) {
            status->idle_flags[status->idle_flags_count++] =
                (struct proto_idle_flags){.model = model->name, .unsettled = bytes_of_text(unsettled)};
        }
    }
}

static void add_scalings(struct proto_status *status, const struct fsm *fsm, const struct control *control,
                         struct arena *arena)
{
    status->scalings = answers_room(arena, fsm->models.count, sizeof(*status->scalings));
    for (size_t i = 0; status->scalings != NULL && i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        const struct proto_view_model *spec = model->spec;
        const struct control_range range = control_range_of(control, spec);
        if (settings_scale(spec)) {
            struct schedule_range next;
            const uint64_t next_s = control_next_range(control, spec, &next);
            status->scalings[status->scalings_count++] = (struct proto_scaling){
                .model = spec->name,
                .replicas = settings_replicas_wanted(spec),
                .replicas_min = range.now.least,
                .replicas_max = range.now.most,
                .is_scheduled = range.is_scheduled,
                .lacks_zone = range.lacks_zone,
                .next_s = next_s,
                .next_min = next.least,
                .next_max = next.most,
                .headroom_permille = scaling_headroom_permille(spec),
                .scaled_s = spec->scaled_s,
                .scaled_reason = spec->rest == PROTO_REST_RESTING ? (struct bytes){0} : spec->scaled_reason,
                .needed = scaling_needed(&control->scaling, model),
                .held = bytes_of_text(scaling_held(&control->scaling, model))};
        }
    }
}

static void add_awaited(const struct fsm *fsm, struct arena *arena, struct proto_status *status)
{
    if (!purses_are_awaited(fsm) ||
        (status->awaited = answers_room(arena, FSM_ROUTERS_MAX, sizeof(*status->awaited))) == NULL) {
        return;
    }
    for (size_t i = 0; i < fsm->ledgers.count && status->awaited_count < FSM_ROUTERS_MAX; i++) {
        const struct fsm_ledger *ledger = FSM_AT(fsm->ledgers, fsm_ledger, i);
        size_t at = 0;
        while (at < status->awaited_count && !bytes_equal(status->awaited[at].name, bytes_of_text(ledger->router))) {
            at++;
        }
        if (ledger->awaited && at == status->awaited_count) {
            status->awaited[status->awaited_count++].name = bytes_of_text(ledger->router);
        }
    }
}

static void add_full_tables(const struct fsm *fsm, struct arena *arena, struct proto_status *status)
{
    status->tables = answers_room(arena, FSM_FILLS_MAX, sizeof(*status->tables));
    const size_t count = status->tables != NULL ? fsm_fills(fsm, status->tables) : 0;
    for (size_t i = 0; i < count; i++) {
        if (status->tables[i].used * 100 >= status->tables[i].capacity * FSM_FILL_WARNS_PERCENT) {
            status->tables[status->tables_count++] = status->tables[i];
        }
    }
}

static void add_people(const struct fsm *fsm, const struct answer_leader *leader, struct arena *arena,
                       struct proto_status *status)
{
    status->issuer_faults = leader->issuer_faults;
    status->issuer_faults_count = leader->issuer_faults_count;
    status->suspensions = answers_room(arena, FSM_PEOPLE_FAULTS_MAX, sizeof(*status->suspensions));
    status->partial_blocks = answers_room(arena, FSM_PEOPLE_FAULTS_MAX, sizeof(*status->partial_blocks));
    if (status->suspensions != NULL && status->partial_blocks != NULL) {
        status->suspensions_count = fsm_suspensions(fsm, status->suspensions);
        status->partial_blocks_count = fsm_partial_blocks(fsm, status->partial_blocks);
    }
}

static void add_ending_tokens(const struct fsm *fsm, struct arena *arena, struct proto_status *status)
{
    if ((status->ending_tokens = answers_room(arena, fsm->tokens.count, sizeof(*status->ending_tokens))) == NULL) {
        return;
    }
    fsm_tokens_told(fsm, status->ending_tokens);
    for (size_t i = 0; i < fsm->tokens.count; i++) {
        const struct fsm_token *token = FSM_AT(fsm->tokens, fsm_token, i);
        if (fsm_token_is_in_use(token) && token->expires_s <= status->wall_s + TOKEN_NOTICE_S &&
            status->wall_s <= token->expires_s + TOKEN_NOTICE_S) {
            status->ending_tokens[status->ending_tokens_count++] = status->ending_tokens[i];
        }
    }
}

static struct tally sum_requests(const struct control *control, uint64_t now_us)
{
    struct tally sum = {0};
    for (size_t i = 0, count; i < control->routers.count; i++) {
        struct proto_request_count *rows =
            tally_tell(&FSM_AT(control->routers, control_router, i)->tally, now_us, &count);
        for (size_t j = 0; j < count; j++) {
            tally_add(&sum, rows[j], TALLY_CLUSTER_ROWS, now_us);
        }
        mem_free(rows);
    }
    return sum;
}

enum status answer_status(const struct fsm *fsm, const struct control *control, const struct answer_leader *leader,
                          uint64_t request, uint64_t now_us, struct buf *out, struct error *error)
{
    struct proto_status answer = {.request = request,
                                  .leader = bytes_of_text(leader->name),
                                  .term = leader->term,
                                  .incarnation = fsm->incarnation,
                                  .index = fsm->index,
                                  .view_index = fsm->view_index,
                                  .tells_level = true,
                                  .wall_s = control->time_s,
                                  .hour = fsm->hour,
                                  .refused_keys = leader->refused_keys,
                                  .refused_keys_count = leader->refused_keys_count,
                                  .relays = true,
                                  .dry_runs = true,
                                  .level = fsm->level,
                                  .is_settled = control_is_settled(control, fsm)};
    if (leader->level_held_by != NULL) {
        answer.level_held_by = bytes_of_text(leader->level_held_by);
    }
    size_t rows_max = fsm->coordinators_count + control->routers.count + fsm->nodes.count + fsm->replicas.count;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        rows_max += FSM_AT(fsm->replicas, fsm_replica, i)->stages_count;
    }
    char lacks_spare[PLACE_REASON_MAX + 1];
    if (!control_bears_loss(control, fsm, lacks_spare)) {
        answer.lacks_spare = bytes_of_text(lacks_spare);
    }
    struct arena arena;
    arena_init(&arena, ANSWER_ARENA_BYTES);
    answer.rows = mem_new_array(struct proto_status_row, rows_max);
    answers_add_coordinators(&answer, fsm, leader, now_us);
    answers_add_routers(&answer, control, now_us, &arena);
    answers_add_nodes(&answer, fsm, control, now_us, &arena);
    if (leader->peers != NULL && leader->roster != NULL) {
        cluster_time_tell(leader->peers, leader->roster, now_us, &answer);
    }
    answers_add_replicas(&answer, fsm, control, &arena);
    add_withdrawals(&answer, fsm, &arena);
    add_idle_flags(&answer, fsm, &arena);
    control_tell_restings(control, fsm, now_us, &arena, &answer);
    add_scalings(&answer, fsm, control, &arena);
    scaling_tell_stalls(&control->scaling, &answer, &arena);
    scaling_tell_holdings(&control->scaling, &answer, &arena);
    control_tell_demotions(fsm, &arena, &answer);
    control_tell_rollouts(control, fsm, now_us, &arena, &answer);
    control_tell_adapters(control, fsm, now_us, &arena, &answer);
    answers_add_names_of_routers(leader->roster, &arena, &answer);
    answers_add_outdated(leader->roster, &arena, &answer);
    add_awaited(fsm, &arena, &answer);
    add_full_tables(fsm, &arena, &answer);
    add_ending_tokens(fsm, &arena, &answer);
    add_people(fsm, leader, &arena, &answer);
    struct proto_awaited_ledger holders[PURSES_HOLDERS_MAX];
    answer.silent_holders = holders;
    answer.silent_holders_count =
        leader->purses != NULL ? purses_silent_holders(leader->purses, fsm, now_us, holders) : 0;
    control_tell_unserved(control, fsm, &arena, &answer);
    struct proto_suspect quarantined[QUARANTINE_MAX];
    answer.quarantined = quarantined;
    answer.quarantined_count = quarantine_tell(&control->quarantine, QUARANTINE_REFUSED, now_us, quarantined);
    struct proto_key_block blocks[QUARANTINE_MAX / 2];
    answer.blocked_keys = blocks;
    answer.blocked_keys_count = quarantine_tell_blocks(&control->quarantine, now_us, blocks);
    struct tally requests = sum_requests(control, now_us);
    answer.request_counts = tally_tell(&requests, now_us, &answer.request_counts_count);
    enum status status = proto_encode(out, PROTO_STATUS, &answer, error);
    mem_free(answer.request_counts);
    tally_free(&requests);
    arena_free(&arena);
    mem_free(answer.rows);
    return status;
}
