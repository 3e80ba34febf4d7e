/* coordinator/answers_members.c: coordinators and routers: their rows of STATUS, and MEMBERS. */
#include <string.h>

#include "base/mem.h"
#include "coordinator/answers_rows.h"
#include "proto/levels.h"

void answers_add_coordinators(struct proto_status *status, const struct fsm *fsm, const struct answer_leader *leader,
                              uint64_t now_us)
{
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        const struct fsm_coordinator *coordinator = &fsm->coordinators[i];
        const char *state = strcmp(coordinator->name, leader->name) == 0 ? "leader"
                            : leader->coordinator_up[i]                  ? "follower"
                                                                         : "silent";
        struct proto_status_row *row =
            answers_add_row(status, "coordinator", coordinator->name, coordinator->endpoint, state);
        for (size_t j = 0; leader->peers != NULL && j < leader->peers->count; j++) {
            const struct peers_one *peer = &leader->peers->list[j];
            if (strcmp(peer->name, coordinator->name) == 0) { /* a silent one's last word may say why */
                const bool is_one_way = bytes_is(row->state, "silent") && peer->warning[0] == '\0' &&
                                        peer->heard_us != 0 && now_us < peer->heard_us + PEERS_SILENT_AFTER_US / 2;
                row->disk = peer->disk;
                row->reason = bytes_of_text(
                    is_one_way ? "it reaches the leader, but doesn't answer it. Check its `listen` address and firewall"
                               : peer->warning);
            }
        }
    }
}

void answers_add_routers(struct proto_status *status, const struct control *control, uint64_t now_us,
                         struct arena *arena)
{
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        bool silent = now_us - router->heard_us > ROUTER_SILENT_AFTER_US;
        struct proto_status_row *row =
            answers_add_row(status, "router", router->name, router->address, silent ? "silent" : "up");
        row->requests = router->requests;
        row->has_load = !silent;
        row->view_index = router->view_index;
        row->disk = router->disk;
        row->undelivered_s = silent ? 0 : router->undelivered_s;
        row->labels = answers_labels(&router->labels, arena, &row->labels_count);
        row->reason = bytes_of_text(router->warning);
    }
}

void answer_routers(const struct control *control, uint64_t now_us, struct arena *arena, struct proto_view_same *same)
{
    same->tells_routers = true;
    same->routers = answers_room(arena, control->routers.count, sizeof(*same->routers));
    for (size_t i = 0; same->routers != NULL && i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (router->labels.count > 0 && now_us - router->heard_us <= ROUTER_SILENT_AFTER_US) {
            struct proto_router_report *told = &same->routers[same->routers_count++];
            *told = (struct proto_router_report){.name = bytes_of_text(router->name),
                                                 .address = bytes_of_text(router->address)};
            told->labels = answers_labels(&router->labels, arena, &told->labels_count);
        }
    }
}

/* Those that should be there, for whoever waits until all of them have heard of something. */
void answers_add_names_of_routers(const struct roster *roster, struct arena *arena, struct proto_status *status)
{
    if (roster == NULL || (status->routers = answers_room(arena, roster->count, sizeof(*status->routers))) == NULL) {
        return;
    }
    status->tells_routers = true;
    for (size_t i = 0; i < roster->count; i++) {
        if (roster->list[i].role == PROTO_MEMBER_ROUTER) {
            status->routers[status->routers_count++].name = bytes_of_text(roster->list[i].name);
        }
    }
}

void answers_add_outdated(const struct roster *roster, struct arena *arena, struct proto_status *status)
{
    enum { OUTDATED_MAX = 64 };
    if (roster == NULL || (status->outdated = answers_room(arena, OUTDATED_MAX, sizeof(*status->outdated))) == NULL) {
        return;
    }
    for (size_t i = 0; i < roster->count && status->outdated_count < OUTDATED_MAX; i++) {
        const struct roster_member *member = &roster->list[i];
        if (member->level_told > 0 && member->level_told - 1 < PROTO_LEVEL_FLOOR) {
            status->outdated[status->outdated_count++] =
                (struct proto_outdated_member){.name = bytes_of_text(member->name),
                                               .is_router = member->role == PROTO_MEMBER_ROUTER,
                                               .level = member->level_told - 1};
        }
    }
}

/* As the log has them. */
static bool add_seats(const struct fsm *fsm, const struct voters *voters, struct proto_members *answer)
{
    bool has_leavers = false;
    for (size_t i = 0; i < voters->count; i++) {
        has_leavers |= !voters->list[i].is_wanted;
    }
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        answer->seats[i] = (struct proto_seat_report){0};
        for (size_t j = 0; j < voters->count; j++) {
            const struct voters_one *one = &voters->list[j];
            if (one->raft_id == fsm->coordinators[i].raft_id) {
                answer->seats[i] = (struct proto_seat_report){
                    .role = one->role, .is_up = one->is_up, .leads = one->raft_id == voters->self};
            }
        }
    }
    answer->seats_count = fsm->coordinators_count;
    return has_leavers;
}

enum status answer_members(const struct fsm *fsm, const struct roster *roster, const struct voters *voters,
                           uint64_t request, struct buf *out, struct error *error)
{
    struct proto_view_coordinator coordinators[FSM_COORDINATORS_MAX];
    struct proto_seat_report seats[FSM_COORDINATORS_MAX];
    struct proto_token tokens[FSM_TOKENS_MAX];
    struct proto_members answer = {.request = request,
                                   .coordinators = coordinators,
                                   .coordinators_count = fsm_directory(fsm, coordinators).coordinators_count,
                                   .tokens = tokens,
                                   .tokens_count = fsm->tokens.count,
                                   .seats = seats};
    fsm_tokens_told(fsm, tokens);
    answer.has_leavers = add_seats(fsm, voters, &answer);
    answer.members = mem_new_array(struct proto_member, roster->count + 1);
    for (size_t i = 0; i < roster->count; i++) {
        if (!roster->list[i].is_former) { /* its other row has it */
            answer.members[answer.members_count++] = roster_told(&roster->list[i]);
        }
    }
    enum status status = proto_encode(out, PROTO_MEMBERS, &answer, error);
    mem_free(answer.members);
    return status;
}
