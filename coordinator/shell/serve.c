/* coordinator/shell/serve.c: frames from the bus: who asks, what they may ask, and which core answers. */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/metrics/garbage.h"
#include "coordinator/answers.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_rest.h"
#include "coordinator/control/control_warm.h"
#include "coordinator/control/members/cluster_time.h"
#include "coordinator/control/members/contact.h"
#include "coordinator/control/upkeep.h"
#include "coordinator/shell/shell.h"
#include "coordinator/state/fsm_table.h"
#include "coordinator/webhook_paths.h"

enum { PAGES_AT_ONCE_BYTES = 1 << 20 /* for one view_ask: a few milliseconds of encoding */ };
enum { PAGES_AGAIN_US = 500000 };

static bool send_frame(struct shell *shell, uint64_t channel, const struct buf *frame)
{
    enum status status = bus_server_send(shell->server, channel, buf_bytes(frame));
    if (status != STATUS_OK) { /* the asker is gone or slow; it asks again */
        LOG_D("shell", "answer_unsent", "channel=%llu status=%s", (unsigned long long)channel, status_name(status));
    }
    return status == STATUS_OK;
}

void shell_send(struct shell *shell, uint64_t channel, enum proto_opcode opcode, const void *message)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, opcode == PROTO_DRY_RUN ? PROTO_STATE_BYTES_MAX : PROTO_FRAME_BYTES_MAX);
    if (proto_encode(&frame, opcode, message, &error) == STATUS_OK) {
        (void)send_frame(shell, channel, &frame);
    } else {
        LOG_E("shell", "answer_unencodable", "opcode=%s detail=%s", proto_opcode_name(opcode), log_quoted(error.text));
    }
    buf_free(&frame);
}

void shell_answer_not_leader(struct shell *shell, uint64_t channel)
{
    const struct member *leader = shell_coordinator(shell, replog_leader(shell->replog));
    struct proto_view_coordinator list[DIRECTORY_MAX];
    struct proto_not_leader hint = {.term = replog_term(shell->replog),
                                    .directory = directory_told(&shell->directory, list)};
    if (leader != NULL && leader != shell->self) {
        hint.leader = bytes_of_text(leader->name);
        hint.endpoint = bytes_of_text(leader->endpoint);
    }
    shell_send(shell, channel, PROTO_NOT_LEADER, &hint);
}

/* What the message says of the others' contact with this coordinator; the log has taken it. */
static void note_contact(struct shell *shell, struct shell_peer *peer, unsigned opcode, uint64_t now_us)
{
    peer->heard_us = now_us;
    if (opcode == PROTO_RAFT_APPENDED) {
        peer->answered_us = now_us;
    } else if ((opcode == PROTO_RAFT_APPEND || opcode == PROTO_RAFT_INSTALL) &&
               replog_leader(shell->replog) == peer->member->raft_id) {
        shell->led_us = now_us; /* a deposed leader's messages don't count: the log follows another by then */
    }
}

static void on_raft(struct shell *shell, const struct member *from, struct bytes frame)
{
    uint64_t now_us = loop_now_us(&shell->loop);
    if (shell_asks_first(shell)) {
        return;
    }
    enum status status = replog_receive(shell->replog, from->raft_id, frame, now_us);
    if (status == STATUS_FULL) { /* our disk is behind */
        LOG_W("shell", "raft_refused", "from=%s status=%s", from->name, status_name(status));
    } else if (status != STATUS_OK) {
        GARBAGE_DROP(GARBAGE_FRAME, "shell", "raft_refused", "from=%s status=%s", from->name, status_name(status));
    }
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (shell->peers[i]->member == from) {
            note_contact(shell, shell->peers[i], status == STATUS_OK ? proto_peek_opcode(frame) : 0, now_us);
        }
    }
}

static void on_heartbeat(struct shell *shell, const struct member *from, uint64_t channel,
                         const struct proto_heartbeat *heartbeat)
{
    if (!bytes_equal(heartbeat->node, bytes_of_text(from->name))) {
        GARBAGE_DROP(GARBAGE_MESSAGE, "shell", "heartbeat_refused", "from=%s reason=name_differs", from->name);
        return;
    }
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    const uint64_t now_us = loop_now_us(&shell->loop);
    const bool was_twice = control_twin(&shell->control, from->name, now_us) != NULL;
    control_heartbeat(&shell->control, heartbeat, from->key_text, now_us);
    roster_hear_clock(&shell->roster, from->public_key, heartbeat->wall_s, now_us);
    givers_heard(&shell->givers, heartbeat, now_us);
    shell_keep_channel(shell, from, channel);
    shell_hear_incarnation(shell, heartbeat->assign_incarnation);
    if (!was_twice && control_twin(&shell->control, from->name, now_us) != NULL) {
        LOG_E("control", "node_twice", "node=%s host=%s detail=\"two machines report with the key of this node\"",
              log_quoted(from->name), control_twin(&shell->control, from->name, now_us));
    }
    if (fsm_assign_is_current(&shell->fsm, from->name, heartbeat->assign_incarnation, heartbeat->assign_index)) {
        struct proto_view_same same = {.incarnation = shell->fsm.incarnation,
                                       .index = shell->fsm.index,
                                       .sequence = heartbeat->sequence,
                                       .wall_us = clock_wall_us(),
                                       .wants_checks = control_wants_checks(&shell->control, from->name),
                                       .stop = control_stop_state(&shell->control, &shell->fsm, from->name)};
        same.denials = denials_after(fsm_denials(&shell->fsm), &heartbeat->denials);
        uint32_t unwanted[PLACE_NODE_REPLICAS_MAX];
        same.unwanted_warm = unwanted;
        same.unwanted_warm_count = control_warm_unwanted(&shell->control, &shell->fsm, from->name, unwanted);
        shell_send(shell, channel, PROTO_VIEW_SAME, &same); /* the agent looks for a leader when nobody answers */
        return;
    }
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (answer_assign(&shell->fsm, &shell->roster, from->name, &frame, &error) == STATUS_OK) {
        (void)send_frame(shell, channel, &frame);
    } else {
        LOG_E("shell", "assign_unencodable", "node=%s detail=%s", from->name, log_quoted(error.text));
    }
    buf_free(&frame);
}

static void on_giver_ask(struct shell *shell, const struct member *from, uint64_t channel,
                         const struct proto_giver_ask *ask)
{
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    const struct proto_giver giver =
        givers_answer(&shell->givers, from->role == MEMBER_NODE ? from->name : NULL, ask, loop_now_us(&shell->loop));
    if (!ask->keeps_turn) {
        shell_send(shell, channel, PROTO_GIVER, &giver);
    }
}

/* From an operator's machine. Every coordinator keeps it, so that the next leader knows. */
static void on_offer(struct shell *shell, const struct member *from, uint64_t channel, const struct proto_offer *offer)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    givers_offered(&shell->givers, from->name, channel, offer->files, now_us);
    if (shell->leading) {
        const struct proto_offered answer = {.files = offer->files,
                                             .nodes = givers_count(&shell->givers, offer->files, now_us)};
        shell_send(shell, channel, PROTO_OFFERED, &answer);
    }
}

/* Between the machine that gives a file and who takes it: whoever misses a message asks again. */
static void pass_on(struct shell *shell, uint64_t channel, struct proto_message *message)
{
    struct proto_file_ask *ask = &message->any.file_ask;
    uint64_t to;
    if (message->opcode == PROTO_FILE_PART) {
        shell_send(shell, message->any.file_part.asker, PROTO_FILE_PART, &message->any.file_part);
    } else if (givers_pass_on(&shell->givers, ask->files, loop_now_us(&shell->loop), &to)) {
        ask->asker = channel;
        shell_send(shell, to, PROTO_FILE_ASK, ask);
    }
}

uint64_t shell_contact_ms(const struct shell *shell, uint64_t now_us)
{
    struct contact contact = {
        .leading = shell->leading, .led_us = shell->led_us, .election_us = (uint64_t)shell->options.election_ms * 1000};
    size_t others = 0;
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (shell->peers[i]->member != shell->self && shell->peers[i]->votes) {
            contact.answered_us[others++] = shell->peers[i]->answered_us;
        }
    }
    contact.members = others + 1;
    return contact_age_us(&contact, now_us) / 1000;
}

/* A router goes on asking while this process is busy, and the pages that it gets for the first question answer all. */
static bool are_pages_under_way(struct shell *shell, const char *name, const struct proto_view_ask *ask)
{
    struct control_router *router = fsm_table_find(&shell->control.routers, name);
    const uint64_t asked = hash_xx64(ask->page_indexes.data, ask->page_indexes.length, ask->pages_incarnation);
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (router == NULL) {
        return false;
    }
    if (router->pages_asked == asked && now_us - router->pages_sent_us < PAGES_AGAIN_US) {
        return true;
    }
    router->pages_asked = asked;
    router->pages_sent_us = now_us;
    return false;
}

/* The pages of keys that have changed since the router got them. False: it still lacks some. */
static bool send_pages(struct shell *shell, const char *router, uint64_t channel, const struct proto_view_ask *ask)
{
    const struct fsm *fsm = &shell->fsm;
    struct buf frame;
    struct error error;
    bool is_sent = true;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    for (size_t page = 0, bytes = 0; page < KEY_PAGES && is_sent; page++) {
        if (fsm_page_is_newer(fsm, page, ask)) {
            buf_clear(&frame);
            is_sent = bytes < PAGES_AT_ONCE_BYTES && (bytes > 0 || !are_pages_under_way(shell, router, ask)) &&
                      fsm_key_pages(fsm, 0, page, page + 1, &frame, &error) == STATUS_OK &&
                      send_frame(shell, channel, &frame);
            bytes += frame.length;
        }
    }
    buf_free(&frame);
    return is_sent;
}

/* The VIEW as of now, encoded once for all who ask. False: it could not be sent, so nothing may be said of it. */
static bool send_view(struct shell *shell, const char *router, uint64_t channel, const struct proto_view_ask *ask)
{
    if (fsm_has_pages(&shell->fsm) && !send_pages(shell, router, channel, ask)) {
        return false;
    }
    if (shell->view_index != shell->fsm.view_index) {
        struct error error;
        buf_clear(&shell->view);
        shell->view_index = 0;
        if (fsm_view(&shell->fsm, &shell->view, &error) != STATUS_OK) {
            LOG_E("shell", "view_unencodable", "detail=%s", log_quoted(error.text));
            return false;
        }
        shell->view_index = shell->fsm.view_index;
    }
    return send_frame(shell, channel, &shell->view);
}

static void on_view_ask(struct shell *shell, const struct member *from, uint64_t channel,
                        const struct proto_view_ask *ask)
{
    const struct fsm *fsm = &shell->fsm;
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (!bytes_equal(ask->router.name, bytes_of_text(from->name))) {
        GARBAGE_DROP(GARBAGE_MESSAGE, "shell", "router_refused", "from=%s reason=name_differs", from->name);
        return;
    }
    shell_hear_incarnation(shell, ask->incarnation);
    roster_hear_clock(&shell->roster, from->public_key, ask->wall_s, now_us);
    roster_hear_leaving(&shell->roster, from->public_key, ask->is_leaving && shell->leading);
    const uint64_t view_index = ask->incarnation == fsm->incarnation ? ask->index : 0; /* another history's numbers */
    if (control_router_report(&shell->control, &ask->router, view_index, now_us) != STATUS_OK) {
        LOG_W("shell", "router_not_listed", "reason=limit_or_name");
    }
    shell_keep_channel(shell, from, channel);
    if (shell->leading) {
        shell_hear_signing_key(shell, ask->router.lacks_signing_key);
        scaling_take(&shell->control.scaling, fsm, &ask->router, now_us);
        latency_take(&shell->control.latency, fsm, &ask->router, now_us);
    }
    if (shell_withholds_view(shell, channel, ask)) {
        return;
    }
    bool newer =
        fsm->incarnation > ask->incarnation || (fsm->incarnation == ask->incarnation && fsm->view_index > ask->index);
    if (newer && !send_view(shell, from->name, channel, ask)) {
        return; /* it asks again */
    }
    /* Behind the view, on the same channel: what it says of this coordinator's contact is true of what the router has
     * by then. */
    struct proto_view_same same = {.incarnation = fsm->incarnation,
                                   .index = fsm->view_index,
                                   .sequence = ask->sequence,
                                   .contact_ms = shell_contact_ms(shell, now_us),
                                   .leading = shell->leading};
    const uint64_t time_s =
        cluster_time_confirmed_s(&shell->reports, &shell->roster, fsm->hour, shell->control.leading_since_us, now_us);
    same.cluster_s = shell->leading && time_s / 3600 >= fsm->hour ? time_s : 0;
    struct arena arena;
    arena_init(&arena, PROTO_FRAME_BYTES_MAX);
    struct proto_suspect suspects[QUARANTINE_MAX];
    same.suspects = suspects;
    same.suspects_count = quarantine_tell(&shell->control.quarantine, QUARANTINE_ALL, now_us, suspects);
    for (size_t i = 0; shell->leading && i < shell->control.routers.count; i++) {
        same.routers_up += control_hears(&shell->control, shell->control.routers.items[i]);
    }
    if (ask->wants_routers && shell->leading) {
        answer_routers(&shell->control, now_us, &arena, &same);
    }
    shell_send(shell, channel, PROTO_VIEW_SAME, &same);
    arena_free(&arena);
}

static void on_status_ask(struct shell *shell, uint64_t channel, const struct proto_status_ask *ask)
{
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    uint64_t now_us = loop_now_us(&shell->loop);
    bool up[FSM_COORDINATORS_MAX] = {false};
    for (size_t i = 0; i < shell->fsm.coordinators_count; i++) {
        for (size_t j = 0; j < shell->peers_count; j++) {
            if (strcmp(shell->peers[j]->member->name, shell->fsm.coordinators[i].name) == 0) {
                up[i] = shell_peer_is_up(shell, j);
            }
        }
    }
    struct upkeep_obstacle obstacle;
    (void)upkeep_level(&shell->fsm, &shell->control, &shell->reports, &shell->roster, now_us, &obstacle);
    struct answer_leader leader = {.name = shell->self->name,
                                   .term = replog_term(shell->replog),
                                   .coordinator_up = up,
                                   .roster = &shell->roster,
                                   .peers = &shell->reports,
                                   .purses = &shell->purses,
                                   .level_held_by = obstacle.may_pass ? NULL : obstacle.text};
    leader.issuer_faults = shell_issuer_faults(shell, &leader.issuer_faults_count);
    struct proto_name refused[BUS_REFUSALS_MAX];
    leader.refused_keys = refused;
    for (size_t i = 0; i < BUS_REFUSALS_MAX; i++) {
        const char *key = bus_refused_key(shell->bus, i);
        if (key != NULL) {
            refused[leader.refused_keys_count++].name = bytes_of_text(key);
        }
    }
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_STATE_BYTES_MAX);
    if (answer_status(&shell->fsm, &shell->control, &leader, ask->request, now_us, &frame, &error) == STATUS_OK) {
        (void)send_frame(shell, channel, &frame);
    } else {
        LOG_E("shell", "status_unencodable", "detail=%s", log_quoted(error.text));
    }
    buf_free(&frame);
}

static void on_nodes_ask(struct shell *shell, uint64_t channel, const struct proto_nodes_ask *ask)
{
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (answer_nodes(&shell->fsm, &shell->control, ask->request, loop_now_us(&shell->loop), &frame, &error) ==
        STATUS_OK) {
        (void)send_frame(shell, channel, &frame);
    } else {
        LOG_E("shell", "nodes_unencodable", "detail=%s", log_quoted(error.text));
    }
    buf_free(&frame);
}

/* What a router asks for its web console, besides the status. */
static void on_console_ask(struct shell *shell, uint64_t channel, const struct proto_message *ask)
{
    const struct fsm *fsm = &shell->fsm;
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    if (ask->opcode == PROTO_CHANGES_ASK && ask->any.changes_ask.incarnation == fsm->incarnation &&
        ask->any.changes_ask.wanted_index == fsm->wanted_index) {
        return;
    }
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    const enum status status =
        ask->opcode == PROTO_CHANGES_ASK      ? answer_changes(fsm, &frame, &error)
        : ask->opcode == PROTO_BUDGETS_ASK    ? purses_report_briefly(fsm, &ask->any.budgets_ask, &frame, &error)
        : ask->opcode == PROTO_PLACEMENTS_ASK ? answer_placements(fsm, &frame, &error)
        : ask->opcode == PROTO_LATENCY_ASK
            ? latency_answer(&shell->control.latency, ask->any.latency_ask.request, &frame, &error)
            : answer_nodes_briefly(fsm, &shell->control, ask->any.nodes_ask.request, loop_now_us(&shell->loop), &frame,
                                   &error);
    if (status == STATUS_OK) {
        (void)send_frame(shell, channel, &frame);
    } else {
        LOG_E("shell", "answer_unencodable", "opcode=%s detail=%s", proto_opcode_name(ask->opcode),
              log_quoted(error.text));
    }
    buf_free(&frame);
}

static void on_members_ask(struct shell *shell, uint64_t channel, const struct proto_members_ask *ask)
{
    if (!shell->leading || shell->fsm.coordinators_count == 0) { /* a new cluster's log names them in a moment */
        shell_answer_not_leader(shell, channel);
        return;
    }
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    shell_answer_members(shell, ask->request, &frame);
    (void)send_frame(shell, channel, &frame);
    buf_free(&frame);
}

/* WANTED, FLEET, the KEYS that they leave out, or AUDIT. */
static void on_wanted_ask(struct shell *shell, const struct member *from, uint64_t channel,
                          const struct proto_message *ask)
{
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_STATE_BYTES_MAX);
    const union proto_any *any = &ask->any;
    shell_hear_signing_key(shell, ask->opcode == PROTO_FLEET_ASK && any->fleet_ask.lacks_signing_key);
    const enum status status =
        ask->opcode == PROTO_FLEET_ASK   ? fsm_fleet(&shell->fsm, &any->fleet_ask, &frame, &error)
        : ask->opcode == PROTO_AUDIT_ASK ? fsm_audit_page(&shell->fsm, &any->audit_ask, &frame, &error)
        : ask->opcode == PROTO_WANTED_ASK
            ? fsm_wanted(&shell->fsm, &any->wanted_ask, &frame, &error)
            : fsm_key_pages(&shell->fsm, any->keys_ask.request, any->keys_ask.page, KEY_PAGES, &frame, &error);
    if (status == STATUS_OK && webhook_paths_hide(&shell->fsm, from->name, &frame, &error) == STATUS_OK) {
        (void)send_frame(shell, channel, &frame);
    } else {
        LOG_E("shell", "wanted_unencodable", "detail=%s", log_quoted(error.text));
    }
    buf_free(&frame);
}

static void on_usage(struct shell *shell, const struct member *from, uint64_t channel,
                     const struct proto_message *message)
{
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
    } else if (message->opcode == PROTO_USAGE_REPORT) {
        shell_take_usage(shell, from, channel, &message->any.usage_report);
    } else {
        shell_answer_usage(shell, channel, &message->any.usage_ask);
    }
}

static void on_budgets(struct shell *shell, const struct member *from, uint64_t channel,
                       const struct proto_message *message)
{
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
    } else if (message->opcode == PROTO_PURSE_ASK) {
        shell_take_purses(shell, from, channel, &message->any.purse_ask);
    } else {
        shell_answer_budgets(shell, from, channel, &message->any.budgets_ask);
    }
}

static void on_limit_ask(struct shell *shell, const struct member *from, uint64_t channel,
                         const struct proto_limit_ask *ask)
{
    if (shell->leading) {
        shell_take_limits(shell, from, channel, ask);
    } else {
        shell_answer_not_leader(shell, channel);
    }
}

static void on_signals(struct shell *shell, const struct member *from, uint64_t channel,
                       const struct proto_signals_report *report)
{
    if (!bytes_equal(report->router, bytes_of_text(from->name))) {
        GARBAGE_DROP(GARBAGE_MESSAGE, "shell", "signals_refused", "from=%s reason=name_differs", from->name);
    } else if (shell->leading) {
        signals_take(&shell->control.signals, report, loop_now_us(&shell->loop));
        shell_send(shell, channel, PROTO_SIGNALS_TAKEN, &(struct proto_signals_taken){.number = report->number});
    } else {
        shell_answer_not_leader(shell, channel);
    }
}

static void on_wake_ask(struct shell *shell, uint64_t channel, const struct proto_wake_ask *ask)
{
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    const struct proto_wake_answer answer = {
        .wakes = ask->wakes,
        .wakes_count = control_wake(&shell->control, ask->wakes, ask->wakes_count, loop_now_us(&shell->loop))};
    shell_send(shell, channel, PROTO_WAKE_ANSWER, &answer);
}

static void on_pins_ask(struct shell *shell, uint64_t channel, const struct proto_pins_ask *ask)
{
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    const struct proto_pins_answer answer =
        prepaid_answer(&shell->control.prepaid, ask, shell->control.time_s, loop_now_us(&shell->loop));
    shell_send(shell, channel, PROTO_PINS_ANSWER, &answer);
}

static void on_propose(struct shell *shell, const struct member *from, uint64_t channel,
                       const struct proto_propose *propose)
{
    if (!shell->leading || shell_take_proposal(shell, from->name, channel, propose) != STATUS_OK) {
        shell_answer_not_leader(shell, channel);
    }
}

/* Whoever asks is sent on to the one that shall lead, which answers once it does. */
static void on_hand_on(struct shell *shell, const struct member *from, uint64_t channel,
                       const struct proto_message *message)
{
    const struct proto_hand_on *asked = &message->any.hand_on;
    struct fsm_outcome outcome = {.status = STATUS_OK};
    const struct member *to = NULL;
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (bytes_equal(asked->to, bytes_of_text(shell->peers[i]->member->name))) {
            to = shell->peers[i]->member;
        }
    }
    if (!shell->leading) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    if (fsm_operator_may(&shell->fsm, from->name, PROTO_HAND_ON, &outcome) && to != shell->self) {
        const enum status status = to != NULL ? replog_transfer(shell->replog, to->raft_id) : STATUS_INVALID;
        if (status != STATUS_INVALID) { /* BUSY: it is asked for again */
            const struct proto_not_leader hint = {.leader = asked->to, .term = replog_term(shell->replog)};
            LOG_I("control", "hands_on", "to=%s status=%s", log_quoted(to->name), status_name(status));
            shell_send(shell, channel, PROTO_NOT_LEADER, &hint);
            return;
        }
        outcome =
            (struct fsm_outcome){.status = STATUS_NOT_FOUND,
                                 .detail = "no voting coordinator has that name: `shoal coordinator ls` lists them"};
    }
    if (!shell_audit(shell, from->name, message, asked->client, asked->sequence, &outcome)) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    const struct proto_outcome answer = {.client = asked->client,
                                         .sequence = asked->sequence,
                                         .status = bytes_of_text(status_name(outcome.status)),
                                         .detail = bytes_of_text(outcome.detail)};
    shell_send(shell, channel, PROTO_OUTCOME, &answer);
}

static void on_backup(struct shell *shell, const struct member *from, uint64_t channel, const struct proto_message *ask)
{
    struct fsm_outcome outcome = {.status = STATUS_OK};
    const bool may = fsm_operator_may(&shell->fsm, from->name, ask->opcode, &outcome);
    const bool begins = ask->opcode == PROTO_BACKUP_ASK && ask->any.backup_ask.index == 0;
    const uint64_t client =
        hash_xx64(&channel, sizeof(channel), replog_term(shell->replog) ^ shell->fsm.incarnation << 32);
    if (!shell->leading ||
        (begins && !shell_audit(shell, from->name, ask, client, ask->any.backup_ask.request, &outcome))) {
        shell_answer_not_leader(shell, channel);
        return;
    }
    if (!may) {
        const struct proto_backup refusal = {.request = ask->any.backup_ask.request,
                                             .refusal = bytes_of_text(outcome.detail)};
        shell_send(shell, channel, PROTO_BACKUP, &refusal);
        return;
    }
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (ask->opcode == PROTO_BACKUP_ASK) {
        shell_answer_backup(shell, channel, &ask->any.backup_ask, &frame);
    } else {
        shell_answer_usage_file(shell, &ask->any.usage_file_ask, &frame);
    }
    if (frame.length > 0) { /* else it follows */
        (void)send_frame(shell, channel, &frame);
    }
    buf_free(&frame);
}

/* Routers and agents below the floor could not read a refusal. They get no views or assignments, and `status` names them. Their
 * usage is still taken. */
static bool is_outdated(struct shell *shell, const struct member *from, const struct proto_message *message)
{
    struct error error;
    if (message->opcode != PROTO_HEARTBEAT && message->opcode != PROTO_VIEW_ASK) {
        return false;
    }
    const uint64_t level =
        message->opcode == PROTO_HEARTBEAT ? message->any.heartbeat.level : message->any.view_ask.router.level;
    const bool is_news = roster_hear_level(&shell->roster, from->public_key, level);
    if (proto_check_floor(from->name, level, "upgrade it", &error) == STATUS_OK) {
        return false;
    }
    if (is_news) {
        LOG_E("shell", "member_outdated", "detail=%s", log_quoted(error.text));
    }
    return true;
}

/* Which role may send what; everything else is refused and logged. */
static void dispatch(struct shell *shell, const struct member *from, uint64_t channel, struct proto_message *message)
{
    const bool seeds = from->role == MEMBER_OPERATOR &&
                       (message->opcode == PROTO_OFFER || message->opcode == PROTO_FILE_PART) &&
                       fsm_operator_may(&shell->fsm, from->name, message->opcode, &(struct fsm_outcome){0});
    if (!shell_is_open(shell)) {
        shell_answer_not_leader(shell, channel);
    } else if (is_outdated(shell, from, message)) {
        return;
    } else if (message->opcode == PROTO_JOIN) {
        shell_take_rotation(shell, from, channel, &message->any.join);
    } else if (from->role == MEMBER_OPERATOR &&
               (message->opcode == PROTO_BACKUP_ASK || message->opcode == PROTO_USAGE_FILE_ASK)) {
        on_backup(shell, from, channel, message);
    } else if (from->role == MEMBER_NODE && message->opcode == PROTO_HEARTBEAT) {
        on_heartbeat(shell, from, channel, &message->any.heartbeat);
    } else if ((from->role == MEMBER_NODE || from->role == MEMBER_ROUTER) && message->opcode == PROTO_GIVER_ASK) {
        on_giver_ask(shell, from, channel, &message->any.giver_ask);
    } else if (((from->role == MEMBER_NODE || from->role == MEMBER_ROUTER) && message->opcode == PROTO_FILE_ASK) ||
               (seeds && message->opcode == PROTO_FILE_PART)) {
        pass_on(shell, channel, message);
    } else if (seeds && message->opcode == PROTO_OFFER) {
        on_offer(shell, from, channel, &message->any.offer);
    } else if (from->role == MEMBER_ROUTER && message->opcode == PROTO_VIEW_ASK) {
        on_view_ask(shell, from, channel, &message->any.view_ask);
    } else if ((message->opcode == PROTO_USAGE_REPORT && (from->role == MEMBER_ROUTER || from->role == MEMBER_NODE)) ||
               (message->opcode == PROTO_USAGE_ASK && (from->role == MEMBER_ROUTER || from->role == MEMBER_OPERATOR))) {
        on_usage(shell, from, channel, message);
    } else if ((from->role == MEMBER_ROUTER && message->opcode == PROTO_PURSE_ASK) ||
               (from->role == MEMBER_OPERATOR && message->opcode == PROTO_BUDGETS_ASK)) {
        on_budgets(shell, from, channel, message);
    } else if (from->role == MEMBER_ROUTER && message->opcode == PROTO_VIEW_BACK) {
        shell_take_back(shell, from, channel, &message->any.view_back);
    } else if (from->role == MEMBER_ROUTER && message->opcode == PROTO_WAKE_ASK) {
        on_wake_ask(shell, channel, &message->any.wake_ask);
    } else if (from->role == MEMBER_ROUTER && message->opcode == PROTO_PINS_ASK) {
        on_pins_ask(shell, channel, &message->any.pins_ask);
    } else if (from->role == MEMBER_ROUTER && message->opcode == PROTO_LIMIT_ASK) {
        on_limit_ask(shell, from, channel, &message->any.limit_ask);
    } else if (from->role == MEMBER_ROUTER && message->opcode == PROTO_SIGNALS_REPORT) {
        on_signals(shell, from, channel, &message->any.signals_report);
    } else if (from->role == MEMBER_ROUTER &&
               (message->opcode == PROTO_NODES_ASK || message->opcode == PROTO_LATENCY_ASK ||
                message->opcode == PROTO_CHANGES_ASK || message->opcode == PROTO_BUDGETS_ASK ||
                message->opcode == PROTO_PLACEMENTS_ASK)) {
        on_console_ask(shell, channel, message);
    } else if ((from->role == MEMBER_OPERATOR || from->role == MEMBER_ROUTER) && message->opcode == PROTO_STATUS_ASK) {
        on_status_ask(shell, channel, &message->any.status_ask);
    } else if (from->role == MEMBER_OPERATOR && message->opcode == PROTO_NODES_ASK) {
        on_nodes_ask(shell, channel, &message->any.nodes_ask);
    } else if (from->role == MEMBER_OPERATOR &&
               (message->opcode == PROTO_WANTED_ASK || message->opcode == PROTO_FLEET_ASK ||
                message->opcode == PROTO_KEYS_ASK || message->opcode == PROTO_AUDIT_ASK)) {
        on_wanted_ask(shell, from, channel, message);
    } else if (from->role == MEMBER_OPERATOR && message->opcode == PROTO_MEMBERS_ASK) {
        on_members_ask(shell, channel, &message->any.members_ask);
    } else if (from->role == MEMBER_OPERATOR && message->opcode == PROTO_HAND_ON) {
        on_hand_on(shell, from, channel, message);
    } else if (from->role == MEMBER_OPERATOR && message->opcode == PROTO_PROPOSE) {
        on_propose(shell, from, channel, &message->any.propose);
    } else if (from->role == MEMBER_OPERATOR && message->opcode == PROTO_DRY_RUN_ASK) {
        shell_take_dry_run(shell, channel, &message->any.dry_run_ask);
    } else if (!shell_inspect(shell, from, channel, message)) {
        GARBAGE_DROP(GARBAGE_MESSAGE, "shell", "message_refused", "from=%s role=%s opcode=%s", from->name,
                     member_role_name(from->role), proto_opcode_name(message->opcode));
    }
}

/* What operators are told of the state is never older than what anybody was told before. Files of usage never change, and
 * neither models' files nor members' answers are in the state. A dry run follows a fresh read. */
static bool must_be_fresh(const struct shell *shell, const struct member *from, const struct proto_message *message)
{
    const uint64_t since = message->opcode == PROTO_USAGE_ASK ? message->any.usage_ask.since_index : 0;
    if ((since != 0 && since <= shell->fsm.index) ||
        (message->opcode == PROTO_EVENTS_ASK && message->any.events_ask.from != 0)) {
        return false; /* the report's first question has passed a barrier */
    }
    return from->role == MEMBER_OPERATOR && message->opcode != PROTO_PROPOSE &&
           message->opcode != PROTO_USAGE_FILE_ASK && message->opcode != PROTO_OFFER &&
           message->opcode != PROTO_FILE_PART && message->opcode != PROTO_RELAY_ASK &&
           message->opcode != PROTO_DRY_RUN_ASK;
}

void shell_received(void *context, const struct bus_peer *peer, struct bytes frame)
{
    struct shell *shell = context;
    const struct member *from = shell_member(shell, peer->public_key);
    if ((from == NULL || from->role == MEMBER_COORDINATOR) && shell_hear_newcomer(shell, peer, frame)) {
        return;
    }
    if (from == NULL) {
        (void)shell_hear_token(shell, peer, frame); /* else it was just removed: the allow-list let nobody else in */
        return;
    }
    if (from->role == MEMBER_COORDINATOR) {
        const unsigned opcode = proto_peek_opcode(frame);
        const bool is_beside = opcode == PROTO_PEER_REPORT || opcode == PROTO_STATE_ASK || opcode == PROTO_STATE_PART ||
                               opcode == PROTO_SEGMENT_ASK || opcode == PROTO_SEGMENT_PART;
        (is_beside ? shell_take_report : on_raft)(shell, from, frame);
        return;
    }
    struct arena arena;
    arena_init(&arena, SHELL_ARENA_BYTES);
    struct proto_message message;
    struct error error;
    if (proto_decode(frame, &arena, &message, &error) == STATUS_OK) {
        if (from->role == MEMBER_OPERATOR ||
            message.opcode != PROTO_JOIN) { /* that is `shoal member rotate`, beside it */
            roster_hear(&shell->roster, peer->public_key, loop_now_us(&shell->loop));
        }
        if (!shell->leading || !must_be_fresh(shell, from, &message) || !shell_delay_read(shell, peer, frame)) {
            dispatch(shell, from, peer->channel, &message);
        }
    } else {
        GARBAGE_DROP(GARBAGE_FRAME, "shell", "frame_refused", "from=%s detail=%s", from->name, log_quoted(error.text));
    }
    arena_free(&arena);
}
