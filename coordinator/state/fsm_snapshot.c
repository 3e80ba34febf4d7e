/* coordinator/state/fsm_snapshot.c: writes a snapshot: a header with the format level needed to read it, and parts of
 * at most 1 MiB, each with items of one kind. */

#include "base/check.h"
#include "base/crypto.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_view.h"
#include "proto/levels.h"

/* The lists of snapshot_part, in the order in which they are written, each with the most items that one part may have. That many
 * of the longest possible items fit into 1 MiB. */
/* clang-format off */
#define LISTS(LIST) \
    LIST(nodes, 512) LIST(models, 15) LIST(replicas, 128) LIST(tenants, 4096) LIST(keys, 2048) \
    LIST(allowances, CAPACITY_ALLOWANCES) LIST(outcomes, 1024) LIST(ledgers, 4096) LIST(usage, 2048) LIST(segments, 4096) \
    LIST(budgets, 4096) LIST(purses, 4096) LIST(alerts, 512) LIST(history, 3) LIST(members, 4096) \
    LIST(removed_keys, 4096) LIST(tokens, 256) LIST(formers, 15) LIST(rollouts, 64) LIST(audit, 320) \
    LIST(events, 320) LIST(revoked, 16384) LIST(servers, 1024) \
    LIST(issuers, CAPACITY_ISSUERS) LIST(blocked, 2048) LIST(ended_keys, 4096) LIST(people, 256) \
    LIST(former_issuers, CAPACITY_ISSUERS) LIST(audit_overflow, 320)
#define KIND(list, most) KIND_##list,
#define MOST(list, most) most,
#define COUNT(list, most) all->list##_count,
#define CUT(list, most) case KIND_##list: return (struct proto_snapshot_part){.list = all->list + at, .list##_count = count};
/* clang-format on */

enum kind { LISTS(KIND) KINDS };
static const size_t part_items_max[KINDS] = {LISTS(MOST)};

static void fill_usage(const struct fsm *fsm, struct proto_usage_ledger *ledgers, struct proto_kept_usage *usage,
                       struct proto_usage_segment *segments)
{
    for (size_t i = 0; i < fsm->ledgers.count; i++) {
        const struct fsm_ledger *from = FSM_AT(fsm->ledgers, fsm_ledger, i);
        ledgers[i] = (struct proto_usage_ledger){.ledger = bytes_of(from->id, sizeof(from->id)),
                                                 .router = bytes_of_text(from->router),
                                                 .number = from->number,
                                                 .missed = from->missed,
                                                 .hour = from->hour,
                                                 .index = from->index,
                                                 .folded = from->folded,
                                                 .closed = from->closed,
                                                 .awaited = from->awaited};
    }
    for (size_t i = 0; i < fsm->usage_count; i++) {
        usage[i] = (struct proto_kept_usage){.row = fsm_usage_row(fsm->usage[i]), .serial = fsm->usage[i]->serial};
    }
    for (size_t i = 0; i < fsm->segments_count; i++) {
        const struct fsm_segment *from = &fsm->segments[i];
        segments[i] = (struct proto_usage_segment){.number = i + 1,
                                                   .bytes = from->bytes,
                                                   .first_hour = from->first_hour,
                                                   .last_hour = from->last_hour,
                                                   .hash = bytes_of(from->hash, sizeof(from->hash))};
    }
}

static void fill_purses(const struct fsm *fsm, struct proto_kept_purse *purses)
{
    for (size_t i = 0; i < fsm->windows.count; i++) {
        const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        for (size_t j = 0; j < window->purses_count; j++) {
            const struct fsm_purse *from = &window->purses[j];
            *purses++ = (struct proto_kept_purse){.ledger = bytes_of(from->ledger, sizeof(from->ledger)),
                                                  .purse = fsm_purse_told(window, &from->purse),
                                                  .leaves_hour = window->leaves_hour,
                                                  .marks = window->marks,
                                                  .untold = window->untold};
        }
    }
}

/* The whole state as one part, whatever its size; what the VIEW does not have goes into arrays of the arena. */
static void fill_all(const struct fsm *fsm, const struct proto_view *view, struct arena *arena,
                     struct proto_snapshot_part *all)
{
    struct proto_recorded_outcome *outcomes = fsm_view_room(arena, fsm->outcomes_count, sizeof(*outcomes));
    struct proto_usage_ledger *ledgers = fsm_view_room(arena, fsm->ledgers.count, sizeof(*ledgers));
    struct proto_kept_usage *usage = fsm_view_room(arena, fsm->usage_count, sizeof(*usage));
    struct proto_usage_segment *segments = fsm_view_room(arena, fsm->segments_count, sizeof(*segments));
    struct proto_kept_budget *budgets = fsm_view_room(arena, fsm->budgets.count, sizeof(*budgets));
    struct proto_kept_purse *purses = fsm_view_room(arena, fsm->purses_count, sizeof(*purses));
    struct proto_budget_alert *alerts = fsm_view_room(arena, fsm->alerts.count, sizeof(*alerts));
    struct proto_token *tokens = fsm_view_room(arena, fsm->tokens.count, sizeof(*tokens));
    fill_usage(fsm, ledgers, usage, segments);
    fsm_fill_budgets(fsm, budgets);
    fill_purses(fsm, purses);
    fsm_alerts_told(fsm, alerts);
    fsm_tokens_told(fsm, tokens);
    for (size_t i = 0; i < fsm->outcomes_count; i++) {
        const struct fsm_recorded *from = fsm_recorded(fsm, i);
        outcomes[i] =
            (struct proto_recorded_outcome){.client = from->client,
                                            .sequence = from->sequence,
                                            .index = from->index,
                                            .status = bytes_of_text(status_name(from->status)),
                                            .detail = bytes_of_text(from->detail != NULL ? from->detail : "")};
    }
    *all = (struct proto_snapshot_part){.nodes = view->nodes,
                                        .nodes_count = view->nodes_count,
                                        .models = view->models,
                                        .models_count = view->models_count,
                                        .formers = view->formers,
                                        .formers_count = view->formers_count,
                                        .rollouts = fsm_rollouts_told(fsm, arena),
                                        .rollouts_count = fsm->rollouts.count,
                                        .replicas = view->replicas,
                                        .replicas_count = view->replicas_count,
                                        .tenants = view->tenants,
                                        .tenants_count = view->tenants_count,
                                        .keys = view->keys,
                                        .keys_count = view->keys_count,
                                        .allowances = view->allowances,
                                        .allowances_count = view->allowances_count,
                                        .outcomes = outcomes,
                                        .outcomes_count = fsm->outcomes_count,
                                        .ledgers = ledgers,
                                        .ledgers_count = fsm->ledgers.count,
                                        .usage = usage,
                                        .usage_count = fsm->usage_count,
                                        .segments = segments,
                                        .segments_count = fsm->segments_count,
                                        .budgets = budgets,
                                        .budgets_count = fsm->budgets.count,
                                        .purses = purses,
                                        .purses_count = fsm->purses_count,
                                        .alerts = alerts,
                                        .alerts_count = fsm->alerts.count,
                                        .history = fsm_history_told(fsm, arena),
                                        .history_count = fsm->history_count,
                                        .members = fsm_members_told(fsm, arena),
                                        .members_count = fsm->members.count,
                                        .removed_keys = fsm_removed_keys_told(fsm, arena),
                                        .removed_keys_count = fsm->removed_keys.hashes.count,
                                        .audit = fsm_audit_told(&fsm->audit, arena),
                                        .audit_overflow = fsm_audit_told(&fsm->audit_overflow, arena),
                                        .audit_overflow_count = fsm->audit_overflow.count,
                                        .audit_count = fsm->audit.count,
                                        .events = fsm->events,
                                        .events_count = fsm->events_count,
                                        .revoked = fsm_revoked_told(&fsm->revoked, NULL, arena),
                                        .revoked_count = fsm->revoked.hashes.count,
                                        .tokens = tokens,
                                        .tokens_count = fsm->tokens.count};
}

static size_t count_of(const struct proto_snapshot_part *all, enum kind kind)
{
    const size_t counts[KINDS] = {LISTS(COUNT)};
    return counts[kind];
}

/* The part of an item's size that varies, in names of models. */
static size_t names_in(const struct proto_snapshot_part *all, enum kind kind, size_t at)
{
    if (kind == KIND_keys) {
        return all->keys[at].models_count +
               (all->keys[at].claims.length + all->keys[at].person.length + all->keys[at].maker.length > 0 ? 12 : 0);
    }
    if (kind == KIND_blocked) {
        return all->blocked[at].of.length > 0 ? 4 : 2;
    }
    return kind == KIND_tenants ? 2 * (all->tenants[at].members_count + all->tenants[at].leads_count) : 0;
}

/* How many items the part has that begins at `at`. */
static size_t part_items(const struct proto_snapshot_part *all, enum kind kind, size_t at)
{
    const size_t count = MIN_OF(count_of(all, kind) - at, part_items_max[kind]);
    for (size_t i = 0, models = 0; i < count; i++) {
        if ((models += names_in(all, kind, at + i)) > CAPACITY_KEY_MODELS_LEVEL_1) {
            return i;
        }
    }
    return count;
}

/* `count` items of one kind, from position `at`. */
static struct proto_snapshot_part cut(const struct proto_snapshot_part *all, enum kind kind, size_t at, size_t count)
{
    switch (kind) {
        LISTS(CUT)
    case KINDS:
        break;
    }
    UNREACHABLE();
}

static enum status append(struct buf *out, enum proto_opcode opcode, const void *message, struct error *error)
{
    static const uint8_t length[4];
    const size_t start = out->length;
    buf_append(out, length, sizeof(length));
    const enum status status = proto_encode(out, opcode, message, error);
    if (status == STATUS_OK) {
        store_u32le(out->data + start, (uint32_t)(out->length - start - sizeof(length)));
    }
    return status;
}

static enum status append_all(const struct fsm *fsm, const struct proto_view *view,
                              const struct proto_snapshot_part *all, struct buf *out, struct error *error)
{
    struct proto_snapshot head = {.level = fsm->level,
                                  .version = bytes_of_text(fsm->level_version),
                                  .incarnation = fsm->incarnation,
                                  .index = fsm->index,
                                  .view_index = fsm->view_index,
                                  .placement_index = fsm->placement_index,
                                  .wanted_index = fsm->wanted_index,
                                  .file_index =
                                      fsm->level >= PROTO_FIELD_LEVEL(snapshot, file_index) ? fsm->file_index : 0,
                                  .history_from = fsm->history_from,
                                  .forgotten_index = fsm->forgotten_index,
                                  .coordinators = view->coordinators,
                                  .coordinators_count = view->coordinators_count,
                                  .hour = fsm->hour,
                                  .usage_serial = fsm->usage_serial,
                                  .restored_hour = fsm->restored_hour,
                                  .directory_index = fsm->directory_index,
                                  .raft_ids = fsm->raft_ids,
                                  .denials = fsm_denials(fsm).entries};
    for (enum kind kind = 0; kind < KINDS; kind++) {
        for (size_t at = 0; at < count_of(all, kind); at += part_items(all, kind, at)) {
            head.parts++;
        }
    }
    buf_append_bytes(out, BYTES_LITERAL(FSM_SNAPSHOT_MAGIC));
    enum status status = append(out, PROTO_SNAPSHOT, &head, error);
    for (enum kind kind = 0; kind < KINDS; kind++) {
        const size_t count = count_of(all, kind);
        for (size_t at = 0; at < count && status == STATUS_OK; at += part_items(all, kind, at)) {
            const struct proto_snapshot_part part = cut(all, kind, at, part_items(all, kind, at));
            status = append(out, PROTO_SNAPSHOT_PART, &part, error);
        }
    }
    return status;
}

enum status fsm_snapshot(const struct fsm *fsm, struct buf *out, struct error *error)
{
    struct arena arena;
    struct proto_view view;
    enum status status;
    fsm_fill_view(fsm, true, &arena, &view);
    if (fsm->level == 0) {
        view.index = fsm->index;
        status = proto_encode(out, PROTO_VIEW, &view, error);
    } else {
        struct proto_snapshot_part all;
        for (size_t i = 0; i < view.replicas_count; i++) {
            const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
            view.replicas[i].life = fsm_life_told(&replica->life);
            view.replicas[i].verdict_until_s = replica->verdict.until_s;
            view.replicas[i].evidence = bytes_of_text(replica->verdict.evidence);
        }
        fill_all(fsm, &view, &arena, &all);
        all.servers = fsm_servers_told(fsm, &arena);
        all.servers_count = fsm->servers.count;
        fsm_people_save(fsm, &view, &arena, &all);
        status = append_all(fsm, &view, &all, out, error);
    }
    arena_free(&arena);
    return status;
}

void fsm_hash(const struct fsm *fsm, uint8_t out[32])
{
    struct buf buf;
    struct error error;
    buf_init(&buf, FSM_SNAPSHOT_BYTES_MAX);
    enum status status = fsm_snapshot(fsm, &buf, &error);
    CHECK(status == STATUS_OK);
    struct bytes part = buf_bytes(&buf);
    crypto_blake2b(out, (struct bytes){0}, &part, 1);
    buf_free(&buf);
}
